//! The footer once it has been read: every block. Pure: no I/O.
//!
//! Takes the two archives of [`contents`](super::contents), gives a [`BlockIndex`] in which every number has been
//! checked against the others, so that whoever follows it stays within the file and within bounded memory.

use std::ops::Range;

use rkyv::{Archived, rancor};

use super::{
    LEAF_HASH_BYTES, LEAVES_PER_BLOCK, RECORDS_MAX, SegmentHead, SegmentSummary,
    codec::Codec,
    contents::{BlockSum, Contents, Facts, Kind, Place, Places},
    edition::Edition,
    events::STREAMS_PER_BLOCK,
    format::{HEADER_BYTES, TRAILER_BYTES, align, has_streams},
};

/// One block, ready to be loaded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Block {
    pub(super) kind: Kind,
    pub(super) codec: Codec,
    pub(super) first: u32,
    pub(super) bytes: u32,
    pub(super) stored_bytes: u32,
    pub(super) offset: u64,
    pub(super) hash: [u8; 32],
}

impl Block {
    /// How and where the block is stored.
    pub(super) const fn place(&self) -> Place {
        Place { offset: self.offset, stored_bytes: self.stored_bytes, codec: self.codec as u8 }
    }

    /// Whether these decoded bytes are the block.
    pub(super) fn is(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.bytes as usize && *blake3::hash(bytes).as_bytes() == self.hash
    }

    /// The block that was stored as these bytes; `None` when they are damaged.
    pub(super) fn decode(&self, stored: Vec<u8>) -> Option<Vec<u8>> {
        self.codec.decode(stored, self.bytes as usize, &self.hash)
    }
}

/// Where the arrays of blocks begin within the contents and within the places.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrays {
    pub(super) sums_at: u64,
    pub(super) places_at: u64,
    /// Size of the places.
    pub(super) places_bytes: u64,
}

/// The whole block directory, in file order.
#[derive(Debug)]
pub(super) struct BlockIndex {
    pub(super) facts: Facts,
    pub(super) blocks: Vec<Block>,
    pub(super) arrays: Arrays,
    /// Numbers of the blocks that a segment has once.
    pub(super) leases: Option<u32>,
    pub(super) idempotency: u32,
    pub(super) key_index: u32,
    pub(super) filter: u32,
    pub(super) subtrees: u32,
    /// Only in version 2.
    pub(super) tail: Option<u32>,
    /// Only in a salvaged segment.
    pub(super) loss: Option<u32>,
    /// Only in version 3.
    pub(super) edition: Option<Edition>,
    /// Numbers of the blocks of streams.
    pub(super) streams: Range<u32>,
    /// How many of the records are keyless events.
    pub(super) keyless: u32,
    /// Size of the segment's file when no block is compressed or left out.
    pub(super) plain_bytes: u64,
}

