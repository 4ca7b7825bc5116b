//! A name that a column shows selects the same values in a filter, a group and a time field, or a warning names the one that does.

use std::{io::Read, sync::Arc};

use proptest::{
    collection::vec,
    prelude::*,
    sample::select,
    test_runner::{Config, TestRunner},
};
use serde_json::{Map, Value, json};

use super::{event, log, pushed, wrapped::is_found};
use crate::query::{Columns, Counter, LogQuery, Query, SettingsTable, Steps, TimeField, View, quote};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// A path finds nested fields only.
    OverlookFlatKeys,
    /// A filter that has found nothing gets no warning.
    StaySilent,
}

fn cell(query: &LogQuery, column: &str, stored: &[u8]) -> String {
    Columns::new(&[column], query).unwrap().cells(&event(stored), 0).unwrap().texts().collect()
}

fn groups(name: &str, settings: &Arc<SettingsTable>, stored: &[u8]) -> String {
    let query = Query::parse(&format!("sum by ({name}) (count_over_time({{}} | json [1s]))")).unwrap();
    let Query::Metric(query) = query.with_view(View::Line) else { panic!("{name}") };
    let steps = Steps { start_ns: 9, end_ns: 9, step_ns: 1 };
    let mut counter = Counter::new(&query.with_settings(settings), steps, 1 << 20).unwrap();
    counter.add(9, &event(stored)).unwrap();
    format!("{:?}", counter.finish().unwrap())
}

/// The name by which a filter finds the value that a column shows: its own, or that of an error or a warning.
fn filter_name(
    column: &str,
    value: &str,
    settings: &Arc<SettingsTable>,
    stored: &[u8],
    bug: Bug,
) -> Result<String, String> {
    let mut name = column.to_owned();
    for _ in 0..3 {
        let said = match LogQuery::parse(&format!("{{}} | json | {name}={}", quote(value))) {
            Err(error) => error.message().to_owned(),
            Ok(query) => {
                let query = query.with_view(View::Line).with_settings(settings);
                if is_found(&query, stored) {
                    return Ok(name);
                }
                let advisor = Query::Log(query).advisor(true).filter(|_| bug != Bug::StaySilent);
                let advisor = advisor.ok_or(format!("{name} finds nothing, without a warning"))?;
                let mut sample = advisor.sample();
                sample.add([event(stored)].into_iter());
                advisor.warnings(&sample).concat()
            }
        };
        name = said
            .rsplit(' ')
            .next()
            .filter(|name| !name.is_empty())
            .ok_or(format!("{name} finds nothing"))?
            .to_owned();
    }
    Err(format!("no advice on {column} leads to {value}"))
}

/// `value` is what the event's line has under the column's name.
fn check(
    column: &str,
    value: &str,
    settings: &Arc<SettingsTable>,
    stored: &[u8],
    bug: Bug,
) -> Result<(), String> {
    let all = log("").with_view(View::Line).with_settings(settings);
    let without_flat = String::from_utf8_lossy(stored).replace('.', "-");
    let shown =
        cell(&all, column, if bug == Bug::OverlookFlatKeys { without_flat.as_bytes() } else { stored });
    if shown != value {
        return Err(format!("the column {column} shows {shown:?} for {value:?}"));
    }
    let name = filter_name(column, value, settings, stored, bug)?;
    let groups = groups(&name, settings, stored);
    groups.contains(&format!("{value:?}")).then_some(()).ok_or(format!("{name} gives {groups} for {value:?}"))
}

/// A field's keys, and for each whether it is joined to the one before by a dot.
fn field() -> impl Strategy<Value = Vec<(&'static str, bool)>> {
    vec((select(vec!["user", "name", "type", "app", "stream", "at", "x-y", "@t"]), any::<bool>()), 1..4)
}

fn compare_generated(mut runner: TestRunner, bug: Bug) -> Result<(), String> {
    let outcome = runner.run(&(vec(field(), 1..5), 0..3), |(mut fields, wrapping)| {
        // No field lies within another, and none has another's name.
        fields.sort();
        fields.dedup_by_key(|keys| keys[0].0);
        let (mut line, mut columns) = (Map::new(), Vec::new());
        for (second, keys) in fields.iter().enumerate() {
            let value = format!("2026-03-01T09:00:0{second}Z");
            let mut spelled = keys
                .chunk_by(|_, (_, is_joined)| *is_joined)
                .map(|keys| Vec::from_iter(keys.iter().map(|key| key.0)).join("."));
            let first = spelled.next().unwrap();
            line.insert(
                first,
                Vec::from_iter(spelled).iter().rev().fold(json!(value), |inner, key| json!({ key: inner })),
            );
            columns.push((Vec::from_iter(keys.iter().map(|key| key.0)).join("."), value));
        }
        let (line, mut settings) = (Value::Object(line), json!({}));
        let stored = match wrapping {
            0 => line.to_string().into_bytes(),
            1 => pushed(line.to_string()),
            _ => {
                settings = json!({"audit": {"line_field": "data"}});
                json!({"type": "event", "user": {"name": "shipper"}, "data": line}).to_string().into_bytes()
            }
        };
        let settings = Arc::new(serde_json::from_value(settings).unwrap());
        // The column `stream` is the ledger's.
        for (column, value) in columns.iter().filter(|(column, _)| column != "stream") {
            check(column, value, &settings, &stored, bug).map_err(TestCaseError::fail)?;
            let mut time =
                TimeField::parse(&if wrapping == 2 { format!("data.{column}") } else { column.clone() })
                    .unwrap();
            prop_assert!(
                time.read(&stored, 0).is_some() && time.last_value() == *value,
                "the time field {}",
                column
            );
        }
        Ok(())
    });
    outcome.map_err(|error| error.to_string())
}

