//! A segment whose file is somewhere else: what its two ends say. Pure: no I/O.

use std::ops::Range;

use super::{
    SegmentHead, SegmentSummary,
    block_index::BlockIndex,
    format::{HEADER_BYTES, TRAILER_BYTES, Trailer, digest},
};

/// The most bytes that a footer may have: twice what the largest segment of the smallest blocks needs, and a bound
/// on what a trailer can make a reader fetch.
pub const FOOTER_BYTES_MAX: u64 = 256 << 20;

/// Where the footer is in a file of `file_bytes` bytes that ends with this trailer.
///
/// # Errors
/// What is wrong with the trailer.
pub fn footer(trailer: &[u8; TRAILER_BYTES], file_bytes: u64) -> Result<Range<u64>, &'static str> {
    let trailer = Trailer::decode(trailer, file_bytes)?;
    let footer = trailer.contents_offset..file_bytes - TRAILER_BYTES as u64;
    if footer.end - footer.start > FOOTER_BYTES_MAX {
        return Err("the footer exceeds the maximum size");
    }
    Ok(footer)
}

/// Reads both ends of a file of `file_bytes` bytes: its header, what is in the range of [`footer`], and its trailer.
///
/// # Errors
/// What is wrong with them.
pub fn summary(
    header: &[u8; HEADER_BYTES],
    footer: &[u8],
    trailer: &[u8; TRAILER_BYTES],
    file_bytes: u64,
) -> Result<SegmentSummary, &'static str> {
    summary_and_keyless(header, footer, trailer, file_bytes).map(|(summary, _)| summary)
}

/// As [`summary`], and how many of the records are keyless events.
pub(crate) fn summary_and_keyless(
    header: &[u8; HEADER_BYTES],
    footer: &[u8],
    trailer: &[u8; TRAILER_BYTES],
    file_bytes: u64,
) -> Result<(SegmentSummary, u32), &'static str> {
    let trailer = Trailer::decode(trailer, file_bytes)?;
    if footer.len() as u64 != u64::from(trailer.contents_bytes) + u64::from(trailer.places_bytes) {
        return Err("the footer size does not match the trailer");
    }
    let (contents, places) = footer.split_at(trailer.contents_bytes as usize);
    if digest(header, contents) != trailer.digest {
        return Err("header and contents do not match the segment's digest");
    }
    if *blake3::hash(places).as_bytes() != trailer.places_hash {
        return Err("the block offsets do not match their hash");
    }
    let head = SegmentHead::decode(header)?;
    let block_index = BlockIndex::decode(header, contents, places, trailer.contents_offset)?;
    if head.first_seq.0.checked_add(u64::from(block_index.facts.records)).is_none() {
        return Err("the segment's positions are out of range");
    }
    Ok((block_index.summary(head, trailer.digest), block_index.keyless))
}
