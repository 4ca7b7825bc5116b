//! `scribe erase --query`.

use std::{fs, path::Path};

use serde_json::{Value, json};
use support::{process::Node, programs::exits_with};

use super::{JSON, run, send, start, values, wait_until_done};

fn requests(node: &Node) -> Vec<Value> {
    let list = node.get("/api/v1/erasures").is(200).json();
    list["erasures"].as_array().unwrap().iter().map(|request| request["records"].clone()).collect()
}

fn has(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(files) => files.flatten().any(|file| has(&file.path(), text)),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(text),
    }
}

#[test]
fn a_value_is_erased_by_whichever_route_it_came_and_the_query_is_recorded_nowhere() {
    let home = tempfile::tempdir().unwrap();
    let settings =
        [("LEDGER_RETENTION_NOTICE_SECS", "0"), ("LOGGING_LEVEL", "debug"), ("LOGGING_SLOW_REQUEST", "1us")];
    let node = start(home.path(), &settings);
    let line = r#"{"who":"CORP\\nancy","url":"/?a=1\u0026token=x"}"#;
    send(&node, "plain", &format!("{line}\nkept"));
    let otlp = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": line}}]}]}]});
    for (route, body) in [
        (
            "loki/loki/api/v1/push",
            json!({"streams": [{"stream": {"app": "a"}, "values": [["1", line]]}]}).to_string(),
        ),
        ("otlp/v1/logs", otlp.to_string()),
        ("splunk/services/collector", json!({ "event": line }).to_string()),
        ("bulk/_bulk", format!("{{\"index\":{{}}}}\n{}\n", json!({ "message": line }))),
    ] {
        assert!(node.call("POST", &format!("/api/v1/events/{route}"), &[JSON], body.as_bytes()).status < 300);
    }
    for _ in 0..2 {
        for query in [r"CORP\nancy", "1&token=x", r"corp\NANCY -i"] {
            let said = exits_with(&run(&node, &format!("erase --dry-run --query {query}")), 0);
            assert!(said.contains("found 5 events in 5 streams"), "{said}");
        }
        node.post("/api/v1/seal", &json!({})).is(200);
    }
    // This query is in no event, so no file may have it.
    exits_with(&run(&node, r#"erase --query |~"nancy|onlyinthequery" --yes --reason ticket-17"#), 0);
    wait_until_done(&node);
    exits_with(&run(&node, "search nancy"), 1);
    assert_eq!(values(&node, "stream=plain&erased=mark"), [Value::Null, json!("kept")]);
    node.wait_says("ticket-17");
    node.stop();
    assert!(!node.said().contains("onlyinthequery") && !has(home.path(), "onlyinthequery"));
}

#[test]
fn a_refusal_names_all_holds_and_its_advice_keeps_the_filter() {
    let home = tempfile::tempdir().unwrap();
    let node = start(home.path(), &[]);
    let [held, _, free] =
        ["a", "b", "logs"].map(|stream| send(&node, stream, "{\"user\":\"u1\"}\n{\"user\":\"u10\"}"));
    for stream in ["a", "b"] {
        exits_with(&run(&node, &format!("retention hold case-{stream} {stream} --reason test")), 0);
    }
    for (selector, code, part) in [
        ("", 1, r#"the holds case-a, case-b cover a, b: begin the query with {stream!="a",stream!="b"}"#),
        (r#"{stream!="a"}"#, 1, r#"the hold case-b covers b: add stream!="b" to the query's selector"#),
        (r#"{stream!="logs"}"#, 1, "cover a, b: release the holds"),
        (r#"{stream!="a",stream!="b"}"#, 0, "found 1 event in 1 stream"),
    ] {
        let command = format!(r#"erase --dry-run --view stored --query {selector}|json|user="u1""#);
        let said = exits_with(&run(&node, &command), code);
        assert!(said.contains(part), "{selector}: {said}");
    }
    let said = exits_with(&run(&node, &format!("erase {held} {free} --reason test")), 1);
    assert!(said.contains("covers some of these records") && said.contains("separate request"), "{said}");
    assert_eq!(requests(&node), [0; 0]);
}

#[test]
fn nothing_is_filed_in_doubt() {
    let home = tempfile::tempdir().unwrap();
    let node = start(home.path(), &[]);
    send(&node, "logs", "{\"user\":\"ann\",\"say\":\"\u{1b}[31m\u{202e}\"}");
    let held = send(&node, "held", r#"{"user":"ann"}"#);
    exits_with(&run(&node, "retention hold case held --reason test"), 0);
    for (arguments, code, part) in [
        ("--query ann --stream logs --reason test", 2, "add --yes"),
        ("--query ann --stream logs --dry-run", 0, r"\u{1b}[31m\u202e"),
        ("--query ann --stream logs --yes", 2, "--reason"),
        ("--query ann --stream logs --yes --reason for-Ann", 2, "--reason must not contain the query"),
        ("--query= --yes --reason test", 2, "empty"),
        (r#"--query rate({stream="logs"}[1m]) --yes --reason test"#, 2, "metric"),
        ("--query bob --yes --reason test", 1, "no events match"),
        ("--query ann --yes --reason test", 1, "the hold case covers held: add --stream logs, or"),
        ("--query ann --stream held --yes --reason test", 1, "covers held: release the hold"),
        (r#"--query |json|usr!="bob" --stream logs --yes --reason test"#, 3, "warning"),
        ("--query ann --stream logs --until 1700000000 --yes --reason test", 3, "is read as a position"),
        ("0 --dry-run --reason test", 2, "cannot be used"),
        ("0 --stream held --reason test", 2, "cannot be used"),
    ] {
        let said = exits_with(&run(&node, &format!("erase {arguments}")), code);
        assert!(said.contains(part) && !said.contains(['\u{1b}', '\u{202e}']), "{arguments}: {said}");
    }
    exits_with(&run(&node, "retention release case --reason test"), 0);
    let again = exits_with(&run(&node, "retention release case --reason test"), 2);
    assert!(again.contains("is already released, but stays in force until 2"), "{again}");
    for (arguments, part) in [
        ("--query ann --dry-run", "or wait until 2"),
        ("--query ann --yes --reason test", "or wait until 2"),
        (&format!("{held} --reason test"), "it is released, but in force until 2"),
    ] {
        let said = exits_with(&run(&node, &format!("erase {arguments}")), 1);
        assert!(said.contains(part), "{arguments}: {said}");
    }
    assert_eq!(requests(&node), [0; 0]);
}

#[test]
fn requests_are_as_full_as_they_may_be_and_none_is_repeated() {
    let home = tempfile::tempdir().unwrap();
    let node = start(home.path(), &[]);
    for stream in ["a", "b", "c"] {
        send(&node, stream, &"secret\n".repeat(3_500));
    }
    exits_with(&run(&node, "erase --query secret --limit 7 --yes --reason test"), 0);
    for _ in 0..2 {
        exits_with(&run(&node, "erase --query secret --yes --reason test"), 0);
        assert_eq!(requests(&node), [7, 10_000, 493]);
    }
}
