//! Finds where a line of text has its time: at the first time of day with something like a date beside it, or at a Unix time.
//! A time that cannot be read is never passed over, because a later one is part of the message. Only a key that is known to have the
//! line's time takes precedence over another key.

use std::{borrow::Cow, ops::Range};

use memchr::{memchr, memchr_iter};

use super::{
    Flaw, TEXT_BYTES_MAX,
    calendar::{self, SEPARATORS, Written, digits},
};
use crate::query::unescape_line;

/// A time that ends later in the line is not found.
const SEARCHED_BYTES: usize = 4 << 10;

/// A date in an unknown form is looked for this far before a time of day, and a level this far behind it.
const NEARBY_BYTES: usize = 28;

/// From 2010 to 2039. Any other integer at the start of a line is taken for an id.
const LEADING_UNIX_SECS: Range<&[u8]> = b"1262304000"..b"2208988800";

/// A number behind such a key is a Unix time. `rt` is that of the Common Event Format.
const TIME_KEYS: [&[u8]; 4] = [b"ts", b"time", b"timestamp", b"rt"];

/// Further keys that loggers give a line's own time, in any case. `devTime` is that of QRadar's LEEF.
const CALENDAR_KEYS: [&str; 7] = ["t", "at", "date", "datetime", "eventtime", "devtime", "logtime"];

const LEVELS: [&str; 9] = ["TRACE", "DEBUG", "INFO", "WARN", "WARNING", "ERROR", "INF", "WRN", "ERR"];

/// Some programs write the date of syslog in the system's language. These are the months that have only ASCII letters.
const FOREIGN_MONTHS: &str = "abr ago avr avril dez dic ene fev gen giu janv juil juin lug mag mai maj mars mei mrt mrz okt ott out set";

/// What a line has in the place of its time.
pub(super) enum Found<'a> {
    Calendar(Written<'a>),
    Number,
    Unreadable(Flaw),
}

/// The part of a line that is searched, without colours and without the escapes of JSON.
pub(super) fn searched_text(line: &[u8]) -> Cow<'_, [u8]> {
    let start = &line[..line.len().min(SEARCHED_BYTES)];
    let mut text = Cow::Borrowed(start);
    if start.starts_with(b"{") && memchr(b'\\', start).is_some() {
        unescape_line(start, text.to_mut());
    }
    without_colours(&text).map_or(text, Cow::Owned)
}

/// None if the text has no colours.
pub(super) fn without_colours(text: &[u8]) -> Option<Vec<u8>> {
    let (start, coloured) = text.split_at(memchr(0x1b, text)?);
    let mut plain = start.to_vec();
    for part in coloured.split(|byte| *byte == 0x1b) {
        let rest = part.iter().position(u8::is_ascii_alphabetic).map_or(part, |last| &part[last + 1..]);
        // A colour may be all that separates a word from the time.
        let joins = matches!(plain[..], [.., a, b] if a.is_ascii_alphabetic() && b.is_ascii_alphabetic());
        plain.extend((joins && rest.first().is_some_and(u8::is_ascii_alphanumeric)).then_some(b' '));
        plain.extend_from_slice(rest);
    }
    Some(plain)
}

/// The time in the [`searched_text`] of a line with this length, and its text.
pub(super) fn first_in_line(text: &[u8], line_bytes: usize) -> Option<(Found<'_>, &[u8])> {
    let mut search = Search { text, at: 0, lead: lead_of(text), leading_date: None };
    let (found, range) = loop {
        let start = search.at + text[search.at..].iter().position(u8::is_ascii_digit)?;
        search.at = start + digits(&text[start..]);
        if let Some(found) = search
            .calendar_time(start)
            .or_else(|| search.unix_time(start))
            .or_else(|| search.lone_clock(start))
        {
            break found;
        }
    };
    let (found, range) = search.under_time_key(&range).unwrap_or((found, range));
    if let (Some((leading, range)), Found::Calendar(later)) = (search.leading_date, &found)
        && leading.date != later.date
    {
        return Some((Found::Unreadable(Flaw::NoClock), &text[range]));
    }
    // The limit may have cut the fraction or the zone off.
    (line_bytes <= SEARCHED_BYTES || range.end + TEXT_BYTES_MAX <= text.len()).then(|| (found, &text[range]))
}

/// Each method looks at the digits from `start` to `at`.
struct Search<'a> {
    text: &'a [u8],
    at: usize,
    /// Where the first word begins. Forms that could be something else count only there.
    lead: usize,
    /// A date without a time of day that the line begins with.
    leading_date: Option<(Written<'a>, Range<usize>)>,
}

