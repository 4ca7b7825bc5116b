//! What stays of a segment whose file is gone, because the archive has it.
//!
//! ```text
//! header 64 │ blocks, but no records and no values │ contents │ the object's places │ tail 192
//!
//! tail  0        8    10    12          16                24               28             32           40
//!       | magic  | v  | 0 0 | epoch u32 | contents offset | contents bytes | places bytes | file bytes | object bytes |
//!       48                         56      64          96          128             160        192
//!       | the object's contents at | 0 … 0 | digest 32 | places 32 | object hash 32 | check 32 |
//! ```
//!
//! Header and contents are the segment's own, hence the digest, too; the blocks that stay are as they were, one behind
//! the other, each at a multiple of 16. `places` say where and how every block is stored in the object, `file bytes` is
//! the size of the file that went, and object hash with epoch the object's name. `check` is BLAKE3 of the tail before
//! it: nothing else is believed first. What stays is what a start, proofs, lookups of keys and the index need; what
//! went can be fetched block by block, and checked against the contents. Of keyless events only runs and streams stay.
//!
//! In version 1 the blocks that stay are uncompressed. Version 2 is written where some are compressed, or a stub could be
//! larger than its file: behind the object's places it has as many again, which say how blocks are stored here.
//! Version 3 is version 2 without the block of [idempotency outcomes](super::idempotency).

use std::{io::Write, ops::Range, path::Path, sync::Arc};

use base::env::File;
use bytes::Bytes;
use rkyv::rancor;
use types::{
    ColdBlock,
    error::{Code, Error, Result},
};

use super::{
    BlockCache, Idempotency, Packing, Segment, SegmentHead,
    block_index::{Block, BlockIndex},
    codec::Codec,
    contents::{Place, Places},
    format::{HEADER_BYTES, TRAILER_BYTES, Trailer, align, digest},
    reader::{Parts, Source},
};

/// Size of the tail, in bytes.
const TAIL_BYTES: usize = 192;

const CHECKED_BYTES: usize = TAIL_BYTES - 32;

const MAGIC: [u8; 8] = *b"SCRIBSTB";

/// Which object of the archive holds the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StubObject {
    /// The epoch in whose directory the object lies.
    pub epoch: u32,
    /// How many bytes the object has.
    pub bytes: u64,
    /// BLAKE3 of the object's bytes.
    pub hash: [u8; 32],
}

/// What a stub says of its object.
struct InObject {
    object: StubObject,
    /// The places of the object's blocks, encoded.
    places: Vec<u8>,
    contents_at: u64,
}

/// The tail of a stub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct Tail {
    /// From version 2 on: there are places of the blocks that stay.
    pub has_own_places: bool,
    /// Version 3.
    pub lacks_idempotency: bool,
    pub object: StubObject,
    pub contents_offset: u64,
    pub contents_bytes: u32,
    pub places_bytes: u32,
    pub file_bytes: u64,
    pub object_contents_at: u64,
    pub digest: [u8; 32],
    pub places_hash: [u8; 32],
}

#[doc(hidden)]
impl Tail {
    pub fn encode(&self) -> [u8; TAIL_BYTES] {
        let mut out = [0; TAIL_BYTES];
        let mut put = |at: usize, bytes: &[u8]| out[at..at + bytes.len()].copy_from_slice(bytes);
        put(0, &MAGIC);
        put(8, &[1 + u8::from(self.has_own_places) + u8::from(self.lacks_idempotency)]);
        put(12, &self.object.epoch.to_le_bytes());
        put(16, &self.contents_offset.to_le_bytes());
        put(24, &self.contents_bytes.to_le_bytes());
        put(28, &self.places_bytes.to_le_bytes());
        put(32, &self.file_bytes.to_le_bytes());
        put(40, &self.object.bytes.to_le_bytes());
        put(48, &self.object_contents_at.to_le_bytes());
        put(64, &self.digest);
        put(96, &self.places_hash);
        put(128, &self.object.hash);
        let check = *blake3::hash(&out[..CHECKED_BYTES]).as_bytes();
        out[CHECKED_BYTES..].copy_from_slice(&check);
        out
    }

