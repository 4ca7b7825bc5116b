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
//! operations has, in place of its key hash, the [`Owner`] of the next group.

mod blob;
mod events;
pub mod packed;
mod senders;
mod view;

pub use base::options::{ArchivedCondition, Condition};
use bytes::Bytes;
use proof::{
    error::{Code, Error, Result},
    stream_name::seq_in_key,
    types::{KEY_BYTES_MAX, Op, RESERVED_KEY_PREFIX, TimestampMs, VALUE_BYTES_MAX},
};
use rkyv::{Archive, Serialize};
use smallvec::SmallVec;

use self::{blob::Blob, senders::SenderTable};
pub use self::{
    events::EventDraft,
    view::{BatchView, OpView},
};
use crate::state::{
    entry::{self, KIND_BATCH},
    shares::Owner,
};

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

/// One client request while its body is being decoded: atomic, in order, not yet proposed.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    ops: Vec<OpHead>,
    blob: Blob,
    condition: Option<Condition>,
    idempotency_key: Option<String>,
    owner: Option<Owner>,
    sender: Option<Box<str>>,
    /// From [`Draft::keep_content_hash`], until the content changes.
    kept_hash: Option<blake3::Hash>,
}

impl Draft {
    /// An empty request.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Room for this many operations with this many key and value bytes, so that decoding a body of
    /// known size does not move what it has decoded.
    #[must_use]
    pub fn with_capacity(ops: usize, bytes: usize) -> Self {
        Self { ops: Vec::with_capacity(ops), blob: Blob::with_capacity(bytes), ..Self::default() }
    }