impl BlockIndex {
    /// Joins both halves of a footer whose contents begin at `contents_offset`.
    ///
    /// # Errors
    /// What does not fit together.
    pub(super) fn decode(
        header: &[u8; HEADER_BYTES],
        contents: &[u8],
        places: &[u8],
        contents_offset: u64,
    ) -> Result<Self, &'static str> {
        let original = contents.first_chunk().copied();
        let footer_bytes = (contents.len() + places.len() + TRAILER_BYTES) as u64;
        let no_contents = |_: rancor::Error| "cannot decode the table of contents";
        let no_places = |_: rancor::Error| "cannot decode the block offsets";
        let archived_contents = rkyv::access::<Archived<Contents>, _>(contents).map_err(no_contents)?;
        let archived_places = rkyv::access::<Archived<Places>, _>(places).map_err(no_places)?;
        let arrays = Arrays {
            sums_at: archived_contents.blocks.as_ptr().addr().wrapping_sub(contents.as_ptr().addr()) as u64,
            places_at: archived_places.blocks.as_ptr().addr().wrapping_sub(places.as_ptr().addr()) as u64,
            places_bytes: places.len() as u64,
        };
        let contents =
            rkyv::deserialize::<Contents, rancor::Error>(archived_contents).map_err(no_contents)?;
        let places = rkyv::deserialize::<Places, rancor::Error>(archived_places).map_err(no_places)?;
        if contents.blocks.len() != places.blocks.len() {
            return Err("the table of contents and the block offsets have different block counts");
        }
        let mut end = HEADER_BYTES as u64;
        let mut blocks = Vec::with_capacity(contents.blocks.len());
        for (sum, place) in contents.blocks.iter().zip(&places.blocks) {
            let block = join(sum, place)?;
            if block.offset != align(end) || block.offset > contents_offset {
                return Err("blocks are not contiguous");
            }
            end = block.offset + u64::from(block.stored_bytes);
            blocks.push(block);
        }
        if align(end) != contents_offset {
            return Err("the table of contents does not follow the last block");
        }
        if has_streams(header) != blocks.iter().any(|block| block.kind.is_of_streams()) {
            return Err("format version mismatch between blocks and header");
        }
        let edition = Edition::of(header, original, &blocks)?;
        Ok(Self { edition, ..Self::sort_out(contents.facts, blocks, arrays, footer_bytes)? })
    }

    /// Finds the blocks of each kind and checks that they cover the records.
    fn sort_out(
        facts: Facts,
        blocks: Vec<Block>,
        arrays: Arrays,
        footer_bytes: u64,
    ) -> Result<Self, &'static str> {
        let numbers = |kind| -> Vec<u32> {
            let of_kind = (0..).zip(&blocks).filter(|(_, block)| block.kind == kind);
            of_kind.map(|(number, _)| number).collect()
        };
        let only = |kind| match numbers(kind)[..] {
            [number] => Ok(number),
            _ => Err("a required block is missing or duplicated"),
        };
        if facts.records > RECORDS_MAX || facts.keys > facts.records || facts.deletes > facts.records {
            return Err("invalid record or key count");
        }
        let firsts = |kind| numbers(kind).into_iter().map(|number| blocks[number as usize].first);
        let cover = |kind, count: u32| {
            firsts(kind).next().is_none_or(|first| first == 0)
                && firsts(kind).next_back().map_or(count == 0, |last| last < count)
                && firsts(kind).is_sorted_by(|a, b| a < b)
        };
        let mut keyed = 0;
        for block in blocks.iter().filter(|block| block.kind == Kind::Leaves) {
            let count = block.bytes / LEAF_HASH_BYTES as u32;
            let is_whole = count > 0 && (block.bytes as usize).is_multiple_of(LEAF_HASH_BYTES);
            let follows = block.first == keyed && (keyed as usize).is_multiple_of(LEAVES_PER_BLOCK);
            if !is_whole || !follows || count > facts.records - keyed {
                return Err("the leaf blocks do not cover the records");
            }
            keyed += count;
        }
        if !cover(Kind::Records, keyed) || !cover(Kind::Events, facts.records - keyed) {
            return Err("the record blocks do not cover the records");
        }
        let (mut tail, mut streams) = (None, 0..0);
        if blocks.iter().any(|block| block.kind.is_of_streams()) {
            if !cover(Kind::Runs, facts.records) || !firsts(Kind::Senders).eq(firsts(Kind::Runs)) {
                return Err("the stripes do not cover the records");
            }
            let of_streams = numbers(Kind::Streams);
            streams = of_streams.first().map_or(0..0, |first| *first..first + of_streams.len() as u32);
            let rows_before = (0..).step_by(STREAMS_PER_BLOCK).take(streams.len());
            if streams.is_empty() || !streams.clone().eq(of_streams) || !firsts(Kind::Streams).eq(rows_before)
            {
                return Err("the blocks of streams are missing or out of order");
            }
            tail = Some(only(Kind::Tail)?);
        }
        let (notes, leases) = (numbers(Kind::Notes), numbers(Kind::Leases));
        if leases.len() > 1
            || !notes.is_sorted_by(|a, b| blocks[*a as usize].first < blocks[*b as usize].first)
        {
            return Err("the blocks of notes or leases are out of order");
        }
        Ok(Self {
            arrays,
            tail,
            edition: None,
            loss: numbers(Kind::Loss).first().copied(),
            streams,
            keyless: facts.records - keyed,
            leases: leases.first().copied(),
            idempotency: only(Kind::Idempotency)?,
            key_index: only(Kind::KeyIndex)?,
            filter: only(Kind::Filter)?,
            subtrees: only(Kind::Subtrees)?,
            plain_bytes: plain_end(blocks.iter().map(|block| block.bytes)) + footer_bytes,
            facts,
            blocks,
        })
    }

    /// What the segment with this header and digest is and holds.
    pub(super) fn summary(&self, head: SegmentHead, digest: [u8; 32]) -> SegmentSummary {
        self.facts.clone().summary(
            head,
            self.edition.map_or(digest, |edition| edition.digest),
            self.plain_bytes,
        )
    }

    /// A block that this directory has named.
    pub(super) fn block(&self, number: u32) -> &Block {
        &self.blocks[number as usize]
    }
}

/// Where the contents begin behind uncompressed blocks of these sizes.
pub(super) fn plain_end(sizes: impl Iterator<Item = u32>) -> u64 {
    sizes.fold(HEADER_BYTES as u64, |end, bytes| align(end + u64::from(bytes)))
}

