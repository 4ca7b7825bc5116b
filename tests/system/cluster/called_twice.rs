//! A cluster that forms while automation asks for its members, all the time and twice at once. Each node was once emptied
//! again by a call that came late, after it had answered for its log, and never served.
//!
//! `FORMATIONS=100` forms a hundred.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

use serde_json::json;
use support::{
    process::{Node, Spec, call},
    trio::{wait_members, wait_same_trees, wait_voters},
};
use tokio::time::Instant;

/// Clusters that are formed, one after the other, unless `FORMATIONS` says how many.
const FORMATIONS: usize = 3;

/// How long one may take at most where `FORMATIONS` asks for many: then the machine has nothing else to do.
const FORMED_WITHIN: Duration = Duration::from_secs(10);

/// How long one call may take: a script's `curl` gives up, too.
const CALL_PATIENCE: Duration = Duration::from_secs(5);

/// Forms a cluster; how long that took.
fn form() -> Duration {
    let home = tempfile::tempdir().unwrap();
    let specs = [1, 2, 3].map(|id| Spec::new(home.path(), id));
    let peers = specs.each_ref().map(|spec| spec.raft.as_str()).join(",");
    let began = Instant::now();
    let nodes = specs.map(|spec| {
        let founds: &[&str] = if spec.id == 1 { &["--bootstrap"] } else { &[] };
        spec.flags(&["--peers", &peers]).flags(founds).start()
    });
    let over = AtomicBool::new(false);
    let ask_for_both = || {
        while !over.load(Relaxed) {
            for node in &nodes[1..] {
                let body = json!({ "node_id": node.id(), "address": node.spec.raft }).to_string();
                let headers = [("Content-Type", "application/json")];
                // Whatever is refused is asked for again.
                let path = "/api/v1/cluster/nodes";
                let _ = call(nodes[0].spec.http, CALL_PATIENCE, "POST", path, &headers, body.as_bytes());
            }
        }
    };
    thread::scope(|scope| {
        let callers = [scope.spawn(ask_for_both), scope.spawn(ask_for_both)];
        nodes.iter().for_each(Node::wait_ready);
        wait_members(&nodes.each_ref(), &[1, 2, 3]);
        wait_voters(&nodes[0], &[1, 2, 3]);
        for node in &nodes {
            node.put(&format!("key{}", node.id()), "value");
        }
        let took = began.elapsed();
        over.store(true, Relaxed);
        callers.into_iter().for_each(|caller| caller.join().unwrap());
        wait_same_trees(&nodes.each_ref());
        took
    })
}

#[test]
fn a_cluster_forms_whose_members_are_asked_for_all_the_time() {
    let asked = std::env::var("FORMATIONS").ok().and_then(|count| count.parse().ok());
    let mut times: Vec<Duration> = (0..asked.unwrap_or(FORMATIONS)).map(|_| form()).collect();
    times.sort();
    println!("formed after {times:?}");
    assert!(asked.is_none() || times.last() < Some(&FORMED_WITHIN), "{times:?}");
}