    /// Appends a put.
    ///
    /// # Errors
    /// [`Code::InvalidKey`] for an empty, long or reserved key, [`Code::TooLarge`] for a value over
    /// 64 MiB or a request beyond the 32-bit offsets of the format.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(Error::new(
                Code::TooLarge,
                format!("value too large: {} bytes exceeds the limit of {VALUE_BYTES_MAX}", value.len()),
            ));
        }
        self.push(Op::Put, key, value)
    }

    /// Appends to the value of the put that came last, so that a value which arrives in parts is held once.
    ///
    /// # Errors
    /// [`Code::TooLarge`] as [`Draft::put`]; [`Code::Internal`] when the last operation is no put.
    pub fn extend_value(&mut self, part: &[u8]) -> Result<()> {
        let Some(head) = self.ops.last_mut().filter(|head| head.op == Op::Put as u8) else {
            return Err(Error::new(Code::Internal, "there is no put to extend"));
        };
        let len = head.value_len as usize + part.len();
        if len > VALUE_BYTES_MAX {
            let message = format!("value too large: {len} bytes exceeds the limit of {VALUE_BYTES_MAX}");
            return Err(Error::new(Code::TooLarge, message));
        }
        if self.blob.len() + part.len() > REQUEST_BYTES_MAX {
            return Err(request_too_large());
        }
        head.value_len = u32::try_from(len).map_err(|_| request_too_large())?;
        self.blob.extend_from_slice(part);
        self.kept_hash = None;
        Ok(())
    }

    /// Makes room for this many more key and value bytes, and for no more than them.
    pub fn reserve(&mut self, bytes: usize) {
        self.blob.reserve_exact(bytes);
    }

    /// The same request, whose keys and values are not copied before it goes into an entry.
    #[must_use]
    pub fn share(&mut self) -> Self {
        self.blob.make_shared();
        self.clone()
    }

    /// The buffer of the keys and values, for [`EventDraft::reuse`]. None while another draft shares the buffer.
    #[must_use]
    pub fn into_buffer(self) -> Option<Vec<u8>> {
        self.blob.into_buffer()
    }

    /// Does the copy that [`Batch::encode`] would do if this request were its only one.
    pub fn prepare_entry(&mut self) {
        if !self.blob.fits(blob::tables_bytes(self.ops.len())) {
            self.blob = self.blob.for_entry(self.ops.len(), self.blob.len());
        }
    }

    /// Appends a delete. A key that was never written is fine: the tombstone is recorded all the same.
    ///
    /// # Errors
    /// As [`Draft::put`].
    pub fn delete(&mut self, key: &[u8]) -> Result<()> {
        self.push(Op::Delete, key, &[])
    }

    /// Appends a put of one of the ledger's own keys, which clients cannot write.
    pub fn put_reserved(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        check_key(key)?;
        self.push_checked(Op::Put, key, value)
    }

    /// Appends a delete of one of the ledger's own keys.
    pub fn delete_reserved(&mut self, key: &[u8]) -> Result<()> {
        check_key(key)?;
        self.push_checked(Op::Delete, key, &[])
    }

    fn push(&mut self, op: Op, key: &[u8], value: &[u8]) -> Result<()> {
        check_client_key(key)?;
        self.push_checked(op, key, value)
    }

    #[inline]
    fn push_checked(&mut self, op: Op, key: &[u8], value: &[u8]) -> Result<()> {
        let offset = self.blob.len();
        if offset + key.len() + value.len() > REQUEST_BYTES_MAX {
            return Err(request_too_large());
        }
        self.ops.push(OpHead {
            op: op as u8,
            mark: 0,
            key_len: u16::try_from(key.len()).map_err(|_| request_too_large())?,
            value_len: u32::try_from(value.len()).map_err(|_| request_too_large())?,
            offset: u32::try_from(offset).map_err(|_| request_too_large())?,
        });
        self.blob.extend_from_slice(key);
        self.blob.extend_from_slice(value);
        self.kept_hash = None;
        Ok(())
    }

    /// Guards the request by a condition. Only single-operation requests carry one.
    pub fn set_condition(&mut self, condition: Condition) {
        self.condition = Some(condition);
        self.kept_hash = None;
    }

    /// Names the request, so that a retry with the same content gets the first answer again.
    pub fn set_idempotency_key(&mut self, key: String) {
        self.idempotency_key = Some(key);
    }

    /// Says whose share of the idempotency table the request takes.
    pub fn set_owner(&mut self, owner: Option<Owner>) {
        self.owner = owner;
    }

    /// Says who sends the request, for those of its operations that become events.
    pub fn set_sender(&mut self, sender: Option<String>) {
        self.sender = sender.map(Into::into);
    }

    /// Whether an operation may become an event: a plain put does, if its key turns out to name its position.
    #[must_use]
    pub fn may_have_events(&self) -> bool {
        self.keys().any(|(op, key)| op == Op::Put && seq_in_key(key).is_some())
    }

    /// What it does to which keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = (Op, &[u8])> {
        self.ops.iter().map(|head| {
            let (op, at) =
                (if head.op == Op::Delete as u8 { Op::Delete } else { Op::Put }, head.offset as usize);
            (op, &self.blob[at..at + usize::from(head.key_len)])
        })
    }

    /// What it does, in order; a delete has no value.
    pub fn operations(&self) -> impl Iterator<Item = (Op, &[u8], &[u8])> {
        self.keys().zip(&self.ops).map(|((op, key), head)| {
            let at = head.offset as usize + key.len();
            (op, key, &self.blob[at..at + head.value_len as usize])
        })
    }

    /// How many operations the draft holds.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// Whether the draft is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// What it costs in memory and in the log, in bytes: the measure of every budget of the pipeline.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.blob.len() + self.ops.len() * size_of::<OpHead>()
    }

    /// BLAKE3 of the operations, their keys and values, and the condition.
    #[must_use]
    pub fn content_hash(&self) -> blake3::Hash {
        // BLAKE3 is several times as fast on kilobytes as on single bytes.
        const HEADS_AT_ONCE: usize = 4_096;
        if let Some(hash) = self.kept_hash {
            return hash;
        }
        let (mut content, mut rows) = (blake3::Hasher::new(), SmallVec::<[[u8; 7]; 8]>::new());
        for heads in self.ops.chunks(HEADS_AT_ONCE) {
            rows.clear();
            rows.extend(heads.iter().map(|head| {
                let ([k0, k1], [v0, v1, v2, v3]) = (head.key_len.to_le_bytes(), head.value_len.to_le_bytes());
                [head.op | head.mark << 4, k0, k1, v0, v1, v2, v3]
            }));
            content.update(rows.as_flattened());
        }
        content.update(&self.blob);
        match self.condition {
            None => content.update(&[0]),
            Some(Condition::Absent) => content.update(&[1]),
            Some(Condition::Present) => content.update(&[2]),
            Some(Condition::At(seq)) => content.update(&[3]).update(&seq.to_le_bytes()),
        };
        content.finalize()
    }

    /// [`Draft::content_hash`], which is then not computed again.
    pub fn keep_content_hash(&mut self) -> blake3::Hash {
        let hash = self.content_hash();
        *self.kept_hash.insert(hash)
    }

    /// Whether [`Batch::append`] would have to hash the content.
    #[must_use]
    pub fn lacks_content_hash(&self) -> bool {
        self.idempotency_key.is_some() && self.kept_hash.is_none()
    }

    fn group(&self, first_op: u32) -> Option<IdempotencyGroup> {
        let key = self.idempotency_key.as_ref()?;
        Some(IdempotencyGroup {
            first_op,
            op_count: u32::try_from(self.ops.len()).unwrap_or(u32::MAX),
            key_hash: key_hash(key),
            content_hash: first_16(self.content_hash()),
        })
    }
}

