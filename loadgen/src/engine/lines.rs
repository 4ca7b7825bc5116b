//! Reads an NDJSON file, plain or compressed, in whatever coding an editor saved it, in the pieces it is sent in.
//!
//! Where a chunk begins and ends follows from the file and the chunk size alone, because a rerun has to send the same
//! bytes under the same idempotency key.

use std::{
    io::{self, BufRead, BufReader, Cursor, Read},
    path::Path,
};

use base::wire::text::{MARK, ToUtf8, UTF_8};
use types::plural::counted;

use crate::engine::event_file;

/// The longest line: a 64 MiB value in base64 with its key, and room for escapes.
const LINE_BYTES_MAX: u64 = 128 << 20;
/// A chunk ends early once it has this many bytes, so that it stays under the server's request limit.
const CHUNK_BYTES: usize = 32 << 20;
const READ_BYTES: usize = 256 << 10;

/// Some lines of the file, whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// From 0.
    pub number: u64,
    /// Line number of its first line, from 1, counting all lines of the file.
    pub first_line: u64,
    /// Line number of its last line.
    pub last_line: u64,
    /// Lines that are not blank.
    pub records: u64,
    /// Its lines as they stand in the file, without the blank ones.
    pub bytes: Vec<u8>,
    /// Line numbers of the blank ones.
    pub blank: Vec<u64>,
}

impl Chunk {
    /// Where the `nth` of its records, from 1, stands in the file.
    pub fn line_of(&self, nth: u64) -> u64 {
        let mut line = self.first_line + nth.saturating_sub(1);
        for blank in &self.blank {
            line += u64::from(*blank <= line);
        }
        line
    }

    /// Leaves out all but the first `records` lines.
    pub fn cut(&mut self, records: u64) {
        if records >= self.records {
            return;
        }
        let ends = memchr::memchr_iter(b'\n', &self.bytes);
        let end = if records == 0 { 0 } else { ends.take(records as usize).last().map_or(0, |at| at + 1) };
        self.bytes.truncate(end);
        self.records = records;
    }
}

/// [`Chunks::open`] or [`Chunks::of_events`].
pub type Open = fn(&Path, u64) -> Result<Chunks, String>;

/// The chunks of a file.
pub struct Chunks {
    source: Box<dyn BufRead + Send>,
    name: String,
    chunk_records: u64,
    number: u64,
    line: u64,
}

impl Chunks {
    /// Opens the file; compression is recognised by its first bytes, whatever the name.
    pub fn open(path: &Path, chunk_records: u64) -> Result<Self, String> {
        let name = path.display().to_string();
        let plain = input::files::open(path).map_err(|error| format!("failed to open {name}: {error}"))?;
        let text =
            Utf8 { source: plain, text: ToUtf8::new(event_file::encoding()), converted: Cursor::default() };
        let source = Box::new(BufReader::with_capacity(READ_BYTES, text));
        Ok(Self { source, name, chunk_records, number: 0, line: 0 })
    }

    /// As [`Chunks::open`], with a line for each event that `scribe import --stream` finds in the file.
    pub fn of_events(path: &Path, chunk_records: u64) -> Result<Self, String> {
        let source = Box::new(BufReader::with_capacity(READ_BYTES, event_file::Lines::open(path)));
        Ok(Self { source, name: path.display().to_string(), chunk_records, number: 0, line: 0 })
    }

    /// Passes over all lines before this one, counted from 1.
    pub fn skip_to(&mut self, line: u64) -> Result<(), String> {
        while self.line + 1 < line {
            let read = self.source.skip_until(b'\n');
            if read
                .map_err(|error| format!("failed to read {}, line {}: {error}", self.name, self.line + 1))?
                == 0
            {
                return Err(format!(
                    "{} has {}: there is no line {line}",
                    self.name,
                    counted(self.line, "line")
                ));
            }
            self.line += 1;
        }
        Ok(())
    }

