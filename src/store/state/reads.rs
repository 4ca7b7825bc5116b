//! What readers ask of the state. Each read takes its position first and the view then, and never the writer's lock.

use std::sync::Arc;

use base::memory::Meter;
use bytes::Bytes;
use proof::key_map::HEAD_KEY;
use types::{RESERVED_KEY_PREFIX, Seq, error::Result};

use super::{
    State, Values,
    memtable::Memtable,
    record::{Page, Record, Scan, Versions},
    view::View,
};
use crate::index::KeyRange;

impl State {
    /// The newest version of a key, tombstones included.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io) and [`Code::Corrupt`](types::error::Code::Corrupt) of a segment that
    /// has to be read, as all reads here.
    pub fn newest(&self, key: &[u8]) -> Result<Option<Record>> {
        self.newest_with(key, Meter::NONE)
    }

    /// As [`State::newest`], charging large values to `meter`.
    pub fn newest_with(&self, key: &[u8], meter: Meter<'_>) -> Result<Option<Record>> {
        let position = self.applied();
        self.view.load().version_below(&self.sealed, key, position, meter)
    }

    /// The version of a key that was newest when `at` was the newest record.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn as_of(&self, key: &[u8], at: Seq) -> Result<Option<Record>> {
        self.as_of_with(key, at, Values::Read, Meter::NONE)
    }

    /// Versions of a key below `before`, newest first: at most `limit`, and no more behind the one that brings
    /// their values to `bytes_max` bytes.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn history(
        &self,
        key: &[u8],
        before: Option<Seq>,
        limit: usize,
        bytes_max: usize,
    ) -> Result<Vec<Record>> {
        self.history_with(key, before, limit, bytes_max, Meter::NONE)
    }

    /// As [`State::history`], charging large values to `meter`.
    pub fn history_with(
        &self,
        key: &[u8],
        before: Option<Seq>,
        limit: usize,
        bytes_max: usize,
        meter: Meter<'_>,
    ) -> Result<Vec<Record>> {
        let position = before.unwrap_or(Seq(u64::MAX)).min(self.applied());
        let mut versions = Versions::at_most(limit, bytes_max);
        self.view.load().versions_below(&self.sealed, key, position, &mut versions, meter)?;
        Ok(versions.into_records())
    }

    /// How many of the next keys behind `after` are live at `position`, and where to go on. The key map's head is none of them.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn count_live(&self, after: Option<&[u8]>, position: Seq) -> Result<(u64, Option<Bytes>)> {
        let range = after.iter().fold(KeyRange::all(), |range, after| range.after(after));
        self.sum_at(&self.view_for_count(position), &range, position, |key| key != HEAD_KEY)
    }

    /// Only the memtables that a count at `position` needs: a count may wait long for a core, and its view keeps them alive.
    pub(super) fn view_for_count(&self, position: Seq) -> View {
        if position <= self.sealed.end_seq() {
            let open = Arc::new(Memtable::new(position, self.options.hash_seed));
            return View { open, closed: Arc::default(), recent: Arc::default() };
        }
        View { recent: Arc::default(), ..View::clone(&self.view.load()) }
    }

    /// As [`State::count_live`], within a range and without the ledger's own keys.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn sum_clients_keys(&self, range: &KeyRange, position: Seq) -> Result<(u64, Option<Bytes>)> {
        self.sum_at(&self.view.load(), range, position, |key| !key.starts_with(RESERVED_KEY_PREFIX))
    }

    /// As [`State::sum_clients_keys`], key by key: `visit` sees each that counts.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn count_clients_keys(
        &self,
        range: &KeyRange,
        position: Seq,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<(u64, Option<Bytes>)> {
        let counts = |key: &[u8]| (!key.starts_with(RESERVED_KEY_PREFIX)).then(|| visit(key)).is_some();
        self.count_at(&self.view.load(), range, position, counts)
    }

    /// The record at a position.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn record(&self, seq: Seq) -> Result<Option<Record>> {
        self.record_with(seq, Meter::NONE)
    }

    /// As [`State::record`], charging large values to `meter`.
    pub fn record_with(&self, seq: Seq, meter: Meter<'_>) -> Result<Option<Record>> {
        if seq >= self.applied() {
            return Ok(None);
        }
        match self.view.load().record(seq) {
            Some(record) => Ok(Some(record)),
            None => self.sealed.record_with(seq, meter),
        }
    }

    /// A page of live keys in byte order, as of one position.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn scan(&self, scan: &Scan) -> Result<Page> {
        self.scan_with(scan, Values::Read, Meter::NONE)
    }

    /// As [`State::scan`], with or without the values.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn scan_with(&self, scan: &Scan, values: Values, meter: Meter<'_>) -> Result<Page> {
        let position = scan.position.unwrap_or(Seq(u64::MAX)).min(self.applied());
        self.scan_at(scan, position, values, meter)
    }
}
