//! Runs the built load generator.

use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;

pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(support::programs::path("scribe-loadgen"));
    command.args(arguments).env_remove("SCRIBE_SERVER").env_remove("SCRIBE_API_KEY").stdin(Stdio::null());
    command
}

/// Runs it to its end.
pub async fn loadgen(arguments: &[&str]) -> Output {
    let mut command = command(arguments);
    tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap()
}

/// Starts it; what it prints is kept for [`end_of`].
pub fn start(arguments: &[&str]) -> Child {
    command(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Waits for its end.
pub async fn end_of(child: Child) -> Output {
    tokio::task::spawn_blocking(move || child.wait_with_output().unwrap()).await.unwrap()
}

pub fn stdout(output: &Output) -> &str {
    std::str::from_utf8(&output.stdout).unwrap()
}

pub const UNOPTIMIZED: &str =
    "scribe-loadgen: this is an unoptimized build, unfit for measurements: build with --release\n";

/// Without [`UNOPTIMIZED`].
pub fn stderr(output: &Output) -> &str {
    std::str::from_utf8(&output.stderr).unwrap().trim_start_matches(UNOPTIMIZED)
}

pub fn json(output: &Output) -> Value {
    assert!(output.status.success(), "{}{}", stdout(output), stderr(output));
    document(output)
}

/// The document of a run that may have failed.
pub fn document(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {}", stderr(output)))
}
