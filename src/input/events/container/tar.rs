//! Finds the regular files of a tar archive as its bytes arrive: V7, ustar, GNU and pax. The caller reads each file's content.

use std::{mem, ops::Range};

use types::error::{Code, Error, Result};

const BLOCK_BYTES: usize = 512;
/// The longest GNU name or pax header.
pub const EXTENSION_BYTES_MAX: u64 = 1 << 20;

const NAME: Range<usize> = 0..100;
const MODE: Range<usize> = 100..108;
const SIZE: Range<usize> = 124..136;
const CHECKSUM: Range<usize> = 148..156;
const TYPE: usize = 156;
const MAGIC: Range<usize> = 257..263;
const PREFIX: Range<usize> = 345..500;

/// A regular file, whose content comes next.
#[derive(Debug, PartialEq, Eq)]
pub struct Member {
    pub name: String,
    pub bytes: u64,
}

/// Why a file of an archive is no log. Such a file may have secrets, as `.env` does, and is not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hidden {
    /// Its name or a folder's begins with a dot.
    ByName,
    /// macOS has added it by itself, so it is not worth a warning.
    ByMacOs,
}

impl Hidden {
    /// None for a visible file.
    pub fn of(path: &str) -> Option<Self> {
        let name = path.split('/').find(|name| name.starts_with('.') && !matches!(*name, "." | ".."))?;
        Some(if name.starts_with("._") || name == ".DS_Store" { Self::ByMacOs } else { Self::ByName })
    }
}

/// Reads all that lies between the contents of files. Archives one behind the other are one archive.
#[derive(Debug, Default)]
pub struct Headers {
    /// Padding, or the content of what is no file.
    skipped_bytes: u64,
    held: Vec<u8>,
    /// The type and length of the extension that is being read; otherwise a header is.
    extension: Option<(u8, usize)>,
    /// What extensions have said of the next entry.
    name: Option<String>,
    size: Option<u64>,
    is_at_end: bool,
    /// How many links were passed, and the name of the last.
    pub links: (u64, String),
}

impl Headers {
    /// Consumes `input` up to the content of the next file, or all of it.
    pub fn next_member(&mut self, input: &mut &[u8]) -> Result<Option<Member>> {
        loop {
            let skipped = self.skipped_bytes.min(input.len() as u64);
            self.skipped_bytes -= skipped;
            let wanted = self.extension.map_or(BLOCK_BYTES, |(_, bytes)| bytes);
            let rest = &input[skipped as usize..];
            let (taken, rest) = rest.split_at(rest.len().min(wanted - self.held.len()));
            self.held.extend_from_slice(taken);
            *input = rest;
            if self.held.len() < wanted {
                return Ok(None);
            }
            let held = mem::take(&mut self.held);
            match self.extension.take() {
                Some((kind, bytes)) => {
                    self.skipped_bytes = padding(bytes as u64);
                    if kind == b'L' { self.name = Some(text(&held)) } else { self.read_pax(&held)? }
                }
                None => {
                    if let Some(member) = self.read_header(&held)? {
                        return Ok(Some(member));
                    }
                }
            }
        }
    }

    /// Ends the archive. Only its last block, of zeros, shows that no file is missing.
    pub fn finish(&self) -> Result<()> {
        if self.is_at_end && is_zero(&self.held) { Ok(()) } else { Err(cut_short()) }
    }

