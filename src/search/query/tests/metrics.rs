//! Functions and operators of metric queries, by example.

use types::error::Result;

use super::{event, shown};
use crate::query::{Counter, MetricQuery, Query, Series, Steps};

/// Each line is at the nanosecond of its index.
pub fn evaluate(query: &MetricQuery, steps: Steps, lines: &[&str]) -> Result<Vec<Series>> {
    let parts = query.parts().into_iter().map(|part| {
        let mut counter = Counter::new(part, steps, 1 << 20)?;
        (0..).zip(lines).try_for_each(|(time, line)| counter.add(time, &event(line.as_bytes())))?;
        counter.finish()
    });
    query.combine(&mut parts.collect::<Result<Vec<_>>>()?.into_iter(), steps, 1 << 20)
}

/// `LOG` stands for all events with their fields, and `USERS` for their count by `u`.
fn result(query: &str, start_ns: i64) -> Result<String> {
    let query = query
        .replace("USERS", "sum by (u) (count_over_time(LOG [1s]))")
        .replace("LOG", "{} | logfmt | drop stream");
    let Query::Metric(query) = Query::parse(&query)? else { panic!("{query}") };
    let all = evaluate(
        &query,
        Steps { start_ns, end_ns: 4, step_ns: 1 },
        &["u=a n=1", "u=a n=2", "u=b n=4", "u=a n=9", "u=b n=1m"],
    )?;
    let values =
        |series: &Series| series.samples.iter().map(|(_, value)| format!(" {value}")).collect::<String>();
    Ok(all
        .iter()
        .map(|series| format!("{{{}}}{}", shown(&series.labels), values(series)))
        .collect::<Vec<_>>()
        .join(" "))
}

#[test]
fn instant_queries_have_these_results() {
    for (query, expected) in [
        ("sum_over_time(LOG | unwrap n | __error__=`` [1s])", "{u=a} 12 {u=b} 4"),
        ("avg_over_time(LOG | unwrap n [1s]) by ()", "{} 4"),
        ("max(min_over_time(LOG | unwrap n [1s]))", "{} 4"),
        ("quantile_over_time(0.75, LOG | unwrap n [1s])", "{u=a} 5.5 {u=b} 4"),
        ("first_over_time(LOG | unwrap n [4ns])", "{u=a} 2 {u=b} 4"),
        ("sum(last_over_time(LOG | unwrap n [1s]))", "{} 13"),
        ("sum by (sender) (rate(LOG [1s]) * 3600)", "{sender=ann} 18000"),
        ("sum by (sender) (sum without (n) (rate(LOG [1s])) > 2)", "{sender=ann} 3"),
        ("sum by (sender) (rate(LOG [1s]) + rate(LOG [1s]))", "{sender=ann} 10"),
        ("topk by (sender) (1, rate({} [1s]))", "{sender=ann stream=audit} 5"),
        ("rate({} [1s]) / on (sender) rate({} [1s])", "{sender=ann} 1"),
        ("sum by (sender) (sum by (u) (rate(LOG [1s])))", "{} 5"),
        ("absent_over_time({stream=`stderr`} [1s])", "{stream=stderr} 1"),
        ("rate(LOG | unwrap duration(n) [2s])", "{u=b} 30"),
        ("sum without (n) (count_over_time(LOG [2ns] offset 3ns))", "{u=a} 2"),
        ("sum(bytes_over_time(LOG | line_format `{{.u}}` [1s]))", "{} 5"),
        ("absent_over_time({stream=`audit`, app=`x`} [1s])", "{app=x stream=audit} 1"),
        ("absent_over_time(LOG [1s])", ""),
        ("avg(USERS)", "{} 2.5"),
        ("bottomk(1, USERS)", "{u=b} 2"),
        ("sort(USERS)", "{u=b} 2 {u=a} 3"),
        ("topk by (u) (1, count_over_time(LOG [1s]))", "{n=1 u=a} 1 {n=1m u=b} 1"),
        ("1 + 2 * USERS ^ 2 - -1", "{u=a} 20 {u=b} 10"),
        ("2 < USERS", "{u=a} 3"),
        ("USERS > bool 2", "{u=a} 1 {u=b} 0"),
        ("sum_over_time(LOG | unwrap n [1s]) / USERS", "{u=a} 4 {u=b} 2"),
        ("USERS unless USERS > 2", "{u=b} 2"),
        ("sum(USERS and USERS > 2)", "{} 3"),
        ("USERS > 9 or vector(0)", "{} 0"),
        ("USERS > 2 or on () vector(0)", "{u=a} 3"),
        ("vector(1) / 0", "{} NaN"),
    ] {
        assert_eq!(result(query, 4).as_deref(), Ok(expected), "{query}");
    }
    assert!(result("USERS / on () USERS", 4).unwrap_err().message().contains("several series"));
}

#[test]
fn windows_slide_and_gaps_are_filled() {
    assert_eq!(result("min(min_over_time(LOG | unwrap n [2ns]))", 0).unwrap(), "{} 1 1 2 4 9");
    assert_eq!(result("sum(count_over_time(LOG | u=`b` [1ns])) or vector(0)", 0).unwrap(), "{} 0 0 1 0 1");
}
