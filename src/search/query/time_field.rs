//! An event's own time, read from a field. Filters store what is read here, under the version of these rules.

use std::ops::Range;

use types::{TimestampMs, error::Result};

use super::{
    LINE, Pushed,
    fields::{Path, otlp_time},
    refusal,
    time_text::{DateOrder, DateOrders, Flaw, SECOND_NS, TEXT_BYTES_MAX, TimeReader},
    time_zone::Zone,
    zone_rules::{Database, UsedZones},
};

/// Raise this with any change that gives some text another time. That makes the times of all filters stale, so a change that concerns
/// few of them takes a new version of the file instead: see [`TimeField::agrees_with_version`].
const PARSER_VERSION: u32 = 3;

/// As [`PARSER_VERSION`], for the times that are searched in a text. It is never lower. Raise only this for a change that concerns no field.
const LINE_PARSER_VERSION: u32 = 5;

/// How the rules of a filter name the setting `infer_year`.
const INFER_YEAR: &str = "infer-year";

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

/// Reads the time at a path of JSON events, or the first one in their text.
#[derive(Clone, Debug)]
pub struct TimeField {
    /// None for the whole event.
    path: Option<Path>,
    /// Whether the time is the first one in a text, and not the whole value.
    is_in_text: bool,
    reader: TimeReader,
    /// The start of the last value, and what was wrong with it.
    value: Vec<u8>,
    flaw: Option<Flaw>,
}

impl TimeField {
    /// Takes `__line__`, a path as `| json name="path"` does, or such a path and `.__line__` for a line of text in a field.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) for an invalid path.
    pub fn parse(path: &str) -> Result<Self> {
        let invalid = || refusal(format!("the time field is not a valid path: {}", Path::SYNTAX));
        let (of_text, is_whole) = (Self::path_of_text(path), path.trim() == LINE);
        let path =
            (!is_whole).then(|| Path::parse(of_text.unwrap_or(path)).ok_or_else(invalid)).transpose()?;
        Ok(Self {
            path,
            is_in_text: is_whole || of_text.is_some(),
            reader: TimeReader::default(),
            value: Vec::new(),
            flaw: None,
        })
    }

    /// The `message` of `message.__line__`.
    pub(super) fn path_of_text(field: &str) -> Option<&str> {
        field.trim().strip_suffix(LINE)?.strip_suffix('.')
    }

    /// What [`TimeField::parse`] takes for it.
    pub(super) fn name(&self) -> String {
        match &self.path {
            None => LINE.to_owned(),
            Some(path) if self.is_in_text => format!("{path}.{LINE}"),
            Some(path) => path.to_string(),
        }
    }

    const fn parser_version(&self) -> u32 {
        if self.is_in_text { LINE_PARSER_VERSION } else { PARSER_VERSION }
    }

    /// Reads times that name no zone as being in this one.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) for an unknown zone.
    pub fn in_zone(mut self, zone: Option<&str>) -> Result<Self> {
        let parse = |name| Zone::parse(name).ok_or_else(|| refusal(Zone::UNKNOWN));
        self.reader.zone = zone.map(parse).transpose()?;
        Ok(self)
    }

    /// See [`StreamSettings`](super::StreamSettings).
    pub(super) const fn with_dates(mut self, order: Option<DateOrder>, infers_year: bool) -> Self {
        (self.reader.date_order, self.reader.infers_year) = (order, infers_year);
        self
    }

