//! Decides a query's line filters for the rows of a table, so that a count behind them can take slim events.
//!
//! Each distinct value is searched once. That decides most rows, and the query's own matcher decides the rest on the decoded events.

use std::ops::Range;

use super::{Kind, Table, WHOLE};
use crate::query::{Event, LineTest, LineTests};

/// After this much work on one table, the matcher gives up. Only a scan can pause within a block.
const WORK_MAX: u64 = 10_000_000;

/// What the columns say of a filter's text in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Found {
    No,
    /// An escape may hide the text, or the text may lie across columns.
    Perhaps,
    Yes,
}

/// Leaves `passes` true only for rows that pass all line filters. None if the table is malformed, or that takes too much work.
pub(super) fn filter(
    table: &Table<'_>,
    tests: &mut LineTests,
    wanted: &[(&str, Range<u32>)],
    passes: &mut [bool],
) -> Option<()> {
    let is_stored_line = tests.sees_stored_line(table.columns.iter().any(|column| column.is_pushed));
    let mut is_undecided = vec![false; table.rows()];
    for test in &tests.filters {
        let found = find_in_rows(table, test, is_stored_line)?;
        for ((passes, is_undecided), found) in passes.iter_mut().zip(&mut is_undecided).zip(found) {
            *is_undecided |= found == Found::Perhaps;
            *passes &= found != if test.is_negated { Found::Yes } else { Found::No };
        }
    }
    if !passes.iter().zip(&is_undecided).any(|(passes, is_undecided)| *passes && *is_undecided) {
        return Some(());
    }
    let (block, work_max) = (table.decode()?, tests.matcher.work() + WORK_MAX);
    let events = table.events(&block)?;
    for (stream, rows) in wanted {
        for row in rows.start as usize..rows.end as usize {
            if passes[row] && is_undecided[row] {
                (tests.matcher.work() <= work_max).then_some(())?;
                passes[row] =
                    tests.matcher.matches(&Event { stream, seq: 0, sender: b"", line: events[row] }).ok()?;
            }
        }
    }
    Some(())
}

fn find_in_rows(table: &Table<'_>, test: &LineTest, is_stored_line: bool) -> Option<Vec<Found>> {
    let judge = |text: &[u8]| {
        if is_stored_line && test.is_in(text) { Found::Yes } else { Found::Perhaps }
    };
    let of_prefixes =
        table.columns.iter().map(|column| test.literal.find(column.prefix).map(|_| judge(column.prefix)));
    let of_prefixes = Vec::from_iter(of_prefixes.map(|found| found.unwrap_or(Found::No)));
    let of_shapes =
        table.shapes().map(|shape| shape.iter().map(|column| of_prefixes[usize::from(*column)]).max());
    let of_shapes = Vec::from_iter(of_shapes.map(|found| found.unwrap_or(Found::No)));
    let mut found = Vec::from_iter(table.shape_of.iter().map(|shape| of_shapes[usize::from(*shape)]));

    // For each column with a hit, what is found in each of its rows.
    let mut hits = vec![Vec::new().into_iter(); table.columns.len()];
    let is_open = found.iter().any(|found| *found != Found::Yes);
    for (number, column) in table.columns.iter().enumerate().skip(WHOLE.into()) {
        if !is_open || column.kind != Kind::Value {
            continue;
        }
        let Some(first) = test.literal.find(table.text(number)?) else { continue };
        let (text, places) = table.values(number)?;
        let (mut of_values, mut next) = (vec![Found::No; places.len()], Some(first));
        while let Some(at) = next {
            let code = places.partition_point(|place| place.end < at);
            let Some(place) = places.get(code) else { break };
            // A whole event may be a push.
            let may_differ = number == usize::from(WHOLE) && !test.sees_stored_push;
            of_values[code] = if may_differ { Found::Perhaps } else { judge(&text[place.clone()]) };
            next = test.literal.find(&text[place.end + 1..]).map(|offset| place.end + 1 + offset);
        }
        let codes = table.codes(number)?;
        hits[number] = Vec::from_iter(codes.into_iter().map(|code| of_values[usize::from(code)])).into_iter();
    }
    let has_hits = |column: &&u16| hits[usize::from(**column)].len() > 0;
    let of_shapes = Vec::from_iter(table.shapes().map(|shape| Vec::from_iter(shape.iter().filter(has_hits))));
    for (found, shape) in found.iter_mut().zip(&table.shape_of) {
        for column in &of_shapes[usize::from(*shape)] {
            *found = hits[usize::from(**column)].next()?.max(*found);
        }
    }
    Some(found)
}
