//! The lz4 frame format as a machine that is fed: frames one behind the other, and those that are to be skipped.
//!
//! lz4_flex decodes and checks; it reads from a blocking `Read`, so this file finds where heads, blocks and
//! ends lie and lets it see only whole ones. At most one block (4 MiB) is held back.
//!
//! ```text
//! frame = magic u32 | FLG u8 | BD u8 | [content size u64] | [dictionary id u32] | HC u8 | block* | 0 u32 | [checksum u32]
//! block = size u32 (top bit: stored as it is) | data | [checksum u32]                     little-endian
//! skipped = magic u32, its last four bits any | size u32 | data                           what programs note for themselves
//! ```

use std::io::{self, Read};

use lz4_flex::frame::FrameDecoder;
use types::error::Result;

use super::malformed;

const MAGIC: u32 = 0x184D_2204;
const SKIPPED_MAGIC: u32 = 0x184D_2A50;
const FLAG_DICTIONARY: u8 = 1;
const FLAG_CONTENT_CHECKSUM: u8 = 4;
const FLAG_CONTENT_SIZE: u8 = 8;
const FLAG_BLOCK_CHECKSUM: u8 = 16;
/// Largest block the format knows.
const BLOCK_BYTES_MAX: usize = 4 << 20;

/// The block size in the head of a frame.
fn declared_block_bytes(frame: &[u8]) -> Option<usize> {
    let descriptor = frame.strip_prefix(&MAGIC.to_le_bytes())?.get(1)?;
    Some(1 << (8 + 2 * ((descriptor >> 4) & 7)))
}

/// Received bytes; the decoder sees those before `whole`.
#[derive(Debug, Default)]
struct Buffered {
    bytes: Vec<u8>,
    read: usize,
    whole: usize,
}

impl Read for Buffered {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = out.len().min(self.whole - self.read);
        out[..len].copy_from_slice(&self.bytes[self.read..self.read + len]);
        self.read += len;
        Ok(len)
    }
}

/// An lz4 stream, fed in pieces.
#[derive(Debug)]
pub struct Lz4 {
    decoder: FrameDecoder<Buffered>,
    /// FLG of the frame we are in.
    flags: Option<u8>,
    /// The end of the decoder's frame has been found.
    ended: bool,
    /// Bytes still to come of a frame that is skipped.
    skip: usize,
    frames: u64,
    /// The largest block size that a frame has declared.
    block_bytes: Option<usize>,
}

impl Lz4 {
    pub fn new() -> Self {
        Self {
            decoder: FrameDecoder::new(Buffered::default()),
            flags: None,
            ended: false,
            skip: 0,
            frames: 0,
            block_bytes: None,
        }
    }

    /// Takes all of `input`, writes to `out`, returns how many bytes were written; `None` when nothing can be
    /// without more input. Comes back at the end of every frame, so that many empty ones are many steps.
    pub fn step(&mut self, input: &mut &[u8], out: &mut [u8]) -> Result<Option<usize>> {
        if !input.is_empty() {
            let held = self.decoder.get_mut();
            held.bytes.drain(..held.read);
            held.whole -= held.read;
            held.read = 0;
            held.bytes.extend_from_slice(std::mem::take(input));
        }
        loop {
            if self.skip()? {
                return Ok(Some(0));
            }
            while !self.ended
                && let Some(len) = self.next_unit()?
            {
                self.decoder.get_mut().whole += len;
            }
            let given = self
                .decoder
                .read(out)
                .map_err(|error| malformed(format!("the lz4 data is corrupt: {error}")))?;
            if given > 0 {
                return Ok(Some(given));
            }
            // The decoder also answers 0 for an empty block.
            let held = self.decoder.get_mut();
            if held.read < held.whole {
                continue;
            }
            if !self.ended {
                return Ok(None);
            }
            // A fresh decoder for each frame: one that goes on to a frame with smaller blocks trips over
            // the size of its own buffer.
            let held = std::mem::take(held);
            self.decoder = FrameDecoder::new(held);
            self.ended = false;
            return Ok(Some(0));
        }
    }

