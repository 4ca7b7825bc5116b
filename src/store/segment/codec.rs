//! How a block's bytes are stored. Pure: no I/O.
//!
//! The hash of a block is over its decoded bytes, so that all copies of a segment have one digest, however they are
//! compressed. That hash misses a flipped bit which decodes to the same bytes, so blocks for a node's disk carry a checksum
//! of what is stored:
//!
//! ```text
//! | zstd frame | 50 2a 4d 18 | 08 00 00 00 | XXH3-64 of the frame, seeded by the block's hash |
//! ```
//!
//! It is a skippable frame (RFC 8878, 3.1.2), which releases that do not know it pass over. A table has the same end, and before that the
//! checksum of the frame that it has replaced.

use std::cell::RefCell;

use memchr::memmem;
use search::table::{self, Scratch, Table};
use xxhash_rust::xxh3::xxh3_64_with_seed;
use zstd::{
    bulk::Compressor,
    zstd_safe::{CParameter, DCtx, ResetDirective, find_frame_compressed_size},
};

use super::{
    contents::Kind,
    events::{EVENT_BLOCK_BYTES, EventBlock},
};

/// How a block is stored; its byte in the block directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Codec {
    /// Not compressed.
    None = 0,
    /// The LZ4 block format, without a length in front: the directory has it.
    Lz4 = 1,
    /// A zstd frame of any level, with or without a checksum behind it.
    Zstd = 2,
    /// Not stored: leaf hashes or keys that follow from the records. Only archived objects have such blocks.
    Derived = 3,
    /// Events as a [`Table`], with a checksum. Only a member's own files have such blocks.
    Table = 4,
}

/// How the blocks of a file are to be stored, each where that makes it smaller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    /// Not compressed.
    None,
    /// By LZ4, as objects were before segments were compressed.
    Lz4,
    /// By zstd at this level, 1 to 22, without checksums: for objects, whose names are their hashes.
    Zstd(u8),
    /// By zstd at the speed of a bulk load, with checksums.
    Fast,
    /// [`Packing::Fast`] as release 0.1.1 had it, to pack one of its objects again under the same name.
    FormerFast,
    /// By zstd for the least disk, with checksums.
    Best,
    /// For a copy: blocks of [`Packing::Fast`] and [`Packing::Best`] as they are or were before they became tables, and others
    /// as [`Packing::Fast`].
    AsSealed,
}

/// zstd's `--fast=1`. Of JSON it leaves 60 % of what LZ4 does, and it skips the Huffman coding that slows each read.
const FAST_LEVEL: i32 = -1;

/// For the blocks of version 2. On their size it leaves a fifth less than [`FAST_LEVEL`], for about the same CPU.
pub(super) const FAST_EVENTS_LEVEL: i32 = 1;

/// That level's shortest match. One more than its default is 5 % faster on JSON, and leaves 4 % less.
const FAST_EVENTS_MATCH_MIN: u32 = 7;

/// A table of this many bits stays in the processor's first cache, unlike that of the level's default.
pub(super) const FAST_EVENTS_HASH_LOG: u32 = 12;

/// On blocks of 16 KiB level 15 gains another 5 %, for eight times the CPU.
const BEST_LEVEL: i32 = 9;

/// A block that loses less than this part of its size is not worth decoding at every read.
const SAVING_PARTS: usize = 8;

/// The head of a skippable frame of eight bytes.
const CHECKSUM_HEAD: [u8; 8] = [0x50, 0x2a, 0x4d, 0x18, 8, 0, 0, 0];

/// Behind a table: the checksum of the frame that it has replaced, and its own.
const TABLE_END_BYTES: usize = 8 + CHECKSUM_HEAD.len() + 8;

/// A compressor that has seen a larger block is not kept: its tables have grown with the block.
const REUSED_BYTES_MAX: usize = 2 * EVENT_BLOCK_BYTES;

/// No LZ4 block grows by more than this when it is decoded: 255 bytes for each byte of a match's length.
const LZ4_RATIO_MAX: u64 = 255;

/// No zstd frame does by more than this: a block of 128 KiB takes at least four bytes.
pub(super) const ZSTD_RATIO_MAX: u64 = (128 << 10) / 4;

