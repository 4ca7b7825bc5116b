//! `get --prove`, `history --prove` and `--key-map` against a real node.

use serde_json::{Value as Json, json};
use support::wait::wait_until;

use super::{
    built::{stderr, stdout},
    export::Site,
};

fn document(bytes: &[u8]) -> Json {
    serde_json::from_slice(bytes).unwrap()
}

#[test]
fn proven_answers_are_the_plain_ones() {
    let site = Site::with(&[("LEDGER_KEY_PROOFS", "true")]);
    let prove = |command: &str, code| site.scribe(&format!("{command} --prove --state state.json"), code);
    let absent = |command: &str| {
        let problem = document(&prove(&format!("{command} --format json"), 1).stderr);
        assert_eq!(problem["type"], "not-found", "{problem}");
        problem["detail"].as_str().unwrap().to_owned()
    };
    assert!(absent("get door").contains("proven absent, never written"));
    prove(&format!("get {}", "k".repeat(1_025)), 2);
    let first = site.node.put("door", "open");
    site.node.put("gate", "open");
    assert_eq!(stdout(&prove("get door", 0)), "open");
    site.append("filler", "line\n".repeat(600).as_bytes());
    site.node.put("door", "shut");
    site.scribe("delete gate", 0);

    let time = document(&site.scribe("get door --format json", 0).stdout)["timestamp_ms"].as_i64().unwrap();
    let time = chrono::DateTime::from_timestamp_millis(time).unwrap().format("%FT%T%.3fZ");
    for command in [
        "get door".to_owned(),
        "get door --consistency stale".to_owned(),
        format!("get door gate --at {}", first + 300),
        format!("get door --at {time}"),
        "history door".to_owned(),
        "history gate".to_owned(),
        "history door --limit 1".to_owned(),
        "history door --all".to_owned(),
        format!("history door --before {time}"),
        format!("history door --before {first}"),
        "history door --before 99999".to_owned(),
    ] {
        let command = format!("{command} --format json");
        assert_eq!(stdout(&prove(&command, 0)), stdout(&site.scribe(&command, 0)), "{command}");
    }
    for (limit, has_more) in [(1, true), (2, false)] {
        let said = prove(&format!("history door --limit {limit}"), 0).stderr;
        assert_eq!(String::from_utf8(said).unwrap().contains("there are more versions"), has_more);
    }
    assert!(absent("get gate").contains("proven absent, deleted"));
    assert!(absent("history window").contains("proven absent"));
    assert!(absent(&format!("get gate --at {first}")).contains("never written"));
    assert!(stdout(&prove("get door window", 1)).contains("shut"));
    prove("get door --at 99999", 2);
    let stranger = super::fake_log::signer().verifier_key().to_string();
    let problem = document(&prove(&format!("get door --format json --key {stranger} --timeout 2"), 3).stderr);
    assert_eq!(problem["type"], "not-complete");

    assert!(stdout(&prove("get gate window --absent", 0)).contains("window is proven absent"));
    assert!(stderr(&prove("get window door --absent", 1)).contains("door has a value"));
    prove(&format!("get window --absent --key {stranger} --timeout 2"), 3);
    site.scribe("get window --absent", 2);

    let sealed = site.node.post("/api/v1/seal", &json!({})).json()["sealed"].as_u64();
    wait_until("all is archived", || {
        site.node.status().is_some_and(|status| status["records"]["archived"].as_u64() >= sealed)
    });
    for command in ["monitor --state monitor.json", "verify node1"] {
        let verdict = document(&site.scribe(&format!("{command} --key-map --format json"), 0).stdout);
        assert_eq!(verdict["key_map"]["newest_head"]["size"], 512, "{command}: {verdict}");
    }
    // The archive's checkpoint follows its segment.
    wait_until("the archive is verified", || {
        let output = site.command("verify --archive node1/archive --key-map").output().unwrap();
        assert!(matches!(output.status.code(), Some(0 | 3)), "{}", stderr(&output));
        output.status.success() && stdout(&output).contains("covers 512 records")
    });
}

#[test]
fn without_the_setting_there_is_no_answer() {
    let site = Site::start();
    site.node.put("door", "open");
    let output = site.scribe("get door --prove --state state.json", 3);
    assert_eq!(stdout(&output), "");
    assert!(stderr(&output).contains("ledger.key_proofs"), "{}", stderr(&output));
}
