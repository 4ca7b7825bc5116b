//! `--spawn` and `--fault`: a run on a cluster of its own, which leaves nothing behind.

use std::{
    fs,
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Stdio},
};

use support::{
    process::Spec,
    programs,
    wait::{wait_until, wait_until_async},
};

use crate::tool::{command, document, end_of, json, stderr};

/// The generator with `tmp` as its TMPDIR, in a process group of its own as under a terminal.
fn generator(words: &str, tmp: &Path) -> Command {
    let mut command = command(&words.split(' ').collect::<Vec<_>>());
    command.arg("--node-binary").arg(programs::path("scribe-node")).arg("--json").env("TMPDIR", tmp);
    command.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Whether no file is left in `tmp`, and no process that names it.
fn is_clean(tmp: &Path) -> bool {
    let commands =
        fs::read_dir("/proc").unwrap().filter_map(|entry| fs::read(entry.ok()?.path().join("cmdline")).ok());
    let runs =
        commands.into_iter().any(|line| String::from_utf8_lossy(&line).contains(tmp.to_str().unwrap()));
    !runs && fs::read_dir(tmp).unwrap().next().is_none()
}

fn signal_group(child: &Child, name: &str) {
    let sent = Command::new("sh").args(["-c", &format!("kill -s {name} -- -{}", child.id())]).status();
    assert!(sent.unwrap().success());
}

#[tokio::test]
async fn a_throwaway_cluster_takes_the_load_in_place_of_scribe_server() {
    let (dir, tmp) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let live = Spec::alone(&dir.path().join("data")).start_ready();
    let mut run =
        generator("bulk --spawn 3 --rtt 20ms --profile low-disk --count 90 --batch 10 --verify", tmp.path());
    let report = json(&end_of(run.env("SCRIBE_SERVER", live.url()).spawn().unwrap()).await);
    assert_eq!((&report["truth"]["acknowledged"], &report["truth"]["good"]), (&90.into(), &true.into()));
    assert!(report["write_latency_us"]["p50"].as_u64() >= Some(20_000), "{report}");
    assert_eq!((report["servers"].as_array().unwrap().len(), &report["profile"]), (3, &"low-disk".into()));
    assert_eq!(live.status().unwrap()["records"]["applied"], 0);
    assert!(is_clean(tmp.path()));
}

#[tokio::test]
async fn a_drill_sees_a_new_leader_and_loses_nothing() {
    for words in
        ["events --batch 5 --rate 20 --fault kill-leader@1s", "put --connections 3 --fault pause-leader@1s"]
    {
        let tmp = tempfile::tempdir().unwrap();
        let mut run = generator(&format!("{words} --spawn 3 --verify --failed-max 100"), tmp.path());
        let report = json(&end_of(run.spawn().unwrap()).await);
        let drill = &report["drill"];
        assert!(drill["new_leader_id"].is_u64() && drill["new_leader_id"] != drill["leader_id"], "{drill}");
        assert!(
            drill["at_seconds"].as_f64() >= Some(1.0) && drill["outage_seconds"].as_f64() > Some(0.0),
            "{drill}"
        );
        assert_eq!(report["truth"]["good"], true, "{words}");
        assert!(is_clean(tmp.path()));
    }
}

#[tokio::test]
async fn a_run_that_ends_before_its_fault_is_no_drill() {
    let tmp = tempfile::tempdir().unwrap();
    let ended =
        end_of(generator("put --spawn 3 --count 9 --fault kill-leader@1h", tmp.path()).spawn().unwrap())
            .await;
    assert_eq!(ended.status.code(), Some(1));
    assert!(stderr(&ended).contains("the run ended before --fault"), "{}", stderr(&ended));
}

#[tokio::test]
async fn no_signal_leaves_a_member_or_its_files_behind() {
    for signal in ["INT", "KILL"] {
        let (dir, tmp) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let journal = dir.path().join("journal");
        let words =
            format!("put --spawn 3 --connections 3 --duration 600 --verify --journal {}", journal.display());
        let child = generator(&words, tmp.path()).spawn().unwrap();
        wait_until_async("the run is under way", || {
            fs::metadata(&journal).is_ok_and(|file| file.len() > 1_000)
        })
        .await;
        assert!(!is_clean(tmp.path()));
        signal_group(&child, signal);
        let ended = end_of(child).await;
        if signal == "INT" {
            // The members have outlived Ctrl-C until everything was read back.
            assert_eq!((ended.status.code(), &document(&ended)["truth"]["good"]), (Some(130), &true.into()));
        }
        wait_until("nothing is left", || is_clean(tmp.path()));
    }
}

#[tokio::test]
async fn profiles_are_compared_with_a_baseline_on_a_cluster() {
    let tmp = tempfile::tempdir().unwrap();
    let words = "profiles --only low-latency --baseline small-machine --spawn 3 --rtt 20ms --connections 2 --batch 5 \
                 --rounds 3 --trial 200ms";
    let ended = end_of(generator(words, tmp.path()).spawn().unwrap()).await;
    let report = json(&ended);
    assert!(stderr(&ended).contains("trial 6 of 6: "), "{}", stderr(&ended));
    assert_eq!((&report["baseline"], &report["members"]), (&"small-machine".into(), &3.into()));
    for side in ["rounds", "baseline_rounds"] {
        let p50_ms = report["profiles"]["low-latency"][side][0][0].as_f64();
        assert!(p50_ms >= Some(20.0), "a write takes a round trip: {report}");
    }
}
