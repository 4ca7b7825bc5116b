//! What only this program does. The workspace's `tests/verify/evidence_vectors.rs` compares it with `scribe verify`.

use std::{
    fs::File,
    io,
    process::{Command, Stdio},
};

/// Verifies a vector, and returns the exit code and standard error.
fn verify(bundle: &str, out: impl Into<Stdio>) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_scribe-verify"))
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/vectors/evidence"))
        .args([bundle, "--keys", "keys.json", "--format", "json"])
        .stdout(out)
        .output()
        .unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn a_reader_that_has_left_changes_no_exit_code() {
    let closed = || io::pipe().unwrap().1;
    assert_eq!(verify("v1-second", closed()), (0, String::new()));
    assert_eq!(verify("v1-omitted", closed()).0, 1);
}

#[test]
fn a_verdict_that_cannot_be_written_is_no_success_and_hides_no_forgery() {
    let full = || File::options().write(true).open("/dev/full").unwrap();
    let (code, said) = verify("v1-second", full());
    assert!(code == 3 && said.starts_with("scribe-verify: writing the output failed"), "{code}: {said}");
    assert_eq!(verify("v1-omitted", full()).0, 1);
}
