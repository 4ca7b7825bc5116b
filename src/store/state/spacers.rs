//! Keeps the key-value API from writing events.
//!
//! To a verifier, any put whose key names a stream and its own position is an event, and retention may expire it. So from
//! [`LEVEL_SPACERS`](super::settings::LEVEL_SPACERS) on, apply gives no plain put the position that its key names. It first appends
//! **spacers**, tombstones of [`SPACER_KEY`], as few as move all such puts on.
//!
//! ```text
//! position   7                          8                          9
//! record     delete \0scribe\0spacer    put b/0000000000000007     put b/0000000000000008
//! ```
//!
//! A request keeps its consecutive positions, so spacers stand only where a request is known to begin. A batch does not say
//! that for every request, so they go before a **stretch**: operations whose positions all follow from the first one's.

use std::ops::Range;

use proof::stream_name::{SEQ_DIGITS, is_stream_prefix, seq_in_key};
use types::{Op, error::Result};

use super::{
    batch::{BatchView, Draft},
    memtable::Source,
    outcome::{Skipped, Why},
    run::Run,
    txn::TXN_KEY,
};

/// The key of a spacer. It never has a value, so no scan or count of keys shows it.
pub const SPACER_KEY: &[u8] = b"\0scribe\0spacer";

/// Where the stretch that `ops` begins with ends, and how many spacers it needs if the next position is `next_seq`.
/// A transaction ends it. No operation but the first may have a condition.
fn plan(batch: &BatchView, ops: Range<u32>, next_seq: u64) -> (u32, u64) {
    // Each put rules out one number of spacers, so one of the first `ops.len() + 1` numbers is left.
    let (mut end, mut ruled_out) = (ops.end, Vec::new());
    for number in ops.clone().filter(|number| !batch.is_event(*number)) {
        let op = batch.stored_op(number as usize);
        if op.key == TXN_KEY {
            end = number;
            break;
        }
        let unmoved = next_seq + u64::from(number - ops.start);
        if let Some(count) = seq_in_key(op.key).and_then(|named| named.0.checked_sub(unmoved))
            && count < ops.len() as u64
            && op.op == Op::Put
            && is_stream_prefix(&op.key[..op.key.len() - SEQ_DIGITS])
        {
            ruled_out.push(count);
        }
    }
    ruled_out.sort_unstable();
    ruled_out.dedup();
    (end, (0..).zip(ruled_out).take_while(|(count, ruled_out)| count == ruled_out).count() as u64)
}

impl Run<'_> {
    /// Appends the spacers for the stretch that `ops` of `batch` begins with, and returns where it ends. The outcome has them
    /// before operation `first_op` of the entry.
    pub(super) fn make_way(&mut self, batch: &BatchView, ops: Range<u32>, first_op: u32) -> Result<u32> {
        if !self.has_spacers {
            return Ok(ops.end);
        }
        let (end, count) = plan(batch, ops, self.into.next_seq());
        if count > 0 {
            self.append_spacers(count)?;
            self.skipped.push(Skipped { first_op, op_count: 0, why: Why::Expanded { count } });
        }
        Ok(end)
    }

    #[cold]
    fn append_spacers(&mut self, count: u64) -> Result<()> {
        let mut draft = Draft::new();
        (0..count).try_for_each(|_| draft.delete_reserved(SPACER_KEY))?;
        let batch = self.batch_of(draft)?;
        let mut source = Source::new(&batch, self.source.timestamp_ms);
        (0..batch.len() as u32).for_each(|number| self.into.push(&mut source, number, SPACER_KEY));
        self.record_bytes += batch.archive_bytes() as u64;
        self.spacers += count;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