thread_local! {
    // Setting up a context costs about as much as a block does.
    pub(super) static COMPRESSOR: RefCell<Compressor<'static>> = RefCell::default();
    pub(super) static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::default();
}

impl Codec {
    /// The codec a byte of the directory stands for.
    pub(super) const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::None),
            1 => Some(Self::Lz4),
            2 => Some(Self::Zstd),
            3 => Some(Self::Derived),
            4 => Some(Self::Table),
            _ => None,
        }
    }

    /// Whether a block of `bytes` can be stored in `stored_bytes`: what bounds the memory that a directory
    /// can ask for by the size of the file that it was found in.
    pub(super) const fn fits(self, bytes: u32, stored_bytes: u32) -> bool {
        match self {
            Self::None => bytes == stored_bytes,
            Self::Lz4 => bytes as u64 <= stored_bytes as u64 * LZ4_RATIO_MAX,
            Self::Zstd => bytes as u64 <= stored_bytes as u64 * ZSTD_RATIO_MAX,
            Self::Derived => stored_bytes == 0,
            Self::Table => bytes as usize <= table::BLOCK_BYTES_MAX && stored_bytes > 0,
        }
    }

    /// The block of `bytes` with this `hash` that was stored as `stored`; `None` when it was not, and then nothing
    /// beyond `bytes` was allocated.
    pub(super) fn decode(self, stored: Vec<u8>, bytes: usize, hash: &[u8; 32]) -> Option<Vec<u8>> {
        let block = match self {
            Self::None => stored,
            Self::Lz4 => {
                let mut block = vec![0; bytes];
                let decoded = lz4_flex::block::decompress_into(&stored, &mut block).ok()?;
                block.truncate(decoded);
                block
            }
            Self::Zstd => {
                let frame = stored.get(..find_frame_compressed_size(&stored).ok()?)?;
                if frame.len() < stored.len() && !has_checksum(&stored, hash) {
                    return None;
                }
                decompress(frame, bytes)?
            }
            Self::Derived => return None,
            Self::Table => open_table(&stored, bytes, hash, &Scratch::default())?.decode()?,
        };
        (block.len() == bytes && blake3::hash(&block).as_bytes() == hash).then_some(block)
    }

    /// As [`Codec::decode`], for a block with a checksum, and without its hash, which is a third of the work. The checksum
    /// finds damage, but not a forgery.
    pub(super) fn decode_by_checksum(self, stored: &[u8], bytes: usize, hash: &[u8; 32]) -> Option<Vec<u8>> {
        let frame = stored.get(..find_frame_compressed_size(stored).ok()?)?;
        let is_checked = self == Self::Zstd && frame.len() < stored.len() && has_checksum(stored, hash);
        is_checked.then(|| decompress(frame, bytes)).flatten().filter(|block| block.len() == bytes)
    }

    /// The checksum of the zstd frame that a block was sealed as. A table keeps it, however often the block is cut.
    pub(super) fn frame_checksum(self, stored: &[u8]) -> Option<&[u8; 8]> {
        match self {
            Self::Table => stored.last_chunk::<TABLE_END_BYTES>()?.first_chunk(),
            _ => stored.last_chunk(),
        }
    }
}

pub(super) fn decompress(frame: &[u8], bytes: usize) -> Option<Vec<u8>> {
    let mut block = Vec::with_capacity(bytes);
    DECOMPRESSOR.with_borrow_mut(|context| context.decompress(&mut block, frame)).ok().map(|_| block)
}

/// The table that is stored as these bytes, if they pass their checksum.
pub(super) fn open_table<'a>(
    stored: &'a [u8],
    bytes: usize,
    hash: &[u8; 32],
    scratch: &'a Scratch,
) -> Option<Table<'a>> {
    let (table, _) = stored.split_last_chunk::<TABLE_END_BYTES>().filter(|_| has_checksum(stored, hash))?;
    Table::open(table, bytes, decompress, scratch)
}

fn checksum(frame: &[u8], hash: &[u8; 32]) -> [u8; 8] {
    xxh3_64_with_seed(frame, u64::from_le_bytes(hash.as_chunks().0[0])).to_le_bytes()
}

