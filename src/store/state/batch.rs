//! The bytes of a Raft entry: how many records travel, are agreed on and are kept as one.
//!
//! Takes operations as they were decoded from a client's body ([`Draft`]), gives the immutable bytes that the log
//! stores and every replica applies ([`Batch`], read in place through [`BatchView`]). This module does not own sequence
//! numbers, time or conditions' outcomes: `apply` decides those, from these bytes alone.
//!
//! ```text
//! entry  = kind u8 = 1 | table of senders, mostly empty | rkyv archive of Batch (root at the end)
//! Batch  = timestamp_ms | ops[] | conditions[] | groups[] | blob
//! op     = op u8 | mark u8 | key_len u16 | value_len u32 | offset u32  (12 bytes)
//! blob   = key value key value …                                       (offset points at the key)
//! ```
//!
//! The heads stand apart from the blob so that apply walks 12-byte rows without touching values, and
//! a slot is found by its number without walking at all. Conditions and idempotency groups are rare,
//! so they are side tables that name the operation they belong to instead of a field in every head. A group without
//! operations has, in place of its hashes, the [`Owner`](super::shares::Owner) and the [writer](Numbered) of the next group.

mod blob;
mod draft;
mod events;
mod numbered;
pub mod packed;
mod senders;
mod view;

pub use base::options::{ArchivedCondition, Condition};
use bytes::Bytes;
use rkyv::{Archive, Serialize};
use types::{
    TimestampMs,
    error::{Code, Error, Result},
};

use self::{blob::Blob, senders::SenderTable};
pub(super) use self::{
    draft::key_hash,
    numbered::{KeyedRequest, WriterId},
};
pub use self::{
    draft::{Draft, check_client_key, check_key},
    events::EventDraft,
    numbered::Numbered,
    view::{BatchView, OpView},
};
use crate::state::entry::{self, KIND_BATCH};

/// One operation's row. Everything else about it is found from here.
#[derive(Archive, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub struct OpHead {
    op: u8,
    /// [`events::EVENT`], or 0.
    mark: u8,
    key_len: u16,
    value_len: u32,
    offset: u32,
}

/// The operations `first_op .. first_op + op_count` are one client request with an idempotency key.
#[derive(Archive, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub struct IdempotencyGroup {
    /// Number of the group's first operation in the batch.
    pub first_op: u32,
    /// How many operations it has, at least one.
    pub op_count: u32,
    /// BLAKE3 of the client's key, cut to 128 bits.
    pub key_hash: [u8; 16],
    /// BLAKE3 of operations, keys, values and conditions, cut to 128 bits.
    pub content_hash: [u8; 16],
}

/// A condition and the operation it guards.
#[derive(Archive, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpCondition {
    /// Number of the operation in the batch.
    pub op: u32,
    /// What must hold.
    pub condition: Condition,
}

/// One Raft entry's worth of operations, in the order they will be numbered.
#[derive(Archive, Serialize, Debug, Default)]
pub struct Batch {
    timestamp_ms: u64,
    ops: Vec<OpHead>,
    conditions: Vec<OpCondition>,
    groups: Vec<IdempotencyGroup>,
    /// Empty: [`Batch::encode`] puts `blobs` in its place.
    blob: Vec<u8>,
    #[rkyv(with = rkyv::with::Skip)]
    blobs: Vec<Blob>,
    #[rkyv(with = rkyv::with::Skip)]
    blob_bytes: usize,
    #[rkyv(with = rkyv::with::Skip)]
    senders: SenderTable,
}

/// The most key and value bytes of one entry: what the archive's 32-bit relative offsets can span,
/// with room for the tables.
const REQUEST_BYTES_MAX: usize = 1 << 30;

impl Batch {
    /// Appends a whole request behind those already there and returns the number of its first operation.
    pub fn append(&mut self, draft: Draft) -> u32 {
        let first_op = u32::try_from(self.ops.len()).unwrap_or(u32::MAX);
        if let Some(group) = draft.group(first_op) {
            self.groups.extend(KeyedRequest { group, owner: draft.owner, numbered: draft.numbered }.prefix());
            self.groups.push(group);
        }
        if let Some(condition) = draft.condition {
            self.conditions.push(OpCondition { op: first_op, condition });
        }
        if let Some(sender) = &draft.sender {
            self.senders.push(first_op..first_op + draft.len() as u32, sender.as_bytes());
        }
        if self.ops.is_empty() {
            self.ops = draft.ops;
        } else {
            let shift = u32::try_from(self.blob_bytes).unwrap_or(u32::MAX);
            self.ops.extend(draft.ops.iter().map(|head| OpHead { offset: head.offset + shift, ..*head }));
        }
        self.blob_bytes += draft.blob.len();
        self.blobs.push(draft.blob);
        first_op
    }

