//! Metric queries: the model counts each window anew.

use std::collections::BTreeMap;

use proptest::{collection::vec, prelude::*, sample::select};
use types::error::Result;

use super::{
    event,
    model::{self, Labels, Model},
    shown,
};
use crate::query::{Counter, Event, Query, SERIES_MAX, STEPS_MAX, Series, Steps};

fn counter(query: &str, [start_ns, end_ns, step_ns]: [i64; 3], memory_max: usize) -> Result<Counter> {
    let Query::Metric(metric) = Query::parse(query)? else { panic!("{query} is a log query") };
    Counter::new(&metric, Steps { start_ns, end_ns, step_ns }, memory_max)
}

/// Counts the lines `n=0`, `n=1`, …, each at the time of its number.
fn count_numbers(query: &str, steps: [i64; 3], count: usize, memory_max: usize) -> Result<Vec<Series>> {
    let mut counter = counter(query, steps, memory_max)?;
    for number in 0..count {
        counter.add(number as i64, &event(format!("n={number}").as_bytes()))?;
    }
    counter.finish()
}

#[derive(Clone, Debug)]
enum Operation {
    Group(&'static str, Vec<&'static str>),
    Top(usize),
    Above(u8),
}

impl Operation {
    fn around(&self, inner: &str) -> String {
        match self {
            Self::Group(name, by) => format!("{name} by ({}) ({inner})", by.join(",")),
            Self::Top(count) => format!("topk({count}, {inner})"),
            Self::Above(bound) => format!("{inner} > {bound}"),
        }
    }

    fn apply(&self, mut vector: Vec<(Labels, f64)>) -> Vec<(Labels, f64)> {
        match self {
            Self::Group(name, by) => {
                let mut groups = BTreeMap::new();
                for (mut labels, value) in vector {
                    labels.retain(|label, _| by.contains(&label.as_str()));
                    *groups.entry(labels).or_default() += if *name == "sum" { value } else { 1.0 };
                }
                return groups.into_iter().collect();
            }
            Self::Top(count) => {
                vector.sort_by(|a, b| b.1.total_cmp(&a.1).then(a.0.cmp(&b.0)));
                vector.truncate(*count);
            }
            Self::Above(bound) => vector.retain(|(_, value)| *value > f64::from(*bound)),
        }
        vector
    }
}

