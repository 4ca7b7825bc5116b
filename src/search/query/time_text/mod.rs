//! Reads the text of a time. Each text is read by itself, so what could mean two times is refused with its cause.
//!
//! A change of what any text gives needs a new `PARSER_VERSION` in `time_field.rs`.

mod calendar;
mod flaw;
mod line;
mod number;

pub(super) use self::{flaw::Flaw, line::first_in_line};
use super::{
    OwnTime,
    time_zone::{self, Zone},
    zone_rules::UsedZones,
};

pub(super) const SECOND_NS: i128 = 1_000_000_000;

/// A longer value is no time.
pub(super) const TEXT_BYTES_MAX: usize = 96;

#[derive(Clone, Debug, Default)]
pub(super) struct TimeReader {
    /// The zone of times that name none.
    zone: Option<Zone>,
    pub used_zones: UsedZones,
}

impl TimeReader {
    pub fn new(zone: Option<Zone>) -> Self {
        Self { zone, used_zones: UsedZones::default() }
    }

    /// The zone of times that name none, to read this time in.
    fn zone_for(&mut self, local_secs: i64) -> Option<&Zone> {
        let zone = self.zone.as_ref()?;
        if let Some(name) = zone.name() {
            self.used_zones.add(Some(name), local_secs);
        }
        Some(zone)
    }

    pub fn read(&mut self, text: &[u8]) -> Result<OwnTime, Flaw> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(Flaw::UnknownForm);
        }
        let ([b'[', text @ .., b']'] | text) = text.trim_ascii();
        self.calendar_time(text).or_else(|flaw| number::read(text).unwrap_or(Err(flaw)))
    }

    fn calendar_time(&mut self, text: &[u8]) -> Result<OwnTime, Flaw> {
        let written = calendar::read(text)?;
        let offset = match written.zone {
            [] => match self.zone_for(written.local_secs) {
                Some(zone) => zone.offset_at(written.local_secs),
                None if written.defaults_to_utc => 0,
                None => return Err(Flaw::NoZone),
            },
            zone => self.offset(zone, written.local_secs)?,
        };
        let secs = written.local_secs - i64::from(offset);
        Ok(OwnTime { ns: i128::from(secs) * SECOND_NS + i128::from(written.fraction_ns) })
    }

    /// The offset that the text behind a time stands for. Go, Java and JavaScript write more behind an offset, which adds nothing.
    fn offset(&mut self, text: &[u8], local_secs: i64) -> Result<i32, Flaw> {
        let letters = text.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
        let (name, rest) = text.split_at(letters);
        let next = rest.trim_ascii_start().split(|byte| b" [".contains(byte)).next().unwrap_or_default();
        let offset = match (name, rest) {
            ([], [b'[', name @ .., b']']) => return self.offset_in(name, local_secs),
            (_, [b'/', ..]) => return self.offset_in(text, local_secs),
            ([], _) => time_zone::offset(next),
            (b"Z" | b"z" | b"UT" | b"UTC" | b"GMT", _) => match (next, rest) {
                ([b'+' | b'-', b'0'..=b'9', ..], _) => time_zone::short_offset(next),
                // Another offset, in a form that is not read. 0xe2 begins a typographic minus.
                ([b'+' | b'-' | 0xe2, ..] | b"Daylight" | b"Summer", _) => None,
                (_, [] | [b' ' | b'[', ..]) => Some(0),
                _ => None,
            },
            _ if !(3..=5).contains(&letters) || !name[0].is_ascii_uppercase() => None,
            (_, [b' ', ..]) => time_zone::offset(next),
            (_, []) => {
                let own = self.zone_for(local_secs).and_then(|zone| zone.offset_of(name, local_secs));
                let flaw = Flaw::Abbreviation { is_zone_set: self.zone.is_some() };
                return own.or_else(|| time_zone::offset_of(name)).ok_or(flaw);
            }
            _ => None,
        };
        offset.ok_or(Flaw::UnknownForm)
    }

    fn offset_in(&mut self, name: &[u8], local_secs: i64) -> Result<i32, Flaw> {
        let zone = str::from_utf8(name).ok().and_then(Zone::named);
        self.used_zones.add(zone.as_ref().and_then(Zone::name), local_secs);
        Ok(zone.ok_or(Flaw::UnknownZone)?.offset_at(local_secs))
    }
}
