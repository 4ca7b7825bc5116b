//! Hands leadership to a member that does better: one whose disk has room while this one's is full or stalled, for writes
//! then go on there; one whose clock is right while this one's is far off, for entries get the leader's time; one that
//! keeps up with the load while this one is [slow](super::slowness); one that can write to the archive while this one cannot; one
//! that uses the archive which the others share while this one does not.
//!
//! ```text
//!  leads, and lacks something ─► look, look, look, look ─► ask the voters ─► one does better, and has the log ─► it leads
//!                                    │ all well again, or              └─► nobody ─► leads on, looks again
//!                                    └ another leads ─► begin anew
//! ```

use std::time::Duration;

use base::planted::is_planted;
use futures_util::future::join_all;
use tokio::time::sleep;
use types::{NodeId, error::Code};

use super::{
    forward::{Forward, Offer},
    slowness::{LOOK_EVERY, Slowness},
};
use crate::{
    cluster::archives::Archives,
    pipeline::disk_space::DiskSpace,
    raft::{Consensus, HEIR_BEHIND_MAX, Positions},
};

/// So many looks in a row find something lacking before the lead is given up. Room may be made at once, by a purge for
/// example; and whoever has just taken the lead keeps it for as long, so that members whose disks are about to be full do
/// not pass it to and fro.
const LOOKS: u32 = 4;

/// How long the heir has for taking over.
const PATIENCE: Duration = Duration::from_secs(2);

/// How well a member leads. Room counts for more than the clock: without it writes stop. Speed counts least. Leadership goes only to whoever
/// leads better, so that it never comes back for the same reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Fitness {
    has_room: bool,
    clock_is_right: bool,
    shares_archive: bool,
    keeps_up: bool,
}

impl Fitness {
    const WHOLE: Self = Self { has_room: true, clock_is_right: true, shares_archive: true, keeps_up: true };
    /// Only a member that takes writes does better than a stalled one.
    const STALLED: Self = Self { has_room: false, ..Self::WHOLE };
    const SLOW: Self = Self { keeps_up: false, ..Self::WHOLE };

    fn what_is_lacking(self) -> &'static str {
        match self {
            Self { has_room: false, .. } => "the disk is full",
            Self { clock_is_right: false, .. } => "the clock is far from the majority's",
            Self { shares_archive: false, .. } => {
                "this member does not use the archive that the others share"
            }
            _ => "storage cannot keep up with the writes",
        }
    }
}

/// Watches how well this member leads until its task is ended.
pub async fn hand_over_to_better(
    consensus: Consensus,
    room: DiskSpace,
    slowness: Slowness,
    archives: Archives,
    forward: Forward,
) {
    let (mut looks, mut told) = (0, false);
    loop {
        sleep(LOOK_EVERY).await;
        slowness.look(consensus.is_leader());
        consensus.note_last_resorts(archives.last_resorts());
        let is_stalled = consensus.stall().is_some();
        let (mine, leads) = match is_stalled {
            true => (Fitness::STALLED, consensus.can_commit()),
            false => (own_fitness(&consensus, &room, &slowness), consensus.is_leader()),
        };
        // A leader without the archive hands over as a slow one does, so that its successor keeps the lead for a while.
        let with_archive = Some(archives.own.writers())
            .filter(|members| !members.is_empty() && mine == Fitness::WHOLE && slowness.may_hand_over());
        let mine = if with_archive.is_some() { Fitness::SLOW } else { mine };
        if !leads || mine == Fitness::WHOLE {
            (looks, told) = (0, false);
            continue;
        }
        looks += 1;
        // A stall has lasted for seconds when it is reported.
        if looks < LOOKS && !is_stalled {
            continue;
        }
        // A try that fails is not repeated sooner.
        looks = 0;
        let why = match with_archive {
            Some(_) => "this member cannot write to the archive",
            None if is_stalled => "storage is stalled",
            None => mine.what_is_lacking(),
        };
        let Some(heir) = find_heir(&consensus, &forward, mine, with_archive).await else {
            let others = consensus.positions().voters.len() > 1;
            if others && !std::mem::replace(&mut told, true) {
                base::warn!(why, "no healthier voter to transfer leadership to; retrying");
            }
            continue;
        };
        base::info!(heir, why, "transferring leadership to a healthier member");
        let transferred = match mine {
            Fitness::SLOW => consensus.transfer_to_faster(heir, PATIENCE).await,
            _ => consensus.transfer_leadership(heir, PATIENCE).await,
        };
        // A stalled member may not learn that its heir has taken over.
        if let Err(error) = transferred
            && !is_stalled
        {
            base::warn!(%error, heir, "leadership transfer failed; retrying");
            // A conflict is found before anything is begun.
            if mine == Fitness::SLOW && error.code() != Code::Conflict {
                slowness.note_failed_transfer();
            }
        }
    }
}

