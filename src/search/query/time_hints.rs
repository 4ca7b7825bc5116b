//! Where an event seems to have its own time, for advice.

use serde_json::Value;

use super::{
    LINE, Pushed, TimeField,
    fields::{OTLP_TIME, Path, is_otlp},
    time_text::{Flaw, NeededSettings, TimeReader},
};

const HINTS_MAX: usize = 4;

/// The fields in which shippers put a line of text.
const LINE_FIELDS: [&str; 4] = ["message", "msg", "log", "MESSAGE"];

const DEPTH_MAX: usize = 7;

/// A time field that would read an event's time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimeHint {
    /// A path, or `__line__`.
    pub field: String,
    /// The other settings that the time needs.
    pub needs: NeededSettings,
}

impl TimeHint {
    /// The first few of an event, with the likeliest name first.
    #[must_use]
    pub fn all_of(event: &[u8]) -> Vec<Self> {
        let mut paths = Vec::new();
        match serde_json::from_slice(event) {
            _ if Pushed::of(event).is_some() => paths.push("time".to_owned()),
            _ if is_otlp(event) => paths.push(OTLP_TIME.to_owned()),
            Ok(value @ Value::Object(_)) => add_paths(&value, String::new(), 0, &mut paths),
            _ => {}
        }
        paths.sort_by_key(|path| (!path.to_lowercase().contains("time"), path.len()));
        paths.truncate(HINTS_MAX);
        let mut hints = Vec::from_iter(paths.into_iter().filter_map(|path| Self::of(path, event)));
        if hints.is_empty() {
            return Vec::from_iter(Self::of(LINE.to_owned(), event));
        }
        // A shipper's own time is when it has read the line.
        hints.extend(LINE_FIELDS.iter().find_map(|name| Self::of(format!("{name}.{LINE}"), event)));
        hints
    }

    /// The likeliest field of some events, with all that their times need. None unless it gives most of them a time.
    #[must_use]
    pub fn of_sample(events: &[Vec<u8>]) -> Option<Self> {
        let mut hint = events.iter().find_map(|event| Self::all_of(event).into_iter().next())?;
        let (mut reader, mut timed) = (TimeField::parse(&hint.field).ok()?, 0);
        for event in events {
            match (reader.read(event, 0), reader.last_flaw().needed_settings()) {
                (None, Some(needed)) => hint.needs = hint.needs.and(needed),
                (None, _) => continue,
                (Some(_), _) => {}
            }
            timed += 1;
        }
        hint.needs = hint.needs.among(reader.fitting_orders());
        (2 * timed >= events.len()).then_some(hint)
    }

    fn of(field: String, event: &[u8]) -> Option<Self> {
        let mut reader = TimeField::parse(&field).ok()?;
        let needs = match (reader.read(event, 0), reader.last_flaw().needed_settings()) {
            (None, Some(needed)) => needed,
            (time, _) => time?.usable_ns().map(|_| NeededSettings::default())?,
        };
        Some(Self { field, needs })
    }
}

/// Whether a text is a time, even one that lacks its zone or its year.
#[must_use]
pub fn is_time(text: &[u8]) -> bool {
    TimeReader::default().read(text, 0).map_or_else(Flaw::is_of_time, |_| true)
}

fn add_paths(value: &Value, path: String, depth: usize, paths: &mut Vec<String>) {
    let text = match value {
        Value::Object(members) if depth < DEPTH_MAX => {
            let inner = members.iter().filter(|(key, _)| !key.contains('"'));
            return inner
                .for_each(|(key, value)| add_paths(value, format!("{path}[\"{key}\"]"), depth + 1, paths));
        }
        Value::Array(items) if depth < DEPTH_MAX && !items.is_empty() => {
            return add_paths(&items[0], path + "[0]", depth + 1, paths);
        }
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => return,
    };
    // Many an id is a number in the range of Unix times.
    let name = path.rsplit("[\"").next().unwrap_or_default().trim_end_matches("\"]").to_lowercase();
    let is_named = name.contains("time") || name.contains("date") || name == "ts" || name.ends_with("at");
    if (is_named || text.parse::<f64>().is_err()) && is_time(text.as_bytes()) {
        paths.extend(Path::parse(&path).map(|path| path.to_string()));
    }
}
