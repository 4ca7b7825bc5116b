//! Who sent the operations of a batch that may be events. Batches without authentication, or without such operations, have no
//! table.
//!
//! ```text
//! table   rows u32 | row … | names, one behind the other
//! row     first op u32 | end op u32 | where its name begins u32 | where it ends u32         little-endian
//! ```
//!
//! The table lies between an entry's kind and its archive. Nothing in the archive points there, so releases before feature
//! level 7 pass over it. It is outside the idempotency hash: a retry with another key of the same tenant is still a retry.

use std::ops::Range;

use bytes::BufMut;

const COUNT_BYTES: usize = 4;
const ROW_BYTES: usize = 16;

/// The table of a batch that is being put together.
#[derive(Debug, Default)]
pub(super) struct SenderTable {
    rows: Vec<[u32; 4]>,
    names: Vec<u8>,
}

impl SenderTable {
    /// Notes the sender of operations that follow all earlier ones.
    pub(super) fn push(&mut self, ops: Range<u32>, sender: &[u8]) {
        match self.rows.last_mut() {
            Some([_, end, from, _]) if *end == ops.start && self.names[*from as usize..] == *sender => {
                *end = ops.end
            }
            _ => {
                let from = self.names.len() as u32;
                self.names.extend_from_slice(sender);
                self.rows.push([ops.start, ops.end, from, self.names.len() as u32]);
            }
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        if !self.rows.is_empty() {
            out.put_u32_le(self.rows.len() as u32);
            self.rows.as_flattened().iter().for_each(|number| out.put_u32_le(*number));
            out.put_slice(&self.names);
        }
        out
    }
}

/// The sender of an operation by an encoded table; `None` if the table has none, or none that a segment can keep.
#[inline]
pub(super) fn find(table: &[u8], op: u32) -> Option<&[u8]> {
    let (count, rest) = table.split_first_chunk::<COUNT_BYTES>()?;
    let (rows, names) =
        rest.split_at_checked((u32::from_le_bytes(*count) as usize).checked_mul(ROW_BYTES)?)?;
    let field = |row: &[u8; ROW_BYTES], nth: usize| u32::from_le_bytes(row.as_chunks().0[nth]);
    let rows = rows.as_chunks().0;
    let row = rows.get(rows.partition_point(|row| field(row, 1) <= op)).filter(|row| field(row, 0) <= op)?;
    names.get(field(row, 2) as usize..field(row, 3) as usize).filter(|name| name.len() <= u16::MAX.into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::state::batch::{Batch, BatchView, Draft};

    proptest! {
        #[test]
        fn each_operation_keeps_the_sender_of_its_request(
            requests in prop::collection::vec((0usize..4, "(ann|bob#1|)"), 0..12),
        ) {
            let (mut batch, mut expected) = (Batch::default(), Vec::new());
            for (ops, sender) in &requests {
                let mut draft = Draft::new();
                (0..*ops).for_each(|_| draft.put(b"key", b"value").unwrap());
                let hash = draft.content_hash();
                draft.set_sender(Some(sender.clone()).filter(|sender| !sender.is_empty()));
                prop_assert_eq!(draft.content_hash(), hash);
                batch.append(draft);
                expected.extend(vec![sender.as_bytes(); *ops]);
            }
            let view = BatchView::open(batch.encode(5).unwrap()).unwrap();
            prop_assert_eq!((0..view.len() as u32).map(|op| view.sender(op)).collect::<Vec<_>>(), expected);
            prop_assert!(view.ops().all(|op| op.key == b"key" && op.value == b"value"));
        }
    }
}
