//! Puts records, or the rows of `--columns`, into the columns of Parquet.

use std::{borrow::Cow, mem};

use base::sender::Sender;
use bytes::Bytes;
use client::{Token, TypedRow, TypedRows};
use proof::{
    evidence::text_fields,
    terminal::{printable, shell_word},
};
use search::query::{FieldPath, StreamSettings, TimeField};
use types::Record;

use super::{
    column_types::{Fit, Fixed, Guess, Held, NamedType, Type, Written},
    own_time::OwnTimes,
    row_groups::{Field, GROUP_BYTES_MAX, GROUP_ROWS_MAX, Kind, RowGroup, Schema, Value},
    rows::Doubts,
};
use crate::{Failure, table::Table};

/// So much of a value is shown in a message.
const SHOWN_BYTES: usize = 80;

/// Fails for a sender that a column cannot tell from none.
pub(super) fn check_sender(record: &Record, sender: Sender<'_>) -> Result<(), Failure> {
    if sender == Sender::Lost {
        return Err(Failure::Undecided(format!(
            "the sender of event {} was lost with a damaged segment, and this format cannot show that: omit --senders, or \
             export NDJSON",
            record.seq
        )));
    }
    Ok(())
}

/// The columns of whole records.
pub(super) struct RecordColumns {
    has_senders: bool,
    own_times: OwnTimes,
    last_sender: Bytes,
}

impl RecordColumns {
    pub(super) const fn new(has_senders: bool, own_times: OwnTimes) -> Self {
        Self { has_senders, own_times, last_sender: Bytes::new() }
    }

    pub(super) fn schema(&self) -> Schema {
        let required = [("seq", Kind::Integer), ("time", Kind::Millis), ("op", Kind::Text)];
        let texts =
            ["key", "key_b64", "value", "value_b64"].into_iter().chain(self.has_senders.then_some("sender"));
        let optional = texts.map(|name| (name, Kind::Text)).chain([("own_time", Kind::Micros)]);
        let all = required.into_iter().chain(optional).enumerate();
        let fields = all.map(|(at, (name, kind))| Field {
            name: name.to_owned(),
            kind,
            has_nulls: at >= required.len(),
        });
        Schema { fields: fields.collect(), has_dictionaries: false }
    }

    /// The size of a row before encoding and compression.
    pub(super) fn row_bytes(record: &Record) -> usize {
        2 * size_of::<i64>() + record.op.name().len() + record.key.len() + record.value.len()
    }

    /// See [`OwnTimes::of`].
    pub(super) fn own_us(&mut self, record: &Record) -> Option<i64> {
        self.own_times.of(record)
    }

    pub(super) fn add(
        &mut self,
        record: &Record,
        sender: Sender<'_>,
        own_us: Option<i64>,
        group: &mut RowGroup,
    ) -> Result<(), Failure> {
        let (Ok(seq), Ok(time)) = (record.seq.0.try_into(), record.timestamp_ms.try_into()) else {
            return Err(Failure::Undecided(
                "the server sent a position or a time that Parquet cannot hold".to_owned(),
            ));
        };
        let mut column = 0;
        let mut push = |value: Value| {
            group.push(column, value);
            column += 1;
        };
        [Value::Integer(seq), Value::Integer(time), Value::Text(record.op.name().into())]
            .into_iter()
            .for_each(&mut push);
        for (text, field) in
            text_fields(record).into_iter().zip([&record.key, &record.key, &record.value, &record.value])
        {
            push(match text {
                None => Value::Null,
                Some(Cow::Borrowed(_)) => Value::Text(field.clone()),
                Some(Cow::Owned(base64)) => Value::Text(base64.into()),
            });
        }
        if self.has_senders {
            check_sender(record, sender)?;
            push(sender.text().map_or(Value::Null, |name| {
                if self.last_sender != name.as_bytes() {
                    self.last_sender = Bytes::copy_from_slice(name.as_bytes());
                }
                Value::Text(self.last_sender.clone())
            }));
        }
        push(own_us.map_or(Value::Null, Value::Integer));
        group.end_row(Self::row_bytes(record));
        Ok(())
    }
}