/// Whether `stored` ends with the checksum that it was given as the block with this `hash`.
pub(super) fn has_checksum(stored: &[u8], hash: &[u8; 32]) -> bool {
    let Some((rest, sum)) = stored.split_last_chunk() else { return false };
    rest.strip_suffix(&CHECKSUM_HEAD).is_some_and(|frame| checksum(frame, hash) == *sum)
}

impl Packing {
    /// The bytes to store for a block with this `hash`, and how they are to be read; none when it is best left as it is.
    /// The result depends on the block alone, so that a lost object can be packed again under its name.
    pub(super) fn encode(self, kind: Kind, block: &[u8], hash: &[u8; 32]) -> Option<(Codec, Vec<u8>)> {
        // Compression fails only when memory is short: then the block is stored as it is.
        let (codec, stored) = match self {
            Self::None => return None,
            Self::Lz4 => (Codec::Lz4, lz4_flex::block::compress(block)),
            Self::Zstd(level) => (Codec::Zstd, zstd::bulk::compress(block, i32::from(level)).ok()?),
            _ if kind.is_hashes() => return None,
            Self::Best => (Codec::Zstd, with_checksum(block, BEST_LEVEL, 0, hash)?),
            _ if kind.is_of_streams() => {
                let hash_log = if self == Self::FormerFast { 0 } else { FAST_EVENTS_HASH_LOG };
                (Codec::Zstd, with_checksum(block, FAST_EVENTS_LEVEL, hash_log, hash)?)
            }
            _ if is_noise(block) => return None,
            Self::Fast | Self::FormerFast | Self::AsSealed => {
                (Codec::Zstd, with_checksum(block, FAST_LEVEL, 0, hash)?)
            }
        };
        (stored.len() < block.len()).then_some((codec, stored))
    }

    /// The bytes to store for a block of events as a table, in place of the frame with this checksum. None where a table is not
    /// worth it.
    pub(super) fn encode_table(
        self,
        block: &EventBlock,
        frame_checksum: &[u8; 8],
        hash: &[u8; 32],
        cuts_records: bool,
    ) -> Option<Vec<u8>> {
        let (level, hash_log) =
            if self == Self::Best { (BEST_LEVEL, 0) } else { (FAST_EVENTS_LEVEL, FAST_EVENTS_HASH_LOG) };
        let mut stored = table::encode(block.head(), block.lines(), cuts_records, |frame| {
            compress(frame, level, hash_log)
        })?;
        stored.extend(frame_checksum);
        push_checksum(&mut stored, hash);
        Some(stored)
    }

    /// The bytes that the block had before it became this `table`, so that no copy depends on a conversion. Where no packing gives
    /// them any more, as after a change in zstd, those of [`Packing::Fast`].
    pub(super) fn restore(table: &[u8], block: &[u8], hash: &[u8; 32]) -> Option<(Codec, Vec<u8>)> {
        let checksum = Codec::Table.frame_checksum(table)?;
        let encode = |packing: Self| packing.encode(Kind::Events, block, hash);
        let mut candidates = [Self::Fast, Self::Best, Self::FormerFast].into_iter().filter_map(encode);
        candidates.find(|(_, stored)| stored.ends_with(checksum)).or_else(|| encode(Self::Fast))
    }
}

/// Whether hardly anything in the block repeats, which is all that the fast level can use. A few searches tell that in a
/// tenth of the time that compressing takes.
pub(super) fn is_noise(block: &[u8]) -> bool {
    const PROBE_BYTES: usize = 6;
    const REPEATS_MIN: usize = 3;
    const WINDOW_BYTES: usize = 16 << 10;
    let repeats = |at: &usize| {
        let before = &block[at.saturating_sub(WINDOW_BYTES)..*at];
        block.get(*at..at + PROBE_BYTES).is_some_and(|probe| memmem::find(before, probe).is_some())
    };
    block.len() >= 1 << 10 && probe_places(block.len()).filter(repeats).nth(REPEATS_MIN - 1).is_none()
}

