//! Erased values that a segment still holds. A write-once bucket can put a rewrite off for years, so reads do not wait for it: they
//! treat such a value as its edition will.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use base::memory::Meter;
use parking_lot::RwLock;
use proof::{
    Hash,
    retention::{Erased, Removed},
};
use types::{Seq, error::Result};

use crate::segment::Segment;

/// The withheld values of all of a node's segments.
#[derive(Debug, Default)]
pub struct Withheld {
    /// Spares most reads the lock.
    has_any: AtomicBool,
    /// The request that has erased each position, and the value's hash once a read has met the value.
    values: RwLock<BTreeMap<Seq, (u64, OnceLock<Hash>)>>,
}

impl Withheld {
    /// Withholds these positions, each with its request.
    pub fn add(&self, erased: impl IntoIterator<Item = (Seq, u64)>) {
        let mut values = self.values.write();
        for (seq, request) in erased {
            values.entry(seq).or_default().0 = request;
        }
        self.has_any.store(!values.is_empty(), Ordering::Release);
    }

    /// Forgets positions that their segments lack by now.
    pub fn remove(&self, positions: impl IntoIterator<Item = Seq>) {
        let mut values = self.values.write();
        for seq in positions {
            values.remove(&seq);
        }
        self.has_any.store(!values.is_empty(), Ordering::Release);
    }

    /// Whether any of these positions is withheld.
    #[inline]
    pub fn has_any(&self, positions: Range<Seq>) -> bool {
        self.has_any.load(Ordering::Acquire) && self.values.read().range(positions).next().is_some()
    }

    /// The mark that stands in for the stored `value` at a position, if that is withheld.
    pub(in crate::segment) fn mark(&self, seq: Seq, value: &[u8]) -> Option<Removed> {
        let values = self.values.read();
        let (request, hash) = values.get(&seq)?;
        Some(Removed::Erased(Erased {
            request: *request,
            value_sha256: *hash.get_or_init(|| Hash::of(value)),
        }))
    }

    fn get(&self, seq: Seq) -> Option<(u64, Option<Hash>)> {
        self.values.read().get(&seq).map(|(request, hash)| (*request, hash.get().copied()))
    }
}

impl Segment {
    /// The same segment, whose reads leave out these values.
    pub(crate) fn withholding(mut self, withheld: &Arc<Withheld>) -> Self {
        self.withheld = Some(Arc::clone(withheld));
        self
    }

    /// The withheld values, if any of these records is among them.
    #[inline]
    pub(in crate::segment) fn withheld_among(&self, numbers: Range<u32>) -> Option<&Withheld> {
        self.withheld
            .as_deref()
            .filter(|all| all.has_any(self.seq_of(numbers.start)..self.seq_of(numbers.end)))
    }

    /// Whether a value at these positions is withheld.
    #[doc(hidden)]
    pub fn withholds_any(&self, positions: Range<Seq>) -> bool {
        self.withheld_among(self.numbers(positions)).is_some()
    }

    /// Those of these records that are withheld.
    pub(in crate::segment) fn withheld_numbers(&self, numbers: Range<u32>) -> Vec<u32> {
        let Some(withheld) = self.withheld_among(numbers.clone()) else { return Vec::new() };
        let (first, values) = (self.summary().head.first_seq, withheld.values.read());
        let within = values.range(self.seq_of(numbers.start)..self.seq_of(numbers.end));
        within.map(|(seq, _)| (seq.0 - first.0) as u32).collect()
    }

    /// What a read may show of the stored `value` at a position.
    #[doc(hidden)]
    pub fn unless_withheld<'a>(&self, seq: Seq, value: &'a [u8]) -> &'a [u8] {
        // An edition's empty value is not the one that the mark's hash is of.
        let withheld = self.withheld_among(self.numbers(only(seq))).filter(|_| !value.is_empty());
        if withheld.is_some_and(|withheld| withheld.mark(seq, value).is_some()) { &[] } else { value }
    }

    /// The request that has erased a withheld value, and the value's hash if that is known.
    pub(super) fn withheld_by(&self, seq: Seq) -> Option<(u64, Option<Hash>)> {
        self.withheld_among(self.numbers(only(seq)))?.get(seq)
    }

    /// The mark of a withheld value. The first call reads the value, which may be in the archive.
    pub(super) fn withheld_mark(&self, seq: Seq) -> Result<Option<Removed>> {
        let Some((request, hash)) = self.withheld_by(seq) else { return Ok(None) };
        let value_sha256 = match hash {
            Some(hash) => hash,
            None => {
                let value = self.as_stored(seq, Meter::NONE)?.record.value;
                self.unless_withheld(seq, &value);
                Hash::of(&value)
            }
        };
        Ok(Some(Removed::Erased(Erased { request, value_sha256 })))
    }
}

/// A caller may ask for any position, also the largest.
const fn only(seq: Seq) -> Range<Seq> {
    seq..Seq(seq.0.saturating_add(1))
}