#[test]
fn a_columns_name_selects_its_values_in_generated_events() {
    let config = Config { failure_persistence: None, ..Config::default() };
    compare_generated(TestRunner::new(config), Bug::None).unwrap_or_else(|error| panic!("{error}"));
    for bug in [Bug::OverlookFlatKeys, Bug::StaySilent] {
        let config =
            Config { cases: 2_000, max_shrink_iters: 0, failure_persistence: None, ..Config::default() };
        let runner = TestRunner::new_with_rng(config, TestRunner::deterministic().new_rng());
        assert!(compare_generated(runner, bug).is_err(), "{bug:?}");
    }
}

#[test]
fn a_columns_name_selects_its_values_in_real_events_and_in_their_flat_form() {
    fn add_leaves(path: &str, value: &Value, leaves: &mut Map<String, Value>) {
        match value {
            Value::Object(members) => members
                .iter()
                .filter(|(key, _)| key.bytes().all(|byte| byte.is_ascii_alphanumeric()))
                .for_each(|(key, inner)| {
                    add_leaves(format!("{path}.{key}").trim_start_matches('.'), inner, leaves)
                }),
            Value::String(text) if !text.is_empty() => drop(leaves.insert(path.to_owned(), value.clone())),
            _ => {}
        }
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/js/test/kubernetes-audit.ndjson.gz");
    let mut text = String::new();
    flate2::read::GzDecoder::new(&std::fs::read(path).unwrap()[..]).read_to_string(&mut text).unwrap();
    let mut checked = 0;
    for line in text.lines().step_by(text.lines().count() / 10) {
        let mut leaves = Map::new();
        add_leaves("", &serde_json::from_str(line).unwrap(), &mut leaves);
        for stored in [line, &Value::Object(leaves.clone()).to_string()] {
            for (column, value) in &leaves {
                check(column, value.as_str().unwrap(), &Arc::default(), stored.as_bytes(), Bug::None)
                    .unwrap();
                checked += 1;
            }
        }
    }
    assert!(checked > 200, "{checked}");
}

#[test]
fn a_nested_field_wins_over_a_flat_key_in_either_order() {
    for (line, column, expected) in [
        (r#"{"a.b":"flat","a":{"b":"nested"}}"#, "a.b", "nested"),
        (r#"{"a":{"b":"nested"},"a.b":"flat"}"#, "a.b", "nested"),
        (r#"{"a":{"b":"nested"},"a.b":"flat"}"#, r#"["a.b"]"#, "flat"),
        (r#"{"a.b":"flat","a":{"b":null,"c":1}}"#, "a.b", "flat"),
        (r#"{"a.b":"first","a.b":"last","a.b":null}"#, "a.b", "last"),
        (r#"{"a":[{"b.c":1},{"b":{"c":2}}]}"#, "a[*].b.c", "1,2"),
        (r#"{"log":"{\"a.b\":1}"}"#, "log.a.b", "1"),
        (r#"{"a.b":1}"#, "a", ""),
        ("some text", "__line__", "some text"),
    ] {
        assert_eq!(cell(&log(""), column, line.as_bytes()), expected, "{column} of {line}");
        let by_path = log(&format!("| json v={} | v=~{}", quote(column), quote(&expected.replace(',', "|"))));
        assert!(column == "__line__" || is_found(&by_path, line.as_bytes()), "{column} of {line}");
    }
    let settings =
        Arc::new(serde_json::from_value(json!({"audit": {"line_field": "log.original"}})).unwrap());
    assert_eq!(cell(&log("").with_settings(&settings), "__line__", br#"{"log.original":"GET /"}"#), "GET /");
}

#[test]
fn a_hidden_field_is_named_also_beside_a_result() {
    let settings = Arc::new(serde_json::from_value(json!({"audit": {"line_field": "data"}})).unwrap());
    let warnings = |query: &str, stored: &str| {
        let query = match Query::parse(query).unwrap().with_view(View::Line) {
            Query::Log(log) => Query::Log(log.with_settings(&settings)),
            Query::Metric(metric) => Query::Metric(metric.with_settings(&settings)),
        };
        query.advisor(false).map_or_else(String::new, |advisor| {
            let mut sample = advisor.sample();
            sample.add([event(stored.as_bytes())].into_iter());
            advisor.warnings(&sample).concat()
        })
    };
    let stored = r#"{"type":"order","level":"info","data":{"type":"refund","level":"warn"}}"#;
    for (query, name) in [
        ("{} | json | type=~`order|refund`", "type"),
        ("sum by (type) (rate({} | json [1h]))", "type"),
        ("sum by (level) (rate({} | json [1h]))", "level"),
    ] {
        assert!(warnings(query, stored).ends_with(&format!("use {name}_extracted")), "{query}");
    }
    assert_eq!(warnings("{} | json | type=`order` type_extracted=`refund` or absent=`x`", stored), "");
    assert_eq!(warnings("{} | json | type=`order`", &stored.replace("refund", "order")), "");
}
