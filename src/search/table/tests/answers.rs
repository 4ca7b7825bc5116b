//! A query gets from a table what it gets from the events: the same counts, warnings and times, and no match is ruled out.

use std::sync::Arc;

use proptest::prelude::*;

use super::{events::Dice, lines, open, records, stored, stored_as};
use crate::{
    query::{Clock, Counter, Event, MetricQuery, Query, SettingsTable, Steps, View},
    table::{Kind, RowTimes, Sieve, SlimCount, Table},
};

const NAMES: [&str; 24] = [
    "a",
    "a",
    "b",
    "a_b",
    "a_a",
    "b_a",
    "a_b_a",
    "a_extracted",
    "_1",
    "a_1",
    "_",
    "__a",
    "k7",
    "app",
    "id",
    "level",
    "line",
    "line_a",
    "log",
    "time",
    "labels_app",
    "metadata_a",
    "stream_extracted",
    "service_name",
];
const PATHS: [&str; 14] = [
    "a", "b", "a.b", "a.a", "b.a.b", "1", "a.1", "a[1].a", "b[*]", "line.a", "line", "log.a", "labels", "[0]",
];
const SELECTORS: [&str; 6] = [
    "stream=~`.+`",
    "stream=~`.+`",
    "stream=~`.+`",
    "app=`x`",
    "stream=`s`, a!=`y`",
    "service_name=~`x|un.*`",
];
const LITERALS: [&str; 12] =
    ["x", "x y", "7", " 7", "\":7", "say \"x\"", "a/b", "\"k7\": ", "n", "line", "\\\"", "é"];

/// What queries and settings are made of.
struct Words {
    names: &'static [&'static str],
    paths: &'static [&'static str],
    selectors: &'static [&'static str],
    line_fields: &'static [&'static str],
    time_fields: &'static [&'static str],
}

const OF_ANY_EVENTS: Words = Words {
    names: &NAMES,
    paths: &PATHS,
    selectors: &SELECTORS,
    line_fields: &["", "", "log", "a", "a.b", "body"],
    time_fields: &["at", "time", "a.at", "log.a"],
};

const OF_RECORDS: Words = Words {
    names: &[
        "a",
        "a",
        "b",
        "a_b",
        "a_extracted",
        "_1",
        "body",
        "body_a",
        "body_a_b",
        "service_name",
        "service_name_extracted",
        "k8s_pod_name",
        "k8s_pod_name_extracted",
        "event_name",
        "severity_text",
        "severity_number",
        "span_id",
        "scope_name",
    ],
    paths: &[
        "a",
        "a.b",
        "a[1]",
        "body",
        "body.a",
        "service.name",
        "span_id",
        "[0].schemaUrl",
        "resourceLogs[0].resource",
        "resourceLogs[*].scopeLogs[0].logRecords[0].attributes[1].key",
    ],
    selectors: &[
        "stream=~`.+`",
        "stream=~`.+`",
        "stream=~`.+`",
        "stream=`s`, k8s_pod_name!=`x`",
        "service_name=~`x|un.*`",
    ],
    line_fields: &["body", "body", "body", "body", "", "", "a", "resourceLogs"],
    time_fields: &[
        "timeUnixNano",
        "observed_time_unix_nano",
        "at",
        "body.at",
        "a[0].timeUnixNano",
        "resourceLogs[0].scopeLogs[0].logRecords[0].timeUnixNano",
    ],
};

fn stage(dice: &Dice, words: &Words) -> String {
    let name = dice.pick(words.names);
    match dice.below(19) {
        0..4 => "| json".into(),
        4..6 => format!("| json {name}=`{}`", dice.pick(words.paths)),
        6..9 => format!("| {name}{}`{}`", dice.pick(&["=", "=", "!=", "=~"]), dice.pick(&LITERALS)),
        9 => format!("| {name}=~`.+` or {}>7", dice.pick(words.names)),
        10 => format!("| {name}<=7"),
        // A line filter `!=` right behind the name would be read as a condition.
        11 => format!("| {} {name} | z=``", dice.pick(&["drop", "keep"])),
        12 => format!("| label_format z={name} | z!=``"),
        13 => dice
            .pick(&["| __error__=``", "| __error__!=``", "| seq>3", "| detected_level=`warn`", "| logfmt"])
            .into(),
        14 => format!(
            "| label_format {name}=`{{{{.{}}}}}{}`",
            dice.pick(words.names),
            dice.pick(&["", "-{{.b}}"])
        ),
        15 | 16 => {
            let (text, next) =
                (["", "a=", "{{__line__}}"], ["| json", "| logfmt", "| unpack", "!= `x`", "| z=``"]);
            format!("| line_format `{}{{{{.{name}}}}}` {}", dice.pick(&text), dice.pick(&next))
        }
        _ => format!("{} `{}`", dice.pick(&["|=", "|=", "!=", "|~ `(?i)X` or"]), dice.pick(&LITERALS)),
    }
}

