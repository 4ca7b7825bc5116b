//! Whether a restored ledger lacks records of the archive that it is about to take over.
//!
//! ```text
//! archive   0 ─── 1 ─── 2 ─── 3 ─── 4
//! backup    0 ─── 1 ─── link              behind by the records of 2 to 4
//! ```
//!
//! A takeover would fence a cluster that has more, and upload values again that were erased since. Only the archive's newest
//! epoch counts: what earlier epochs have beyond it was left behind by an earlier restore.

use types::{SegmentId, Seq, error::Result, plural::counted};

use super::{Fork, Manifest, Own, newest_epoch};
use crate::archive::{fence, layout::Epoch};

/// What an archive has beyond a restored ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Behind {
    place: String,
    /// Where the archive's newest epoch parts from the ledger.
    newest: Fork,
    /// The epoch with the most records of those that have all restored records.
    superset: Option<Fork>,
    /// One past the last restored record.
    restored: Seq,
}

impl Behind {
    /// How many records the archive's newest epoch has that the ledger lacks.
    #[must_use]
    pub const fn records(&self) -> u64 {
        self.newest.end.0 - self.newest.shared.0
    }

    /// The figures, the consequences and the ways out. The commands end with `flags`.
    #[must_use]
    pub fn describe(&self, flags: &str) -> String {
        let Self { place, newest, superset, restored } = self;
        let (epoch, lacking) = (newest.epoch.0, counted(self.records(), "record"));
        let restore = match superset {
            Some(fork) if fork == newest => format!(
                "To keep those records, restore the archive instead: scribe restore --from {place} --data-dir NEW_DIR{flags}"
            ),
            Some(Fork { epoch: Epoch(earlier), end, .. }) => format!(
                "Epoch {earlier} has {}, all restored ones included. To go on from there, stop the cluster of epoch {epoch} \
                 and run: scribe restore --from {place} --epoch {earlier} --data-dir NEW_DIR{flags}",
                counted(end.0, "record")
            ),
            None => format!(
                "The archive lacks {} of this ledger, too. To go on from the archive instead, run: scribe restore --from \
                 {place} --data-dir NEW_DIR{flags}",
                counted(restored.0.saturating_sub(newest.shared.0), "record")
            ),
        };
        format!(
            "the restored ledger is behind the archive {place}: it lacks {lacking} of epoch {epoch}, from position {}. So it \
             archives nothing, and does not fence the old cluster, which may still accept writes. {restore}. To go on from \
             this ledger, configure a new archive (storage.archive_dir or storage.s3.prefix)",
            newest.shared.0
        )
    }
}

impl Manifest {
    /// The newest epoch that has claimed this store or archived in it, whichever epoch this manifest is of.
    ///
    /// # Errors
    /// As the store's.
    pub async fn last_epoch(&self) -> Result<Option<Epoch>> {
        let claimed = fence::holder(&*self.store).await?.map(|holder| holder.epoch);
        Ok(claimed.max(newest_epoch(&*self.store).await?))
    }

    /// Compares a ledger with the archive, and writes nothing. `own` tells the ledger's segments, and `restored` is one past its
    /// last record before its link.
    ///
    /// # Errors
    /// As the store's; [`Code::Corrupt`](types::error::Code::Corrupt) where damage hides how far the archive goes.
    pub async fn behind(
        &self,
        own: impl Fn(SegmentId) -> Option<Own>,
        restored: Seq,
    ) -> Result<Option<Behind>> {
        // The first epoch may have lost its fence and its first entry.
        let last = self.last_epoch().await?.unwrap_or(Epoch::FIRST);
        let next = Self { epoch: Epoch(last.0.saturating_add(1)), ..self.deriving() };
        let forks = next.forks(own).await?;
        let Some(newest) = forks.first().map(|(_, fork)| fork.clone()).transpose()? else { return Ok(None) };
        // 0.1.5 let an older backup take the archive over, so an earlier epoch may be the one to go on from.
        let oldest_first = forks.into_iter().rev().filter_map(|(_, fork)| fork.ok());
        let superset = oldest_first.filter(|fork| fork.shared >= restored).max_by_key(|fork| fork.end);
        let place = self.store.place().to_owned();
        Ok(newest.leaves_records().then_some(Behind { place, newest, superset, restored }))
    }
}
