//! What the user should be told about an input: its form, and what may have been misread.

use memchr::memchr;

use super::envelope;

/// Fields that exports of cloud services wrap their events in, with one such object a page or a line.
const USUAL_ENVELOPES: [&str; 4] = ["records", "Records", "value", "entries"];
/// The most characters of a field's name that a message shows.
const NAME_CHARS_MAX: usize = 80;

/// How an event stood in the input.
#[derive(Clone, Copy, Debug)]
pub(super) enum Form {
    ObjectLines,
    Objects,
    ArrayLines,
    Elements,
    Joined,
    Text,
}

#[derive(Clone, Copy, Debug)]
enum Warning {
    Nuls,
    NotJson,
    StackTrace,
    UnmatchedLine,
    Envelope,
    MissingField,
    LeftOut,
    FieldsAfterRecords,
    Unclosed,
    BrokenDocument,
    NotText,
    InnerNuls,
    MixedEncodings,
    EnvelopeInArray,
    LoneArray,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    event_count: u64,
    /// A bit for each [`Form`] that occurred.
    forms: u8,
    /// The field of the first envelope.
    field: Option<String>,
    has_json: bool,
    /// The number of the first event that is not JSON, from 1.
    first_not_json: Option<u64>,
    /// The first event is a line that begins as a JSON document does, and is not JSON.
    has_broken_start: bool,
    /// The path of an array of objects in the first event, which is worth a warning if no event follows.
    suspect: Option<String>,
    /// A bit for each [`Warning`] that was given.
    given: u32,
    warnings: Vec<(Warning, String)>,
}

impl Report {
    pub fn has_events(&self) -> bool {
        self.event_count > 0
    }

    #[inline]
    pub fn event(&mut self, event: &[u8], form: Form, is_json: bool) {
        self.event_count += 1;
        self.forms |= 1 << form as u8;
        if !is_json {
            return self.not_json(event, form);
        }
        self.has_json |= !matches!(form, Form::Text);
        if matches!(form, Form::ObjectLines | Form::Objects)
            && (self.event_count == 1 || envelope::begins_with_records(event))
        {
            self.look_for_envelope(event);
        }
    }

    pub fn joined_event(&mut self, event: &[u8], is_json: bool) {
        self.event_count += 1;
        self.forms |= 1 << Form::Joined as u8;
        if !is_json {
            self.check_text(event);
        }
    }

    /// An array of events begins, in an envelope's field or by itself.
    pub fn array(&mut self, field: Option<&str>) {
        self.forms |= 1 << Form::Elements as u8;
        if self.field.is_none() {
            self.field = field.map(shown);
        }
    }

    pub fn mute(&mut self) {
        self.given = u32::MAX;
    }

    pub fn mute_envelopes(&mut self) {
        self.mute_kinds(1 << Warning::Envelope as u8 | 1 << Warning::EnvelopeInArray as u8);
    }

    pub fn mute_stack_traces(&mut self) {
        self.mute_kinds(1 << Warning::StackTrace as u8);
    }

    fn mute_kinds(&mut self, kinds: u32) {
        self.given |= kinds;
        self.warnings.retain(|(kind, _)| kinds & 1 << *kind as u8 == 0);
    }

    pub fn has(&self, form: Form) -> bool {
        self.forms & 1 << form as u8 != 0
    }

    pub fn end(&mut self) {
        if let Some(path) = self.suspect.take().filter(|_| self.event_count == 1) {
            self.possible_envelope(&path);
        }
    }

    pub fn dropped_nuls(&mut self, count: usize) {
        self.warn(Warning::Nuls, || {
            format!(
                "NUL bytes at the start were skipped ({count}); log rotation with copytruncate can cause them"
            )
        });
    }

    pub fn dropped_inner_nuls(&mut self, count: usize) {
        let number = self.event_count;
        self.warn(Warning::InnerNuls, || {
            format!(
                "NUL bytes at the start of a line were skipped ({count}), first after event {number}. A crash can cause \
                 them, so check for missing lines there"
            )
        });
    }

    pub fn mixed_encodings(&mut self) {
        self.warn(Warning::MixedEncodings, || {
            "the text begins as UTF-16 but seems to end as UTF-8, which is then stored garbled; \
             put the parts into separate files"
                .to_owned()
        });
    }

    pub fn envelope_in_array(&mut self, field: &str) {
        self.warn(Warning::EnvelopeInArray, || {
            format!(
                "each object with \"{field}\" in the array is stored as one event; \
                 if the elements of \"{field}\" are the events, extract them first: jq -c '.[].{field}[]'"
            )
        });
    }

    pub fn lone_array(&mut self) {
        self.warn(Warning::LoneArray, || {
            "a single line with an array is ambiguous, and each element is stored as an event; \
             to keep the line whole, give the file the extension .jsonl"
                .to_owned()
        });
    }

    pub fn unmatched_line(&mut self) {
        // The user has the flag that the warning of a stack trace would name.
        self.given |= 1 << Warning::StackTrace as u8;
        self.warn(Warning::UnmatchedLine, || {
            "the first line does not match --multiline REGEX: each line before the first match is stored as a separate event"
                .to_owned()
        });
    }

