//! Reads the bytes of a batch in place.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use proof::stream_name::SEQ_DIGITS;
use rkyv::rancor;
use types::{
    Op, Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::{
    ArchivedBatch, ArchivedCondition, Condition, IdempotencyGroup, KeyedRequest, OpCondition, OpHead,
    events::{EVENT, EventKeys},
    packed, senders,
};
use crate::state::{
    entry::{KIND_BATCH, KIND_PACKED},
    prefetch::prefetch,
};

/// What one comparison of keys reads at once.
const KEY_BYTES_PREFETCHED: usize = 32;

/// How many keys a walk loads ahead: each lies in another cache line.
const KEYS_AHEAD: usize = 16;

/// A batch read in place, checked once: every access afterwards is in bounds.
#[derive(Clone, Debug)]
pub struct BatchView {
    bytes: Bytes,
    /// Where the heads and the blob begin in `bytes`: a prefetch must not wait for the archive's root.
    heads_at: usize,
    blob_at: usize,
    event_keys: Option<Arc<EventKeys>>,
}

/// One operation of a [`BatchView`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpView<'a> {
    /// What the operation does.
    pub op: Op,
    /// To which key.
    pub key: &'a [u8],
    /// With which value; empty for a delete.
    pub value: &'a [u8],
}

impl BatchView {
    /// Takes an entry's bytes, unpacks them if they are packed, and checks all of them: the archive, and every head against
    /// the blob.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when they are not a batch that [`Batch::encode`](super::Batch::encode) could have written.
    pub fn open(entry: Bytes) -> Result<Self> {
        let corrupt = |what: &str| Error::new(Code::Corrupt, format!("invalid batch entry: {what}"));
        let entry = if entry.first() == Some(&KIND_PACKED) { packed::unpack(&entry)? } else { entry };
        if entry.first() != Some(&KIND_BATCH) {
            return Err(corrupt("wrong entry type"));
        }
        let bytes = entry.slice(1..);
        let batch = rkyv::access::<ArchivedBatch, rancor::Error>(&bytes)
            .map_err(|error| corrupt(&error.to_string()))?;
        let blob = batch.blob.len() as u64;
        let count = batch.ops.len() as u64;
        for head in batch.ops.iter() {
            let end = u64::from(head.offset.to_native())
                + u64::from(head.key_len.to_native())
                + u64::from(head.value_len.to_native());
            if Op::from_byte(head.op).is_none() || head.key_len == 0 || end > blob {
                return Err(corrupt("an operation points outside its blob"));
            }
            if head.mark == EVENT
                && (head.op != Op::Put as u8 || usize::from(head.key_len.to_native()) <= SEQ_DIGITS)
            {
                return Err(corrupt("an event has no placeholder in its key"));
            }
        }
        if batch.conditions.iter().any(|c| u64::from(c.op.to_native()) >= count) {
            return Err(corrupt("a condition refers to a missing operation"));
        }
        if !batch.conditions.is_sorted_by(|a, b| a.op.to_native() < b.op.to_native()) {
            return Err(corrupt("conditions are duplicated or out of order"));
        }
        let mut free_from = 0;
        for group in batch.groups.iter() {
            let first = u64::from(group.first_op.to_native());
            let end = first + u64::from(group.op_count.to_native());
            if first < free_from || first >= count || end > count {
                return Err(corrupt("an idempotency group is out of range or overlaps another"));
            }
            free_from = end;
        }
        let [heads_at, blob_at] =
            [batch.ops.as_ptr().addr(), batch.blob.as_ptr().addr()].map(|at| at - bytes.as_ptr().addr());
        Ok(Self { bytes, heads_at, blob_at, event_keys: None })
    }

    #[inline]
    #[allow(unsafe_code)]
    fn archived(&self) -> &ArchivedBatch {
        // SAFETY: `open` ran the validated `access` over these very bytes, and `Bytes` is immutable.
        // Validating again on every slot read would cost more than the read.
        unsafe { rkyv::access_unchecked::<ArchivedBatch>(&self.bytes) }
    }

    /// The leader's time when it proposed the batch.
    #[must_use]
    pub fn timestamp_ms(&self) -> TimestampMs {
        self.archived().timestamp_ms.into()
    }

    /// How many operations the batch holds.
    #[must_use]
    pub fn len(&self) -> usize {
        self.archived().ops.len()
    }

    /// Whether the batch is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Size of the entry in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// What its values lie in.
    pub(in crate::state) const fn buffer(&self) -> &Bytes {
        &self.bytes
    }

    /// Size of the entry without its table of senders.
    pub(in crate::state) fn archive_bytes(&self) -> usize {
        self.bytes.len() - self.heads_at
    }

