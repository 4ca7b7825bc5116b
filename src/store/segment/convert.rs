//! The same segment, with its blocks of events stored as [tables](search::table). All other blocks are copied as they are stored.

use std::{
    io::Write,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use base::threads::budget;
use proof::error::{Code, Error, Result};

use super::{
    EventBlock, Packing, Segment,
    block_index::Block,
    codec::{Codec, has_checksum},
    contents::Kind,
    pack::Packer,
};

/// A block stays as it is if its table would be larger by more than one part in this many.
const GROWTH_PARTS: usize = 8;

/// A file is not written again for events that are less than one part in this many of it.
const EVENT_PARTS: u64 = 16;

/// How a segment is converted.
#[derive(Clone, Copy, Debug)]
pub struct Conversion<'a> {
    /// How the tables' frames are compressed.
    pub packing: Packing,
    /// In a test: makes tables also where they are not worth it, so that small segments have some.
    pub is_eager: bool,
    /// Once this is set, the work ends with [`Code::Unavailable`].
    pub is_cancelled: &'a AtomicBool,
}

impl Conversion<'_> {
    fn pause(&self) -> Result<()> {
        budget::pause();
        match self.is_cancelled.load(Relaxed) {
            true => Err(Error::new(Code::Unavailable, "the conversion was cancelled")),
            false => Ok(()),
        }
    }
}

impl Segment {
    /// Whether any block of its file is a table.
    #[must_use]
    pub const fn has_tables(&self) -> bool {
        self.directory.has_tables
    }

    /// Writes the converted file, which has to pass [`Segment::check_converted`]. False, with nothing written, if no block is worth it.
    ///
    /// # Errors
    /// [`Code::Io`] and [`Code::Corrupt`] of this segment's file; [`Code::Io`] of `out`.
    pub fn convert(&self, conversion: Conversion<'_>, out: &mut impl Write) -> Result<bool> {
        let entries = self.entries()?;
        let event_bytes = entries.iter().filter(|at| at.kind == Kind::Events).map(|at| u64::from(at.bytes));
        if event_bytes.sum::<u64>() * EVENT_PARTS < self.summary().file_bytes && !conversion.is_eager {
            return Ok(false);
        }
        let mut tables = entries.iter().map(|at| self.to_table(at, conversion));
        let first = (0..).zip(&mut tables).find_map(|(number, table)| Some((number, table.transpose()?)));
        let Some((before, first)) = first else { return Ok(false) };
        let tables = (0..before).map(|_| Ok(None)).chain([first.map(Some)]).chain(tables);

        let mut packer = Packer::begin(&self.header(), out).map_err(|error| self.not_copied(&error))?;
        for (at, table) in entries.iter().zip(tables) {
            let (codec, stored) = match table? {
                Some(table) => (Codec::Table, table),
                None => (at.codec, self.source().read(at.offset, at.stored_bytes as usize)?),
            };
            packer.block(codec, &stored, out).map_err(|error| self.not_copied(&error))?;
        }
        let ends = packer.ends(&self.contents()?, self.checksum)?;
        out.write_all(&ends).map_err(|error| self.not_copied(&error)).map(|()| true)
    }

    /// The block's hash is checked only on the table, which covers both.
    fn to_table(&self, at: &Block, conversion: Conversion<'_>) -> Result<Option<Vec<u8>>> {
        conversion.pause()?;
        if (at.kind, at.codec) != (Kind::Events, Codec::Zstd) {
            return Ok(None);
        }
        let sealed = self.source().read(at.offset, at.stored_bytes as usize)?;
        let Some(block) = at.codec.decode_by_checksum(&sealed, at.bytes as usize, &at.hash) else {
            // Either damage, or a block without a checksum, which could not be restored.
            return self.load(self.event_block_of(at.first)?.0).map(|_| None);
        };
        let block = EventBlock::decode(block.into(), self.event_block_of(at.first)?.1.len());
        let block = block.map_err(|what| self.corrupt(at.offset, what))?;
        let table = conversion.packing.encode_table(&block, &sealed, &at.hash);
        Ok(table
            .filter(|table| table.len() <= sealed.len() + sealed.len() / GROWTH_PARTS || conversion.is_eager))
    }

