//! Writes a segment block by block, from the blocks of another one: an edition, or what is left after damage.

use std::io::Write;

use types::error::{Error, Result};

use super::{
    Packing, SegmentSummary,
    block_index::Block,
    codec::Codec,
    contents::{BlockSum, Contents, Facts, Kind},
    format::{HEADER_BYTES, digest, edition},
    pack::Packer,
    writer::archive,
};

/// The file while it is written.
pub(super) struct Output<'a, W> {
    header: [u8; HEADER_BYTES],
    packing: Packing,
    packer: Packer,
    sums: Vec<BlockSum>,
    out: &'a mut W,
}

fn not_written(error: &std::io::Error) -> Error {
    Error::io("rewriting a segment", error)
}

impl<'a, W: Write> Output<'a, W> {
    pub(super) fn begin(header: [u8; HEADER_BYTES], packing: Packing, out: &'a mut W) -> Result<Self> {
        let packer = Packer::begin(&header, out).map_err(|error| not_written(&error))?;
        Ok(Self { header, packing, packer, sums: Vec::new(), out })
    }

    pub(super) fn block(&mut self, kind: Kind, first: u32, block: &[u8]) -> Result<()> {
        let sum = BlockSum::of(kind, first, block);
        match self.packing.encode(kind, block, &sum.hash) {
            Some((codec, stored)) => self.put(sum, codec, &stored),
            None => self.put(sum, Codec::None, block),
        }
    }

    /// Appends a block that has not changed.
    pub(super) fn copy(&mut self, at: &Block, codec: Codec, stored: &[u8]) -> Result<()> {
        self.put(
            BlockSum { kind: at.kind as u8, first: at.first, bytes: at.bytes, hash: at.hash },
            codec,
            stored,
        )
    }

    fn put(&mut self, sum: BlockSum, codec: Codec, stored: &[u8]) -> Result<()> {
        self.sums.push(sum);
        self.packer.block(codec, stored, self.out).map_err(|error| not_written(&error))
    }

    /// Writes the footer. An edition is known by `summary.digest`.
    pub(super) fn finish(self, summary: &SegmentSummary) -> Result<()> {
        let facts = Facts {
            records: summary.records() as u32,
            keys: summary.keys as u32,
            deletes: summary.deletes as u32,
            raw_bytes: summary.raw_bytes,
            first_log: summary.first_log.into(),
            last_log: summary.last_log.into(),
            first_timestamp_ms: summary.first_timestamp_ms,
            last_timestamp_ms: summary.last_timestamp_ms,
            root_after: summary.root_after,
            frontier_before: summary.frontier_before.clone(),
            high_subtrees: summary.high_subtrees.clone(),
            boundary: summary.boundary.clone(),
        };
        let start = if edition(&self.header) > 0 { summary.digest.to_vec() } else { Vec::new() };
        let contents = archive(&Contents { facts, blocks: self.sums }, start)?;
        let ends = self.packer.ends(&contents, digest(&self.header, &contents))?;
        self.out.write_all(&ends).map_err(|error| not_written(&error))
    }
}
