//! Bytes of a segment's uncompressed file, which is the same on every member, wherever and however its blocks are stored.
//!
//! ```text
//! header │ block block block … │ contents │ places │ trailer        drawn in format
//!            └ from the file, or cold: whoever asks has them fetched, and asks again
//! ```

use std::ops::Range;

use bytes::Bytes;
use types::{
    ColdBlock,
    error::{Code, Error, Result},
};

use super::{
    Segment,
    codec::Codec,
    contents::Place,
    format::{HEADER_BYTES, align},
    pack::Packer,
};

impl Segment {
    /// Bytes of the segment's uncompressed file. Memory is twice the range, and two blocks.
    ///
    /// # Errors
    /// [`Code::NotFound`] for a range that is not within the file; [`Error::cold`] with all blocks that it needs;
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn file_part(&self, range: Range<u64>) -> Result<Bytes> {
        let file_bytes = self.summary().file_bytes;
        if range.start > range.end || range.end > file_bytes {
            let what =
                format!("{} has only {file_bytes} bytes: cannot read range {range:?}", self.path.display());
            return Err(Error::new(Code::NotFound, what));
        }
        let mut part = Part::new(range);
        part.put(0, &self.header());
        let mut packer = Packer::behind_header();
        let mut missing: Vec<ColdBlock> = Vec::new();
        for (number, block) in (0..).zip(&self.entries()?) {
            let place =
                Place { offset: align(packer.end()), stored_bytes: block.bytes, codec: Codec::None as u8 };
            let offset = place.offset;
            packer.place(place);
            if part.touches(offset..packer.end()) && !self.is_lost(block) {
                match self.load(number) {
                    Ok(bytes) => part.put(offset, &bytes),
                    Err(error) if error.cold_blocks().is_empty() => return Err(error),
                    Err(error) => missing.extend_from_slice(error.cold_blocks()),
                }
            }
        }
        if !missing.is_empty() {
            return Err(Error::cold(missing));
        }
        let end = packer.end();
        if part.touches(end..file_bytes) {
            part.put(end, &packer.ends(&self.contents()?, self.checksum)?);
        }
        Ok(part.bytes.into())
    }

    /// Cuts a range of the uncompressed file into parts that need one block each at most.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn cut_by_blocks(&self, range: Range<u64>) -> Result<Vec<Range<u64>>> {
        let (mut cuts, mut end) = (vec![range.start], HEADER_BYTES as u64);
        for bytes in [0].into_iter().chain(self.entries()?.iter().map(|block| block.bytes)) {
            end = align(end) + u64::from(bytes);
            cuts.extend(Some(end).filter(|end| range.contains(end)));
        }
        cuts.push(range.end);
        Ok(cuts.windows(2).map(|pair| pair[0]..pair[1]).filter(|part| !part.is_empty()).collect())
    }
}

/// A range that is being filled; what nothing is put into are the zeros between blocks.
pub(super) struct Part {
    pub(super) bytes: Vec<u8>,
    range: Range<u64>,
}

impl Part {
    pub(super) fn new(range: Range<u64>) -> Self {
        Self { bytes: vec![0; (range.end - range.start) as usize], range }
    }

    fn touches(&self, other: Range<u64>) -> bool {
        other.start < self.range.end && self.range.start < other.end
    }

    /// Puts those of the bytes at this offset of the file into it that are within.
    pub(super) fn put(&mut self, offset: u64, bytes: &[u8]) {
        let (from, to) = (self.range.start.max(offset), self.range.end.min(offset + bytes.len() as u64));
        if from < to {
            let source = &bytes[(from - offset) as usize..(to - offset) as usize];
            let at = (from - self.range.start) as usize;
            self.bytes[at..at + source.len()].copy_from_slice(source);
        }
    }
}
