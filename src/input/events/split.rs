//! Splits a body or a file into events as its bytes arrive. Content is never an error: where JSON breaks, the rest of the line
//! is an event.
//!
//! `input` turns the bytes into UTF-8. `state` takes one step after another through that text, by `lines` or by `values`,
//! which asks `envelope` whether an object only wraps the events. `report` keeps what the user should be told.

mod envelope;
mod input;
mod lines;
mod report;
mod state;
mod text;
mod values;

use base::wire::text::{Declared, without_mark};
use memchr::{memchr, memchr2};
use types::{
    VALUE_BYTES_MAX,
    error::{Code, Error, Result},
};

use self::{
    input::Input,
    state::{Expected, State},
    text::Text,
};
use super::json::is_json;

/// Takes an event, and whether the event is valid JSON.
pub type Emit<'a> = dyn FnMut(&[u8], bool) -> Result<()> + 'a;

/// The most bytes that are held while the end of one line or object has not come.
const HELD_BYTES_MAX: usize = 2 * VALUE_BYTES_MAX;
/// With this many bytes held, a line or an object is known to be too long for one event, and may be split further.
const OVERSIZED_BYTES: usize = VALUE_BYTES_MAX + 1024;

/// What is known of the input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Layout {
    /// Each line that is not blank is an event.
    Lines,
    /// JSON objects, arrays, a Kubernetes `EventList` or CloudTrail's `Records`; lines otherwise.
    #[default]
    Detect,
    /// Declared as NDJSON. Each line that is JSON is an event; objects that share a line or span lines are still told apart.
    JsonLines,
}

/// How to split an input.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// What is known of the input.
    pub layout: Layout,
    /// The field of each object whose elements are the events, or a path such as `hits.hits`. Other fields are left out, with a
    /// warning. [`Layout::Lines`] ignores it.
    pub envelope: Option<String>,
    /// Matches the lines that begin an event; other lines belong to the event before them. Overrides the other options.
    pub multiline: Option<regex::bytes::Regex>,
    /// Overrules `multiline` for a line that matches.
    pub goes_on: Option<GoesOn>,
}

/// Takes the text of an event so far and the next line, and says whether the line belongs to the event.
pub type GoesOn = fn(&[u8], &[u8]) -> bool;

/// Gives the same events however its input is cut into pieces.
#[derive(Debug)]
pub struct Splitter {
    options: Options,
    input: Box<Input>,
    state: Box<State>,
    /// An unfinished event is scanned again when this many bytes are held, so that a long event costs linear time.
    retry_len: usize,
}

impl Splitter {
    /// A splitter at the start of its input.
    #[must_use]
    pub fn new(layout: Layout) -> Self {
        Self::with_options(Options { layout, ..Options::default() })
    }

    /// A splitter at the start of its input.
    #[must_use]
    pub fn with_options(options: Options) -> Self {
        Self { state: Box::new(State::new(options.layout)), options, input: Box::default(), retry_len: 0 }
    }

    /// A splitter that spends no time on looking for what [`Splitter::take_warnings`] would give.
    #[must_use]
    pub fn without_warnings(layout: Layout) -> Self {
        let mut splitter = Self::new(layout);
        splitter.state.report.mute();
        splitter
    }

    /// The same splitter, before its first piece, for a text in this encoding.
    #[must_use]
    pub fn in_encoding(mut self, encoding: Declared) -> Self {
        self.input.declare(encoding);
        self
    }