    /// Reads the tail of a stub of `stub_bytes` bytes.
    pub fn decode(bytes: &[u8; TAIL_BYTES], stub_bytes: u64) -> Result<Self, &'static str> {
        if bytes[..8] != MAGIC {
            return Err("invalid stub trailer (the file was truncated or overwritten)");
        }
        if *blake3::hash(&bytes[..CHECKED_BYTES]).as_bytes() != bytes[CHECKED_BYTES..] {
            return Err("the stub trailer does not match its checksum");
        }
        if !matches!(bytes[8..10], [1..=3, 0]) {
            return Err("unsupported stub format version");
        }
        if bytes[10..12] != [0; 2] || bytes[56..64] != [0; 8] {
            return Err("the stub trailer's reserved bytes are not zero");
        }
        let long = |at| u64::from_le_bytes(part(bytes, at));
        let word = |at| u32::from_le_bytes(part(bytes, at));
        let tail = Self {
            has_own_places: bytes[8] >= 2,
            lacks_idempotency: bytes[8] == 3,
            object: StubObject { epoch: word(12), bytes: long(40), hash: part(bytes, 128) },
            contents_offset: long(16),
            contents_bytes: word(24),
            places_bytes: word(28),
            file_bytes: long(32),
            object_contents_at: long(48),
            digest: part(bytes, 64),
            places_hash: part(bytes, 96),
        };
        let footer = u64::from(tail.contents_bytes) + u64::from(tail.places_bytes);
        let end = tail.contents_offset.checked_add(footer + TAIL_BYTES as u64);
        if tail.contents_offset < HEADER_BYTES as u64 || end != Some(stub_bytes) {
            return Err("the file size does not match the stub trailer");
        }
        Ok(tail)
    }
}

/// Part of a tail; all of them are within it.
fn part<const N: usize>(bytes: &[u8; TAIL_BYTES], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

fn encode_places(blocks: Vec<Place>) -> Result<Vec<u8>> {
    rkyv::api::high::to_bytes_in::<_, rancor::Error>(&Places { blocks }, Vec::new())
        .map_err(|error| Error::new(Code::Internal, format!("building a stub failed: {error}")))
}

/// Points the blocks that stay at the stub, by its `own` places if it has any. Gives where the last one ends.
fn place_here(
    blocks: &mut [Block],
    own: Option<&[u8]>,
    lacks_idempotency: bool,
) -> Result<u64, &'static str> {
    const WRONG: &str = "invalid block offsets in the stub";
    let own = own.map(rkyv::from_bytes::<Places, rancor::Error>).transpose().map_err(|_| WRONG)?;
    let mut end = HEADER_BYTES as u64;
    for (number, block) in
        blocks.iter_mut().enumerate().filter(|(_, block)| !block.kind.is_cold(lacks_idempotency))
    {
        (block.offset, block.stored_bytes, block.codec) = (align(end), block.bytes, Codec::None);
        if let Some(own) = &own {
            let place = own.blocks.get(number).filter(|place| place.offset == block.offset).ok_or(WRONG)?;
            let fits = |codec: &Codec| {
                !matches!(codec, Codec::Derived | Codec::Table) && codec.fits(block.bytes, place.stored_bytes)
            };
            block.codec = Codec::from_byte(place.codec).filter(fits).ok_or(WRONG)?;
            block.stored_bytes = place.stored_bytes;
        }
        end = block.offset + u64::from(block.stored_bytes);
    }
    Ok(end)
}

impl Segment {
    /// Writes the stub of this segment, whose packed copy is `packed` and lies in `object`. Every block that stays is
    /// checked on the way; memory is one block.
    ///
    /// # Errors
    /// [`Code::Internal`] when the copy is of another segment; [`Code::Io`], [`Code::Corrupt`] of this segment's
    /// file; [`Code::Io`] of `out`.
    pub fn write_stub(
        &self,
        packed: &Self,
        object: &StubObject,
        idempotency: Idempotency,
        out: &mut impl Write,
    ) -> Result<()> {
        // Members that knew other pins, or rewrote it at another time, have other bytes in the same edition.
        if self.checksum != packed.checksum
            && (self.summary().digest, self.edition()) == (packed.summary().digest, packed.edition())
        {
            return packed.write_stub_of_object(object, idempotency, out);
        }
        self.write_stub_with(self.in_copy(packed, object)?, false, idempotency, out)
    }