fn request_too_large() -> Error {
    Error::new(Code::TooLarge, "request too large: the limit is 1 GiB")
}

/// The most key and value bytes of one entry: what the archive's 32-bit relative offsets can span,
/// with room for the tables.
const REQUEST_BYTES_MAX: usize = 1 << 30;

/// See [`IdempotencyGroup::key_hash`].
pub(super) fn key_hash(idempotency_key: &str) -> [u8; 16] {
    first_16(blake3::hash(idempotency_key.as_bytes()))
}

fn first_16(hash: blake3::Hash) -> [u8; 16] {
    let mut out = [0; 16];
    out.copy_from_slice(&hash.as_bytes()[..16]);
    out
}

/// Whether a record may have this key.
///
/// # Errors
/// [`Code::InvalidKey`] with the rule that it breaks.
pub fn check_key(key: &[u8]) -> Result<()> {
    if key.is_empty() {
        return Err(Error::new(Code::InvalidKey, "the key must not be empty"));
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(Error::new(
            Code::InvalidKey,
            format!("key too long: {} bytes exceeds the limit of {KEY_BYTES_MAX}", key.len()),
        ));
    }
    Ok(())
}

/// Whether a client may write this key. What the ledger writes itself, anybody may read.
pub fn check_client_key(key: &[u8]) -> Result<()> {
    check_key(key)?;
    if key.starts_with(RESERVED_KEY_PREFIX) {
        return Err(Error::new(
            Code::InvalidKey,
            "keys that begin with \\0scribe\\0 are reserved for internal use",
        ));
    }
    Ok(())
}

impl Batch {
    /// Appends a whole request behind those already there and returns the number of its first operation.
    pub fn append(&mut self, draft: Draft) -> u32 {
        let first_op = u32::try_from(self.ops.len()).unwrap_or(u32::MAX);
        if let Some(group) = draft.group(first_op) {
            if let Some(owner) = draft.owner {
                let mut key_hash = [0; 16];
                key_hash[..8].copy_from_slice(&owner.to_bytes());
                self.groups.push(IdempotencyGroup { first_op, op_count: 0, key_hash, content_hash: [0; 16] });
            }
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