    fn read(&mut self) -> Result<Option<Chunk>, String> {
        let mut chunk = Chunk {
            number: self.number,
            first_line: self.line + 1,
            last_line: self.line,
            records: 0,
            bytes: Vec::new(),
            blank: Vec::new(),
        };
        while chunk.records < self.chunk_records && chunk.bytes.len() < CHUNK_BYTES {
            let from = chunk.bytes.len();
            let read = (&mut self.source)
                .take(LINE_BYTES_MAX + 1)
                .read_until(b'\n', &mut chunk.bytes)
                .map_err(|error| format!("failed to read {}, line {}: {error}", self.name, self.line + 1))?;
            if read == 0 {
                break;
            }
            self.line += 1;
            if read as u64 > LINE_BYTES_MAX {
                return Err(format!("{}, line {}: longer than {LINE_BYTES_MAX} bytes", self.name, self.line));
            }
            chunk.last_line = self.line;
            // Of each file that was joined to another, the mark is still there.
            if chunk.bytes[from..].starts_with(MARK) {
                chunk.bytes.drain(from..from + MARK.len());
            }
            if chunk.bytes[from..].trim_ascii().is_empty() {
                chunk.blank.push(self.line);
                chunk.bytes.truncate(from);
                continue;
            }
            if chunk.bytes.last() != Some(&b'\n') {
                chunk.bytes.push(b'\n');
            }
            chunk.records += 1;
        }
        self.number += 1;
        Ok((chunk.records > 0).then_some(chunk))
    }
}

/// Text in UTF-8, whatever it was saved as.
struct Utf8 {
    source: Box<dyn BufRead + Send>,
    text: ToUtf8,
    converted: Cursor<Vec<u8>>,
}

impl Read for Utf8 {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let refused = |why| io::Error::other(types::error::Error::from(why).message().to_owned());
        while self.converted.fill_buf()?.is_empty() {
            if self.text.encoding() == Some(UTF_8) {
                return self.source.read(out);
            }
            let bytes = self.source.fill_buf()?;
            let count = bytes.len();
            if count == 0 {
                let (held, cut) = self.text.finish().map_err(refused)?;
                self.converted = Cursor::new(held.into_iter().chain(cut).collect());
                break;
            }
            self.converted = Cursor::new(self.text.push(bytes, &mut Vec::new()).map_err(refused)?.to_vec());
            self.source.consume(count);
        }
        self.converted.read(out)
    }
}

impl Iterator for Chunks {
    type Item = Result<Chunk, String>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write};

    use super::*;

    #[test]
    fn chunks_are_whole_lines_plain_or_gzip() {
        let dir = tempfile::tempdir().unwrap();
        let text = b"{1}\n\n{2}\r\n  \n{3}\n{4}\n{5}";
        let (plain, gzip) = (dir.path().join("plain.gz"), dir.path().join("packed"));
        fs::write(&plain, text).unwrap();
        let mut encoder =
            flate2::write::GzEncoder::new(fs::File::create(&gzip).unwrap(), flate2::Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap();
        for path in [&plain, &gzip] {
            let chunks: Vec<Chunk> = Chunks::open(path, 2).unwrap().map(Result::unwrap).collect();
            let seen: Vec<_> =
                chunks.iter().map(|c| (c.number, c.first_line, c.last_line, c.records)).collect();
            assert_eq!(seen, [(0, 1, 3, 2), (1, 4, 6, 2), (2, 7, 7, 1)]);
            assert_eq!(chunks[0].bytes, b"{1}\n{2}\r\n");
            assert_eq!(chunks[2].bytes, b"{5}\n", "a last line without its end gets one");
            assert_eq!([1, 2].map(|nth| chunks[0].line_of(nth)), [1, 3]);
            assert_eq!([1, 2].map(|nth| chunks[1].line_of(nth)), [5, 6]);
            let mut rest = Chunks::open(path, 2).unwrap();
            rest.skip_to(4).unwrap();
            assert_eq!(
                rest.next().unwrap().unwrap().bytes,
                chunks[1].bytes,
                "a chunk is the same from its line on"
            );
            assert!(rest.skip_to(9).unwrap_err().contains("has 7 lines"));
        }
    }

    #[test]
    fn marks_and_utf16_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let text = "\u{feff}{\u{e9}\u{1f600}}\r\n".repeat(50_000);
        let in_order = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
        for bytes in [text.clone().into_bytes(), in_order(u16::to_le_bytes), in_order(u16::to_be_bytes)] {
            fs::write(&path, bytes).unwrap();
            let chunk = Chunks::open(&path, 100_000).unwrap().next().unwrap().unwrap();
            assert_eq!(chunk.records, 50_000);
            assert!(chunk.bytes == "{\u{e9}\u{1f600}}\r\n".repeat(50_000).into_bytes());
        }
    }

    #[test]
    fn a_broken_file_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("torn.gz");
        fs::write(&path, [0x1f, 0x8b, 8, 0, 0]).unwrap();
        let error = Chunks::open(&path, 2).err().unwrap();
        assert!(error.contains("torn.gz: the gzip data is truncated"), "{error}");
        assert!(Chunks::open(&dir.path().join("none"), 2).err().unwrap().contains("failed to open"));
        fs::write(&path, "\n \n").unwrap();
        assert!(Chunks::open(&path, 2).unwrap().next().is_none());
    }
}
