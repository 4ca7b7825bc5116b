//! What the input so far says about the rest, and the loop that takes one step after another.
//!
//! A step either decides from the bytes that it has, as it would with any bytes after them, or halts with `Cut` and changes
//! nothing. That is why the events do not depend on how the input is cut into pieces.

use memchr::memrchr2;
use types::error::Result;

use super::{
    Emit, Layout, Options,
    envelope::Envelope,
    report::Report,
    text::{Halt, Text},
};

/// What comes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    LineStart,
    /// Another value on the line of the last one, or the end of that line.
    NextValue,
    /// The rest of a line in which JSON broke.
    Text,
    Element,
    /// A comma, or the end of the array.
    Separator,
    /// The fields of an envelope after its array.
    EnvelopeEnd(Envelope),
}

#[derive(Clone, Debug)]
pub(super) struct State {
    pub expected: Expected,
    /// `Detect` turns into `JsonLines` at the first line of text.
    pub layout: Layout,
    /// The envelope whose array is being read.
    pub envelope: Option<Envelope>,
    /// An object was no envelope, so only the first field of later objects is looked at.
    pub has_plain_object: bool,
    pub has_event_list: bool,
    /// How much of what follows belongs to JSON that broke. Those lines are not searched for values again, which would take
    /// quadratic time.
    pub broken_bytes: usize,
    /// With `multiline`: how much of what follows is known to belong to one event.
    pub joined_bytes: usize,
    pub has_overruled: bool,
    pub report: Report,
}

impl State {
    pub fn new(layout: Layout) -> Self {
        Self {
            expected: Expected::LineStart,
            layout,
            envelope: None,
            has_plain_object: false,
            has_event_list: false,
            broken_bytes: 0,
            joined_bytes: 0,
            has_overruled: false,
            report: Report::default(),
        }
    }

    /// Gives out the events at the start of `text`, and returns how many bytes they took.
    pub fn split(&mut self, text: Text<'_>, options: &Options, emit: &mut Emit<'_>) -> Result<usize> {
        let mut at = 0;
        while at < text.bytes.len() {
            let rest = text.after(at);
            match self.step(rest, options, emit) {
                Ok(used) => {
                    at += used;
                    self.broken_bytes = self.broken_bytes.saturating_sub(used);
                }
                Err(Halt::Cut) if !text.is_whole => break,
                Err(Halt::Cut) => self.break_off(rest.bytes),
                Err(Halt::Broken(len)) => self.break_off(&rest.bytes[..len]),
                Err(Halt::Failed(error)) => return Err(error),
            }
        }
        if text.is_whole {
            self.break_off(&[]);
            self.report.end();
        }
        Ok(at)
    }

    /// Takes what is expected from the start of `text`, and returns its length.
    #[inline]
    fn step(&mut self, text: Text<'_>, options: &Options, emit: &mut Emit<'_>) -> Result<usize, Halt> {
        if let Some(first_line) = &options.multiline {
            return self.joined_lines(text, first_line, options.goes_on, emit);
        }
        let field = options.envelope.as_deref();
        match self.expected {
            Expected::LineStart if self.layout == Layout::Detect => self.value(text, field, emit),
            Expected::LineStart if self.layout == Layout::JsonLines && self.broken_bytes == 0 => {
                self.line_or_value(text, field, emit)
            }
            Expected::LineStart | Expected::Text => self.line(text, emit),
            Expected::NextValue => self.value(text, field, emit),
            Expected::Element => self.element(text, emit),
            Expected::Separator => self.separator(text),
            Expected::EnvelopeEnd(envelope) => self.envelope_end(text, envelope, emit),
        }
    }

    /// Goes on by lines, after `read` turned out not to be JSON. The last line of `read` may begin a value of its own.
    fn break_off(&mut self, read: &[u8]) {
        if matches!(self.expected, Expected::Element | Expected::Separator | Expected::EnvelopeEnd(_)) {
            self.report.unclosed();
        }
        let before_last_byte = &read[..read.len().saturating_sub(1)];
        self.broken_bytes = memrchr2(b'\n', b'\r', before_last_byte).map_or(0, |end| end + 1);
        (self.expected, self.layout, self.envelope) = (Expected::Text, Layout::JsonLines, None);
    }
}
