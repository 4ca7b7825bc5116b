//! Imports of a folder in which a buffered logger is still writing.

use std::{
    cell::Cell,
    fs::{self, File},
    io::Write,
    time::{Duration, SystemTime},
};

use proptest::{
    collection::vec,
    prelude::*,
    sample::Index,
    test_runner::{Config, TestRunner},
};

use super::Importer;

const HOUR: Duration = Duration::from_secs(3_600);

/// A file's name, the flags, the file's start, an entry in the file, and that entry in the ledger. `#` stands for a number.
const FORMS: [[&str; 5]; 7] = [
    ["app.log", "", "", "paid für 🍎 amount=#\r\n", "paid für 🍎 amount=#"],
    ["app.json", "", "", "{\"für\":#}\n", "{\"für\":#}"],
    ["indented.json", "", "", "{\n \"n\": #\n}\n", "{\n \"n\": #\n}"],
    ["array.json", "", "[", "{\"n\":#},\n", "{\"n\":#}"],
    ["trace.log", " --multiline ^ERROR", "", "ERROR #\n\tat a\n\tat b\n", "ERROR #\n\tat a\n\tat b"],
    ["app.csv", "", "message,id\r\n", "\"ä,,\n\"\"b\",#\r\n", r##"{"message":"ä,,\n\"b","id":"#"}"##],
    ["audit.xml", " --xml-element E", "<Log>\n", "<E>\n<n>#</n>\n</E>\n", "<E>\n<n>#</n>\n</E>"],
];

impl Importer {
    fn modified(&self, name: &str) -> SystemTime {
        self.path(name).metadata().unwrap().modified().unwrap()
    }

    fn set_modified(&self, name: &str, time: SystemTime) {
        File::open(self.path(name)).unwrap().set_modified(time).unwrap();
    }
}

#[test]
fn each_entry_is_stored_whole_and_once_wherever_the_logger_has_stopped() {
    let (it, runs) = (Importer::new(), Cell::new(0));
    let mut runner = TestRunner::new(Config {
        cases: 3,
        max_shrink_iters: 10,
        failure_persistence: None,
        ..Config::default()
    });
    // Each cut comes with whether the log is renamed there.
    let logs = vec((any::<bool>(), vec((any::<Index>(), any::<bool>()), 4)), FORMS.len());
    let outcome = runner.run(&logs, |logs| {
        for ([name, flags, start, written, stored], (is_utf16, cuts)) in FORMS.into_iter().zip(logs) {
            let (run, before) = (runs.replace(runs.get() + 1), it.values().len());
            let entries =
                |entry: &str| Vec::from_iter((0..4).map(|n| entry.replace('#', &format!("{run}99{n}"))));
            let end = if start == "[" { "]" } else { "" };
            let text = format!("{start}{}{end}", entries(written).concat());
            let bytes = match is_utf16 {
                true => format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
                false => text.into_bytes(),
            };
            let mut cuts = Vec::from_iter(cuts.iter().map(|(at, renames)| (at.index(bytes.len()), *renames)));
            cuts.sort_unstable();
            // A folder without any line is an error.
            it.write(
                &format!("{run}/first/{name}"),
                format!("{start}{}{end}", written.replace('#', &format!("{run}1"))),
            );
            it.set_modified(&format!("{run}/first/{name}"), SystemTime::UNIX_EPOCH);
            let (mut path, mut done) = (format!("{run}/{name}"), 0);
            let (mut log, import) =
                (File::create(it.path(&path)).unwrap(), format!("{run} --state {run}.state{flags}"));
            it.run(&import, 0);
            for (cut, renames) in cuts {
                log.write_all(&bytes[done..cut]).unwrap();
                done = cut;
                if renames {
                    fs::rename(it.path(&path), it.path(&format!("{path}.1"))).unwrap();
                    path += ".1";
                }
                it.run(&import, 0);
            }
            drop(log);
            fs::remove_file(it.path(&path)).unwrap();
            it.write(&format!("{path}.zst"), &bytes);
            it.run(&import, 0);
            prop_assert_eq!(&it.values()[before + 1..], &entries(stored)[..]);
        }
        Ok(())
    });
    outcome.unwrap();
}

#[test]
fn half_a_line_waits_while_its_file_is_new_or_open() {
    let it = Importer::new();
    it.write("logs/app.log", "amount=1");
    let now = it.modified("logs/app.log");
    assert!(it.run("logs --dry-run", 0).contains("waits for a later run"));
    it.set_modified("logs/app.log", now + 1_000 * HOUR);
    it.adds("logs", &[]);
    if cfg!(target_os = "linux") {
        let mut logger = File::options().append(true).open(it.path("logs/app.log")).unwrap();
        it.set_modified("logs/app.log", now - 1_000 * HOUR);
        it.adds("logs", &[]);
        logger.write_all(b"999\namount=2").unwrap();
        it.adds("logs", &["amount=1999"]);
        drop(logger);
        it.set_modified("logs/app.log", now - 2 * HOUR);
        it.adds("logs", &["amount=2"]);
    }
}

#[test]
fn a_complete_value_and_a_compressed_copy_are_finished() {
    let it = Importer::new();
    it.write("logs/a.json", r#"{"n":1}"#);
    it.write("logs/b.log", "one\ntwo");
    it.adds("logs", &[r#"{"n":1}"#, "one"]);
    it.write("logs/b.log.zst", "one\ntwo");
    assert!(!it.adds("logs", &["two"]).contains("waits"));
    fs::remove_file(it.path("logs/b.log.zst")).unwrap();
    it.adds("logs", &[]);
}
