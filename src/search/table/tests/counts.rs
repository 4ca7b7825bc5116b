//! A count by the codes of columns gives what a scan of the events gives: the same bits, warnings and refusals.

use std::sync::Arc;

use proptest::prelude::*;

use super::{
    answers::metric,
    events::{Dice, quoted},
    open, stored,
};
use crate::{
    query::{Clock, Counter, Event, MetricQuery, SettingsTable, Steps},
    table::{RowTimes, SlimCount},
};

/// 2020-03-01T09:00:00Z.
const START_NS: i64 = 1_583_053_200 * SECOND_NS;
const SECOND_NS: i64 = 1_000_000_000;

/// What a parser, a filter or a probe could mistake.
const ODD_VALUES: [&str; 24] = [
    "null",
    "true",
    "0",
    "-0.0",
    "1e400",
    "18446744073709551617",
    r#""""#,
    r#""0""#,
    r#""-""#,
    r#""7 ""#,
    r#"" 7""#,
    r#""null""#,
    r#""12ms""#,
    r#""é""#,
    r#""\u00731""#,
    r#""s1,s2""#,
    r#""{\"b\":3}""#,
    r#"{"b":4}"#,
    "[1,2]",
    r#""1970-01-02T00:00:00Z""#,
    r#""0001-01-01T00:00:00.000000000Z""#,
    r#""0001-01-01T00:00:00.000000001Z""#,
    r#""0001-01-02T00:00:00.000000000Z""#,
    r#""\u0030001-01-01T00:00:00.000000001Z""#,
];

