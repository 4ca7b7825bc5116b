//! What single values of the command line look like. Each refusal says what was expected.

use std::time::Duration;

use base::config::{NodeArgs, Settings, profile::Profile, value::parse_duration_or_seconds};

/// More than no time.
pub fn time(text: &str) -> Result<Duration, String> {
    time_or_none(text).and_then(|time| {
        if time.is_zero() { Err("expected a time greater than zero".to_owned()) } else { Ok(time) }
    })
}

/// A number of seconds, or a number with a unit.
pub fn time_or_none(text: &str) -> Result<Duration, String> {
    match parse_duration_or_seconds(text) {
        None => Err("expected a time such as 5, 0.5s, 500ms, 2m or 1h".to_owned()),
        Some(time) if time.as_secs() <= 1_000_000 => Ok(time),
        _ => Err("expected at most 1000000 seconds".to_owned()),
    }
}

/// A built-in profile, or the absolute path of a valid file, since nodes run in directories of their own.
pub fn profile(text: &str) -> Result<String, String> {
    let args = NodeArgs { profile: Some(text.to_owned()), ..NodeArgs::default() };
    let said = |error: types::error::Error| error.message().to_owned();
    Settings::load(&args, std::iter::empty()).map_err(said)?.notes.iter().for_each(|note| crate::note(note));
    let Some(path) = Profile::load(text, None).map_err(said)?.path else { return Ok(text.to_owned()) };
    std::path::absolute(path).map(|path| path.display().to_string()).map_err(|error| error.to_string())
}

/// Requests a second.
pub fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate| (0.001..=1e8).contains(rate));
    rate.ok_or_else(|| "expected requests a second, 0.001 to 100000000".to_owned())
}

/// A percentage, with or without its sign.
pub fn percent(text: &str) -> Result<f64, String> {
    let percent = text.trim_end_matches('%').parse().ok().filter(|percent| (0.0..=100.0).contains(percent));
    percent.ok_or_else(|| "expected a percentage from 0 to 100, such as 0.1 or 5%".to_owned())
}

/// A number of bytes, or one with a unit.
pub fn size(text: &str) -> Result<u64, String> {
    base::config::value::parse_size(text).ok_or_else(|| "expected a size such as 20GiB".to_owned())
}

/// A share of a whole.
pub fn ratio(text: &str) -> Result<f64, String> {
    text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).ok_or_else(|| "expected 0 to 1".to_owned())
}

/// The beginning of generated keys, which go into paths and JSON as they are.
pub fn prefix(text: &str) -> Result<String, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
    if text.len() > 100
        || text.starts_with(|c: char| !c.is_ascii_alphanumeric())
        || !text.chars().all(is_plain)
    {
        return Err("expected a letter or digit, then up to 99 letters, digits and -_.:/".to_owned());
    }
    Ok(text.to_owned())
}

/// The beginning of idempotency keys.
pub fn key_prefix(text: &str) -> Result<String, String> {
    // The chunk's number has to fit behind it.
    if text.is_empty() || text.len() > 100 || !text.bytes().all(|b| b.is_ascii_graphic()) {
        return Err("expected 1 to 100 characters of printable ASCII without blanks".to_owned());
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_units() {
        for (text, ms) in [
            ("10", 10_000),
            ("10s", 10_000),
            ("500ms", 500),
            ("2m", 120_000),
            ("0.5", 500),
            ("1h", 3_600_000),
        ] {
            assert_eq!(time(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        assert_eq!(time_or_none("0"), Ok(Duration::ZERO));
        for bad in ["", "s", "0", "-1s", "10 parsecs", "1e9", "nan", "inf", "5S"] {
            assert!(time(bad).is_err(), "{bad}");
        }
    }
}
