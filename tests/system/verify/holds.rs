//! Holds, through the command line: they are accepted whenever they are needed, and say what else they stop.

use serde_json::{Value, json};
use support::{process::Node, wait::wait_until};

use super::site::{Site, says, send, wait_until_gone};

const NOTICE: &str = "LEDGER_RETENTION_NOTICE_SECS";

fn states(node: &Node) -> Value {
    let list = node.get("/api/v1/erasures").is(200).json();
    list["erasures"].as_array().unwrap().iter().map(|request| request["state"].clone()).collect()
}

/// The first hold once got 409, with the advice to turn retention on, which erased the event.
#[test]
fn whatever_only_protects_is_accepted_while_retention_is_off() {
    let site = Site::new();
    let spec = || site.spec("node").with(&[(NOTICE, "3600")]);
    let node = spec().start_ready();
    let [held, mistake] = ["billing", "audit"].map(|stream| send(&node, stream, 1));
    site.ask(&node, &format!("erase {held} --reason test"));
    let id = site.json(&format!("--server {} erase {mistake} --reason test", node.url()), 0)["id"].take();
    node.stop();

    let node = spec().with(&[("LEDGER_RETENTION", "false")]).start_ready();
    for change in ["hold case-1 billing", "hold case-1 billing", "hold case-2 billing", "set billing forever"]
    {
        site.ask(&node, &format!("retention {change} --reason test"));
    }
    for _ in 0..2 {
        site.ask(&node, &format!("erase --cancel {id}"));
    }
    for change in ["release case-1", "set billing 1d", "set audit 1d"] {
        let said = site.run(&format!("--server {} retention {change} --reason test", node.url()), 1);
        says(&said, "Records that are due are then removed at once");
    }
    node.stop();
    assert_eq!(states(&spec().start_ready()), json!(["held", "cancelled"]));
}

/// The second `scribe erase --query` once filed nothing and exited with 0, and the event stayed.
#[test]
fn a_held_request_does_not_keep_another_stream_from_being_erased() {
    let site = Site::new();
    let node = site.spec("node").with(&[(NOTICE, "5")]).start_ready();
    let [free, held] = ["audit", "billing"].map(|stream| send(&node, stream, 1));
    site.ask(&node, "erase --query event --yes --reason test");
    // Nothing becomes due before the hold, however slow this machine is.
    node.stop();
    let node = site.spec("node").with(&[("LEDGER_RETENTION", "false")]).start_ready();
    says(&site.ask(&node, "retention hold case billing --reason test"), "also delays erasures in audit");
    node.stop();

    let node = site.spec("node").start_ready();
    says(&site.ask(&node, "erase --query event --stream audit --yes --reason test"), "1 record");
    wait_until_gone(&node, free);
    assert_eq!(states(&node), json!(["held", "done"]));
    node.get(&format!("/api/v1/records/{held}")).is(200);

    // Both requests name the first event.
    site.ask(&node, "retention release case --reason test");
    wait_until("both requests are done", || states(&node) == json!(["done", "done"]));
    wait_until_gone(&node, held);
    node.stop();
    assert_eq!(site.json("verify node --accept-removals 9999", 0)["erased_records"], 2);
}
