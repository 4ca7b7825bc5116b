//! One client's request, from the decoding of its body until a [`Batch`](super::Batch) takes it.

use proof::stream_name::seq_in_key;
use search::query::{SETTINGS_KEY, SettingsTable};
use smallvec::SmallVec;
use types::{
    KEY_BYTES_MAX, Op, RESERVED_KEY_PREFIX, Seq, VALUE_BYTES_MAX,
    error::{Code, Error, Result},
};

use super::{
    Condition, IdempotencyGroup, Numbered, OpHead, REQUEST_BYTES_MAX,
    blob::{self, Blob},
};
use crate::state::shares::Owner;

/// One client request while its body is being decoded: atomic, in order, not yet proposed.
#[derive(Clone, Debug, Default)]
pub struct Draft {
    pub(super) ops: Vec<OpHead>,
    pub(super) blob: Blob,
    pub(super) condition: Option<Condition>,
    idempotency_key: Option<String>,
    pub(super) numbered: Option<Numbered>,
    pub(super) owner: Option<Owner>,
    pub(super) sender: Option<Box<str>>,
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
        check_value_bytes(value.len())?;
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
        check_value_bytes(len)?;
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

    /// The buffer of the keys and values, for [`EventDraft::reuse`](super::EventDraft::reuse). None while another draft shares the buffer.
    #[must_use]
    pub fn into_buffer(self) -> Option<Vec<u8>> {
        self.blob.into_buffer()
    }

    /// Does the copy that [`Batch::encode`](super::Batch::encode) would do if this request were its only one.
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

    /// Replaces the settings of all streams, unless their newest record is no longer the one `before`.
    pub fn of_stream_settings(table: &SettingsTable, before: Option<Seq>) -> Result<Self> {
        let mut draft = Self::new();
        draft.put_reserved(SETTINGS_KEY, &table.encode())?;
        draft.set_condition(before.map_or(Condition::Absent, |seq| Condition::At(seq.0)));
        Ok(draft)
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
        self.numbered = Numbered::of_key(&key);
        self.idempotency_key = Some(key);
    }

    /// Whether its idempotency key names a writer and a number.
    #[must_use]
    pub const fn is_numbered(&self) -> bool {
        self.numbered.is_some()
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

    /// Whether [`Batch::append`](super::Batch::append) would have to hash the content.
    #[must_use]
    pub fn lacks_content_hash(&self) -> bool {
        self.idempotency_key.is_some() && self.kept_hash.is_none()
    }

    pub(super) fn group(&self, first_op: u32) -> Option<IdempotencyGroup> {
        let key = self.idempotency_key.as_ref()?;
        Some(IdempotencyGroup {
            first_op,
            op_count: u32::try_from(self.ops.len()).unwrap_or(u32::MAX),
            key_hash: key_hash(key),
            content_hash: first_16(self.content_hash()),
        })
    }
}

#[inline]
pub(super) fn check_value_bytes(bytes: usize) -> Result<()> {
    if bytes > VALUE_BYTES_MAX {
        let message = format!("value too large: {bytes} bytes exceeds the limit of {VALUE_BYTES_MAX}");
        return Err(Error::new(Code::TooLarge, message));
    }
    Ok(())
}

fn request_too_large() -> Error {
    Error::new(Code::TooLarge, "request too large: the limit is 1 GiB")
}

/// See [`IdempotencyGroup::key_hash`].
pub(in crate::state) fn key_hash(idempotency_key: &str) -> [u8; 16] {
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
