//! Events that are prepared before a run, from a file or generated, so that a request costs the client one copy.
//!
//! A run that needs more events than the corpus holds goes through it again. Keyed records get the number of the pass
//! before their key, so every record of a run has a new key.

use std::{
    fmt,
    io::Write,
    ops::Range,
    path::{Path, PathBuf},
};

use clap::Args;
use serde_json::Value as Json;

use crate::engine::{
    event_file,
    workload::events::{self, Shape},
};

/// The most that is held in memory.
const BYTES_MAX: usize = 1 << 30;
/// Generated events repeat after so many: tens of megabytes, far more than any compressor's window here.
const GENERATED_MAX: u64 = 100_000;
/// What stands before the number of the pass in a keyed line.
const KEY_OPENING: &str = "{\"key\":\"";

/// Which events are sent, and in which form.
#[derive(Clone, Debug, Default, Args)]
pub struct Input {
    /// Send events from this file instead of generating them. Accepts the same formats as `scribe import --stream`.
    #[arg(long, value_name = "PATH", help_heading = "Data options")]
    pub file: Option<PathBuf>,
    /// Type of events to generate [default: app].
    #[arg(long, value_enum, conflicts_with = "file", help_heading = "Data options")]
    pub shape: Option<Shape>,
    /// Send keyed records to /api/v1/batch instead of events. A {"key":…,"value":…} line keeps its key, after the
    /// prefix and the pass number. Any other line becomes the value of a numbered key.
    #[arg(long, help_heading = "Data options")]
    pub keyed: bool,
    /// Read {"key":…,"value":…} lines from --file, and send each value as an event.
    #[arg(long, requires = "file", conflicts_with = "keyed", help_heading = "Data options")]
    pub values: bool,
}

/// At least one line.
pub struct Corpus {
    /// Lines with their ends. A keyed line is stored from its key on.
    bytes: Vec<u8>,
    /// Where each line begins, and where the last one ends.
    starts: Vec<usize>,
    keyed: bool,
    key_prefix: String,
}

impl fmt::Debug for Corpus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Corpus of {} lines", self.lines())
    }
}

impl Corpus {
    /// Prepares at most `count` events, which is at least 1. `None` for a file that is too large for memory and can be
    /// streamed as it is.
    ///
    /// # Errors
    /// The file cannot be read, has no lines, or has a line that does not fit the form.
    pub fn prepare(input: &Input, seed: u64, count: u64) -> Result<Option<Self>, String> {
        let mut corpus =
            Self { bytes: Vec::new(), starts: vec![0], keyed: input.keyed, key_prefix: String::new() };
        let Some(path) = &input.file else {
            let mut event = Vec::new();
            for number in 0..count.min(GENERATED_MAX) {
                event.clear();
                events::event(input.shape.unwrap_or_default(), seed, number, &mut event);
                corpus.push(&event, input)?;
            }
            return Ok(Some(corpus));
        };
        if corpus.read(path, input, count)? {
            Ok(Some(corpus))
        } else if input.keyed || input.values {
            Err(format!(
                "{}: --keyed and --values hold at most 1 GiB in memory; use a part of the file",
                path.display()
            ))
        } else {
            Ok(None)
        }
    }

    /// Adds the first `count` events of a file. Returns whether they fit.
    fn read(&mut self, path: &Path, input: &Input, count: u64) -> Result<bool, String> {
        let mut pushed = Ok(());
        let warnings = event_file::for_each(path, &mut |event| {
            pushed = self.push(event, input);
            pushed.is_ok() && self.lines() < count && self.bytes.len() <= BYTES_MAX
        });
        let name = path.display();
        for warning in warnings.map_err(|error| format!("failed to read {name}: {error}"))? {
            eprintln!("warning: {name}: {warning} (flags are those of scribe import)");
        }
        pushed.map_err(|why| format!("{name}, event {}: {why}", self.lines() + 1))?;
        if self.lines() == 0 {
            Err(format!("{name} has no records"))
        } else {
            Ok(self.bytes.len() <= BYTES_MAX)
        }
    }

    fn push(&mut self, line: &[u8], input: &Input) -> Result<(), String> {
        if input.keyed {
            let (key, value) = match record(line) {
                Some(record) => record,
                None => {
                    let text = str::from_utf8(line).map_err(|_| "--keyed needs text in UTF-8")?;
                    (format!("{:08}", self.lines()), text.to_owned())
                }
            };
            let (key, value) = (Json::from(key).to_string(), Json::from(value));
            // The key's opening quote is a part of `KEY_OPENING`. Writing to memory cannot fail.
            let _ = write!(self.bytes, "{},\"value\":{value}}}", &key[1..]);
        } else if input.values {
            let (_, value) = record(line).ok_or("--values needs lines {\"key\":…,\"value\":…}")?;
            if value.contains(['\n', '\r']) || value.trim().is_empty() {
                return Err("a value that is blank or has a line break cannot be sent as an event".to_owned());
            }
            self.bytes.extend_from_slice(value.as_bytes());
        } else {
            self.bytes.extend_from_slice(line);
        }
        self.bytes.push(b'\n');
        self.starts.push(self.bytes.len());
        Ok(())
    }

