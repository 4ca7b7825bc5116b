//! Warnings about files, limited so that a folder of 25,000 does not give 25,000.

use std::collections::BTreeMap;

use crate::bar;

/// Files that are named for each kind of warning.
const NAMED_MAX: u64 = 3;
/// Warnings of further kinds are only counted.
const KINDS_MAX: usize = 20;

#[derive(Debug, Default)]
pub(in crate::import) struct Warnings {
    /// For each kind, how often it came and its first text.
    kinds: BTreeMap<String, (u64, String)>,
    others: u64,
}

impl Warnings {
    pub(in crate::import) fn add(&mut self, file: &str, warning: &str) {
        // Numbers and quoted names differ from file to file.
        let unquoted = warning.replace("\\\"", "");
        let kind: String =
            unquoted.split('"').step_by(2).flat_map(str::chars).filter(char::is_ascii_alphabetic).collect();
        if self.kinds.len() == KINDS_MAX && !self.kinds.contains_key(&kind) {
            self.others += 1;
            return;
        }
        let (count, _) = self.kinds.entry(kind).or_insert_with(|| (0, warning.to_owned()));
        *count += 1;
        if *count <= NAMED_MAX {
            bar::say(&format!("warning: {file}: {warning}"));
        }
    }
}

impl Drop for Warnings {
    fn drop(&mut self) {
        for (count, first) in self.kinds.values().filter(|(count, _)| *count > NAMED_MAX) {
            bar::say(&format!("warning: {} more like this: {first}", count - NAMED_MAX));
        }
        if self.others > 0 {
            bar::say(&format!("warning: {} more of other kinds", self.others));
        }
    }
}
