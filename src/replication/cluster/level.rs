//! When a ledger's feature level rises: once every member that there is understands the next one.
//!
//! Members say their level when they connect (`transport`). Where all of them are connected and of a newer build than
//! the ledger needs, whoever leads proposes the settings in force with the highest level that all understand. Of a
//! member that is down nobody knows what it will come back as, so the level waits for it.

use std::{sync::Arc, time::Duration};

use base::env::Network;
use proof::types::NodeId;
use store::state::{State, settings::Settings};
use tokio::time::{sleep, timeout};

use crate::raft::Consensus;

/// Between two looks: upgrades are rare.
const PAUSE: Duration = Duration::from_secs(1);

/// Raises the level, up to `mine`, while this member leads, until that is done or its task is ended.
pub async fn raise_feature_level(
    consensus: Consensus,
    state: Arc<State>,
    network: Arc<dyn Network>,
    mine: u32,
) {
    loop {
        sleep(PAUSE).await;
        if state.has_level(mine) {
            return;
        }
        try_to_raise(&consensus, &state, &*network, mine).await;
    }
}

/// Raises the level of a ledger with one member at once, so that its first write already follows this build's rules.
pub async fn raise_if_alone(consensus: &Consensus, state: &State, network: &dyn Network, mine: u32) {
    if consensus.positions().members.len() == 1 {
        // On a slow disk the start goes on. The entry is then in the log before any write all the same.
        let _ = timeout(PAUSE, try_to_raise(consensus, state, network, mine)).await;
    }
}

async fn try_to_raise(consensus: &Consensus, state: &State, network: &dyn Network, mine: u32) {
    // Before the first settings there is nothing to raise: whoever founds proposes them.
    let Some(settings) = state.settings().filter(|_| consensus.is_leader()) else { return };
    let positions = consensus.positions();
    let others = positions.members.keys().filter(|id| Some(**id) != positions.leader_id);
    let level = known_to_all(mine, others.map(|id| (*id, network.feature_level(*id))));
    if level <= settings.feature_level {
        return;
    }
    let Ok(entry) = (Settings { feature_level: level, ..settings }).encode() else { return };
    let outcome = consensus.commit(entry).await;
    // The state decides: an entry may be refused, or be committed although its outcome is unknown.
    if state.has_level(level) {
        base::info!(level, "feature level enabled: all members support it");
    } else {
        base::debug!(?outcome, level, "failed to raise the feature level");
    }
}

/// The highest level that this member and all others understand; 0 if one is not connected.
fn known_to_all(mine: u32, others: impl Iterator<Item = (NodeId, Option<u32>)>) -> u32 {
    others.map(|(_, level)| level.unwrap_or(0)).fold(mine, u32::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_is_that_of_the_oldest_member_and_waits_for_those_who_are_away() {
        let all = |levels: &[Option<u32>]| known_to_all(3, (2..).zip(levels.iter().copied()));
        assert_eq!(all(&[]), 3);
        assert_eq!(all(&[Some(4), Some(3)]), 3);
        assert_eq!(all(&[Some(2), Some(3)]), 2);
        assert_eq!(all(&[Some(3), None]), 0);
    }
}
