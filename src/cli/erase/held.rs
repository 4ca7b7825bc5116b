//! Explains which holds stand in the way of `scribe erase --query`, and how to go on.

use proof::retention::covers;
use serde_json::Value as Json;

use crate::cli::retention::text;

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
    let (the_holds, cover) = match holds.len() {
        0 => return None,
        1 => ("the hold", "covers"),
        _ => ("the holds", "cover"),
    };
    let ends: Option<Vec<&str>> = holds.iter().map(|hold| hold["until"].as_str()).collect();
    let mut advice = match ends.into_iter().flatten().max() {
        Some(until) => format!("wait until {until}, when the notice of the release is over"),
        None => format!("release {the_holds} and wait for the notice"),
    };
    let held: Vec<&str> =
        streams.iter().copied().filter(|stream| holds.iter().any(|hold| is_held_by(hold, stream))).collect();
    if held.len() < streams.len() {
        advice = format!("{}, or {advice}", how_to_leave_out(&held, form));
    }
    let names: Vec<_> = holds.iter().map(|hold| text(&hold["name"])).collect();
    Some(format!("{the_holds} {} {cover} {}: {advice}", names.join(", "), held.join(", ")))
}

fn how_to_leave_out(streams: &[&str], form: Form) -> String {
    let matchers = streams.iter().map(|stream| format!("stream!=\"{stream}\"")).collect::<Vec<_>>().join(",");
    match form {
        Form::Text => {
            let those = if streams.len() == 1 { "that stream" } else { "those streams" };
            format!("leave {those} out, as in '{{{matchers}}} |= \"text\"' --view stored")
        }
        Form::Stages => format!("begin the query with {{{matchers}}}"),
        Form::Selector => format!("add {matchers} to the query's selector"),
    }
}
