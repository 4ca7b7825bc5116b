//! A tiered node of 0.1.4, whose cold filters have wrong times and lack fields of OpenTelemetry. `make-times` has the events.

use std::fs;

use scribe_ledger::piece_filter::VERSION;
use support::{
    process::{Node, Spec},
    programs,
    unpacked::unpack_of,
    wait::wait_until,
};

use crate::released::{
    names::{count, versions},
    stored::text,
};

const RELEASE: &str = "14615525";

fn check_answers(node: &Node) {
    for (by, log, expected) in [
        ("stream", "{stream=~`.+`}", "db=60 iso=60 otlp=60 tabs=60"),
        ("event_name", "{stream=`otlp`}", "login=60"),
        ("stream", "{stream=`otlp`} | roles=`ops`", "otlp=60"),
        ("user", "{stream=`otlp`} | json user=`user.name`", "ann=60"),
    ] {
        assert_eq!(count(node, by, log, "1h").0, expected, "{log} by {by}");
    }
    // These still read no event.
    assert_eq!(count(node, "user_name", "{stream=`iso`} | json", "1h"), ("ann=60".to_owned(), 0));
    assert_eq!(count(node, "level, detected_level", "{stream=`otlp`}", "1h"), ("=60".to_owned(), 0));
}

#[test]
fn cold_filters_of_version_4_hide_no_event_and_only_those_with_wrong_times_are_built_again() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(RELEASE, "times", home.path());
    let spec = Spec::new(&dir, 1).with(&[("STORAGE_ARCHIVE_DIR", text(&dir.join("archive")))]);
    let reader = spec.clone().with(&[("STORAGE_TIERING_ENABLE_AUTO_ARCHIVAL", "false")]).start_ready();
    check_answers(&reader);
    assert_eq!(versions(&dir), [4; 4]);
    reader.stop();

    let node = spec.with(&[("STORAGE_TIERING_LOCAL_BYTES_MAX", "1")]).start_ready();
    wait_until("the stale filters are built again", || versions(&dir) == [4, VERSION, VERSION, 4]);
    check_answers(&node);
}

#[test]
fn files_that_an_earlier_import_knows_are_split_as_before() {
    let home = tempfile::tempdir().unwrap();
    let dir = unpack_of(RELEASE, "times", home.path());
    let node = Spec::new(&dir, 1).with(&[("STORAGE_ARCHIVE_DIR", text(&dir.join("archive")))]).start_ready();
    let request = "{\"resourceLogs\":[{\"scopeLogs\":[{\"logRecords\":[{},{},{}]}]}]}\n";
    for (file, more, added) in [
        ("collector.json", "", 0),
        ("collector.json", request, 1),
        ("padded.csv", "2, bob\n", 1),
        ("new.json", request, 3),
        ("collector.json", request, 1),
        ("new.json", request, 3),
    ] {
        let path = dir.join("logs").join(file);
        fs::write(&path, fs::read_to_string(&path).unwrap_or_default() + more).unwrap();
        let arguments =
            ["--server", &node.url(), "import", "--stream", "imported", "--state", "state", "logs"];
        let said =
            programs::exits_with(&programs::scribe().current_dir(&dir).args(arguments).output().unwrap(), 0);
        assert!(said.starts_with(&format!("{added} event")), "{file}: {said}");
    }
}
