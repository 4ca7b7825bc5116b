//! Reads the text of a time. Each text is read by itself, so what could mean two times is refused with its cause.
//!
//! A change of what any text gives concerns the filters: see `PARSER_VERSION` in `time_field.rs`.

mod calendar;
mod date;
mod flaw;
mod line;
mod next_word;
mod number;
mod zone_text;

use chrono::{DateTime, Datelike, NaiveDate, NaiveTime};
use types::TimestampMs;

pub(super) use self::flaw::Flaw;
use self::{
    calendar::Written,
    date::{Date, Day},
    line::Found,
};
pub use self::{
    date::{DateOrder, DateOrders},
    flaw::NeededSettings,
};
use super::{
    OwnTime,
    time_zone::{self, DAY_SECS, Zone},
    zone_rules::UsedZones,
};

pub(super) const SECOND_NS: i128 = 1_000_000_000;

/// A longer value is no time.
pub(super) const TEXT_BYTES_MAX: usize = 96;

#[derive(Clone, Debug, Default)]
pub(super) struct TimeReader {
    /// The zone of times that name none.
    pub zone: Option<Zone>,
    pub date_order: Option<DateOrder>,
    /// Whether a time without a year takes that of its arrival, or the one before.
    pub infers_year: bool,
    pub used_zones: UsedZones,
    /// What the dates so far say about a `date_order` that is not set.
    pub fitting_orders: DateOrders,
    /// The last second that was read in the usual form, and its time. The next time mostly differs only in its fraction.
    last_second: Option<([u8; calendar::SECOND_BYTES], i128)>,
}

impl TimeReader {
    /// The zone of times that name none, to read this time in.
    fn zone_for(&mut self, local_secs: i64) -> Option<&Zone> {
        let zone = self.zone.as_ref()?;
        if let Some(name) = zone.name() {
            self.used_zones.add(Some(name), local_secs);
        }
        Some(zone)
    }

    /// The value of a field.
    #[inline]
    pub fn read(&mut self, text: &[u8], arrival_ms: TimestampMs) -> Result<OwnTime, Flaw> {
        let Some((second, fraction_ns)) = calendar::split_usual(text) else {
            return self.read_any(text, arrival_ms);
        };
        if let Some((last, ns)) = &self.last_second
            && last == second
        {
            return Ok(OwnTime { ns: ns + i128::from(fraction_ns) });
        }
        let Some(written) = calendar::read_usual(text) else { return self.read_any(text, arrival_ms) };
        let time = self.resolve(&written, arrival_ms)?;
        self.last_second = Some((*second, time.ns - i128::from(fraction_ns)));
        Ok(time)
    }

    fn read_any(&mut self, text: &[u8], arrival_ms: TimestampMs) -> Result<OwnTime, Flaw> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(Flaw::UnknownForm);
        }
        let ([b'[', text @ .., b']'] | text) = text.trim_ascii();
        let time = calendar::read(text)
            .ok_or(Flaw::UnknownForm)
            .and_then(|written| self.resolve(&written, arrival_ms));
        time.or_else(|flaw| {
            number::read(text)
                .or_else(|| Some(self.read(&line::without_colours(text)?, arrival_ms)))
                .unwrap_or(Err(flaw))
        })
    }

    /// The time of a line. Appends its text to `value`.
    pub fn read_line(
        &mut self,
        line: &[u8],
        arrival_ms: TimestampMs,
        value: &mut Vec<u8>,
    ) -> Result<OwnTime, Flaw> {
        let searched = line::searched_text(line);
        let (found, text) = line::first_in_line(&searched, line.len()).ok_or(Flaw::NoneInLine)?;
        value.extend_from_slice(text);
        match found {
            Found::Calendar(written) => self.resolve(&written, arrival_ms),
            Found::Number => self.read(text, arrival_ms),
            Found::Unreadable(flaw) => Err(flaw),
        }
    }

    fn resolve(&mut self, written: &Written<'_>, arrival_ms: TimestampMs) -> Result<OwnTime, Flaw> {
        let day = written.date.day(self.date_order);
        let orders =
            if self.date_order.is_none() { DateOrders::of(written.date) } else { DateOrders::default() };
        if orders != DateOrders::default() {
            self.fitting_orders = self.fitting_orders.and(orders);
        }
        let needed = NeededSettings {
            has_abbreviation: false,
            orders: if day.is_none() { orders } else { DateOrders::default() },
            time_zone: written.zone.is_empty() && self.zone.is_none() && !written.defaults_to_utc,
            date_order: day.is_none(),
            infer_year: !written.date.has_year() && !self.infers_year,
            has_short_year: day.is_none() && matches!(written.date, Date::ShortYear { .. }),
        };
        let secs = match day.filter(|_| needed == NeededSettings::default()) {
            _ if written.is_clock_invalid => return Err(Flaw::NoSuchTime),
            Some(day @ Day { year: Some(year), .. }) => {
                day.in_year(year as i32).map(|date| self.utc_secs(date, written))
            }
            Some(day) => self.latest_secs(day, written, (arrival_ms / 1_000) as i64 + DAY_SECS),
            None => written.date.may_exist().then_some(Err(Flaw::Needs(needed))),
        };
        let secs =
            secs.ok_or_else(
                || if written.date.may_exist() { Flaw::OtherDateOrder } else { Flaw::NoSuchTime },
            )??;
        Ok(OwnTime { ns: i128::from(secs) * SECOND_NS + i128::from(written.fraction_ns) })
    }

    /// The time in the latest year that does not put it after `limit_secs`. None if no year has the day.
    fn latest_secs(&mut self, day: Day, written: &Written<'_>, limit_secs: i64) -> Option<Result<i64, Flaw>> {
        // No zone is a day ahead of UTC, and leap years are at most eight years apart.
        let last = DateTime::from_timestamp(limit_secs + DAY_SECS, 0)?.date_naive();
        let dates = (0..=8).filter_map(|back| day.in_year(last.year() - back)).filter(|date| *date <= last);
        dates.map(|date| self.utc_secs(date, written)).find(|secs| !secs.is_ok_and(|secs| secs > limit_secs))
    }

    fn utc_secs(&mut self, date: NaiveDate, written: &Written<'_>) -> Result<i64, Flaw> {
        let local_secs = date.and_time(NaiveTime::MIN).and_utc().timestamp() + written.clock_secs;
        let offset = match written.zone {
            [] => self.zone_for(local_secs).map_or(0, |zone| zone.offset_at(local_secs)),
            zone => self.offset(zone, local_secs)?,
        };
        Ok(local_secs - i64::from(offset))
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

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn a_time_does_not_depend_on_the_one_before(
            texts in vec(r"2026-02-2[89][T ]23:59:(59|60|61|5x)(\.[0-9]{0,11}|\.1x|,5)?[ZZz]", 1..20)
        ) {
            let mut reader = TimeReader::default();
            for text in texts {
                prop_assert_eq!(reader.read(text.as_bytes(), 0), TimeReader::default().read_any(text.as_bytes(), 0));
            }
        }
    }
}
