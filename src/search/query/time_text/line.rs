//! Finds the first time in a line of text. The reader then decides what that text means, so a time without a year is not passed over
//! for a later date in the message.

use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

use crate::query::time_zone;

/// A time that ends later in the line is not found.
const SEARCHED_BYTES: usize = 4 << 10;

const MONTH: &str = "(?i:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}";
const CLOCK: &str = r"\d{1,2}:\d\d(?::\d\d(?:[.,]\d{1,12})?)?(?: ?[AP]M\b)?";

/// The abbreviations that have several meanings. Any other word behind a time, such as `INFO` or `GET`, is no zone.
const AMBIGUOUS: [&str; 16] = [
    "ADT", "AMT", "AST", "BST", "CDT", "CST", "GST", "IDT", "IST", "MSK", "NDT", "NST", "PKT", "PST", "SST",
    "WIB",
];

fn compiled(pattern: &str) -> Option<Regex> {
    RegexBuilder::new(pattern).unicode(false).build().ok()
}

/// A date with a time of day; or a Unix time where a number can be nothing else. A date alone may be part of a path or a version.
static TIME: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let dates = [
        format!(r"\d{{4}}[-/.](?:\d{{1,2}}|{MONTH})[-/.]\d{{1,2}}"),
        format!(r"\d{{1,2}}[-/.](?:\d{{1,2}}|{MONTH})[-/.]\d{{4}}"),
        format!(r"\d{{1,2}} {MONTH} \d{{4}}"),
        format!(r"{MONTH} {{1,2}}\d{{1,2}},? \d{{4}}"),
    ];
    let forms = [
        format!(r"\b(?:{})(?:[Tt:]|,? {{1,2}}(?:@ |at )?){CLOCK}", dates.join("|")),
        format!(r"\b{MONTH} {{1,2}}\d{{1,2}} {CLOCK}(?:(?: [A-Z]{{3,5}})? (?:19|20)\d\d(?:[\]\s]|$))?"),
        r"\b(?:19|20)\d{6}T\d{6}(?:\.\d{1,12})?".to_owned(),
        r"^\d{10}\.\d{1,12}\b".to_owned(),
        r#"(?:\baudit\(|\b(?:ts|time|timestamp)(?:=|": ?)"?)\d{10,19}(?:\.\d{1,12})?\b"#.to_owned(),
    ];
    compiled(&forms.join("|"))
});

/// What may be the zone, at the start of the text behind a time.
static ZONE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let forms = [
        r"[Zz]\b",
        r" ?[+-]\d\d(?::?\d\d)?\b",
        r" ?(?:UTC|GMT)(?: ?[+-]\d{1,2}(?::?\d\d)?)?\b",
        r"\[[A-Z][a-z]+/[\w/+-]+\]",
        r" [A-Z]{3,4}\b",
    ];
    compiled(&format!("^(?:{})", forms.join("|")))
});

/// The text of the first time, with its zone.
pub(in crate::query) fn first_in_line(line: &[u8]) -> Option<&[u8]> {
    let found = TIME.as_ref()?.find(&line[..line.len().min(SEARCHED_BYTES)])?;
    let (text, rest) = (found.as_bytes(), &line[found.end()..]);
    // The limit may have cut the fraction or the seconds off.
    (found.end() + super::TEXT_BYTES_MAX <= SEARCHED_BYTES).then_some(())?;
    if matches!(text, [b't', ..] | [b'a', b'u', b'd', ..]) {
        return Some(&text[text.iter().position(u8::is_ascii_digit)?..]);
    }
    if let [year @ .., last] = text
        && (*last == b']' || last.is_ascii_whitespace())
    {
        // Git writes an offset behind the year.
        let end = found.end() - 1;
        return Some(&line[found.start()..][..year.len() + zone_bytes(&line[end..])]);
    }
    let has_zone = text.contains(&b':') || text.contains(&b'T');
    Some(&line[found.start()..found.end() + if has_zone { zone_bytes(rest) } else { 0 }])
}

fn zone_bytes(rest: &[u8]) -> usize {
    let zone = ZONE.as_ref().and_then(|zone| zone.find(rest)).map_or(&[][..], |zone| zone.as_bytes());
    match zone {
        [b' ', word @ ..] if word.iter().all(u8::is_ascii_uppercase) && !matches!(word, b"UTC" | b"GMT") => {
            let is_zone =
                time_zone::offset_of(word).is_some() || AMBIGUOUS.iter().any(|name| name.as_bytes() == word);
            if is_zone { zone.len() } else { 0 }
        }
        _ => zone.len(),
    }
}