/// One of `--columns`.
struct Column {
    /// The type that is named or was fixed by an earlier run; or else, in the end, the guess.
    fixed: Option<Fixed>,
    guess: Guess,
    /// Reads the column's values as times.
    times: TimeField,
    held: Held,
    /// How many times have lost their nanoseconds.
    rounded: u64,
}

/// The columns of `--columns`. Holds the first row group back until that has fixed their types.
pub(super) struct TypedColumns {
    doubts: Doubts,
    columns: Vec<Column>,
    /// The pages that wait for the types, and how many of their rows and bytes have been looked at.
    held: Vec<TypedRows>,
    seen: (usize, usize),
    warnings: Vec<String>,
    /// Whether the files join those of earlier runs, whose types cannot change.
    is_continued: bool,
}

impl TypedColumns {
    /// `settings` name the time field.
    pub(super) fn new(
        table: Table,
        named: &[NamedType],
        settings: Option<&StreamSettings>,
    ) -> Result<Self, Failure> {
        let invalid = |error: types::error::Error| Failure::Usage(error.message().to_owned());
        let time_path = settings.and_then(|settings| FieldPath::parse(settings.time_field.as_ref()?));
        let mut columns = Vec::new();
        for name in table.names() {
            let is_own_time = !name.ends_with(search::query::LINE)
                && time_path.is_some()
                && FieldPath::parse(name) == time_path;
            let own =
                settings.filter(|_| is_own_time).map(StreamSettings::reader).transpose().map_err(invalid)?;
            let fixed = match named.iter().find(|named| named.column == *name) {
                Some(named) => Some(Fixed { of: named.of, converts: true }),
                None => (name == "seq").then_some(Fixed { of: Type::Integer, converts: false }),
            };
            columns.push(Column {
                fixed,
                guess: Guess::new(is_own_time || name == "arrived"),
                // Only the text of a value is read, so any path does.
                times: own.flatten().map_or_else(|| TimeField::parse("time"), Ok).map_err(invalid)?,
                held: Held::Nulls,
                rounded: 0,
            });
        }
        let (held, seen, warnings, is_continued) = Default::default();
        Ok(Self { doubts: Doubts::new(table), columns, held, seen, warnings, is_continued })
    }

    /// Takes the types of the files that earlier runs have written.
    pub(super) fn continue_with(&mut self, earlier: &[Written]) {
        for (column, Written { fixed: earlier, held }) in self.columns.iter_mut().zip(earlier) {
            let is_named = column.fixed.is_some_and(|fixed| fixed.converts);
            (column.fixed, column.held) =
                (Some(Fixed { converts: earlier.converts || is_named, ..*earlier }), *held);
        }
        self.is_continued = true;
    }

    /// None until all are fixed.
    pub(super) fn types(&self) -> Option<Vec<Written>> {
        self.columns.iter().map(|column| Some(Written { fixed: column.fixed?, held: column.held })).collect()
    }

    /// None until all types are fixed.
    pub(super) fn schema(&self) -> Option<Schema> {
        let typed = self.doubts.table.names().iter().zip(self.types()?);
        let fields = typed.map(|(name, Written { fixed, .. })| Field {
            name: name.clone(),
            kind: fixed.of.kind(),
            has_nulls: true,
        });
        Some(Schema { fields: fields.collect(), has_dictionaries: true })
    }

    /// Whether pages wait for the types.
    pub(super) const fn holds_pages(&self) -> bool {
        !self.held.is_empty()
    }

