//! What members know of each other.

use std::fs;

use scribe_ledger::state::settings::FEATURE_LEVEL;
use serde_json::Value;
use support::{
    process::Node,
    programs::{exits_with, scribe},
    trio::Trio,
    wait::{restore_archive, wait_until},
};

fn member(of: &Node, id: u64) -> Value {
    let document = of.look("/cluster/status").unwrap_or_default();
    let members = document["members"].as_array().cloned().unwrap_or_default();
    members.into_iter().find(|member| member["node_id"] == id).unwrap_or_default()
}

#[test]
fn every_member_says_how_the_others_are() {
    let mut trio = Trio::start(&[]);
    trio.nodes[0].put("key", "value");
    for node in &trio.nodes {
        for id in 1..=3 {
            wait_until(&format!("node {} knows that member {id} is well", node.id()), || {
                let seen = member(node, id);
                seen["healthy"] == true && seen["lag"] == 0 && seen["catching_up"].is_null()
            });
        }
        let status = node.status().unwrap();
        assert_eq!(status["members"].as_array().map(Vec::len), Some(3), "{status}");
    }
    let away = trio.followers()[0];
    trio.nodes[away].kill();
    let id = trio.nodes[away].id();
    for node in trio.nodes.iter().filter(|node| node.id() != id) {
        wait_until(&format!("node {} knows that member {id} is away", node.id()), || {
            member(node, id)["healthy"] == false
        });
        node.put(&format!("without-it-{}", node.id()), "value");
        let metrics = node.call("GET", "/metrics", &[("Accept", "text/plain")], b"").is(200);
        let text = String::from_utf8_lossy(&metrics.body).into_owned();
        let says = |what: &str| assert!(text.lines().any(|line| line == what), "no {what:?} in {text}");
        says(&format!("scribe_members_healthy{{member=\"{id}\"}} 0"));
        says(&format!("scribe_members_healthy{{member=\"{}\"}} 1", node.id()));
        assert!(text.contains("scribe_network_peer_sent_bytes_total"), "{text}");
    }
    trio.nodes[away].restart();
    for node in &trio.nodes {
        wait_until(&format!("node {} knows that member {id} is back", node.id()), || {
            let seen = member(node, id);
            seen["healthy"] == true && seen["lag"] == 0
        });
    }
}

/// The leader alone archives: whoever asks another member would hear that all is well.
#[test]
fn every_member_says_that_the_leader_cannot_archive() {
    let trio = Trio::start(&[("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1")]);
    let archives_are_well = |well: bool| {
        let is_well = |node: &Node| node.status().is_some_and(|status| status["archive"]["state"] == "ok");
        trio.nodes.iter().all(|node| is_well(node) == well)
    };
    wait_until("all archives work", || archives_are_well(true));
    let archive = trio.nodes[trio.leader()].spec.dir.join("archive");
    let gone = archive.with_extension("gone");
    fs::rename(&archive, &gone).unwrap();
    wait_until("a file is where the archive was", || {
        let _ = fs::remove_dir_all(&archive);
        fs::write(&archive, "a file where a directory was").is_ok()
    });
    wait_until("all say that nothing is archived", || archives_are_well(false));
    restore_archive(&gone, &archive);
    wait_until("all archives work again", || archives_are_well(true));
}

#[test]
fn versions_and_feature_levels_are_shown_and_those_of_an_absent_member_are_unknown() {
    const VERSION: &str = env!("CARGO_PKG_VERSION");
    let mut trio = Trio::start(&[]);
    let [asked, away] = trio.followers();
    let node = &trio.nodes[asked];
    node.put("key", "value");
    for id in 1..=3 {
        wait_until(&format!("the version of member {id} is known"), || {
            let seen = member(node, id);
            seen["version"] == VERSION && seen["feature_level_max"] == FEATURE_LEVEL
        });
    }
    for path in ["/api/v1/status", "/cluster/status", "/cluster/members"] {
        assert_eq!(node.get(path).is(200).json()["feature_level"], FEATURE_LEVEL, "{path}");
    }

    trio.nodes[away].kill();
    let (node, id) = (&trio.nodes[asked], trio.nodes[away].id());
    wait_until("the version of the absent member is unknown", || {
        let seen = member(node, id);
        seen["healthy"] == false && seen["version"].is_null() && seen["feature_level_max"].is_null()
    });
    let metrics = String::from_utf8(node.get("/metrics/prometheus").is(200).body).unwrap();
    let of_member = |id| format!("members_feature_level_max{{member=\"{id}\"}}");
    for name in ["feature_level_ledger", "feature_level_max", &of_member(node.id())] {
        assert!(metrics.contains(&format!("\nscribe_{name} {FEATURE_LEVEL}\n")), "no {name} in {metrics}");
    }
    assert!(!metrics.contains(&of_member(id)), "{metrics}");

    let list = ["--server", &node.url(), "--format", "table", "member", "list"];
    let table = exits_with(&scribe().args(list).output().unwrap(), 0);
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[node.id() as usize][6..], [VERSION, &FEATURE_LEVEL.to_string()], "{table}");
    assert_eq!(rows[id as usize][6..], ["-", "-"], "{table}");
    assert!(table.contains(&format!("\nfeature level {FEATURE_LEVEL}\n")), "{table}");
}
