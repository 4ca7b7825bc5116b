//! The flags that say what evidence has to cover.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use proof::{
    duration::parse_span,
    evidence::{Bound, Expected},
    proof::Hash,
    stream_name::StreamName,
};

use crate::moment::parse_bound;

/// What the evidence has to cover, and which files to write of it.
#[derive(Debug, Args)]
pub struct ExpectedArgs {
    /// The stream that the evidence in DIR has to be of.
    #[arg(long, value_name = "NAME", requires = "dir")]
    stream: Option<StreamName>,
    /// The evidence has to be complete from this time or position on, inclusive.
    #[arg(long, value_name = "TIME|SEQ", value_parser = parse_bound, requires = "dir")]
    since: Option<Bound>,
    /// The evidence has to be complete up to this time or position, exclusive.
    #[arg(long, value_name = "TIME|SEQ", value_parser = parse_bound, requires = "dir")]
    until: Option<Bound>,
    /// The evidence has to continue the one whose verdict ends with this hash. Needs evidence by digests.
    #[arg(long, value_name = "HASH", requires = "dir")]
    after: Option<Hash>,
    /// Longest time that events may have gone without a cosigned digest; default 2d. Needs evidence by digests.
    #[arg(long, value_name = "DURATION", value_parser = span, requires_all = ["dir", "witness"])]
    within: Option<Duration>,
    /// Accept what the retention policies and erasure requests up to this position have removed.
    #[arg(long, value_name = "SEQ")]
    pub accept_removals: Option<u64>,
    /// Write the verdict, whichever it is, as one printable page.
    #[arg(long, value_name = "FILE.html", requires = "dir")]
    pub(crate) report: Option<PathBuf>,
    /// Write the events as CSV for a spreadsheet, if they are verified.
    #[arg(long, value_name = "FILE", requires = "dir")]
    pub(crate) csv: Option<PathBuf>,
}

fn span(text: &str) -> Result<Duration, &'static str> {
    let seconds = || text.parse().ok().map(Duration::from_secs);
    seconds().or_else(|| parse_span(text)).ok_or("expected a duration, such as 8h or 2d")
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

    pub(crate) fn expected(&self) -> Expected {
        let mut expected = Expected::default();
        expected.stream = self.stream.clone();
        expected.accept_removals = self.accept_removals;
        (expected.since, expected.until) = (self.since, self.until);
        (expected.after, expected.within) = (self.after, self.within);
        expected
    }
}
