//! The built programs, away from the configuration of the person who runs the tests.

use std::{
    path::PathBuf,
    process::{Command, Output},
};

/// Where cargo has put a program of the workspace: in a directory above the running test.
pub fn path(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let found = test.ancestors().skip(1).map(|dir| dir.join(name)).find(|path| path.is_file());
    found.unwrap_or_else(|| {
        panic!("{name} is missing: `./dev.sh system` builds it for the heavy tests, `cargo build --release` for benchmarks")
    })
}

/// The command line tool.
pub fn scribe() -> Command {
    let mut command = Command::new(path("scribe"));
    for name in ["SCRIBE_SERVER", "SCRIBE_API_KEY", "XDG_CONFIG_HOME", "HOME"] {
        command.env_remove(name);
    }
    without_aws(&mut command);
    command
}

/// Hides the AWS variables and profiles of this machine from a program.
pub fn without_aws(command: &mut Command) {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AWS_")) {
        command.env_remove(name);
    }
    // Profiles are found there.
    command.env_remove("HOME");
}

/// Asserts the exit code, and returns stdout followed by stderr.
#[track_caller]
pub fn exits_with(output: &Output, code: i32) -> String {
    let text = String::from_utf8([&output.stdout[..], &output.stderr[..]].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}

/// Sends a signal, such as `"TERM"`, to a process that the test has started.
#[track_caller]
pub fn signal(pid: u32, name: &str) {
    // The shell's own `kill`: a minimal system has no program of that name.
    let status = Command::new("sh").args(["-c", &format!("kill -s {name} {pid}")]).status().unwrap();
    assert!(status.success(), "kill -s {name} {pid}");
}
