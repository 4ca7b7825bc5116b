//! When a ledger's feature level rises: to the floor at once, and above it once every member understands the next one.
//!
//! Members say their level when they connect (`transport`). Of a member that is down nobody knows what it will come back as, so a
//! level above the floor waits for it. The floor waits for nobody, because the handshake refuses a member that comes back below it.
//!
//! Apply takes a settings entry as it is, so an entry that was decided on an old state could lower the level. One task on each member
//! proposes levels, and only after that member has applied all entries of earlier leaders.

use std::{sync::Arc, time::Duration};

use base::{env::Network, feature_level::floor_of, planted::is_planted};
use store::state::{State, settings::Settings};
use tokio::time::{Instant, sleep};
use types::NodeId;

use super::leases::leading_term;
use crate::raft::{Consensus, Consistency};

/// Between two looks: upgrades are rare.
const PAUSE: Duration = Duration::from_secs(1);

/// Between two looks while writes wait for the raise.
const SHORT_PAUSE: Duration = Duration::from_millis(20);

/// Raises the level while this member leads, until it is that of `own` or the task is ended. `own` has the settings with which this
/// member would found a ledger.
pub async fn raise_feature_level(
    consensus: Consensus,
    state: Arc<State>,
    network: Arc<dyn Network>,
    own: Settings,
) {
    while !state.has_level(own.feature_level) {
        if consensus.is_leader() {
            try_to_raise(&consensus, &state, &*network, own).await;
        }
        sleep(if state.has_level(floor_of(own.feature_level)) { PAUSE } else { SHORT_PAUSE }).await;
    }
}

/// Waits for the raise of a ledger with one member, so that its first write already follows this build's rules.
pub async fn await_raise_if_alone(consensus: &Consensus, state: &State, mine: u32) {
    // On a slow disk the start goes on. The entry is then in the log before any write all the same.
    let give_up = Instant::now() + PAUSE;
    while !state.has_level(mine) && consensus.positions().members.len() == 1 && Instant::now() < give_up {
        sleep(SHORT_PAUSE).await;
    }
}

async fn try_to_raise(consensus: &Consensus, state: &State, network: &dyn Network, own: Settings) {
    let raised = || {
        let (members, mine) = (consensus.positions().members, own.feature_level);
        let others = members.keys().filter(|id| **id != consensus.id());
        let level =
            known_to_all(mine, others.map(|id| (*id, network.feature_level(*id)))).max(floor_of(mine));
        // A ledger has no settings if its founder lost the lead after the others had stopped standing by.
        (!state.has_level(level))
            .then(|| Settings { feature_level: level, ..state.settings().unwrap_or(own) })
    };
    if raised().is_none() {
        return;
    }
    // A restarted leader begins from an old footer. The barrier alone may also be answered by another leader, or by nobody.
    let is_current = is_planted(consensus.sabotage().raise_before_barrier)
        || consensus.read_barrier(Consistency::Linearizable).await.is_ok()
            && leading_term(consensus, state).is_some();
    let Some(next) = raised().filter(|_| is_current) else { return };
    let Ok(entry) = next.encode() else { return };
    let (outcome, level) = (consensus.commit(entry).await, next.feature_level);
    // The state decides: an entry may be refused, or be committed although its outcome is unknown.
    if state.has_level(level) {
        base::info!(level, "feature level enabled");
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