    /// The operation with this number; panics beyond [`BatchView::len`].
    #[must_use]
    #[inline(always)]
    pub fn op(&self, number: usize) -> OpView<'_> {
        let op = self.stored_op(number);
        self.event_keys.as_ref().map_or(op, |keys| OpView { key: keys.key(number, op.key), ..op })
    }

    /// As [`BatchView::op`], but an event has its placeholder as the key.
    #[inline(always)]
    pub(in crate::state) fn stored_op(&self, number: usize) -> OpView<'_> {
        let batch = self.archived();
        let head = &batch.ops[number];
        let key_at = u32::from(head.offset) as usize;
        let value_at = key_at + u16::from(head.key_len) as usize;
        let end = value_at + u32::from(head.value_len) as usize;
        OpView {
            op: if head.op == Op::Delete as u8 { Op::Delete } else { Op::Put },
            key: &batch.blob[key_at..value_at],
            value: &batch.blob[value_at..end],
        }
    }

    /// Whether an operation is an event.
    #[inline]
    pub(in crate::state) fn is_event(&self, number: u32) -> bool {
        self.archived().ops[number as usize].mark == EVENT
    }

    /// The events of one stream at the start of `ops`, and the bytes of their keys and values.
    pub(in crate::state) fn leading_events(&self, ops: Range<u32>) -> (Range<u32>, u64) {
        let (placeholder, mut bytes) = (self.stored_op(ops.start as usize).key, 0);
        for number in ops.clone() {
            if let Some(ahead) = self.archived().ops.get(number as usize + KEYS_AHEAD) {
                prefetch(&self.bytes[self.blob_at + u32::from(ahead.offset) as usize]);
            }
            let op = self.stored_op(number as usize);
            if !self.is_event(number) || op.key != placeholder {
                return (ops.start..number, bytes);
            }
            bytes += (op.key.len() + op.value.len()) as u64;
        }
        (ops, bytes)
    }

    /// The prefix of the stream, if this is a view of [`BatchView::numbered_events`].
    pub(in crate::state) fn event_prefix(&self) -> Option<&[u8]> {
        let placeholder = self.stored_op(self.event_keys.as_ref()?.ops.start).key;
        Some(&placeholder[..placeholder.len() - SEQ_DIGITS])
    }

    /// A view of just these events of one stream, whose keys end in the positions from `first_seq` on. They keep their numbers.
    pub(in crate::state) fn numbered_events(&self, ops: Range<u32>, first_seq: Seq) -> Self {
        Self { event_keys: Some(Arc::new(EventKeys::new(ops, first_seq))), ..self.clone() }
    }

    /// One past the number of the last operation that this view has.
    pub(in crate::state) fn ops_end(&self) -> usize {
        self.event_keys.as_ref().map_or(self.len(), |keys| keys.ops.end)
    }

    /// The memory that the view takes beside its entry.
    pub(in crate::state) fn own_bytes(&self) -> usize {
        self.event_keys.as_ref().map_or(0, |keys| keys.memory_bytes(self.stored_op(keys.ops.start).key.len()))
    }

    /// Who sent an operation that may be an event; empty without authentication.
    #[must_use]
    #[inline]
    pub fn sender(&self, number: u32) -> &[u8] {
        senders::find(&self.bytes[..self.heads_at], number).unwrap_or_default()
    }

    /// Where an operation's key lies in the blob.
    #[inline]
    pub(in crate::state) fn key_offset(&self, number: usize) -> u32 {
        self.archived().ops[number].offset.into()
    }

    /// Begins to load an operation's head and its key, if there are such.
    #[inline]
    pub(in crate::state) fn prefetch(&self, number: usize, key_offset: usize) {
        let (head, key) = (self.heads_at + number * size_of::<OpHead>(), self.blob_at + key_offset);
        // Each may reach into the next cache line.
        for at in [head, head + size_of::<OpHead>() - 1, key, key + KEY_BYTES_PREFETCHED - 1] {
            if let Some(byte) = self.bytes.get(at) {
                prefetch(byte);
            }
        }
    }

    /// Shares a key that [`BatchView::op`] showed, without copying it.
    #[must_use]
    pub fn share_key(&self, key: &[u8]) -> Bytes {
        self.event_keys.as_ref().and_then(|keys| keys.built()).unwrap_or(&self.bytes).slice_ref(key)
    }

    /// Shares a value that [`BatchView::op`] showed, without copying it.
    #[must_use]
    pub fn share(&self, part: &[u8]) -> Bytes {
        self.bytes.slice_ref(part)
    }

    /// All operations in order.
    pub fn ops(&self) -> impl ExactSizeIterator<Item = OpView<'_>> {
        (0..self.len()).map(|number| self.op(number))
    }

    /// The conditions, in operation order.
    pub fn conditions(&self) -> impl Iterator<Item = OpCondition> + '_ {
        self.archived().conditions.iter().map(|c| OpCondition {
            op: c.op.into(),
            condition: match c.condition {
                ArchivedCondition::Absent => Condition::Absent,
                ArchivedCondition::Present => Condition::Present,
                ArchivedCondition::At(seq) => Condition::At(seq.into()),
            },
        })
    }

    /// The idempotency groups, in operation order, never overlapping.
    pub fn groups(&self) -> impl Iterator<Item = IdempotencyGroup> + '_ {
        self.keyed_requests().map(|request| request.group)
    }

    pub(in crate::state) fn keyed_requests(&self) -> impl Iterator<Item = KeyedRequest> + '_ {
        let mut prefix = None;
        self.archived().groups.iter().filter_map(move |g| {
            let group = IdempotencyGroup {
                first_op: g.first_op.into(),
                op_count: g.op_count.into(),
                key_hash: g.key_hash,
                content_hash: g.content_hash,
            };
            if group.op_count == 0 {
                prefix = Some(group);
                return None;
            }
            Some(KeyedRequest::behind(prefix.take(), group))
        })
    }
}
