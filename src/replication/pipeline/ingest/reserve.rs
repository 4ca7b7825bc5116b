//! Writes what retention needs in order to free a disk that is full to clients.
//!
//! While the disk has room, such a record is a write like any other. Once that is refused, the record goes to the leader in an
//! entry of its own, because a follower's batches also hold its clients' writes. The leader takes the entry while its disk
//! keeps the room for a restart ([`store::wal::Reserve`]). The caller decides whether a record is worth that room.

use store::state::batch::{Batch, Draft};
use tokio::time::Instant;
use types::{Seq, error::Result};

use crate::pipeline::{message::sole_answer, replicate::forward::Forward};

/// The way to the leader's log that passes the batches by.
#[derive(Debug)]
pub(crate) struct Bypass(pub Forward);

impl Bypass {
    /// Writes a request as an entry of its own, and gives its first position.
    pub async fn write(&self, draft: Draft) -> Result<Seq> {
        let (mut batch, proposed) = (Batch::default(), Instant::now());
        let op_count = u32::try_from(draft.len()).unwrap_or(u32::MAX);
        batch.append(draft);
        // The leader sets the time.
        let outcome = self.0.deliver(batch.encode(0)?).await?;
        Ok(sole_answer(&outcome, op_count, proposed)?.first_seq)
    }
}
