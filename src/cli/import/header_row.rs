//! Whether the first row of a CSV file of events names the columns. CSV does not say, and a row of data that is taken for
//! the header is lost.

use search::query::is_time;

/// What the first row is taken for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstRow {
    /// The names of the columns, unless the rows show otherwise.
    PresumedHeader,
    Header,
    /// The columns are then `column_1`, `column_2` and so on.
    Event,
}

/// Words that people put into column names, and seldom alone into a field.
const USUAL_WORDS: [&str; 20] = [
    "action",
    "actor",
    "category",
    "date",
    "description",
    "event",
    "id",
    "ip",
    "key",
    "level",
    "message",
    "msg",
    "name",
    "source",
    "status",
    "time",
    "timestamp",
    "type",
    "username",
    "value",
];

/// Whether `first` is certainly a header, given the row after it, which is empty at the end of the file.
pub(super) fn is_certain(first: &[Vec<u8>], second: &[Vec<u8>]) -> bool {
    let is_repeated = first.iter().zip(second).any(|(name, field)| !name.is_empty() && name == field);
    if is_repeated || first.iter().any(|name| looks_like_data(name)) {
        return false;
    }
    let names_data = first.iter().zip(second).any(|(name, field)| !name.is_empty() && looks_like_data(field));
    names_data || first.iter().any(|name| is_usual_name(name))
}

/// The first column, counted from 1, in which both rows have a time. No header has one.
pub(super) fn shared_time(first: &[Vec<u8>], second: &[Vec<u8>]) -> Option<usize> {
    first.iter().zip(second).position(|(name, field)| is_time(name) && is_time(field)).map(|at| at + 1)
}

/// A number, a date, a time, an address or a path.
pub(super) fn looks_like_data(field: &[u8]) -> bool {
    let field = field.trim_ascii();
    let digits = field.iter().filter(|byte| byte.is_ascii_digit()).count();
    matches!(field, [b'0'..=b'9' | b'/', ..] | [b'-', b'0'..=b'9', ..])
        || digits >= 4
        || field.iter().skip(1).any(|byte| *byte == b'@')
}

pub(super) fn is_usual_name(name: &[u8]) -> bool {
    let mut words = name.split(|byte| !byte.is_ascii_alphabetic());
    words.clone().count() <= 3
        && words.any(|word| USUAL_WORDS.iter().any(|usual| word.eq_ignore_ascii_case(usual.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_evidence_makes_a_header_certain() {
        let row = |text: &str| text.split(',').map(Vec::from).collect::<Vec<_>>();
        for (first, second, is_header) in [
            ("user,action", "ann,login", true),
            ("Wann,Wer", "2026-01-01,ann", true),
            ("@timestamp,sha256", "2026-01-01,ab", true),
            ("ann,login", "bob,logout", false),
            ("2026-01-01,ann,login", "2026-01-02,bob,login", false),
            ("ann@example.com,status", "bob@example.com,login", false),
            ("INFO,status,none", "INFO,login,17", false),
        ] {
            assert_eq!(is_certain(&row(first), &row(second)), is_header, "{first}");
        }
    }
}
