//! Troubles that storms meet too rarely. Each is one history, whose times and losers are the seed's.
//!
//! It does not own what must be true afterwards (`checks`): a scenario fails by that, or says itself what it waited for in
//! vain.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use scribe_ledger::{
    env::Lane,
    raft::{Change, Consistency, Positions},
    sim::SimRng,
    types::NodeId,
};
use support::{
    sim::{Tuning, address},
    wait::holds_within,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    clients::{KEYS, Shared, put, read},
    storm::{cut_off, ms, storm},
    world::{Running, World},
};

/// What goes wrong while clients write and read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// One thing after another, and sometimes several at once.
    Storm,
    /// A change of two voters loses its leader between its steps, and the next one is told the opposite at once.
    OppositeChanges,
    /// A leader is lost while one voter is replaced by another.
    ChangeHalfWay,
    /// Whoever renewed a leader's lease last starts again, and is asked for its vote.
    RestartInLease,
    /// The same, while a rolling restart lowers the election timeout to a tenth.
    RestartWithShorterTimeout,
    /// Whoever has just elected a leader loses its power, and is asked for its vote by another.
    RestartAfterVote,
    /// A leader hears one follower and no more, and all followers hear each other.
    OneFollowerLeft,
}

/// A key that no other client uses.
const KEY: u64 = KEYS;

/// Within so long the others have to write again when their leader cannot: it keeps its last follower for a lease, and
/// that one waits for a lease.
const REPLACED_WITHIN: Duration = Duration::from_secs(4);

impl Scenario {
    /// Those that are played without a planted bug, too, beside the storms.
    pub const RARE: [Self; 6] = [
        Self::OppositeChanges,
        Self::ChangeHalfWay,
        Self::RestartInLease,
        Self::RestartWithShorterTimeout,
        Self::RestartAfterVote,
        Self::OneFollowerLeft,
    ];

    /// How many members found the group; the seed decides where it is all the same.
    pub fn founders(self) -> Option<NodeId> {
        match self {
            Self::Storm => None,
            Self::ChangeHalfWay
            | Self::RestartInLease
            | Self::RestartWithShorterTimeout
            | Self::RestartAfterVote => Some(3),
            Self::OppositeChanges | Self::OneFollowerLeft => Some(5),
        }
    }

    /// The members' settings. The times of a scenario are made for its own.
    pub const fn tuning(self) -> Tuning {
        match self {
            Self::Storm => Tuning::Drawn,
            Self::RestartWithShorterTimeout => Tuning::ElectionTimeoutMs(1_500),
            _ => Tuning::Configured,
        }
    }

    /// Plays it; what it has cut is mended by whoever checks.
    pub async fn play(self, world: Arc<World>, journal: Shared) {
        if self == Self::Storm {
            return storm(world).await;
        }
        let rng = world.cluster.rng.fork();
        // Nothing else goes wrong.
        world.cluster.network.lose_one_in(0);
        world.cluster.network.repeat_one_in(0);
        sleep(ms(200 + rng.below(300))).await;
        let Some((leader, node)) = world.leader() else { return };
        let mut others: Vec<NodeId> = (1..=world.founders).filter(|id| *id != leader).collect();
        let by = rng.below(others.len() as u64) as usize;
        others.rotate_left(by);
        let scene = Scene { world, journal, rng, leader, node, others };
        match self {
            Self::Storm => {}
            Self::OppositeChanges => scene.opposite_changes().await,
            Self::ChangeHalfWay => scene.change_half_way().await,
            Self::RestartInLease => scene.restart_in_lease(None).await,
            Self::RestartWithShorterTimeout => {
                scene.restart_in_lease(Some(Tuning::ElectionTimeoutMs(150))).await
            }
            Self::RestartAfterVote => scene.restart_after_vote().await,
            Self::OneFollowerLeft => scene.one_follower_left().await,
        }
    }
}

/// Waits until something is so, for as long as that is likely.
async fn catch_moment(is_so: impl Fn() -> bool) {
    holds_within(Duration::from_secs(3), Duration::from_micros(50), is_so).await;
}

/// A group with a leader, and the founders beside it in any order.
struct Scene {
    world: Arc<World>,
    journal: Shared,
    rng: SimRng,
    leader: NodeId,
    node: Running,
    others: Vec<NodeId>,
}

impl Scene {
    /// Begins a change at one member, and waits until its log holds what `is_reached` looks for.
    async fn begin_change(&self, at: &Running, change: Change, is_reached: impl Fn(&Positions) -> bool) {
        let node = at.clone();
        let changing = tokio::spawn(async move { node.info.consensus().change(change).await });
        while !is_reached(&at.info.positions()) && !changing.is_finished() {
            sleep(Duration::from_micros(50)).await;
        }
    }

    /// Waits until another than `old` leads; none where that takes too long.
    async fn next_leader(&self, old: NodeId) -> Option<(NodeId, Running)> {
        let next = async {
            loop {
                match self.world.leader() {
                    Some((id, node)) if id != old => return (id, node),
                    _ => sleep(Duration::from_micros(100)).await,
                }
            }
        };
        timeout(Duration::from_secs(10), next).await.ok()
    }