const FIELDS: [&str; 6] = ["at", "service", "user", "took", "status", "a"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Wrapping {
    None,
    Push,
    Docker,
    OtlpText,
    OtlpMap,
}

const WRAPPINGS: [Wrapping; 5] =
    [Wrapping::None, Wrapping::Push, Wrapping::Docker, Wrapping::OtlpText, Wrapping::OtlpMap];

/// One value in `oddity` is odd or missing.
fn event(dice: &Dice, wrapping: Wrapping, row: usize, oddity: usize) -> Vec<u8> {
    let (second, nanos) = (row / 4 + dice.below(3), dice.below(3) * 1_000_000);
    let time = format!("2020-03-01T09:00:{second:02}.{nanos:09}Z");
    let usual = [
        quoted(&time),
        format!(r#""s{}""#, dice.below(3)),
        format!(r#""u{}""#, dice.below(1_000)),
        format!("{}.{}", dice.below(90), dice.below(1_000)),
        dice.pick(&["200", "200", "404", "500", r#""503""#]).to_owned(),
        dice.below(9).to_string(),
    ];
    let members = FIELDS.into_iter().zip(usual).filter_map(|(key, usual)| match dice.below(oddity) {
        0 => (dice.below(4) > 0).then(|| (key, dice.pick(&ODD_VALUES).to_owned())),
        _ => Some((key, usual)),
    });
    let members = Vec::from_iter(members);
    let join = |write: &dyn Fn(&str, &str) -> String| {
        Vec::from_iter(members.iter().map(|(key, value)| write(key, value))).join(",")
    };
    let pair = |key: &str, value: &str| {
        let kind = if key == "took" {
            "doubleValue"
        } else if key == "status" {
            "intValue"
        } else {
            "stringValue"
        };
        format!(r#"{{"key":"{key}","value":{{"{kind}":{value}}}}}"#)
    };
    let (line, service) =
        (format!("{{{}}}", join(&|key, value| format!(r#""{key}":{value}"#))), dice.below(2));
    let record = |body: String| {
        let ns = if dice.below(oddity) == 0 { 0 } else { START_NS + second as i64 * SECOND_NS };
        let attributes = pair("service.name", &format!(r#""s{}""#, dice.below(2)));
        let record = format!(
            r#"{{"timeUnixNano":"{ns}","observedTimeUnixNano":"{START_NS}","severityNumber":{},"body":{body},"attributes":[{attributes}]}}"#,
            dice.pick(&["0", "9", r#""SEVERITY_NUMBER_WARN""#])
        );
        let resource = pair("service.name", &format!(r#""s{service}""#));
        format!(
            r#"{{"resourceLogs":[{{"resource":{{"attributes":[{resource}]}},"scopeLogs":[{{"logRecords":[{record}]}}]}}]}}"#
        )
    };
    let event = match wrapping {
        Wrapping::None => line,
        Wrapping::Push => {
            let (line, id) = (quoted(&line), dice.below(5));
            format!(
                r#"{{"time":"{time}","labels":{{"app":"s{service}"}},"line":{line},"metadata":{{"id":"{id}"}}}}"#
            )
        }
        Wrapping::Docker => {
            format!(r#"{{"log":{},"id":{},"time":"{time}"}}"#, quoted(&(line + "\n")), dice.below(5))
        }
        Wrapping::OtlpText => record(format!(r#"{{"stringValue":{}}}"#, quoted(&line))),
        Wrapping::OtlpMap => record(format!(r#"{{"kvlistValue":{{"values":[{}]}}}}"#, join(&pair))),
    };
    event.into_bytes()
}

const TEMPLATES: [&str; 5] = [
    "| label_format z=`{{.service}}-{{.status}}`",
    "| label_format a=`{{.z}}{{.a}}`",
    "| line_format `{{.service}} {{.status}}` != `s1 2`",
    "| line_format `z={{.a}} id={{.service_name}}` | logfmt",
    "| line_format `{{.a}}` | json z=`b`",
];

fn draw_query(dice: &Dice) -> String {
    const NAMES: [&str; 12] = [
        "service",
        "service",
        "user",
        "status",
        "a",
        "z",
        "id",
        "app",
        "service_name",
        "service_name_extracted",
        "severity_number",
        "log",
    ];
    let stage = |_| match dice.below(12) {
        0 | 1 => format!("| {}>={}", dice.pick(&["status", "took", "a"]), dice.pick(&["5", "404"])),
        2 => "| took>20 and (status=500 or service!=`s1`)".to_owned(),
        3 => format!("| a<3 or {}=~`.*[12]` or status>404", dice.pick(&NAMES)),
        4 | 5 => {
            format!("| {}{}`{}`", dice.pick(&NAMES), dice.pick(&["=", "!="]), dice.pick(&["s1", "", "7"]))
        }
        6 => format!("| json z=`{}`", dice.pick(&["a", "a.b", "took", "line", "resourceLogs[0].scopeLogs"])),
        7 => {
            format!("| label_format {}={}", dice.pick(&["z", "a"]), dice.pick(&["service", "took", "status"]))
        }
        8 => format!("| drop {} | __error__=``", dice.pick(&NAMES)),
        9 => dice.pick(&TEMPLATES).to_owned(),
        _ => String::new(),
    };
    let stages = Vec::from_iter((0..dice.below(4)).map(stage)).join(" ");
    let (log, range) = (format!("{{stream=~`.+`}} | json {stages}"), dice.pick(&["[5s]", "[10s]", "[25s]"]));
    let by = Vec::from_iter((0..dice.below(3)).map(|_| dice.pick(&NAMES))).join(", ");
    let unwrapped =
        format!("{log} | unwrap {} {range}", dice.pick(&["took", "took", "a", "z", "duration(a)"]));
    match dice.below(8) {
        0 | 1 => format!("sum by ({by}) (count_over_time({log} {range}))"),
        2 => format!("topk(2, sum by ({by}) (rate({log} {range})))"),
        3 => format!("sum by ({by}) (sum_over_time({unwrapped}))"),
        4 => format!("quantile_over_time(0.9, {unwrapped}) by ({by})"),
        _ => {
            format!("{}_over_time({unwrapped}) by ({by})", dice.pick(&["avg", "avg", "max", "first", "last"]))
        }
    }
}

fn settings(wrapping: Wrapping, has_inner_time: bool) -> Arc<SettingsTable> {
    let (line, time) = match wrapping {
        Wrapping::None => (None, ["at", "at"]),
        Wrapping::Push => (None, ["time", "at"]),
        Wrapping::Docker => (Some("log"), ["time", "log.at"]),
        Wrapping::OtlpText | Wrapping::OtlpMap => (Some("body"), ["timeUnixNano", "body.at"]),
    };
    let settings =
        serde_json::json!({"*": {"line_field": line, "time_field": time[usize::from(has_inner_time)]}});
    Arc::new(serde_json::from_value(settings).unwrap())
}

/// A count, whose rows 50 to 79 are of another stream.
struct Count {
    counter: Counter,
    clock: Clock,
    without_time: Vec<u64>,
    /// The time of all rows, where a filter has told that they lie within one step.
    common_ns: Option<i64>,
}

fn stream_of(row: usize) -> (&'static str, usize) {
    match row {
        0..50 => ("s", 50),
        50..80 => ("t", 80),
        _ => ("s", usize::MAX),
    }
}

impl Count {
    fn new(
        query: &MetricQuery,
        settings: &Arc<SettingsTable>,
        (memory_max, common_ns): (usize, Option<i64>),
    ) -> Self {
        let steps = Steps {
            start_ns: START_NS + 10 * SECOND_NS,
            end_ns: START_NS + 30 * SECOND_NS,
            step_ns: 10 * SECOND_NS,
        };
        let counter = Counter::new(query, steps, memory_max).unwrap();
        Self { counter, clock: Clock::new(Arc::clone(settings)), without_time: Vec::new(), common_ns }
    }

    /// As a scan does.
    fn take(&mut self, row: usize, line: &[u8]) -> types::error::Result<()> {
        let (event, arrival_ns) = (
            Event { stream: stream_of(row).0, seq: row as u64, sender: b"", line },
            START_NS + 7 * SECOND_NS,
        );
        if let Some(time_ns) = self.common_ns {
            return self.counter.add(time_ns, &event);
        }
        let time = self.clock.time_ns(&event, arrival_ns);
        if time.is_err() && self.counter.matcher().unwrap().matches(&event)? {
            self.without_time.push(event.seq);
        }
        self.counter.add(time.unwrap_or(arrival_ns), &event)
    }

    fn answer(self, added: types::error::Result<()>) -> String {
        let Self { counter, without_time, .. } = self;
        format!(
            "{:?}",
            added.map(|()| (
                without_time,
                counter.unreadable().cloned(),
                counter.memory_bytes(),
                counter.finish()
            ))
        )
    }
}

/// The answers of a scan and of the table, and the rows that were counted by their codes.
fn answers(
    events: &[Vec<u8>],
    query: &str,
    settings: &Arc<SettingsTable>,
    (memory_max, common_ns): (usize, Option<i64>),
) -> ([String; 2], usize) {
    let query = metric(query).with_settings(settings);
    let [mut scanned, mut coded] = [(); 2].map(|()| Count::new(&query, settings, (memory_max, common_ns)));
    let added = events.iter().enumerate().try_for_each(|(row, line)| scanned.take(row, line));
    let expected = scanned.answer(added);

    let Some(stored) = stored(events) else { return ([expected.clone(), expected], 0) };
    let (table, seen) = (open(&stored, events).unwrap(), coded.counter.seen().unwrap());
    let slim = table.slim(&seen.with_time_of(&coded.clock, "s").unwrap()).unwrap();
    let (mut count, mut row, mut by_codes) = (SlimCount::new(&slim), 0, 0);
    let mut add_all = || -> types::error::Result<()> {
        while row < events.len() {
            let (stream, end) = stream_of(row);
            let times = RowTimes { common_ns, clock: Some(&mut coded.clock), arrival_ms: 0 };
            let rows = row as u32..end.min(events.len()) as u32;
            let done = count.add(&mut coded.counter, times, (stream, row as u64), rows)? as usize;
            if done == 0 {
                coded.take(row, count.line(row as u32))?;
            }
            (row, by_codes) = (row + done.max(1), by_codes + done);
        }
        Ok(())
    };
    let added = add_all();
    ([expected, coded.answer(added)], by_codes)
}

const ROWS: usize = 120;

/// Compares some queries, and gives the share of rows that were counted by their codes.
fn compare(seed: u64, wrapping: Wrapping) -> f64 {
    const QUERIES: usize = 6;
    let dice = Dice::new(seed);
    let (oddity, settings) = (dice.pick(&[6, 30, 1_000]), settings(wrapping, dice.below(3) == 0));
    let events = Vec::from_iter((0..ROWS).map(|row| event(&dice, wrapping, row, oddity)));
    let mut all_by_codes = 0;
    for _ in 0..QUERIES {
        let (query, memory_max) = (draw_query(&dice), dice.pick(&[3_000, 1 << 30, 1 << 30, 1 << 30]));
        let common_ns = dice.pick(&[None, Some(START_NS + 8 * SECOND_NS)]);
        let ([expected, found], by_codes) = answers(&events, &query, &settings, (memory_max, common_ns));
        assert_eq!(found, expected, "seed {seed}, {wrapping:?}: {query}");
        all_by_codes += by_codes;
    }
    all_by_codes as f64 / (ROWS * QUERIES) as f64
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / 4, ..ProptestConfig::default() })]

    #[test]
    fn codes_give_the_answer_of_a_scan(seed: u64, wrapping in prop::sample::select(&WRAPPINGS[..])) {
        compare(seed, wrapping);
    }

    #[test]
    fn slim_pushes_give_a_parser_of_text_the_answer_of_a_scan(seed: u64, is_json: bool) {
        let dice = Dice::new(seed);
        let push = |row: usize| {
            let json = String::from_utf8(event(&dice, Wrapping::Push, row, 30)).unwrap();
            let text = || json.replace(r#"{\""#, "").replace(r#",\""#, " ").replace(r#"\":"#, "=");
            if is_json { json.clone() } else { text() }.into_bytes()
        };
        let stages = dice.pick(&[
            "| logfmt",
            "| logfmt | took>20",
            "| regexp `service\\W+(?P<app>\\w+)`",
            "| pattern `<_>status<status>a<_>`",
            "| decolorize | json",
            "| label_format service=`{{.id}}{{__line__}}`",
        ]);
        let by = dice.pick(&["service, status", "app, app_extracted", "id, service_name, __error__"]);
        let query = format!("sum by ({by}) (count_over_time({{stream=~`.+`}} {stages} [10s]))");
        let (events, settings) = (Vec::from_iter((0..ROWS).map(push)), settings(Wrapping::Push, false));
        let ([expected, found], _) = answers(&events, &query, &settings, (1 << 30, None));
        prop_assert_eq!(found, expected, "{}", query);
    }
}

#[test]
fn the_comparisons_count_most_rows_by_their_codes() {
    for wrapping in WRAPPINGS {
        let share = (0..10).map(|seed| compare(seed, wrapping)).sum::<f64>() / 10.0;
        assert!(share > 0.4, "{wrapping:?}: {share}");
    }
}

#[test]
fn the_panels_of_a_dashboard_parse_no_row() {
    for wrapping in WRAPPINGS {
        let (dice, settings) = (Dice::new(1), settings(wrapping, false));
        let events = Vec::from_iter((0..ROWS).map(|row| event(&dice, wrapping, row, 1 << 30)));
        for query in [
            "avg_over_time({stream=`s`} | json | unwrap took [10s]) by (service)",
            "quantile_over_time(0.99, {stream=`s`} | json | unwrap took [10s]) by ()",
            "topk(5, sum by (user) (count_over_time({stream=`s`} | json [30s])))",
            "sum by (service) (rate({stream=`s`} | json | status>=500 or took>80 | user!=`u1` [10s]))",
            "avg_over_time({stream=`s`} | json | label_format z=`in {{.service}}` | unwrap took [10s]) by (z)",
            "sum by (user) (rate({stream=`s`} | json | line_format `in {{.service}}` != `s1` [10s]))",
        ] {
            let ([expected, found], by_codes) = answers(&events, query, &settings, (1 << 30, None));
            assert!(expected.contains("samples"), "{expected}");
            assert_eq!((found, by_codes), (expected, ROWS), "{wrapping:?}: {query}");
        }
    }
}

/// A single probe would take the first field for the marker of the second.
#[test]
fn a_value_that_spells_a_marker_stays_itself() {
    let event = |n: usize| {
        format!(r#"{{"a":"\u0030001-01-01T00:00:00.000000000Z","b":"x{n}","at":"2020-03-01T09:00:09Z"}}"#)
    };
    let events = Vec::from_iter((0..9).map(|n| event(n).into_bytes()));
    let query = "sum by (a, b) (count_over_time({stream=`s`} | json [10s]))";
    let ([expected, found], _) = answers(&events, query, &settings(Wrapping::None, false), (1 << 30, None));
    assert!(found == expected && found.contains("0001-01-01"), "{found}");
}
