//! An embedded ledger answers a question like a server, warnings included. `scripts/compare-logcli` compares the other ways to ask.

use scribe_ledger::{Ledger, client::View};
use serde_json::{Value, json};
use support::process::{Node, Spec};

const EVENTS: [&str; 4] = [
    r#"{"user":"ann","amount":"1,200.00","roles":["admin"],"Имя":"Анна","Тип":"a"}"#,
    r#"{"user":"bob","amount":"900.00","roles":[],"Имя":"Борис","Тип":"b"}"#,
    r#"{"user":"ann","amount":"5","message":"{\"id\":7}"}"#,
    "a line of text",
];

/// Pipelines, and whether each has a mistake that calls for a warning.
const PIPELINES: [(&str, bool); 7] = [
    (r#"| json | user="ann" "#, false),
    (r#"| json | user="eve" "#, false),
    (r#"| json | usre="ann" "#, true),
    (r#"| user="ann" "#, true),
    (r#"| json | roles="admin" "#, true),
    (r#"| json | ___="a" "#, true),
    ("| json | amount > 100", true),
];

fn ask(node: &Node, route: &str, query: &str) -> (Vec<Value>, Value) {
    let query = String::from_iter(query.bytes().map(|byte| format!("%{byte:02X}")));
    let answer = node.get(&format!("/api/loki/api/v1/{route}?query={query}")).is(200).json();
    (
        answer["data"]["result"].as_array().unwrap().clone(),
        answer.get("warnings").cloned().unwrap_or(json!([])),
    )
}

#[test]
fn an_embedded_ledger_gives_the_answers_and_warnings_of_a_server() {
    let home = tempfile::tempdir().unwrap();
    let (node, ledger) = (Spec::new(home.path(), 1).start_ready(), Ledger::temp().unwrap());
    node.call("POST", "/api/v1/events/s", &[], EVENTS.join("\n").as_bytes()).is(200);
    ledger.append_events("s", EVENTS).unwrap();
    let now = ledger.streams().unwrap()[0].last_timestamp_ms;
    let compare_counts = |query: &str| {
        let (series, warnings) = ask(&node, "query", query);
        let values = series.iter().map(|series| series["value"][1].as_str().unwrap().parse::<f64>().unwrap());
        let counts = ledger.count_events_with_warnings(View::Line, query, now).unwrap();
        assert!(values.eq(counts.samples.iter().map(|sample| sample.value)), "{query}: {counts:?}");
        assert_eq!(json!(counts.warnings), warnings, "{query}");
        counts
    };
    for (pipeline, is_mistaken) in PIPELINES {
        let query = format!(r#"{{stream="s"}} {pipeline}"#);
        let (streams, warnings) = ask(&node, "query_range", &query);
        let found: usize = streams.iter().map(|stream| stream["values"].as_array().unwrap().len()).sum();
        let mut matches = ledger.search_in(View::Line, &query, ..).unwrap();
        assert_eq!((matches.by_ref().count(), json!(matches.warnings())), (found, warnings), "{query}");
        assert_eq!(!matches.warnings().is_empty(), is_mistaken, "{query}");
        compare_counts(&format!(r#"sum(count_over_time({query} | __error__="" [1h]))"#));
    }
    let sum =
        compare_counts(r#"sum(sum_over_time({stream="s"} | json | unwrap amount | __error__="" [1h]))"#);
    assert!(sum.samples[0].value == 905.0 && sum.warnings.concat().contains("1,200.00"), "{sum:?}");
}