    fn read_header(&mut self, header: &[u8]) -> Result<Option<Member>> {
        self.is_at_end = is_zero(header);
        if self.is_at_end {
            return Ok(None);
        }
        let size = number(&header[SIZE]).filter(|_| has_checksum(header)).ok_or_else(damaged)?;
        match header[TYPE] {
            kind @ (b'L' | b'x' | b'X') if size <= EXTENSION_BYTES_MAX => {
                self.extension = Some((kind, size as usize))
            }
            b'L' | b'x' | b'X' => return Err(damaged()),
            // A global pax header, and the long name of a link's target.
            b'g' | b'K' => self.skipped_bytes = size.saturating_add(padding(size)),
            b'S' | b'M' => return Err(in_parts()),
            kind => {
                let name = self.name.take().unwrap_or_else(|| name(header));
                let bytes = self.size.take().unwrap_or(size);
                match kind {
                    // Links, devices, directories and pipes have no content, whatever their size.
                    b'1' | b'2' => self.links = (self.links.0 + 1, name),
                    b'3'..=b'6' => {}
                    // GNU's listing of a directory, and its volume label.
                    b'D' | b'V' => self.skipped_bytes = bytes.saturating_add(padding(bytes)),
                    _ if bytes == 0 && name.ends_with('/') => {}
                    // POSIX reads an unknown type as a regular file.
                    _ => {
                        self.skipped_bytes = padding(bytes);
                        return Ok(Some(Member { name, bytes }));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Each record is `LENGTH KEY=VALUE\n`.
    fn read_pax(&mut self, mut records: &[u8]) -> Result<()> {
        let decimal = |digits: &[u8]| str::from_utf8(digits).ok()?.parse::<u64>().ok();
        while !is_zero(records) {
            let space = memchr::memchr(b' ', records).ok_or_else(damaged)?;
            let length = decimal(&records[..space]).and_then(|length| usize::try_from(length).ok());
            let record = length.and_then(|length| records.get(space + 1..length)).ok_or_else(damaged)?;
            records = &records[space + 1 + record.len()..];
            let record = record.strip_suffix(b"\n").ok_or_else(damaged)?;
            if let Some(path) = record.strip_prefix(b"path=") {
                self.name = Some(text(path));
            } else if let Some(size) = record.strip_prefix(b"size=") {
                self.size = Some(decimal(size).ok_or_else(damaged)?);
            } else if record.starts_with(b"GNU.sparse.") {
                return Err(in_parts());
            }
        }
        Ok(())
    }
}

/// Whether `start` begins with a header; None if it is too short to tell.
pub(super) fn begins(start: &[u8]) -> Option<bool> {
    let mut mode = start.iter().take(MODE.end).skip(MODE.start);
    if !mode.all(|byte| matches!(byte, b'0'..=b'7' | b' ' | 0)) {
        return Some(false);
    }
    if let Some(header) = start.get(..BLOCK_BYTES) {
        return Some(header.contains(&0) && has_checksum(header));
    }
    // A pipe may pause after its first line or object, and a name has neither.
    let first_nul = memchr::memchr(0, start).unwrap_or(start.len());
    start.iter().take(first_nul.max(NAME.end)).any(|byte| matches!(byte, b'\n' | b'"')).then_some(false)
}

/// The error of an archive that ends too early.
pub fn cut_short() -> Error {
    Error::new(Code::Malformed, "the tar archive is truncated")
}

fn damaged() -> Error {
    Error::new(Code::Malformed, "the tar archive has a corrupt header")
}

fn in_parts() -> Error {
    Error::new(
        Code::Malformed,
        "the tar archive has a sparse or multi-volume file, which is unsupported: unpack it first",
    )
}

fn has_checksum(header: &[u8]) -> bool {
    let byte = |(at, byte): (usize, &u8)| u64::from(if CHECKSUM.contains(&at) { b' ' } else { *byte });
    number(&header[CHECKSUM]).is_some_and(|sum| sum == header.iter().enumerate().map(byte).sum::<u64>())
}

/// Octal digits, or GNU's base 256 from 8 GiB on.
fn number(field: &[u8]) -> Option<u64> {
    if let [0x80, digits @ ..] = field {
        return digits.iter().try_fold(0_u64, |sum, digit| Some(sum.checked_mul(256)? | u64::from(*digit)));
    }
    let octal =
        |sum: u64, digit: &u8| matches!(digit, b'0'..=b'7').then(|| sum * 8 + u64::from(digit - b'0'));
    before_nul(field).trim_ascii().iter().try_fold(0, octal)
}

fn name(header: &[u8]) -> String {
    let (prefix, name) = (text(&header[PREFIX]), text(&header[NAME]));
    if header[MAGIC] == *b"ustar\0" && !prefix.is_empty() { format!("{prefix}/{name}") } else { name }
}

fn text(field: &[u8]) -> String {
    String::from_utf8_lossy(before_nul(field)).into_owned()
}

fn before_nul(field: &[u8]) -> &[u8] {
    &field[..memchr::memchr(0, field).unwrap_or(field.len())]
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

const fn padding(bytes: u64) -> u64 {
    bytes.wrapping_neg() % BLOCK_BYTES as u64
}