/// Steps of the golden ratio through the second half, so that no size of records puts every probe into the same field.
pub(super) fn probe_places(bytes: usize) -> impl Iterator<Item = usize> {
    const PROBES: u64 = 16;
    let half = bytes / 2;
    (1..=PROBES).map(move |n| half + ((n * 40_503 % 65_536 * half as u64) >> 16) as usize)
}

pub(super) fn configure(compressor: &mut Compressor<'_>, level: i32, hash_log: u32) -> std::io::Result<()> {
    // After an error the context is in mid-frame, and would refuse these parameters for ever. This reset cannot fail.
    let _ = compressor.context_mut().reset(ResetDirective::SessionOnly);
    compressor.set_compression_level(level)?;
    // Zero is the level's default.
    compressor.set_parameter(CParameter::HashLog(hash_log))?;
    let match_min = if level == FAST_EVENTS_LEVEL { FAST_EVENTS_MATCH_MIN } else { 0 };
    compressor.set_parameter(CParameter::MinMatch(match_min))
}

/// The largest compressed form of `bytes` that is worth keeping.
pub(super) const fn stored_bytes_max(bytes: usize) -> usize {
    bytes - bytes / SAVING_PARTS
}

fn compress(bytes: &[u8], level: i32, hash_log: u32) -> Option<Vec<u8>> {
    let compress = |compressor: &mut Compressor<'_>| {
        configure(compressor, level, hash_log)?;
        compressor.compress(bytes)
    };
    match bytes.len() <= REUSED_BYTES_MAX {
        true => COMPRESSOR.with_borrow_mut(compress).ok(),
        false => compress(&mut Compressor::default()).ok(),
    }
}

fn push_checksum(stored: &mut Vec<u8>, hash: &[u8; 32]) {
    let sum = checksum(stored, hash);
    stored.extend(CHECKSUM_HEAD.into_iter().chain(sum));
}

