//! Finds out whether the archive holds another ledger than the one that this node has founded.
//!
//! A node that has lost its volume starts as a new ledger. Were it to take writes, there would be two ledgers, and the new one
//! could never be archived. So a new ledger serves only once the archive has answered (`pipeline::ingest::founding`).

use std::{pin::pin, sync::Arc, time::Duration};

use base::{
    backoff::Backoff,
    planted::{Sabotage, is_planted},
};
use replication::cluster::archives::waits_for_answer;
use store::{
    archive::{
        LedgerId, Marker, Progress, Store, Trouble, layout, manifest::newest_epoch, marks, progress::Owner,
    },
    state::State,
};
use tokio::time::timeout;
use types::error::Result;

use super::executor::ArchiveExecutor;

/// After the first look; twice as long after each further one, unless clients wait for the answer.
const RETRY_MIN: Duration = Duration::from_secs(1);

/// Requests wait so long for the first look, and are refused at once after that.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The task.
#[derive(Debug)]
pub struct OwnerCheck {
    pub(super) store: Arc<dyn Store>,
    pub(super) ledger: LedgerId,
    pub(super) state: Arc<State>,
    pub(super) progress: Arc<Progress>,
    pub(super) executor: Arc<ArchiveExecutor>,
    pub(super) retry_max: Duration,
    pub(super) sabotage: Sabotage,
}

impl OwnerCheck {
    /// Goes on until the archive is known to be this ledger's.
    pub async fn run(self) {
        let mut backoff = Backoff::new(RETRY_MIN, self.retry_max);
        loop {
            match self.look().await {
                Ok(Owner::Other(why)) if self.progress.other_ledger().is_none() => {
                    base::error!("{why}");
                    self.progress.note_owner(Owner::Other(why));
                }
                Ok(Owner::This) => break self.progress.note_owner(Owner::This),
                Ok(owner) => self.progress.note_owner(owner),
                Err(error) => self.note_no_answer(error.message()),
            }
            if matches!(self.progress.owner(), Owner::Unanswered(_)) && !self.state.has_client_records() {
                backoff.reset();
            }
            backoff.wait().await;
        }
    }

    async fn look(&self) -> Result<Owner> {
        let mut look = pin!(self.executor.run(look(self.store.clone(), self.ledger)));
        if let Ok(answer) = timeout(SILENCE_MAX, &mut look).await {
            return answer;
        }
        // The archive stage asks too, and may know more.
        let why = self.progress.failure().map(|(_, why)| why);
        self.note_no_answer(why.as_deref().unwrap_or("the request hangs"));
        look.await
    }

    /// A failure changes nothing that an earlier answer has said.
    fn note_no_answer(&self, why: &str) {
        if matches!(self.progress.owner(), Owner::Pending | Owner::Unanswered(_)) {
            self.progress.note_owner(match is_planted(self.sabotage.found_without_answer) {
                true => Owner::Nobody,
                false => unanswered(self.store.place(), why),
            });
        }
    }
}

/// The owner of an archive that cannot be asked.
pub(super) fn unanswered(place: &str, why: &str) -> Owner {
    Owner::Unanswered(format!("{}: {why}", waits_for_answer(place)))
}

async fn look(store: Arc<dyn Store>, own: LedgerId) -> Result<Owner> {
    let marked = match store.get(&layout::marker()).await {
        // A lifecycle rule may have taken the marker.
        Err(error) if error.trouble() == Trouble::NotFound => None,
        object => Marker::decode(&object?.bytes).map(|marker| marker.ledger),
    };
    if marked == Some(own) {
        return Ok(Owner::This);
    }
    let of_entries = marks::ledger_of_entries(&*store).await?;
    let ledger = marked.or(of_entries);
    if ledger == Some(own) {
        return Ok(Owner::This);
    }
    // An archive without segments has nothing to restore.
    if of_entries.is_none() && newest_epoch(&*store).await?.is_none() {
        return Ok(Owner::Nobody);
    }
    let (place, ledger) =
        (store.place(), ledger.map_or_else(|| "a ledger".to_owned(), |id| format!("the ledger {id}")));
    Ok(Owner::Other(format!(
        "the archive {place} holds {ledger}, but this node has started a different one. If its data directory was lost, stop \
         it and run `scribe restore --from {place} --data-dir NEW_DIR` with the node's --config, or add it to its cluster. \
         For a new ledger, configure another archive"
    )))
}
