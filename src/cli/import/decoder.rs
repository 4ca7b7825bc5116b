//! Turns the bytes of one file into records or events, according to the file's format.

use std::collections::BTreeMap;

use input::{
    decode::{
        lines::Lines,
        ndjson::{Ndjson, json_error},
    },
    events::split::{Options, Splitter},
};
use proof::{
    error::{Code, Error, Result},
    types::VALUE_BYTES_MAX,
};
use serde_json::value::RawValue;
use store::state::batch::Draft;

use super::{
    columns::{Columns, Mapping},
    csv::{Csv, malformed},
    header_row::FirstRow,
};

/// Stands in for an event's key in a draft. The server assigns the real key.
pub(super) const EVENT_KEY: &[u8] = b"-";

/// The longest line or row: the largest value with each byte escaped as `\u0000`, and its key.
const LINE_BYTES_MAX: usize = 7 * VALUE_BYTES_MAX;

/// A file's format.
#[derive(Clone, Debug)]
pub(super) enum Form {
    /// `{"key":…,"value":…}` lines.
    Ndjson,
    Csv {
        mapping: Mapping,
        is_tsv: bool,
        first_row: FirstRow,
    },
    /// One JSON object a line if the text begins with `{`, otherwise CSV.
    ObjectsOrCsv(Columns),
    Events(Options),
}

impl Form {
    /// The flags that give this form to a file of events.
    pub(super) fn flags(&self) -> String {
        match self {
            Self::Csv { first_row: FirstRow::Event, .. } => "--csv --no-header".to_owned(),
            Self::Csv { .. } => "--csv".to_owned(),
            Self::Events(Options { envelope: Some(field), .. }) => format!("--envelope '{field}'"),
            Self::Events(Options { multiline: Some(start), .. }) => format!("--multiline '{start}'"),
            _ => "no flags".to_owned(),
        }
    }
}

pub(super) enum Decoder {
    Ndjson(Ndjson),
    Csv(Box<Csv>),
    Objects(Lines, Columns),
    /// Holds the blank start of a [`Form::ObjectsOrCsv`].
    Undecided(Vec<u8>, Columns),
    Events(Box<Splitter>),
}

impl Decoder {
    pub(super) fn new(form: Form) -> Self {
        match form {
            Form::Ndjson => Self::Ndjson(Ndjson::default()),
            Form::Csv { mapping, is_tsv, first_row } => {
                Self::Csv(Box::new(Csv::new(mapping, is_tsv).with_first_row(first_row)))
            }
            Form::ObjectsOrCsv(columns) => Self::Undecided(Vec::new(), columns),
            Form::Events(options) => Self::Events(Box::new(Splitter::with_options(options))),
        }
    }

    pub(super) fn push(&mut self, piece: &[u8], draft: &mut Draft) -> Result<()> {
        match self {
            Self::Ndjson(ndjson) => ndjson.push(piece, draft).map_err(suggest_stream)?,
            Self::Csv(csv) => csv.push(piece, draft)?,
            Self::Objects(lines, columns) => lines.push(piece, |line| put_object(line, columns, draft))?,
            Self::Events(splitter) => splitter.push(piece, &mut |event, _| draft.put(EVENT_KEY, event))?,
            Self::Undecided(start, columns) => {
                start.extend_from_slice(piece);
                // This skips byte-order marks and the zeros of UTF-16, too.
                if let Some(first) = piece.iter().find(|byte| byte.is_ascii_graphic()) {
                    let (start, columns) = (std::mem::take(start), columns.clone());
                    *self = match first {
                        b'{' => Self::Objects(Lines::default(), columns),
                        _ => Self::new(Form::Csv {
                            mapping: Mapping::Records(columns),
                            is_tsv: false,
                            first_row: FirstRow::PresumedHeader,
                        }),
                    };
                    self.push(&start, draft)?;
                }
            }
        }
        if self.held_bytes() > LINE_BYTES_MAX {
            let message = format!("a line is longer than {LINE_BYTES_MAX} bytes: look for an unclosed quote");
            return Err(Error::new(Code::TooLarge, message));
        }
        Ok(())
    }

