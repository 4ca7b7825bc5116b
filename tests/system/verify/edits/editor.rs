//! Changes a segment file as somebody would who has no signing key, and mends all its checksums.

use std::{collections::BTreeSet, fs, path::Path, sync::Arc};

use rkyv::rancor::Error;
use scribe_ledger::{
    env::real::RealIo,
    events::StreamName,
    proof::{frontier::Frontier, growth::Growth, leaf::Leaf},
    segment::{
        BlockCache, COMMITMENT_BYTES_MIN, FinishInfo, RecordRef, Segment, SegmentHead, SegmentWriter,
        contents::{Contents, Kind, Place, Places},
        format::{self, HEADER_BYTES, Trailer},
    },
    state::boundary::Boundary,
    types::Record,
};

use super::table::Table;

/// The codec of a table.
const TABLE: u8 = 4;

/// A segment taken apart.
#[derive(Clone)]
pub struct Parts {
    pub header: [u8; HEADER_BYTES],
    /// Empty unless it is an edition.
    pub original_digest: Vec<u8>,
    pub contents: Contents,
    blocks: Vec<Vec<u8>>,
    /// The first block that is stored as a table, with its number.
    pub table: Option<(usize, Table)>,
    /// Edits of what is only known once the blocks are laid out.
    pub edit_place: fn(&mut Place),
    pub edit_trailer: fn(&mut Trailer),
}

pub fn open(path: &Path) -> Segment {
    Segment::open(&RealIo::new(), path, BlockCache::scratch()).unwrap()
}

impl Parts {
    pub fn read(path: &Path) -> Self {
        let (file, segment) = (fs::read(path).unwrap(), open(path));
        let trailer = Trailer::decode(file.last_chunk().unwrap(), file.len() as u64).unwrap();
        let stored = &file[trailer.contents_offset as usize..][..trailer.contents_bytes as usize];
        let contents = rkyv::from_bytes::<Contents, Error>(stored).unwrap();
        let places_at = (trailer.contents_offset + u64::from(trailer.contents_bytes)) as usize;
        let places =
            rkyv::from_bytes::<Places, Error>(&file[places_at..][..trailer.places_bytes as usize]).unwrap();
        let table = places.blocks.iter().enumerate().find(|(_, place)| place.codec == TABLE);
        Self {
            table: table
                .map(|(at, it)| (at, Table::read(&file[it.offset as usize..][..it.stored_bytes as usize]))),
            header: *file.first_chunk().unwrap(),
            original_digest: stored[..if segment.edition() > 0 { 32 } else { 0 }].to_vec(),
            blocks: (0..contents.blocks.len() as u32)
                .map(|number| segment.load(number).unwrap().to_vec())
                .collect(),
            contents,
            edit_place: |_| (),
            edit_trailer: |_| (),
        }
    }

    /// The file. Only its table is compressed.
    pub fn encode(&self) -> Vec<u8> {
        let (mut file, mut places) = (self.header.to_vec(), Places { blocks: Vec::new() });
        for (number, block) in self.blocks.iter().enumerate() {
            let table = self.table.as_ref().filter(|(at, _)| *at == number);
            let table = table.map(|(_, table)| table.encode(&self.contents.blocks[number].hash));
            let block = table.as_ref().unwrap_or(block);
            places.blocks.push(Place {
                offset: file.len() as u64,
                stored_bytes: block.len() as u32,
                codec: if table.is_some() { TABLE } else { 0 },
            });
            file.extend(block);
            file.resize(format::align(file.len() as u64) as usize, 0);
        }
        (self.edit_place)(&mut places.blocks[0]);
        let contents =
            [&self.original_digest[..], &rkyv::to_bytes::<Error>(&self.contents).unwrap()].concat();
        let places = rkyv::to_bytes::<Error>(&places).unwrap();
        let mut trailer = Trailer {
            contents_offset: file.len() as u64,
            contents_bytes: contents.len() as u32,
            places_bytes: places.len() as u32,
            digest: format::digest(&self.header, &contents),
            places_hash: blake3::hash(&places).into(),
        };
        (self.edit_trailer)(&mut trailer);
        [&file[..], &contents, &places, &trailer.encode()].concat()
    }

    pub fn head(&mut self, edit: impl FnOnce(&mut SegmentHead)) {
        let mut head = SegmentHead::decode(&self.header).unwrap();
        edit(&mut head);
        self.header[12..40].copy_from_slice(&head.encode()[12..40]);
    }

    pub fn boundary(&mut self, edit: impl FnOnce(&mut Boundary)) {
        let mut boundary = Boundary::decode(&self.contents.facts.boundary).unwrap();
        edit(&mut boundary);
        self.contents.facts.boundary = boundary.encode().unwrap();
    }

    /// Edits the first block of a kind that has any bytes, if there is one.
    pub fn block(&mut self, kind: Kind, edit: impl FnOnce(&mut Vec<u8>)) {
        let mut blocks = self.contents.blocks.iter_mut().zip(&mut self.blocks);
        if let Some((sum, block)) = blocks.find(|(sum, _)| sum.kind == kind as u8 && sum.bytes > 0) {
            edit(block);
            (sum.bytes, sum.hash) = (block.len() as u32, blake3::hash(block).into());
        }
    }
}

/// Writes a segment anew, with another `sender` and with its records as `edit` leaves them. Gives the tree behind it.
pub fn rewrite(path: &Path, sender: &[u8], edit: impl Fn(&mut Record)) -> Frontier {
    let segment = open(path);
    let summary = segment.summary();
    let streams = BTreeSet::from_iter(
        segment.stream_parts().filter_map(|part| StreamName::of_prefix(&part.unwrap().prefix)),
    );
    let mut writer =
        SegmentWriter::create_with(Arc::new(RealIo::new()), path, summary.head, &streams).unwrap();
    let (mut tree, mut subtrees) =
        (Growth::from_frontier(&Frontier::decode(&summary.frontier_before).unwrap()), Vec::new());
    for stored in segment.records(summary.head.first_seq..summary.end_seq) {
        let mut record = stored.unwrap().record;
        edit(&mut record);
        let Record { seq, op, timestamp_ms, ref key, ref value } = record;
        let leaf = Leaf::of(op, seq, timestamp_ms, key, value);
        let value_commitment = (value.len() >= COMMITMENT_BYTES_MIN).then_some(&leaf.value_commit.0);
        writer
            .push_sent(
                &RecordRef { seq, op, timestamp_ms, key, value, value_commitment },
                &leaf.hash().0,
                sender,
            )
            .unwrap();
        tree.append(leaf.hash(), |_, root| subtrees.push(root.0));
    }
    let info = FinishInfo {
        first_log: summary.first_log,
        last_log: summary.last_log,
        frontier_before: &summary.frontier_before,
        root_after: tree.root().0,
        subtrees: &subtrees,
        high_subtrees: &[],
        idempotency: &segment.idempotency().unwrap(),
        boundary: &summary.boundary,
    };
    writer.finish(info).unwrap();
    tree.frontier()
}
