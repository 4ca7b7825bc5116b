//! `detected_level`, by the default rules of Loki 3.6.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use super::{Fields, Raw, Wanted, cursor::Cursor, is_otlp, logfmt, otlp::SEVERITY_NUMBER};

pub(in crate::query) const LEVEL: &str = "level";
pub(in crate::query) const DETECTED_LEVEL: &str = "detected_level";

const UNKNOWN: &str = "unknown";

/// The fields that hold a level, best first.
const NAMES: [&str; 12] = [
    "level",
    "LEVEL",
    "Level",
    "Severity",
    "severity",
    "SEVERITY",
    "lvl",
    "LVL",
    "Lvl",
    "severity_text",
    "Severity_Text",
    "SEVERITY_TEXT",
];

/// Each level, and what a field of the line may say for it, in any case.
const SPELLINGS: [(&str, &[&str]); 7] = [
    ("trace", &["trace", "trc"]),
    ("debug", &["debug", "dbg"]),
    ("info", &["info", "inf", "information"]),
    ("warn", &["warn", "wrn", "warning"]),
    ("error", &["error", "err"]),
    ("critical", &["critical"]),
    ("fatal", &["fatal"]),
];

/// The text that gives a level to any other line, in lower or upper case. The first row that has a match counts.
const MARKS: [(&str, &[&str]); 5] = [
    ("info", &["info"]),
    ("error", &["err:", "[err]", "[error]"]),
    ("warn", &["warn:", "[warn]", "warning"]),
    ("critical", &["critical:", "[critical]"]),
    ("debug", &["debug"]),
];

/// OpenTelemetry gives each of these four numbers, from 1 on.
const SEVERITIES: [&str; 6] = ["trace", "debug", "info", "warn", "error", "fatal"];

/// Replaces `level` with that of an event which has these labels and this metadata.
pub(in crate::query) fn detect_level(fields: &Fields, line: &[u8], level: &mut Vec<u8>) {
    if is_otlp(line) {
        // Without a line field, neither the body nor the metadata has been taken out.
        let mut own = Fields::default();
        own.begin(usize::MAX);
        own.set_wrapping(line, &Wanted::All, None);
        return given(&own).unwrap_or_else(|| of_line(own.get("body")).as_bytes()).clone_into(level);
    }
    given(fields).unwrap_or_else(|| of_line(line).as_bytes()).clone_into(level);
}

/// The level that the shipper has given. A label wins over metadata.
fn given(fields: &Fields) -> Option<&[u8]> {
    // Most events have none of the names, and each lookup goes through all fields.
    let is_read = |name: &[u8]| {
        NAMES.iter().chain(&[DETECTED_LEVEL, SEVERITY_NUMBER]).any(|own| own.as_bytes() == name)
    };
    fields.names().find(|(name, _)| is_read(name))?;
    let (labels, metadata) = (NAMES.map(|name| fields.label(name)), NAMES.map(|name| fields.get(name)));
    let mut named = [fields.get(DETECTED_LEVEL)].into_iter().chain(labels).chain(metadata);
    named.find(|value| !value.is_empty()).or_else(|| {
        let number = Some(fields.get(SEVERITY_NUMBER)).filter(|number| !number.is_empty())?;
        let level = match String::from_utf8_lossy(number).parse::<i64>() {
            Ok(0 | 25..) => UNKNOWN,
            Ok(number) => SEVERITIES[(number.max(1) as usize - 1) / 4],
            Err(_) => "info",
        };
        Some(level.as_bytes())
    })
}

fn of_line(line: &[u8]) -> &'static str {
    static FINDERS: LazyLock<Vec<(&str, Finder<'static>)>> = LazyLock::new(|| {
        let marks = MARKS.iter().flat_map(|(level, marks)| marks.iter().map(move |mark| (*level, *mark)));
        let cases = marks.flat_map(|(level, mark)| [(level, mark.to_owned()), (level, mark.to_uppercase())]);
        cases.map(|(level, mark)| (level, Finder::new(&mark).into_owned())).collect()
    });
    let value = if matches!(line.trim_ascii(), [b'{', .., b'}']) { in_json(line) } else { in_logfmt(line) };
    let is_value =
        |spelling: &&str| value.is_some_and(|value| value.eq_ignore_ascii_case(spelling.as_bytes()));
    let spelled = SPELLINGS.iter().find(|(_, spellings)| spellings.iter().any(is_value));
    let marked = || FINDERS.iter().find(|(_, mark)| mark.find(line).is_some()).map(|(level, _)| *level);
    spelled.map(|(level, _)| *level).or_else(marked).unwrap_or(UNKNOWN)
}

/// The first string under one of the names, in the object or one level below.
fn in_json(line: &[u8]) -> Option<&[u8]> {
    fn walk<'a>(cursor: &mut Cursor<'a>, is_top: bool, found: &mut Option<&'a [u8]>) -> Option<()> {
        cursor.members(|cursor, key| match cursor.peek()? {
            b'{' if is_top => walk(cursor, false, found),
            b'"' if NAMES.iter().any(|name| name.as_bytes() == key.bytes()) => {
                *found = Raw::of_json(cursor.text_of(Cursor::skip)?).map(Raw::bytes);
                // Ends the walk.
                None
            }
            _ => cursor.skip(),
        })
    }
    let mut found = None;
    walk(&mut Cursor::new(line), true, &mut found);
    found
}

/// The first value of the best name, in any case.
fn in_logfmt(line: &[u8]) -> Option<&[u8]> {
    let (mut rank, mut found) = (NAMES.len(), None);
    logfmt::visit_pairs(line, |key, value| {
        if let Some(better) = NAMES[..rank].iter().position(|name| key.eq_ignore_ascii_case(name.as_bytes()))
        {
            (rank, found) = (better, Some(value.bytes()));
        }
    });
    found
}
