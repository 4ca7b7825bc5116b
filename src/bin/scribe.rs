//! `scribe`: the command line of Scribe Ledger.

use std::process::ExitCode;

use scribe_ledger::cli;

fn main() -> ExitCode {
    ExitCode::from(cli::run(cli::parse()))
}
