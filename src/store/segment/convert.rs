//! The same segment, with its blocks of events stored as [tables](search::table). All other blocks are copied as they are stored,
//! and so are tables, unless their OpenTelemetry records are yet to be cut.

use std::{
    collections::BTreeMap,
    io::Write,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use base::threads::{budget, parallel};
use search::{
    query::is_otlp,
    table::{Scratch, is_wide},
};
use types::error::{Code, Error, Result};

use super::{
    EventBlock, Packing, Segment,
    block_index::Block,
    codec::{Codec, has_checksum, open_table},
    contents::Kind,
    events::StoredTable,
    pack::Packer,
};

/// A block stays as it is if its table would be larger by more than one part in this many.
const GROWTH_PARTS: usize = 8;
const WIDE_GROWTH_PARTS: usize = 12;

/// A file is not written again for events that are less than one part in this many of it.
const EVENT_PARTS: u64 = 16;

/// The plain size of a file's blocks of events, and of those among them that are tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventBytes {
    /// All blocks of events.
    pub all: u64,
    /// The tables.
    pub in_tables: u64,
}

/// How a segment is converted.
#[derive(Clone, Copy, Debug)]
pub struct Conversion<'a> {
    /// How the tables' frames are compressed.
    pub packing: Packing,
    /// Whether OpenTelemetry records get columns, also those in the file's tables. All members have to be able to read that.
    pub cuts_records: bool,
    /// In a test: makes tables also where they are not worth it, so that small segments have some.
    pub is_eager: bool,
    /// Once this is set, the work ends with [`Code::Unavailable`].
    pub is_cancelled: &'a AtomicBool,
}

impl Conversion<'_> {
    /// Reads the blocks that are `wanted`, a few at a time, and gives what all cores have made of them. None stands for another block.
    fn map<'a, T: Send + 'a>(
        &'a self,
        (segment, blocks): (&'a Segment, &'a [Block]),
        wanted: fn(&Block) -> bool,
        work: impl Fn(&Block, &[u8]) -> T + Sync + 'a,
    ) -> impl Iterator<Item = Result<Option<T>>> + 'a {
        blocks.chunks(2 * parallel::width() - 1).flat_map(move |blocks| {
            let read = |at: &'a Block| Ok((at, wanted(at).then(|| segment.read_stored(at)).transpose()?));
            match self.pause().and_then(|()| blocks.iter().map(read).collect::<Result<Vec<_>>>()) {
                Ok(stored) => {
                    parallel::map(&stored, |(at, stored)| Ok(stored.as_ref().map(|it| work(at, it))))
                }
                Err(error) => vec![Err(error)],
            }
        })
    }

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

    /// How much of its events is stored as tables.
    ///
    /// # Errors
    /// [`Code::Io`], [`Code::Corrupt`].
    pub fn event_bytes(&self) -> Result<EventBytes> {
        let mut bytes = EventBytes::default();
        for at in self.entries()?.iter().filter(|at| at.kind == Kind::Events) {
            bytes.all += u64::from(at.bytes);
            bytes.in_tables += if at.codec == Codec::Table { u64::from(at.bytes) } else { 0 };
        }
        Ok(bytes)
    }

    fn read_stored(&self, at: &Block) -> Result<Vec<u8>> {
        self.source().read(at.offset, at.stored_bytes as usize)
    }

    /// Writes the converted file, which has to pass [`Segment::check_converted`]. False, with nothing written, if no block is worth it.
    ///
    /// # Errors
    /// [`Code::Io`] and [`Code::Corrupt`] of this segment's file; [`Code::Io`] of `out`.
    pub fn convert(&self, conversion: Conversion<'_>, out: &mut impl Write) -> Result<bool> {
        if self.event_bytes()?.all * EVENT_PARTS < self.summary().file_bytes && !conversion.is_eager {
            return Ok(false);
        }
        let entries = self.entries()?;
        let events = self.events_by_offset(&entries)?;
        let tables = conversion.map((self, &entries), may_be_table, |at, stored| {
            to_table(at, stored, events[&at.offset], conversion)
        });
        let mut tables = (0..).zip(tables).map(|(number, table)| match table? {
            Some(Err(Unchecked)) => self.load(number).map(|_| None),
            table => Ok(table.and_then(Result::ok).flatten()),
        });
        let first = (0..).zip(&mut tables).find_map(|(number, table)| Some((number, table.transpose()?)));
        let Some((before, first)) = first else { return Ok(false) };
        let tables = (0..before).map(|_| Ok(None)).chain([first.map(Some)]).chain(tables);

        let mut packer = Packer::begin(&self.header(), out).map_err(|error| self.not_copied(&error))?;
        for (at, table) in entries.iter().zip(tables) {
            let (codec, stored) = match table? {
                Some(table) => (Codec::Table, table),
                None => (at.codec, self.read_stored(at)?),
            };
            packer.block(codec, &stored, out).map_err(|error| self.not_copied(&error))?;
        }
        let ends = packer.ends(&self.contents()?, self.checksum)?;
        out.write_all(&ends).map_err(|error| self.not_copied(&error)).map(|()| true)
    }

    /// The number of events in each block of events. Helpers get it from here, so that only the caller reads the file.
    fn events_by_offset(&self, entries: &[Block]) -> Result<BTreeMap<u64, usize>> {
        let blocks = entries.iter().filter(|at| may_be_table(at));
        blocks.map(|at| Ok((at.offset, self.event_block_of(at.first)?.1.len()))).collect()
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
        let entries = self.entries()?;
        let events = self.events_by_offset(&entries)?;
        let has_sum = |at: &Block| matches!(at.codec, Codec::Table | Codec::Zstd);
        let checked = conversion.map((self, &entries), has_sum, |at, stored| {
            match (at.codec, events.get(&at.offset)) {
                (Codec::Table, Some(events)) => {
                    is_sound(&StoredTable::new(stored.to_vec(), *at, *events), true)
                }
                (codec, _) => codec == Codec::Zstd && has_checksum(stored, &at.hash),
            }
        });
        for ((number, at), is_checked) in (0..).zip(&entries).zip(checked) {
            match (is_checked?, at.codec) {
                (Some(true), _) => {}
                (_, Codec::Table) => return Err(self.unsound(at)),
                _ => drop(self.load(number)?),
            }
        }
        Ok(())
    }

    /// Checks how a table is cut. The caller checks the block's hash.
    pub(super) fn check_table(&self, at: &Block) -> Result<()> {
        self.read_table_at(at)?
            .filter(|stored| is_sound(stored, false))
            .map(drop)
            .ok_or_else(|| self.unsound(at))
    }

    fn unsound(&self, at: &Block) -> Error {
        self.corrupt(at.offset, "a table does not match its events")
    }
}

