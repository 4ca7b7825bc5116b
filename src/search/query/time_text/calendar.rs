//! Dates and times of day, as programs write them. Fields and lines share this grammar. In a field, all that follows the time is its
//! zone; in a line, the message follows.

use super::{
    SECOND_NS,
    date::{Date, Day},
    next_word, zone_text,
};

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// What may stand between a date and its time of day.
pub(super) const SEPARATORS: &[u8] = b" \t,;:|-_/\"'[]()@";

/// Java and browsers write these before `PM`.
const NO_BREAK_SPACES: [&str; 2] = ["\u{202f}", "\u{a0}"];

/// `AM` and `PM` in other languages, as far as no English message begins so.
const FOREIGN_HALVES: [[&str; 2]; 11] = [
    ["π.μ.", "μ.μ."],
    ["πμ", "μμ"],
    ["上午", "下午"],
    ["午前", "午後"],
    ["오전", "오후"],
    ["ص", "م"],
    ["पूर्वाह्न", "अपराह्न"],
    ["ÖÖ", "ÖS"],
    ["dop.", "odp."],
    ["vorm.", "nachm."],
    ["vm.", "nm."],
];

/// A time before its date order and its zone are applied.
#[derive(Clone, Copy, Default)]
pub(super) struct Written<'a> {
    pub date: Date,
    pub has_clock: bool,
    /// Since midnight.
    pub clock_secs: i64,
    pub is_clock_invalid: bool,
    /// Has a leap second, too.
    pub fraction_ns: u64,
    pub zone: &'a [u8],
    /// Of a date alone, and of mere digits.
    pub defaults_to_utc: bool,
    /// Whether ids and file names have this form, too.
    pub is_weak: bool,
    /// Whether `_` or `-` joins the date and the time of day, as in the name of a rotated file.
    pub is_joined: bool,
}

/// The value of a field; none for an unknown form.
pub(super) fn read(text: &[u8]) -> Option<Written<'_>> {
    read_usual(text).or_else(|| read_any(text))
}

/// As [`read_any`] for `2026-03-01T09:00:00.123Z`, which most time fields have. The seal does this for each event.
#[inline]
pub(super) fn read_usual(text: &[u8]) -> Option<Written<'_>> {
    let [_, _, _, _, b'-', _, _, b'-', _, _, b'T', _, _, b':', _, _, b':', _, _, b'.' | b'Z', ..] = text
    else {
        return None;
    };
    let two = |at: usize| {
        let [tens, ones] = [text[at], text[at + 1]].map(|digit| u32::from(digit.wrapping_sub(b'0')));
        (tens < 10 && ones < 10).then_some(10 * tens + ones)
    };
    let mut parser = Parser { rest: &text[19..], ..Parser::default() };
    parser.time.date = Date::known(Some(100 * two(0)? + two(2)?), two(5)?, two(8)?);
    parser.set_clock(two(11)?, two(14)?, two(17)?);
    parser.fraction();
    (parser.rest == b"Z").then_some(Written { zone: parser.rest, ..parser.time })
}

/// The length of `2026-03-01T09:00:00`.
pub(super) const SECOND_BYTES: usize = 19;

/// The second and the nanoseconds of a text that ends as the usual form does.
#[inline]
pub(super) fn split_usual(text: &[u8]) -> Option<(&[u8; SECOND_BYTES], u32)> {
    const UNITS_NS: [u32; 9] = [100_000_000, 10_000_000, 1_000_000, 100_000, 10_000, 1_000, 100, 10, 1];
    let (second, digits) = match text.split_first_chunk()? {
        (second, b"Z") => return Some((second, 0)),
        (second, [b'.', digits @ .., b'Z']) => (second, digits),
        _ => return None,
    };
    let (unit_ns, mut units) = (UNITS_NS.get(digits.len().checked_sub(1)?)?, 0);
    for digit in digits {
        units = 10 * units + digit.is_ascii_digit().then(|| u32::from(digit - b'0'))?;
    }
    Some((second, units * unit_ns))
}