impl<'a> Search<'a> {
    /// Where the `first` time is the value of some other key, as in `deviceCustomDate1=…`, the time under a known key.
    fn under_time_key(&self, first: &Range<usize>) -> Option<(Found<'a>, Range<usize>)> {
        let is_known = |key: &[u8]| {
            let mut known = TIME_KEYS.into_iter().chain(CALENDAR_KEYS.map(str::as_bytes));
            known.any(|known| key.eq_ignore_ascii_case(known))
        };
        let before = &self.text[..first.start];
        before
            .strip_suffix(b"\"")
            .unwrap_or(before)
            .strip_suffix(b"=")
            .filter(|key| !is_known(last_word(key)))?;
        memchr_iter(b'=', &self.text[first.end..]).map(|at| first.end + at).find_map(|equals| {
            let key = last_word(&self.text[..equals]);
            let is_whole_key = matches!(self.text[..equals - key.len()], [.., b' ' | b'\t' | b'|']);
            (is_whole_key && (TIME_KEYS.contains(&key) || key == b"devTime")).then_some(())?;
            let start = equals + 1 + usize::from(self.text.get(equals + 1) == Some(&b'"'));
            let value = &self.text[start..];
            if let Some((time, bytes)) = calendar::read_start(value).filter(|(time, _)| time.has_clock) {
                return Some((Found::Calendar(time), start..start + bytes));
            }
            // `time=1500` is a duration.
            value.get(..10).filter(|secs| LEADING_UNIX_SECS.contains(secs))?;
            Self { at: start + digits(value), leading_date: None, ..*self }.unix_time(start)
        })
    }

    fn calendar_time(&mut self, start: usize) -> Option<(Found<'a>, Range<usize>)> {
        let before = &self.text[..start];
        match last_word(before) {
            [] => {}
            [b'I' | b'W' | b'E' | b'F'] => return self.calendar_time_at(start - 1),
            _ => return None,
        }
        let to_month = trim_end(before, b" -/.,");
        let month = Some(last_word(to_month))
            .filter(|word| self.at - start <= 2 && word.first().is_some_and(u8::is_ascii_alphabetic));
        month
            .and_then(|word| self.calendar_time_at(to_month.len() - word.len()))
            .or_else(|| self.calendar_time_at(start))
    }

    fn calendar_time_at(&mut self, start: usize) -> Option<(Found<'a>, Range<usize>)> {
        let (before, rest) = self.text.split_at(start);
        let (time, bytes) = calendar::read_start(rest)?;
        let (range, is_valid) = (start..start + bytes, || time.date.may_exist() && !time.is_clock_invalid);
        // `grep` puts the name of a file before its line.
        if time.is_joined && matches!(before, [.., last, b'.' | b'/'] if last.is_ascii_alphanumeric()) {
            self.at = range.end;
            return None;
        }
        let is_within_number = matches!(before, [.., b'0'..=b'9', b'-' | b'/' | b'.' | b':']);
        let is_time = if time.is_weak || !time.has_clock {
            is_valid() && self.leads(&range)
        } else if calendar::read_clock(rest).is_some() {
            is_valid()
                && !is_within_number
                && !is_address(before, rest)
                && key_of(before).is_none_or(|key| TIME_KEYS.contains(&key))
        } else {
            !time.date.is_short() || is_valid() && !is_within_number
        };
        if is_time && !time.has_clock {
            // Eight digits may be an id.
            self.leading_date = (digits(rest) < bytes).then_some((time, range));
            return None;
        }
        is_time.then_some((Found::Calendar(time), range))
    }

    fn unix_time(&mut self, start: usize) -> Option<(Found<'a>, Range<usize>)> {
        let (before, number) = (&self.text[..start], &self.text[start..self.at]);
        (10..=19).contains(&number.len()).then_some(())?;
        let fraction = self.text[self.at..].strip_prefix(b".").map_or(0, digits);
        let range = start..self.at + fraction + usize::from(fraction > 0);
        let is_named =
            before.ends_with(b"audit(") || key_of(before).is_some_and(|key| TIME_KEYS.contains(&key));
        let is_time = if is_named || start == 0 && number.len() == 10 && fraction > 0 {
            !self.text.get(range.end).is_some_and(is_of_word)
        } else {
            number.len() % 3 == 1
                && LEADING_UNIX_SECS.contains(&&number[..10])
                && !matches!(before.last(), Some(b'+' | b'-' | b'#'))
                && self.leads(&range)
        };
        is_time.then_some((Found::Number, range))
    }

