//! `--columns` of `search` and `export`.

use search::query::{Cells, Columns};
use serde_json::{Map, Value as Json};

use super::{Failure, selection::Question};

/// The columns of a command, and those that stay empty.
#[derive(Debug)]
pub(super) struct Table {
    pub columns: Columns,
    /// For each column; empty before the first row.
    has_text: Vec<bool>,
    are_all_filled: bool,
}

impl Table {
    /// None without columns.
    pub(super) fn new(names: &[String], question: &Question) -> Result<Option<Self>, Failure> {
        let Some(query) = question.query.log().filter(|_| !names.is_empty()) else { return Ok(None) };
        let columns =
            Columns::new(names, query).map_err(|error| Failure::Usage(error.message().to_owned()))?;
        Ok(Some(Self { columns, has_text: Vec::new(), are_all_filled: false }))
    }

    pub(super) fn names(&self) -> &[String] {
        self.columns.names()
    }

    /// Notes which columns a row fills.
    #[inline]
    pub(super) fn note(&mut self, are_filled: impl Iterator<Item = bool>) {
        if !self.are_all_filled {
            self.has_text.resize(self.names().len(), false);
            self.has_text.iter_mut().zip(are_filled).for_each(|(has_text, is_filled)| *has_text |= is_filled);
            self.are_all_filled = !self.has_text.contains(&false);
        }
    }

    /// The cells by their columns; `null` for an empty one.
    pub(super) fn object(&self, cells: &Cells) -> Json {
        let values = cells.texts().map(|cell| Some(cell).filter(|cell| !cell.is_empty()).into());
        Map::from_iter(self.names().iter().cloned().zip(values)).into()
    }

    pub(super) fn warning(&self) -> Option<String> {
        let empty = self.names().iter().zip(&self.has_text).filter(|(_, has_text)| !**has_text);
        let empty = Vec::from_iter(empty.map(|(name, _)| name));
        let (name, others) = empty.split_first()?;
        let advice = match name.as_str() {
            "sender" => {
                r#"this column shows the API key that sent the event; for the event's own field, use ["sender"]"#
            }
            _ if name.contains('.') => {
                "a label, an attribute of OpenTelemetry or a field of logfmt has _ in place of each dot"
            }
            _ => "a nested field is written as user.name, and a field of text needs a parser in the query",
        };
        let others: String = others.iter().map(|name| format!(", and so is {name}")).collect();
        Some(format!("warning: the column {name} is empty in every event{others}; {advice}"))
    }
}
