//! Tells whether what looks like `PM` or a zone, behind a time in a line, is a host's name or the start of some other word.

use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

use super::{date::Date, line::is_level};

/// A host and a program, perhaps with its process id, as syslog writes them behind the time.
static SYSLOG_NAMES: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let names = r"^ ([A-Za-z](?:[\w.-]*\w)?) ([A-Za-z/(][\w./()@-]*)(\[\d+\])?:(?: |$)";
    RegexBuilder::new(names).unicode(false).build().ok()
});

/// Whether a word goes on with this text, as `CAT` does in `CAT-3850` and in `CATÉGORIE`.
pub(super) fn goes_on(rest: &[u8]) -> bool {
    match rest {
        [b'-' | b'.' | b'/' | b'@', next, ..] => next.is_ascii_alphanumeric(),
        // These bytes begin the letters from Latin to Cyrillic.
        [b'=' | 0xc3..=0xd3, ..] => true,
        _ => false,
    }
}

/// Whether the text behind a time of this date begins with a host. The date of syslog has no year, and no zone follows it. Behind
/// other dates a zone is usual, so only a longer name counts, before a process id.
pub(super) fn is_host(text: &[u8], date: Date) -> bool {
    // Most lines end here, without the cost of the groups.
    let Some(names) = SYSLOG_NAMES.as_ref().filter(|names| names.is_match(text)) else { return false };
    names.captures(text).is_some_and(|names| {
        let (host, program, has_process_id) = (&names[1], &names[2], names.get(3).is_some());
        if date.has_year() {
            return has_process_id
                && host.windows(2).any(|pair| matches!(pair, [b'-' | b'.', b'A'..=b'Z' | b'a'..=b'z']));
        }
        let is_program = !program[0].is_ascii_uppercase() && !is_level(&program.to_ascii_uppercase());
        !matches!(host, b"UTC" | b"GMT") && (has_process_id || is_program)
    })
}

/// Whether `AM` or `PM` before this text is the start of a name such as `PM-APP01`. A level, an offset or the message may also be
/// joined to it, the last mostly behind a date like `3/5/2026`.
pub(super) fn continues_half(rest: &[u8], date: Date) -> bool {
    let [b'-' | b'.' | b'/' | b'@', joined @ ..] = rest else { return goes_on(rest) };
    let word = joined.split(|byte| !byte.is_ascii_alphanumeric()).next().unwrap_or_default();
    let is_offset = matches!(
        rest,
        [b'-', b'0' | b'1', b'0'..=b'9', b':', b'0'..=b'9', ..]
            | [b'-', b'0' | b'1', b'0'..=b'9', b'0' | b'3', b'0', ..]
    );
    goes_on(rest)
        && !is_offset
        && !is_level(word)
        && (matches!(date, Date::Known(_)) || word.iter().any(u8::is_ascii_digit))
}
