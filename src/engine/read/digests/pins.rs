//! Pins: the sizes of the cosigned checkpoints that the ledger keeps. Expiry leaves the hashes that their roots need.

use std::{collections::BTreeSet, ops::Range};

use base::memory::Meter;
use proof::{checkpoint::Checkpoint, note::Note};
use replication::pipeline::ingest::Ingest;
use store::{state::batch::Draft, tree::Signed};
use types::{Seq, WITNESSED_KEY_PREFIX, error::Result};

use super::witnessed_key;
use crate::read::{Reader, Scan, Values};

impl Reader {
    /// The pins within a segment.
    pub(crate) fn pins(&self, positions: &Range<Seq>) -> Result<BTreeSet<u64>> {
        // A checkpoint's size is above the one in its key, and not above its own position.
        let (prefix, end) = (WITNESSED_KEY_PREFIX.into(), Some(witnessed_key(positions.end).into()));
        let mut scan = Scan { prefix, end, limit: usize::MAX, bytes_max: usize::MAX, ..Scan::default() };
        let mut pins = BTreeSet::new();
        loop {
            let page = self.state.scan_with(&scan, Values::Skip, Meter::NONE)?;
            for kept in page.records.iter().filter(|kept| positions.start < kept.seq) {
                if let Some(Some(record)) = self.state.sealed().unless_lost(self.record(kept.seq))? {
                    pins.insert(Note::parse(&record.value)?.text().parse::<Checkpoint>()?.size());
                }
            }
            scan.after = page.next;
            if scan.after.is_none() {
                return Ok(pins);
            }
        }
    }

    /// Keeps a cosigned checkpoint that is no round's, unless it is kept already.
    pub(super) async fn pin(&self, ingest: &Ingest, checkpoint: &Signed) -> Result<()> {
        // The position stands twice, so that the key is never that of a round.
        let last = Seq(checkpoint.size.0 - 1);
        let key = [witnessed_key(last), format!("/{:020}", last.0).into_bytes()].concat();
        if self.state.as_of_with(&key, self.next_seq(), Values::Skip, Meter::NONE)?.is_none() {
            let mut draft = Draft::new();
            draft.put_reserved(&key, checkpoint.note.as_bytes())?;
            ingest.permit(draft.bytes())?.submit(draft).await?;
        }
        Ok(())
    }
}
