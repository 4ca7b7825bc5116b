//! Finds out whether the archive holds another ledger than the one that this node has founded.
//!
//! A node that has lost its volume starts as a new ledger. Were it to take writes, there would be two ledgers, and the new one
//! could never be archived. So while it has no records, writes are refused (`pipeline::ingest`).

use std::{sync::Arc, time::Duration};

use base::backoff::Backoff;
use proof::error::Result;
use store::archive::{
    LedgerId, Marker, Progress, Store, Trouble, layout, manifest::newest_epoch, marks, progress::Owner,
};

use super::executor::ArchiveExecutor;

/// After the first look; twice as long after each further one.
const RETRY_MIN: Duration = Duration::from_secs(1);

/// The task.
#[derive(Debug)]
pub struct OwnerCheck {
    pub(super) store: Arc<dyn Store>,
    pub(super) ledger: LedgerId,
    pub(super) progress: Arc<Progress>,
    pub(super) executor: Arc<ArchiveExecutor>,
    pub(super) retry_max: Duration,
}

impl OwnerCheck {
    /// Goes on until the archive is known to be this ledger's.
    pub async fn run(self) {
        let mut backoff = Backoff::new(RETRY_MIN, self.retry_max);
        loop {
            let known = self.progress.other_ledger();
            match self.executor.run(look(self.store.clone(), self.ledger)).await {
                Ok(Owner::Other(why)) if known.is_none() => {
                    base::error!("{why}");
                    self.progress.note_owner(Owner::Other(why));
                }
                Ok(Owner::This) => break self.progress.note_owner(Owner::This),
                Ok(owner) => self.progress.note_owner(owner),
                // An archive that is away stops no write, and changes nothing that is known.
                Err(_) if known.is_none() => self.progress.note_owner(Owner::Unknown),
                Err(_) => {}
            }
            backoff.wait().await;
        }
    }
}

async fn look(store: Arc<dyn Store>, own: LedgerId) -> Result<Owner> {
    let (ledger, has_entries) = match store.get(&layout::marker()).await {
        // A lifecycle rule may have taken the marker.
        Err(error) if error.trouble() == Trouble::NotFound => {
            (marks::ledger_of_entries(&*store).await?, true)
        }
        object => (Marker::decode(&object?.bytes).map(|marker| marker.ledger), false),
    };
    Ok(match ledger {
        Some(ledger) if ledger == own => Owner::This,
        // An archive without segments has nothing to restore.
        Some(ledger) if has_entries || newest_epoch(&*store).await?.is_some() => {
            let place = store.place();
            Owner::Other(format!(
                "the archive {place} holds the ledger {ledger}, but this node has started a different one. If its data \
                 directory was lost, stop it and run `scribe restore --from {place} --data-dir NEW_DIR`, or add it to \
                 its cluster. For a new ledger, configure another archive"
            ))
        }
        _ => Owner::Unknown,
    })
}