    /// The memory of the decoder once it has seen `input`: a block as received, as read, and decoded.
    pub fn memory_bytes(&self, input: &[u8]) -> usize {
        let block = self.block_bytes.or_else(|| declared_block_bytes(input)).unwrap_or(BLOCK_BYTES_MAX);
        // Room for the slices around a block; more only while a block is larger than its frame declares.
        2 * block + (block + (256 << 10)).max(self.decoder.get_ref().bytes.len())
    }

    /// How many frames have ended.
    pub fn frames(&self) -> u64 {
        self.frames
    }

    /// Drops what is here of a frame that is skipped; whether there was anything.
    fn skip(&mut self) -> Result<bool> {
        let held = self.decoder.get_mut();
        if self.flags.is_some() || self.ended || held.read < held.whole {
            return Ok(false);
        }
        if self.skip == 0 {
            let rest = &held.bytes[held.whole..];
            let Some((&[m0, m1, m2, m3, s0, s1, s2, s3], _)) = rest.split_first_chunk::<8>() else {
                return Ok(false);
            };
            if u32::from_le_bytes([m0, m1, m2, m3]) & !0x0f != SKIPPED_MAGIC {
                return Ok(false);
            }
            self.skip = 8 + u32::from_le_bytes([s0, s1, s2, s3]) as usize;
            self.frames += 1;
        }
        let now = self.skip.min(held.bytes.len() - held.whole);
        held.bytes.drain(held.whole..held.whole + now);
        self.skip -= now;
        Ok(now > 0)
    }

    /// Length of the head, block or end that begins at `whole`, if all of it is here.
    fn next_unit(&mut self) -> Result<Option<usize>> {
        let held = self.decoder.get_ref();
        let rest = &held.bytes[held.whole..];
        let Some((first, tail)) = rest.split_first_chunk::<4>() else { return Ok(None) };
        let first = u32::from_le_bytes(*first);
        let len = match self.flags {
            None => {
                if first & !0x0f == SKIPPED_MAGIC {
                    return Ok(None);
                }
                if first != MAGIC {
                    return Err(malformed(if self.frames == 0 {
                        "the body is not in lz4's frame format"
                    } else {
                        "unexpected bytes after the end of the lz4 data"
                    }));
                }
                let Some(&flags) = tail.first() else { return Ok(None) };
                let optional = |flag, len| if flags & flag == 0 { 0 } else { len };
                let len = 7 + optional(FLAG_CONTENT_SIZE, 8) + optional(FLAG_DICTIONARY, 4);
                if rest.len() < len {
                    return Ok(None);
                }
                self.block_bytes = self.block_bytes.max(declared_block_bytes(rest));
                self.flags = Some(flags);
                return Ok(Some(len));
            }
            Some(flags) if first == 0 => {
                let len = 4 + if flags & FLAG_CONTENT_CHECKSUM == 0 { 0 } else { 4 };
                if rest.len() < len {
                    return Ok(None);
                }
                self.flags = None;
                self.ended = true;
                self.frames += 1;
                return Ok(Some(len));
            }
            Some(flags) => {
                let data = (first & 0x7fff_ffff) as usize;
                if data > BLOCK_BYTES_MAX {
                    return Err(malformed("an lz4 block is larger than the format allows"));
                }
                4 + data + if flags & FLAG_BLOCK_CHECKSUM == 0 { 0 } else { 4 }
            }
        };
        Ok((rest.len() >= len).then_some(len))
    }

    /// Whether the stream may end here.
    pub fn at_end(&self) -> bool {
        let held = self.decoder.get_ref();
        self.flags.is_none() && self.skip == 0 && self.frames > 0 && held.whole == held.bytes.len()
    }
}
