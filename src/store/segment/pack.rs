//! The same segment, stored in another way.
//!
//! Takes the blocks of a segment in order, gives the bytes of a file with the same header and contents, hence the same
//! digest: a file for a node or a backup, or an archived object, which does without leaf hashes and key table.

use std::io::{self, Write};

use base::{env::File, threads::budget};
use bytes::Bytes;
use rkyv::rancor;
use types::error::{Code, Error, Result};

use super::{
    Packing, Segment,
    block_index::Block,
    codec::{Codec, has_checksum},
    contents::{Place, Places},
    format::{HEADER_BYTES, Trailer, align},
    reader::Source,
};

impl Segment {
    /// Writes a copy of this segment with all its blocks, stored by `packing` where that makes them smaller.
    /// Every block is checked on the way; memory is one block, and those that this segment's file leaves out.
    ///
    /// # Errors
    /// [`Code::Io`] and [`Code::Corrupt`] of this segment's file; [`Code::Io`] of `out`.
    pub fn pack(&self, packing: Packing, out: &mut impl Write) -> Result<()> {
        self.copy(self.source(), self.file_layout(packing)?, out)
    }

    pub(super) fn file_layout(&self, packing: Packing) -> Result<Layout> {
        let is_sealed_plain = packing == Packing::AsSealed && !self.summary().head.may_be_compressed();
        self.layout(if is_sealed_plain { Packing::None } else { packing }, false)
    }

    /// As [`Segment::pack`], for the archive. The segment is read through `file` where there is one.
    ///
    /// # Errors
    /// As [`Segment::pack`].
    pub fn pack_object(&self, file: Option<&dyn File>, packing: Packing, out: &mut impl Write) -> Result<()> {
        self.copy(Source::new(file.unwrap_or(&*self.file), &self.path), self.object_layout(packing)?, out)
    }

    pub(super) fn object_layout(&self, packing: Packing) -> Result<Layout> {
        match (self.summary().head.may_be_compressed(), packing) {
            // As the release that sealed the segment would, which may still have to read the object.
            (false, Packing::AsSealed) => self.layout(Packing::Lz4, false),
            (leaves_out, packing) => self.layout(packing, leaves_out),
        }
    }

    fn layout(&self, packing: Packing, leaves_out: bool) -> Result<Layout> {
        let is_sealed = |at: &Block| matches!(at.codec, Codec::Zstd | Codec::Table);
        let keeps = packing == Packing::AsSealed && self.entries()?.iter().any(is_sealed);
        // The records that are left do not give all of its leaf hashes.
        Ok(Layout { packing, leaves_out: leaves_out && !self.is_salvaged(), keeps })
    }

