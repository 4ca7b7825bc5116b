//! Turns a watcher's records into etcd's events.

use super::{
    key_value,
    pb::{self, event::EventType},
    revision_of,
};
use crate::{
    error::Result,
    read::{Reader, Record},
    types::Op,
    wire::grpc::Message,
};

/// One answer ends behind this many bytes.
const ANSWER_BYTES: usize = 512 << 10;

/// The events of the first few records, for one answer.
pub struct Events {
    pub events: Vec<pb::Event>,
    /// How many records they stand for.
    pub taken: usize,
}

/// May read the disk.
pub fn events_of(reader: &Reader, records: &[Record], with_prev_kv: bool) -> Result<Events> {
    let (mut answer, mut bytes) = (Events { events: Vec::new(), taken: 0 }, 0);
    while bytes < ANSWER_BYTES
        && let Some(record) = records.get(answer.taken)
    {
        answer.taken += 1;
        let replaced =
            if with_prev_kv || record.op == Op::Delete { reader.replaced_by(record)? } else { None };
        let previous = replaced.filter(|_| with_prev_kv).map_or(Ok(None), |seq| reader.record(seq))?;
        let prev_kv = previous.map(|put| key_value(reader, put)).transpose()?;
        let (kind, kv) = match record.op {
            Op::Put => (EventType::Put, key_value(reader, record.clone())?),
            // The other APIs append a tombstone even where there is no value. In etcd nothing has happened then.
            Op::Delete if replaced.is_none() => continue,
            Op::Delete => {
                let kv = pb::KeyValue {
                    key: record.key.clone(),
                    mod_revision: revision_of(record.seq),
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
