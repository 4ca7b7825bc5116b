//! An event's own time, read from a field. Filters store what is read here, so these rules are a part of their format.

use chrono::{FixedOffset, NaiveDate, NaiveDateTime, Offset, TimeDelta, TimeZone};
use chrono_tz::Tz;
use proof::{duration::scaled, error::Result};

use super::{Pushed, fields::Path, refusal};

const SECOND_NS: i128 = 1_000_000_000;

/// A longer value is no time.
const TEXT_BYTES_MAX: usize = 64;

/// A time as an event has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnTime {
    /// Nanoseconds since 1970.
    pub ns: i128,
    /// What its last digit stands for.
    pub unit_ns: u64,
}

impl OwnTime {
    /// The time, if it is after 1970 and before 2262. Programs write zero or the year 1 for no time.
    #[must_use]
    pub fn usable_ns(self) -> Option<i64> {
        i64::try_from(self.ns).ok().filter(|ns| (1..i64::MAX - SECOND_NS as i64).contains(ns))
    }
}

#[derive(Clone, Copy, Debug)]
enum Zone {
    Named(Tz),
    Fixed(FixedOffset),
}

/// Reads the time at a path of JSON events.
#[derive(Clone, Debug)]
pub struct TimeField {
    path: Path,
    zone: Option<Zone>,
    value: Vec<u8>,
}

impl TimeField {
    /// Takes a path as `| json name="path"` does.
    ///
    /// # Errors
    /// [`Code::Malformed`](proof::error::Code::Malformed) for an invalid path.
    pub fn parse(path: &str) -> Result<Self> {
        let invalid = || refusal(format!("the time field is not a valid path: {}", Path::SYNTAX));
        Ok(Self { path: Path::parse(path).ok_or_else(invalid)?, zone: None, value: Vec::new() })
    }

    /// Reads times that name no zone as being in this one.
    ///
    /// # Errors
    /// [`Code::Malformed`](proof::error::Code::Malformed) for an unknown zone.
    pub fn in_zone(self, zone: Option<&str>) -> Result<Self> {
        let parse = |name: &str| {
            let zone =
                name.parse().ok().map(Zone::Named).or_else(|| offset(name.as_bytes()).map(Zone::Fixed));
            zone.ok_or_else(|| refusal("unknown time zone: give a name such as Europe/Berlin or UTC, or an offset such as +02:00"))
        };
        Ok(Self { zone: zone.map(parse).transpose()?, ..self })
    }

    /// The time of an event. The path is tried on the stored event, then on a pushed line.
    pub fn read(&mut self, event: &[u8]) -> Option<OwnTime> {
        self.value.clear();
        let pushed = Pushed::of(event);
        if let Some(pushed) = pushed.filter(|_| self.path.is_key(b"time")) {
            return self.parse_time(pushed.time);
        }
        let found = self.path.read(event, &mut self.value).or_else(|| {
            let mut line = Vec::with_capacity(pushed.map_or(0, |_| event.len()));
            pushed?.decode_line(&mut line);
            self.path.read(&line, &mut self.value)
        });
        let fits = self.value.len() <= TEXT_BYTES_MAX;
        self.value.truncate(found.map_or(0, |()| TEXT_BYTES_MAX));
        self.value.shrink_to(2 * TEXT_BYTES_MAX);
        self.parse_time(&self.value).filter(|_| fits)
    }

    /// [`TimeField::read`], in nanoseconds since 1970.
    pub fn time_ns(&mut self, event: &[u8]) -> Option<i128> {
        self.read(event).map(|time| time.ns)
    }

    /// The start of the value that was read last; empty if the field was missing.
    #[must_use]
    pub fn last_value(&self) -> String {
        String::from_utf8_lossy(&self.value).into_owned()
    }

    fn parse_time(&self, text: &[u8]) -> Option<OwnTime> {
        self.calendar_time(text).or_else(|| match str::from_utf8(text).ok()? {
            text if text.contains(['e', 'E']) => epoch_time(&text.parse::<f64>().ok()?.to_string()),
            text => epoch_time(text),
        })
    }