    /// Takes the next page, or none at the end. Gives the pages whose rows can be [added](Self::add) now.
    pub(super) fn take(&mut self, page: Option<&TypedRows>) -> Result<Vec<TypedRows>, Failure> {
        let is_full = |(rows, bytes): (usize, usize)| rows >= GROUP_ROWS_MAX || bytes >= GROUP_BYTES_MAX;
        let is_guessing = self.columns.iter().any(|column| column.fixed.is_none());
        if let Some(page) = page.filter(|page| !page.json().is_empty()) {
            self.doubts.note_page(page)?;
            self.held.push(page.clone());
            if is_guessing {
                page.each(|row| -> Result<(), Failure> {
                    if !is_full(self.seen) {
                        self.seen = (self.seen.0 + 1, self.seen.1 + row.bytes);
                        let open = self
                            .columns
                            .iter_mut()
                            .zip(&row.values)
                            .filter(|(column, _)| column.fixed.is_none());
                        open.for_each(|(column, token)| {
                            column.guess.add(*token, &mut column.times, || row.timestamp_ms())
                        });
                    }
                    Ok(())
                })?;
            }
        }
        if is_guessing && page.is_some() && !is_full(self.seen) {
            return Ok(Vec::new());
        }
        for (column, name) in self.columns.iter_mut().zip(self.doubts.table.names()) {
            if column.fixed.is_none() {
                let (fixed, why) = column.guess.fix();
                column.fixed = Some(fixed);
                self.warnings
                    .extend(why.map(|why| format!("warning: the column {name} is text, because {why}")));
            }
        }
        Ok(mem::take(&mut self.held))
    }

    /// Adds a row of `page`. Values behind its columns are left out.
    ///
    /// # Errors
    /// [`Failure::Failed`] for a value that its column cannot hold.
    #[inline]
    pub(super) fn add(
        &mut self,
        page: &TypedRows,
        row: &TypedRow<'_>,
        group: &mut RowGroup,
    ) -> Result<(), Failure> {
        self.doubts.note(row);
        for (at, token) in row.values.iter().copied().enumerate().take(self.columns.len()) {
            let column = &mut self.columns[at];
            let value = match column
                .fixed
                .and_then(|fixed| fixed.fit(token, &mut column.times, || row.timestamp_ms()))
            {
                Some(Fit::Value(value)) => value,
                Some(Fit::Text) => Value::Text(match token.text() {
                    Cow::Borrowed(text) => page.json().slice_ref(text.as_bytes()),
                    Cow::Owned(text) => text.into(),
                }),
                Some(Fit::Rounded(us)) => {
                    column.rounded += 1;
                    Value::Integer(us)
                }
                None => return Err(self.misfit(at, row, token)),
            };
            column.held = column.held.max(Held::of(&value));
            group.push(at, value);
        }
        group.end_row(row.bytes);
        Ok(())
    }

    #[cold]
    fn misfit(&mut self, at: usize, row: &TypedRow<'_>, token: Token<'_>) -> Failure {
        let (name, Column { fixed, times, held, .. }) =
            (&self.doubts.table.names()[at], &mut self.columns[at]);
        let fixed = fixed.unwrap_or(Fixed { of: Type::Text, converts: false });
        let remedy = fixed.remedy(token, *held, times);
        let again =
            if self.is_continued && remedy != fixed.of { "export to a new folder" } else { "export again" };
        Failure::Failed(format!(
            "the event at position {} has {} in the column {name}, whose type is {}: {again} with --types {}",
            row.seq(),
            printable(token.json().as_bytes(), SHOWN_BYTES),
            fixed.of,
            shell_word(&format!("{name}={remedy}")),
        ))
    }

    /// Says that the types can no longer change, since a file has them.
    pub(super) const fn set_continued(&mut self) {
        self.is_continued = true;
    }

    /// Whether any rows so far differ from their events.
    pub(super) fn has_differences(&self) -> bool {
        !self.doubts.differences.is_empty() || self.columns.iter().any(|column| column.rounded > 0)
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let rounded =
            self.columns.iter().zip(self.doubts.table.names()).filter(|(column, _)| column.rounded > 0);
        let rounded = rounded.map(|(column, name)| {
            format!(
                "warning: times in the column {name} that were cut to microseconds: {}. --types {} keeps all digits",
                column.rounded,
                shell_word(&format!("{name}=text"))
            )
        });
        self.warnings.iter().cloned().chain(rounded).chain(self.doubts.warnings()).collect()
    }
}
