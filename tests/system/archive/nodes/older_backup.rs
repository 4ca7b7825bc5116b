//! A backup that is behind its archive serves, and leaves the archive to those who have more.

use std::{fs, path::Path};

use serde_json::Value;
use support::{process::Node, programs, wait::wait_until};

use super::{
    asked::metric,
    circle::{archived, files, has_all, scribe, spec, write},
    real::{wait_archived, wait_state},
};

fn back_up(node: &Node, to: &Path) {
    scribe(&["backup", "--server", &format!("http://{}", node.spec.http), "--to", to.to_str().unwrap()]);
}

/// Restores with the settings of a node that has this archive. Gives the result and the warnings.
fn restore(from: &Path, to: &Path, archive: &Path) -> (Value, String) {
    let mut command = programs::scribe();
    command.args(["--format", "json", "restore", "--from"]).arg(from).arg("--data-dir").arg(to);
    let output = command.env("SCRIBE_STORAGE_ARCHIVE_DIR", archive).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{said}");
    (serde_json::from_slice(&output.stdout).unwrap(), said)
}

/// Runs the command in a piece of advice.
fn follow(advice: &str, to: &Path) -> Value {
    let (_, command) = advice.split_once("scribe restore ").unwrap();
    let (command, _) = command.split_once(" NEW_DIR").unwrap();
    scribe(&Vec::from_iter(["restore"].into_iter().chain(command.split(' ')).chain(to.to_str())))
}

fn without_probes(archive: &Path) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    files(archive, "").into_iter().filter(|(path, _)| !path.starts_with(archive.join("probe"))).collect()
}

#[test]
fn an_older_backup_leaves_the_archive_alone_and_the_newest_one_takes_it_over() {
    let home = tempfile::tempdir().unwrap();
    let (at, archive) = (|name: &str| home.path().join(name), home.path().join("archive"));
    let production = archived(home.path(), &archive, 60);
    back_up(&production, &at("older"));
    write(&production, 60..140);
    back_up(&production, &at("newest"));
    wait_archived(&production, 140);
    production.stop();
    let before = without_probes(&archive);

    let (result, warning) = restore(&at("older"), &at("mistake"), &archive);
    assert_eq!(result["archive_ahead_records"], 80, "{result}");
    let mistake = spec(home.path(), "mistake", 1, &archive).start_ready();
    let error = wait_state(&mistake, "refused");
    assert!(error.contains("lacks 80 records of epoch 1") && error.contains("does not fence"), "{error}");
    assert!(warning.contains(&error), "{warning}");
    assert_eq!(metric(&mistake, "scribe_archive_ahead_records"), 80.0);
    write(&mistake, 60..70);
    wait_until("the node has tried again", || {
        metric(&mistake, "scribe_archive_errors_total{kind=\"refused\"}") > 2.0
    });
    assert!(without_probes(&archive) == before, "the archive has changed");
    assert_eq!(follow(&error, &at("by-advice"))["records"], 140);

    let (result, warning) = restore(&at("newest"), &at("new"), &archive);
    assert!(result["archive_ahead_records"].is_null() && !warning.contains("behind"), "{result} {warning}");
    let new = spec(home.path(), "new", 1, &archive).start_ready();
    wait_archived(&new, 141);
    has_all(&new, 0..140, &[(140, 2)]);
    wait_until("the mistake sees the new epoch", || {
        wait_state(&mistake, "refused").contains("81 records of epoch 2")
    });
    assert!(!archive.join("epoch-0000000002/cluster.running").exists(), "it would delay erasures");

    // The other way out.
    mistake.stop();
    let mistake = spec(home.path(), "mistake", 1, &at("another")).start_ready();
    wait_archived(&mistake, 71);
    assert_eq!(metric(&mistake, "scribe_archive_ahead_records"), 0.0);
}

#[test]
fn an_archive_that_an_older_backup_has_taken_over_is_taken_back_by_the_advice() {
    let home = tempfile::tempdir().unwrap();
    let (at, archive) = (|name: &str| home.path().join(name), home.path().join("archive"));
    let production = archived(home.path(), &archive, 60);
    // A restore from the archive takes it over whatever comes later, as every restore did in 0.1.5.
    restore(&archive, &at("mistake"), &archive);
    write(&production, 60..140);
    back_up(&production, &at("newest"));
    wait_archived(&production, 140);
    production.stop();
    let mistake = spec(home.path(), "mistake", 1, &archive).start_ready();
    wait_archived(&mistake, 61);
    mistake.stop();

    restore(&at("newest"), &at("new"), &archive);
    let new = spec(home.path(), "new", 1, &archive).start_ready();
    let error = wait_state(&new, "refused");
    assert!(error.contains("Epoch 1 has 140 records"), "{error}");
    new.stop();
    assert_eq!(follow(&error, &at("by-advice"))["epoch"], 3);
    let node = spec(home.path(), "by-advice", 1, &archive).start_ready();
    wait_archived(&node, 141);
    has_all(&node, 0..140, &[(140, 3)]);
}

#[test]
fn a_stale_copy_of_the_archive_counts_as_a_backup_and_a_lost_archive_blocks_nothing() {
    let home = tempfile::tempdir().unwrap();
    let (at, archive) = (|name: &str| home.path().join(name), home.path().join("archive"));
    let production = archived(home.path(), &archive, 60);
    back_up(&production, &at("backup"));
    production.stop();
    for (path, bytes) in files(&archive, "") {
        let path = at("copy").join(path.strip_prefix(&archive).unwrap());
        fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(path, bytes)).unwrap();
    }
    let production = spec(home.path(), "old", 1, &archive).start_ready();
    write(&production, 60..140);
    wait_archived(&production, 140);

    assert_eq!(restore(&at("copy"), &at("mistake"), &archive).0["archive_ahead_records"], 80);
    let mistake = spec(home.path(), "mistake", 1, &archive).start_ready();
    assert!(wait_state(&mistake, "refused").contains("lacks 80 records"));
    mistake.stop();
    write(&production, 140..150);
    wait_archived(&production, 150);
    production.stop();

    fs::remove_dir_all(&archive).unwrap();
    restore(&at("backup"), &at("new"), &archive);
    wait_archived(&spec(home.path(), "new", 1, &archive).start_ready(), 61);
}
