//! Tells the zone behind a time in a line from the start of the message.

use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

use super::{date::Date, next_word};
use crate::query::time_zone;

/// The abbreviations that have several meanings. Any other word behind a time, such as `INFO` or `GET`, is no zone.
const AMBIGUOUS: [&str; 16] = [
    "ADT", "AMT", "AST", "BST", "CDT", "CST", "GST", "IDT", "IST", "MSK", "NDT", "NST", "PKT", "PST", "SST",
    "WIB",
];

/// What may be a zone.
static ZONE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let utc = r"(?:UTC|GMT)(?: ?[+-]\d{1,2}(?::?\d\d)?)?";
    let regions = "Africa|America|Antarctica|Arctic|Asia|Atlantic|Australia|Brazil|Canada|Chile|Etc|Europe|Indian|Mexico|Pacific|US";
    let forms = [
        r"[Zz]\b",
        r#" Z(?:[\]",]|$)"#,
        r" ?[+-]\d\d(?::?\d\d)?\b",
        &format!(r"[ \t]?{utc}\b| ?\({utc}\)| ?\[UTC\]"),
        r"\[[A-Z][a-z]+/[\w/+-]+\]",
        &format!(r" \[?(?:{regions})/[A-Z][\w/+-]+"),
        r" [A-Z]{3,4}\b",
    ];
    RegexBuilder::new(&format!("^(?:{})", forms.join("|"))).unicode(false).build().ok()
});

/// The zone that the text behind a time begins with, which may be empty, and the rest of the text.
pub(super) fn split(text: &[u8]) -> (&[u8], &[u8]) {
    let (found, rest) =
        text.split_at(ZONE.as_ref().and_then(|zone| zone.find(text)).map_or(0, |zone| zone.end()));
    let ([b'(' | b'[', zone @ ..] | zone) = found.trim_ascii_start();
    let ([zone @ .., b')' | b']' | b'"' | b','] | zone) = zone;
    let is_zone = !zone.iter().all(u8::is_ascii_uppercase)
        || matches!(zone, b"Z" | b"UTC" | b"GMT")
        || time_zone::offset_of(zone).is_some()
        || AMBIGUOUS.iter().any(|name| name.as_bytes() == zone);
    if is_zone { (zone, rest) } else { (&[], text) }
}

/// As [`split`], in a line. There a zone has to end its word: `CAT-3850` is a host, and `-1234-INFO` has a process id.
pub(super) fn split_in_line(text: &[u8], date: Date) -> (&[u8], &[u8]) {
    let (zone, rest) = split(text);
    let ends_word = !next_word::goes_on(rest);
    let is_zone = match zone {
        [] => false,
        [b'A'..=b'Z', ..] if next_word::is_host(text, date) => false,
        // An amount, such as `+12.5`.
        [b'+' | b'-', _, _] if matches!(rest, [b'.', b'0'..=b'9', ..] | [b'%', ..]) => false,
        b"UTC" | b"GMT" | b"Z" => true,
        b"-10" | b"-11" | b"-12" | b"-1000" | b"-1100" | b"-1200" => ends_word,
        [b'-', b'1'..=b'9', _] | [b'-', b'1'..=b'9', _, _, _] => false,
        _ => ends_word || !zone.iter().all(u8::is_ascii_uppercase),
    };
    if is_zone { (zone, rest) } else { (&[], text) }
}

/// The length of a zone that stands between a time of day and its year. Any abbreviation there is one.
pub(super) fn bytes_before_year(text: &[u8]) -> usize {
    let letters = text.iter().skip(1).take_while(|byte| byte.is_ascii_uppercase()).count();
    let abbreviation = if text.starts_with(b" ") && (3..=5).contains(&letters) { 1 + letters } else { 0 };
    abbreviation.max(text.len() - split(text).1.len())
}
