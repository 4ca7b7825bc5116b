//! A query gets from a table what it gets from the events: the same counts, warnings and times, and no match is ruled out.

use std::sync::Arc;

use proptest::prelude::*;

use super::{
    events::{self, Dice},
    lines, open, stored,
};
use crate::{
    query::{Clock, Counter, Event, MetricQuery, Query, SettingsTable, Steps, View},
    table::{Sieve, SlimCount, Table},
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

fn stage(dice: &Dice) -> String {
    let name = dice.pick(&NAMES);
    match dice.below(16) {
        0..4 => "| json".into(),
        4..6 => format!("| json {name}=`{}`", dice.pick(&PATHS)),
        6..9 => format!("| {name}{}`{}`", dice.pick(&["=", "=", "!=", "=~"]), dice.pick(&LITERALS)),
        9 => format!("| {name}=~`.+` or {}>7", dice.pick(&NAMES)),
        10 => format!("| {name}<=7"),
        // A line filter `!=` right behind the name would be read as a condition.
        11 => format!("| {} {name} | z=``", dice.pick(&["drop", "keep"])),
        12 => format!("| label_format z={name} | z!=``"),
        13 => dice
            .pick(&["| __error__=``", "| __error__!=``", "| seq>3", "| detected_level=`warn`", "| logfmt"])
            .into(),
        _ => format!("{} `{}`", dice.pick(&["|=", "|=", "!=", "|~ `(?i)X` or"]), dice.pick(&LITERALS)),
    }
}

fn draw(dice: &Dice) -> (String, MetricQuery, Clock) {
    let stages = Vec::from_iter((0..dice.below(4)).map(|_| stage(dice))).join(" ");
    let log = format!("{{{}}} {} {stages}", dice.pick(&SELECTORS), dice.pick(&["| json", "| json", ""]));
    let by =
        format!("{}, {}", dice.pick(&NAMES), dice.pick(&["stream", "__error__", "level, detected_level"]));
    let text = match dice.below(8) {
        0 => format!("sum by ({by}) (sum_over_time({log} | unwrap {} [1h]))", dice.pick(&NAMES)),
        _ => format!("sum by ({by}) (count_over_time({log} [1h]))"),
    };
    let (line, time) =
        (dice.pick(&["", "", "log", "a", "a.b", "body"]), dice.pick(&["at", "time", "a.at", "log.a"]));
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

fn event(row: usize, line: &[u8]) -> Event<'_> {
    Event { stream: if row < 20 { "s" } else { "t" }, seq: row as u64, sender: b"", line }
}

/// The first difference, for some queries.
pub fn compare(table: &Table<'_>, events: &[Vec<u8>], seed: u64) -> Result<(), String> {
    let dice = Dice::new(!seed);
    (0..8).try_for_each(|_| {
        let (text, query, clock) = draw(&dice);
        compare_matches(table, events, &query)
            .and_then(|()| compare_counts(table, events, &query))
            .and_then(|()| compare_times(table, events, &query, clock))
            .map_err(|difference| format!("{text}: {difference}"))
    })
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

fn compare_counts(table: &Table<'_>, events: &[Vec<u8>], query: &MetricQuery) -> Result<(), String> {
    let (mut of_events, mut of_table) = (counter(query), counter(query));
    let Some(seen) = of_table.seen() else { return Ok(()) };
    let (matcher, rows) = (of_table.matcher().unwrap(), events.len().min(table.rows()) as u32);
    let mut sieve = Sieve::new(matcher);
    if !sieve.decides_lines() {
        return Ok(());
    }
    matcher.skip_line_filters(true);
    let passes = sieve
        .may_match(table, &[("s", 0..rows.min(20)), ("t", rows.min(20)..rows)], true)
        .ok_or("malformed")?;
    let mut count = SlimCount::new(table.slim(&seen).ok_or("malformed")?);
    for (row, line) in events.iter().enumerate().take(table.rows()) {
        let (whole, at) = (event(row, line), row as u32);
        of_events.add(5, &whole).unwrap();
        match of_table.is_by_row() {
            _ if !passes[row] => {}
            true => of_table.add(5, &event(row, count.line(at))).unwrap(),
            false => drop(count.add(&mut of_table, 5, (whole.stream, whole.seq), at..at + 1).unwrap()),
        }
    }
    let [expected, found] =
        [of_events, of_table].map(|it| format!("{:?} {:?}", it.unreadable().cloned(), it.finish()));
    if expected == found { Ok(()) } else { Err(format!("{found}\nis not {expected}")) }
}

fn compare_times(
    table: &Table<'_>,
    events: &[Vec<u8>],
    query: &MetricQuery,
    mut clock: Clock,
) -> Result<(), String> {
    let Some(seen) = counter(query).seen().and_then(|seen| seen.with_time_of(&clock, "s")) else {
        return Ok(());
    };
    let mut count = SlimCount::new(table.slim(&seen).ok_or("malformed")?);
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
    fn a_table_gives_the_answers_of_its_events(seed: u64) {
        let events = events::draw(seed);
        if let Some(stored) = stored(&events) {
            let verdict = compare(&open(&stored, &events).unwrap(), &events, seed);
            prop_assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), String::from_utf8_lossy(&events.join(&b'\n')));
        }
    }
}

fn metric(text: &str) -> MetricQuery {
    let Ok(Query::Metric(query)) = Query::parse(text).map(|it| it.with_view(View::Line)) else {
        panic!("{text}")
    };
    query
}

/// How many distinct slim events a count reads.
pub fn groups(table: &Table<'_>, query: &str) -> usize {
    table.slim(&counter(&metric(query)).seen().unwrap()).unwrap().groups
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
        (push, "t", "", format!(r#"{TIME},"line":"","metadata":{{"t":"3"}}}}"#)),
    ] {
        let (events, query) =
            (lines(event), metric(&format!("sum by ({by}) (count_over_time({{a=``}} {stages} [1h]))")));
        let stored = stored(&events).unwrap();
        let table = open(&stored, &events).unwrap();
        let mut count = SlimCount::new(table.slim(&counter(&query).seen().unwrap()).unwrap());
        assert_eq!(String::from_utf8_lossy(count.line(0)), slim);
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
    assert_eq!((slim.groups, table.decompressed_bytes()), (3, 0));
    assert_eq!(SlimCount::new(slim).add(&mut counter, 5, ("s", 0), 0..900), Ok(900));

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
