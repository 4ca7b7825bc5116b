//! Reloading the configuration of a running node.

use serde_json::json;

use crate::access::{ROOT, Watch, call, configured, me, scribe, scribe_json, write_config};

/// The error once named no server, and did not say that the reload had stopped.
#[test]
fn a_reload_of_several_nodes_says_where_it_has_stopped() {
    let homes = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let nodes = homes.each_ref().map(|home| configured(home.path(), "").start_ready());
    write_config(homes[0].path(), "[limits");
    let [first, second] = nodes.each_ref().map(|node| node.url().replace("http://", ""));
    let servers = format!("http://{first},http://{second}");
    let output = support::programs::scribe().args(["--server", &servers, "reload"]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains(&format!("failed at {first}, and {second} was not asked")), "{said}");
}

#[test]
fn a_reload_says_what_became_of_each_change() {
    let home = tempfile::tempdir().unwrap();
    let node = configured(home.path(), "").start_ready();
    assert!(scribe(&node, "reload", 0).contains("nothing has changed"));
    let batch = json!({"key": "k", "value": "v".repeat(2_000)}).to_string();
    let post =
        || node.call("POST", "/api/v1/batch", &[("Content-Type", "application/x-ndjson")], batch.as_bytes());
    assert!(post().status < 300);
    write_config(
        home.path(),
        "limits.max_batch_request_bytes = 1024\nlogging.level = \"debug\"\nnode.worker_threads = 3\n\
         wal.file_bytes = \"2MiB\"\nstorage.segment_size = \"1MiB\"",
    );
    let mut expected = json!({
        "changed": ["limits.max_batch_request_bytes", "logging.level"],
        "after_restart": ["node.worker_threads"],
        "overridden": ["wal.file_bytes"],
        "fixed_by_ledger": ["storage.segment_size"],
    });
    assert_eq!(scribe_json(&node, "reload"), expected);
    post().is(413);
    node.wait_says("POST /api/v1/batch");
    node.wait_says(r#"from "info" to "debug""#);
    expected["changed"] = json!([]);
    assert_eq!(scribe_json(&node, "reload"), expected);
}

#[test]
fn an_edited_profile_changes_the_batches_and_fails_no_write() {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    use support::wait::{wait_for, wait_until};

    let home = tempfile::tempdir().unwrap();
    let edit = |text: &str| std::fs::write(home.path().join("mine.toml"), text).unwrap();
    edit("");
    let node = configured(home.path(), "profile = 'mine.toml'").start_ready();
    let status = || node.get("/api/v1/status").is(200).json();
    let apply = |text: &str, ops_max: serde_json::Value| {
        edit(text);
        let report = scribe_json(&node, "reload");
        wait_until("the status shows it", || status()["settings"]["pipeline.batch_ops_max"] == ops_max);
        report
    };
    // The log's positions are published a moment after a write is answered.
    let settled = || {
        wait_for("the log is applied", || {
            Some(status()).filter(|now| now["log"]["applied"] == now["log"]["proposed"])
        })
    };
    // Eight writers at once make this many log entries for each record.
    let entries_per_record = || {
        let before = settled();
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| (0..10).for_each(|_| drop(node.call("PUT", "/k", &[], b"v").is(201))));
            }
        });
        let after = settled();
        let grown =
            |what: &str| after[what]["applied"].as_f64().unwrap() - before[what]["applied"].as_f64().unwrap();
        grown("log") / grown("records")
    };
    let single = "[pipeline]\nbatch_ops_max = 1\ninflight_entries_max = 1\n[wal]\ngroup_bytes_max = '4KiB'";
    let lingering = "[pipeline]\nbatch_linger = '100ms'\n[wal]\nkeep_bytes_for_followers = '3GiB'";
    node.put("k", "v");
    assert_eq!(apply(single, json!("1"))["changed"].as_array().unwrap().len(), 3);
    assert!(entries_per_record() >= 1.0);
    assert_eq!(apply(lingering, json!(null))["after_restart"], json!(["wal.keep_bytes_for_followers"]));
    assert!(entries_per_record() < 0.75);
    assert_eq!(status()["settings"]["wal.keep_bytes_for_followers"], json!(null), "not in force yet");

    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for bytes in [1, 1, 1, 32 << 10, 32 << 10] {
            let (node, is_done) = (&node, &is_done);
            scope.spawn(move || {
                for _ in (0..2_000).take_while(|_| !is_done.load(Relaxed)) {
                    node.call("PUT", "/k", &[], &vec![b'v'; bytes]).is(201);
                }
            });
        }
        for _ in 0..3 {
            apply("", json!(null));
            apply(single, json!("1"));
        }
        is_done.store(true, Relaxed);
    });
}