fn may_be_table(at: &Block) -> bool {
    at.kind == Kind::Events && matches!(at.codec, Codec::Zstd | Codec::Table)
}

/// A block that is damaged, or has no checksum and so could not be restored from a table.
struct Unchecked;

/// The block's hash is checked only on the table, which covers both.
fn to_table(
    at: &Block,
    stored: &[u8],
    events: usize,
    conversion: Conversion<'_>,
) -> Result<Option<Vec<u8>>, Unchecked> {
    let Conversion { packing, cuts_records, is_eager, .. } = conversion;
    let block = if at.codec == Codec::Table {
        let scratch = Scratch::default();
        let table = open_table(stored, at.bytes as usize, &at.hash, &scratch).ok_or(Unchecked)?;
        if !(cuts_records && table.has_uncut_records()) {
            return Ok(None);
        }
        table.decode()
    } else {
        at.codec.decode_by_checksum(stored, at.bytes as usize, &at.hash)
    };
    let block = EventBlock::decode(block.ok_or(Unchecked)?.into(), events).map_err(|_| Unchecked)?;
    let frame_checksum = at.codec.frame_checksum(stored).ok_or(Unchecked)?;
    let is_table = at.codec == Codec::Table;
    let encode = |cuts_records| {
        packing.encode_table(&block, frame_checksum, &at.hash, cuts_records).filter(|table| {
            let parts = if is_wide(table) { WIDE_GROWTH_PARTS } else { GROWTH_PARTS };
            // A table has had its allowance.
            let growth = if is_table { 0 } else { stored.len() / parts };
            (table.len() <= stored.len() + growth || is_eager) && table[..] != *stored
        })
    };
    // Records whose keys never repeat make too many columns. Uncut, they still leave the block's other events their table.
    let may_stay_uncut = || cuts_records && !is_table && block.lines().any(is_otlp);
    Ok(encode(cuts_records).or_else(|| if may_stay_uncut() { encode(false) } else { None }))
}

