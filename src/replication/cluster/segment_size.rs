//! When a ledger's segments grow: once every member offers a larger size.
//!
//! A member offers the `storage.segment_size` that its operator has set, if its memory is enough for that. The leader proposes the
//! smallest offer in a settings entry, so all members change at the same position of the log. A member that is down, or of a
//! version without offers, keeps the size as it is.

use std::{sync::Arc, time::Duration};

use base::{config::value::format_size, env::Network};
use futures_util::future::join_all;
use store::state::{State, settings::Settings};
use tokio::time::sleep;

use super::vitals::ask;
use crate::raft::{Consensus, Consistency};

/// Between two looks.
const PAUSE: Duration = Duration::from_secs(1);

/// Raises the size, up to this member's `offer`, while this member leads, until that is done or its task is ended. `level` is the
/// newest feature level that this member understands.
pub async fn raise_segment_size(
    consensus: Consensus,
    state: Arc<State>,
    network: Arc<dyn Network>,
    level: u32,
    offer: u64,
) {
    let mut told = Vec::new();
    loop {
        sleep(PAUSE).await;
        let Some(settings) = state.settings() else { continue };
        if settings.segment_bytes >= offer {
            return;
        }
        // The entry repeats the feature level. At this member's highest one, it cannot undo a raise of the level.
        if !consensus.is_leader() || settings.feature_level < level {
            continue;
        }
        let members = consensus.positions().members;
        let others = members.iter().filter(|(id, _)| **id != consensus.id());
        let offers = join_all(others.map(|(id, member)| {
            let network = &network;
            async move {
                let vitals = ask(&**network, *id, member).await;
                (*id, vitals.and_then(|vitals| vitals.segment_bytes_offer).unwrap_or(0))
            }
        }))
        .await;
        let segment_bytes = offers.iter().map(|(_, bytes)| *bytes).fold(offer, u64::min);
        if segment_bytes <= settings.segment_bytes {
            let waits_for = offers.iter().filter(|(_, bytes)| *bytes <= settings.segment_bytes);
            let waits_for: Vec<_> = waits_for.map(|(id, _)| *id).collect();
            if waits_for != told {
                base::info!(
                    members = ?waits_for,
                    "the segment size stays at {} until these members run with a larger storage.segment_size and have the \
                     memory for it",
                    format_size(settings.segment_bytes)
                );
                told = waits_for;
            }
            continue;
        }
        // The barrier applies what an earlier leader has committed: other settings, or a member that was not asked.
        let is_current = consensus.read_barrier(Consistency::Linearizable).await.is_ok()
            && state.settings() == Some(settings)
            && consensus.positions().members.keys().eq(members.keys());
        if is_current
            && let Ok(entry) = (Settings { segment_bytes, ..settings }).encode()
            && consensus.commit(entry).await.is_ok()
        {
            base::info!("segment size raised to {}: all members allow it", format_size(segment_bytes));
        }
    }
}
