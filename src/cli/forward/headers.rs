//! The headers of requests to the receiver. They hold secrets, so no message shows one.

use std::{
    fs,
    path::{Path, PathBuf},
};

use base::wire::text::as_utf8;
use hyper::{
    HeaderMap,
    header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue, TRANSFER_ENCODING},
};

use super::envelope::Layout;
use crate::Failure;

/// Shorter words would be found in any text.
const SECRET_BYTES_MIN: usize = 4;
const SHOWN_CHARS_MAX: usize = 200;

pub(super) struct Headers {
    path: Option<PathBuf>,
    layout: Layout,
    of_file: HeaderMap,
}

impl Headers {
    pub fn read(path: Option<&Path>, layout: Layout) -> Result<Self, Failure> {
        let mut headers = Self { path: path.map(Path::to_owned), layout, of_file: HeaderMap::new() };
        headers.read_again().map_err(Failure::Usage).map(|()| headers)
    }

    /// Keeps the previous headers if the file cannot be used.
    pub fn read_again(&mut self) -> Result<(), String> {
        let Some(path) = &self.path else { return Ok(()) };
        let parsed = fs::read(path).map_err(|error| error.to_string()).and_then(|bytes| parse(&bytes));
        self.of_file = parsed.map_err(|why| format!("--header-file {}: {why}", path.display()))?;
        Ok(())
    }

    /// The start of a response's text, without the words of the headers' values and of the URL's path and query.
    pub fn without_secrets(&self, response: &[u8], url: &str) -> String {
        let values = self.of_file.values().map(|value| String::from_utf8_lossy(value.as_bytes()));
        let secrets =
            values.chain(url.splitn(4, ['/', '?']).nth(3).map(Into::into)).collect::<Vec<_>>().join(" ");
        let words =
            secrets.split(|c: char| !c.is_alphanumeric()).filter(|word| word.len() >= SECRET_BYTES_MIN);
        let text =
            words.fold(String::from_utf8_lossy(response).into_owned(), |text, word| text.replace(word, "…"));
        text.trim().chars().take(SHOWN_CHARS_MAX).collect()
    }

    /// Whether the file asks for answers in HTML.
    pub fn accept_html(&self) -> bool {
        let mut values = self.of_file.get_all(ACCEPT).iter();
        values.any(|value| value.to_str().is_ok_and(|types| types.contains("text/html")))
    }

    pub fn for_request(&self) -> HeaderMap {
        let mut headers = self.of_file.clone();
        headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static(self.layout.media_type()));
        headers
    }
}

fn parse(bytes: &[u8]) -> Result<HeaderMap, String> {
    let (text, mut headers) = (as_utf8(bytes, None).map_err(|why| why.to_string())?, HeaderMap::new());
    let text =
        str::from_utf8(&text).map_err(|_| "the file is not UTF-8 or UTF-16 text")?.replace("\r\n", "\n");
    for (number, line) in (1..).zip(text.split(['\n', '\r']).map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let invalid = || format!("line {number} is not a header: expected \"Name: value\"");
        let (name, value) = line.split_once(':').ok_or_else(invalid)?;
        let name = HeaderName::try_from(name.trim()).map_err(|_| invalid())?;
        if name == CONTENT_LENGTH || name == TRANSFER_ENCODING {
            return Err(format!("line {number}: remove {name}, which the forwarder sets"));
        }
        let mut value = HeaderValue::from_bytes(value.trim().as_bytes()).map_err(|_| invalid())?;
        value.set_sensitive(true);
        headers.try_append(name, value).map_err(|_| "the file has too many headers")?;
    }
    // A file that is being rewritten is empty for a moment.
    if headers.is_empty() {
        Err("the file has no headers: expected lines of \"Name: value\"".to_owned())
    } else {
        Ok(headers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_people_save_them() {
        for end in ["\n", "\r\n", "\r"] {
            let text = format!("\u{feff}# SIEM{end}{end}Authorization: Splunk a:b {end}X-Tag:1");
            for bytes in [text.clone().into_bytes(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()]
            {
                let headers = parse(&bytes).unwrap();
                assert!(
                    headers["authorization"] == "Splunk a:b" && headers["x-tag"] == "1" && headers.len() == 2
                );
            }
        }
    }

    #[test]
    fn a_value_outside_ascii_is_sent_as_utf8() {
        assert_eq!(
            parse("X-Tenant: Zürich 東京".as_bytes()).unwrap()["x-tenant"].as_bytes(),
            "Zürich 東京".as_bytes()
        );
    }

    #[test]
    fn a_response_is_shown_without_the_secrets_that_it_repeats() {
        let headers = Headers {
            path: None,
            layout: Layout::Json,
            of_file: parse(b"Authorization: Splunk hunter2").unwrap(),
        };
        for url in ["https://siem.example/hook?key=s3cret", "https://siem.example?hook=s3cret"] {
            assert_eq!(
                headers.without_secrets(b"bad index for hunter2 at %2Fhook s3cret\n", url),
                "bad index for … at %2F… …"
            );
        }
    }

    #[test]
    fn a_bad_line_is_refused_without_being_shown() {
        for text in ["hunter2", "Bearer hunter2: x", "A: hunter2\0", "Content-Length: 1", "# hunter2"] {
            assert!(!parse(text.as_bytes()).unwrap_err().contains("hunter2"));
        }
    }
}
