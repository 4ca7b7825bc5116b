//! Counts from columns against counts by a scan.

use std::{cell::Cell, io::Read, sync::Arc};

use proptest::{
    collection::vec,
    prelude::*,
    sample::select,
    test_runner::{Config, TestError, TestRunner},
};
use serde_json::json;
use types::Seq;

use super::{writer::STREAMS_MAX, *};
use crate::{
    piece_filter::{Builder, Head, Outlined, Outliner, Zone},
    query::{Clock, Counter, Event, MetricQuery, Query, SettingsTable, Steps, View, cells},
};

const DIGEST: [u8; 32] = [7; 32];
const SECOND_NS: i64 = 1_000_000_000;
/// Generated events happen and arrive in the ten seconds from this one on.
const EPOCH: i64 = 1_700_000_000;

const HISTOGRAM: &str =
    "sum by (level, detected_level) (count_over_time({stream=~`.+`} | drop __error__ [3s]))";
const BY_VERB: &str = "sum by (verb) (count_over_time({stream=~`.+`} | json [3s]))";

#[derive(Clone, Debug)]
struct Sent {
    stream: String,
    arrival_ms: u64,
    line: String,
}

fn sent(stream: &str, line: String) -> Sent {
    Sent { stream: stream.to_owned(), arrival_ms: EPOCH as u64 * 1_000 + 500, line }
}

/// The file of events at the positions from 0 on, which the outliner gets this many at a time.
fn file_of(settings: &Arc<SettingsTable>, events: &[Sent], at_once: usize) -> Vec<u8> {
    let prefixes: Vec<_> = events.iter().map(|event| format!("{}/", event.stream)).collect();
    let outlined: Vec<_> = (0..)
        .zip(events.iter().zip(&prefixes))
        .map(|(seq, (event, prefix))| {
            Outlined::event(prefix.as_bytes(), Seq(seq), event.arrival_ms, event.line.as_bytes())
        })
        .collect();
    let (mut outliner, mut builder) = (Outliner::new(Arc::clone(settings)), Builder::new(Seq(0)));
    outlined.chunks(at_once).for_each(|some| outliner.add(some));
    builder.outline = outliner.finish();
    builder.finish(&DIGEST)
}

/// A count, and the settings at its time.
#[derive(Clone, Debug)]
struct Asked {
    query: String,
    view: View,
    settings: Arc<SettingsTable>,
    /// None by arrival.
    clock: Option<Clock>,
    steps: Steps,
}

impl Asked {
    fn new(query: &str, settings: &Arc<SettingsTable>) -> Self {
        let steps =
            Steps { start_ns: EPOCH * SECOND_NS, end_ns: (EPOCH + 12) * SECOND_NS, step_ns: 3 * SECOND_NS };
        let clock = Some(Clock::new(Arc::clone(settings)));
        Self { query: query.to_owned(), view: View::Line, settings: Arc::clone(settings), clock, steps }
    }

    fn parsed(&self) -> MetricQuery {
        let query = Query::parse(&self.query).unwrap_or_else(|error| panic!("{}: {error}", self.query));
        let Query::Metric(metric) = query.with_view(self.view) else { panic!("{}", self.query) };
        metric.with_settings(&self.settings)
    }