/// Checks how a table is cut, and if it `decodes` it, the block's hash.
fn is_sound(stored: &StoredTable<'_>, decodes: bool) -> bool {
    stored.open().is_some_and(|(table, _)| table.is_sound() && (!decodes || stored.decode(&table).is_some()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use types::{Op, Seq};

    use super::*;
    use crate::segment::{
        Idempotency, ToRemove,
        events::tests::{FIRST, draw, open, write},
    };

    /// JSON events among keyed records and large events.
    fn file(packing: Packing, is_text: impl Fn(u64) -> bool) -> Vec<u8> {
        file_of(packing, |row, json| if is_text(row) { json[1..].to_owned() } else { json })
    }

    /// The same, with what `event` makes of each row and its JSON.
    fn file_of(packing: Packing, event: impl Fn(u64, String) -> String) -> Vec<u8> {
        let mut records = draw(5, 4_000, 3, 100);
        for record in records.iter_mut().filter(|it| it.op == Op::Put && it.value.len() < 100) {
            let (seq, id) = (record.seq.0, blake3::hash(&record.key).to_hex());
            let json =
                format!(r#"{{"id":"{}","verb":"v{}","note":"{}"}}"#, &id[..16], seq % 5, "n".repeat(150));
            record.value = event(seq - FIRST, json).into();
        }
        write(&records, packing)
    }

    fn conversion(packing: Packing) -> Conversion<'static> {
        static GOES_ON: AtomicBool = AtomicBool::new(false);
        Conversion { packing, cuts_records: true, is_eager: false, is_cancelled: &GOES_ON }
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
    fn a_table_with_uncut_records_is_cut_again_once_and_no_copy_shows_that() {
        for packing in [Packing::Fast, Packing::FormerFast, Packing::Best] {
            let sealed = file_of(packing, |_, json| {
                let record = format!(r#"{{"body":{{"stringValue":{json:?}}}}}"#);
                format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{record}]}}]}}]}}"#)
            });
            let convert = |file: &[u8], cuts_records| {
                let (conversion, mut out) =
                    (Conversion { cuts_records, is_eager: true, ..conversion(packing) }, Vec::new());
                open(file).unwrap().convert(conversion, &mut out).unwrap().then_some(out)
            };
            let uncut = convert(&sealed, false).unwrap();
            let cut = convert(&uncut, true).unwrap();
            assert!(convert(&uncut, false).is_none() && convert(&cut, true).is_none());
            assert!(convert(&sealed, true).is_some_and(|at_once| at_once == cut));
            let (old, new) = (open(&sealed).unwrap(), open(&cut).unwrap());
            new.check_converted(&old, conversion(packing)).and_then(|()| new.verify(|_| ())).unwrap();
            assert!(copies(&new) == copies(&old));
        }
    }

    #[test]
    fn records_whose_keys_never_repeat_keep_their_block_a_table() {
        let sealed = file_of(Packing::Fast, |row, _| {
            let pair = |number| format!(r#"{{"key":"item.{row}.{number}","value":{{"intValue":"1"}}}}"#);
            let record = format!(r#"{{"attributes":[{}]}}"#, Vec::from_iter((0..15).map(pair)).join(","));
            format!(r#"{{"resourceLogs":[{{"scopeLogs":[{{"logRecords":[{record}]}}]}}]}}"#)
        });
        let [uncut, cut] = [false, true].map(|cuts_records| {
            let (conversion, mut out) =
                (Conversion { cuts_records, is_eager: true, ..conversion(Packing::Fast) }, Vec::new());
            assert!(open(&sealed).unwrap().convert(conversion, &mut out).unwrap());
            open(&out).unwrap()
        });
        assert!(uncut.has_tables() && cut.has_tables() && copies(&cut) == copies(&uncut));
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
    fn a_table_in_parts_has_its_events_and_no_part_that_was_damaged_since() {
        let whole = converted(&file(Packing::Fast, |_| false), Packing::Fast).unwrap();
        let sound = open(&whole).unwrap();
        let at = sound.entries().unwrap().into_iter().find(|at| at.codec == Codec::Table).unwrap();
        let first = sound.read_table_at(&at).unwrap().unwrap();
        let table = first.open().unwrap().0;
        // The block's hash is not asked, because a count does without it.
        let block_in = |file: &[u8]| {
            let segment = open(file).unwrap();
            let stored = StoredTable::in_parts(&segment, at, first.rows_of_parts(&table))?;
            stored.open()?.0.decode()
        };
        assert!(table.frame_ends().len() > 2 && at.is(&block_in(&whole).unwrap()));
        for place in (0..table.frame_ends().last().unwrap()).step_by(37) {
            let mut flipped = whole.clone();
            flipped[at.offset as usize + place] ^= 1;
            assert!(block_in(&flipped).is_none_or(|block| at.is(&block)), "byte {place}");
        }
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
