//! What only this program does. The workspace's `tests/system/verify/evidence_vectors.rs` compares it with `scribe verify`.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::{
        fs::{MetadataExt, PermissionsExt},
        process::CommandExt,
    },
    process::{Command, Stdio},
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_scribe-verify");
const VECTORS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/vectors/evidence");

/// The exit code and standard error.
fn run(command: &mut Command) -> (i32, String) {
    let output = command.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stderr).unwrap())
}

fn verify(vector: &str, out: impl Into<Stdio>) -> (i32, String) {
    run(Command::new(PROGRAM)
        .current_dir(VECTORS)
        .args([vector, "--keys", "keys.json", "--format", "json"])
        .stdout(out))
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

#[test]
fn keys_are_read_with_a_byte_order_mark_and_refused_in_utf_16() {
    let text = format!("\u{feff}{}", fs::read_to_string(format!("{VECTORS}/keys.json")).unwrap());
    let with_keys = |bytes: &[u8]| {
        let keys = tempfile::NamedTempFile::new().unwrap();
        fs::write(&keys, bytes).unwrap();
        run(Command::new(PROGRAM).current_dir(VECTORS).args(["v1-second", "--keys"]).arg(keys.path()))
    };
    assert_eq!(with_keys(text.as_bytes()), (0, String::new()));
    let (code, said) = with_keys(&text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    assert!(code == 2 && said.contains("is UTF-16"), "{code}: {said}");
}

/// It was called "not evidence".
#[test]
fn a_bundle_of_another_account_cannot_be_told() {
    let home = tempfile::tempdir().unwrap();
    let (bundle, program) = (home.path().join("bundle"), home.path().join("program"));
    let set_mode =
        |path: &std::path::Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    fs::create_dir(&bundle).unwrap();
    set_mode(&bundle, 0);
    let mut command = Command::new(PROGRAM);
    // Root reads everything, and nobody else may be able to reach the checkout.
    if bundle.metadata().unwrap().uid() == 0 {
        assert!(Command::new("cp").arg(PROGRAM).arg(&program).status().unwrap().success());
        set_mode(home.path(), 0o755);
        set_mode(&program, 0o755);
        command = Command::new(&program);
        command.uid(65_534);
    }
    let (code, said) = run(command.arg(&bundle));
    set_mode(&bundle, 0o700);
    assert!(code == 3 && said.contains("Permission denied"), "{code}: {said}");
}

#[test]
fn a_verdict_has_the_result_then_what_is_not_proven_then_the_details() {
    let args = ["v3-erased", "--keys", "keys.json", "--accept-removals", "5"];
    let output = Command::new(PROGRAM).current_dir(VECTORS).args(args).output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    let (result, rest) = said.split_once("\nNot proven:\n").unwrap();
    let (not_proven, details) = rest.split_once("\nDetails:\n").unwrap();
    assert!(result.starts_with("verified 2 events") && !result.contains('\n'), "{said}");
    assert!(not_proven.lines().chain(details.lines()).all(|line| line.starts_with("  ")), "{said}");
    for part in ["  the value of 1 erased event", "  that the operator did not change", "every legal hold"] {
        assert!(not_proven.contains(part) && !details.contains(part), "{part}: {said}");
    }
    for part in ["positions 2 to 7 are", "\n  1 event sent by", "add --after ", "request at position 5"] {
        assert!(details.contains(part), "{part}: {said}");
    }
}

#[test]
fn a_plain_verdict_has_five_lines() {
    let output = Command::new(PROGRAM)
        .current_dir(VECTORS)
        .args(["v2-readme", "--keys", "keys.json"])
        .output()
        .unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    assert_eq!(said.lines().count(), 5, "{said}");
    for part in ["verified 4 events", "\nNot proven:\n  that the operator did not change", "add --after "] {
        assert!(said.contains(part), "{part}: {said}");
    }
}

/// The exit code, and the report down to its table.
fn top_of_report(args: &str) -> (i32, String) {
    let home = tempfile::tempdir().unwrap();
    let (mut command, page) = (Command::new(PROGRAM), home.path().join("report.html"));
    command.current_dir(VECTORS).args(args.split(' ')).args(["--keys", "keys.json", "--report"]).arg(&page);
    let (code, page) = (run(&mut command).0, fs::read_to_string(page).unwrap());
    (code, page[page.find("<h1").unwrap()..page.find("<table").unwrap()].to_owned())
}

#[test]
fn the_top_of_a_report_is_true_by_itself() {
    for (args, code, parts) in [
        ("v2-second", 0, &[">Verified</h1>"][..]),
        (
            "v2-expired",
            0,
            &[">Verified only in part<", "but not events before position 2", "which have expired"],
        ),
        (
            "v2-expired --since 2025-03-01T01:00Z",
            3,
            &["Cannot tell", "aud* for 1 day", "a notice period of 1 hour"],
        ),
        (
            "v3-erased --accept-removals 5",
            0,
            &["only in part", "1 erased event", "Not proven", "every legal hold"],
        ),
        ("v2-second --until 2021-08-01", 3, &["Cannot tell", "this ledger began at 2025-03-01"]),
    ] {
        let (exit_code, top) = top_of_report(args);
        assert!(
            exit_code == code && parts.iter().all(|part| top.contains(part)),
            "{args}: {exit_code}: {top}"
        );
    }
}
