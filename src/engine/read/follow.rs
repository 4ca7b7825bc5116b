//! Records in the order they were written, from any of them on, a stretch at a time.
//!
//! Takes a position, gives the next records from wherever they are now: a reader that stays behind finds them sealed,
//! one that keeps up finds them in memory, and neither makes anyone keep them. This module does not wait: see
//! [`Reader::subscriber`].

use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
};

use base::{memory::Meter, sender::SenderRuns};
use bytes::Bytes;
use store::segment::{Caching, KeptBlocks, LentRecord};
use types::{Record, Seq, error::Result};

use super::{
    Reader, Subscriber,
    walk::{BYTES_MAX, Wanted},
};

/// Records that follow each other, those of other keys left out.
#[derive(Clone, Debug, Default)]
pub struct Stretch {
    /// The records whose keys have the prefix.
    pub records: Vec<Record>,
    /// Who sent them.
    pub senders: SenderRuns,
    /// Where to go on; where the stretch began if nothing is written there yet.
    pub next: Seq,
}

impl Stretch {
    /// The part of the stretch before `end`.
    #[must_use]
    pub fn before(mut self, end: Seq) -> Self {
        self.records.truncate(self.records.partition_point(|record| record.seq < end));
        Self { next: self.next.min(end), ..self }
    }
}

impl Reader {
    /// Waits until there is a record at `position`.
    pub async fn written_beyond(&self, position: Seq) {
        self.state.applied_beyond(position).await;
    }

    /// For waiting until there are records of certain keys.
    #[must_use]
    pub fn subscriber(&self) -> Subscriber {
        Subscriber::new(Arc::clone(&self.state))
    }

    /// Whether the record at `position` is in a file.
    #[must_use]
    pub fn is_sealed(&self, position: Seq) -> bool {
        position < self.state.sealed().end_seq()
    }

    /// The next records from `from` on whose keys begin with `prefix`: some, or none when the next ones are of other
    /// keys. What is sealed is read from the disk.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io) and [`Corrupt`](types::error::Code::Corrupt) of a segment.
    pub fn stretch(&self, from: Seq, prefix: &[u8], meter: Meter<'_>) -> Result<Stretch> {
        self.gather(Wanted::Prefix(prefix), from..Seq(u64::MAX), meter)
    }

    /// One step of a walk, with its records kept.
    pub(super) fn gather(&self, wanted: Wanted<'_>, range: Range<Seq>, meter: Meter<'_>) -> Result<Stretch> {
        let (mut records, mut senders) = (Vec::new(), SenderRuns::default());
        let next = self.walk(wanted, range, Caching::Fill, &mut KeptBlocks::default(), meter, |record| {
            records.push(detached(record));
            senders.push(record.seq, record.sender);
            ControlFlow::Continue(())
        })?;
        Ok(Stretch { records, senders, next })
    }
}

/// A record by itself: who takes his time with a few bytes must not keep the block or the batch they were in. A
/// large value is most of either, and shared.
#[must_use]
pub fn detached(record: &LentRecord<'_>) -> Record {
    let LentRecord { seq, op, timestamp_ms, key, value, share_value, .. } = *record;
    let value = if value.len() > BYTES_MAX { share_value() } else { Bytes::copy_from_slice(value) };
    Record { seq, op, timestamp_ms, key: Bytes::copy_from_slice(key), value }
}
