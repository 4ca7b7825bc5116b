//! The built program against three real nodes whose leaders are killed: what its journal says is what each of them has.

use std::fs;

use support::{
    process::Node,
    programs::signal,
    trio::Trio,
    wait::{wait_until, wait_until_async},
};

use crate::tool::{document, end_of, json, loadgen, start};

/// Bytes that the journal grows by before something happens: a few hundred requests.
const GROWTH_BYTES: u64 = 8_000;

/// The place of the leader that all nodes name, once all are healthy.
fn find_leader(trio: &Trio) -> usize {
    wait_until("all are healthy", || trio.nodes.iter().all(|node| node.look("/health").is_some()));
    trio.leader()
}

#[tokio::test]
async fn leaders_are_killed_and_every_node_has_what_was_acknowledged() {
    let mut trio = Trio::start(&[]);
    let workloads: [&[&str]; 3] = [
        &["put", "--connections", "9"],
        &["put", "--connections", "8", "--pipeline", "4", "--leader-aware", "--seed", "2"],
        &["bulk", "--connections", "3", "--batch", "5", "--keys", "zipfian", "--seed", "3"],
    ];
    let urls: Vec<String> = trio.nodes.iter().map(Node::url).collect();
    let mut journals = Vec::new();
    for workload in workloads {
        let leader = find_leader(&trio);
        let journal =
            trio.home.path().join(format!("journal-{}", journals.len())).to_str().unwrap().to_owned();
        let more = ["--url", &urls.join(","), "--duration", "600", "--json", "--journal", &journal];
        let child = start(&[workload, &more].concat());
        let length = || fs::metadata(&journal).map_or(0, |file| file.len());
        wait_until_async("the journal has begun", || length() > GROWTH_BYTES).await;
        trio.nodes[leader].kill();
        let killed = length();
        wait_until_async("writes are acknowledged without it", || length() > killed + GROWTH_BYTES).await;
        trio.nodes[leader].restart();
        find_leader(&trio);
        let back = length();
        wait_until_async("writes are acknowledged with it", || length() > back + GROWTH_BYTES).await;
        signal(child.id(), "INT");
        let report = document(&end_of(child).await);
        journals.push((journal, report));
    }
    find_leader(&trio);
    for (journal, report) in &journals {
        // Those of a connection to the one that was killed, at the least.
        let unknown: u64 =
            report["unknown"].as_object().unwrap().values().map(|count| count.as_u64().unwrap()).sum();
        assert!(unknown > 0, "{report}");
        for url in &urls {
            let verified = json(&loadgen(&["verify", "--journal", journal, "--url", url, "--json"]).await);
            assert_eq!((&verified["lost"], &verified["wrong"]), (&0.into(), &0.into()), "{verified}");
            assert_eq!(verified["acknowledged"], report["records"], "{verified}");
            assert!(verified["unknown"].as_u64() >= Some(unknown), "{verified}");
        }
    }
}

/// Such a check once said "reached". The check begins while the others still call the member healthy.
#[tokio::test]
async fn a_check_names_a_dead_member_and_blames_nothing_else() {
    let mut trio = Trio::start(&[]);
    let leader = find_leader(&trio);
    let (url, dead) = (trio.nodes[leader].url(), &mut trio.nodes[(leader + 1) % 3]);
    let name = format!("member {} ({}) was absent", dead.id(), dead.url());
    dead.kill();
    let output =
        loadgen(&["check", "--url", &url, "--events-per-sec", "50", "--duration", "1s", "--json"]).await;
    let found = document(&output);
    assert_eq!(
        (output.status.code(), &found["limit"], &found["evidence"]),
        (Some(1), &"unknown".into(), &name.into())
    );
}