    /// `2024-07-29T14:57:14` or `20240729145714`, then perhaps a fraction and a zone.
    fn calendar_time(&self, text: &[u8]) -> Option<OwnTime> {
        let (starts, mut rest, zone) = match text {
            [
                _,
                _,
                _,
                _,
                b'-' | b'/',
                _,
                _,
                b'-' | b'/',
                _,
                _,
                b'T' | b't' | b' ',
                _,
                _,
                b':',
                _,
                _,
                b':',
                _,
                _,
                rest @ ..,
            ] => ([5, 8, 11, 14, 17], rest, self.zone),
            [b'1', b'9', ..] | [b'2', b'0', ..] => {
                ([4, 6, 8, 10, 12], text.get(14..)?, self.zone.or(Some(Zone::Named(Tz::UTC))))
            }
            _ => return None,
        };
        let [month, day, hour, minute, second] = starts.map(|at| number(&text[at..at + 2]));
        let second = second.filter(|second| *second <= 60)?;
        let local = NaiveDate::from_ymd_opt(number(&text[..4])? as i32, month?, day?)?
            .and_hms_opt(hour?, minute?, 0)?;
        let (mut fraction_ns, mut unit_ns) = (0, SECOND_NS as u64);
        if let [b'.' | b',', b'0'..=b'9', ..] = rest {
            rest = &rest[1..];
            while let [digit @ b'0'..=b'9', after @ ..] = rest {
                unit_ns /= 10;
                (fraction_ns, rest) = (fraction_ns + u64::from(digit - b'0') * unit_ns, after);
            }
        }
        let offset = match rest.trim_ascii() {
            [] => zone?.offset_at(local)?,
            named => offset(named)?,
        };
        let seconds = local.and_utc().timestamp() + i64::from(second) - i64::from(offset.local_minus_utc());
        Some(OwnTime {
            ns: i128::from(seconds) * SECOND_NS + i128::from(fraction_ns),
            unit_ns: unit_ns.max(1),
        })
    }
}

impl Zone {
    /// An hour that comes twice or never has the offset from before the clocks were changed.
    fn offset_at(self, local: NaiveDateTime) -> Option<FixedOffset> {
        match self {
            Self::Fixed(offset) => Some(offset),
            Self::Named(zone) => [0, 1]
                .into_iter()
                .find_map(|days| zone.offset_from_local_datetime(&(local - TimeDelta::days(days))).earliest())
                .map(|offset| offset.fix()),
        }
    }
}

fn number(digits: &[u8]) -> Option<u32> {
    digits.iter().try_fold(0, |number, digit| Some(number * 10 + char::from(*digit).to_digit(10)?))
}

/// `Z`, `UTC`, `+02`, `+0200` or `+02:00`. Go writes the zone's name behind that.
fn offset(text: &[u8]) -> Option<FixedOffset> {
    let (sign, hours, minutes) = match text.split(|byte| *byte == b' ').next()? {
        b"Z" | b"z" | b"UTC" | b"GMT" => (b'+', 0, 0),
        &[sign, a, b] => (sign, number(&[a, b])?, 0),
        &([sign, a, b, c, d] | [sign, a, b, b':', c, d]) => (sign, number(&[a, b])?, number(&[c, d])?),
        _ => return None,
    };
    let seconds = (minutes < 60).then_some(hours * 3_600 + minutes * 60)? as i32;
    match sign {
        b'+' => FixedOffset::east_opt(seconds),
        b'-' => FixedOffset::west_opt(seconds),
        _ => None,
    }
}

/// The unit follows from the digits: up to 11 are seconds, 14 milliseconds, 17 microseconds, 20 nanoseconds.
fn epoch_time(text: &str) -> Option<OwnTime> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let unit_ns = match whole.trim_start_matches('0').len() {
        0..=11 => SECOND_NS,
        12..=14 => 1_000_000,
        15..=17 => 1_000,
        18..=20 => 1,
        _ => return None,
    };
    Some(OwnTime {
        ns: sign * scaled(digits, unit_ns)?,
        unit_ns: (unit_ns as u64).div_ceil(10_u64.pow(fraction.len().min(9) as u32)),
    })
}
