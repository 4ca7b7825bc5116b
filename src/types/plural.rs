//! Numbers with their nouns, for messages.

use std::fmt::Display;

/// "1 record", "2 records", "0 log entries". The noun is singular, and has a regular plural.
pub fn counted(number: impl Display, noun: &str) -> String {
    let number = number.to_string();
    match noun.strip_suffix('y') {
        _ if number == "1" => format!("1 {noun}"),
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{number} {stem}ies"),
        _ if ["s", "x", "tch", "rch", "sh"].iter().any(|end| noun.ends_with(end)) => {
            format!("{number} {noun}es")
        }
        _ => format!("{number} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        assert_eq!(
            [0, 1, 11].map(|number| counted(number, "record")),
            ["0 records", "1 record", "11 records"]
        );
        let plurals = ["log entry", "key", "witness", "batch", "epoch"].map(|noun| counted(2, noun));
        assert_eq!(plurals, ["2 log entries", "2 keys", "2 witnesses", "2 batches", "2 epochs"]);
    }
}