pub(super) fn join(sum: &BlockSum, place: &Place) -> Result<Block, &'static str> {
    let kind = Kind::from_byte(sum.kind).ok_or("a block has an unknown kind")?;
    let codec = Codec::from_byte(place.codec).ok_or("a block uses an unsupported codec")?;
    if codec == Codec::Table && kind != Kind::Events {
        return Err("a block without events is stored as a table");
    }
    if codec == Codec::Derived && !kind.is_derivable() {
        return Err("an omitted block cannot be rebuilt from the records");
    }
    if !codec.fits(sum.bytes, place.stored_bytes) || sum.bytes as usize > kind.bytes_max() {
        return Err("invalid block size");
    }
    Ok(Block {
        kind,
        codec,
        first: sum.first,
        bytes: sum.bytes,
        stored_bytes: place.stored_bytes,
        offset: place.offset,
        hash: sum.hash,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::{LogId, LogIndex};

    use super::*;

    fn facts(records: u32) -> Facts {
        let place = LogId { term: 1, index: LogIndex(2) }.into();
        Facts {
            records,
            keys: records.min(1),
            deletes: 0,
            raw_bytes: 9,
            first_log: place,
            last_log: place,
            first_timestamp_ms: 1,
            last_timestamp_ms: 2,
            root_after: [7; 32],
            frontier_before: vec![1, 2, 3],
            high_subtrees: Vec::new(),
            boundary: vec![4],
        }
    }

    /// A footer whose blocks have these kinds, firsts and sizes, one behind the other.
    fn footer(records: u32, blocks: &[(Kind, u32, u32)]) -> (Vec<u8>, Vec<u8>, u64) {
        let mut end = HEADER_BYTES as u64;
        let (mut sums, mut places) = (Vec::new(), Vec::new());
        for (kind, first, bytes) in blocks {
            sums.push(BlockSum { kind: *kind as u8, first: *first, bytes: *bytes, hash: [9; 32] });
            places.push(Place { offset: align(end), stored_bytes: *bytes, codec: 0 });
            end = align(end) + u64::from(*bytes);
        }
        let contents = Contents { facts: facts(records), blocks: sums };
        let contents = rkyv::to_bytes::<rancor::Error>(&contents).unwrap().to_vec();
        (contents, rkyv::to_bytes::<rancor::Error>(&Places { blocks: places }).unwrap().to_vec(), align(end))
    }

    const ENDS: [(Kind, u32, u32); 4] =
        [(Kind::Idempotency, 0, 5), (Kind::KeyIndex, 0, 8), (Kind::Filter, 0, 32), (Kind::Subtrees, 0, 0)];

    fn decode(records: u32, blocks: &[(Kind, u32, u32)]) -> Result<BlockIndex, &'static str> {
        let (contents, places, offset) = footer(records, blocks);
        BlockIndex::decode(&[0; HEADER_BYTES], &contents, &places, offset)
    }

    #[test]
    fn blocks_that_cover_the_records_are_accepted() {
        let blocks = [&[(Kind::Records, 0, 100), (Kind::Records, 3, 50), (Kind::Leaves, 0, 160)], &ENDS[..]];
        let block_index = decode(5, &blocks.concat()).unwrap();
        assert_eq!((block_index.blocks.len(), block_index.block(1).first, block_index.filter), (7, 3, 5));
        assert_eq!(decode(0, &ENDS).unwrap().blocks.len(), 4);
    }

    #[test]
    fn blocks_that_do_not_cover_the_records_are_refused() {
        for (records, blocks) in [
            (1, vec![(Kind::Leaves, 0, 32)]),
            (1, vec![(Kind::Records, 0, 9)]),
            (1, vec![(Kind::Records, 1, 9), (Kind::Leaves, 0, 32)]),
            (1, vec![(Kind::Records, 0, 9), (Kind::Leaves, 0, 64)]),
            (1, vec![(Kind::Records, 0, 9), (Kind::Records, 1, 9), (Kind::Leaves, 0, 32)]),
            (0, vec![(Kind::Leaves, 0, 0)]),
            (0, vec![(Kind::Filter, 0, 0)]),
            (0, vec![(Kind::Value, 0, u32::MAX)]),
        ] {
            assert!(decode(records, &[&blocks, &ENDS[..]].concat()).is_err(), "{records} {blocks:?}");
        }
        let (contents, places, offset) = footer(0, &ENDS);
        assert!(BlockIndex::decode(&[0; HEADER_BYTES], &contents, &places, offset + 16).is_err());
        assert!(BlockIndex::decode(&[0; HEADER_BYTES], &contents, &footer(0, &ENDS[..2]).1, offset).is_err());
    }

    proptest! {
        #[test]
        fn damaged_footers_never_panic(
            at in any::<prop::sample::Index>(), bit in 0u8..8, cut in any::<prop::sample::Index>(),
        ) {
            let blocks = [&[(Kind::Records, 0, 100), (Kind::Leaves, 0, 160)], &ENDS[..]].concat();
            let (contents, places, offset) = footer(5, &blocks);
            let flip = |bytes: &[u8]| {
                let mut bytes = bytes.to_vec();
                let at = at.index(bytes.len());
                bytes[at] ^= 1 << bit;
                bytes
            };
            let _ = BlockIndex::decode(&[0; HEADER_BYTES], &flip(&contents), &places, offset);
            let _ = BlockIndex::decode(&[0; HEADER_BYTES], &contents, &flip(&places), offset);
            let _ = BlockIndex::decode(&[0; HEADER_BYTES], &contents[..cut.index(contents.len())], &places, offset);
            let _ = BlockIndex::decode(&[0; HEADER_BYTES], &contents, &places[..cut.index(places.len())], offset);
        }
    }
}