fn draw(dice: &Dice, words: &Words) -> (String, MetricQuery, Clock) {
    let stages = Vec::from_iter((0..dice.below(4)).map(|_| stage(dice, words))).join(" ");
    let log = format!("{{{}}} {} {stages}", dice.pick(words.selectors), dice.pick(&["| json", "| json", ""]));
    let by = format!(
        "{}, {}",
        dice.pick(words.names),
        dice.pick(&["stream", "__error__", "level, detected_level"])
    );
    let text = match dice.below(8) {
        0 | 1 => format!("sum by ({by}) (sum_over_time({log} | unwrap {} [1h]))", dice.pick(words.names)),
        _ => format!("sum by ({by}) (count_over_time({log} [1h]))"),
    };
    let (line, time) = (dice.pick(words.line_fields), dice.pick(words.time_fields));
    let settings =
        serde_json::json!({"s": {"line_field": (!line.is_empty()).then_some(line), "time_field": time}});
    let settings: Arc<SettingsTable> = Arc::new(serde_json::from_value(settings).unwrap());
    let view = dice.pick(&[View::Line, View::Line, View::Stored]);
    let Ok(Query::Metric(query)) = Query::parse(&text).map(|it| it.with_view(view)) else { panic!("{text}") };
    (format!("{text} {view:?} {line} {time}"), query.with_settings(&settings), Clock::new(settings))
}

fn counter(query: &MetricQuery) -> Counter {
    Counter::new(query, Steps { start_ns: 9, end_ns: 9, step_ns: 1 }, 1 << 30).unwrap()
}

const fn at_5() -> RowTimes<'static> {
    RowTimes { common_ns: Some(5), clock: None, arrival_ms: 0 }
}

fn event(row: usize, line: &[u8]) -> Event<'_> {
    Event { stream: if row < 20 { "s" } else { "t" }, seq: row as u64, sender: b"", line }
}

/// The first difference, for some queries; or else how many rows were counted without some part of their record.
pub fn compare(table: &Table<'_>, events: &[Vec<u8>], seed: u64) -> Result<usize, String> {
    let (dice, mut slim_records) = (Dice::new(!seed), 0);
    let has_records = table.columns.iter().any(|column| column.kind == Kind::OpenList);
    for number in 0..if has_records { 16 } else { 8 } {
        let (text, query, clock) = draw(&dice, if number < 8 { &OF_ANY_EVENTS } else { &OF_RECORDS });
        slim_records += compare_matches(table, events, &query)
            .and_then(|()| compare_times(table, events, &query, clock))
            .and_then(|()| compare_counts(table, events, &query))
            .map_err(|difference| format!("{text}: {difference}"))?;
    }
    Ok(slim_records)
}

fn compare_matches(table: &Table<'_>, events: &[Vec<u8>], query: &MetricQuery) -> Result<(), String> {
    let (mut matcher, rows) = (query.log().unwrap().matcher(), events.len().min(table.rows()) as u32);
    let wanted = [("s", 0..rows.min(20)), ("t", rows.min(20)..rows)];
    let passes = Sieve::new(&matcher).may_match(table, &wanted, false).ok_or("malformed")?;
    for (row, (line, passes)) in events.iter().zip(passes).enumerate() {
        if !passes && (matcher.matches(&event(row, line)) != Ok(false) || matcher.take_unreadable().is_some())
        {
            return Err(format!("{} is ruled out", line.escape_ascii()));
        }
    }
    Ok(())
}

fn compare_counts(table: &Table<'_>, events: &[Vec<u8>], query: &MetricQuery) -> Result<usize, String> {
    let (mut of_events, mut of_table, mut slim_records) = (counter(query), counter(query), 0);
    let Some(seen) = of_table.seen().filter(|seen| table.suits(seen)) else { return Ok(0) };
    let (matcher, rows) = (of_table.matcher().unwrap(), events.len().min(table.rows()) as u32);
    let mut sieve = Sieve::new(matcher);
    if !sieve.decides_lines() {
        return Ok(0);
    }
    matcher.skip_line_filters(true);
    let passes = sieve
        .may_match(table, &[("s", 0..rows.min(20)), ("t", rows.min(20)..rows)], true)
        .ok_or("malformed")?;
    let slim = table.slim(&seen).ok_or("malformed")?;
    let mut count = SlimCount::new(&slim);
    for (row, line) in events.iter().enumerate().take(table.rows()) {
        let (whole, at) = (event(row, line), row as u32);
        of_events.add(5, &whole).unwrap();
        let has = |text: &[u8], key: &str| memchr::memmem::find(text, key.as_bytes()).is_some();
        let slim = count.line(at);
        slim_records += usize::from(
            passes[row] && has(line, "spanId") && has(slim, "logRecords") && !has(slim, "spanId"),
        );
        if passes[row]
            && (of_table.is_by_row()
                || count.add(&mut of_table, at_5(), (whole.stream, whole.seq), at..at + 1) == Ok(0))
        {
            of_table.add(5, &event(row, count.line(at))).unwrap();
        }
    }
    let [expected, found] =
        [of_events, of_table].map(|it| format!("{:?} {:?}", it.unreadable().cloned(), it.finish()));
    if expected == found { Ok(slim_records) } else { Err(format!("{found}\nis not {expected}")) }
}

