//! Columns of events that are in no segment yet, so that a dashboard does not parse them again at each refresh.
//!
//! A count makes them for the full [zones](crate::read::search::plan::unsealed) and the streams that it wants, as a seal would, and
//! keeps them for the next count. They go with their zone.

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    sync::Arc,
};

use base::memory::Meter;
use bytes::Bytes;
use search::{
    piece_filter::{ColumnZone, Outline, Outlined, Outliner},
    query::SettingsTable,
};
use store::segment::{Caching, KeptBlocks};
use types::{Seq, error::Result};

use crate::read::{
    Reader, Wanted, detached,
    search::{scan::event_prefix, stream_name},
};

/// No columns are made while those that are kept take this much. A usual zone takes 20 KiB.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// What an entry takes beside its columns and labels, for each of its streams.
const STREAM_BYTES: usize = 512;

/// The columns of some streams in one zone.
#[derive(Debug)]
pub(super) struct ZoneColumns {
    pub outline: Outline,
    pub zone: ColumnZone,
    pub bytes: Bytes,
}

/// A zone's positions, and the names of some of its streams.
type Key = (Seq, Seq, Vec<String>);

/// The columns that counts have made, each with its size. None where a zone has too many large events.
#[derive(Debug, Default)]
pub(in crate::read) struct UnsealedColumns {
    kept: BTreeMap<Key, (Option<Arc<ZoneColumns>>, usize)>,
    bytes: usize,
}

impl UnsealedColumns {
    /// Drops the columns of zones that begin before a position.
    pub(in crate::read::search) fn forget_before(&mut self, start: Seq) {
        while let Some(first) = self.kept.first_entry().filter(|first| first.key().0 < start) {
            self.bytes -= first.remove().1;
        }
    }

    pub(super) fn get(&self, positions: &Range<Seq>, streams: &[String]) -> Option<Option<Arc<ZoneColumns>>> {
        self.kept.get(&(positions.start, positions.end, streams.to_vec())).map(|(columns, _)| columns.clone())
    }

    pub(super) const fn has_room(&self) -> bool {
        self.bytes < KEPT_BYTES_MAX
    }

    pub(super) fn keep(
        &mut self,
        positions: &Range<Seq>,
        streams: &[String],
        columns: Option<Arc<ZoneColumns>>,
    ) {
        let own_bytes =
            columns.as_ref().map_or(0, |columns| columns.bytes.len() + columns.outline.labels_bytes());
        let bytes = own_bytes + STREAM_BYTES * streams.len();
        let replaced = self.kept.insert((positions.start, positions.end, streams.to_vec()), (columns, bytes));
        self.bytes = self.bytes + bytes - replaced.map_or(0, |(_, bytes)| bytes);
    }
}

impl ZoneColumns {
    /// Reads the events of some streams, whose names are sorted. Blocks.
    pub(super) fn make(
        reader: &Reader,
        settings: Arc<SettingsTable>,
        (positions, streams): (&Range<Seq>, &[String]),
        meter: Meter<'_>,
    ) -> Result<Option<Self>> {
        let (mut outliner, mut left, mut kept) =
            (Outliner::new(settings), positions.clone(), KeptBlocks::default());
        while !left.is_empty() {
            let mut records = Vec::new();
            let next = reader.walk(
                Wanted::Prefix(b""),
                left.clone(),
                Caching::Bypass,
                &mut kept,
                meter,
                |record| {
                    let stream = event_prefix(record.op, record.key, record.seq).map(stream_name);
                    if stream.is_some_and(|stream| {
                        streams.binary_search_by(|own| own.as_str().cmp(stream)).is_ok()
                    }) {
                        records.push(detached(record));
                    }
                    ControlFlow::Continue(())
                },
            )?;
            if next <= std::mem::replace(&mut left.start, next) {
                return Ok(None);
            }
            let events = records
                .iter()
                .filter_map(|it| Outlined::of(it.op, it.seq, it.timestamp_ms, &it.key, &it.value));
            outliner.add(&Vec::from_iter(events));
        }
        let mut outline = outliner.finish();
        let columns = outline.take_only_zone(positions.clone());
        Ok(columns.map(|(zone, bytes)| Self { outline, zone, bytes: bytes.into() }))
    }
}
