//! Removes a node and its files when this program is killed, and so cannot do that itself.
//!
//! A shell reads a pipe that only this program holds open. The kernel closes the pipe however the program ends.

use std::{
    io::Write,
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Stdio},
};

/// The last line names the node's process group. A dying node may still finish a write, so the removal has two tries.
const SCRIPT: &str = r#"while read -r line; do group=$line; done
[ -z "$group" ] || kill -s KILL -- "-$group"
rm -rf -- "$1" || { sleep 1; rm -rf -- "$1"; }"#;

/// The shell, unless the system has none. Dropping it ends the shell without any cleaning.
pub struct Janitor(Option<Child>);

impl Janitor {
    pub fn of(dir: &Path) -> Self {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", SCRIPT, "scribe-loadgen-janitor"]).arg(dir).env_remove("group");
        // A signal to this program's process group must not reach the shell.
        shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Self(shell.spawn().ok())
    }

    /// Names the process to kill, which leads its own group. `None` once its id may be another process's.
    pub fn watch(&mut self, pid: Option<u32>) {
        if let Some(pipe) = self.0.as_mut().and_then(|shell| shell.stdin.as_mut()) {
            let _ = pipe.write_all(pid.map_or_else(|| "\n".to_owned(), |pid| format!("{pid}\n")).as_bytes());
        }
    }
}

impl Drop for Janitor {
    fn drop(&mut self) {
        if let Some(shell) = &mut self.0 {
            let _ = shell.kill().and_then(|()| shell.wait());
        }
    }
}
