//! Turns the bytes of one file into records or events, according to the file's format.

use std::collections::BTreeMap;

use base::wire::text::Declared;
use input::{
    decode::{
        lines::Lines,
        ndjson::{Ndjson, json_error},
    },
    events::split::Options,
};
use serde_json::value::RawValue;
use store::state::batch::Draft;
use types::{
    VALUE_BYTES_MAX,
    error::{Code, Error, Result},
};

use super::{
    columns::{Columns, Mapping},
    csv::{Csv, Dialect, malformed},
    doubt::Doubt,
    events::Events,
    header_row::FirstRow,
    xml::Elements,
};

/// Stands in for an event's key in a draft. The server assigns the real key.
pub(super) const EVENT_KEY: &[u8] = b"-";

/// The longest line or row: the largest value with each byte escaped as `\u0000`, and its key.
const LINE_BYTES_MAX: usize = 7 * VALUE_BYTES_MAX;

/// How a file is read, beyond its format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Rules {
    #[default]
    Current,
    /// A batch stays one event, also one of OTLP.
    KeepWhole,
    /// For a file that 0.1.5 or 0.1.6 has begun to import: a container's long line stays in parts, and each match of `--multiline`
    /// begins an event.
    Of0_1_6,
    /// For a file that 0.1.4 or an earlier release has begun to import: OTLP is not split, and CSV has neither padding nor `#` lines.
    Of0_1_4,
}

impl Rules {
    /// Whether batches are split or doubted.
    pub(super) fn is_splitting(self) -> bool {
        matches!(self, Self::Current | Self::Of0_1_6)
    }
}

/// What a decoder has to say about a file.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Such as "one JSON object per line".
    pub(super) form: String,
    pub(super) warnings: Vec<String>,
    pub(super) doubt: Option<Doubt>,
    /// Of a log of text, the flags that it needs if it has events of several lines, now or later.
    pub(super) multiline_flags: Option<String>,
    /// Whether [`Rules::Of0_1_4`] may give other events.
    pub(super) differs_in_0_1_4: bool,
    /// Whether [`Rules::Of0_1_6`] may give other events.
    pub(super) differs_in_0_1_6: bool,
    /// Whether more than a header of XML is left out.
    pub(super) omits_entries: bool,
    /// Whether [`Decoder::pause`] has left an unfinished event.
    pub(super) is_waiting: bool,
    /// The refusal of a CSV file whose first row is a title. It is not for a file whose import has begun.
    pub(super) title: Option<String>,
}

impl Findings {
    pub(super) fn new(form: impl Into<String>, warnings: Vec<String>) -> Self {
        Self { form: form.into(), warnings, ..Self::default() }
    }

    /// For an input that cannot be refused any more.
    pub(super) fn into_warnings(self) -> Vec<String> {
        self.warnings.into_iter().chain(self.doubt.map(|doubt| doubt.advice())).collect()
    }
}

/// A file's format.
#[derive(Clone, Debug)]
pub(super) enum Form {
    /// `{"key":…,"value":…}` lines.
    Ndjson,
    Csv {
        mapping: Mapping,
        dialect: Dialect,
        first_row: FirstRow,
        rules: Rules,
    },
    /// One JSON object a line if the text begins with `{`, otherwise CSV.
    ObjectsOrCsv(Columns),
    Events(Options, Rules),
    /// The elements of these names, which commas separate.
    Xml(String),
}

impl Form {
    /// The flags that give this form to a file of events.
    pub(super) fn flags(&self) -> String {
        match self {
            Self::Csv { first_row: FirstRow::Event, dialect, .. } => {
                format!("--csv --no-header{}", dialect.flags())
            }
            Self::Csv { dialect, .. } => format!("--csv{}", dialect.flags()),
            Self::Events(Options { envelope: Some(field), .. }, _) => format!("--envelope '{field}'"),
            Self::Events(Options { multiline: Some(start), .. }, _) => format!("--multiline '{start}'"),
            Self::Events(_, Rules::KeepWhole) => "--keep-whole".to_owned(),
            Self::Xml(name) => format!("--xml-element '{name}'"),
            _ => "no flags".to_owned(),
        }
    }
}