    pub fn missing_field(&mut self, field: &str) {
        self.warn(Warning::MissingField, || {
            format!("an object has no array \"{}\" for --envelope, and is stored as one event", shown(field))
        });
    }

    /// Takes the name with its quotes.
    pub fn left_out(&mut self, name: &[u8]) {
        self.warn(Warning::LeftOut, || {
            let name = shown(String::from_utf8_lossy(name).trim_matches('"'));
            format!("--envelope stores only the elements of its array: other fields, such as \"{name}\", are left out")
        });
    }

    pub fn fields_after_records(&mut self) {
        self.warn(Warning::FieldsAfterRecords, || {
            "a large \"Records\" array is split into its elements; the fields after it are stored as one more event"
                .to_owned()
        });
    }

    pub fn unclosed(&mut self) {
        let count = self.event_count;
        self.warn(Warning::Unclosed, || {
            format!("a JSON array or envelope is truncated or invalid after event {count}; the rest is split into lines")
        });
    }

    pub fn take_warnings(&mut self) -> Vec<String> {
        if let Some(number) = self.first_not_json.filter(|_| self.has_json) {
            self.warn(Warning::NotJson, || {
                format!(
                    "the input mixes JSON and other text, starting at event {number}; events that are not JSON are \
                     stored as text"
                )
            });
        } else if self.has_broken_start {
            self.warn(Warning::BrokenDocument, || {
                "the input begins like JSON but is not valid JSON, so each line is stored as an event; \
                 check whether it is truncated, or has a trailing comma or NaN"
                    .to_owned()
            });
        }
        self.warnings.drain(..).map(|(_, message)| message).collect()
    }

    pub fn form(&self) -> String {
        let has = |form| self.has(form);
        let elements = match &self.field {
            Some(field) => format!("the elements of \"{field}\""),
            None => "the elements of a JSON array".to_owned(),
        };
        let forms = [
            (has(Form::Elements), &*elements),
            (has(Form::Objects), "JSON objects"),
            (has(Form::ObjectLines) && !has(Form::Objects), "one JSON object per line"),
            (has(Form::ArrayLines), "one JSON array per line"),
            (has(Form::Joined), "lines joined by --multiline"),
            (has(Form::Text), "lines of text"),
            (self.forms == 0, "empty"),
        ];
        forms.iter().filter(|(occurs, _)| *occurs).map(|(_, name)| *name).collect::<Vec<_>>().join(" and ")
    }

    fn not_json(&mut self, event: &[u8], form: Form) {
        self.first_not_json.get_or_insert(self.event_count);
        self.has_broken_start |=
            self.event_count == 1 && matches!(form, Form::Text) && begins_like_json(event);
        self.check_text(event);
        let frame = event.trim_ascii_start();
        if frame.len() < event.len() && (frame.starts_with(b"at ") || frame.starts_with(b"File \"")) {
            self.warn(Warning::StackTrace, || {
                "each line of a stack trace is stored as an event; to keep traces together, use --multiline REGEX with \
                 a pattern for the first line of each event"
                    .to_owned()
            });
        }
    }

    fn check_text(&mut self, event: &[u8]) {
        if !self.was_given(Warning::NotText) && (memchr(0, event).is_some() || str::from_utf8(event).is_err())
        {
            let number = self.event_count;
            self.warn(Warning::NotText, || {
                format!(
                    "event {number} has NUL bytes or is not UTF-8, and is stored unchanged; declare another encoding with \
                     --encoding, such as windows-1252, and remove binary data"
                )
            });
        }
    }

    #[cold]
    fn look_for_envelope(&mut self, object: &[u8]) {
        if self.was_given(Warning::Envelope) {
            return;
        }
        match envelope::suspect(object, 0) {
            Some((path, _)) if USUAL_ENVELOPES.contains(&&*path) => self.possible_envelope(&path),
            found => self.suspect = found.map(|(path, _)| path),
        }
    }

    fn possible_envelope(&mut self, path: &str) {
        self.warn(Warning::Envelope, || {
            let path = shown(path);
            format!(
                "an object with an array of objects in \"{path}\" is stored as one event; \
                 if those objects are the events, use --envelope {path} (with --again once the file is imported)"
            )
        });
    }

    fn was_given(&self, warning: Warning) -> bool {
        self.given & 1 << warning as u8 != 0
    }

    fn warn(&mut self, warning: Warning, message: impl FnOnce() -> String) {
        if !self.was_given(warning) {
            self.given |= 1 << warning as u8;
            self.warnings.push((warning, message()));
        }
    }
}

/// Whether a line begins with `{"` or `[{`, or is a lone brace or bracket. `{} INFO up` and `[12] up` do not.
fn begins_like_json(line: &[u8]) -> bool {
    line.trim_ascii_start().split_first().is_some_and(|(first, rest)| {
        matches!((*first, rest.trim_ascii_start()), (b'{', [] | [b'"', ..]) | (b'[', [] | [b'{', ..]))
    })
}

/// A name from the input, safe for a terminal.
fn shown(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect::<String>().escape_debug().to_string()
}
