//! The real program with a ledger that is kept as stubs: it is restored, and gets a new member, without its files.

use std::{fs, path::Path};

use scribe_ledger::archive::layout;
use support::{
    member::Program,
    process::Spec,
    programs::{self, exits_with},
    trio::wait_same_trees,
    wait::wait_until,
};

use super::{
    asked::{ALL_LEAVES, ALL_STAYS, RECORDS, all_is_right, expected, write},
    circle::scribe,
    real::wait_archived,
};

fn spec(home: &Path, name: &str, id: u64) -> Spec {
    let mut spec = Spec::new(home, id).with(&[
        ("STORAGE_SEGMENT_SIZE", "32KiB"),
        ("STORAGE_TIERING_MAX_LAG_SECS", "1"),
        ("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1"),
        ("STORAGE_ARCHIVE_DIR", home.join("archive").to_str().unwrap()),
    ]);
    spec.dir = home.join(name);
    spec
}

fn count(dir: &Path, extension: &str) -> usize {
    let paths = fs::read_dir(dir.join("segments")).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == extension)).count()
}

#[test]
fn a_ledger_is_restored_and_joined_as_stubs_and_all_of_it_is_read() {
    for program in Program::BOTH {
        let home = tempfile::tempdir().unwrap();
        let home = home.path();
        let first = spec(home, "first", 1).with(&ALL_STAYS).start_ready();
        write(&first, 0..RECORDS);
        wait_archived(&first, RECORDS);
        let expected = expected(&first);
        first.stop();

        let (archive, dir) = (home.join("archive"), home.join("restored"));
        let (from, to) = (archive.to_str().unwrap(), dir.to_str().unwrap());
        let told = scribe(&["restore", "--from", from, "--data-dir", to, "--local-bytes-max", "1"]);
        let stubs = count(&dir, "stub");
        assert!(stubs >= 6 && told["cold_segments"] == stubs && told["records"] == RECORDS, "{told}");
        assert_eq!(count(&dir, "seg"), 2, "the archive's newest segment, and the link");

        let restored = Spec { program, ..spec(home, "restored", 1) }.with(&ALL_LEAVES).start_ready();
        all_is_right(&restored, &expected);
        wait_archived(&restored, RECORDS + 1);
        wait_until("it has marked the archive", || archive.join(layout::member(1).as_str()).exists());

        let joined = Spec { program, ..spec(home, "joined", 2) }
            .with(&ALL_LEAVES)
            .flags(&["--peers", &restored.spec.raft])
            .start_ready();
        wait_same_trees(&[&restored, &joined]);
        assert!(count(&joined.spec.dir, "stub") >= stubs, "{}", joined.said());
        assert!(!joined.said().contains("moved to the cold tier"), "no file was written: {}", joined.said());
        all_is_right(&joined, &expected);
        let joined_dir = joined.spec.dir.clone();
        joined.stop();
        for dir in [&dir, &joined_dir] {
            exits_with(&programs::scribe().arg("verify").arg(dir).output().unwrap(), 0);
        }
        exits_with(&programs::scribe().args(["verify", "--archive", from]).output().unwrap(), 0);
    }
}

#[test]
fn a_restore_follows_the_configured_bound_unless_the_flag_says_otherwise() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let first = spec(home, "first", 1).start_ready();
    write(&first, 0..1_000);
    wait_archived(&first, 1_000);
    first.stop();
    let (archive, config) = (home.join("archive"), home.join("node.toml"));
    fs::write(&config, "[storage.tiering]\nlocal_bytes_max = \"1KiB\"\n").unwrap();
    let stubs = |name: &str, flags: &[&str]| {
        let dir = home.join(name);
        let restore = ["restore", "--from", archive.to_str().unwrap(), "--data-dir", dir.to_str().unwrap()];
        scribe(&[&restore[..], flags].concat());
        count(&dir, "stub")
    };
    let config = config.to_str().unwrap();
    assert_eq!(stubs("plain", &[]), 0);
    assert!(stubs("configured", &["--config", config]) > 0);
    assert_eq!(stubs("whole", &["--config", config, "--local-bytes-max", "0"]), 0);
}