fn read_any(text: &[u8]) -> Option<Written<'_>> {
    let mut parser = Parser { rest: text, ..Parser::default() };
    parser.all().filter(|()| parser.rest.is_empty()).map(|()| parser.time)
}

/// The time that a part of a line begins with, and its length.
pub(super) fn read_start(text: &[u8]) -> Option<(Written<'_>, usize)> {
    let mut parser = Parser { rest: text, is_in_line: true, ..Parser::default() };
    parser.all().map(|()| (parser.time, text.len() - parser.rest.len()))
}

/// As [`read_start`], for a time of day alone.
pub(super) fn read_clock(text: &[u8]) -> Option<(Written<'_>, usize)> {
    let mut parser = Parser { rest: text, is_in_line: true, ..Parser::default() };
    parser.clock(b':').map(|_| (parser.time, text.len() - parser.rest.len()))
}

/// Its methods take from the front of `rest`, and give none for an unknown form.
#[derive(Clone, Copy, Default)]
struct Parser<'a> {
    rest: &'a [u8],
    is_in_line: bool,
    /// Whether the date has no separators.
    is_compact: bool,
    /// Whether the date alone could be a number or a version.
    needs_clock: bool,
    time: Written<'a>,
}

impl Parser<'_> {
    fn all(&mut self) -> Option<()> {
        if matches!(self.rest, [_, b':', ..] | [_, _, b':', ..]) {
            return self.clock_first();
        }
        self.time.date = self.date()?;
        if !self.time.has_clock && self.attempt(Self::clock_after_date).is_none() {
            self.time.defaults_to_utc = true;
            return (self.time.date.has_year() && !self.needs_clock).then_some(());
        }
        match self.time.date {
            Date::Known(Day { year: None, month, day }) if !self.is_compact => {
                self.time.date = Date::known(self.year_after_clock(), month, day);
            }
            _ => {}
        }
        self.zone();
        Some(())
    }

    /// `15:04:05 2026-03-05`, or `15:04:05.123 UTC Thu Mar 5 2026`.
    fn clock_first(&mut self) -> Option<()> {
        self.clock(b':')?;
        (self.time.zone, self.rest) = zone_text::split(self.rest);
        self.separators();
        self.any_of(&["on ", "date="]);
        self.time.date = self.date().filter(|_| !self.needs_clock && !self.is_compact)?;
        // The date has a time of day of its own.
        if self.attempt(Self::clock_after_date).is_some() {
            return None;
        }
        self.zone();
        Some(())
    }

    fn date(&mut self) -> Option<Date> {
        if self.name(&WEEKDAYS).is_some() {
            self.gap()?;
        }
        // klog and glog put the level before the date.
        let has_level = matches!(self.rest, [b'I' | b'W' | b'E' | b'F', b'0'..=b'9', ..]);
        self.rest = &self.rest[usize::from(has_level)..];
        match self.digits() {
            digits @ (8 | 12 | 14 | 17) if self.has_century() => self.compact(digits),
            // Chromium writes `0305/150405.123`.
            4 if has_level || self.rest.get(4) == Some(&b'/') && digits(&self.rest[5..]) == 6 => {
                self.is_compact = true;
                Some(Date::known(None, self.take(2)?, self.take(2)?)).filter(|date| date.may_exist())
            }
            _ if has_level => None,
            0 => self.month_first(),
            1 | 2 => self.attempt(Self::day_and_month_name).or_else(|| self.short_numbers()),
            4 => self.year_first(),
            6 => {
                (self.is_compact, self.needs_clock, self.time.is_weak) = (true, true, true);
                Some(Date::ShortYear {
                    parts: [self.take(2)?, self.take(2)?, self.take(2)?],
                    has_month_name: false,
                })
            }
            _ => None,
        }
    }

    /// `2026-03-01`, `2026/3/1`, `2026-Mar-01`, `2026 Mar  1` or `2026:03:01`.
    fn year_first(&mut self) -> Option<Date> {
        let (has_century, year) = (self.has_century(), self.take(4)?);
        let (month, day) = match self.one_of(b"-/.: ")? {
            b' ' | b':' if !has_century => return None,
            b' ' => {
                self.time.is_weak = true;
                (self.name(&MONTHS)?, self.gap().and_then(|()| self.short_number())?)
            }
            // An IPv6 address goes on with a colon.
            b':' => (
                self.take(2)?,
                self.one_of(b":").and_then(|_| self.take(2)).filter(|_| !self.rest.starts_with(b":"))?,
            ),
            _ => (
                self.short_number().or_else(|| self.name(&MONTHS))?,
                self.one_of(b"-/.").and_then(|_| self.short_number())?,
            ),
        };
        Some(Date::known(Some(year), month, day))
    }

    /// `01/Mar/2026`, `1 March 2026`, `01Mar2026`, `01-MAR-26` or `1 Mar`.
    fn day_and_month_name(&mut self) -> Option<Date> {
        let (is_padded, day) = (self.digits() == 2, self.day()?);
        self.any_of(&[". ", "-", "/", ".", " "]);
        let month = self.name(&MONTHS)?;
        let with_year = self.attempt(|this| {
            let has_space = this.any_of(&[", ", ". ", " "]).is_some();
            this.one_of(b"-/.");
            if let Some(year) = this.year() {
                return Some(Date::known(Some(year), month, day));
            }
            // With spaces, this may be a number before the date of syslog.
            this.time.is_weak = has_space;
            let year =
                this.two_digits().filter(|_| !has_space || is_padded && !this.rest.starts_with(b":"))?;
            Some(Date::ShortYear { parts: [day, month, year], has_month_name: true })
        });
        with_year.or(Some(Date::known(None, month, day)))
    }

    /// `01.03.2026`, `4/19/2021`, `19-04-21` or `04-19`.
    fn short_numbers(&mut self) -> Option<Date> {
        let start = self.rest.len();
        let (first, separator, second) = (self.short_number()?, self.one_of(b"-/.")?, self.short_number()?);
        let (is_padded, parts, has_dots) = (start - self.rest.len() == 5, [first, second], separator == b'.');
        if let year @ Some(_) = self.attempt(|this| this.one_of(&[separator]).and_then(|_| this.year())) {
            return Some(Date::DayAndMonth { parts, year, has_dots });
        }
        let third = self.attempt(|this| this.one_of(&[separator]).and_then(|_| this.two_digits()));
        self.needs_clock = separator != b'/' || third.is_none();
        self.time.is_weak = self.needs_clock && (!is_padded || has_dots && third.is_none());
        Some(match third {
            Some(third) => Date::ShortYear { parts: [first, second, third], has_month_name: false },
            None => Date::DayAndMonth { parts, year: None, has_dots },
        })
    }

    /// `Mar 1, 2026`, `March 1st 2026`, `mar/01/2026`, `Mar-01-26` or `Mar  1`.
    fn month_first(&mut self) -> Option<Date> {
        let month = self.name(&MONTHS)?;
        self.one_of(b".");
        let separator = self.one_of(b"-/").or_else(|| self.gap().map(|()| b' '))?;
        let day = self.day()?;
        let short_year = |this: &mut Self| {
            this.one_of(&[separator]).filter(|_| separator != b' ')?;
            this.two_digits().filter(|_| !this.rest.starts_with(b":"))
        };
        if let Some(year) = self.attempt(short_year) {
            return Some(Date::ShortYear { parts: [day, month, year], has_month_name: true });
        }
        let year = self
            .attempt(|this| this.one_of(b"-/").map(drop).or_else(|| this.gap()).and_then(|()| this.year()));
        Some(Date::known(year, month, day))
    }

    /// The year in `Mar  1 09:00:00 CET 2026`, with the zone before it.
    fn year_after_clock(&mut self) -> Option<u32> {
        let last_word = || self.rest.iter().rposition(|byte| *byte == b' ').unwrap_or(0);
        let zone_bytes = if self.is_in_line { zone_text::bytes_before_year(self.rest) } else { last_word() };
        [zone_bytes, 0].into_iter().find_map(|zone_bytes| {
            self.attempt(|this| {
                let (zone, rest) = this.rest.split_at(zone_bytes);
                (this.time.zone, this.rest) = (zone.trim_ascii(), rest.trim_ascii_start());
                let (has_century, year) = (this.has_century(), this.year()?);
                let ends_word =
                    matches!(this.rest, [] | [..=b' ' | b']' | b')' | b'"' | b',', ..] | [b':', b' ', ..]);
                let is_year = if this.is_in_line {
                    has_century && ends_word
                } else {
                    zone_bytes == 0 || this.rest.is_empty()
                };
                is_year.then_some(year)
            })
        })
    }

    /// `20260301`, `202603010900`, `20260301090000`, or that with milliseconds.
    fn compact(&mut self, digits: usize) -> Option<Date> {
        let date = Date::known(self.take(4), self.take(2)?, self.take(2)?);
        self.is_compact = true;
        if digits > 8 {
            (self.time.defaults_to_utc, self.time.is_weak) = (true, true);
            self.compact_clock()?;
        }
        Some(date)
    }

    fn clock_after_date(&mut self) -> Option<()> {
        let gap = *self.rest.first()?;
        self.time.is_joined = matches!(self.rest, [b'_' | b'-', b'0'..=b'9', ..]);
        if self.one_of(b"Tt").is_none() {
            self.separators()?;
            // Long forms in English, and FortiGate's `date=… time=…`.
            self.any_of(&["at ", "time"]).and_then(|()| self.one_of(b"=\""));
            self.separators();
        }
        match (self.digits(), self.rest.get(self.digits())) {
            (4, _) if !self.is_in_line => {
                self.compact_clock().filter(|_| gap != b'-' || self.is_compact).map(drop)
            }
            (6, _) if !self.is_in_line || self.is_compact || !gap.is_ascii_whitespace() && gap != b',' => {
                let fraction_digits = self.compact_clock()?;
                self.time.is_weak |= !(self.is_compact && (gap == b'T' || fraction_digits >= 3));
                Some(())
            }
            (9, _) if self.is_compact && gap == b'T' => self.compact_clock().map(drop),
            // In `2026-03-01-05:00`, the date has an offset.
            (_, Some(b':')) => self.clock(b':').filter(|seconds| seconds.is_some() || gap != b'-').map(drop),
            (_, Some(b'.')) => self.dotted_clock(),
            (2, Some(b'-')) if !self.time.date.is_short() => {
                self.time.is_weak = true;
                self.clock(b'-')?.map(drop)
            }
            _ => None,
        }
    }

    /// `15.04.05.123456`. Db2 goes on with its offset in minutes.
    fn dotted_clock(&mut self) -> Option<()> {
        // An IPv4 address has up to three digits there.
        let fraction_digits = self.clock(b'.')?.filter(|digits| !(1..=3).contains(digits))?;
        self.time.is_weak |= fraction_digits == 0;
        if let [sign @ (b'+' | b'-'), rest @ ..] = self.rest
            && digits(rest) == 3
        {
            self.rest = rest;
            self.time.clock_secs += i64::from(self.take(3)?) * if *sign == b'+' { -60 } else { 60 };
            self.time.zone = b"Z";
        }
        Some(())
    }

    /// Returns the number of digits in the fraction.
    fn compact_clock(&mut self) -> Option<usize> {
        let (hour, minute, second) = (self.take(2)?, self.take(2)?, self.take(2));
        self.set_clock(hour, minute, second.unwrap_or(0));
        Some(second.map_or(0, |_| self.fraction()))
    }

    /// `9:00`, `09:00:00.123` or `9:00:00 PM`. Returns the number of digits in the fraction, if there are seconds.
    fn clock(&mut self, separator: u8) -> Option<Option<usize>> {
        let (may_be_24_hours, hour) = (self.digits() == 2, self.short_number()?);
        self.one_of(&[separator])?;
        let (is_padded, minute) = (self.digits() == 2, self.short_number()?);
        let second = match self.rest {
            [first, b'0'..=b'9', ..] if *first == separator => {
                self.one_of(&[separator]).and_then(|_| self.short_number()).map(Some)?
            }
            _ => is_padded.then_some(None)?,
        };
        let fraction_digits = second.map(|_| self.fraction());
        let hour = match self.attempt(|this| this.is_afternoon(may_be_24_hours)) {
            Some(is_afternoon) if (1..=12).contains(&hour) => hour % 12 + 12 * u32::from(is_afternoon),
            // In a line, `PM` behind a 24-hour clock may begin the message.
            Some(_) if !self.is_in_line => 24,
            _ => hour,
        };
        self.set_clock(hour, minute, second.unwrap_or(0));
        Some(fraction_digits)
    }

    fn set_clock(&mut self, hour: u32, minute: u32, second: u32) {
        (self.time.has_clock, self.time.is_clock_invalid) = (true, hour > 23 || minute > 59 || second > 60);
        self.time.clock_secs = i64::from(hour * 3_600 + minute * 60 + second.min(59));
        self.time.fraction_ns += u64::from(second == 60) * SECOND_NS as u64;
    }

    /// Takes `AM`, `pm` or `p.m.`.
    fn is_afternoon(&mut self, may_be_24_hours: bool) -> Option<bool> {
        let behind_clock = self.rest;
        self.any_of(&NO_BREAK_SPACES);
        self.rest = self.rest.trim_ascii_start();
        if let Some(is_afternoon) = self.attempt(Self::is_foreign_afternoon) {
            return Some(is_afternoon);
        }
        let half = self.one_of(b"AaPp")?;
        self.any_of(&["M", "m", ".m.", ".M.", ". m.", ".\u{a0}m."])?;
        let is_within_word = match self.rest {
            [b'-' | b'.', next, ..] => half.is_ascii_lowercase() && next.is_ascii_alphanumeric(),
            [next, ..] => next.is_ascii_alphanumeric() || b"_=".contains(next),
            [] => false,
        };
        // In a line, a host or the message may follow such a clock.
        let is_other_word = self.is_in_line
            && may_be_24_hours
            && matches!(behind_clock, [b' ' | b'\t', ..])
            && (matches!(behind_clock, [_, b'A' | b'P', b'm', ..])
                || next_word::continues_half(self.rest, self.time.date)
                || next_word::is_host(behind_clock, self.time.date));
        (!is_within_word && !is_other_word).then_some(half.eq_ignore_ascii_case(&b'p'))
    }

    /// In a field, such a word is an unknown zone, which gets a warning.
    fn is_foreign_afternoon(&mut self) -> Option<bool> {
        self.rest.first().filter(|first| self.is_in_line && !(b' '..b'd').contains(first))?;
        let half = (0..2).find(|half| self.any_of(&FOREIGN_HALVES.map(|words| words[*half])).is_some())?;
        self.rest
            .first()
            .is_none_or(|next| next.is_ascii() && !next.is_ascii_alphanumeric())
            .then_some(half == 1)
    }

    /// Returns the number of its digits.
    fn fraction(&mut self) -> usize {
        if let [mark @ (b'.' | b',' | b':'), rest @ ..] = self.rest {
            let count = digits(rest);
            let is_fraction = match (mark, &rest[count..]) {
                (b'.', _) => true,
                (b',', _) if !self.is_in_line => true,
                // The next value of the line begins with digits: an address, an id, or a cell of CSV.
                (_, [b'.', b'0'..=b'9', ..] | [b'a'..=b'y', ..]) => false,
                (b',', after) => !after.starts_with(b",") || matches!(count, 3 | 6),
                (_, after) => !after.starts_with(b":") && count == 3,
            };
            if is_fraction && count > 0 {
                self.rest = rest;
            }
        }
        let (digits, mut unit_ns) = (&self.rest[..self.digits()], SECOND_NS as u64);
        for digit in digits {
            unit_ns /= 10;
            self.time.fraction_ns += u64::from(digit - b'0') * unit_ns;
        }
        self.rest = &self.rest[digits.len()..];
        digits.len()
    }

    /// Takes the zone, unless the time has had one.
    fn zone(&mut self) {
        if self.time.zone.is_empty() {
            (self.time.zone, self.rest) = match self.is_in_line {
                true => zone_text::split_in_line(self.rest, self.time.date),
                false => (self.rest.trim_ascii(), &[][..]),
            };
        }
    }

    /// Takes nothing if `take` fails.
    fn attempt<T>(&mut self, take: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let before = *self;
        take(self).or_else(|| {
            *self = before;
            None
        })
    }

    fn has_century(&self) -> bool {
        matches!(self.rest, [b'1', b'9', ..] | [b'2', b'0', ..])
    }

    /// How many digits come next.
    fn digits(&self) -> usize {
        digits(self.rest)
    }

    fn take(&mut self, count: usize) -> Option<u32> {
        let (digits, rest) = self.rest.split_at_checked(count)?;
        let number =
            digits.iter().try_fold(0, |sum, digit| Some(sum * 10 + char::from(*digit).to_digit(10)?))?;
        self.rest = rest;
        Some(number)
    }

    fn short_number(&mut self) -> Option<u32> {
        let digits = Some(self.digits()).filter(|digits| matches!(digits, 1 | 2))?;
        self.take(digits)
    }

    fn two_digits(&mut self) -> Option<u32> {
        (self.digits() == 2).then(|| self.take(2))?
    }

    fn day(&mut self) -> Option<u32> {
        self.short_number().inspect(|_| _ = self.any_of(&["st", "nd", "rd", "th"]))
    }

    fn year(&mut self) -> Option<u32> {
        (self.digits() == 4).then(|| self.take(4))?
    }

    /// The number of an English name, in full or by its first three letters, counted from 1.
    fn name(&mut self, names: &[&str]) -> Option<u32> {
        let letters = self.rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
        let (word, rest) = self.rest.split_at(Some(letters).filter(|letters| *letters >= 3)?);
        let word = if word.eq_ignore_ascii_case(b"sept") { &word[..3] } else { word };
        let is_it =
            |name: &&str| [*name, &name[..3]].iter().any(|form| form.as_bytes().eq_ignore_ascii_case(word));
        let at = names.iter().position(is_it)?;
        self.rest = rest;
        Some(at as u32 + 1)
    }

    fn one_of(&mut self, bytes: &[u8]) -> Option<u8> {
        let (first, rest) = self.rest.split_first().filter(|(first, _)| bytes.contains(first))?;
        self.rest = rest;
        Some(*first)
    }

    #[inline]
    fn any_of(&mut self, texts: &[&str]) -> Option<()> {
        self.rest = texts.iter().find_map(|text| self.rest.strip_prefix(text.as_bytes()))?;
        Some(())
    }

    /// None if there is none.
    fn separators(&mut self) -> Option<()> {
        let start = self.rest.len();
        while self.one_of(SEPARATORS).is_some() || self.any_of(&NO_BREAK_SPACES).is_some() {
            self.rest = self.rest.trim_ascii_start();
        }
        (self.rest.len() < start).then_some(())
    }

    /// Spaces, perhaps behind a comma.
    fn gap(&mut self) -> Option<()> {
        self.one_of(b",");
        self.one_of(b" ")?;
        self.rest = self.rest.trim_ascii_start();
        Some(())
    }
}

/// How many digits a text begins with.
pub(super) fn digits(text: &[u8]) -> usize {
    text.iter().take_while(|byte| byte.is_ascii_digit()).count()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_usual_form_is_read_as_any_other(
            text in r"[0-9]{4}-[01][0-9]-[0-3][0-9x]T[0-2][0-9]:[0-6][0-9]:[0-6][0-9](\.[0-9]{0,11})?(Z|Z|Z |\+01:00)"
        ) {
            let parts = |time: Written<'_>| {
                let flags = [time.has_clock, time.is_clock_invalid, time.defaults_to_utc, time.is_weak, time.is_joined];
                let day = time.date.day(None).map(|day| (day.year, day.month, day.day));
                (day, time.clock_secs, time.fraction_ns, time.zone.to_vec(), flags)
            };
            prop_assert_eq!(read(text.as_bytes()).map(parts), read_any(text.as_bytes()).map(parts));
        }
    }
}
