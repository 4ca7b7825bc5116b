//! A member whose directory is taken back to an older state has forgotten what it answered for. Raft cannot always keep a
//! quorum of such members from going on without it; whoever remembers does not follow them.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use support::{
    process::Node,
    trio::{Trio, common_leader, wait_voters},
};

/// Copies a member's directory while it is stopped, as a backup of the machine would; where the copy is.
fn copied(trio: &mut Trio, at: usize) -> PathBuf {
    let copy = trio.home.path().join("older");
    trio.nodes[at].stop();
    assert!(Command::new("cp").arg("-r").args([&trio.nodes[at].spec.dir, &copy]).status().unwrap().success());
    trio.nodes[at].restart();
    copy
}

/// Ends a member and puts the copy in its directory's place.
fn take_back(node: &mut Node, copy: &Path) {
    node.kill();
    fs::remove_dir_all(&node.spec.dir).unwrap();
    fs::rename(copy, &node.spec.dir).unwrap();
}

#[test]
fn a_member_that_has_what_others_have_lost_stops_instead_of_following_them() {
    let mut trio = Trio::start(&[]);
    let keeps = trio.leader();
    let [away, taken_back] = trio.followers();
    trio.nodes[keeps].put("first", "value");
    trio.wait_same_trees();
    let older = copied(&mut trio, taken_back);
    trio.nodes[away].kill();
    for n in 0..20 {
        trio.nodes[keeps].put(&format!("answered{n}"), "value");
    }
    trio.nodes[keeps].kill();
    take_back(&mut trio.nodes[taken_back], &older);
    for at in [away, taken_back] {
        trio.nodes[at] = trio.nodes[at].spec.start();
    }
    common_leader(&[&trio.nodes[away], &trio.nodes[taken_back]]);
    trio.nodes[away].put("after", "value");
    trio.nodes[away].get("/answered7").is(404);

    trio.nodes[keeps] = trio.nodes[keeps].spec.start();
    // In a debug build an assertion of openraft's finds it first, which is a panic; tests/system/storage/raft_log.rs tries ours.
    assert_eq!(trio.nodes[keeps].wait_ended(), Some(if cfg!(debug_assertions) { 4 } else { 1 }));
    if !cfg!(debug_assertions) {
        let said = trio.nodes[keeps].said();
        assert!(said.contains("A member's directory was rolled back to an older state"), "{said}");
        assert!(!said.contains("StorageError") && !said.contains("LogId"), "{said}");
    }
    trio.nodes[away].put("after-all", "value");
}

#[test]
fn a_leader_is_not_harmed_by_a_follower_that_was_taken_back() {
    let mut trio = Trio::start(&[]);
    let leads = trio.leader();
    let [taken_back, stays] = trio.followers();
    trio.nodes[leads].put("first", "value");
    trio.wait_same_trees();
    let older = copied(&mut trio, taken_back);
    for n in 0..20 {
        trio.nodes[leads].put(&format!("answered{n}"), "value");
    }
    trio.wait_same_trees();
    take_back(&mut trio.nodes[taken_back], &older);
    trio.nodes[taken_back] = trio.nodes[taken_back].spec.start();
    let id = trio.nodes[taken_back].id();
    trio.nodes[leads].wait_says(&format!("member {id} lacks entry"));
    trio.nodes[leads].put("after", "value");
    assert_eq!(common_leader(&[&trio.nodes[leads], &trio.nodes[stays]]), trio.nodes[leads].id());

    // It comes back as the message says.
    trio.nodes[taken_back].kill();
    let mut spec = trio.nodes[taken_back].spec.clone();
    spec.id = 4;
    let four = spec.flags(&["--rejoin"]).start_ready();
    let mut ids = vec![trio.nodes[leads].id(), trio.nodes[stays].id(), 4];
    ids.sort();
    wait_voters(&trio.nodes[leads], &ids);
    four.get("/answered7").is(200);
}