    /// The result, and how many events were not read. Without a file, all are.
    fn count(&self, events: &[Sent], file: Option<&[u8]>, reads_doubtful: bool) -> (String, usize) {
        let (query, mut is_read) = (self.parsed(), vec![true; events.len()]);
        let mut counter = Counter::new(&query, self.steps, usize::MAX).unwrap();
        let count = ColumnCount::new(&counter, self.clock.as_ref(), Seq(events.len() as u64));
        if let Some((file, mut count)) = file.zip(count) {
            let head = Head::decode(file, &DIGEST).unwrap();
            let (outline, selector) = (head.outline().unwrap(), query.log().unwrap().selector());
            let mut wanted: Vec<_> = events.iter().map(|event| event.stream.clone()).collect();
            wanted.retain(|stream| selector.matches(stream).unwrap());
            let streams = count.streams(&outline, &wanted);
            for zone in head.column_zones(&outline) {
                let bytes = zone.within(file, 0).unwrap();
                let Some(counted) = count.count(&streams, (&zone, bytes), &mut counter).unwrap() else {
                    continue;
                };
                for seq in zone.positions.start.0..zone.positions.end.0 {
                    is_read[seq as usize] = !streams.has(&events[seq as usize].stream)
                        || reads_doubtful
                            && counted.doubtful.iter().any(|doubtful| doubtful.contains(&Seq(seq)));
                }
            }
        }
        let mut clock = self.clock.clone().unwrap_or_default();
        for (seq, Sent { stream, arrival_ms, line }) in
            (0..).zip(events).filter(|(seq, _)| is_read[*seq as usize])
        {
            let event = Event { stream, seq, sender: b"ann", line: line.as_bytes() };
            let time = clock.time_ns(&event, *arrival_ms as i64 * 1_000_000 + seq as i64 % 2);
            if let Ok(time_ns) | Err(Some(time_ns)) = time {
                counter.add(time_ns, &event).unwrap();
            }
        }
        (
            format!("{:?} {:?}", counter.unreadable().cloned(), counter.finish()),
            is_read.iter().filter(|is_read| !**is_read).count(),
        )
    }

    /// How many events the columns have spared.
    #[track_caller]
    fn check(&self, events: &[Sent], file: &[u8]) -> usize {
        let (found, spared) = self.count(events, Some(file), true);
        assert_eq!(found, self.count(events, None, true).0, "{}", self.query);
        spared
    }
}

fn table(settings: serde_json::Value) -> Arc<SettingsTable> {
    Arc::new(serde_json::from_value(settings).unwrap())
}

