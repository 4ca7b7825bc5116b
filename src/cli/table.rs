//! `--columns` of `search` and `export`.

use base::sender::Sender;
use proof::types::Record;
use search::query::{Columns, Event};
use serde_json::{Map, Value as Json};

use super::{Failure, print::stream_of, selection::Question};

/// Reads the columns of events, and notes those that stay empty.
#[derive(Debug)]
pub(super) struct Table {
    columns: Columns,
    /// For each column; empty before the first row.
    has_text: Vec<bool>,
}

impl Table {
    /// None without columns.
    pub(super) fn new(names: &[String], question: &Question) -> Result<Option<Self>, Failure> {
        let Some(query) = question.query.log().filter(|_| !names.is_empty()) else { return Ok(None) };
        let columns =
            Columns::new(names, query).map_err(|error| Failure::Usage(error.message().to_owned()))?;
        Ok(Some(Self { columns, has_text: Vec::new() }))
    }

    pub(super) fn names(&self) -> &[String] {
        self.columns.names()
    }

    pub(super) fn cells(&mut self, record: &Record, sender: Sender<'_>) -> Result<Vec<String>, Failure> {
        let (stream, name) = (stream_of(record).unwrap_or_default(), sender.text().unwrap_or_default());
        let event = Event { stream, seq: record.seq.0, sender: name.as_bytes(), line: &record.value };
        let cells = self
            .columns
            .cells(&event, record.timestamp_ms)
            .map_err(|error| Failure::Undecided(error.message().to_owned()))?;
        self.has_text.resize(cells.len(), false);
        self.has_text.iter_mut().zip(&cells).for_each(|(has_text, cell)| *has_text |= !cell.is_empty());
        Ok(cells)
    }

    /// The cells by their columns; `null` for an empty one.
    pub(super) fn object(&self, cells: Vec<String>) -> Json {
        let values = cells.into_iter().map(|cell| Some(cell).filter(|cell| !cell.is_empty()).into());
        Map::from_iter(self.names().iter().cloned().zip(values)).into()
    }

    pub(super) fn warning(&self) -> Option<String> {
        let (name, _) = self.names().iter().zip(&self.has_text).find(|(_, has_text)| !**has_text)?;
        Some(format!(
            "warning: the column {name} is empty in every event; a nested field is written as user.name"
        ))
    }
}
