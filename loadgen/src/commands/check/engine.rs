//! How a target's workload is run: told to the load generator in the words of its command line, in this
//! process.

use crate::{engine::observe::Silent, measure::measured::Measured, report::progress::Bar};

/// Runs a workload. Whoever watches at a terminal sees how far it is.
pub fn run(arguments: &[String]) -> Result<Measured, String> {
    // Lines of a second's run, or in a build's log, would only stand between the verdicts.
    crate::measured_by(arguments, &mut Bar::new(true))
}

/// Runs a workload beside another one, which is the one to be seen.
pub fn run_silently(arguments: &[String]) -> Result<Measured, String> {
    crate::measured_by(arguments, &mut Silent)
}
