//! An embedded ledger and the Rust client answer a question like a server, warnings included. `scripts/compare-logcli` compares the other ways to ask.

use scribe_ledger::{
    Ledger,
    client::{Client, CountQuery, SearchQuery, StreamSettings, View},
    ledger::EventQuery,
};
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
        let counts = ledger.count_events(EventQuery::in_view(View::Line, query), now).unwrap();
        assert!(values.eq(counts.samples.iter().map(|sample| sample.value)), "{query}: {counts:?}");
        assert_eq!(json!(counts.warnings), warnings, "{query}");
        counts
    };
    for (pipeline, is_mistaken) in PIPELINES {
        let query = format!(r#"{{stream="s"}} {pipeline}"#);
        let (streams, warnings) = ask(&node, "query_range", &query);
        let found: usize = streams.iter().map(|stream| stream["values"].as_array().unwrap().len()).sum();
        let mut matches = ledger.search(EventQuery::in_view(View::Line, &query), ..).unwrap();
        assert_eq!((matches.by_ref().count(), json!(matches.warnings())), (found, warnings), "{query}");
        assert_eq!(!matches.warnings().is_empty(), is_mistaken, "{query}");
        compare_counts(&format!(r#"sum(count_over_time({query} | __error__="" [1h]))"#));
    }
    let sum =
        compare_counts(r#"sum(sum_over_time({stream="s"} | json | unwrap amount | __error__="" [1h]))"#);
    assert!(sum.samples[0].value == 905.0 && sum.warnings.concat().contains("1,200.00"), "{sum:?}");
}

#[tokio::test]
async fn the_client_gives_the_answers_and_warnings_of_its_server() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    node.call("POST", "/api/v1/events/s", &[], EVENTS.join("\n").as_bytes()).is(200);
    let client = Client::new(&node.url()).unwrap();
    for (pipeline, _) in PIPELINES {
        let query = format!(r#"{{stream="s"}} {pipeline}"#);
        let (streams, warnings) = ask(&node, "query_range", &query);
        let found: usize = streams.iter().map(|stream| stream["values"].as_array().unwrap().len()).sum();
        let mut search = client.search(SearchQuery::new(&query));
        let events = search.next(100).await.unwrap().unwrap();
        assert_eq!((events.len(), json!(search.warnings())), (found, warnings), "{query}");

        let query = format!(r#"sum(count_over_time({query} | __error__="" [1h]))"#);
        let (series, warnings) = ask(&node, "query", &query);
        let values = series.iter().map(|series| series["value"][1].as_str().unwrap().parse::<f64>().unwrap());
        let counts = client.count(&CountQuery::new(&query), None).await.unwrap();
        assert!(values.eq(counts.series.iter().map(|series| series.samples[0].1)), "{query}: {counts:?}");
        assert_eq!(json!(counts.warnings), warnings, "{query}");
    }
}

#[tokio::test]
async fn the_client_warns_of_defaults_that_a_stream_contradicts() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let (client, mut settings) = (Client::new(&node.url()).unwrap(), StreamSettings::default());
    (settings.time_field, settings.line_field) = (Some("at".into()), Some("message".into()));
    client.set_stream_settings("s", &settings).await.unwrap();
    node.call("POST", "/api/v1/events/s", &[], br#"{"at":"2024-03-01T09:00:00Z","message":"hello"}"#).is(200);
    let causes =
        |warnings: &[String]| ["by arrival", "stored JSON"].map(|cause| warnings.concat().contains(cause));
    for (by_time, view, is_checked) in [
        (false, View::Stored, true),
        (true, View::Stored, true),
        (false, View::Line, true),
        (false, View::Stored, false),
    ] {
        let expected = [is_checked && !by_time, is_checked && view == View::Stored];
        let mut count = CountQuery::new(r#"sum(count_over_time({stream="s"} |= "hello" [30y]))"#);
        (count.by_time, count.view, count.check_defaults) = (by_time, view, is_checked);
        assert_eq!(causes(&client.count(&count, None).await.unwrap().warnings), expected, "{count:?}");

        let mut query = SearchQuery::new(r#"{stream="s"} |= "hello""#);
        (query.since_ms, query.by_time, query.view, query.check_defaults) =
            (Some(1), by_time, view, is_checked);
        let mut search = client.search(query);
        assert_eq!(search.next(10).await.unwrap().unwrap().len(), 1);
        assert_eq!(causes(search.warnings()), expected, "{search:?}");
    }
}