    /// Decodes every block that the file holds, and compares it with its hash.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn check_blocks(&self) -> Result<()> {
        self.check_blocks_beside(None)
    }

    /// As [`Segment::check_blocks`], of a copy. A compressed block that the `original` stores in the same bytes only has to pass its
    /// checksum.
    ///
    /// # Errors
    /// As [`Segment::check_blocks`]; none of the original's.
    pub fn check_blocks_beside(&self, original: Option<&Self>) -> Result<()> {
        let stored =
            |segment: &Self, at: &Block| segment.source().read(at.offset, at.stored_bytes as usize).ok();
        let is_same = |number, at: &Block| {
            let original =
                original.filter(|original| at.codec == Codec::Zstd && original.stub().is_none())?;
            let there = original
                .entry(number)
                .ok()
                .filter(|there| (there.codec, there.hash) == (at.codec, at.hash))?;
            let bytes = stored(self, at)?;
            Some(has_checksum(&bytes, &at.hash) && bytes == stored(original, &there)?)
        };
        for (number, at) in (0..).zip(&self.entries()?) {
            budget::pause();
            if at.codec != Codec::Derived && !self.is_lost(at) && is_same(number, at) != Some(true) {
                self.load(number)?;
            }
        }
        Ok(())
    }

    fn copy(&self, source: Source<'_>, layout: Layout, out: &mut impl Write) -> Result<()> {
        let ends = self.copy_blocks(source, layout, out)?.ends(&self.contents()?, self.checksum)?;
        out.write_all(&ends).map_err(|error| self.not_copied(&error))
    }

    /// Writes the header and all blocks of a copy.
    pub(super) fn copy_blocks(
        &self,
        source: Source<'_>,
        layout: Layout,
        out: &mut impl Write,
    ) -> Result<Packer> {
        let mut packer = Packer::begin(&self.header(), out).map_err(|error| self.not_copied(&error))?;
        for (number, at) in (0..).zip(&self.entries()?) {
            budget::pause();
            let (codec, stored) = self.stored_block(source, number, at, layout)?;
            packer.block(codec, &stored, out).map_err(|error| self.not_copied(&error))?;
        }
        Ok(packer)
    }

    /// A block as a copy stores it, checked. No copy has tables.
    pub(super) fn stored_block(
        &self,
        source: Source<'_>,
        number: u32,
        at: &Block,
        Layout { packing, leaves_out, keeps }: Layout,
    ) -> Result<(Codec, Bytes)> {
        if leaves_out && at.kind.is_derivable() {
            return Ok((Codec::Derived, Bytes::new()));
        }
        if self.is_lost(at) {
            return Ok((Codec::None, Bytes::new()));
        }
        if keeps && at.codec == Codec::Zstd {
            let stored = source.read(at.offset, at.stored_bytes as usize)?;
            if has_checksum(&stored, &at.hash) {
                return Ok((Codec::Zstd, stored.into()));
            }
        }
        let block = self.load_at(source, number, at)?;
        let encoded = match at.codec {
            // A plain block among compressed ones has been tried before.
            Codec::None if keeps => None,
            Codec::Table if keeps => {
                Packing::restore(&source.read(at.offset, at.stored_bytes as usize)?, &block, &at.hash)
            }
            _ => packing.encode(at.kind, &block, &at.hash),
        };
        Ok(match encoded {
            Some((codec, stored)) => (codec, stored.into()),
            None => (Codec::None, block),
        })
    }

    pub(super) fn not_copied(&self, error: &io::Error) -> Error {
        Error::io(format!("copying {}", self.path.display()), error)
    }
}

/// How a copy stores blocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub(super) packing: Packing,
    /// Whether blocks that follow from the records are left out.
    leaves_out: bool,
    /// Whether blocks that were compressed at the seal stay as they are.
    keeps: bool,
}

/// A copy being written.
#[derive(Debug)]
pub(super) struct Packer {
    end: u64,
    places: Vec<Place>,
}

impl Packer {
    /// Begins with a segment's header.
    pub(super) fn begin(header: &[u8; HEADER_BYTES], out: &mut impl Write) -> io::Result<Self> {
        out.write_all(header)?;
        Ok(Self::behind_header())
    }

    /// Goes on behind a header that is there.
    pub(super) const fn behind_header() -> Self {
        Self { end: HEADER_BYTES as u64, places: Vec::new() }
    }

    /// Where the last block so far ends.
    pub(super) const fn end(&self) -> u64 {
        self.end
    }

    /// Where the blocks so far are.
    pub(super) fn places(&self) -> &[Place] {
        &self.places
    }

    /// Notes the next block, which is there.
    pub(super) fn place(&mut self, place: Place) {
        self.end = place.offset + u64::from(place.stored_bytes);
        self.places.push(place);
    }

    /// Appends the next block.
    pub(super) fn block(&mut self, codec: Codec, stored: &[u8], out: &mut impl Write) -> io::Result<()> {
        let offset = align(self.end);
        out.write_all(&[0; 16][..(offset - self.end) as usize])?;
        out.write_all(stored)?;
        self.place(Place { offset, stored_bytes: stored.len() as u32, codec: codec as u8 });
        Ok(())
    }

    /// All that comes behind the last block: zeros, contents, places, trailer.
    pub(super) fn ends(self, contents: &[u8], digest: [u8; 32]) -> Result<Vec<u8>> {
        let contents_offset = align(self.end);
        let places = rkyv::to_bytes::<rancor::Error>(&Places { blocks: self.places })
            .map_err(|error| Error::new(Code::Internal, format!("building a footer failed: {error}")))?;
        let trailer = Trailer {
            contents_offset,
            contents_bytes: contents.len() as u32,
            places_bytes: places.len() as u32,
            digest,
            places_hash: *blake3::hash(&places).as_bytes(),
        };
        let zeros = &[0; 16][..(contents_offset - self.end) as usize];
        Ok([zeros, contents, &places, &trailer.encode()].concat())
    }
}