    /// The rules by which readers with the same settings have read their times: the version of the parser with the settings for
    /// dates, as in `3,day-first,infer-year`, and a fingerprint of the named zones that they have used. Empty without a reader.
    pub(crate) fn rules_of<'a>(fields: impl IntoIterator<Item = &'a Self>) -> String {
        let mut used = UsedZones::default();
        let Some(field) = fields.into_iter().inspect(|field| used.merge(&field.reader.used_zones)).last()
        else {
            return String::new();
        };
        let (mut rules, reader) = (field.parser_version().to_string(), &field.reader);
        for setting in
            reader.date_order.map(DateOrder::name).into_iter().chain(reader.infers_year.then_some(INFER_YEAR))
        {
            rules.extend([",", setting]);
        }
        rules.extend(used.fingerprint(&Database::BUNDLED).map(|zones| format!(" {zones}")));
        rules
    }

    /// The settings `date_order` and `infer_year` that such rules name.
    pub(crate) fn dates_of(rules: &str) -> (Option<DateOrder>, bool) {
        let mut settings = rules.split(' ').next().unwrap_or_default().split(',').skip(1);
        (settings.clone().find_map(|name| name.parse().ok()), settings.any(|name| name == INFER_YEAR))
    }

    /// Whether the times that were read under `rules` are those that this version reads. `own_ns` are their ranges, with `None` for
    /// an unreadable one.
    pub(crate) fn agrees_with(&self, rules: &str, own_ns: impl Iterator<Item = Option<Range<i64>>>) -> bool {
        let (parser, zones) = rules.split_once(' ').unwrap_or((rules, ""));
        parser.split(',').next().map(str::parse) == Some(Ok(self.parser_version()))
            && (zones.is_empty() || Database::BUNDLED.agrees_with(zones, own_ns))
    }

    /// Whether a filter of version 3 or 4 has the same times for some events, given their range and whether any was unreadable. A
    /// value that those versions could read has the same time today, but they read fewer values, and lines by other rules. Version 3
    /// also takes the time of any push.
    pub(crate) fn agrees_with_version(
        &self,
        version: u32,
        own_ns: Option<&Range<i64>>,
        has_unreadable: bool,
    ) -> bool {
        let has_early = version < 4 && own_ns.is_some_and(|own| JANUARY_1970_NS.contains(&own.start));
        self.path.as_ref().is_some_and(|path| !(has_unreadable || path.is_key(b"time") && has_early))
    }

    /// The time of an event. The path is tried on the stored event, then on a pushed line or the fields of OpenTelemetry.
    pub fn read(&mut self, event: &[u8], arrival_ms: TimestampMs) -> Option<OwnTime> {
        let time = self.find(event, arrival_ms);
        self.value.truncate(if time == Err(Flaw::Missing) { 0 } else { TEXT_BYTES_MAX });
        self.value.shrink_to(2 * TEXT_BYTES_MAX);
        self.flaw = time.err();
        time.ok()
    }

    pub(super) const fn path(&self) -> Option<&Path> {
        self.path.as_ref()
    }

    /// The time in a value that was found at the path by other means.
    #[doc(hidden)]
    pub fn read_text(&mut self, value: &[u8], arrival_ms: TimestampMs) -> Option<OwnTime> {
        if !self.is_in_text {
            return self.reader.read(value, arrival_ms).ok();
        }
        self.value.clear();
        self.reader.read_line(value, arrival_ms, &mut self.value).ok()
    }

    /// The start of an event's value, unless the time is searched in a text.
    pub(super) fn text_of(&mut self, event: &[u8]) -> Option<String> {
        self.read(event, 0);
        (!self.is_in_text).then(|| self.last_value())
    }

    /// The usable time of any event that has this value. None also in January 1970, where a push has no time.
    #[inline]
    pub(super) fn time_in(&mut self, value: &[u8], arrival_ms: TimestampMs) -> Option<i64> {
        self.reader.read(value, arrival_ms).ok()?.usable_ns().filter(|ns| *ns >= JANUARY_1970_NS.end)
    }

    fn find(&mut self, event: &[u8], arrival_ms: TimestampMs) -> Result<OwnTime, Flaw> {
        let pushed = Pushed::of(event);
        let pushed_line = || {
            let mut line = Vec::with_capacity(pushed.map_or(0, |_| event.len()));
            pushed.map(|pushed| pushed.decode_line(&mut line)).map(|()| line)
        };
        let Self { path, is_in_text, reader, value, .. } = self;
        value.clear();
        let Some(path) = path else {
            return reader.read_line(pushed_line().as_deref().unwrap_or(event), arrival_ms, value);
        };
        if let Some(pushed) = pushed.filter(|_| path.is_key(b"time") && !*is_in_text) {
            pushed.time.clone_into(value);
            let time = reader.read(value, arrival_ms)?;
            return if time.ns < JANUARY_1970_NS.end.into() { Err(Flaw::NotNanoseconds) } else { Ok(time) };
        }
        let found = path.read(event, value).or_else(|| path.read(&pushed_line()?, value));
        // In OpenTelemetry, zero stands for no time.
        if found.is_none() || value == b"0" {
            otlp_time(event, path, value).or(found).ok_or(Flaw::Missing)?;
        }
        if *is_in_text {
            return reader.read_line(&std::mem::take(value), arrival_ms, value);
        }
        reader.read(value, arrival_ms)
    }

    /// [`TimeField::read`] in nanoseconds since 1970, for a field that infers no year.
    pub fn time_ns(&mut self, event: &[u8]) -> Option<i128> {
        debug_assert!(!self.reader.infers_year);
        self.read(event, 0).map(|time| time.ns)
    }

    /// How many settings the time that was read last lacks, or has wrong.
    #[must_use]
    pub fn settings_to_change(&self) -> usize {
        match self.flaw {
            Some(Flaw::Needs(needed)) => {
                [needed.time_zone, needed.date_order, needed.infer_year].into_iter().map(usize::from).sum()
            }
            flaw => flaw.is_some_and(Flaw::is_of_time).into(),
        }
    }

    /// The date orders that fit all that it has read without one.
    #[must_use]
    pub const fn fitting_orders(&self) -> DateOrders {
        self.reader.fitting_orders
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
