//! A value that a query cannot read as a number is never left out in silence.

use super::{event, log};
use crate::query::{Counter, Event, Query, Steps};

#[test]
fn only_an_event_that_might_match_is_reported() {
    for (stages, amount, expected) in [
        ("amount>500", " 950.00 ", (true, false)),
        ("amount>500", "12,400.00", (false, true)),
        ("amount!=500", "n/a", (false, true)),
        ("amount>1s", "250", (false, true)),
        ("amount>500", " - ", (false, false)),
        ("amount>500", "", (false, false)),
        ("amount>500 or user=`ann`", "n/a", (true, false)),
        ("amount>500 or user=`bob`", "n/a", (false, true)),
        ("amount>500 and user=`bob`", "n/a", (false, false)),
        ("amount>500 | user=`bob`", "n/a", (false, false)),
        ("amount>500 | user=`ann`", "n/a", (false, true)),
    ] {
        let (mut matcher, line) =
            (log(&format!("| logfmt | {stages}")).matcher(), format!("user=ann amount={amount:?}"));
        let found = (matcher.matches(&event(line.as_bytes())).unwrap(), matcher.take_unreadable().is_some());
        assert_eq!(found, expected, "{stages} of {amount:?}");
    }
}

#[test]
fn a_sum_shows_the_first_value_that_it_has_skipped() {
    let Ok(Query::Metric(query)) =
        Query::parse("sum(sum_over_time({stream=`audit`} | logfmt | unwrap a [1s]))")
    else {
        panic!()
    };
    let mut counter = Counter::new(&query, Steps { start_ns: 5, end_ns: 5, step_ns: 0 }, usize::MAX).unwrap();
    for (seq, time_ns, line) in
        [(4, 5, "a=x"), (3, 5, "a=12,400.00"), (2, 5, "a=950"), (1, 5, "a=-"), (0, 6, "a=late")]
    {
        counter.add(time_ns, &Event { seq, ..event(line.as_bytes()) }).unwrap();
    }
    assert!(counter.unreadable().unwrap().warning().contains(r#"position 3 has a="12,400.00""#));
}
