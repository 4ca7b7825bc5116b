//! The block `Removals`: what an edition lacks. Pure: no I/O.
//!
//! ```text
//! | streams u32 | their numbers, u32 each | rows |                              little-endian, ascending
//! row   the record's number u32 | the request u64 | SHA-256 of the value 32
//! ```
//!
//! All events of the listed streams have expired. A row is an erased value, or, with the request 0, an expired event that is stored
//! with its key.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use bytes::{Buf, BufMut, Bytes};
use proof::{
    Hash,
    retention::{Erased, Removed},
};

const ROW_BYTES: usize = 44;

/// A value that has left its hash.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct RemovedValue {
    pub number: u32,
    /// None if the event has expired.
    pub request: Option<u64>,
    pub hash: Hash,
}

#[doc(hidden)]
impl RemovedValue {
    fn decode(row: &[u8; ROW_BYTES]) -> Self {
        let mut fields = &row[..];
        let (number, request) =
            (fields.get_u32_le(), Some(fields.get_u64_le()).filter(|request| *request > 0));
        Self { number, request, hash: Hash(row.last_chunk().copied().unwrap_or_default()) }
    }

    pub fn removed(&self) -> Removed {
        self.request
            .map_or(Removed::Expired, |request| Removed::Erased(Erased { request, value_sha256: self.hash }))
    }
}

/// The block, read in place. The default removes nothing.
#[derive(Clone, Debug, Default)]
pub struct Removals {
    streams: Bytes,
    rows: Bytes,
}

impl Removals {
    pub(super) fn encode(streams: &BTreeSet<u32>, values: &BTreeMap<u32, RemovedValue>) -> Bytes {
        let mut out = Vec::new();
        out.put_u32_le(streams.len() as u32);
        streams.iter().for_each(|stream| out.put_u32_le(*stream));
        for value in values.values() {
            out.put_u32_le(value.number);
            out.put_u64_le(value.request.unwrap_or(0));
            out.put_slice(&value.hash.0);
        }
        out.into()
    }

    pub(super) fn open(block: &Bytes) -> Option<Self> {
        let (count, rest) = block.split_first_chunk()?;
        let (streams, rows) = rest.split_at_checked((u32::from_le_bytes(*count) as usize).checked_mul(4)?)?;
        rows.len()
            .is_multiple_of(ROW_BYTES)
            .then(|| Self { streams: block.slice_ref(streams), rows: block.slice_ref(rows) })
    }

    /// Whether it could have been written for a segment of so many records.
    pub fn is_sound(&self, records: u32) -> bool {
        let numbers = self.rows.as_chunks().0.iter().map(|row| RemovedValue::decode(row).number);
        [0].into_iter().chain(self.streams()).is_sorted_by(|a, b| a < b)
            && numbers.chain([records]).is_sorted_by(|a, b| a < b)
    }

    pub fn streams(&self) -> impl Iterator<Item = u32> {
        self.streams.as_chunks().0.iter().copied().map(u32::from_le_bytes)
    }

    pub fn has_stream(&self, stream: u32) -> bool {
        self.streams.as_chunks().0.binary_search_by_key(&stream, |number| u32::from_le_bytes(*number)).is_ok()
    }

    pub fn values(&self, numbers: Range<u32>) -> impl Iterator<Item = RemovedValue> {
        let rows = self.rows.as_chunks().0;
        let from = rows.partition_point(|row| RemovedValue::decode(row).number < numbers.start);
        rows[from..].iter().map(RemovedValue::decode).take_while(move |value| numbers.contains(&value.number))
    }

    #[inline]
    pub fn value(&self, number: u32) -> Option<RemovedValue> {
        if self.rows.is_empty() { None } else { self.values(number..number + 1).next() }
    }
}