fn with_checksum(block: &[u8], level: i32, hash_log: u32, hash: &[u8; 32]) -> Option<Vec<u8>> {
    let mut stored = compress(block, level, hash_log)?;
    push_checksum(&mut stored, hash);
    (stored.len() <= stored_bytes_max(block.len())).then_some(stored)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ALL: [Packing; 6] =
        [Packing::None, Packing::Lz4, Packing::Zstd(1), Packing::Zstd(9), Packing::Fast, Packing::Best];

    fn encode(packing: Packing, block: &[u8]) -> Option<(Codec, Vec<u8>)> {
        packing.encode(Kind::Records, block, blake3::hash(block).as_bytes())
    }

    proptest! {
        #[test]
        fn blocks_read_back_and_damage_is_no_panic(
            block in prop::collection::vec(0u8..8, 0..3_000),
            at in any::<prop::sample::Index>(), bit in 0u8..8, cut in any::<prop::sample::Index>(),
        ) {
            let hash = *blake3::hash(&block).as_bytes();
            for packing in ALL {
                let (codec, stored) = encode(packing, &block).unwrap_or((Codec::None, block.clone()));
                prop_assert!(codec.fits(block.len() as u32, stored.len() as u32));
                prop_assert_eq!(codec.decode(stored.clone(), block.len(), &hash), Some(block.clone()));
                prop_assert_eq!(codec.decode(stored.clone(), block.len() + 1, &hash), None);
                let cut = stored[..cut.index(stored.len().max(1))].to_vec();
                prop_assert_eq!(codec.decode(cut, 1 << 20, &hash), None);
                let mut flipped = stored;
                if !flipped.is_empty() {
                    let at = at.index(flipped.len());
                    flipped[at] ^= 1 << bit;
                }
                prop_assert!(codec.decode(flipped, block.len(), &hash).is_none_or(|read| read == block));
            }
        }
    }

    /// An object's name is the hash of its bytes, so a lost one is repaired only while zstd packs it as it once did.
    #[test]
    fn an_update_of_zstd_changes_no_stored_byte() {
        let line = |n: u64| {
            format!(
                "{{\"user\":\"u{}\",\"path\":\"/api/{}\",\"ms\":{}}}\n",
                n % 37,
                n * n % 1_009,
                n * 7_919 % 100_003
            )
        };
        let block = String::from_iter((0..3_000).map(line)).into_bytes();
        let hash = blake3::hash(&block);
        let packings =
            [Packing::Fast, Packing::FormerFast, Packing::Best].into_iter().chain((1..=9).map(Packing::Zstd));
        let digest = |packing: Packing| {
            let mut hasher = blake3::Hasher::new();
            for kind in [Kind::Records, Kind::Events] {
                hasher.update(&packing.encode(kind, &block, hash.as_bytes()).unwrap().1);
            }
            hasher.finalize().to_hex()[..8].to_owned()
        };
        assert_eq!(
            Vec::from_iter(packings.map(digest)).join(" "),
            "6802ee2a 449a1483 487fb9b4 4111dea1 86660dc0 93007d6f 260870e2 134460f2 5d5c17a2 2ef66250 85c1e73c 74412605"
        );
    }

    /// In so regular a block many flips of the frame decode to the same bytes.
    #[test]
    fn every_flipped_bit_of_a_sealed_block_is_found_and_older_releases_read_it() {
        let block: Vec<u8> = (0..300)
            .flat_map(|n| format!("{{\"n\":{},\"pad\":\"aaaaaaaaaa\"}}", n % 7).into_bytes())
            .collect();
        let hash = *blake3::hash(&block).as_bytes();
        for packing in [Packing::Fast, Packing::Best] {
            let (codec, stored) = encode(packing, &block).unwrap();
            assert!(has_checksum(&stored, &hash) && !has_checksum(&stored, &[0; 32]));
            assert_eq!(zstd::bulk::decompress(&stored, block.len()).unwrap(), block);
            for bit in 0..stored.len() * 8 {
                let mut flipped = stored.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(codec.decode(flipped, block.len(), &hash), None, "bit {bit}");
            }
        }
    }

    #[test]
    fn a_directory_cannot_ask_for_more_than_its_file_could_hold() {
        assert!(
            !Codec::Lz4.fits(u32::MAX, 1_000) && !Codec::None.fits(2, 1) && !Codec::Zstd.fits(1 << 30, 1_000)
        );
        for packing in ALL.into_iter().skip(1).chain([Packing::Zstd(22)]) {
            let (codec, stored) = encode(packing, &vec![0; 16 << 20]).unwrap();
            assert!(codec.fits(16 << 20, stored.len() as u32), "{packing:?} {}", stored.len());
        }
        assert!(!Codec::Table.fits(1 << 20, 1 << 20));
        assert_eq!((Codec::from_byte(4), Codec::from_byte(5)), (Some(Codec::Table), None));
    }

    #[test]
    fn random_values_under_ordered_keys_are_told_from_text_without_compressing() {
        let block = |first: u64, value: &dyn Fn(u64) -> Vec<u8>| -> Vec<u8> {
            (first..first + 128)
                .flat_map(|n| [format!("key-{n:012}").into_bytes(), value(n)].concat())
                .collect()
        };
        let noise = |n: u64| {
            [0u8, 1, 2].map(|part| *blake3::keyed_hash(&[part; 32], &n.to_le_bytes()).as_bytes()).concat()
        };
        let line = |n: u64| {
            format!("accepted connection {} from 10.0.{}.{}", n * 7_919, n % 251, n % 13).into_bytes()
        };
        let count =
            |value: &dyn Fn(u64) -> Vec<u8>| (0..100).filter(|n| is_noise(&block(n * 1_000, value))).count();
        assert!(count(&noise) >= 70, "{}", count(&noise));
        assert_eq!((count(&line), count(&|n| noise(n % 3))), (0, 0));
    }

    #[test]
    fn what_does_not_shrink_is_stored_as_it_is() {
        let mut noise = vec![0; 16 << 10];
        blake3::Hasher::new().finalize_xof().fill(&mut noise);
        for packing in ALL {
            assert_eq!(encode(packing, &noise), None, "{packing:?}");
        }
        noise[..1 << 10].fill(0);
        assert!(encode(Packing::Fast, &noise).is_none() && encode(Packing::Lz4, &noise).is_some());
    }
}