    /// Whether one more request of this many bytes still fits the format.
    #[must_use]
    pub fn has_room(&self, bytes: usize) -> bool {
        self.blob_bytes + bytes <= REQUEST_BYTES_MAX
    }

    /// How many operations the batch holds.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// Whether the batch is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Its size in bytes, as [`Draft::bytes`] counts.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.blob_bytes + self.ops.len() * size_of::<OpHead>()
    }

    /// Closes it with the leader's time and gives the bytes that the log will carry.
    ///
    /// # Errors
    /// [`Code::Internal`] when the archive cannot be built, which only a lack of memory can cause.
    pub fn encode(mut self, timestamp_ms: TimestampMs) -> Result<Bytes> {
        self.timestamp_ms = timestamp_ms;
        let room = blob::tables_bytes(self.ops.len()) + size_of_val(&self.groups[..]);
        let tables = entry::encode_behind(KIND_BATCH, &self.senders.encode(), &self, room)?;
        Ok(blob::insert(&tables, self.blobs))
    }
}

/// The same entry with another time: the leader's, where another member has encoded it.
///
/// # Errors
/// [`Code::Corrupt`] when it is too short to be a batch.
pub fn restamp(entry: &Bytes, timestamp_ms: TimestampMs) -> Result<Bytes> {
    // The archive's root is its end, and its fields lie as they are declared.
    let at = entry.len().checked_sub(size_of::<ArchivedBatch>()).map(|root| {
        let at = root + std::mem::offset_of!(ArchivedBatch, timestamp_ms);
        at..at + size_of::<TimestampMs>()
    });
    let at = at.ok_or_else(|| Error::new(Code::Corrupt, "invalid batch entry: too short"))?;
    let mut bytes = entry.to_vec();
    bytes[at].copy_from_slice(&timestamp_ms.to_le_bytes());
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::{KEY_BYTES_MAX, Op, VALUE_BYTES_MAX};

    use super::*;

    fn any_condition() -> impl Strategy<Value = Option<Condition>> {
        prop_oneof![
            Just(None),
            Just(Some(Condition::Absent)),
            Just(Some(Condition::Present)),
            any::<u64>().prop_map(|seq| Some(Condition::At(seq))),
        ]
    }

    type DraftModel = (Vec<(bool, Vec<u8>, Vec<u8>)>, Option<Condition>, Option<String>);

    fn any_draft() -> impl Strategy<Value = DraftModel> {
        let op = (
            any::<bool>(),
            prop::collection::vec(1u8..255, 1..40),
            prop::collection::vec(any::<u8>(), 0..200),
        );
        (prop::collection::vec(op, 1..8), any_condition(), prop::option::of("[a-z]{1,9}"))
    }

    #[test]
    fn a_value_in_parts_is_the_same_operation() {
        let (mut whole, mut parts) = (Draft::new(), Draft::new());
        for draft in [&mut whole, &mut parts] {
            draft.put(b"a", b"1").unwrap();
        }
        whole.put(b"b", b"value").unwrap();
        parts.put(b"b", b"").unwrap();
        parts.reserve(5);
        for part in [&b"va"[..], b"", b"lue"] {
            parts.extend_value(part).unwrap();
        }
        assert_eq!((&whole.ops, &*whole.blob), (&parts.ops, &*parts.blob));
        assert_eq!(Draft::new().extend_value(b"x").unwrap_err().code(), Code::Internal);
        parts.delete(b"b").unwrap();
        assert_eq!(parts.extend_value(b"x").unwrap_err().code(), Code::Internal);
        parts.put(b"c", &vec![0; VALUE_BYTES_MAX]).unwrap();
        assert_eq!(parts.extend_value(b"x").unwrap_err().code(), Code::TooLarge);
    }

    fn build(model: &[DraftModel]) -> Batch {
        let mut batch = Batch::default();
        for (ops, condition, idempotency_key) in model {
            let mut draft = Draft::new();
            for (put, key, value) in ops {
                if *put { draft.put(key, value) } else { draft.delete(key) }.unwrap();
            }
            if let Some(condition) = condition {
                draft.set_condition(*condition);
            }
            if let Some(key) = idempotency_key {
                draft.set_idempotency_key(key.clone());
            }
            batch.append(draft);
        }
        batch
    }

    proptest! {
        #[test]
        fn a_batch_reads_back_as_it_was_built(model in prop::collection::vec(any_draft(), 1..6), time in any::<u64>()) {
            let view = BatchView::open(build(&model).encode(time).unwrap()).unwrap();
            prop_assert_eq!(view.timestamp_ms(), time);
            let expected: Vec<_> = model.iter().flat_map(|(ops, ..)| ops).collect();
            prop_assert_eq!(view.len(), expected.len());
            for (seen, (put, key, value)) in view.ops().zip(expected) {
                prop_assert_eq!(seen.op, if *put { Op::Put } else { Op::Delete });
                prop_assert_eq!(seen.key, &key[..]);
                prop_assert_eq!(seen.value, if *put { &value[..] } else { &[] });
            }
            prop_assert_eq!(view.conditions().count(), model.iter().filter(|(_, c, _)| c.is_some()).count());
            prop_assert_eq!(view.groups().count(), model.iter().filter(|(_, _, k)| k.is_some()).count());
        }

        #[test]
        fn damaged_bytes_never_panic(model in prop::collection::vec(any_draft(), 1..4), at in any::<prop::sample::Index>(), bit in 0u8..8, cut in any::<prop::sample::Index>()) {
            let whole = build(&model).encode(7).unwrap();
            let mut flipped = whole.to_vec();
            flipped[at.index(whole.len())] ^= 1 << bit;
            for bytes in [Bytes::from(flipped), whole.slice(..cut.index(whole.len()))] {
                if let Ok(view) = BatchView::open(bytes) {
                    for op in view.ops() {
                        std::hint::black_box((op.key.len(), op.value.len()));
                    }
                    std::hint::black_box((view.conditions().count(), view.groups().count()));
                }
            }
        }
    }

    #[test]
    fn keys_are_checked_with_the_rule_they_break() {
        let mut draft = Draft::new();
        for (key, says) in [
            (&b""[..], "must not be empty"),
            (&[b'k'; KEY_BYTES_MAX + 1][..], "exceeds the limit of 1024"),
            (&b"\0scribe\0epoch"[..], "reserved for internal use"),
        ] {
            let error = draft.put(key, b"v").unwrap_err();
            assert_eq!(error.code(), Code::InvalidKey);
            assert!(error.message().contains(says), "{error}");
        }
        draft.put(&[b'k'; KEY_BYTES_MAX], b"").unwrap();
        assert_eq!(draft.len(), 1);
    }

    /// Apply walks operations and conditions side by side: one out of order would guard nothing.
    #[test]
    fn conditions_out_of_order_are_no_batch() {
        let condition = |op| OpCondition { op, condition: Condition::Absent };
        for (ops, fine) in [([0, 1], true), ([1, 0], false), ([1, 1], false)] {
            let mut batch = build(&[(vec![(true, vec![1], vec![]), (true, vec![2], vec![])], None, None)]);
            batch.conditions = ops.map(condition).into();
            assert_eq!(BatchView::open(batch.encode(1).unwrap()).is_ok(), fine, "{ops:?}");
        }
    }

    #[test]
    fn a_kept_hash_does_not_outlive_its_content() {
        let changes: [fn(&mut Draft); 4] = [
            |draft| draft.put(b"k", b"v").unwrap(),
            |draft| draft.extend_value(b"w").unwrap(),
            |draft| draft.delete(b"k").unwrap(),
            |draft| draft.set_condition(Condition::Absent),
        ];
        let (mut kept, mut fresh) = (Draft::new(), Draft::new());
        for change in changes {
            change(&mut kept);
            change(&mut fresh);
            assert_eq!(kept.keep_content_hash(), fresh.content_hash());
        }
    }

    #[test]
    fn content_hash_covers_everything_the_client_said() {
        let group = |ops: &[(&[u8], &[u8])], condition| {
            let mut draft = Draft::new();
            ops.iter().for_each(|(k, v)| draft.put(k, v).unwrap());
            draft.set_idempotency_key("retry-1".into());
            if let Some(condition) = condition {
                draft.set_condition(condition);
            }
            draft.group(0).unwrap().content_hash
        };
        let first = group(&[(b"k", b"v")], None);
        assert_eq!(first, group(&[(b"k", b"v")], None));
        assert_ne!(first, group(&[(b"k", b"w")], None));
        assert_ne!(first, group(&[(b"kv", b"")], None), "the border between key and value counts");
        assert_ne!(first, group(&[(b"k", b"v")], Some(Condition::Absent)));
        assert_ne!(
            group(&[(b"k", b"v")], Some(Condition::At(1))),
            group(&[(b"k", b"v")], Some(Condition::At(2)))
        );
    }
}