    /// A time of day that is the line's, although no date can be read beside it.
    fn lone_clock(&mut self, start: usize) -> Option<(Found<'a>, Range<usize>)> {
        let (before, rest) = self.text.split_at(start);
        let after_colon = self.text[self.at..].strip_prefix(b":")?;
        // A line number or a process id, as in `12:05/Mar/2026 15:04:05`.
        if calendar::read_start(after_colon).is_some_and(|(time, _)| time.has_clock && time.date.is_full()) {
            return None;
        }
        let (time, bytes) = calendar::read_clock(rest)
            .filter(|(time, _)| !time.is_clock_invalid && !is_address(before, rest))?;
        let nearby = start.saturating_sub(NEARBY_BYTES);
        self.at = start + bytes;
        if ends_like_date(&before[nearby..]) {
            return Some((Found::Unreadable(Flaw::UnknownForm), nearby..self.at));
        }
        let around = &self.text[nearby..self.text.len().min(self.at + NEARBY_BYTES)];
        let may_be_duration =
            time.clock_secs < 3_600 && !around.split(|byte| !is_of_word(byte)).any(is_level);
        (!may_be_duration && self.leads(&(start..self.at)))
            .then_some((Found::Unreadable(Flaw::NoDate), start..self.at))
    }

    /// Whether this is the line's first word. If a date follows directly, that date takes its place.
    fn leads(&mut self, word: &Range<usize>) -> bool {
        let rest = &self.text[word.end..];
        if word.start != self.lead || !rest.first().is_none_or(|next| b" \t\r\n,;:|])\"'".contains(next)) {
            return false;
        }
        let next = word.end + rest.iter().take_while(|byte| SEPARATORS.contains(byte)).count();
        let has_date =
            calendar::read_start(&self.text[next..]).is_some_and(|(time, _)| time.date.may_exist());
        if has_date {
            self.lead = next;
        }
        !has_date
    }
}

/// Where the first word begins, behind the priority of syslog and a level.
fn lead_of(text: &[u8]) -> usize {
    let word_from = |at: usize| at + text[at..].iter().take_while(|byte| !is_of_word(byte)).count();
    let first = word_from(0);
    let end = first + text[first..].iter().take_while(|byte| is_of_word(byte)).count();
    let is_priority = text.starts_with(b"<") && end <= 4 && text.get(end) == Some(&b'>');
    if is_priority || is_level(&text[first..end]) { word_from(end) } else { first }
}

/// Whether a text ends with a date in an unknown form or language.
fn ends_like_date(text: &[u8]) -> bool {
    let text = trim_end(text, b" \t,;:.|-_[]()T");
    let numbers = || text.split(|byte| !byte.is_ascii_digit());
    let has_year = numbers().any(|number| matches!(number, [b'1', b'9', _, _] | [b'2', b'0', _, _]));
    let ends_with_part = text.last().is_some_and(|last| last.is_ascii_digit() || !last.is_ascii())
        || matches!(last_word(text), [b'A'..=b'Z', _] | [b'A'..=b'Z', _, _]);
    if has_year && ends_with_part && numbers().any(|number| (1..=3).contains(&number.len())) {
        return true;
    }
    let mut words = text.rsplit(|byte| b" .>[".contains(byte)).filter(|word| !word.is_empty());
    let is_month = |word: &[u8]| {
        !word.is_ascii() || FOREIGN_MONTHS.split(' ').any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    words.next().is_some_and(|day| day.len() <= 2 && digits(day) == day.len())
        && words.next().is_some_and(is_month)
}

/// Whether an IPv6 or MAC address spans the place between two texts.
fn is_address(before: &[u8], after: &[u8]) -> bool {
    let is_part = |byte: &&u8| byte.is_ascii_hexdigit() || **byte == b':';
    let left = before.iter().rev().take(NEARBY_BYTES).take_while(is_part).count();
    let parts = [
        &before[before.len() - left..],
        &after[..after.iter().take(NEARBY_BYTES).take_while(is_part).count()],
    ];
    parts.iter().any(|part| part.windows(2).any(|pair| pair == b"::"))
        || parts.into_iter().flatten().filter(|byte| **byte == b':').count() >= 5
}

/// The key, if a text ends with `key=` or `"key":`.
fn key_of(text: &[u8]) -> Option<&[u8]> {
    match text.strip_suffix(b"\"").unwrap_or(text) {
        [key @ .., b'='] | [key @ .., b'"', b':'] | [key @ .., b'"', b':', b' '] => Some(last_word(key)),
        _ => None,
    }
}

/// Of a long word, only its end.
fn last_word(text: &[u8]) -> &[u8] {
    &text[text.len() - text.iter().rev().take(12).take_while(|byte| is_of_word(byte)).count()..]
}

fn trim_end<'a>(text: &'a [u8], bytes: &[u8]) -> &'a [u8] {
    &text[..text.iter().rposition(|byte| !bytes.contains(byte)).map_or(0, |last| last + 1)]
}

fn is_of_word(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || *byte == b'_'
}

pub(super) fn is_level(word: &[u8]) -> bool {
    LEVELS.iter().any(|level| word.eq_ignore_ascii_case(level.as_bytes()))
}
