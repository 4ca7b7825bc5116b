//! The rows that are cut from a table, against those of its events.

use proptest::prelude::*;

use super::{
    block_of,
    events::{self, Dice},
    lines, open, records, stored,
};
use crate::query::{Columns, Event, LogQuery, Selector};

const COLUMNS: [&str; 24] = [
    "a",
    "a",
    "b",
    "a_b",
    "a.b",
    "a.a",
    "a.a.b",
    "b.a_b",
    "log.a",
    "a[0]",
    "a[1].a",
    r#"["a.b"]"#,
    "_1",
    "é",
    "k7",
    "app",
    "line",
    "time",
    "stream_extracted",
    "service_name",
    "__error__",
    "seq",
    "sender",
    "arrived",
];

pub fn columns(names: &[&str]) -> Columns {
    Columns::new(names, &LogQuery::new(Selector::all())).unwrap().into_rows(None)
}

/// Checks all rows, and says how many were cut from columns.
fn cut_rows(events: &[Vec<u8>], names: &[&str]) -> usize {
    let Some(stored) = stored(events) else { return 0 };
    let mut columns = columns(names);
    let table = open(&stored, events).unwrap();
    let cut = columns.can_cut_rows("s").then(|| table.cut_rows(&mut columns, "s", Some));
    let Some((block, rows)) = cut.flatten() else { return 0 };
    assert!(block == block_of(events) && table.cut_rows(&mut columns, "s", |_| None::<()>).is_none());
    for (row, line) in (0..).zip(events) {
        let (event, mut cut) = (Event { stream: "s", seq: u64::from(row), sender: b"ann", line }, Vec::new());
        rows.write(row, &mut columns, (&event, 5), &mut cut).unwrap();
        let expected = columns.cells(&event, 5).unwrap().into_json();
        assert_eq!(
            str::from_utf8(&cut).unwrap(),
            str::from_utf8(&expected).unwrap(),
            "{names:?} of {}",
            line.escape_ascii()
        );
    }
    let cut = (0..events.len() as u32).filter(|row| rows.is_cut(*row)).count();
    assert!(cut == 0 || table.has_plain_events());
    cut
}

fn cut_drawn_rows(seed: u64) -> usize {
    let dice = Dice::new(!seed);
    let events = if dice.below(8) == 0 { records::draw(seed) } else { events::draw(seed) };
    cut_rows(&events, &Vec::from_iter((0..=dice.below(3)).map(|_| dice.pick(&COLUMNS))))
}

proptest! {
    #[test]
    fn a_cut_row_is_that_of_its_event(seed: u64) {
        cut_drawn_rows(seed);
    }

    /// Duplicate, flat and escaped keys meet in one value far more often here than in the drawn events.
    #[test]
    fn a_path_into_an_unopened_object_finds_what_its_event_has(seed: u64) {
        fn object(dice: &Dice, depth: usize) -> String {
            let member = |_| {
                let key = dice.pick(&["a", "a", "b", "b", "ab", "a.b", "b.a", r"\u0061", "c"]);
                let value = match dice.below(3 * depth + 2) {
                    0 => object(dice, depth + 1),
                    _ => dice.pick(&events::SCALARS).replace('x', "a"),
                };
                format!("\"{key}\"{}{value}", dice.pick(&[":", ":", " : "]))
            };
            format!("{{{}}}", Vec::from_iter((0..dice.below(4)).map(member)).join(dice.pick(&[",", " , "])))
        }
        let dice = Dice::new(seed);
        // A small first value keeps the column unopened.
        let values = ["{}".to_owned()].into_iter().chain((0..40).map(|_| object(&dice, 0)));
        let events = Vec::from_iter(values.map(|value| format!(r#"{{"o":{value}}}"#).into_bytes()));
        prop_assert_eq!(cut_rows(&events, &["o.a", "o.b", "o.a.b", "o.b.a", "o.a.a.b", "o.a[0]"]), events.len());
    }
}

#[test]
fn the_drawn_rows_are_often_cut() {
    assert!((0..40).filter(|seed| cut_drawn_rows(*seed) > 0).count() >= 10);
}

#[test]
fn only_a_row_with_a_rival_a_duplicate_key_or_a_flaw_is_read_from_its_event() {
    let large = format!(r#"{{"e":{{"pad":"{}","user":{{"name":"\ud83d"}}}},"n":1}}"#, "p".repeat(300));
    for (line, name, is_cut) in [
        (r#"{"user":{"name":"ann"},"userAgent":"x"}"#, "user.name", true),
        (r#"{"user":"ann","user_id":7}"#, "user_id", true),
        (r#"{"b":1}"#, "a", true),
        (&large, "e.user.name", true),
        (&large, "e", false),
        (r#"{"user":{"id":7},"user_id":null}"#, "user_id", false),
        (r#"{"user":{},"user.name":"ann"}"#, "user.name", false),
        (r#"{"a":1,"a":2}"#, "a", false),
        (r#"{"a":{"b":"{\"c\":1}"}}"#, "a.b.c", true),
        (r#"{"a":{"b":"{\"c\":1"}}"#, "a.b.c", false),
    ] {
        assert_eq!(cut_rows(&lines(&format!("{line}\n{line}")), &[name]), 2 * usize::from(is_cut), "{line}");
    }
}