fn own_fitness(consensus: &Consensus, room: &DiskSpace, slowness: &Slowness) -> Fitness {
    let sabotage = consensus.sabotage();
    let fitness = Fitness {
        has_room: !room.is_full(),
        clock_is_right: !consensus.clocks().is_off(),
        shares_archive: !consensus.is_last_resort(consensus.id()),
        keeps_up: true,
    };
    let may_hand_over = slowness.may_hand_over() || is_planted(sabotage.pass_lead_on_at_once);
    let is_slow = slowness.is_slow() && may_hand_over && !is_planted(sabotage.lead_while_slow);
    if fitness == Fitness::WHOLE && is_slow { Fitness::SLOW } else { fitness }
}

async fn find_heir(
    consensus: &Consensus,
    forward: &Forward,
    mine: Fitness,
    among: Option<Vec<NodeId>>,
) -> Option<NodeId> {
    let mut heirs = heirs(&consensus.positions());
    heirs.retain(|heir| among.as_ref().is_none_or(|among| among.contains(heir)));
    let offer = if mine.keeps_up { Offer::Plain } else { Offer::FromSlowLeader };
    let asked = heirs.iter().map(|heir| forward.is_accepted_by(*heir, offer));
    let answers = join_all(asked).await;
    let fitness = |(id, has_room)| {
        let (clock_is_right, shares_archive) =
            (consensus.clocks().vouches_for(id), !consensus.is_last_resort(id));
        (id, Fitness { has_room, clock_is_right, shares_archive, keeps_up: true })
    };
    best(mine, heirs.into_iter().zip(answers).map(fitness))
}

/// The fittest successor, if it is fitter than this member; the first of equals.
fn best(mine: Fitness, heirs: impl Iterator<Item = (NodeId, Fitness)>) -> Option<NodeId> {
    let first = heirs.reduce(|best, other| if other.1 > best.1 { other } else { best });
    first.filter(|(_, fitness)| *fitness > mine).map(|(id, _)| id)
}

/// The other voters that have about all of the log, those with most of it first.
fn heirs(positions: &Positions) -> Vec<NodeId> {
    let Positions { replicated, voters, proposed, leader_id, .. } = positions;
    let mut heirs: Vec<(u64, NodeId)> = replicated
        .iter()
        .filter(|(id, _)| Some(**id) != *leader_id && voters.contains(id))
        .filter(|(_, has)| has.saturating_add(HEIR_BEHIND_MAX) >= *proposed)
        .map(|(id, has)| (*has, *id))
        .collect();
    heirs.sort_by(|one, other| other.cmp(one));
    heirs.into_iter().map(|(_, id)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heirs_vote_and_have_the_log() {
        let positions = |replicated: &[(NodeId, u64)]| Positions {
            leader_id: Some(1),
            proposed: 1_000,
            voters: vec![1, 2, 3, 4],
            replicated: replicated.iter().copied().collect(),
            ..Positions::default()
        };
        assert!(heirs(&positions(&[])).is_empty());
        // Itself, a learner, one that is behind.
        assert!(heirs(&positions(&[(1, 1_000), (9, 1_000), (2, 1_000 - HEIR_BEHIND_MAX - 1)])).is_empty());
        assert_eq!(heirs(&positions(&[(2, 1_000 - HEIR_BEHIND_MAX), (3, 1_000), (4, 990)])), [3, 4, 2]);
    }

    #[test]
    fn the_lead_goes_to_the_best_and_never_to_an_equal() {
        let fitness = |has_room, clock_is_right| Fitness { has_room, clock_is_right, ..Fitness::WHOLE };
        let (full, off, both) = (fitness(false, true), fitness(true, false), fitness(false, false));
        let heir = |mine, heirs: &[Fitness]| best(mine, (2..).zip(heirs.iter().copied()));
        assert_eq!(heir(off, &[]), None);
        assert_eq!(heir(off, &[off, full, Fitness::WHOLE, Fitness::WHOLE]), Some(4));
        assert_eq!(heir(off, &[off, full, both]), None);
        assert_eq!(heir(full, &[full, off]), Some(3), "a wrong clock stops no write");
        assert_eq!(heir(both, &[both, full]), Some(3));
        assert_eq!(heir(Fitness::SLOW, &[full, off]), None);
        assert_eq!(heir(Fitness::SLOW, &[off, Fitness::WHOLE]), Some(3));
        let odd = Fitness { shares_archive: false, ..Fitness::WHOLE };
        assert_eq!((heir(Fitness::SLOW, &[odd]), heir(odd, &[odd, full, Fitness::WHOLE])), (None, Some(4)));
        assert_eq!((heir(full, &[odd, Fitness::WHOLE]), heir(full, &[odd, full])), (Some(3), Some(2)));
        // Whoever has taken the lead never gives it back for the same reasons.
        for (one, other) in [(full, off), (off, both), (Fitness::WHOLE, off), (odd, Fitness::SLOW)] {
            assert!(heir(one, &[other]).is_none() || heir(other, &[one]).is_none());
        }
    }
}