    /// The same lines, whose keys, if they have any, begin with this. It needs no escapes in JSON.
    pub fn with_key_prefix(self, prefix: &str) -> Self {
        Self { key_prefix: prefix.to_owned(), ..self }
    }

    /// Lines of one pass.
    pub const fn lines(&self) -> u64 {
        self.starts.len() as u64 - 1
    }

    /// Splits `count` events from number `first` on into passes, each with its lines.
    fn passes(&self, first: u64, count: u64) -> impl Iterator<Item = (u64, Range<usize>)> {
        let (lines, end) = (self.lines(), first + count);
        (first / lines..end.div_ceil(lines)).map(move |pass| {
            let from = first.saturating_sub(pass * lines);
            (pass, from as usize..(end - pass * lines).min(lines) as usize)
        })
    }

    /// What stands before each stored line in this pass.
    fn opening(&self, pass: u64) -> String {
        if self.keyed { format!("{KEY_OPENING}{}{pass}/", self.key_prefix) } else { String::new() }
    }

    /// Bytes of the body that carries `count` events from number `first` on.
    pub fn body_bytes(&self, first: u64, count: u64) -> usize {
        let of_pass = |(pass, lines): (u64, Range<usize>)| {
            self.starts[lines.end] - self.starts[lines.start] + self.opening(pass).len() * lines.len()
        };
        self.passes(first, count).map(of_pass).sum()
    }

    /// Appends that body.
    pub fn body(&self, first: u64, count: u64, out: &mut Vec<u8>) {
        out.reserve(self.body_bytes(first, count));
        for (pass, lines) in self.passes(first, count) {
            if !self.keyed {
                out.extend_from_slice(&self.bytes[self.starts[lines.start]..self.starts[lines.end]]);
                continue;
            }
            let opening = self.opening(pass);
            for line in self.starts[lines.start..=lines.end].windows(2) {
                out.extend_from_slice(opening.as_bytes());
                out.extend_from_slice(&self.bytes[line[0]..line[1]]);
            }
        }
    }

    /// The event with this number, without its line's end; for a corpus that is not keyed.
    pub fn event(&self, number: u64) -> &[u8] {
        let line = (number % self.lines()) as usize;
        &self.bytes[self.starts[line]..self.starts[line + 1] - 1]
    }
}

/// Key and value of a line that has these two fields and no other.
fn record(line: &[u8]) -> Option<(String, String)> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Record {
        key: String,
        value: Json,
    }
    // serde would take an array of two for a struct, too.
    line.trim_ascii_start().starts_with(b"{").then_some(())?;
    match serde_json::from_slice(line).ok()? {
        Record { key, value: Json::String(text) } => Some((key, text)),
        Record { key, value } => Some((key, value.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn of_file(text: &[u8], input: Input) -> Result<Corpus, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let input = Input { file: Some(file.path().to_owned()), ..input };
        Corpus::prepare(&input, 1, u64::MAX).map(Option::unwrap)
    }

    fn body(corpus: &Corpus, first: u64, count: u64) -> String {
        let mut out = Vec::new();
        corpus.body(first, count, &mut out);
        assert_eq!(out.len(), corpus.body_bytes(first, count));
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_file_is_sent_in_each_form() {
        let text = b"{\"key\":\"k\",\"value\":{\"a\":1}}\r\n\nsaid \"hi\"";
        let events = of_file(text, Input::default()).unwrap();
        assert_eq!(body(&events, 1, 2), "said \"hi\"\n{\"key\":\"k\",\"value\":{\"a\":1}}\n");
        assert_eq!(events.event(3), b"said \"hi\"");
        let keyed = of_file(text, Input { keyed: true, ..Input::default() }).unwrap();
        assert_eq!(
            body(&keyed, 19, 2).lines().collect::<Vec<_>>(),
            [r#"{"key":"9/00000001","value":"said \"hi\""}"#, r#"{"key":"10/k","value":"{\"a\":1}"}"#]
        );
        let values = Input { values: true, ..Input::default() };
        assert_eq!(body(&of_file(br#"{"key":"k","value":"v"}"#, values.clone()).unwrap(), 0, 2), "v\nv\n");
        assert!(of_file(text, values.clone()).unwrap_err().contains("event 2: --values"));
        assert!(of_file(br#"{"key":"k","value":"a\nb"}"#, values).unwrap_err().contains("line break"));
        assert!(of_file(b"\n \n", Input::default()).unwrap_err().contains("has no records"));
    }

    proptest! {
        #[test]
        fn a_body_is_its_events_one_by_one(lines in 1u64..9, first in 0u64..99, count in 1u64..30, keyed: bool) {
            let input = Input { keyed, shape: Some(Shape::Text), ..Input::default() };
            let corpus = Corpus::prepare(&input, 1, lines).unwrap().unwrap();
            let one_by_one: String = (first..first + count).map(|number| body(&corpus, number, 1)).collect();
            prop_assert_eq!(one_by_one.lines().count() as u64, count);
            prop_assert_eq!(body(&corpus, first, count), one_by_one);
        }
    }
}
