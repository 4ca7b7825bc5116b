//! What a watcher costs the node. The other tests of watches are quick ones.

use support::{
    Server, Setup,
    node::{self, wait_for_segments},
    sse::Watcher,
    wait::NEVER,
};

/// Nothing is kept for a watcher that takes nothing, and writers do not notice it. It finds everything in its place
/// when it goes on.
#[test]
fn a_slow_watcher_costs_one_stretch() {
    // The watcher must not be timed out, however long the writes take.
    let server =
        node::start(&Setup { segment_size: Some("1MiB"), read_timeout: Some(NEVER), ..Setup::default() });
    let mut client = server.client();
    let value = "x".repeat(32 << 10);
    let lines: String = (0..64).map(|n| format!("{{\"key\":\"k{n}\",\"value\":\"{value}\"}}\n")).collect();
    let mut batches = 0;
    let mut write = |count| {
        for _ in 0..count {
            client.post("/api/v1/batch", "application/x-ndjson", &lines).is(200);
            batches += 1;
            // What is not sealed yet is in memory, however many watch: on a busy machine, much of it.
            if batches % 10 == 0 {
                wait_for_segments(&mut client, batches);
            }
        }
        server.resident_bytes()
    };
    // First with nobody watching: what the allocator, the caches and the log's buffers take.
    let before = write(60);
    let mut slow = Watcher::start(server.addr(), "/api/v1/watch?from=0", &[]).unwrap();
    // And 360 MiB that it does not take.
    let grown = write(180).saturating_sub(before);
    // Segments that were just sealed stay in memory, as a part of the caches: 144 MiB of it.
    assert!(grown < 300 << 20, "{} MiB more", grown >> 20);
    for seq in 0..240 * 64 {
        let (id, _, data) = slow.event();
        assert_eq!((id, data["value"].as_str().map(str::len)), (seq, Some(value.len())));
    }
}