pub(super) enum Decoder {
    Ndjson(Ndjson),
    Csv(Box<Csv>),
    Objects(Lines, Columns),
    /// Holds the blank start of a [`Form::ObjectsOrCsv`].
    Undecided(Vec<u8>, Columns, Declared),
    Events(Box<Events>),
    Xml(Box<Elements>),
}

impl Decoder {
    pub(super) fn new(form: Form, encoding: Declared) -> Self {
        match form {
            Form::Ndjson => Self::Ndjson(
                Ndjson::advising_on_events(". To import events, use --stream NAME").in_encoding(encoding),
            ),
            Form::Csv { mapping, dialect, first_row, rules } => Self::Csv(Box::new(
                Csv::new(mapping, dialect).with_first_row(first_row).with_rules(rules).in_encoding(encoding),
            )),
            Form::ObjectsOrCsv(columns) => Self::Undecided(Vec::new(), columns, encoding),
            Form::Events(options, rules) => Self::Events(Box::new(Events::new(options, rules, encoding))),
            Form::Xml(name) => Self::Xml(Box::new(Elements::new(name, encoding))),
        }
    }

    pub(super) fn push(&mut self, piece: &[u8], draft: &mut Draft) -> Result<()> {
        match self {
            Self::Ndjson(ndjson) => ndjson.push(piece, draft)?,
            Self::Csv(csv) => csv.push(piece, draft)?,
            Self::Objects(lines, columns) => lines.push(piece, |line| put_object(line, columns, draft))?,
            Self::Events(events) => events.push(piece, draft)?,
            Self::Xml(elements) => elements.push(piece, draft)?,
            Self::Undecided(start, columns, encoding) => {
                start.extend_from_slice(piece);
                // This skips byte-order marks and the zeros of UTF-16, too.
                if let Some(first) = piece.iter().find(|byte| byte.is_ascii_graphic()) {
                    let (start, columns, encoding) = (std::mem::take(start), columns.clone(), *encoding);
                    *self = match first {
                        b'{' => Self::Objects(Lines::new(encoding), columns),
                        _ => Self::new(
                            Form::Csv {
                                mapping: Mapping::Records(columns),
                                dialect: Dialect::default(),
                                first_row: FirstRow::PresumedHeader,
                                rules: Rules::Current,
                            },
                            encoding,
                        ),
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

    pub(super) fn held_bytes(&self) -> usize {
        match self {
            Self::Ndjson(ndjson) => ndjson.held_bytes(),
            Self::Csv(csv) => csv.held_bytes(),
            Self::Objects(lines, _) => lines.held_bytes(),
            Self::Undecided(start, ..) => start.len(),
            Self::Events(events) => events.held_bytes(),
            Self::Xml(elements) => elements.held_bytes(),
        }
    }

    /// Emits complete events that the splitter still holds.
    pub(super) fn flush(&mut self, draft: &mut Draft) -> Result<()> {
        match self {
            Self::Events(events) => events.flush(draft),
            Self::Xml(elements) => elements.flush(draft),
            _ => Ok(()),
        }
    }

    /// Takes what has been found since the last call.
    pub(super) fn findings(&mut self) -> Findings {
        match self {
            Self::Csv(csv) => Findings { warnings: csv.warnings(), ..Findings::default() },
            Self::Events(events) => events.findings(false),
            _ => Findings::default(),
        }
    }

    /// See [`Findings::title`]; known after the first rows.
    pub(super) fn title(&self) -> Option<String> {
        if let Self::Csv(csv) = self { csv.title(false) } else { None }
    }

    /// Ends a file of events that is still being written, without its unfinished last event.
    pub(super) fn pause(self, draft: &mut Draft) -> Result<Findings> {
        match self {
            Self::Csv(csv) => csv.pause(draft),
            Self::Events(events) => events.pause(draft),
            Self::Xml(elements) => elements.pause(draft),
            records => records.finish(draft),
        }
    }

    /// Ends the file.
    pub(super) fn finish(self, draft: &mut Draft) -> Result<Findings> {
        match self {
            Self::Ndjson(ndjson) => ndjson.finish(draft)?,
            Self::Csv(csv) => return csv.finish(draft),
            Self::Objects(lines, columns) => lines.finish(|line| put_object(line, &columns, draft))?,
            Self::Undecided(..) => {}
            Self::Events(events) => return events.finish(draft),
            Self::Xml(elements) => return elements.finish(draft),
        }
        Ok(Findings::new("one JSON object per line", Vec::new()))
    }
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
    fn a_pause_at_any_byte_gives_only_whole_events() {
        let of_events = |multiline: Option<&str>| {
            let mut options = Options::default();
            options.multiline = multiline.map(|start| start.parse().unwrap());
            Form::Events(options, Rules::Current)
        };
        let (mapping, dialect, first_row) = (Mapping::Events, Dialect::default(), FirstRow::PresumedHeader);
        for (form, text) in [
            (
                of_events(None),
                "2026-03-05T15:04:05Z stdout P a\n2026-03-05T15:04:05Z stderr F b\n2026-03-05T15:04:05Z stdout F c\n",
            ),
            (
                of_events(Some("^# (Time|User@Host):")),
                "# Time: 1\n# User@Host: a\nb;\n# Time: 2\n# User@Host: c\nd;\n",
            ),
            (of_events(None), "für 🍎 amount=1999\r\n[12] b\r\n{} c\n"),
            (of_events(None), "{\"ü\":1}\n{\n \"🍎\": true\n}\n[{\"n\":1},\n{\"n\":23}]"),
            (of_events(None), "{\"Records\":[{\"n\":1},{\"n\":2}]}\n"),
            (of_events(Some("^ERROR")), "ERROR 1\n\tat a\nERROR 2\n\tat b\n\tat c\n"),
            (
                Form::Csv { mapping, dialect, first_row, rules: Rules::Current },
                "name,id\r\n\"ä,\n\"\"b\",12\r\nc,34\r\n",
            ),
            (Form::Xml("E".to_owned()), "<?xml version='1.0'?>\n<Log>\n<E>\n<n>1</n>\n</E>\n<E/></Log>\n"),
        ] {
            let read = |bytes: &[u8], end: fn(Decoder, &mut Draft) -> Result<Findings>| {
                let (mut decoder, mut draft) = (Decoder::new(form.clone(), None), Draft::new());
                decoder.push(bytes, &mut draft).and_then(|()| end(decoder, &mut draft)).unwrap();
                Vec::from_iter(draft.operations().map(|(_, _, event)| event.to_vec()))
            };
            for bytes in [
                format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
                Vec::from(text),
            ] {
                let all = read(&bytes, Decoder::finish);
                for cut in 1..=bytes.len() {
                    assert!(all.starts_with(&read(&bytes[..cut], Decoder::pause)), "{text:?} at {cut}");
                }
                assert!(read(&bytes, Decoder::pause).len() + 1 >= all.len(), "{text:?}");
            }
        }
    }

    #[test]
    fn events_without_a_stream_get_advice() {
        let advises = |text: &str| {
            let (mut decoder, mut draft) = (Decoder::new(Form::Ndjson, None), Draft::new());
            let ended = decoder.push(text.as_bytes(), &mut draft).and_then(|()| decoder.finish(&mut draft));
            ended.unwrap_err().message().ends_with("use --stream NAME")
        };
        assert!(
            advises("{\"actor\":\"ann\"}\n") && advises("{\"actor\":\"ann\"}") && advises("a log line\n")
        );
        assert!(!advises("{\"key\":\"k\"}\n"));
    }
}
