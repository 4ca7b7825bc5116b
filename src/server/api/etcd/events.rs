//! Turns a watcher's records into etcd's events.

use base::{memory::Meter, wire::grpc::Message};
use engine::read::{Record, ScopedReader};
use types::{Op, error::Result};

use super::{
    key_value,
    pb::{self, event::EventType},
    revision_of,
};

/// An answer ends with the revision that brings it to this many bytes.
pub const ANSWER_BYTES: usize = 512 << 10;

/// The events of the first few records.
pub struct Events {
    pub events: Vec<pb::Event>,
    /// How many records they stand for.
    pub taken: usize,
}

/// May read the disk.
pub fn events_of(
    reader: &ScopedReader,
    records: &[Record],
    with_prev_kv: bool,
    meter: Meter<'_>,
) -> Result<Events> {
    let (mut answer, mut bytes) = (Events { events: Vec::new(), taken: 0 }, 0);
    while bytes < ANSWER_BYTES
        && let Some(record) = records.get(answer.taken)
    {
        answer.taken += 1;
        let replaced =
            if with_prev_kv || record.op == Op::Delete { reader.replaced_by(record)? } else { None };
        let previous =
            match replaced.filter(|_| with_prev_kv).map_or(Ok(None), |seq| reader.record(seq, meter)) {
                // As etcd does where the previous value is compacted.
                Err(error) if error.is_removed() => None,
                previous => previous?,
            };
        let prev_kv = previous.map(|put| key_value(reader, put)).transpose()?;
        let (kind, kv) = match record.op {
            Op::Put => (EventType::Put, key_value(reader, record.clone())?),
            // The other APIs append a tombstone even where there is no value. In etcd nothing has happened then.
            Op::Delete if replaced.is_none() => continue,
            Op::Delete => {
                let kv = pb::KeyValue {
                    key: record.key.clone(),
                    mod_revision: revision_of(reader, record.seq)?,
                    ..Default::default()
                };
                (EventType::Delete, kv)
            }
        };
        let event = pb::Event { r#type: kind.into(), kv: Some(kv), prev_kv };
        bytes += event.encoded_len();
        answer.events.push(event);
    }
    Ok(answer)
}

fn revision(event: &pb::Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Cuts a watcher's events into answers, between revisions where it can.
pub struct Answers {
    /// The answer that is being filled.
    open: pb::WatchResponse,
    bytes: usize,
    /// Behind this many bytes an answer ends even within a revision, as a fragment.
    fragment_bytes: usize,
}

impl Answers {
    /// Answers with the header and the id of `empty`.
    pub fn new(empty: pb::WatchResponse, fragment_bytes: usize) -> Self {
        Self { open: empty, bytes: 0, fragment_bytes }
    }

    /// Adds an event, and gives the answer before it if that is full.
    pub fn push(&mut self, event: pb::Event) -> Option<pb::WatchResponse> {
        let fragment = self.open.events.last().map(revision) == Some(revision(&event));
        let bytes_max = if fragment { self.fragment_bytes } else { ANSWER_BYTES };
        let full = if self.bytes >= bytes_max { self.take() } else { None };
        self.bytes += event.encoded_len();
        self.open.events.push(event);
        full.map(|answer| pb::WatchResponse { fragment, ..answer })
    }

    /// The memory of the open answer together with `more` events.
    pub fn memory_with(&self, more: &[pb::Event]) -> usize {
        let more_bytes: usize = more.iter().map(Message::encoded_len).sum();
        self.bytes + more_bytes + size_of::<pb::Event>() * (self.open.events.len() + more.len())
    }

    /// The events so far; as a fragment, if the first of the `later` ones is of the same revision.
    pub fn take_before(&mut self, later: Vec<pb::Event>) -> Option<pb::WatchResponse> {
        let fragment = self.open.events.last().map(revision) == later.first().map(revision);
        self.take().map(|answer| pb::WatchResponse { fragment, ..answer })
    }

    /// The events so far, if there are any.
    pub fn take(&mut self) -> Option<pb::WatchResponse> {
        let events = std::mem::take(&mut self.open.events);
        self.bytes = 0;
        // Some clients resume from the header's revision, so it is never beyond what was sent.
        let revision = revision(events.last()?);
        let header = self.open.header.map(|header| pb::ResponseHeader { revision, ..header });
        Some(pb::WatchResponse { header, events, ..self.open.clone() })
    }
}