    /// Checks a file that [`Segment::convert`] has written of `original`: each table is sound and passes its block's hash, and each other
    /// block passes its checksum or hash.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn check_converted(&self, original: &Self, conversion: Conversion<'_>) -> Result<()> {
        if self.checksum != original.checksum {
            return Err(self.corrupt(0, "the file is not the segment that was converted"));
        }
        let passes_checksum = |at: &Block| {
            self.source()
                .read(at.offset, at.stored_bytes as usize)
                .is_ok_and(|it| has_checksum(&it, &at.hash))
        };
        for (number, at) in (0..).zip(&self.entries()?) {
            conversion.pause()?;
            match at.codec {
                Codec::Table => self.check_table(at, true)?,
                Codec::Zstd if passes_checksum(at) => {}
                _ => drop(self.load(number)?),
            }
        }
        Ok(())
    }

    /// Checks how a table is cut, and if it `decodes` it, the block's hash.
    pub(super) fn check_table(&self, at: &Block, decodes: bool) -> Result<()> {
        let is_sound = self.read_table_at(at)?.is_some_and(|stored| {
            stored
                .open()
                .is_some_and(|(table, _)| table.is_sound() && (!decodes || stored.decode(&table).is_some()))
        });
        if is_sound { Ok(()) } else { Err(self.corrupt(at.offset, "a table does not match its events")) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proof::types::{Op, Seq};

    use super::*;
    use crate::segment::{
        Idempotency, ToRemove,
        events::tests::{FIRST, draw, open, write},
    };

    /// JSON events among keyed records and large events.
    fn file(packing: Packing, is_text: impl Fn(u64) -> bool) -> Vec<u8> {
        let mut records = draw(5, 4_000, 3, 100);
        for record in records.iter_mut().filter(|it| it.op == Op::Put && it.value.len() < 100) {
            let (seq, id) = (record.seq.0, blake3::hash(&record.key).to_hex());
            let json =
                format!(r#"{{"id":"{}","verb":"v{}","note":"{}"}}"#, &id[..16], seq % 5, "n".repeat(150));
            record.value = if is_text(seq - FIRST) { json[1..].to_owned() } else { json }.into();
        }
        write(&records, packing)
    }

    fn conversion(packing: Packing) -> Conversion<'static> {
        static GOES_ON: AtomicBool = AtomicBool::new(false);
        Conversion { packing, is_eager: false, is_cancelled: &GOES_ON }
    }

    fn converted(file: &[u8], packing: Packing) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        let is_written = open(file).unwrap().convert(conversion(packing), &mut out).unwrap();
        assert_eq!(is_written, !out.is_empty());
        is_written.then_some(out)
    }

    /// A backup, an object, and an edition.
    fn copies(segment: &Segment) -> [Vec<u8>; 3] {
        let mut copies = [const { Vec::new() }; 3];
        let removed = ToRemove { erased: [(Seq(FIRST), 1 << 20)].into(), ..ToRemove::default() };
        segment.pack(Packing::AsSealed, &mut copies[0]).unwrap();
        segment.pack_object(None, Packing::AsSealed, &mut copies[1]).unwrap();
        segment.write_edition(&removed, &BTreeSet::new(), Idempotency::Keep, &mut copies[2]).unwrap();
        copies
    }

    #[test]
    fn no_copy_shows_that_a_file_was_converted() {
        for packing in [Packing::Fast, Packing::FormerFast, Packing::Best] {
            let file = file(packing, |_| false);
            let (old, new) = (open(&file).unwrap(), open(&converted(&file, packing).unwrap()).unwrap());
            new.check_converted(&old, conversion(packing)).and_then(|()| new.verify(|_| ())).unwrap();
            assert!(new.has_tables() && new.summary() == old.summary() && copies(&new) == copies(&old));
        }
    }

    #[test]
    fn text_and_uncompressed_blocks_stay_as_they_are() {
        assert_eq!(converted(&file(Packing::Fast, |_| true), Packing::Fast), None);
        assert_eq!(converted(&file(Packing::None, |_| false), Packing::Fast), None);
        let mixed =
            open(&converted(&file(Packing::Fast, |row| row < 1_000), Packing::Fast).unwrap()).unwrap();
        let mut codecs = mixed.entries().unwrap();
        codecs.retain(|at| at.kind == Kind::Events);
        assert_eq!(codecs[0].codec, Codec::Zstd);
        mixed.verify(|_| ()).unwrap();
    }

    #[test]
    fn a_flipped_bit_in_any_block_fails_the_check() {
        let file = file(Packing::Fast, |_| false);
        let (old, whole) = (open(&file).unwrap(), converted(&file, Packing::Fast).unwrap());
        for at in open(&whole).unwrap().entries().unwrap().iter().filter(|at| at.stored_bytes > 0) {
            let mut flipped = whole.clone();
            flipped[(at.offset + u64::from(at.stored_bytes / 2)) as usize] ^= 1;
            let checked = open(&flipped).and_then(|new| new.check_converted(&old, conversion(Packing::Fast)));
            assert_eq!(checked.map_err(|error| error.code()), Err(Code::Corrupt), "{at:?}");
        }
    }
}
