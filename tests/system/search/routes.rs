//! The same lines of an application, sent by each route, give the same answers.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::Read,
};

use flate2::read::GzDecoder;
use proptest::{
    prelude::*,
    sample::{Index, subsequence},
    strategy::ValueTree,
    test_runner::TestRunner,
};
use serde_json::{Value, json};
use support::wait::wait_until;

use super::{
    command_line::{Site, append},
    loki::{data, path},
    tail::Tail,
};

const REAL_EVENTS: &[u8] = include_bytes!("../../../clients/js/test/kubernetes-audit.ndjson.gz");

/// As the encoders of Go, Python, PHP and .NET write, and as `logfmt` does.
const AWKWARD: [&str; 7] = [
    r#"{"verb":"CORP\\nancy","url":"/?a=1\u0026token=0123456789abcdef \u003cb\u003e"}"#,
    r#"{"verb":"Jos\u00e9 \ud83d\ude00 M\u00fcller","text":"first line\nsecond\tline"}"#,
    r#"{"verb":"\/etc\/shadow","text":"C:\\Users\\new\\table, \"quoted\""}"#,
    r#"{"verb":"a\u002Bb \u0022c\u0022 it\u0027s","inner":"{\"path\":\"\\\/var\\\/log\\u0026more\"}"}"#,
    r#"{"verb":"Анна Каренина","text":"日本語のログ, é"}"#,
    r#"verb=get took=1.5s text="disk \"sda\" is full""#,
    "GET /index.html 200",
];

/// This line shows which texts are in the wrapping of some route.
const BLANK: &str = "~";

/// The stream of each route that wraps a line, and its line field.
const WRAPPED: [(&str, &str); 7] = [
    ("otlp-json", "body"),
    ("otlp-protobuf", "body"),
    ("splunk-string", "event"),
    ("splunk-object", "event"),
    ("bulk", "message"),
    ("csv", "cell"),
    ("docker", "log"),
];

fn draw<T>(strategy: impl Strategy<Value = T>) -> T {
    strategy.new_tree(&mut TestRunner::default()).unwrap().current()
}

fn lines() -> Vec<String> {
    let mut text = String::new();
    GzDecoder::new(REAL_EVENTS).read_to_string(&mut text).unwrap();
    let real = draw(subsequence(Vec::from_iter(text.lines().map(str::to_owned)), 12));
    [BLANK].into_iter().chain(AWKWARD).map(str::to_owned).chain(real).collect()
}

