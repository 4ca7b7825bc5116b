//! What follows the first line of a verdict: what is not proven, then the details.

use std::fmt;

use proof::{evidence::Topic, retention::Excused};

#[derive(Debug, Default)]
pub(in crate::print) struct Sections {
    not_proven: Vec<String>,
    details: Vec<String>,
}

impl Sections {
    pub fn not_proven(&mut self, item: impl Into<String>) {
        self.not_proven.push(item.into());
    }

    pub fn detail(&mut self, item: impl Into<String>) {
        self.details.push(item.into());
    }

    /// What is taken on trust is not proven. The policies and requests are details.
    pub fn removals(&mut self, excused: &Excused) {
        self.not_proven.extend(excused.unchecked.iter().cloned());
        self.details.extend(excused.described().map(|removal| Topic::Removal.says(removal).line()));
    }
}

impl fmt::Display for Sections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (heading, items) in [("Not proven", &self.not_proven), ("Details", &self.details)] {
            if !items.is_empty() {
                writeln!(f, "{heading}:\n  {}", items.join("\n  "))?;
            }
        }
        Ok(())
    }
}
