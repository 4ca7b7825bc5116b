//! Several sorted streams of rows made one: each key once, with its newest version.
//!
//! Takes the key tables of segments that follow each other, in any order; gives the run that
//! [`Index::ingest`](super::Index::ingest) takes. Holds one row of each stream and nothing else, so that its memory
//! does not depend on how much it merges: one large run costs the index less than many small ones.
//!
//! A heap keeps the streams in the order of their next keys. Most keys differ in their first sixteen bytes, which are
//! compared as one number, before the keys are. (With eight, the merge of keys that begin alike cost twice as much.)

use std::{
    cmp::{Ordering, Reverse},
    collections::{BinaryHeap, binary_heap::PeekMut},
};

use types::error::Result;

use super::row::Row;

/// A stream, with its next row taken out of it.
struct Head<I> {
    lead: u128,
    row: Row,
    rest: I,
}

impl<I: Iterator<Item = Result<Row>>> Head<I> {
    /// The stream with its first row; `None` when it has none.
    fn of(mut rest: I) -> Result<Option<Self>> {
        let Some(row) = rest.next().transpose()? else { return Ok(None) };
        Ok(Some(Self { lead: lead(&row.key), row, rest }))
    }

    /// Takes the next row out; gives the one before it. With it, whether the stream goes on.
    fn step(&mut self) -> Result<(Row, bool)> {
        let Some(next) = self.rest.next().transpose()? else { return Ok((self.row.clone(), false)) };
        self.lead = lead(&next.key);
        Ok((std::mem::replace(&mut self.row, next), true))
    }
}

/// A key's first sixteen bytes as a number that orders as they do.
#[inline]
pub(crate) fn lead(key: &[u8]) -> u128 {
    const BYTES: usize = size_of::<u128>();
    if let Some(first) = key.first_chunk() {
        return u128::from_be_bytes(*first);
    }
    let mut first = [0; BYTES];
    first[..key.len()].copy_from_slice(key);
    u128::from_be_bytes(first)
}

impl<I> Head<I> {
    fn rank(&self) -> (u128, &[u8], Reverse<u64>) {
        // Of one key the newest comes first; those behind it are passed over.
        (self.lead, &self.row.key, Reverse(self.row.newest.seq.0))
    }
}

impl<I> Ord for Head<I> {
    fn cmp(&self, other: &Self) -> Ordering {
        // The heap gives its greatest element first.
        other.rank().cmp(&self.rank())
    }
}

impl<I> PartialOrd for Head<I> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<I> PartialEq for Head<I> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<I> Eq for Head<I> {}

/// A merge on its way; see [`merge`]. It ends with the first error.
pub struct Merge<I> {
    /// Boxed, because a heap moves what it has.
    heads: BinaryHeap<Box<Head<I>>>,
}

/// Merges streams that are each in ascending order of their keys. A stream that is not makes a run that
/// [`Index::ingest`](super::Index::ingest) refuses.
///
/// # Errors
/// When the first row of a stream cannot be read; later rows come as items.
pub fn merge<I: Iterator<Item = Result<Row>>>(streams: impl IntoIterator<Item = I>) -> Result<Merge<I>> {
    let heads = streams.into_iter().filter_map(|stream| Head::of(stream).transpose());
    let heads = heads.map(|head| head.map(Box::new)).collect::<Result<_>>()?;
    Ok(Merge { heads })
}

impl<I: Iterator<Item = Result<Row>>> Merge<I> {
    /// Takes the least row out, with its lead.
    #[inline]
    fn pop(&mut self) -> Result<Option<(u128, Row)>> {
        let Some(mut head) = self.heads.peek_mut() else { return Ok(None) };
        let lead = head.lead;
        let (row, goes_on) = head.step()?;
        if !goes_on {
            PeekMut::pop(head);
        }
        Ok(Some((lead, row)))
    }

    /// Takes all rows of the least key out; gives the newest.
    #[inline]
    fn pop_key(&mut self) -> Result<Option<Row>> {
        let Some((lead, row)) = self.pop()? else { return Ok(None) };
        while self.heads.peek().is_some_and(|next| next.lead == lead && next.row.key == row.key) {
            self.pop()?;
        }
        Ok(Some(row))
    }
}

impl<I: Iterator<Item = Result<Row>>> Iterator for Merge<I> {
    type Item = Result<Row>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.pop_key().inspect_err(|_| self.heads.clear()).transpose()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use proptest::prelude::*;
    use types::{
        Seq,
        error::{Code, Error},
    };

    use super::*;
    use crate::index::row::Newest;

    fn row(key: &[u8], seq: u64, is_tombstone: bool) -> Row {
        Row { key: Bytes::copy_from_slice(key), newest: Newest { seq: Seq(seq), is_tombstone } }
    }

    /// Keys that often share their first sixteen bytes, and are often the same.
    fn some_key() -> impl Strategy<Value = Vec<u8>> {
        (any::<bool>(), prop::collection::vec(0u8..3, 1..4)).prop_map(|(long, tail)| {
            let mut key = if long { b"0123456789abcdef".to_vec() } else { Vec::new() };
            key.extend(tail);
            key
        })
    }

    proptest! {
        #[test]
        fn the_newest_of_every_key_comes_once_and_in_order(
            streams in prop::collection::vec(prop::collection::btree_map(some_key(), any::<bool>(), 0..20), 0..6),
        ) {
            let mut expected = BTreeMap::new();
            let mut seq = 0;
            let streams: Vec<Vec<Row>> = streams.iter().map(|stream| stream.iter().map(|(key, deleted)| {
                seq += 1;
                expected.insert(key.clone(), row(key, seq, *deleted));
                row(key, seq, *deleted)
            }).collect()).collect();
            // Later streams hold later records, but they are given in the other order.
            let merged = merge(streams.into_iter().rev().map(|rows| rows.into_iter().map(Ok))).unwrap();
            let merged: Vec<Row> = merged.collect::<Result<_>>().unwrap();
            prop_assert_eq!(merged, expected.into_values().collect::<Vec<_>>());
        }
    }

    #[test]
    fn an_error_ends_it() {
        let bad = || Err(Error::new(Code::Corrupt, "a block is damaged"));
        let first = vec![Ok(row(b"a", 1, false)), bad(), Ok(row(b"d", 2, false))];
        let second = vec![Ok(row(b"b", 3, false)), Ok(row(b"c", 4, false))];
        let mut merged = merge([first.into_iter(), second.into_iter()]).unwrap();
        assert_eq!(merged.next().unwrap().unwrap_err().code(), Code::Corrupt);
        assert!(merged.next().is_none());
        assert!(merge([vec![bad()].into_iter()]).is_err());
    }
}