fn strings(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => {
            let inner = serde_json::from_str(text).ok().filter(Value::is_object);
            inner.iter().flat_map(strings).chain([text.clone()]).collect()
        }
        Value::Array(items) => items.iter().flat_map(strings).collect(),
        Value::Object(members) => members.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

/// Some values of each line as its author wrote them, whole and in parts, with the line's number.
fn needles(lines: &[String]) -> Vec<(usize, String)> {
    let mut needles = Vec::new();
    for (number, line) in lines.iter().enumerate().skip(1) {
        let mut values =
            serde_json::from_str(line).map_or_else(|_| vec![line.clone()], |json| strings(&json));
        values.retain(|value| (1..200).contains(&value.len()));
        for value in draw(subsequence(values.clone(), values.len().min(2))) {
            let (characters, (from, to)) = (Vec::from_iter(value.chars()), draw(any::<(Index, Index)>()));
            let rest = &characters[from.index(characters.len())..];
            needles.extend([(number, rest[..=to.index(rest.len())].iter().collect()), (number, value)]);
        }
    }
    needles
}

fn field(number: u32, value: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::bytes::encode(number, &value.as_ref().to_vec(), &mut out);
    out
}

/// Sends the lines to a stream for each route. Those that wrap them add `host`.
fn send_by_each_route(site: &Site, lines: &[String]) {
    let post = |route: &str, format: &str, body: &[u8]| {
        let headers = [("Content-Type", &*format!("application/{format}"))];
        let answer = site.node.call("POST", &format!("/api/v1/events/{route}"), &headers, body);
        assert!(answer.status < 300, "{route}: {}", answer.body.escape_ascii());
    };
    let each =
        |write: &dyn Fn(&str) -> String| -> String { lines.iter().map(|line| write(line) + "\n").collect() };
    append(&site.node, "ndjson", &each(&str::to_owned));
    append(&site.node, "docker", &each(&|line| json!({"log": format!("{line}\n"), "host": "h"}).to_string()));

    let values = Vec::from_iter(lines.iter().map(|line| json!(["1", line])));
    let push = json!({"streams": [{"stream": {"host": "h"}, "values": values}]});
    post("loki/loki/api/v1/push", "json", push.to_string().as_bytes());

    let host = json!([{"key": "host", "value": {"stringValue": "h"}}]);
    let records =
        Vec::from_iter(lines.iter().map(|line| json!({"body": {"stringValue": line}, "attributes": host})));
    let otlp = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]});
    post("otlp-json/v1/logs", "json", otlp.to_string().as_bytes());
    let host = field(6, [field(1, "host"), field(2, field(1, "h"))].concat());
    let records = lines.iter().flat_map(|line| field(2, [field(5, field(1, line)), host.clone()].concat()));
    post("otlp-protobuf/v1/logs", "x-protobuf", &field(1, field(2, Vec::from_iter(records))));

    let as_string = |line: &str| json!({"host": "h", "event": line}).to_string();
    let as_object = |line: &str| {
        if line.starts_with('{') { format!(r#"{{"host":"h","event":{line}}}"#) } else { as_string(line) }
    };
    post("splunk-string/services/collector", "json", each(&as_string).as_bytes());
    post("splunk-object/services/collector", "json", each(&as_object).as_bytes());

    let bulk = each(&|line| format!("{{\"index\":{{}}}}\n{}", json!({"host": "h", "message": line})));
    post("bulk/_bulk", "x-ndjson", bulk.as_bytes());

    let rows = each(&|line| format!("h,\"{}\"", line.replace('"', "\"\"")));
    fs::write(site.home.path().join("lines.csv"), format!("host,cell\n{rows}")).unwrap();
    site.scribe(&["import", "--stream", "csv", "--state", "state", "lines.csv"], 0);
}

/// Runs `check` on unsealed events, and again once their filter skips them.
fn before_and_after_the_seal(site: &Site, check: impl Fn()) {
    check();
    site.node.post("/api/v1/seal", &json!({})).is(200);
    let absent = path("query_range", &[("query", "{} |= ` in no event at all `")]);
    wait_until("the segment has its filter", || {
        data(site.node.get(&absent))["stats"]["summary"]["totalLinesProcessed"] == 0
    });
    check();
}

/// For each stream, the time, the line and the other labels of its entries or samples.
fn ask(site: &Site, route: &str, params: &[(&str, &str)]) -> BTreeMap<String, Vec<(u64, Value, Value)>> {
    let mut answer = data(site.node.get(&path(route, &[params, &[("limit", "5000")]].concat())));
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for series in answer["result"].as_array_mut().unwrap() {
        let mut labels = series[if route == "query" { "metric" } else { "stream" }].take();
        let stream = labels.as_object_mut().unwrap().remove("stream").unwrap();
        // Only pushed entries and OpenTelemetry's events get this label.
        labels.as_object_mut().unwrap().remove("service_name");
        let rows = found.entry(stream.as_str().unwrap().to_owned()).or_default();
        match series["values"].as_array() {
            Some(entries) => rows.extend(entries.iter().map(|entry| {
                (entry[0].as_str().unwrap().parse().unwrap(), entry[1].clone(), labels.clone())
            })),
            None => rows.push((0, series["value"][1].take(), labels)),
        }
    }
    found.values_mut().for_each(|rows| rows.sort_by_key(|(time, _, labels)| (*time, labels.to_string())));
    found
}

#[test]
fn the_same_line_is_found_by_the_same_text_whichever_route_it_took() {
    let (site, lines) = (Site::start(), lines());
    send_by_each_route(&site, &lines);
    let (all, needles) = (ask(&site, "query_range", &[("query", "{}")]), needles(&lines));
    assert_eq!(Vec::from_iter(all.values().map(Vec::len)), [lines.len(); 2 + WRAPPED.len()]);
    before_and_after_the_seal(&site, || {
        for (number, needle) in &needles {
            let query = format!("{{}} |= {}", json!(needle));
            let found = ask(&site, "query_range", &[("query", &query), ("view", "stored")]);
            let numbers = BTreeMap::from_iter(all.iter().map(|(stream, events)| {
                let number_of =
                    |(time, ..): &(u64, _, _)| events.iter().position(|event| event.0 == *time).unwrap();
                (stream, BTreeSet::from_iter(found.get(stream).into_iter().flatten().map(number_of)))
            }));
            assert!(
                numbers.values().all(|found| found.contains(number)),
                "{query} in {}: {numbers:?}",
                lines[*number]
            );
            // Quotes and backslashes are also what wrapping adds.
            if !needle.contains(['"', '\\']) && numbers.values().all(|found| !found.contains(&0)) {
                assert_eq!(BTreeSet::from_iter(numbers.values()).len(), 1, "{query}: {numbers:?}");
            }
        }
    });
}

#[test]
fn with_a_line_field_a_query_answers_as_on_a_pushed_entry() {
    let (site, mut lines) = (Site::start(), lines());
    lines.push(r#"{"verb":"\u0061ll \u006cetters \u005c escaped"}"#.to_owned());
    send_by_each_route(&site, &lines);
    for (stream, field) in WRAPPED {
        site.scribe(&["streams", "set", stream, "--line-field", field], 0);
    }
    let mut stages = Vec::from(
        [
            "",
            "!= `host`",
            "|~ `^GET.*200$`",
            "| host=`h` | logfmt | took>1s",
            "| pattern `<a> <b> <c>` | c=`200`",
        ]
        .map(str::to_owned),
    );
    for line in lines.iter().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        stages.push(format!("| json | verb={} | keep stream, host, verb, user_username", line["verb"]));
    }
    for (_, needle) in draw(subsequence(needles(&lines), 16)) {
        stages.push(format!("{} {}", draw(prop_oneof![3 => Just("|="), 1 => Just("!=")]), json!(needle)));
    }
    let counts =
        ["count_over_time({stream!=`ndjson`} | json [1h])", "bytes_over_time({stream!=`ndjson`} [1h])"];
    let counts = counts.map(|count| ("query", format!("sum by (stream, host, verb) ({count})")));
    let queries = stages.iter().map(|stages| ("query_range", format!("{{stream!=`ndjson`}} {stages}")));
    let queries = BTreeSet::from_iter(queries.chain(counts));
    before_and_after_the_seal(&site, || {
        for (route, query) in &queries {
            let found = ask(&site, route, &[("query", query)]);
            let of = |stream: &str| {
                Vec::from_iter(found.get(stream).into_iter().flatten().map(|row| (&row.1, &row.2)))
            };
            assert!(!of("loki").is_empty(), "{query}");
            for (stream, _) in WRAPPED {
                assert_eq!(of(stream), of("loki"), "{query} in {stream}");
            }
        }
    });
}

#[test]
fn every_reader_follows_the_line_field() {
    let site = Site::start();
    let request = r#"{"unknown":1,"resourceLogs":[{
        "resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]},
        "scopeLogs":[{"logRecords":[{"severityText":"WARN","body":{"stringValue":"user=ann"}}]}]}]}"#;
    site.node
        .call(
            "POST",
            "/api/v1/events/app/v1/logs",
            &[("Content-Type", "application/json")],
            request.as_bytes(),
        )
        .is(200);
    let query = "{service_name=`shop`} |~ `^user` | severity_text=`WARN` | logfmt";
    site.says(&["search", query], 1, "scribe streams set app --line-field body");

    site.scribe(&["streams", "set", "app", "--line-field", "body"], 0);
    let (table, _) = site.scribe(&["--format", "table", "streams", "set", "app", "--columns", "user"], 0);
    assert_eq!(
        Vec::from_iter(table.lines().last().unwrap().split_whitespace()),
        ["app", "-", "-", "body", "user"]
    );
    let (printed, warnings) = site.scribe(&["--format", "table", "search", query], 0);
    assert!(
        printed.ends_with("user=ann\n") && !printed.contains("resourceLogs") && warnings.is_empty(),
        "{printed}{warnings}"
    );
    assert!(site.found(&[query]).starts_with(r#"{"resourceLogs":"#));
    let (row, _) = site.scribe(&["--format", "json", "search", query, "--columns", "user,severity_text"], 0);
    assert_eq!(serde_json::from_str::<Value>(&row).unwrap(), json!({"user": "ann", "severity_text": "WARN"}));
    let (rows, _) = site
        .scribe(&["export", "--query", "{stream=`app`} | logfmt", "--csv", "--columns", "user,body", "-"], 0);
    assert_eq!(rows.lines().last().unwrap().replace('"', ""), "ann,user=ann");

    let fields = site.node.get(&path("detected_fields", &[("query", "{stream=`app`}")])).is(200).json();
    let parsers =
        fields["fields"].as_array().unwrap().iter().map(|field| json!([field["label"], field["parsers"]]));
    assert_eq!(
        Value::from_iter(parsers),
        json!([["severity_text", null], ["unknown", null], ["user", ["logfmt"]]])
    );
    let (_, mut tail) = Tail::try_open(&site.node, "", &[("query", query)], "");
    assert_eq!(tail.message().unwrap()[0].1, "user=ann");

    site.scribe(&["streams", "set", "app", "--line-field", ""], 0);
    site.scribe(&["search", query], 1);
    site.says(&["streams", "set", "app", "--line-field", "a[*]"], 2, "without array indexes");
}
