//! Appends the operations of one batch to the open memtable, and decides their conditions.

use std::ops::Range;

use bytes::Bytes;
use proof::key_map::HEAD_KEY;
use search::query::SETTINGS_KEY;
use types::{Op, Seq, error::Result, is_hidden_key};

use super::{
    batch::{Batch, BatchView, Draft, OpCondition},
    hidden::Hidden,
    leases::Leases,
    memtable::{Appending, Source},
    outcome::{Answer, Skipped, Why},
    txn::TXN_KEY,
    view::View,
};
use crate::sealed::Sealed;

/// One batch on its way into the state.
pub(super) struct Run<'a> {
    pub into: Appending<'a>,
    pub view: &'a View,
    pub sealed: &'a Sealed,
    pub hidden: &'a Hidden,
    pub leases: &'a mut Leases,
    /// The entry's Raft term.
    pub term: u64,
    pub source: Source<'a>,
    pub first_seq: u64,
    pub skipped: Vec<Skipped>,
    /// Bytes of the keys and values it appended, and of its transactions.
    pub record_bytes: u64,
    /// Whether the ledger's level has [spacers](super::spacers), and how many it appended.
    pub has_spacers: bool,
    pub spacers: u64,
}

impl Run<'_> {
    /// Appends a range of operations, each unless its condition fails; says what happened to them as one
    /// request.
    pub fn append(
        &mut self,
        mut ops: Range<u32>,
        conditions: &mut std::iter::Peekable<impl Iterator<Item = OpCondition>>,
    ) -> Result<Answer> {
        let (start, earlier_spacers) = (self.into.next_seq(), self.spacers);
        let (mut failed, mut stretch_end) = (None, ops.start);
        while let Some(number) = ops.next() {
            let op = self.source.batch.op(number as usize);
            if let Some(OpCondition { condition, .. }) = conditions.next_if(|c| c.op == number) {
                let newest = self.live_version(op.key)?;
                if !condition.holds(newest) {
                    failed = Some(newest);
                    let why = Why::PreconditionFailed { newest };
                    self.skipped.push(Skipped { first_op: number, op_count: 1, why });
                    continue;
                }
            }
            if number >= stretch_end {
                let end = conditions.peek().map_or(ops.end, |next| next.op.min(ops.end));
                stretch_end = self.make_way(self.source.batch, number..end, number)?;
            }
            if self.source.batch.is_event(number) {
                ops.start = self.append_events(number..ops.end);
                continue;
            }
            // The ledger's own keys begin with a zero.
            if op.key.first() == Some(&0) {
                if op.key == TXN_KEY {
                    self.apply_txn(number, op.value)?;
                    continue;
                }
                if is_hidden_key(op.key) || op.key == HEAD_KEY {
                    self.hidden.apply(Seq(self.into.next_seq()), op.key, op.value);
                    if op.key == SETTINGS_KEY {
                        self.sealed.search_filters().note_settings(Seq(self.into.next_seq()), op.value);
                    }
                }
            }
            self.into.push(&mut self.source, number, op.key);
            self.record_bytes += (op.key.len() + op.value.len()) as u64;
        }
        // The spacers of one request all stand before its records.
        let first_seq = start + (self.spacers - earlier_spacers);
        let count = self.into.next_seq() - first_seq;
        Ok(match failed {
            Some(newest) if count == 0 => Answer::PreconditionFailed { newest },
            _ => Answer::Written { first_seq: Seq(first_seq), count },
        })
    }

    /// Appends the events of one stream that `ops` begins with, and returns where they end. Events have no conditions.
    fn append_events(&mut self, ops: Range<u32>) -> u32 {
        let (ops, bytes) = self.source.batch.leading_events(ops);
        let events = self.source.batch.numbered_events(ops.clone(), Seq(self.into.next_seq()));
        self.into.push_events(&mut self.source.part(&events), ops.clone());
        self.record_bytes += bytes;
        ops.end
    }

    /// Records that apply itself has decided on, as a batch of their own.
    pub fn batch_of(&self, draft: Draft) -> Result<BatchView> {
        let mut batch = Batch::default();
        batch.append(draft);
        // The copy has no spare capacity, which the memtable would hold without counting it.
        BatchView::open(Bytes::copy_from_slice(&batch.encode(self.source.timestamp_ms)?))
    }

    /// The key's newest version in the segments before the open one.
    pub fn newest_ended(&self, key: &[u8]) -> Result<Option<(Seq, Op)>> {
        self.view.closed_newest(key).map_or_else(|| self.sealed.newest(key), |newest| Ok(Some(newest)))
    }

    /// Position of the key's newest version unless that is a tombstone.
    pub fn live_version(&self, key: &[u8]) -> Result<Option<Seq>> {
        let newest = match self.into.newest(key) {
            None => self.newest_ended(key)?,
            newest => newest,
        };
        Ok(newest.filter(|(_, op)| *op == Op::Put).map(|(seq, _)| seq))
    }
}