    /// ```text
    ///  all five ─► all five and three ─► three        in the first leader's log alone
    ///                      └──────────► all five      told to the second one at once
    /// ```
    /// Three of five and two of three need not share a member.
    async fn opposite_changes(self) {
        let Self { world, journal, rng, leader, node, others } = &self;
        let few = BTreeSet::from([*leader, others[0], others[1]]);
        let all: BTreeSet<NodeId> = (1..=world.founders).collect();
        // Of the first change only the first step is made, and everybody has it.
        world.cluster.network.silence(Lane::Append);
        let changing = {
            let (node, few) = (node.clone(), few.clone());
            tokio::spawn(async move { node.info.consensus().change(Change::Replace(few)).await })
        };
        catch_moment(|| node.info.positions().is_joint).await;
        changing.abort();
        let end = node.info.positions().proposed;
        world.cluster.network.heal();
        let has_it = |node: &Running| {
            let positions = node.info.positions();
            positions.is_joint && positions.committed >= end
        };
        let mut founders = world.running();
        founders.retain(|id, _| all.contains(id));
        catch_moment(|| founders.values().all(has_it)).await;
        // The second step is in one log.
        world.cluster.network.silence(Lane::Append);
        self.begin_change(node, Change::Replace(few.clone()), |positions| !positions.is_joint).await;
        cut_off(world, &[*leader]);
        let Some((second, next)) = self.next_leader(*leader).await else { return };
        let until = Instant::now() + ms(1_500);
        while next.info.positions().is_joint && Instant::now() < until {
            let change = next.info.consensus().change(Change::Replace(all.clone()));
            // It may wait for ever, or be refused at once.
            let _ = timeout(ms(5), change).await;
            sleep(ms(5)).await;
        }
        // One of the few goes with the first leader: they are a majority of the few.
        let goes = few.into_iter().find(|id| ![*leader, second].contains(id)).expect("one of three");
        world.cluster.network.heal();
        cut_off(world, &[*leader, goes]);
        let until = Instant::now() + Duration::from_secs(6);
        let is_answered = async |node: &Running| {
            while Instant::now() < until {
                if put(world, journal, rng, node.clone(), KEY).await {
                    return true;
                }
                sleep(ms(20)).await;
            }
            false
        };
        if tokio::join!(is_answered(node), is_answered(&next)) == (true, true) {
            world.fail("two leaders write by quorums that share nobody".into());
        }
    }

    async fn change_half_way(self) {
        let newcomer = self.world.founders + 1;
        let add = self.node.info.consensus().change(Change::Add(newcomer, address(newcomer)));
        let _ = timeout(Duration::from_secs(3), add).await;
        // Adding or removing one voter takes a single entry.
        let voters = BTreeSet::from([self.leader, self.others[0], newcomer]);
        self.begin_change(&self.node, Change::Replace(voters), |positions| positions.is_joint).await;
        // Some others have heard of it by then, or none.
        sleep(Duration::from_micros(self.rng.below(6_000))).await;
        self.world.power_cut(self.leader, Duration::from_secs(2));
        self.next_leader(self.leader).await;
    }

    async fn restart_in_lease(self, tuning: Option<Tuning>) {
        let Self { world, journal, rng, leader, node, others } = &self;
        let (apart, kept) = (others[0], others[1]);
        let cut = |id: NodeId| {
            world.cluster.network.cut(*leader, id);
            world.cluster.network.cut(id, *leader);
        };
        cut(apart);
        if let Some(tuning) = tuning {
            others.iter().for_each(|id| world.tune(*id, tuning));
            world.power_cut(apart, ms(0));
            sleep(ms(1_500)).await;
        }
        // It would stand for election by now, if the other one heard no leader either.
        sleep(ms(1_200 + rng.below(600))).await;
        cut(kept);
        world.power_cut(kept, ms(0));
        let until = Instant::now() + ms(1_000);
        let writes = async {
            while Instant::now() < until {
                if let Some(other) = world.member(apart) {
                    put(world, journal, rng, other, KEY).await;
                }
                sleep(ms(20)).await;
            }
        };
        let reads = async {
            while Instant::now() < until {
                read(node, journal, KEY, Consistency::Lease).await;
                sleep(ms(15)).await;
            }
        };
        tokio::join!(writes, reads);
    }

    async fn restart_after_vote(self) {
        self.world.power_cut(self.leader, ms(2_500));
        let Some((next, _)) = self.next_leader(self.leader).await else { return };
        let voter = self.others.iter().copied().find(|id| *id != next).expect("two others");
        self.world.power_cut(voter, ms(0));
        cut_off(&self.world, &[next]);
        sleep(Duration::from_secs(6)).await;
    }

    async fn one_follower_left(self) {
        let [away, kept, apart @ ..] = &self.others[..] else { return };
        self.world.power_cut(*away, REPLACED_WITHIN + ms(1_000));
        for id in apart {
            self.world.cluster.network.cut(self.leader, *id);
            self.world.cluster.network.cut(*id, self.leader);
        }
        let cut = Instant::now();
        for id in [*kept, apart[0]] {
            let Some(node) = self.world.member(id) else { return };
            while !put(&self.world, &self.journal, &self.rng, node.clone(), KEY).await {
                if cut.elapsed() > REPLACED_WITHIN {
                    return self.world.fail(format!(
                        "no write at member {id} for {REPLACED_WITHIN:?}: its leader hears one follower alone"
                    ));
                }
                sleep(ms(20)).await;
            }
        }
    }
}