fn compare_times(
    table: &Table<'_>,
    events: &[Vec<u8>],
    query: &MetricQuery,
    mut clock: Clock,
) -> Result<(), String> {
    let seen = counter(query).seen().filter(|seen| table.suits(seen));
    let Some(seen) = seen.and_then(|seen| seen.with_time_of(&clock, "s")) else {
        return Ok(());
    };
    let slim = table.slim(&seen).ok_or("malformed")?;
    let mut count = SlimCount::new(&slim);
    for (row, line) in events.iter().enumerate().take(table.rows()) {
        let mut time = |line| (clock.time_ns(&event(0, line), 5), clock.last_unreadable(0));
        if time(line) != time(count.line(row as u32)) {
            return Err(format!("{} has another time", line.escape_ascii()));
        }
    }
    Ok(())
}

proptest! {
    #[test]
    fn a_table_gives_the_answers_of_its_events(seed: u64, is_of_records: bool) {
        let events = super::draw(seed, is_of_records);
        if let Some(stored) = stored(&events) {
            let verdict = compare(&open(&stored, &events).unwrap(), &events, seed);
            prop_assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), String::from_utf8_lossy(&events.join(&b'\n')));
        }
    }
}

#[test]
fn the_comparisons_count_slim_records_unless_a_table_has_them_uncut() {
    let slim_records = |cuts_records| {
        let of_seed = |seed| {
            let events = records::draw(seed);
            let stored = stored_as(&events, cuts_records)?;
            Some(compare(&open(&stored, &events).unwrap(), &events, seed).unwrap())
        };
        (0..30).filter_map(of_seed).filter(|rows| *rows > 0).count()
    };
    let blocks = [true, false].map(slim_records);
    assert!(blocks[0] > 10 && blocks[1] == 0, "{blocks:?}");
}

