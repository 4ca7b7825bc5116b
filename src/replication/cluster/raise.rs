//! When a ledger's segments or its table of idempotency keys grow: once every member offers a larger size.
//!
//! A member offers the size that its operator has set. The leader proposes the smallest offer in a settings entry, so all members
//! change at the same position of the log. A member that is down, or of a version without offers, keeps the size as it is.
//!
//! The window of idempotency keys never changes: a member that restarts would bring back keys that the others have dropped.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use base::{config::value::format_size, env::Network};
use futures_util::future::join_all;
use store::state::{State, settings::Settings};
use tokio::time::sleep;
use types::NodeId;

use super::vitals::{Vitals, ask};
use crate::raft::{Consensus, Consistency};

/// Between two looks.
const PAUSE: Duration = Duration::from_secs(1);

/// A setting of the ledger that can be raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Size {
    /// `storage.segment_size`
    SegmentBytes,
    /// `limits.idempotency_keys_max`
    IdempotencyKeys,
}

/// What one member would have the sizes raised to.
pub type Offers = BTreeMap<Size, u64>;

impl Size {
    const fn of(self, settings: &mut Settings) -> &mut u64 {
        match self {
            Self::SegmentBytes => &mut settings.segment_bytes,
            Self::IdempotencyKeys => &mut settings.idempotency_keys_max,
        }
    }

    const fn offered_by(self, vitals: &Vitals) -> Option<u64> {
        match self {
            Self::SegmentBytes => vitals.segment_bytes_offer,
            Self::IdempotencyKeys => vitals.idempotency_keys_offer,
        }
    }

    fn log_wait(self, in_force: u64, members: &[NodeId]) {
        match self {
            Self::SegmentBytes => base::info!(
                ?members,
                "the segment size stays at {} until these members run with a larger storage.segment_size and have the \
                 memory for it",
                format_size(in_force)
            ),
            Self::IdempotencyKeys => base::info!(
                ?members,
                "limits.idempotency_keys_max stays at {in_force} until these members run with a larger value"
            ),
        }
    }

    fn log_raise(self, size: u64) {
        match self {
            Self::SegmentBytes => {
                base::info!("segment size raised to {}: all members allow it", format_size(size))
            }
            Self::IdempotencyKeys => {
                base::info!("limits.idempotency_keys_max raised to {size}: all members allow it")
            }
        }
    }
}

/// Raises the sizes, up to this member's `offers`, while this member leads, until that is done or its task is ended. `level` is the
/// newest feature level that this member understands.
pub async fn raise_sizes(
    consensus: Consensus,
    state: Arc<State>,
    network: Arc<dyn Network>,
    level: u32,
    mut offers: Offers,
) {
    let mut told = BTreeMap::new();
    while !offers.is_empty() {
        sleep(PAUSE).await;
        let Some(settings) = state.settings() else { continue };
        let (mut next, mut raised) = (settings, Vec::new());
        offers.retain(|size, offer| size.of(&mut next) < offer);
        // The entry repeats the feature level. At this member's highest one, it cannot undo a raise of the level.
        if offers.is_empty() || !consensus.is_leader() || settings.feature_level < level {
            continue;
        }
        let members = consensus.positions().members;
        let others = members.iter().filter(|(id, _)| **id != consensus.id());
        let vitals = join_all(others.clone().map(|(id, member)| ask(&*network, *id, member))).await;
        for (&size, &offer) in &offers {
            let theirs = vitals
                .iter()
                .map(|vitals| vitals.as_ref().and_then(|vitals| size.offered_by(vitals)).unwrap_or(0));
            let value = size.of(&mut next);
            let waits_for = others.clone().zip(theirs.clone()).filter(|(_, offer)| offer <= value);
            let waits_for = Vec::from_iter(waits_for.map(|((id, _), _)| *id));
            if waits_for.is_empty() {
                *value = theirs.fold(offer, u64::min);
                raised.push((size, *value));
            } else if told.get(&size) != Some(&waits_for) {
                size.log_wait(*value, &waits_for);
                told.insert(size, waits_for);
            }
        }
        // The barrier applies what an earlier leader has committed: other settings, or a member that was not asked.
        if !raised.is_empty()
            && consensus.read_barrier(Consistency::Linearizable).await.is_ok()
            && state.settings() == Some(settings)
            && consensus.positions().members.keys().eq(members.keys())
            && let Ok(entry) = next.encode()
            && consensus.commit(entry).await.is_ok()
        {
            raised.into_iter().for_each(|(size, value)| size.log_raise(value));
        }
    }
}
