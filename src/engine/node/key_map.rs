//! Runs the stage of `ledger.key_proofs`, and its two tasks: one reads the ledger's heads for it, one writes its heads.

use std::{future::ready, sync::Arc, time::Duration};

use base::{config::Config, data_dir::files::KEY_MAP_DIR, memory::Meter};
use proof::key_map::{HEAD_KEY, HEAD_STEP, LIMIT_MAX};
use replication::pipeline::{
    apply::map::{AppliedHead, MapDeps, MapKeys, Mapping, Proposal},
    background::Recovery,
    worker,
};
use store::{
    state::batch::{Condition, Draft},
    wal::Driver,
};
use tokio::{sync::watch, time::sleep};
use types::{Seq, error::Result};

use super::{Node, NodeInfo};
use crate::read::{KeyProofs, retry_after_repair};

/// Between two looks at the ledger while records flow. Waking for each entry would slow small writes.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Between two looks at whether recovery is over.
const RECOVERY_POLL: Duration = Duration::from_millis(100);

/// After heads could not be read.
const READ_RETRY: Duration = Duration::from_secs(1);

impl Node {
    /// Starts the stage, if key proofs are on.
    pub(super) fn start_key_map(&mut self, config: &Config, driver: Driver) {
        let Ok(mapping) = self.info.key_proofs.mapping().cloned() else { return };
        let (proposals, proposed) = watch::channel(None);
        let consensus = self.info.consensus.clone();
        let stage = MapKeys::new(MapDeps {
            state: self.info.state.clone(),
            dir: config.node.data_dir.join(KEY_MAP_DIR),
            free_bytes_min: config.wal.disk_free_bytes_min,
            mapping: mapping.clone(),
            is_leader: Box::new(move || consensus.can_commit()),
            proposals,
        });
        // The stage starts repairs itself, and returns no error.
        let no_repair = Arc::new(|_: &_| false);
        self.key_map = Some(worker::spawn(stage, mapping.notifier.clone(), driver, no_repair, &self.watch));
        let follow = follow_heads(self.info(), mapping, self.background.recovery());
        self.tasks.push(self.watch.spawn("follow-heads", follow));
        self.tasks.push(self.watch.spawn("write-heads", write_heads(self.info(), proposed)));
    }
}

/// Hands the stage the newest head and every later one, and wakes it for new records.
async fn follow_heads(node: NodeInfo, mapping: Arc<Mapping>, recovery: Recovery) {
    // Before, the newest head may be an old one, and opening the map with it would remove newer files.
    while !recovery.is_finished() {
        sleep(RECOVERY_POLL).await;
    }
    let (mut last, mut steps) = (None, None);
    loop {
        let applied = node.applied();
        let read =
            retry_after_repair(Some(&node.repairs), || ready(heads_after(&node.key_proofs, last))).await;
        if mapping.set_heads_error(read.as_ref().err())
            && let Err(error) = &read
        {
            base::warn!(%error, "cannot read the key map's root hashes from the ledger; key proofs are delayed, writes are not affected");
        }
        let Ok(heads) = read else {
            sleep(READ_RETRY).await;
            continue;
        };
        let is_last_page = heads.len() < LIMIT_MAX;
        last = heads.last().map(|head| head.seq).or(last);
        let has_grown = steps.replace(applied.0 / HEAD_STEP) != steps;
        if has_grown || !heads.is_empty() {
            mapping.add_heads(heads);
        }
        sleep(LOOK_EVERY).await;
        if is_last_page {
            node.state.applied_beyond(applied).await;
        }
    }
}

/// A page of the heads after `last`; without one, from the newest on.
fn heads_after(proofs: &KeyProofs, last: Option<Seq>) -> Result<Vec<AppliedHead>> {
    match proofs.newest_head()? {
        Some(newest) if Some(newest) != last => {
            proofs.heads(last.map_or(newest, |last| last.plus(1)), LIMIT_MAX, Meter::NONE)
        }
        _ => Ok(Vec::new()),
    }
}

/// Writes the stage's proposals, one at a time. The stage repeats one that does not get through.
async fn write_heads(node: NodeInfo, mut proposals: watch::Receiver<Option<Proposal>>) {
    while proposals.changed().await.is_ok() {
        let Some(proposal) = *proposals.borrow_and_update() else { continue };
        if let Err(error) = write_head(&node, proposal).await {
            base::debug!(%error, "failed to record the key map's root hash in the ledger; key proofs are delayed");
        }
    }
}

async fn write_head(node: &NodeInfo, Proposal { after, head }: Proposal) -> Result<()> {
    // A proposal from while the last one was in flight would only fail its condition.
    if node.key_proofs.newest_head()? != after {
        return Ok(());
    }
    let mut draft = Draft::new();
    draft.put_reserved(HEAD_KEY, &head.value())?;
    draft.set_condition(after.map_or(Condition::Absent, |after| Condition::At(after.0)));
    node.ingest.own_permit()?.submit(draft).await.map(drop)
}