fn operation() -> impl Strategy<Value = Operation> {
    let by = prop_oneof![model::names(), Just(Vec::new())];
    prop_oneof![
        3 => (select(&["sum", "sum", "count"][..]), by).prop_map(|(name, by)| Operation::Group(name, by)),
        1 => (1..4_usize).prop_map(Operation::Top),
        1 => (0..3_u8).prop_map(Operation::Above),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn samples_are_the_models(
        stages in model::stages(),
        function in select(&["count_over_time", "bytes_over_time"][..]),
        operations in vec(operation(), 0..3),
        (range, start, span, step) in (1..30_i64, -5..15_i64, 0..30_i64, 1..9_i64),
        events in vec((-10..40_i64, select(&["a", "b", "other"][..]), model::line()), 0..24),
    ) {
        let inner = format!("{function}({{stream!=\"other\"}} {} [{range}ns])", model::text_of(&stages));
        let query = operations.iter().fold(inner, |inner, operation| operation.around(&inner));
        let mut counter = counter(&query, [start, start + span, step], 1 << 20).unwrap();
        let (mut model, mut matching) = (Model::new(&stages), Vec::new());
        for (seq, (time, stream, line)) in (0..).zip(&events) {
            let event = Event { stream, seq, sender: b"ann", line: line.as_bytes() };
            // The counter gets no more than it asks for.
            let interval = counter.edges().iter().rposition(|edge| edge <= time);
            if !counter.needs_lines() {
                counter.add_count(interval.map_or(*time, |at| counter.edges()[at]), stream, 1).unwrap();
            } else if interval.is_some_and(|interval| counter.is_wanted(interval)) {
                counter.add(*time, &Event { sender: if counter.uses_sender() { b"ann" } else { b"" }, ..event }).unwrap();
            }
            if let Some(mut labels) = model.run(&event).filter(|_| *stream != "other") {
                let by = operations.iter().find_map(|operation| if let Operation::Group(_, by) = operation { Some(&by[..]) } else { None }).unwrap_or_default();
                labels.retain(|name, _| name != "seq" && name != "sender" || by.contains(&name.as_str()));
                matching.push((*time, labels, if function == "count_over_time" { 1.0 } else { line.len() as f64 }));
            }
        }
        let mut expected = BTreeMap::<Labels, Vec<_>>::new();
        for now in (start..=start + span).step_by(step as usize) {
            let mut vector = BTreeMap::new();
            for (_, labels, value) in matching.iter().filter(|(time, ..)| now - range < *time && *time <= now) {
                *vector.entry(labels.clone()).or_default() += value;
            }
            for (labels, value) in operations.iter().fold(Vec::from_iter(vector), |vector, next| next.apply(vector)) {
                expected.entry(labels).or_default().push((now, value));
            }
        }
        let expected = expected.into_iter().map(|(labels, samples)| Series { labels: Vec::from_iter(labels), samples });
        prop_assert_eq!(counter.finish().unwrap(), Vec::from_iter(expected), "{}", query);
    }

    #[test]
    fn first_and_last_go_by_time_and_position_in_any_order_of_events(
        events in vec((0..12_i64, 0..2_u8), 0..24)
            .prop_flat_map(|events| Just(Vec::from_iter((0_u64..).zip(events))).prop_shuffle()),
        (range, step) in (1..9_i64, 1..5_i64),
        function in select(&["first", "last"][..]),
    ) {
        let query = format!("{function}_over_time({{}} | logfmt | unwrap n [{range}ns]) by (u)");
        let mut counter = counter(&query, [0, 12, step], 1 << 20).unwrap();
        for &(seq, (time, user)) in &events {
            counter.add(time, &Event { seq, ..event(format!("u={user} n={seq} other={seq}").as_bytes()) }).unwrap();
        }
        let sample = |user, now: i64| {
            let inside = events.iter().filter(|(_, (time, own))| *own == user && now - range < *time && *time <= now);
            let places = inside.map(|(seq, (time, _))| (time, *seq));
            Some((now, if function == "first" { places.min() } else { places.max() }?.1 as f64))
        };
        let expected = (0..2).map(|user| Series {
            labels: vec![("u".to_owned(), user.to_string())],
            samples: (0..=12).step_by(step as usize).filter_map(|now| sample(user, now)).collect(),
        });
        prop_assert_eq!(counter.finish().unwrap(), Vec::from_iter(expected.filter(|series| !series.samples.is_empty())));
    }
}

#[test]
fn a_rate_is_per_second_and_a_constant_has_every_step() {
    let rate = count_numbers("rate({}[2s])", [9, 9, 0], 5, 1 << 20).unwrap();
    assert_eq!((shown(&rate[0].labels).as_str(), &rate[0].samples), ("stream=audit", &vec![(9, 2.5)]));
    let health = match Query::parse("vector(1)+vector(1)").unwrap() {
        Query::Metric(sum) => {
            super::metrics::evaluate(&sum, Steps { start_ns: 0, end_ns: 5, step_ns: 4 }, &["n=0"]).unwrap()
        }
        Query::Log(_) => panic!("a sum is a metric query"),
    };
    assert_eq!(health, [Series { labels: Vec::new(), samples: vec![(0, 2.0), (4, 2.0)] }]);
}

#[test]
fn lines_are_read_only_where_they_matter() {
    for (query, needs_lines) in [
        ("sum by (level, detected_level) (count_over_time({} |= `` | drop __error__[1m]))", false),
        ("sum by (stream) (rate({} | json | stream!=`a` [1m]))", false),
        ("count_over_time({} | logfmt | keep stream [1m])", false),
        ("count_over_time({} | json [1m])", true),
        ("sum(count_over_time({} | json | __error__=`` [1m]))", true),
        ("sum by (sender) (count_over_time({}[1m]))", true),
        ("bytes_over_time({}[1m])", true),
    ] {
        assert_eq!(counter(query, [0, 0, 0], 0).unwrap().needs_lines(), needs_lines, "{query}");
    }
}

#[test]
fn a_result_is_whole_or_refused() {
    let refusal = |query, steps, count, memory| {
        count_numbers(query, steps, count, memory).unwrap_err().message().to_owned()
    };
    let (by_number, instant) = ("sum by (n) (count_over_time({} | logfmt [1h]))", [1 << 30, 1 << 30, 0]);
    assert_eq!(count_numbers(by_number, instant, SERIES_MAX, 1 << 30).unwrap().len(), SERIES_MAX);
    assert!(refusal(by_number, instant, SERIES_MAX + 1, 1 << 30).contains("more than 10000 series"));
    let compared = format!("{by_number} > 0");
    assert!(refusal(&compared, instant, SERIES_MAX + 1, 1 << 30).contains("more than 10000 series"));
    let distinct = count_numbers(&format!("count({by_number})"), instant, SERIES_MAX + 1, 1 << 30).unwrap();
    assert_eq!(distinct[0].samples[0].1, 10_001.0);

    assert!(refusal(by_number, instant, 1_000, 50_000).contains("too much memory"));
    assert!(refusal(by_number, [0, STEPS_MAX, 1], 10, 50_000).contains("too much memory"));
    assert!(refusal(by_number, [0, STEPS_MAX + 1, 1], 0, 0).contains("larger step"));
    assert!(refusal(by_number, [i64::MIN, i64::MAX, 1], 0, 0).contains("larger step"));
    assert!(refusal(by_number, [0, 1, 0], 0, 0).contains("step must be"));
    assert!(refusal(by_number, [1, 0, 1], 0, 0).contains("before start"));
    assert_eq!(
        count_numbers("rate({}[290y])", [-i64::MAX, i64::MAX, i64::MAX], 1, 1 << 20).unwrap().len(),
        1
    );
}

/// With a cell for each event and window, this would take 60 million of them.
#[test]
fn an_event_is_stored_once_however_many_windows_cover_it() {
    let series = count_numbers("count_over_time({}[1h])", [0, STEPS_MAX, 1], 11_000, 2 << 20).unwrap();
    assert_eq!((series[0].samples[0], series[0].samples[11_000]), ((0, 1.0), (11_000, 11_000.0)));
}