    /// As [`Segment::write_stub`], of a packed segment alone, for a node that never had the file.
    ///
    /// # Errors
    /// As [`Segment::write_stub`].
    pub fn write_stub_of_object(
        &self,
        object: &StubObject,
        idempotency: Idempotency,
        out: &mut impl Write,
    ) -> Result<()> {
        // A node stores such a segment uncompressed, whatever its object does.
        let is_plain = !self.summary().head.may_be_compressed();
        self.write_stub_with(self.in_copy(self, object)?, is_plain, idempotency, out)
    }

    /// Writes this stub again, without its idempotency outcomes. Needs nothing of the archive.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`] of this stub; [`Code::Io`] of `out`.
    pub fn write_stub_without_idempotency(&self, out: &mut impl Write) -> Result<()> {
        self.write_stub_with(self.in_object()?, false, Idempotency::Drop, out)
    }

    /// What a stub of this segment would say of `packed`.
    fn in_copy(&self, packed: &Self, object: &StubObject) -> Result<InObject> {
        if packed.checksum != self.checksum || packed.stub.is_some() {
            return Err(Error::new(
                Code::Internal,
                "cannot write a stub: the packed copy does not match the segment",
            ));
        }
        let places = encode_places(packed.entries()?.iter().map(Block::place).collect())?;
        Ok(InObject { object: *object, places, contents_at: packed.contents_offset() })
    }

    /// What this stub says of its object.
    fn in_object(&self) -> Result<InObject> {
        let (stub, tail_at) = (self.source(), self.local_bytes() - TAIL_BYTES as u64);
        let tail = Tail::decode(&stub.array(tail_at)?, self.local_bytes())
            .map_err(|what| stub.corrupt(tail_at, what))?;
        let places_at = tail.contents_offset + u64::from(tail.contents_bytes);
        let mut places = stub.read(places_at, tail.places_bytes as usize)?;
        if *blake3::hash(&places).as_bytes() != tail.places_hash {
            return Err(stub.corrupt(places_at, "the block offsets do not match their hash"));
        }
        places.truncate(places.len() / (1 + usize::from(tail.has_own_places)));
        Ok(InObject { object: tail.object, places, contents_at: tail.object_contents_at })
    }

