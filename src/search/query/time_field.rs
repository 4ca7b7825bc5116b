//! An event's own time, read from a field. Filters store what is read here, under the version of these rules.

use std::ops::Range;

use proof::error::Result;

use super::{
    LINE, Pushed,
    fields::Path,
    refusal,
    time_text::{Flaw, SECOND_NS, TEXT_BYTES_MAX, TimeReader, first_in_line},
    time_zone::Zone,
    zone_rules::{Database, UsedZones},
};

/// Raise this with any change that gives some text another time. That makes the times of all filters stale, so a change that concerns
/// few of them takes a new version of the file instead: see [`TimeField::agrees_with_version_3`].
const PARSER_VERSION: u32 = 3;

/// Loki's push takes nanoseconds. Seconds, milliseconds and microseconds in their place all give a time in this range.
const JANUARY_1970_NS: Range<i64> = 0..31 * 86_400 * SECOND_NS as i64;

/// A time as an event has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnTime {
    /// Nanoseconds since 1970.
    pub ns: i128,
}

impl OwnTime {
    /// The time, if it is after 1970 and before 2262. Programs write zero or the year 1 for no time.
    #[must_use]
    pub fn usable_ns(self) -> Option<i64> {
        i64::try_from(self.ns).ok().filter(|ns| (1..i64::MAX - SECOND_NS as i64).contains(ns))
    }
}

/// Where the text of a time was found.
#[derive(Clone, Copy)]
enum Found {
    TimeOfPush,
    Elsewhere,
}

/// Reads the time at a path of JSON events, or the first one in their text.
#[derive(Clone, Debug)]
pub struct TimeField {
    /// None for the first time in the text.
    path: Option<Path>,
    reader: TimeReader,
    /// The start of the last value, and what was wrong with it.
    value: Vec<u8>,
    flaw: Option<Flaw>,
}

impl TimeField {
    /// Takes `__line__`, or a path as `| json name="path"` does.
    ///
    /// # Errors
    /// [`Code::Malformed`](proof::error::Code::Malformed) for an invalid path.
    pub fn parse(path: &str) -> Result<Self> {
        let invalid = || refusal(format!("the time field is not a valid path: {}", Path::SYNTAX));
        let path = (path.trim() != LINE).then(|| Path::parse(path).ok_or_else(invalid)).transpose()?;
        Ok(Self { path, reader: TimeReader::default(), value: Vec::new(), flaw: None })
    }

    /// Reads times that name no zone as being in this one.
    ///
    /// # Errors
    /// [`Code::Malformed`](proof::error::Code::Malformed) for an unknown zone.
    pub fn in_zone(self, zone: Option<&str>) -> Result<Self> {
        let parse = |name| Zone::parse(name).ok_or_else(|| refusal(Zone::UNKNOWN));
        Ok(Self { reader: TimeReader::new(zone.map(parse).transpose()?), ..self })
    }

    /// The rules by which these readers have read their times: the version of the parser, and a fingerprint of the named zones that
    /// they have used. Empty without a reader.
    pub(crate) fn rules_of<'a>(fields: impl IntoIterator<Item = &'a Self>) -> String {
        let mut used = None::<UsedZones>;
        for field in fields {
            used.get_or_insert_default().merge(&field.reader.used_zones);
        }
        used.map_or_else(String::new, |used| match used.fingerprint(&Database::BUNDLED) {
            Some(zones) => format!("{PARSER_VERSION} {zones}"),
            None => PARSER_VERSION.to_string(),
        })
    }

    /// Whether the times that were read under `rules` are those that this version reads. `own_ns` are their ranges, with `None` for
    /// an unreadable one.
    pub(crate) fn agrees_with(rules: &str, own_ns: impl Iterator<Item = Option<Range<i64>>>) -> bool {
        let (parser, zones) = rules.split_once(' ').unwrap_or((rules, ""));
        parser.parse() == Ok(PARSER_VERSION)
            && (zones.is_empty() || Database::BUNDLED.agrees_with(zones, own_ns))
    }

    /// Whether a filter of version 3 has the same times for some events, given their range and whether any was unreadable. It knows
    /// neither flat keys nor `__line__`, and takes the time of any push.
    pub(crate) fn agrees_with_version_3(&self, own_ns: Option<&Range<i64>>, has_unreadable: bool) -> bool {
        self.path.as_ref().is_some_and(|path| {
            let has_early = own_ns.is_some_and(|own| JANUARY_1970_NS.contains(&own.start));
            !(path.has_flat_form() && has_unreadable || path.is_key(b"time") && has_early)
        })
    }

    /// The time of an event. The path is tried on the stored event, then on a pushed line.
    pub fn read(&mut self, event: &[u8]) -> Option<OwnTime> {
        let found = self.find_value(event);
        let is_early = |time: &OwnTime| time.ns < JANUARY_1970_NS.end.into();
        let time = match found.map(|found| (found, self.reader.read(&self.value))) {
            Ok((Found::TimeOfPush, Ok(time))) if is_early(&time) => Err(Flaw::NotNanoseconds),
            read => read.and_then(|(_, time)| time),
        };
        self.value.truncate(if found.is_ok() { TEXT_BYTES_MAX } else { 0 });
        self.value.shrink_to(2 * TEXT_BYTES_MAX);
        self.flaw = time.err();
        time.ok()
    }

    pub(super) const fn path(&self) -> Option<&Path> {
        self.path.as_ref()
    }

    /// The time in a value that was found at the path by other means.
    pub(super) fn read_text(&mut self, value: &[u8]) -> Option<OwnTime> {
        self.reader.read(value).ok()
    }

    fn find_value(&mut self, event: &[u8]) -> Result<Found, Flaw> {
        let pushed = Pushed::of(event);
        let pushed_line = || {
            let mut line = Vec::with_capacity(pushed.map_or(0, |_| event.len()));
            pushed.map(|pushed| pushed.decode_line(&mut line)).map(|()| line)
        };
        let Some(path) = &self.path else {
            let line = pushed_line();
            first_in_line(line.as_deref().unwrap_or(event))
                .ok_or(Flaw::NoneInLine)?
                .clone_into(&mut self.value);
            return Ok(Found::Elsewhere);
        };
        if let Some(pushed) = pushed.filter(|_| path.is_key(b"time")) {
            pushed.time.clone_into(&mut self.value);
            return Ok(Found::TimeOfPush);
        }
        let found = path.read(event, &mut self.value).or_else(|| path.read(&pushed_line()?, &mut self.value));
        found.map(|()| Found::Elsewhere).ok_or(Flaw::Missing)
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

    /// Why the event that was read last has no usable time, given that it has none.
    pub(super) fn last_flaw(&self) -> Flaw {
        self.flaw.unwrap_or(Flaw::OutOfRange)
    }
}
