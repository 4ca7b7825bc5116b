//! A segment's object as a file that exists nowhere: each read packs the blocks that it touches.
//!
//! It takes no disk and the memory of one block, so a node whose disk is full can still archive, which is what frees the disk.

use std::{io, sync::Arc};

use base::env::File;
use bytes::Bytes;
use parking_lot::Mutex;
use types::error::Result;

use super::{Packing, Segment, contents::Place, pack::Layout, whole_file::Part};

/// The bytes that [`Segment::pack_object`] writes.
#[derive(Debug)]
pub struct PackedView {
    segment: Arc<Segment>,
    layout: Layout,
    places: Vec<Place>,
    /// All behind the last block, and where that begins.
    ends: (u64, Vec<u8>),
    hash: [u8; 32],
    /// The block that was packed last: a large value spans many reads.
    last: Mutex<Option<(u32, Bytes)>>,
}

impl PackedView {
    /// Packs the segment once, to learn the object's size and hash.
    ///
    /// # Errors
    /// As [`Segment::pack_object`].
    pub fn new(segment: Arc<Segment>, packing: Packing) -> Result<Self> {
        let (layout, mut hasher) = (segment.object_layout(packing)?, blake3::Hasher::new());
        let packer = segment.copy_blocks(segment.source(), layout, &mut hasher)?;
        let (places, end) = (packer.places().to_vec(), packer.end());
        let ends = packer.ends(&segment.contents()?, segment.checksum)?;
        let hash = *hasher.update(&ends).finalize().as_bytes();
        Ok(Self { segment, layout, places, ends: (end, ends), hash, last: Mutex::default() })
    }

    /// How many bytes the object has.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.ends.0 + self.ends.1.len() as u64
    }

    /// BLAKE3 of the object.
    #[must_use]
    pub const fn hash(&self) -> [u8; 32] {
        self.hash
    }

    fn block(&self, number: u32) -> Result<Bytes> {
        if let Some((_, stored)) = self.last.lock().as_ref().filter(|(last, _)| *last == number) {
            return Ok(stored.clone());
        }
        let at = self.segment.entry(number)?;
        let (_, stored) = self.segment.stored_block(self.segment.source(), number, &at, self.layout)?;
        *self.last.lock() = Some((number, stored.clone()));
        Ok(stored)
    }
}

impl File for PackedView {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let end = offset.saturating_add(buffer.len() as u64);
        if end > self.bytes() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut part = Part::new(offset..end);
        part.put(0, &self.segment.header());
        let first =
            self.places.partition_point(|place| place.offset + u64::from(place.stored_bytes) <= offset);
        for (number, place) in
            (first as u32..).zip(&self.places[first..]).take_while(|(_, at)| at.offset < end)
        {
            part.put(place.offset, &self.block(number).map_err(io::Error::other)?);
        }
        part.put(self.ends.0, &self.ends.1);
        buffer.copy_from_slice(&part.bytes);
        Ok(())
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
