//! The same segment, stored in another way.
//!
//! Takes the blocks of a segment in order, gives the bytes of a file with the same header and contents, hence the same
//! digest: a file for a node or a backup, or an archived object, which does without leaf hashes and key table.

use std::io::{self, Write};

use rkyv::rancor;

use super::{
    Packing, Segment,
    codec::{Codec, has_checksum},
    contents::{Place, Places},
    format::{HEADER_BYTES, Trailer, align},
    reader::Source,
};
use crate::{
    env::File,
    error::{Code, Error, Result},
    runtime::budget,
};

impl Segment {
    /// Writes a copy of this segment with all its blocks, stored by `packing` where that makes them smaller.
    /// Every block is checked on the way; memory is one block, and those that this segment's file leaves out.
    ///
    /// # Errors
    /// [`Code::Io`] and [`Code::Corrupt`] of this segment's file; [`Code::Io`] of `out`.
    pub fn pack(&self, packing: Packing, out: &mut impl Write) -> Result<()> {
        let is_sealed_plain = packing == Packing::AsSealed && !self.summary().head.may_be_compressed();
        self.copy(self.source(), if is_sealed_plain { Packing::None } else { packing }, false, out)
    }

    /// As [`Segment::pack`], for the archive. The segment is read through `file` where there is one.
    ///
    /// # Errors
    /// As [`Segment::pack`].
    pub fn pack_object(&self, file: Option<&dyn File>, packing: Packing, out: &mut impl Write) -> Result<()> {
        let source = Source::new(file.unwrap_or(&*self.file), &self.path);
        match (self.summary().head.may_be_compressed(), packing) {
            // As the release that sealed the segment would, which may still have to read the object.
            (false, Packing::AsSealed) => self.copy(source, Packing::Lz4, false, out),
            (leaves_out, packing) => self.copy(source, packing, leaves_out, out),
        }
    }

    /// Decodes every block that the file holds, and compares it with its hash.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn check_blocks(&self) -> Result<()> {
        let blocks = (0..).zip(self.entries()?);
        blocks.filter(|(_, at)| at.codec != Codec::Derived).try_for_each(|(number, _)| {
            budget::pause();
            self.load(number).map(drop)
        })
    }

    fn copy(
        &self,
        source: Source<'_>,
        packing: Packing,
        leaves_out: bool,
        out: &mut impl Write,
    ) -> Result<()> {
        let failed = |error: io::Error| Error::io(format!("copying {}", self.path.display()), &error);
        let blocks = &self.entries()?;
        let keeps = packing == Packing::AsSealed && blocks.iter().any(|at| at.codec == Codec::Zstd);
        let mut packer = Packer::begin(&self.header(), out).map_err(failed)?;
        for (number, at) in (0..).zip(blocks) {
            budget::pause();
            if leaves_out && at.kind.is_derivable() {
                packer.block(Codec::Derived, &[], out).map_err(failed)?;
                continue;
            }
            if keeps && at.codec == Codec::Zstd {
                let stored = source.read(at.offset, at.stored_bytes as usize)?;
                if has_checksum(&stored, &at.hash) {
                    packer.block(Codec::Zstd, &stored, out).map_err(failed)?;
                    continue;
                }
            }
            let block = self.load_at(source, number, at)?;
            // A plain block among compressed ones has been tried before.
            let is_tried = keeps && at.codec == Codec::None;
            match if is_tried { None } else { packing.encode(at.kind, &block, &at.hash) } {
                Some((codec, stored)) => packer.block(codec, &stored, out),
                None => packer.block(Codec::None, &block, out),
            }
            .map_err(failed)?;
        }
        let ends = packer.ends(&self.contents()?, self.summary().digest)?;
        out.write_all(&ends).map_err(failed)
    }
}

/// A copy being written.
#[derive(Debug)]
pub(super) struct Packer {
    end: u64,
    places: Vec<Place>,
}

impl Packer {
    /// Begins with a segment's header.
    fn begin(header: &[u8; HEADER_BYTES], out: &mut impl Write) -> io::Result<Self> {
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

    /// Notes the next block, which is there.
    pub(super) fn place(&mut self, place: Place) {
        self.end = place.offset + u64::from(place.stored_bytes);
        self.places.push(place);
    }

    /// Appends the next block.
    fn block(&mut self, codec: Codec, stored: &[u8], out: &mut impl Write) -> io::Result<()> {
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
