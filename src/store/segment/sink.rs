//! Blocks on their way into a file: gathered, then encoded, hashed, compressed and cut into the search filter's pieces on all
//! cores, and written in order by a second thread.

use std::{io, mem, path::PathBuf};

use base::{
    env::Appender,
    threads::{Behind, parallel},
};
use search::piece_filter::{BlockPieces, Builder};
use types::error::{Error, Result};

use super::{
    Packing,
    codec::Codec,
    contents::{BlockSum, Kind, Place},
    events::Content,
    format::{ALIGN_BYTES, HEADER_BYTES, align},
};

/// Blocks gather up to this size: work for many cores, and still in the processor's cache.
const GATHERED_BYTES_MAX: usize = 1 << 20;

const EVENT_BLOCKS_PER_CORE: usize = 4;

const ZEROS: &[u8] = &[0; ALIGN_BYTES as usize];

/// A block's hash, and its compressed bytes where they are worth it.
fn pack(packing: Packing, kind: Kind, first: u32, block: &[u8]) -> (BlockSum, Option<(Codec, Vec<u8>)>) {
    let sum = BlockSum::of(kind, first, block);
    (sum, packing.encode(kind, block, &sum.hash))
}

#[derive(Debug)]
pub(super) struct Sink {
    file: Behind<Appender>,
    /// Bytes that were handed to the file.
    offset: u64,
    path: PathBuf,
    pub(super) packing: Packing,
    /// Blocks that are not written yet: kind, first record and bytes.
    gathered: Vec<(Kind, u32, Content)>,
    gathered_bytes: usize,
    /// Gets the keyless events.
    pub(super) search_filter: Option<Builder>,
    pub(super) sums: Vec<BlockSum>,
    pub(super) places: Vec<Place>,
}

impl Sink {
    /// Begins a file.
    ///
    /// # Errors
    /// The file's.
    pub(super) fn new(file: Appender, path: PathBuf, header: &[u8; HEADER_BYTES]) -> Result<Self> {
        let (gathered, sums, places) = Default::default();
        let mut sink = Self {
            file: Behind::new(file),
            offset: 0,
            path,
            packing: Packing::None,
            gathered,
            gathered_bytes: 0,
            search_filter: None,
            sums,
            places,
        };
        sink.write(header.to_vec())?;
        Ok(sink)
    }

    /// Where the next byte will be, once [`Sink::flush`] has written all blocks.
    pub(super) const fn offset(&self) -> u64 {
        self.offset
    }

    /// The number of the next block.
    pub(super) fn next_block(&self) -> u32 {
        (self.sums.len() + self.gathered.len()) as u32
    }

    /// Appends a block that lies somewhere.
    pub(super) fn block(&mut self, kind: Kind, first: u32, block: &[u8]) -> Result<()> {
        if block.len() < GATHERED_BYTES_MAX {
            return self.owned_block(kind, first, Content::Bytes(block.to_vec()));
        }
        // A large block is never copied whole.
        self.flush()?;
        let (sum, packed) = pack(self.packing, kind, first, block);
        let (codec, stored) =
            packed.as_ref().map_or((Codec::None, block), |(codec, stored)| (*codec, &stored[..]));
        self.align()?;
        self.enter(sum, codec, self.offset, stored.len());
        stored.chunks(GATHERED_BYTES_MAX).try_for_each(|piece| self.write(piece.to_vec()))
    }

    /// Appends a block.
    pub(super) fn owned_block(&mut self, kind: Kind, first: u32, block: Content) -> Result<()> {
        self.gathered_bytes += match &block {
            Content::Bytes(bytes) => bytes.len(),
            // These take no memory yet, so enough of them gather to keep every core busy.
            Content::Events(_) => GATHERED_BYTES_MAX.div_ceil(EVENT_BLOCKS_PER_CORE * parallel::width()),
        };
        self.gathered.push((kind, first, block));
        if self.gathered_bytes >= GATHERED_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    /// Writes the blocks that have gathered.
    pub(super) fn flush(&mut self) -> Result<()> {
        let (gathered, packing) = (mem::take(&mut self.gathered), self.packing);
        self.gathered_bytes = 0;
        let wants_pieces = self.search_filter.is_some();
        let packed = parallel::map(&gathered, |(kind, first, block)| {
            // Pieces first: their work hides the wait for values that have left the caches, which a copy does not.
            let pieces = match block {
                Content::Events(events) if wants_pieces => BlockPieces::of(events.lines()),
                _ => BlockPieces::default(),
            };
            (pack(packing, *kind, *first, &block.bytes()), pieces)
        });
        let mut blocks = Vec::with_capacity(gathered.len());
        for ((_, first, block), ((sum, packed), pieces)) in gathered.into_iter().zip(packed) {
            if let (Some(filter), Content::Events(events)) = (&mut self.search_filter, &block) {
                filter.add_pieces(first, &pieces, events.lines());
            }
            let (codec, stored) = packed.unwrap_or_else(|| (Codec::None, block.into_bytes()));
            let offset = align(self.offset);
            self.enter(sum, codec, offset, stored.len());
            let zeros = &ZEROS[..(offset - self.offset) as usize];
            self.offset = offset + stored.len() as u64;
            blocks.push((zeros, stored));
        }
        self.hand_over(move |file| {
            blocks
                .iter()
                .try_for_each(|(zeros, stored)| file.append(zeros).and_then(|()| file.append(stored)))
        })
    }

    fn enter(&mut self, sum: BlockSum, codec: Codec, offset: u64, stored_bytes: usize) {
        self.sums.push(sum);
        self.places.push(Place { offset, stored_bytes: stored_bytes as u32, codec: codec as u8 });
    }

    /// Zeros up to where a block may begin.
    pub(super) fn align(&mut self) -> Result<()> {
        self.write(vec![0; (align(self.offset) - self.offset) as usize])
    }

    /// Appends bytes.
    pub(super) fn write(&mut self, bytes: Vec<u8>) -> Result<()> {
        self.offset += bytes.len() as u64;
        self.hand_over(move |file| file.append(&bytes))
    }

    /// What comes from here on is read soon.
    pub(super) fn go_on_through_cache(&mut self) -> Result<()> {
        self.flush()?;
        self.hand_over(Appender::go_on_through_cache)
    }

    /// Makes everything durable; nothing can be written after that.
    pub(super) fn sync(&mut self) -> Result<()> {
        let mut file = self.file.finish().map_err(|error| self.failed("writing", &error))?;
        file.sync().map_err(|error| self.failed("syncing", &error))
    }

    fn hand_over(
        &mut self,
        write: impl FnOnce(&mut Appender) -> io::Result<()> + Send + 'static,
    ) -> Result<()> {
        self.file.run(write).map_err(|error| self.failed("writing", &error))
    }

    fn failed(&self, doing: &str, error: &io::Error) -> Error {
        Error::io(format!("{doing} {}", self.path.display()), error)
    }
}
