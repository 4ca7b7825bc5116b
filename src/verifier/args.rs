//! The flags that say what evidence has to cover.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use proof::{
    Hash,
    evidence::{Bound, Expected},
    stream_name::StreamName,
};
use types::duration::parse_duration_or_seconds;

use crate::moment::parse_bound;

/// What the evidence has to cover, and which files to write of it.
#[derive(Debug, Args)]
pub struct ExpectedArgs {
    /// Require evidence for this stream.
    #[arg(long, value_name = "NAME", requires = "dir", help_heading = "Evidence options")]
    stream: Option<StreamName>,
    /// Require the evidence to be complete from this time or position (inclusive).
    #[arg(long, value_name = "TIME|SEQ", value_parser = parse_bound, requires = "dir", help_heading = "Evidence options")]
    since: Option<Bound>,
    /// Require the evidence to be complete up to this time or position (exclusive).
    #[arg(long, value_name = "TIME|SEQ", value_parser = parse_bound, requires = "dir", help_heading = "Evidence options")]
    until: Option<Bound>,
    /// Require the evidence to continue an earlier bundle: pass the `ends` hash printed for that bundle. Needs evidence
    /// exported with --digests.
    #[arg(long, value_name = "HASH", requires = "dir", help_heading = "Evidence options")]
    after: Option<Hash>,
    /// Maximum delay between an event's arrival and a witness's cosignature (default: 2d). Needs evidence
    /// exported with --digests.
    #[arg(long, value_name = "DURATION", value_parser = span, requires_all = ["dir", "witness"], help_heading = "Evidence options")]
    within: Option<Duration>,
    /// Accept removals made by retention policies and erasure requests recorded at or before this position.
    #[arg(long, value_name = "SEQ", help_heading = "Evidence options")]
    pub accept_removals: Option<u64>,
    /// Write the result as a printable HTML page, even if verification fails.
    #[arg(long, value_name = "FILE.html", requires = "dir", help_heading = "Evidence options")]
    pub(crate) report: Option<PathBuf>,
    /// Write the events as CSV for a spreadsheet, if they are verified.
    #[arg(long, value_name = "FILE", requires = "dir", help_heading = "Evidence options")]
    pub csv: Option<PathBuf>,
}

fn span(text: &str) -> Result<Duration, &'static str> {
    parse_duration_or_seconds(text).ok_or("expected a duration, such as 8h or 2d")
}

impl ExpectedArgs {
    /// The ids of these flags.
    pub const IDS: [&str; 7] = ["stream", "since", "until", "after", "within", "report", "csv"];

    /// Whether any of them was given.
    #[must_use]
    pub const fn is_given(&self) -> bool {
        self.stream.is_some()
            || self.since.is_some()
            || self.until.is_some()
            || self.after.is_some()
            || self.within.is_some()
            || self.report.is_some()
            || self.csv.is_some()
    }

    /// What the flags require.
    #[must_use]
    pub fn expected(&self) -> Expected {
        let mut expected = Expected::default();
        expected.stream = self.stream.clone();
        expected.accept_removals = self.accept_removals;
        (expected.since, expected.until) = (self.since, self.until);
        (expected.after, expected.within) = (self.after, self.within);
        expected
    }
}
