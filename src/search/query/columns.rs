//! Chosen fields of events, as the cells of a table.

use std::collections::BTreeMap;

use proof::{error::Result, time::Iso, types::TimestampMs};

use super::{
    Event, LogQuery, Matcher, Selector, View,
    fields::{PATHS_MAX, Path, is_name},
    log::{Format, SENDER, SEQ, STREAM, Stage},
    refusal,
};

/// Reads columns. A column is one of the ledger's (`seq`, `stream`, `sender`, `arrived`), a path, or the name of a label or field.
#[derive(Clone, Debug)]
pub struct Columns {
    names: Vec<String>,
    by_path: Matcher,
    by_name: Matcher,
}

fn label_of(column: usize) -> String {
    format!("__column_{column}")
}

impl Columns {
    /// The columns of the events that a query finds. They can name the fields that its stages make.
    ///
    /// # Errors
    /// [`Code::Malformed`](proof::error::Code::Malformed) for an invalid path, or too many.
    pub fn new(names: &[String], query: &LogQuery) -> Result<Self> {
        if !(1..=PATHS_MAX).contains(&names.len()) {
            return Err(refusal(format!("give 1 to {PATHS_MAX} columns")));
        }
        let names: Vec<_> = names.iter().map(|name| name.trim().to_owned()).collect();
        let path = |name: &String| {
            Path::parse(name)
                .ok_or_else(|| refusal(format!("the column {name:?} is not a valid path: {}", Path::SYNTAX)))
        };
        let paths = Format::JsonPaths {
            names: (0..names.len()).map(label_of).collect(),
            paths: names.iter().map(path).collect::<Result<_>>()?,
        };
        let matcher =
            |stages| LogQuery { stages, ..LogQuery::new(Selector::all()) }.with_view(View::Line).matcher();
        let own =
            query.stages.iter().filter(|stage| !matches!(stage, Stage::Drop(_) | Stage::Keep(_))).cloned();
        let by_name = matcher(
            [Stage::Extract(Format::Json)]
                .into_iter()
                .chain(own)
                .chain([Stage::Keep(names.clone())])
                .collect(),
        );
        Ok(Self { names, by_path: matcher(vec![Stage::Extract(paths)]), by_name })
    }

    /// The columns as they were written.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The text of each column; empty where the event has none.
    ///
    /// # Errors
    /// As [`Matcher::labels`].
    pub fn cells(&mut self, event: &Event<'_>, arrived: TimestampMs) -> Result<Vec<String>> {
        let (mut by_path, mut by_name) = (BTreeMap::from_iter(self.by_path.labels(event)?), None);
        let cell = |(column, name): (usize, &String)| {
            Ok(match (name.as_str(), by_path.remove(&label_of(column))) {
                (SEQ, _) => event.seq.to_string(),
                (STREAM, _) => event.stream.to_owned(),
                (SENDER, _) => String::from_utf8_lossy(event.sender).into_owned(),
                ("arrived", _) => Iso(arrived).to_string(),
                (_, Some(text)) => text,
                (_, None) => {
                    if by_name.is_none() && is_name(name) {
                        by_name = Some(BTreeMap::from_iter(self.by_name.labels(event)?));
                    }
                    by_name.as_ref().and_then(|fields| fields.get(name)).cloned().unwrap_or_default()
                }
            })
        };
        self.names.iter().enumerate().map(cell).collect()
    }
}