    /// Bytes that were taken and are in no event yet.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.input.held_bytes()
    }

    /// Whether events came from a Kubernetes `EventList`, and so carry ids.
    #[must_use]
    pub fn has_event_list(&self) -> bool {
        self.state.has_event_list
    }

    /// Whether [`Options::goes_on`] has kept a line with its event.
    #[must_use]
    pub fn has_overruled(&self) -> bool {
        self.state.has_overruled
    }

    /// Takes the next piece. Complete events may be held back until [`Splitter::flush`].
    ///
    /// # Errors
    /// Those of `emit`; [`Code::TooLarge`] when an event does not end within 128 MiB; [`Code::Malformed`] for UTF-32, and
    /// for UTF-16 that nothing declares.
    pub fn push(&mut self, piece: &[u8], emit: &mut Emit<'_>) -> Result<()> {
        let (first_line, rest) = piece.split_at(memchr(b'\n', piece).map_or(piece.len(), |end| end + 1));
        self.hold(first_line)?;
        // The first line ends the event that was held, as a rule. The others are then split where they lie.
        if !rest.is_empty() && self.held_bytes() <= piece.len() && self.input.takes_pieces_as_they_are() {
            self.flush(emit)?;
            if self.held_bytes() == 0 {
                let text = Text { bytes: rest, is_whole: false, has_cr_ends: false };
                let used = self.state.split(text, &self.options, emit)?;
                self.hold(&rest[used..])?;
                return self.wait_for_more();
            }
        }
        self.hold(rest)?;
        if self.is_due() { self.flush(emit) } else { Ok(()) }
    }

    /// Gives out all events that are known to be complete. An object at the start of a line is not, until something follows it.
    ///
    /// # Errors
    /// As [`Splitter::push`].
    pub fn flush(&mut self, emit: &mut Emit<'_>) -> Result<()> {
        self.split(false, emit)
    }

    /// Ends the input.
    ///
    /// # Errors
    /// As [`Splitter::push`].
    pub fn finish(mut self, emit: &mut Emit<'_>) -> Result<()> {
        self.end(emit)
    }

    /// Ends the input, and keeps the splitter for [`Splitter::take_warnings`] and [`Splitter::form`].
    ///
    /// # Errors
    /// As [`Splitter::push`].
    pub fn end(&mut self, emit: &mut Emit<'_>) -> Result<()> {
        self.split(true, emit)
    }

    /// Ends an input that may go on later. Gives out only the events that no later bytes can change, and a complete JSON value at
    /// the end. Returns whether an unfinished event is left.
    ///
    /// # Errors
    /// As [`Splitter::push`].
    pub fn pause(&mut self, emit: &mut Emit<'_>) -> Result<bool> {
        let is_within_character = self.input.pause()?.is_some();
        self.flush(emit)?;
        let rest = self.input.text(false).bytes;
        let is_whole = match without_mark(rest).trim_ascii() {
            _ if is_within_character => false,
            [] => true,
            _ if self.options.multiline.is_some() => false,
            // A line of text may begin with `[1234]` or `{}`.
            value @ [b'{' | b'[', ..] => {
                (rest.ends_with(b"\n") || memchr2(b'"', b',', value).is_some()) && is_json(value)
            }
            _ => false,
        };
        let is_finished = is_whole
            && matches!(self.state.expected, Expected::LineStart | Expected::NextValue | Expected::Text);
        if is_finished {
            self.end(emit)?;
        }
        Ok(!is_finished)
    }

    /// The warnings since the last call. Each kind is given once. Some are known only at the end of the input.
    pub fn take_warnings(&mut self) -> Vec<String> {
        self.state.report.take_warnings()
    }

    /// Drops the warnings about objects that may wrap the events, also later ones.
    pub fn mute_envelopes(&mut self) {
        self.state.report.mute_envelopes();
    }

    /// Drops the warning about stack traces, also a later one.
    pub fn mute_stack_traces(&mut self) {
        self.state.report.mute_stack_traces();
    }

    /// Whether events were the elements of an array.
    #[must_use]
    pub fn has_elements(&self) -> bool {
        self.state.report.has(report::Form::Elements)
    }

    /// The form of the input so far, such as `one JSON object a line` or `the elements of "Records", UTF-16LE`.
    #[must_use]
    pub fn form(&self) -> String {
        let mut parts = vec![self.state.report.form()];
        parts.extend(self.input.peculiarities().map(str::to_owned));
        parts.join(", ")
    }

    /// Takes the next piece without splitting it.
    pub fn hold(&mut self, piece: &[u8]) -> Result<()> {
        self.input.push(piece)
    }

    /// Whether enough has come to try again.
    pub fn is_due(&self) -> bool {
        self.held_bytes() >= self.retry_len
    }

    /// No more events than this are held. Far cheaper than [`Splitter::preview`].
    pub fn held_events_max(&self) -> usize {
        // Each event but the last ends with or before one of these bytes. Broken JSON may add one more to a line.
        let ends =
            |byte: &u8| u8::from((*byte == b',') | (*byte | 0x20 == b'}')) + 2 * u8::from(*byte <= b'\r');
        // Chunks of a fixed size, which the compiler vectorizes.
        let (chunks, rest) = self.input.text(false).bytes.as_chunks::<64>();
        let in_chunks = chunks.iter().map(|chunk| usize::from(chunk.iter().map(ends).sum::<u8>()));
        2 + in_chunks.sum::<usize>() + usize::from(rest.iter().map(ends).sum::<u8>())
    }

    /// Shows the events that [`Splitter::split`] would give.
    pub fn preview(&self, is_end: bool, emit: &mut Emit<'_>) -> Result<()> {
        self.state.clone().split(self.input.text(is_end), &self.options, emit).map(drop)
    }

    /// Gives out the complete events; at the end of the input, all that is held.
    pub fn split(&mut self, is_end: bool, emit: &mut Emit<'_>) -> Result<()> {
        if is_end {
            self.input.end()?;
        }
        if let Some(count) = self.input.take_dropped_nuls(is_end) {
            self.state.report.dropped_nuls(count);
        }
        let used = self.state.split(self.input.text(is_end), &self.options, emit)?;
        self.input.consume(used);
        if is_end && self.input.ends_in_another_encoding() {
            self.state.report.mixed_encodings();
        }
        self.wait_for_more()
    }

    /// Decides when what is still held is scanned again.
    fn wait_for_more(&mut self) -> Result<()> {
        let held = self.held_bytes();
        if held >= HELD_BYTES_MAX {
            return Err(self.too_large());
        }
        self.retry_len =
            (2 * held).min(if held < OVERSIZED_BYTES { OVERSIZED_BYTES } else { HELD_BYTES_MAX });
        Ok(())
    }

    fn too_large(&self) -> Error {
        let advice = match self.input.text(false).bytes.trim_ascii_start() {
            _ if self.options.multiline.is_some() => {
                "; check that --multiline matches the first line of each event"
            }
            [b'{', ..] => {
                "; if a field of this object holds the events, use `scribe import --envelope FIELD`"
            }
            _ => "",
        };
        Error::new(Code::TooLarge, format!("an event must be at most {VALUE_BYTES_MAX} bytes{advice}"))
    }
}

#[cfg(test)]
mod tests;
