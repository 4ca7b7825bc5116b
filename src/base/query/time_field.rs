//! An event's own time, read from a field.

use chrono::DateTime;

use super::{fields::Path, refusal};
use crate::error::Result;

const SECOND_NS: i128 = 1_000_000_000;

/// Reads the time at a path of JSON events.
#[derive(Clone, Debug)]
pub struct TimeField {
    path: Path,
    value: Vec<u8>,
}

impl TimeField {
    /// Takes a path as `| json name="path"` does.
    ///
    /// # Errors
    /// [`Code::Malformed`](crate::error::Code::Malformed) for an invalid path.
    pub fn parse(path: &str) -> Result<Self> {
        let invalid = || refusal(format!("the time field is not a valid path: {}", Path::SYNTAX));
        Ok(Self { path: Path::parse(path).ok_or_else(invalid)?, value: Vec::new() })
    }

    /// Nanoseconds since 1970, if the field is an RFC 3339 time or an epoch time, as a number or a string. The unit of
    /// an epoch time follows from its digits: up to 11 are seconds, 14 milliseconds, 17 microseconds, 20 nanoseconds.
    pub fn time_ns(&mut self, line: &[u8]) -> Option<i128> {
        self.path.read(line, &mut self.value)?;
        let text = str::from_utf8(&self.value).ok()?;
        match DateTime::parse_from_rfc3339(text) {
            Ok(time) => {
                Some(i128::from(time.timestamp()) * SECOND_NS + i128::from(time.timestamp_subsec_nanos()))
            }
            Err(_) if text.contains(['e', 'E']) => epoch_ns(&text.parse::<f64>().ok()?.to_string()),
            Err(_) => epoch_ns(text),
        }
    }
}

fn epoch_ns(text: &str) -> Option<i128> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    let whole = digits.split('.').next()?;
    let unit_ns = match whole.trim_start_matches('0').len() {
        0..=11 => SECOND_NS,
        12..=14 => 1_000_000,
        15..=17 => 1_000,
        18..=20 => 1,
        _ => return None,
    };
    Some(sign * crate::duration::scaled(digits, unit_ns)?)
}