    /// The last bytes of this stub's object. They have the hash of all that the stub says, also of an edition.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn object_trailer(&self) -> Result<[u8; TRAILER_BYTES]> {
        let InObject { places, contents_at, .. } = self.in_object()?;
        let trailer = Trailer {
            contents_offset: contents_at,
            contents_bytes: self.contents()?.len() as u32,
            places_bytes: places.len() as u32,
            digest: self.checksum,
            places_hash: *blake3::hash(&places).as_bytes(),
        };
        Ok(trailer.encode())
    }

    fn write_stub_with(
        &self,
        InObject { object, mut places, contents_at }: InObject,
        is_plain: bool,
        idempotency: Idempotency,
        out: &mut impl Write,
    ) -> Result<()> {
        let lacks_idempotency = idempotency == Idempotency::Drop && self.has_idempotency();
        let mut file_bytes = if is_plain { self.summary().file_bytes } else { self.stored_bytes() };
        let failed =
            |error: std::io::Error| Error::io(format!("writing the stub of {}", self.path.display()), &error);
        let mut end = HEADER_BYTES as u64;
        out.write_all(&self.header()).map_err(failed)?;
        let pad = |end: u64, out: &mut dyn Write| out.write_all(&[0; 16][..(align(end) - end) as usize]);
        let blocks = self.entries()?;
        let mut own = Vec::with_capacity(blocks.len());
        for (number, block) in (0..).zip(&blocks) {
            let mut place = Place { offset: 0, stored_bytes: 0, codec: Codec::None as u8 };
            if !block.kind.is_cold(lacks_idempotency) {
                let (codec, stored) =
                    if is_plain { (Codec::None, self.load(number)?) } else { self.to_keep(number)? };
                if block.codec == Codec::Derived && !is_plain {
                    file_bytes += align(stored.len() as u64);
                }
                place = Place { offset: align(end), stored_bytes: stored.len() as u32, codec: codec as u8 };
                pad(end, out).and_then(|()| out.write_all(&stored)).map_err(failed)?;
                end = place.offset + stored.len() as u64;
            }
            own.push(place);
        }
        let has_own_places = lacks_idempotency || own.iter().any(|place| place.codec != Codec::None as u8);
        if has_own_places {
            places.extend(encode_places(own)?);
        }
        pad(end, out).map_err(failed)?;
        let contents = self.contents()?;
        let tail = Tail {
            has_own_places,
            lacks_idempotency,
            object,
            contents_offset: align(end),
            contents_bytes: contents.len() as u32,
            places_bytes: places.len() as u32,
            file_bytes,
            object_contents_at: contents_at,
            digest: self.checksum,
            places_hash: *blake3::hash(&places).as_bytes(),
        };
        for part in [&contents[..], &places, &tail.encode()] {
            out.write_all(part).map_err(failed)?;
        }
        Ok(())
    }

    /// A block as a stub stores it, checked.
    fn to_keep(&self, number: u32) -> Result<(Codec, Bytes)> {
        let (at, block) = (self.entry(number)?, self.load(number)?);
        match at.codec {
            Codec::None => Ok((Codec::None, block)),
            Codec::Derived => Ok(match Packing::AsSealed.encode(at.kind, &block, &at.hash) {
                Some((codec, stored)) => (codec, stored.into()),
                None => (Codec::None, block),
            }),
            codec => Ok((codec, self.source().read(at.offset, at.stored_bytes as usize)?.into())),
        }
    }

    /// Opens a stub: a segment whose records and values are elsewhere. Asking for one gives
    /// [`Error::cold`], unless the cache knows a copy.
    ///
    /// # Errors
    /// As [`Segment::open`].
    pub fn from_stub(file: Arc<dyn File>, name: &Path, cache: Arc<BlockCache>) -> Result<Self> {
        let parts = Self::stub_parts(&*file, name)?;
        Self::assemble(file, name, cache, &parts)
    }

    pub(super) fn stub_parts(file: &dyn File, name: &Path) -> Result<Parts> {
        let source = Source::new(file, name);
        let stub_bytes = file.len().map_err(|error| source.failed("measuring", &error))?;
        if stub_bytes < (HEADER_BYTES + TAIL_BYTES) as u64 {
            return Err(source.corrupt(0, "the file is too short to be a stub"));
        }
        let tail_at = stub_bytes - TAIL_BYTES as u64;
        let tail = Tail::decode(&source.array(tail_at)?, stub_bytes)
            .map_err(|what| source.corrupt(tail_at, what))?;
        let header: [u8; HEADER_BYTES] = source.array(0)?;
        let contents = source.read(tail.contents_offset, tail.contents_bytes as usize)?;
        if digest(&header, &contents) != tail.digest {
            let what = "header and contents do not match the segment's digest";
            return Err(source.corrupt(tail.contents_offset, what));
        }
        let head = SegmentHead::decode(&header).map_err(|what| source.corrupt(0, what))?;
        let places_at = tail.contents_offset + u64::from(tail.contents_bytes);
        let places = source.read(places_at, tail.places_bytes as usize)?;
        if *blake3::hash(&places).as_bytes() != tail.places_hash {
            return Err(source.corrupt(places_at, "the block offsets do not match their hash"));
        }
        let (places, own) =
            places.split_at(if tail.has_own_places { places.len() / 2 } else { places.len() });
        let damaged = |what| source.corrupt(places_at, what);
        let mut block_index =
            BlockIndex::decode(&header, &contents, places, tail.object_contents_at).map_err(damaged)?;
        let own = tail.has_own_places.then_some(own);
        let end = place_here(&mut block_index.blocks, own, tail.lacks_idempotency).map_err(damaged)?;
        if align(end) != tail.contents_offset {
            return Err(
                source.corrupt(tail.contents_offset, "the table of contents does not follow the last block")
            );
        }
        Ok(Parts {
            head,
            block_index,
            digest: tail.digest,
            file_bytes: tail.file_bytes,
            local_bytes: stub_bytes,
            contents_at: (tail.contents_offset, tail.contents_bytes),
            stub: Some(tail.object),
            has_own_places: tail.has_own_places,
            lacks_idempotency: tail.lacks_idempotency,
        })
    }

    /// Writes the object of this stub anew: records and values from the `damaged` object, and the rest from the stub. The result
    /// is whole only if it has the object's hash.
    ///
    /// # Errors
    /// [`Code::Io`] of any of the three files; [`Code::Corrupt`] of the stub.
    pub fn patch_object(&self, damaged: &dyn File, out: &mut dyn Write) -> Result<()> {
        let failed = |error| self.not_copied(&error);
        let (contents, InObject { places, contents_at, .. }) = (self.contents()?, self.in_object()?);
        let in_object = BlockIndex::decode(&self.header(), &contents, &places, contents_at)
            .map_err(|what| self.corrupt(self.contents_offset(), what))?;
        let mut end = 0;
        let mut put = |offset: u64, bytes: &[u8]| {
            out.write_all(&vec![0; offset.saturating_sub(end) as usize])?;
            end = offset + bytes.len() as u64;
            out.write_all(bytes)
        };
        put(0, &self.header()).map_err(failed)?;
        for (there, here) in in_object.blocks.iter().zip(self.entries()?) {
            let is_here = !self.directory.is_cold(here.kind)
                && (here.codec, here.stored_bytes) == (there.codec, there.stored_bytes);
            let mut stored = vec![0; there.stored_bytes as usize];
            let read = if is_here {
                self.file.read_at(&mut stored, here.offset)
            } else {
                damaged.read_at(&mut stored, there.offset)
            };
            read.and_then(|()| put(there.offset, &stored)).map_err(failed)?;
        }
        put(contents_at, &[&contents[..], &places, &self.object_trailer()?].concat()).map_err(failed)
    }

    /// Where its records are, if they are not here.
    #[must_use]
    pub const fn stub(&self) -> Option<&StubObject> {
        self.stub.as_ref()
    }

    /// Where in the object the stored bytes of a block are that is not here; `None` for any other, and where the directory
    /// cannot be read: the read that is tried again says why.
    #[must_use]
    pub fn cold_place(&self, block: u32) -> Option<Range<u64>> {
        let at = self.entry(block).ok()?;
        self.directory.is_cold(at.kind).then(|| at.offset..at.offset + u64::from(at.stored_bytes))
    }

    /// The cold block whose stored bytes these are, decompressed and checked.
    ///
    /// # Errors
    /// What is wrong with the bytes, or that there is no such block.
    pub fn decode_fetched(&self, block: u32, stored: &[u8]) -> Result<Bytes, &'static str> {
        let at = self.entry(block).map_err(|_| "block not found")?;
        if stored.len() != at.stored_bytes as usize {
            return Err("a block's size does not match the block directory");
        }
        at.decode(stored.to_vec()).map(Bytes::from).ok_or("a block does not match its hash")
    }

    /// How many bytes a block has, decoded.
    #[must_use]
    pub fn block_bytes(&self, block: u32) -> Option<u32> {
        self.entry(block).ok().map(|at| at.bytes)
    }

    /// A block that is in the archive, from the copy that is here.
    pub(super) fn load_cold(&self, number: u32, at: &Block) -> Result<Bytes> {
        let wanted = ColdBlock { segment: self.summary().id(), block: number };
        let Some(cold) = self.cache.cold() else { return Err(Error::cold(vec![wanted])) };
        match cold.get(wanted) {
            Some(bytes) if at.is(&bytes) => Ok(bytes),
            // The disk it was kept on has spoiled it, or it was written over meanwhile.
            Some(_) => {
                cold.forget(wanted);
                Err(Error::cold(vec![wanted]))
            }
            None => Err(Error::cold(vec![wanted])),
        }
    }
}
