//! A node whose API keys were lost with its volume.

use std::fs;

use support::{
    process::Spec,
    programs::{exits_with, scribe},
    wait::{wait_for, wait_until},
};

/// The node could not check the key, so it showed no details, and the command printed a plain ok.
#[test]
fn health_names_the_other_ledger_to_a_key_of_that_ledger() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    let spec = Spec::new(home.path(), 1)
        .with(&[("SECURITY_AUTH_ENABLED", "true"), ("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
    let node = spec.start_ready();
    let key = wait_for("the first key is made", || {
        fs::read_to_string(spec.dir.join("admin.key")).ok().filter(|key| !key.trim().is_empty())
    });
    let run = |command: &str| {
        let mut scribe = scribe();
        scribe.env("SCRIBE_API_KEY", key.trim()).args(["--server", &node.url(), command]).output().unwrap()
    };
    wait_until("the key is stored and sealed", || run("seal").status.success());
    wait_until("it is archived", || {
        archive.join("epoch-0000000001/manifest/00000000000000000000.entry").exists()
    });
    node.stop();
    fs::remove_dir_all(&spec.dir).unwrap();
    let _new = spec.start_ready();
    let said = exits_with(&run("health"), 0);
    assert!(
        said.contains("running, but the archive is refused") && said.contains("scribe restore"),
        "{said}"
    );
    assert!(!spec.dir.join("admin.key").exists(), "the new ledger has made a key of its own");
}
