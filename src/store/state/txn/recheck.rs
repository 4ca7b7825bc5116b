//! Checks a compare against the puts that came between a transaction's evaluation and its apply.
//!
//! Only the open segment is in the memory of every member. A later write in any other segment fails the check, as a delete
//! does, and the proposer evaluates the transaction again.

use std::{cmp::Ordering, collections::BTreeSet};

use bytes::Bytes;
use rkyv::{Archive, Deserialize, Serialize};
use types::{Op, Seq, error::Result};

use super::Bounds;
use crate::state::{Run, records::NO_SEQ};

/// The most versions of one key that apply walks back.
const VERSIONS_MAX: u64 = 1 << 12;

/// A compare of keys that had values at the transaction's position.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Recheck {
    /// One key, or a range.
    pub bounds: Bounds,
    /// What must hold for each of these keys that was written since.
    pub rule: Rule,
}

/// What must hold for a key's newest put.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Its value is in one of these orders to the operand.
    Value(Orders, Vec<u8>),
    /// The same for the id of its lease.
    Lease(Orders, i64),
    /// The same for the position after its transaction.
    TxnEnd(Orders, u64),
    /// The key was neither deleted nor created since, and put at most so many times.
    Updates(u64),
}

/// The accepted results of a comparison.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Orders([bool; 3]);

impl Orders {
    /// The orders for which `accepts` is true.
    pub fn of(accepts: impl Fn(Ordering) -> bool) -> Self {
        Self([Ordering::Less, Ordering::Equal, Ordering::Greater].map(accepts))
    }

    fn accept(self, order: Ordering) -> bool {
        self.0[(order as isize + 1).unsigned_abs()]
    }
}

impl Run<'_> {
    pub(super) fn recheck(&mut self, Recheck { bounds, rule }: &Recheck, position: u64) -> Result<bool> {
        let mut keys = BTreeSet::new();
        if bounds.is_single() {
            keys.insert(Bytes::copy_from_slice(&bounds.start));
        } else {
            self.visit_since(position, bounds, |key, _| keys.extend([Bytes::copy_from_slice(key)]))?;
        }
        for key in keys {
            if !self.meets(&key, rule, position)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn meets(&self, key: &[u8], rule: &Rule, position: u64) -> Result<bool> {
        let (open, Some(seq)) = (&self.view.open, self.live_client_version(key)?) else { return Ok(false) };
        Ok(match rule {
            _ if seq.0 < position => true,
            _ if seq < open.first_seq() => false,
            Rule::Value(orders, value) => orders.accept(open.record(seq).value[..].cmp(value)),
            Rule::Lease(orders, id) => orders.accept(open.notes.get(seq).lease.cmp(id)),
            Rule::TxnEnd(orders, end) => orders.accept(open.notes.get(seq).txn().end.0.cmp(end)),
            Rule::Updates(count_max) => self.was_only_updated(key, seq, position, *count_max)?,
        })
    }

    fn was_only_updated(&self, key: &[u8], Seq(mut seq): Seq, position: u64, count_max: u64) -> Result<bool> {
        let records = self.view.open.records();
        for _ in 0..=count_max.min(VERSIONS_MAX) {
            if seq == NO_SEQ {
                return Ok(self
                    .newest_ended(key)?
                    .is_some_and(|(seq, op)| op == Op::Put && seq.0 < position));
            }
            let slot = records.slot(seq);
            match records.op(slot).op {
                Op::Delete => return Ok(false),
                Op::Put if seq < position => return Ok(true),
                Op::Put => seq = slot.prev,
            }
        }
        Ok(false)
    }

    /// The value of a key that had `value` at `position`; none if it is deleted or not every member has it in memory.
    pub(super) fn value_now(&self, key: &[u8], value: Vec<u8>, position: u64) -> Result<Option<Bytes>> {
        Ok(match self.live_client_version(key)? {
            Some(seq) if seq.0 < position => Some(value.into()),
            Some(seq) if seq >= self.view.open.first_seq() => Some(self.view.open.record(seq).value),
            _ => None,
        })
    }
}
