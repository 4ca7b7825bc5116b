//! Explains which holds stand in the way of `scribe erase --query`, and how to go on.

use proof::retention::covers;
use serde_json::Value as Json;

use crate::retention::text;

/// How a query was typed. Advice keeps the form, because plain text finds more than a filter on a field.
#[derive(Clone, Copy)]
pub(super) enum Form {
    Text,
    Stages,
    Selector,
}

/// The refusal, if a hold in retention's `status` covers any of the `streams` that have matches.
pub(super) fn refusal(status: &Json, streams: &[&str], form: Form) -> Option<String> {
    let is_held_by = |hold: &Json, stream: &str| covers(hold["streams"].as_str().unwrap_or_default(), stream);
    let holds: Vec<&Json> = [&status["policy"]["holds"], &status["released_holds"]]
        .into_iter()
        .filter_map(Json::as_array)
        .flatten()
        .filter(|hold| streams.iter().any(|stream| is_held_by(hold, stream)))
        .collect();
    let names = names_of(holds.iter().copied());
    let (the_holds, cover) = match names.len() {
        0 => return None,
        1 => ("the hold", "covers"),
        _ => ("the holds", "cover"),
    };
    let unreleased = names_of(holds.iter().copied().filter(|hold| hold["until"].is_null()));
    let mut advice = match holds.iter().filter_map(|hold| hold["until"].as_str()).max() {
        None => format!("release {the_holds} and wait for the notice period to end"),
        Some(until) if unreleased.is_empty() => {
            format!("wait until {until}, when the release takes effect")
        }
        Some(_) => format!("release {} too and wait for the notice period to end", unreleased.join(", ")),
    };
    let (held, free): (Vec<&str>, Vec<&str>) =
        streams.iter().copied().partition(|stream| holds.iter().any(|hold| is_held_by(hold, stream)));
    if let Some(other_way) = how_to_leave_out(&held, &free, form) {
        advice = format!("{other_way}, or {advice}");
    }
    Some(format!("{the_holds} {} {cover} {}: {advice}", names.join(", "), held.join(", ")))
}

/// Holds on several streams can share a name.
fn names_of<'a>(holds: impl Iterator<Item = &'a Json>) -> Vec<String> {
    let mut names: Vec<String> = holds.map(|hold| text(&hold["name"])).collect();
    names.sort();
    names.dedup();
    names
}

/// The advice has no example of a query: pasted as it is, an example would erase other events.
fn how_to_leave_out(held: &[&str], free: &[&str], form: Form) -> Option<String> {
    let matchers = held.iter().map(|stream| format!("stream!=\"{stream}\"")).collect::<Vec<_>>().join(",");
    Some(match (form, free) {
        (_, []) => return None,
        (Form::Text, [only]) => format!("add --stream {only}"),
        (Form::Text, [first, ..]) => {
            format!("run this once for each other stream, starting with --stream {first}")
        }
        (Form::Stages, _) => format!("begin the query with {{{matchers}}}"),
        (Form::Selector, _) => format!("add {matchers} to the query's selector"),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_hold_is_named_once_and_a_released_one_needs_no_second_release() {
        let status = json!({
            "policy": {"holds": [{"name": "case-2", "streams": "a"}, {"name": "case-2", "streams": "b"}]},
            "released_holds": [{"name": "case-1", "streams": "a*", "until": "2027-01-01T00:00:00Z"}],
        });
        assert_eq!(
            refusal(&status, &["a", "b", "c", "d"], Form::Text).unwrap(),
            "the holds case-1, case-2 cover a, b: run this once for each other stream, starting with --stream c, \
             or release case-2 too and wait for the notice period to end"
        );
    }
}
