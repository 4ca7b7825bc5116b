//! An embedded ledger and the Rust client answer a question like a server and like `scribe search`, warnings included.
//! `scripts/compare-logcli` compares the other ways to ask.

use std::collections::BTreeMap;

use proptest::{option, prelude::*, sample::select, strategy::ValueTree, test_runner::TestRunner};
use scribe_ledger::{
    Ledger,
    client::{By, Client, CountQuery, SearchQuery, StreamSettings, View},
    ledger::EventQuery,
    types::{Record, Seq},
};
use serde_json::{Value, json};
use support::{
    process::{Node, Spec},
    programs,
};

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
    let now = ledger.streams().unwrap()[0].last_timestamp_ms + 1;
    let compare_counts = |query: &str| {
        let (series, warnings) = ask(&node, "query", query);
        let values = series.iter().map(|series| series["value"][1].as_str().unwrap().parse::<f64>().unwrap());
        let counts = ledger.count_events(query, now).unwrap();
        assert!(values.eq(counts.samples.iter().map(|sample| sample.value)), "{query}: {counts:?}");
        assert_eq!(json!(counts.warnings), warnings, "{query}");
        counts
    };
    for (pipeline, is_mistaken) in PIPELINES {
        let query = format!(r#"{{stream="s"}} {pipeline}"#);
        let (streams, warnings) = ask(&node, "query_range", &query);
        let found: usize = streams.iter().map(|stream| stream["values"].as_array().unwrap().len()).sum();
        let mut matches = ledger.search(&query, ..).unwrap();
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

const HOUR_MS: u64 = 3_600_000;
/// 2024-03-01, midnight.
const DAY_MS: u64 = 1_709_251_200_000;

fn iso(hour: u64) -> String {
    format!("2024-03-01T{hour:02}:00:00Z")
}

/// A node and an embedded ledger with the same events. Their own times are whole hours, shuffled and repeated, and a few have none.
/// The streams `timed` and `wrapped` have a time field, `wrapped` also a line field, and `plain` has no settings.
async fn twins(home: &std::path::Path) -> (Node, Client, Ledger) {
    let (node, ledger) = (Spec::new(home, 1).start_ready(), Ledger::temp().unwrap());
    let client = Client::new(&node.url()).unwrap();
    for stream in ["timed", "plain", "wrapped"] {
        let events = Vec::from_iter((0..40).map(|n| {
            let (at, level) =
                ((n % 13 != 5).then(|| iso(n * 7 % 12)), ["info", "error", "warn"][n as usize % 3]);
            json!({ "id": format!("{stream}{n}"), "at": at, "log": json!({ "level": level }).to_string() })
                .to_string()
        }));
        node.call("POST", &format!("/api/v1/events/{stream}"), &[], events.join("\n").as_bytes()).is(200);
        ledger.append_events(stream, &events).unwrap();
    }
    for (stream, line_field) in [("timed", None), ("wrapped", Some("log".to_owned()))] {
        let mut settings = StreamSettings::default();
        (settings.time_field, settings.line_field) = (Some("at".into()), line_field);
        client.set_stream_settings(stream, &settings).await.unwrap();
        ledger.set_stream_settings(stream, &settings).unwrap();
    }
    (node, client, ledger)
}

/// The JSON documents that `scribe search` prints.
fn scribe_search(node: &Node, query: &str, flags: impl IntoIterator<Item = String>) -> Vec<Value> {
    let mut command = programs::scribe();
    command.env("SCRIBE_SERVER", node.url()).args(["--format=json", "search", query]).args(flags);
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() || said.contains("no events match") || said.contains("no result"),
        "{said}"
    );
    String::from_utf8(output.stdout)
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// All events of a search, and all its warnings.
async fn found(client: &Client, query: SearchQuery) -> (Vec<Record>, String) {
    let (mut search, mut events, mut warnings) = (client.search(query), Vec::new(), String::new());
    while let Some(page) = search.next(7).await.unwrap() {
        events.extend(page);
        warnings += &search.warnings().concat();
    }
    (events, warnings)
}

fn ids<'a>(events: impl IntoIterator<Item = &'a Record>) -> Vec<Value> {
    events
        .into_iter()
        .map(|event| serde_json::from_slice::<Value>(&event.value).unwrap()["id"].take())
        .collect()
}

#[tokio::test]
async fn the_client_and_an_embedded_ledger_give_the_answer_of_scribe_search() {
    let home = tempfile::tempdir().unwrap();
    let (node, client, ledger) = twins(home.path()).await;
    let all = found(&client, SearchQuery::stored(r#"{stream=~".+"}"#)).await.0;
    let by_seq = BTreeMap::from_iter(all.iter().map(|event| (event.seq.0, event)));
    let questions = (
        select(vec![r#"="timed""#, r#"="wrapped""#, r#"="plain""#, r#"=~"timed|plain|wrapped""#]),
        select(vec!["", r#"|= "error""#, r#"!= "id""#, r#"| json | level="warn""#]),
        (option::of(0..6u64), option::of(6..13u64)),
        any::<bool>(),
    );
    let (mut runner, mut answered) = (TestRunner::deterministic(), [0, 0]);
    for _ in 0..40 {
        let case = questions.new_tree(&mut runner).unwrap().current();
        let (streams, stages, (since, until), newest_first) = case;
        let logql = format!("{{stream{streams}}} {stages}");
        let [since_ms, until_ms] = [since, until].map(|hour| hour.map(|hour| DAY_MS + hour * HOUR_MS));
        let flags = [
            since.map(|hour| format!("--since={}", iso(hour))),
            until.map(|hour| format!("--until={}", iso(hour))),
            newest_first.then(|| "--newest-first".to_owned()),
        ];
        let printed = scribe_search(&node, &logql, flags.iter().flatten().cloned());
        let expected = ids(printed.iter().map(|event| by_seq[&event["seq"].as_u64().unwrap()]));
        answered[0] += usize::from(!expected.is_empty());

        let mut query = SearchQuery::new(&logql);
        (query.since_ms, query.until_ms, query.newest_first) = (since_ms, until_ms, newest_first);
        assert_eq!(ids(&found(&client, query).await.0), expected, "{case:?}");
        let matches = ledger.search(&logql, since_ms.unwrap_or(0)..until_ms.unwrap_or(u64::MAX)).unwrap();
        let matches = if newest_first { matches.newest_first() } else { matches };
        assert_eq!(ids(&Vec::from_iter(matches.map(Result::unwrap))), expected, "{case:?}");

        let Some(until_ms) = until_ms else { continue };
        let metric = format!("sum(count_over_time({logql} [4h]))");
        let printed = scribe_search(&node, &metric, flags[1].clone());
        let expected = printed.first().and_then(|counts| counts["series"][0]["samples"][0]["value"].as_f64());
        answered[1] += usize::from(expected.is_some());
        let counts = client.count(&CountQuery::new(&metric), Some(until_ms)).await.unwrap();
        assert_eq!(counts.series.first().map(|series| series.samples[0].1), expected, "{case:?}");
        let counts = ledger.count_events(&metric, until_ms).unwrap();
        assert_eq!(counts.samples.first().map(|sample| sample.value), expected, "{case:?}");
    }
    assert!(answered[0] >= 10 && answered[1] >= 4, "too many answers are empty: {answered:?}");
}

#[tokio::test]
async fn arrival_and_the_stored_view_can_be_chosen_and_positions_keep_their_order() {
    let home = tempfile::tempdir().unwrap();
    let (_node, client, ledger) = twins(home.path()).await;
    let (logql, arrived) =
        (r#"{stream="wrapped"}"#, Vec::from_iter((0..40).map(|n| json!(format!("wrapped{n}")))));
    let stored = format!(r#"{logql} |= "id""#);
    assert_eq!(ids(&found(&client, SearchQuery::stored(&stored)).await.0), arrived);
    let embedded = ledger.search(EventQuery::in_view(View::Stored, &stored).by(By::Arrival), ..).unwrap();
    let embedded = Vec::from_iter(embedded.map(Result::unwrap));
    assert_eq!(ids(&embedded), arrived);
    let (metric, last_ms) = (format!("sum(count_over_time({stored} [1h]))"), embedded[39].timestamp_ms);
    let counts =
        ledger.count_events(EventQuery::in_view(View::Stored, &metric).by(By::Arrival), last_ms).unwrap();
    assert_eq!(counts.samples[0].value, 40.0, "a window of arrivals includes its end");
    let mut count = CountQuery::new(metric);
    (count.by, count.view) = (By::Arrival, View::Stored);
    assert_eq!(client.count(&count, None).await.unwrap().series[0].samples[0].1, 40.0);

    for (from, to, since_ms, by) in [
        (Some(Seq(0)), None, None, None),
        (None, Some(Seq(1_000)), None, None),
        (Some(Seq(0)), None, Some(1), None),
        (Some(Seq(0)), None, Some(1), Some(By::Arrival)),
    ] {
        let mut query = SearchQuery::new(logql);
        (query.from, query.to, query.since_ms, query.by) = (from, to, since_ms, by);
        let (events, warnings) = found(&client, query).await;
        assert_eq!(ids(&events), arrived);
        assert_eq!(warnings.contains("goes by arrival"), since_ms.is_some() && by.is_none(), "{warnings}");
    }
    let mut query = SearchQuery::new(logql);
    (query.time_field, query.since_ms) = (Some("at".into()), Some(1));
    let events = found(&client, query).await.0;
    assert!(events.len() == 37 && events.is_sorted_by_key(|event| event.seq));
}

#[tokio::test]
async fn an_embedded_search_turns_round_without_a_gap_or_a_repeat() {
    let home = tempfile::tempdir().unwrap();
    let (_node, _client, ledger) = twins(home.path()).await;
    assert_eq!((ledger.scan(..).count(), ledger.len().unwrap()), (120, 120), "settings are no keys");
    for by in [By::Time, By::Arrival] {
        let search = || ledger.search(EventQuery::from(r#"{stream="timed"}"#).by(by), ..).unwrap();
        let all = Vec::from_iter(search().map(|event| event.unwrap().seq));
        for taken in 0..=all.len() {
            let mut matches = search();
            assert_eq!(matches.by_ref().take(taken).count(), taken);
            let rest = matches.newest_first().map(|event| event.unwrap().seq);
            assert!(rest.eq(all[taken..].iter().rev().copied()), "{by:?}, after {taken}");
        }
    }
}
