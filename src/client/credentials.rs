//! Where programs find the key that they show a server: in a file or the environment, never in an argument, which
//! everybody on the machine can read.

use std::path::Path;

use base::{access::key, wire::text::as_utf8};

use super::{ClientError, error::BAD_CALL};

/// The variable that holds a key.
pub const API_KEY_VARIABLE: &str = "SCRIBE_API_KEY";

/// The key in a file, or else the one in [`API_KEY_VARIABLE`]; none where neither is said. Spaces and line ends around it
/// do not count.
///
/// # Errors
/// [`BAD_CALL`]: the file cannot be read, or what is there is no key.
pub fn find_api_key(file: Option<&Path>) -> Result<Option<String>, ClientError> {
    let bad = |what: String| ClientError::local(BAD_CALL, what);
    let (key, origin) = match file {
        Some(file) => {
            let origin = file.display().to_string();
            let unreadable =
                |why: &dyn std::fmt::Display| bad(format!("cannot read the API key from {origin}: {why}"));
            let bytes = std::fs::read(file).map_err(|error| unreadable(&error))?;
            let text = as_utf8(&bytes, None).map_err(|why| unreadable(&why))?;
            (String::from_utf8_lossy(&text).into_owned(), origin)
        }
        None => match std::env::var(API_KEY_VARIABLE) {
            Ok(text) if !text.is_empty() => (text, API_KEY_VARIABLE.to_owned()),
            _ => return Ok(None),
        },
    };
    let key = key.trim();
    key::check(key).map_err(|why| bad(format!("{origin}: {why}")))?;
    Ok(Some(key.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_from_a_file_and_checked_before_it_is_sent() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "correct-horse-battery\r\n").unwrap();
        assert_eq!(find_api_key(Some(file.path())).unwrap().as_deref(), Some("correct-horse-battery"));
        for saved_by_windows in [&b"\xef\xbb\xbfkey\r\n"[..], b"\xff\xfek\0e\0y\0\r\0\n\0"] {
            std::fs::write(file.path(), saved_by_windows).unwrap();
            assert_eq!(find_api_key(Some(file.path())).unwrap().as_deref(), Some("key"));
        }
        for (text, says) in
            [("", "the key is empty"), ("a b", "no spaces"), ("scribe_short", "missing or mistyped")]
        {
            std::fs::write(file.path(), text).unwrap();
            let error = find_api_key(Some(file.path())).unwrap_err();
            assert!(error.slug() == BAD_CALL && error.detail().contains(says), "{text}: {error}");
        }
        assert!(find_api_key(Some(Path::new("/nowhere/at/all"))).is_err());
    }
}
