//! Events in a batch: puts whose keys end in a placeholder until apply knows their positions.
//!
//! Replays and failed conditions shift positions, so no earlier stage can know them. The idempotency hash covers the
//! placeholders, so a retry matches at any member. From [`LEVEL_EVENTS`](crate::state::settings::LEVEL_EVENTS) on.

use std::{ops::Range, sync::OnceLock};

use bytes::Bytes;
use proof::stream_name::{SEQ_DIGITS, StreamName, seq_digits};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{BatchView, Draft, OpHead, draft::check_value_bytes};

/// The mark in the head of an event.
pub(super) const EVENT: u8 = 1;

/// The size of an event before any has been seen.
const USUAL_EVENT_BYTES: usize = 256;

/// A request that appends events to one stream.
#[derive(Debug)]
pub struct EventDraft {
    placeholder_key: Vec<u8>,
    draft: Draft,
}

impl EventDraft {
    /// A request without events.
    #[must_use]
    pub fn new(stream: &StreamName) -> Self {
        Self { placeholder_key: stream.key(Seq(0)), draft: Draft::new() }
    }

    /// What an event of this stream takes in a request beside its value.
    #[must_use]
    pub fn overhead_bytes(stream: &StreamName) -> usize {
        stream.prefix().len() + SEQ_DIGITS + size_of::<OpHead>()
    }

    /// Checks the size of a request, as [`EventDraft::bytes`] counts it.
    ///
    /// # Errors
    /// [`Code::TooLarge`].
    #[inline]
    pub fn check_size(bytes: usize, bytes_max: usize) -> Result<()> {
        if bytes <= bytes_max {
            return Ok(());
        }
        let why =
            format!("the events and their keys expand to more than {bytes_max} bytes: send smaller batches");
        Err(Error::new(Code::TooLarge, why))
    }

    /// Takes a program's events without copying them, if they fit a request of `bytes_max`.
    ///
    /// # Errors
    /// [`Code::TooLarge`] at the first event that does not. No further one is asked for.
    pub fn measured<E: AsRef<[u8]>>(
        stream: &StreamName,
        events: impl IntoIterator<Item = E>,
        bytes_max: usize,
    ) -> Result<Vec<E>> {
        let mut bytes = 0;
        let measure = |event: E| {
            check_value_bytes(event.as_ref().len())?;
            bytes += Self::overhead_bytes(stream) + event.as_ref().len();
            Self::check_size(bytes, bytes_max).map(|()| event)
        };
        events.into_iter().map(measure).collect()
    }

    /// Makes room for this many more bytes.
    pub fn reserve(&mut self, bytes: usize) {
        self.draft.reserve(bytes);
    }

    /// Continues in the buffer of an earlier request.
    pub fn reuse(&mut self, buffer: Vec<u8>) {
        self.draft.blob.move_to(buffer);
    }

    /// Makes room for an entry with `value_bytes` in all, in events that are about as large as those so far.
    pub fn reserve_entry(&mut self, value_bytes: usize) {
        let (Draft { ops, blob, .. }, key_bytes) = (&mut self.draft, self.placeholder_key.len());
        let bytes_so_far = blob.len() - ops.len() * key_bytes;
        let events =
            value_bytes.div_ceil(bytes_so_far.checked_div(ops.len()).unwrap_or(USUAL_EVENT_BYTES).max(1));
        // Tiny events at the start must not allocate many times the body.
        let events = (events + events / 4).min(value_bytes / (key_bytes + size_of::<OpHead>()));
        ops.reserve(events.saturating_sub(ops.len()));
        *blob = blob.for_entry(events, (value_bytes + events * key_bytes).max(blob.len()));
    }

    /// Appends an event.
    ///
    /// # Errors
    /// As [`Draft::put`].
    #[inline]
    pub fn push(&mut self, event: &[u8]) -> Result<()> {
        self.draft.put_event(&self.placeholder_key, event)
    }

    /// The event that was pushed first.
    #[must_use]
    pub fn first(&self) -> Option<&[u8]> {
        let head = self.draft.ops.first()?;
        Some(&self.draft.blob[usize::from(head.key_len)..][..head.value_len as usize])
    }

    /// See [`Draft::bytes`].
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.draft.bytes()
    }

    /// The draft to submit.
    #[must_use]
    pub fn finish(self) -> Draft {
        self.draft
    }
}

impl Draft {
    fn put_event(&mut self, placeholder_key: &[u8], event: &[u8]) -> Result<()> {
        self.blob.prefetch_room(placeholder_key.len() + event.len());
        self.put(placeholder_key, event)?;
        if let Some(head) = self.ops.last_mut() {
            head.mark = EVENT;
        }
        Ok(())
    }

    /// The prefix of the stream, if this draft was an [`EventDraft`].
    #[must_use]
    pub fn stream_prefix(&self) -> Option<&[u8]> {
        let head = self.ops.first().filter(|head| head.mark == EVENT)?;
        Some(&self.blob[..usize::from(head.key_len) - SEQ_DIGITS])
    }
}

/// The keys of consecutive events of one stream. The entry is shared with the log and keeps its placeholders, so the keys are
/// built apart from it, when the first one is asked for.
#[derive(Debug)]
pub(super) struct EventKeys {
    pub(super) ops: Range<usize>,
    first_seq: Seq,
    bytes: OnceLock<Bytes>,
}

impl EventKeys {
    /// For these operations, at the positions from `first_seq` on.
    pub(super) const fn new(ops: Range<u32>, first_seq: Seq) -> Self {
        Self { ops: ops.start as usize..ops.end as usize, first_seq, bytes: OnceLock::new() }
    }

    /// The key of one of those operations, given its placeholder.
    #[inline]
    pub(super) fn key(&self, number: usize, placeholder: &[u8]) -> &[u8] {
        let keys = self.bytes.get_or_init(|| self.build(placeholder));
        &keys[(number - self.ops.start) * placeholder.len()..][..placeholder.len()]
    }

    fn build(&self, placeholder: &[u8]) -> Bytes {
        let mut keys = placeholder.repeat(self.ops.len());
        for (seq, key) in (self.first_seq.0..).zip(keys.chunks_exact_mut(placeholder.len())) {
            key[placeholder.len() - SEQ_DIGITS..].copy_from_slice(&seq_digits(Seq(seq)));
        }
        keys.into()
    }

    /// The buffer of the keys, once one was asked for.
    pub(super) fn built(&self) -> Option<&Bytes> {
        self.bytes.get()
    }

    /// The most memory that the keys and their view take.
    pub(super) fn memory_bytes(&self, key_bytes: usize) -> usize {
        size_of::<Self>() + size_of::<BatchView>() + self.ops.len() * key_bytes
    }
}