/// Objects whose keys repeat and collide, with values of each kind.
fn object() -> impl Strategy<Value = String> {
    let key = prop_oneof![
        12 => select(vec!["verb", "level", "a", "b", "a_b", "t"]),
        4 => select(vec!["a.b", "aéb", "", "1", "u", "app", "log", "stream", "time", "line", "labels"]),
        1 => select(vec![r"\u0076erb", "resourceLogs", "verb_extracted", "__error__", "service_name", "__column_2"]),
    ];
    let scalar = prop_oneof![
        12 => select(vec![r#""x""#, r#""y""#, r#""""#, "5", "null", "true"]).prop_map(str::to_owned),
        4 => (0..10_000_i64).prop_map(|ms| (EPOCH * 1_000 + ms).to_string()),
        2 => select(vec![r#""\u0078""#, r#""é\n""#, "1.50", "NaN", r#""{\"b\":\"x\"}""#, "\"\t\""]).prop_map(str::to_owned),
        1 => Just(format!("\"{}\"", "x".repeat(300))),
    ];
    let join = |members: Vec<(&str, String)>| {
        let members: Vec<_> = members.iter().map(|(key, value)| format!("\"{key}\":{value}")).collect();
        format!("{{{}}}", members.join(","))
    };
    let inner_key = key.clone();
    let value = scalar.prop_recursive(2, 6, 3, move |value| {
        prop_oneof![
            3 => vec((inner_key.clone(), value.clone()), 0..3).prop_map(join),
            1 => vec(value, 0..3).prop_map(|elements| format!("[{}]", elements.join(", "))),
        ]
    });
    vec((key, value), 0..6).prop_map(join)
}

fn line() -> impl Strategy<Value = String> {
    prop_oneof![
        12 => object(),
        1 => (object(), 0..40_usize).prop_map(|(object, end)| object.chars().take(end).collect()),
        1 => object().prop_map(|object| format!("{object} and more")),
        1 => object().prop_map(|object| format!("[{object}]")),
        1 => Just("verb=x level=y".to_owned()),
    ]
}

/// A line as it is, or as a shipper has wrapped it.
fn wrapped() -> impl Strategy<Value = String> {
    let names =
        || select(vec!["app", "app", "level", "verb", "u", "a.b", "stream", "service_name", "k8s.pod.name"]);
    let pairs = move || vec((names(), select(vec!["x", "y", "", "stdout"])), 0..3);
    (line(), pairs(), pairs(), 0..10).prop_map(|(line, labels, more, route)| {
        let [own, others] = [&labels, &more].map(|pairs| {
            pairs.iter().map(|(name, value)| format!(r#""{name}":"{value}""#)).collect::<Vec<_>>().join(",")
        });
        let attribute = |(name, value): &(&str, &str)| json!({"key": name, "value": {"stringValue": value}});
        let (text, push) = (json!(line), r#"{"time":"2023-11-14T22:13:24.000000006Z","labels":"#);
        match route {
            0 | 1 => format!(r#"{push}{{{own}}},"line":{text}}}"#),
            2 => format!(r#"{push}{{{own}}},"line":{text},"metadata":{{{others}}}}}"#),
            3 => format!(r#"{{"log":{text},"t":{EPOCH}{}{others}}}"#, if more.is_empty() { "" } else { "," }),
            4 => {
                let label = |(name, value): &(&str, &str)| attribute(&(if *name == "app" { "service.name" } else { name }, value));
                let service = Vec::from_iter(labels.iter().map(|pair| label(pair).to_string())).join(",");
                let array = json!({"key": "a.b", "value": {"arrayValue": {"values": Vec::from_iter(labels.iter().map(|pair| attribute(pair)["value"].take()))}}});
                let record = json!({"body": {"stringValue": line}, "attributes": Vec::from_iter(more.iter().map(attribute).chain([array]))});
                format!(r#"{{"resourceLogs":[{{"resource":{{"attributes":[{service}]}},"scopeLogs":[{{"logRecords":[{record}]}}]}}]}}"#)
            }
            _ => line,
        }
    })
}

fn events() -> impl Strategy<Value = Vec<Sent>> {
    // An arrival at a whole second is at the edge of a window.
    let delay_ms = prop_oneof![9 => 0..1_500_u64, 1 => Just(3_000)];
    vec((select(vec!["s", "s", "s", "s2", "other"]), delay_ms, wrapped()), 1..7).prop_map(|events| {
        let mut arrival_ms = EPOCH as u64 * 1_000;
        let event = |(stream, delay_ms, line): (&str, u64, String)| {
            arrival_ms += delay_ms;
            Sent { stream: stream.to_owned(), arrival_ms, line }
        };
        events.into_iter().map(event).collect()
    })
}

fn settings() -> impl Strategy<Value = Arc<SettingsTable>> {
    let more = select(vec![
        "a",
        "a_b",
        r#"["a.b"]"#,
        "a[0]",
        "a[*]",
        "b.verb",
        "1",
        "stream",
        "time",
        "labels.app",
        "app",
    ]);
    let time_field = select(vec![None, Some("t"), Some("t"), Some("time"), Some("a.t")]);
    let line_field = select(vec![None, None, None, None, Some("log"), Some("body")]);
    (vec(more, 0..3), time_field, line_field, 0..8).prop_map(|(more, time_field, line_field, kind)| {
        let columns = if kind == 0 { Vec::new() } else { [vec!["verb", "a.b"], more].concat() };
        table(json!({"s*": {"time_field": time_field, "line_field": line_field, "columns": columns}}))
    })
}

fn query() -> impl Strategy<Value = String> {
    let name = || {
        prop_oneof![
            12 => select(vec!["verb", "a_b", "level", "detected_level", "stream", "__error__"]),
            4 => select(vec!["u", "app", "a", "b_verb", "_1", "time", "labels_app", "service_name", "k8s_pod_name", "log"]),
            1 => select(vec!["verb_extracted", "stream_extracted", "sender", "seq"]),
        ]
    };
    let test = || select(vec!["=`x`", "!=`x`", "=``", "!=``", "=~`x|y`", ">4", "!=5"]);
    let path =
        select(vec!["verb", "verb", "a.b", "a.b", "level", "a", "a[0]", "a[*]", "stream", "labels.app"]);
    let stage = prop_oneof![
        3 => Just("| json".to_owned()),
        6 => (select(vec!["u", "u", "verb", "a_b", "app"]), path).prop_map(|(name, path)| format!("| json {name}=`{path}`")),
        6 => (name(), test()).prop_map(|(name, test)| format!("| {name}{test}")),
        2 => (name(), test(), name(), test()).prop_map(|(a, x, b, y)| format!("| {a}{x} or {b}{y}")),
        3 => name().prop_map(|name| format!("| drop {name}")),
        3 => (name(), name()).prop_map(|(a, b)| format!("| keep {a}, {b}")),
        1 => select(vec!["| logfmt", "|= `x`", "| label_format u=verb", "| unpack"]).prop_map(str::to_owned),
    ];
    let selector = prop_oneof![
        4 => select(vec!["stream=`s`", "stream=~`.+`"]),
        1 => select(vec!["app=`x`", "stream=`s`, level!=`x`", "service_name=~`x|unk.*`", "stream=`stdout`", "sender=`ann`"]),
    ];
    let stages = (any::<bool>(), vec(stage, 0..3));
    (selector, stages, vec(name(), 1..3), 0..12).prop_map(|(selector, (parses, stages), by, kind)| {
        let log = format!("{{{selector}}} {} {}", if parses { "| json" } else { "" }, stages.join(" "));
        let (count, by) = (format!("count_over_time({log} [3s])"), by.join(","));
        match kind {
            0 | 1 => count,
            2 => format!("sum without ({by}) ({count})"),
            3 => format!("max by ({by}) (rate({log} [2s] offset 1s))"),
            4 => format!("topk(1, sum by ({by}) ({count}))"),
            5 => format!("absent_over_time({log} [7s])"),
            6 => format!("sum by (u) ({count})"),
            _ => format!("sum by ({by}) ({count})"),
        }
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Bug {
    None,
    /// The columns are made as if `a_b` were no name for `a.b`.
    OverlookCollisions,
    SkipDoubtful,
}

/// Gives the share of the events that the columns have spared.
fn compare_generated(mut runner: TestRunner, bug: Bug) -> Result<f64, String> {
    let (all, spared) = (Cell::new(0), Cell::new(0));
    let later = proptest::option::weighted(0.1, settings());
    let cases = (events(), settings(), later, vec((query(), 0..5, 0..5), 8));
    let outcome = runner.run(&cases, |(events, settings, later, queries)| {
        let mut seen = events.clone();
        for event in seen.iter_mut().filter(|_| bug == Bug::OverlookCollisions) {
            event.line = event.line.replace(r#""a_b""#, r#""zzz""#);
        }
        let file = file_of(&settings, &seen, 100);
        prop_assert!(file == file_of(&settings, &seen, 1), "the seal and a later build make the same file");
        for (query, view, clock) in queries {
            let mut asked = Asked::new(&query, later.as_ref().unwrap_or(&settings));
            asked.view = if view == 0 { View::Stored } else { View::Line };
            asked.clock = match clock {
                0 => None,
                1 => Some(Clock::of_field("t", None).unwrap()),
                _ => asked.clock,
            };
            let (found, unread) = asked.count(&events, Some(&file[..]), bug != Bug::SkipDoubtful);
            prop_assert_eq!(found, asked.count(&events, None, true).0, "{:?}", asked);
            all.set(all.get() + events.len());
            spared.set(spared.get() + unread);
        }
        Ok(())
    });
    outcome.map(|()| spared.get() as f64 / all.get() as f64).map_err(|error: TestError<_>| error.to_string())
}

#[test]
fn generated_counts_are_the_same_from_columns_as_by_a_scan() {
    let config = Config { failure_persistence: None, ..Config::default() };
    let spared =
        compare_generated(TestRunner::new(config), Bug::None).unwrap_or_else(|error| panic!("{error}"));
    assert!(spared > 0.1, "the columns have spared only {spared} of the events");
}

#[test]
fn planted_bugs_change_a_generated_count() {
    for bug in [Bug::OverlookCollisions, Bug::SkipDoubtful] {
        let config =
            Config { cases: 20_000, max_shrink_iters: 0, failure_persistence: None, ..Config::default() };
        let runner = TestRunner::new_with_rng(config, TestRunner::deterministic().new_rng());
        assert!(compare_generated(runner, bug).is_err());
    }
}

fn audit_events() -> Vec<Sent> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/js/test/kubernetes-audit.ndjson.gz");
    let mut text = String::new();
    flate2::read::GzDecoder::new(&std::fs::read(path).unwrap()[..]).read_to_string(&mut text).unwrap();
    text.lines().map(|line| sent("audit", line.to_owned())).collect()
}

#[test]
fn counts_of_real_audit_events_read_none_of_them() {
    let columns = ["verb", "user.username", "objectRef.resource", "responseStatus.code", "sourceIPs[0]"];
    let settings = table(json!({"audit": {"time_field": "requestReceivedTimestamp", "columns": columns}}));
    let events = audit_events();
    let (file, mut field) =
        (file_of(&settings, &events, 4_096), settings.0["audit"].reader().unwrap().unwrap());
    let times: Vec<_> =
        events.iter().map(|event| field.time_ns(event.line.as_bytes()).unwrap() as i64).collect();
    let (start_ns, end_ns) = (*times.iter().min().unwrap(), *times.iter().max().unwrap());
    let step_ns = (end_ns - start_ns) / 7;
    let queries = [
        "sum by (level, detected_level) (count_over_time({stream=`audit`} | drop __error__ RANGE))",
        "sum by (level, detected_level) (count_over_time({stream=`audit`} | json | verb=`get` | drop __error__ RANGE))",
        "count_over_time({stream=`audit`} RANGE)",
        "sum by (verb) (count_over_time({stream=`audit`} | json RANGE))",
        "topk(3, sum by (user_username) (count_over_time({stream=`audit`} | json | __error__=`` RANGE)))",
        "sum by (u, ip) (rate({stream=`audit`} | json u=`user.username`, ip=`sourceIPs[0]` | u=~`system:.*` RANGE))",
        "count_over_time({stream=`audit`} | json | responseStatus_code>=400 | keep verb, objectRef_resource RANGE)",
    ];
    for (query, range) in queries.iter().flat_map(|query| ["[100ms]", "[1d]"].map(|range| (query, range))) {
        let asked = Asked::new(&query.replace("RANGE", range), &settings);
        let asked = Asked { steps: Steps { start_ns, end_ns, step_ns }, ..asked };
        assert_eq!(asked.check(&events, &file), events.len(), "{query}");
    }
    let bytes = Head::decode(&file, &DIGEST).unwrap().columns_range();
    assert!(
        bytes.end - bytes.start < 4_000 + 6 * events.len() as u64,
        "{bytes:?} for {} events",
        events.len()
    );
    let values = dictionary_values(&file);
    assert!(values.contains(&b"system:apiserver".to_vec()) && !values.contains(&b"Event".to_vec()));
}

#[test]
fn the_histogram_reads_no_wrapped_or_flawed_event() {
    let otlp = r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"a"},"attributes":[{"key":"level","value":{"stringValue":"x"}}]}]}]}]}"#;
    let pushed = r#"{"time":"2023-11-14T22:13:24.000000006Z","labels":{"level":"y"},"line":"a","metadata":{"detected_level":"z"}}"#;
    let events = [otlp, pushed, r#"{"log":"a","level":"x"}"#, r#"{"level":"#, "text"]
        .map(|line| sent("s", line.into()));
    for own in [json!({"line_field": "log"}), json!({"line_field": "body"}), json!({"time_field": "time"})] {
        let settings = table(json!({"s": own}));
        assert_eq!(
            Asked::new(HISTOGRAM, &settings).check(&events, &file_of(&settings, &events, 9)),
            events.len()
        );
    }
}

/// Whether a path was tried on the rest of such an event depended on the other paths of its stage.
#[test]
fn an_event_that_only_begins_like_a_push_counts_by_the_fields_beside_its_line() {
    let settings = table(json!({"s": {"line_field": "log", "columns": ["verb", "time"]}}));
    let events =
        [sent("s", r#"{"time":"2023-11-14T22:13:24.000000006Z","labels":{},"log":"a","verb":"x"}"#.into())];
    let asked = Asked::new("sum by (u) (count_over_time({stream=`s`} | json u=`verb` [3s]))", &settings);
    assert_eq!(asked.check(&events, &file_of(&settings, &events, 9)), 1);
}

#[test]
fn a_second_json_does_not_bring_back_a_dropped_field_of_the_envelope() {
    let settings = table(json!({"s": {"columns": ["labels.app"]}}));
    let events =
        [sent("s", r#"{"time":"2023-11-14T22:13:24.000000006Z","labels":{"app":"api"},"line":"{}"}"#.into())];
    let query = "sum by (labels_app) (count_over_time({stream=`s`} | json | drop labels_app | json [3s]))";
    Asked::new(query, &settings).check(&events, &file_of(&settings, &events, 9));
}

#[test]
fn a_field_with_too_many_values_is_left_out_only_in_that_zone_and_stream() {
    let settings = table(json!({"*": {"columns": ["verb"]}}));
    let event = |n: usize| {
        let verb = if n < 2_000 && !n.is_multiple_of(10) { n } else { 0 };
        sent(
            if !n.is_multiple_of(10) { "many" } else { "few" },
            format!(r#"{{"verb":"{verb:020}","pad":"{:989}"}}"#, ""),
        )
    };
    let (events, by_verb) = (Vec::from_iter((0..2_500).map(event)), |stream| {
        Asked::new(&format!("topk(2, {})", BY_VERB.replace(".+", stream)), &settings)
    });
    let (file, zone_events) =
        (file_of(&settings, &events, 4_096), (2_usize << 20).div_ceil(events[0].line.len()));
    assert_eq!(by_verb(".+").check(&events, &file), 2_500 - zone_events);
    assert_eq!(by_verb("few").check(&events, &file), 250);
    assert_eq!(Asked::new(HISTOGRAM, &settings).check(&events, &file), 2_500);
}

#[test]
fn thousands_of_streams_take_bounded_room_and_change_no_count() {
    let settings = table(json!({"*": {"columns": ["verb"]}}));
    let event = |n: usize| sent(&format!("s{}", n % 2_000), format!(r#"{{"verb":"{n:0100}"}}"#));
    let events: Vec<_> = (0..8_000).map(event).collect();
    let file = file_of(&settings, &events, 4_096);
    let bytes = Head::decode(&file, &DIGEST).unwrap().columns_range();
    assert!(bytes.end - bytes.start < (64 << 10) + 100 * STREAMS_MAX as u64, "{bytes:?}");
    let spared = |streams| Asked::new(&HISTOGRAM.replace(".+", streams), &settings).check(&events, &file);
    assert_eq!(["s7", "s1999", "s7|s1999"].map(spared), [4, 0, 0]);
    for streams in ["s7", "s255", "s2."] {
        Asked::new(&BY_VERB.replace(".+", streams), &settings).check(&events, &file);
    }
}

#[test]
fn an_event_that_may_pass_the_limits_of_a_query_is_read() {
    let settings = table(json!({"s": {"columns": ["verb"]}}));
    let lines = [1, 2_000, 30_000].map(|times| format!("{{{}}}", vec![r#""verb":1"#; times].join(",")));
    let events = lines.map(|line| sent("s", line));
    let file = file_of(&settings, &events, 9);
    assert_eq!([BY_VERB, HISTOGRAM].map(|query| Asked::new(query, &settings).check(&events, &file)), [1, 3]);
}

#[test]
fn streams_without_settings_have_no_columns() {
    let events = [sent("s", r#"{"level":"x"}"#.into())];
    let file = file_of(&table(json!({"other": {"columns": ["verb"]}, "s": {}})), &events, 9);
    assert!(
        file == file_of(&Arc::default(), &events, 9) && !Head::decode(&file, &DIGEST).unwrap().has_columns()
    );
}

proptest! {
    #[test]
    fn codes_are_read_as_they_were_written(values in 1..=u16::MAX, mut codes: Vec<u16>) {
        let (bits, mut bytes) = (code_bits(values.into()), Vec::new());
        codes.iter_mut().for_each(|code| *code %= values);
        numbers::put_codes(&mut bytes, &codes, bits);
        prop_assert_eq!(plain_codes(&bytes, bits.max(1) as usize, codes.len()), codes);
    }

    /// The hashes come from the head, so whoever forges that can choose these bytes.
    #[test]
    fn damaged_columns_are_noticed_and_never_panic(events in events(), changes in vec(any::<(prop::sample::Index, u8)>(), 1..4)) {
        let settings = table(json!({"*": {"time_field": "t", "columns": ["verb"]}}));
        let whole = file_of(&settings, &events, 9);
        let (head, mut file) = (Head::decode(&whole, &DIGEST).unwrap(), whole.clone());
        let columns = &mut file[head.columns_range().start as usize..];
        for (at, byte) in changes {
            columns[at.index(columns.len())] = byte;
        }
        let are_in = ColumnZone::are_in(&head.column_zones(&head.outline().unwrap()), columns);
        prop_assert_eq!([are_in, head.is_whole(&file)], [file == whole; 2]);
        drop(dictionary_values(&file));
        for query in [BY_VERB, "count_over_time({app!=`x`, stream=`s`} [3s])"] {
            Asked::new(query, &settings).count(&events, Some(&file[..]), true);
        }
    }
}

/// Every text in the dictionaries of a filter file. None of a file that is only a head.
fn dictionary_values(file: &[u8]) -> Vec<Vec<u8>> {
    let head = Head::decode_any(file);
    let zones = head.and_then(|head| Some(head.column_zones(&head.outline()?))).unwrap_or_default();
    let streams = zones.iter().filter_map(|zone| streams_of(zone.within(file, 0)?)).flat_map(|(all, _)| all);
    let columns =
        streams.filter_map(|(_, bytes)| StreamColumns::decode(bytes)).flat_map(|stream| stream.columns);
    let cells = columns.filter_map(Column::decode).flat_map(|column| column.values);
    cells.flat_map(cells::values_of).map(<[u8]>::to_vec).collect()
}

/// The slices of some positions and times for the stream `s`. An event has its stream and its second, or no readable time.
fn slices_of(events: &[(&str, Option<i64>)], positions: Range<u64>, times: Range<i64>) -> Option<Vec<Zone>> {
    let settings = table(json!({"*": {"time_field": "t"}}));
    let event = |(stream, second): &(&str, Option<i64>)| {
        sent(stream, json!({"t": second.map(|second| EPOCH + second)}).to_string())
    };
    let file = file_of(&settings, &Vec::from_iter(events.iter().map(event)), 500);
    let head = Head::decode(&file, &DIGEST).unwrap();
    let outline = head.outline().unwrap();
    let columns = head.column_zones(&outline)[0].within(&file, 0).unwrap();
    let zone = Zone { positions: Seq(positions.start)..Seq(positions.end), times, is_certain: false };
    outline.slices((&zone, columns), &["s".to_owned()], &settings)
}

proptest! {
    #![proptest_config(Config { cases: Config::default().cases / 8, ..Config::default() })]

    #[test]
    fn slices_have_each_wanted_event_and_no_wider_times(
        drawn in vec((select(vec!["s", "s", "other"]), 0..40_i64), 900),
        (start, end, since, until) in (0..400_u64, 400..900_u64, 0..60_i64, 60..140_i64),
    ) {
        let events = Vec::from_iter((0_i64..).zip(drawn).map(|(seq, (stream, late))| (stream, Some(seq / 10 + late))));
        let ns = |second: i64| (EPOCH + second) * SECOND_NS;
        let own = (0_u64..).zip(&events).filter(|(_, (stream, _))| *stream == "s");
        let own = Vec::from_iter(own.map(|(seq, (_, second))| (Seq(seq), ns(second.unwrap()))));
        let slices = slices_of(&events, start..end, ns(since)..ns(until)).unwrap();
        for (seq, time) in &own {
            let is_wanted = (start..end).contains(&seq.0) && (ns(since)..ns(until)).contains(time);
            let has_it = |slice: &&Zone| slice.positions.contains(seq) && slice.times.contains(time);
            prop_assert_eq!(slices.iter().filter(has_it).count(), usize::from(is_wanted));
        }
        for slice in &slices {
            let times = || own.iter().filter(|(seq, _)| slice.positions.contains(seq)).map(|(_, time)| *time);
            prop_assert!(times().min() <= Some(slice.times.start) && Some(slice.times.end - 1) <= times().max());
        }
    }
}

#[test]
fn only_an_unreadable_time_of_a_wanted_stream_prevents_slices() {
    let slices =
        |stream| slices_of(&[("s", Some(1)), (stream, None)], 0..2, 0..i64::MAX).map(|all| all.len());
    assert_eq!([slices("other"), slices("s")], [Some(1), None]);
}