#[test]
fn authentication_is_switched_on_by_a_whole_reload_and_not_by_a_faulty_one() {
    let home = tempfile::tempdir().unwrap();
    let node = configured(home.path(), "").start_ready();
    let closed = format!("[security.auth]\nenabled = true\napi_keys = [\"root:admin:{ROOT}\"]\n");
    for fault in ["api_keys_path = \"/no/such/file\"", "enabeld = true", "[limits"] {
        write_config(home.path(), &format!("{closed}{fault}"));
        node.post("/api/v1/config/reload", &json!({})).is_problem(400, "invalid-config");
        node.put("k", "v");
    }
    let has_failed = || node.get("/metrics").is(200).json()["config"]["reload_failed"] == 1;
    support::wait::wait_until("the metric says so", has_failed);
    let watch = Watch::start(&node, "nobody");
    write_config(home.path(), &closed);
    node.hang_up();
    node.wait_says("reloaded");
    node.get("/k").is(401);
    assert_eq!(me(&node, ROOT).json()["name"], "root");
    call(&node, ROOT, "PUT", "/k", "unseen").is(201);
    support::wait::wait_until("the metric is cleared", || {
        call(&node, ROOT, "GET", "/metrics", "").is(200).json()["config"]["reload_failed"] == 0
    });
    // Without an error, so that a client with a key just calls again.
    assert!(!watch.rest().contains("event:"));
    node.wait_says("a secret has changed");
    assert!(!node.said().contains(ROOT));
}

#[test]
fn a_reload_replaces_the_access_key_of_the_bucket() {
    use support::wait::wait_until;

    use crate::s3_server::Server;

    let (runtime, home) = (tokio::runtime::Runtime::new().unwrap(), tempfile::tempdir().unwrap());
    let server = runtime.block_on(Server::start());
    let (settings, key) = (server.settings(), server.options().credentials);
    let place = settings.iter().filter(|(name, _)| !name.contains("KEY"));
    let place: Vec<_> = place.map(|(name, value)| (*name, value.as_str())).collect();
    let file = |secret: &str| {
        format!("[storage.s3]\naccess_key_id = {:?}\nsecret_access_key = {secret:?}", key.access_key_id)
    };
    let spec = configured(home.path(), &file("withdrawn")).with(&place);
    let node = spec.with(&[("STORAGE_TIERING_ARCHIVAL_CHECK_INTERVAL_SECS", "1")]).start();
    wait_until("the store refuses", || {
        node.status().is_some_and(|status| status["archive"]["state"] == "refused")
    });
    write_config(home.path(), &file(key.secret_access_key.expose()));
    assert_eq!(scribe_json(&node, "reload")["changed"], json!(["storage.s3.secret_access_key"]));
    node.wait_ready();
    node.put("k", "v");
    scribe(&node, "seal", 0);
    wait_until("the record is archived", || node.status().unwrap()["records"]["archived"] == 1);
}

/// A reload of a file that an editor had just truncated switched authentication off.
#[test]
fn emptied_files_neither_open_a_node_nor_lock_its_clients_out() {
    let home = tempfile::tempdir().unwrap();
    let keys = home.path().join("api-keys");
    std::fs::write(&keys, format!("root:admin:{ROOT}\n")).unwrap();
    let closed = format!("[security.auth]\nenabled = true\napi_keys_path = {keys:?}\n");
    let node = configured(home.path(), &closed).start_ready();
    std::fs::write(&keys, "").unwrap();
    for config in [&*closed, ""] {
        write_config(home.path(), config);
        call(&node, ROOT, "POST", "/api/v1/config/reload", "").is_problem(400, "invalid-config");
        node.get("/k").is(401);
        assert_eq!(me(&node, ROOT).json()["name"], "root");
    }
    write_config(home.path(), "security.auth.enabled = false");
    scribe(&node, "reload", 0);
    node.get("/k").is(404);
}