    fn held_bytes(&self) -> usize {
        match self {
            Self::Ndjson(ndjson) => ndjson.held_bytes(),
            Self::Csv(csv) => csv.held_bytes(),
            Self::Objects(lines, _) => lines.held_bytes(),
            Self::Undecided(start, _) => start.len(),
            Self::Events(splitter) => splitter.held_bytes(),
        }
    }

    /// Emits complete events that the splitter still holds.
    pub(super) fn flush(&mut self, draft: &mut Draft) -> Result<()> {
        match self {
            Self::Events(splitter) => splitter.flush(&mut |event, _| draft.put(EVENT_KEY, event)),
            _ => Ok(()),
        }
    }

    /// Takes the warnings since the last call.
    pub(super) fn warnings(&mut self) -> Vec<String> {
        match self {
            Self::Csv(csv) => csv.warnings(),
            Self::Events(splitter) => splitter.take_warnings(),
            _ => Vec::new(),
        }
    }

    /// Ends the file and returns the form that was found, and the remaining warnings.
    pub(super) fn finish(self, draft: &mut Draft) -> Result<(String, Vec<String>)> {
        match self {
            Self::Ndjson(ndjson) => ndjson.finish(draft).map_err(suggest_stream)?,
            Self::Csv(csv) => return Ok((csv.form(), csv.finish(draft)?)),
            Self::Objects(lines, columns) => lines.finish(|line| put_object(line, &columns, draft))?,
            Self::Undecided(..) => {}
            Self::Events(mut splitter) => {
                splitter.end(&mut |event, _| draft.put(EVENT_KEY, event))?;
                return Ok((splitter.form(), splitter.take_warnings()));
            }
        }
        Ok(("one JSON object per line".to_owned(), Vec::new()))
    }
}

/// Adds advice to the error of a line that looks like an event instead of a key and a value.
fn suggest_stream(error: impl Into<Error>) -> Error {
    let error: Error = error.into();
    let message = error.message();
    if message.contains("unknown field") || message.contains("not a JSON object") {
        return Error::new(error.code(), format!("{message}. To import events, use --stream NAME"));
    }
    error
}

/// Stores a JSON object, or one of its fields, under the key that another field holds.
fn put_object(line: &[u8], columns: &Columns, draft: &mut Draft) -> Result<()> {
    let invalid = |error| json_error(line, &error);
    let object: BTreeMap<String, &RawValue> = serde_json::from_slice(line).map_err(invalid)?;
    let field = |name: &str| {
        let json = object.get(name).map(|json| json.get());
        json.ok_or_else(|| malformed(format!("the object has no field {name:?}")))
    };
    let text = |json: &str| match json.starts_with('"') {
        true => serde_json::from_str::<String>(json).map_err(invalid),
        false => Ok(json.to_owned()),
    };
    let key = field(&columns.key)?;
    if !matches!(key.as_bytes(), [b'"' | b'-' | b'0'..=b'9', ..]) {
        return Err(malformed(format!("the key field {:?} must be a string or a number", columns.key)));
    }
    match &columns.value {
        Some(name) => draft.put(text(key)?.as_bytes(), text(field(name)?)?.as_bytes()),
        None => draft.put(text(key)?.as_bytes(), line.trim_ascii()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_without_a_stream_get_advice() {
        let advises = |text: &str| {
            let (mut decoder, mut draft) = (Decoder::new(Form::Ndjson), Draft::new());
            let ended = decoder.push(text.as_bytes(), &mut draft).and_then(|()| decoder.finish(&mut draft));
            ended.unwrap_err().message().ends_with("use --stream NAME")
        };
        assert!(
            advises("{\"actor\":\"ann\"}\n") && advises("{\"actor\":\"ann\"}") && advises("a log line\n")
        );
        assert!(!advises("{\"key\":\"k\"}\n"));
    }
}
