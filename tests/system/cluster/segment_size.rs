//! The segments of an existing ledger grow when every member asks for that and has the memory. So does the table of retries.

use support::{
    process::{Node, Spec},
    programs::{self, exits_with},
    trio::Trio,
    wait::{wait_for, wait_until},
};

/// Writes 200 KB and seals them. Gives how many segments that has made.
fn segments_of_a_load(node: &Node) -> usize {
    let sealed = || {
        node.call("POST", "/api/v1/seal", &[], b"").is(200);
        digests(node).len()
    };
    let before = sealed();
    (0..20).for_each(|n| _ = node.put(&format!("key-{before}-{n}"), &"v".repeat(10_000)));
    sealed() - before
}

fn digests(node: &Node) -> Vec<String> {
    let rows = node.get("/api/v1/segments").is(200).json();
    rows.as_array().unwrap().iter().map(|row| row["digest"].to_string()).collect()
}

fn restart_with(node: &mut Node, size: &str, memory: &str) {
    node.stop();
    node.spec = node.spec.clone().with(&[("STORAGE_SEGMENT_SIZE", size), ("NODE_MEMORY_LIMIT", memory)]);
    node.restart();
}

#[test]
fn the_size_rises_to_what_the_smallest_member_allows_and_all_cut_alike() {
    let mut trio = Trio::start(&[("STORAGE_SEGMENT_SIZE", "16KiB")]);
    let says = |trio: &Trio, text: &str| trio.nodes.iter().any(|node| node.said().contains(text));
    restart_with(&mut trio.nodes[0], "64MiB", "2GiB");
    restart_with(&mut trio.nodes[1], "64MiB", "2GiB");
    restart_with(&mut trio.nodes[2], "64MiB", "512MiB");
    trio.nodes[2].wait_says("that size needs a memory limit of");
    // A new leader asks the members again, and tells whom it waits for.
    let leader = trio.leader();
    let next = &trio.nodes[usize::from(leader == 0)];
    let transfer = ["--server", &next.url(), "member", "transfer", &next.id().to_string()];
    exits_with(&programs::scribe().args(transfer).output().unwrap(), 0);
    next.wait_says("the segment size stays at 16KiB");
    assert!(segments_of_a_load(next) >= 10);

    restart_with(&mut trio.nodes[2], "16MiB", "512MiB");
    wait_until("the size is raised", || says(&trio, "segment size raised to 16MiB"));
    assert_eq!(segments_of_a_load(&trio.nodes[trio.leader()]), 1);

    // The size is the ledger's now, whatever a member comes back with.
    restart_with(&mut trio.nodes[0], "16KiB", "2GiB");
    trio.nodes[0].wait_says("the ledger keeps segments of 16MiB");
    assert_eq!(segments_of_a_load(&trio.nodes[0]), 1);
    wait_for("all have the same segments", || {
        trio.nodes.iter().all(|node| digests(node) == digests(&trio.nodes[0])).then_some(())
    });
    assert!(!says(&trio, "raised to 64MiB"));
    trio.nodes[0].stop();
    exits_with(&programs::scribe().arg("verify").arg(&trio.nodes[0].spec.dir).output().unwrap(), 0);
}

#[test]
fn the_default_size_raises_nothing() {
    let home = tempfile::tempdir().unwrap();
    let spec = Spec::new(home.path(), 1);
    let node = spec.clone().with(&[("STORAGE_SEGMENT_SIZE", "16KiB")]).start_ready();
    node.put("key", "value");
    node.stop();
    let mut node = spec.start_ready();
    node.wait_says("set it explicitly on every member");
    assert!(segments_of_a_load(&node) >= 10);
    restart_with(&mut node, "64MiB", "2GiB");
    node.wait_says("segment size raised to 64MiB");
    assert_eq!(segments_of_a_load(&node), 1);
}

#[test]
fn the_table_of_retries_rises_to_the_smallest_offer_and_keeps_its_keys() {
    let mut trio =
        Trio::start(&[("LIMITS_IDEMPOTENCY_KEYS_MAX", "2"), ("LIMITS_IDEMPOTENCY_WINDOW_SECS", "3600")]);
    let restart = |node: &mut Node, keys: &str| {
        node.stop();
        node.spec = node
            .spec
            .clone()
            .with(&[("LIMITS_IDEMPOTENCY_KEYS_MAX", keys), ("LIMITS_IDEMPOTENCY_WINDOW_SECS", "1")]);
        node.restart();
    };
    // The positions of the first writes with a key, up to the one that finds the table full.
    let accepted = |node: &Node| {
        let put = |n: u32| {
            wait_for("a leader answers", || {
                let answer =
                    node.call("PUT", "/key", &[("Idempotency-Key", &n.to_string())], b"value").json();
                (answer["seq"].is_u64() || answer.to_string().contains("idempotency-full"))
                    .then(|| answer["seq"].as_u64())
            })
        };
        Vec::from_iter((0..20).map_while(put))
    };
    restart(&mut trio.nodes[0], "9");
    restart(&mut trio.nodes[1], "9");
    let first = accepted(&trio.nodes[0]);
    assert_eq!(first.len(), 2);
    restart(&mut trio.nodes[2], "5");
    wait_until("the limit is raised", || {
        trio.nodes.iter().any(|node| node.said().contains("keys_max raised to 5"))
    });
    let more = accepted(&trio.nodes[0]);
    assert!(more.len() == 5 && more.starts_with(&first), "{more:?}");
    restart(&mut trio.nodes[0], "2");
    trio.nodes[0].wait_says("the limit cannot be lowered");
    assert!(trio.nodes.iter().all(|node| accepted(node) == more));
}