#[test]
fn a_count_of_records_reads_only_its_own_attributes_and_members_of_the_body() {
    let record = |n: usize| {
        let pair =
            |key: &str, value: usize| format!(r#"{{"key":"{key}","value":{{"stringValue":"v{value}"}}}}"#);
        let resource = [pair("service.name", n % 2), pair("k8s.pod.name", n % 10)].join(",");
        let attributes = [pair("user", n), pair("http.route", n % 5)].join(",");
        let body = match n % 2 {
            0 => format!(r#"{{"stringValue":"{{\"id\":{n},\"verb\":{}}}"}}"#, n % 3),
            _ => format!(r#"{{"kvlistValue":{{"values":[{},{}]}}}}"#, pair("id", n), pair("verb", n % 3)),
        };
        let record = format!(r#"{{"timeUnixNano":"{n}","body":{body},"attributes":[{attributes}]}}"#);
        format!(r#"{{"resourceLogs":[{{"resource":{{"attributes":[{resource}]}},"scopeLogs":[{{"logRecords":[{record}]}}]}}]}}"#).into_bytes()
    };
    let events = Vec::from_iter((0..120).map(record));
    let settings: Arc<SettingsTable> =
        Arc::new(serde_json::from_str(r#"{"s":{"line_field":"body"}}"#).unwrap());
    let groups = |cuts_records| {
        let stored = stored_as(&events, cuts_records).unwrap();
        let table = open(&stored, &events).unwrap();
        assert_eq!(table.has_uncut_records(), !cuts_records);
        [("verb", "| json"), ("service_name", ""), ("k8s_pod_name", ""), ("http_route", "")].map(
            |(by, stages)| {
                let query = metric(&format!("sum by ({by}) (count_over_time({{stream=`s`}} {stages} [1h]))"));
                table
                    .slim(&counter(&query.with_settings(&settings)).seen().unwrap().without_holes())
                    .unwrap()
                    .groups
            },
        )
    };
    assert_eq!([true, false].map(groups), [[6, 2, 10, 5], [120; 4]]);
}

pub fn metric(text: &str) -> MetricQuery {
    let Ok(Query::Metric(query)) = Query::parse(text).map(|it| it.with_view(View::Line)) else {
        panic!("{text}")
    };
    query
}

/// How many distinct slim events a count reads.
pub fn groups(table: &Table<'_>, query: &str) -> usize {
    table.slim(&counter(&metric(query)).seen().unwrap().without_holes()).unwrap().groups
}

#[test]
fn label_sets_that_a_count_cannot_see_make_no_groups() {
    let push = |n: usize| {
        let (time, labels) =
            ("2020-03-01T09:00:00.000000007Z", format!(r#""app":"a{}","pod":"p{n}""#, n % 2));
        format!(r#"{{"time":"{time}","labels":{{{labels}}},"line":"{{\"verb\":\"get\"}}"}}"#).into_bytes()
    };
    let events = Vec::from_iter((0..100).map(push));
    let stored = stored(&events).unwrap();
    let table = open(&stored, &events).unwrap();
    let by = |name, selector| {
        groups(&table, &format!("sum by ({name}) (count_over_time({{{selector}}} | json [1h]))"))
    };
    let all = "stream=`s`";
    assert_eq!(
        [by("verb", all), by("app", all), by("verb", "app=~`.+`"), by("service_name", all)],
        [1, 2, 2, 100]
    );
}

#[test]
fn a_slim_event_has_only_what_the_query_can_see() {
    const TIME: &str = r#"{"time":"2000-01-01T00:00:00.000000000Z","labels":{}"#;
    let push = r#"{"time":"2020-03-01T09:00:00.000000007Z","labels":{"app":"x"},"line":"{\"id\":1,\"k7\":2}","metadata":{"t":"3"}}"#;
    for (event, by, stages, slim) in [
        (r#"{"k0":0,"k7":1,"k70":2,"k7_":3}"#, "k7", "| json", r#"{ "k7":1}"#.to_owned()),
        (r#"{"a":{"b":1},"a.b":2,"a_c":3,"b":4}"#, "a_b", "| json", r#"{ "a":{"b":1},"a.b":2}"#.to_owned()),
        (r#"{"a":"{\"b\":1,\"c\":2}","d":3}"#, "x", "| json x=`a.c`", r#"{ "a":"{\"c\":2}"}"#.to_owned()),
        (r#"{"a":1}"#, "b", "| json", "{ }".to_owned()),
        (push, "k7", "| json", format!(r#"{TIME},"line":"{{\"k7\":2}}","metadata":{{}}}}"#)),
        (push, "x", "| logfmt", format!(r#"{TIME},"line":"{{\"id\":1,\"k7\":2}}","metadata":{{}}}}"#)),
        (r#"{"a":1,"b":2}"#, "x", "| json | label_format x=`{{.b}}`", r#"{ "b":2}"#.to_owned()),
        (push, "t", "", format!(r#"{TIME},"line":"","metadata":{{"t":"3"}}}}"#)),
    ] {
        let (events, query) =
            (lines(event), metric(&format!("sum by ({by}) (count_over_time({{a=``}} {stages} [1h]))")));
        let stored = stored(&events).unwrap();
        let table = open(&stored, &events).unwrap();
        let rows = table.slim(&counter(&query).seen().unwrap()).unwrap();
        assert_eq!(String::from_utf8_lossy(SlimCount::new(&rows).line(0)), slim);
    }
}

#[test]
fn a_count_and_a_fragment_in_one_field_read_no_other_column() {
    let event = |n: u64| {
        format!(
            r#"{{"id":"{:x}","verb":"v{}","uri":"/{n:0100}"}}"#,
            n * 0x1234_5678_9abc_def1 % (1 << 60),
            n % 3
        )
    };
    let events = Vec::from_iter(
        (1..14).cycle().zip(0..900).map(|(n, row)| event(n).replace("/0", &format!("/{row}")).into_bytes()),
    );
    let stored = stored(&events).unwrap();
    let table = open(&stored, &events).unwrap();
    let mut counter = counter(&metric("sum by (verb) (count_over_time({stream=`s`} | json [1h]))"));
    let slim = table.slim(&counter.seen().unwrap()).unwrap();
    assert_eq!((slim.groups, table.decompressed_bytes()), (1, 0));
    assert_eq!(SlimCount::new(&slim).add(&mut counter, at_5(), ("s", 0), 0..900), Ok(900));

    let passing = |stages: &str| {
        let matcher =
            metric(&format!("count_over_time({{stream=`s`}} {stages} [1h])")).log().unwrap().matcher();
        let passes = Sieve::new(&matcher).may_match(&table, &[("s", 0..13)], false).unwrap();
        passes.iter().filter(|passes| **passes).count()
    };
    assert_eq!((passing("|= `0000` | json | id=~`.*0000.*`"), passing("| json | verb=`v1`")), (0, 5));
    assert!(table.decompressed_bytes() < 1_000);
    assert_eq!((passing("|= `0000`"), passing("|= `zzz`")), (13, 0));
}
