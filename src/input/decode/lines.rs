//! Numbered lines of a text that arrives in pieces, and the error that names one.
//!
//! A line that lies whole in its piece is not copied. Blank lines and byte-order marks are dropped; a declared encoding is converted.

use base::wire::text::{Declared, Refusal, ToUtf8, without_mark};
use types::error::{Error, Result};

use super::at;

/// An invalid line of a file or a request body.
#[derive(Debug)]
#[non_exhaustive]
pub struct LineError {
    /// The line number, from 1.
    pub line: u64,
    /// What is wrong with the line.
    pub error: Error,
}

impl LineError {
    /// What is wrong with the line of this number.
    #[must_use]
    pub const fn new(line: u64, error: Error) -> Self {
        Self { line, error }
    }
}

impl From<Refusal> for LineError {
    fn from(refusal: Refusal) -> Self {
        Self { line: 1, error: refusal.into() }
    }
}

impl From<LineError> for Error {
    fn from(LineError { line, error }: LineError) -> Self {
        at(format_args!("line {line}"), &error)
    }
}

#[derive(Debug, Default)]
pub struct Lines {
    text: ToUtf8,
    /// Holds a piece that did not come as UTF-8.
    converted: Vec<u8>,
    /// The line that was cut by the end of the last piece.
    carry: Vec<u8>,
    /// Number of the last line read.
    line: u64,
}

impl Lines {
    /// A reader at the start of its text.
    pub fn new(encoding: Declared) -> Self {
        Self { text: ToUtf8::new(encoding), ..Self::default() }
    }

    /// Bytes of a line whose end has not come.
    pub fn held_bytes(&self) -> usize {
        self.carry.len()
    }

    /// Calls `read` with each line that ends in this piece.
    pub fn push(&mut self, piece: &[u8], read: impl FnMut(&[u8]) -> Result<()>) -> Result<(), LineError> {
        let mut converted = std::mem::take(&mut self.converted);
        let text = self.text.push(piece, &mut converted)?;
        self.split(text, read)?;
        self.converted = converted;
        Ok(())
    }

    fn split(&mut self, mut rest: &[u8], mut read: impl FnMut(&[u8]) -> Result<()>) -> Result<(), LineError> {
        while let Some(end) = memchr::memchr(b'\n', rest) {
            self.line += 1;
            if self.carry.is_empty() {
                read_line(self.line, &rest[..end], &mut read)?;
            } else {
                self.carry.extend_from_slice(&rest[..end]);
                read_line(self.line, &std::mem::take(&mut self.carry), &mut read)?;
            }
            rest = &rest[end + 1..];
        }
        self.carry.extend_from_slice(rest);
        Ok(())
    }

    /// Ends the text; the last line needs no newline.
    pub fn finish(mut self, mut read: impl FnMut(&[u8]) -> Result<()>) -> Result<(), LineError> {
        let (held, cut) = self.text.finish()?;
        self.split(&held, &mut read)?;
        self.carry.extend(cut);
        read_line(self.line + 1, &self.carry, read)
    }
}

fn read_line(line: u64, text: &[u8], read: impl FnOnce(&[u8]) -> Result<()>) -> Result<(), LineError> {
    let text = without_mark(text);
    if text.trim_ascii().is_empty() {
        return Ok(());
    }
    read(text).map_err(|error| LineError { line, error })
}
