//! The steps that take lines.

use base::wire::text::without_mark;
use regex::bytes::Regex;
use types::VALUE_BYTES_MAX;

use super::{
    Emit, GoesOn, Layout,
    input::leading_nuls,
    report::Form,
    state::{Expected, State},
    text::{Halt, RECORD_SEPARATOR, Text},
};
use crate::events::json::{Scanner, Stop, is_json};

/// The shortest run of NULs that is dropped from the start of a line. Fewer may be part of a character of UTF-16 or UTF-32.
const NUL_RUN: &[u8] = &[0; 4];

impl State {
    /// Takes a line, whatever it holds.
    #[inline]
    pub(super) fn line(&mut self, text: Text<'_>, emit: &mut Emit<'_>) -> Result<usize, Halt> {
        let (line, used) = text.first_line()?;
        let line = without_mark(line);
        self.expected = Expected::LineStart;
        self.emit_line(line, is_json(line), emit)?;
        Ok(used)
    }

    /// Takes a line, unless the line holds several values or the start of one.
    #[inline]
    pub(super) fn line_or_value(
        &mut self,
        text: Text<'_>,
        field: Option<&str>,
        emit: &mut Emit<'_>,
    ) -> Result<usize, Halt> {
        let (line, used) = match text.first_line() {
            Ok((line, used)) if line.len() <= VALUE_BYTES_MAX => (without_mark(line), used),
            // The last byte may be the CR of a line end.
            Err(halt) if text.bytes.len() <= VALUE_BYTES_MAX + 1 => return Err(halt),
            _ => return self.value(text, field, emit),
        };
        let start = line.strip_prefix(&[RECORD_SEPARATOR]).unwrap_or(line);
        if field.is_some() && start.trim_ascii_start().starts_with(b"{") {
            return self.value(text, field, emit);
        }
        if is_json(start) {
            self.emit_line(start, true, emit)?;
            return Ok(used);
        }
        // Only the first column counts: an indented brace is part of a message.
        match start.trim_ascii_end() {
            [b'{', ..] => return self.value(text, field, emit),
            [row @ .., b','] if row.starts_with(b"[") && is_json(row) => self.emit_line(row, true, emit)?,
            array @ ([b'['] | [b'[', .., b'{' | b'}' | b',']) if is_unfinished(array) => {
                return self.value(text, field, emit);
            }
            _ => self.emit_line(line, false, emit)?,
        }
        Ok(used)
    }

    /// Takes a line that `first_line` matches, with the lines up to the next such line.
    pub(super) fn joined_lines(
        &mut self,
        text: Text<'_>,
        first_line: &Regex,
        goes_on: Option<GoesOn>,
        emit: &mut Emit<'_>,
    ) -> Result<usize, Halt> {
        if self.joined_bytes == 0 {
            let (line, used) = text.first_line()?;
            let line = without_mark(line);
            if !first_line.is_match(line) {
                // Joined, a whole file that the pattern does not fit would be one event.
                if !is_blank(line) {
                    self.report.unmatched_line();
                }
                return self.line(text, emit);
            }
            self.joined_bytes = used;
        }
        while self.joined_bytes < text.bytes.len() || !text.is_whole {
            let (line, used) = text.after(self.joined_bytes).first_line()?;
            if first_line.is_match(without_mark(line)) {
                let event = without_mark(&text.bytes[..self.joined_bytes]);
                if !goes_on.is_some_and(|goes_on| goes_on(event, line)) {
                    break;
                }
                self.has_overruled = true;
            }
            self.joined_bytes += used;
        }
        let used = std::mem::take(&mut self.joined_bytes);
        let event = without_blank_end(without_mark(&text.bytes[..used]));
        if !event.is_empty() {
            let is_valid = is_json(event);
            self.report.joined_event(event, is_valid);
            emit(event, is_valid)?;
        }
        Ok(used)
    }

    #[inline]
    fn emit_line(&mut self, line: &[u8], is_json: bool, emit: &mut Emit<'_>) -> Result<(), Halt> {
        if !is_json && line.starts_with(NUL_RUN) && self.layout != Layout::Lines {
            return self.emit_line_after_nuls(line, emit);
        }
        let form = match line.trim_ascii_start() {
            [] => return Ok(()),
            [b'{', ..] if is_json => Form::ObjectLines,
            [b'[', ..] if is_json => Form::ArrayLines,
            _ => Form::Text,
        };
        self.report.event(line, form, is_json);
        Ok(emit(line, is_json)?)
    }

    #[cold]
    fn emit_line_after_nuls(&mut self, line: &[u8], emit: &mut Emit<'_>) -> Result<(), Halt> {
        let count = leading_nuls(line);
        self.report.dropped_inner_nuls(count);
        self.emit_line(&line[count..], is_json(&line[count..]), emit)
    }
}

fn is_unfinished(value: &[u8]) -> bool {
    Scanner::new(value, false).value() == Err(Stop::Cut)
}

fn is_blank(line: &[u8]) -> bool {
    line.trim_ascii_start().is_empty()
}

/// Lines without the last line end and the blank lines at their end.
fn without_blank_end(lines: &[u8]) -> &[u8] {
    let text_len = lines.trim_ascii_end().len();
    let spaces = lines[text_len..].iter().take_while(|byte| !matches!(byte, b'\n' | b'\r')).count();
    &lines[..if text_len == 0 { 0 } else { text_len + spaces }]
}
