//! Several operators at once: add, promote, remove, transfer and rejoin, sent to any member, also to one that is cut off.
//!
//! - A command changes only the member that it names.
//! - After a success, that member has the role that the command prints.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::catch_unwind,
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt;
use scribe_ledger::{
    config::Config,
    raft::{Positions, Sabotage},
    sim,
    types::NodeId,
};
use support::sim::for_each_seed;
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::{
    host::{HOSTS, Site, address},
    operator::Operator,
};

/// A command that takes longer is given up, and may still have an effect.
const TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Voter,
    Replica,
    NoMember,
}

#[derive(Clone, Copy, Debug)]
enum Command {
    Add { host: usize, is_replica: bool },
    Promote,
    Remove,
    Transfer,
}

impl Command {
    const fn role(self) -> Role {
        match self {
            Self::Add { is_replica: true, .. } => Role::Replica,
            Self::Remove => Role::NoMember,
            _ => Role::Voter,
        }
    }
}

/// The roles by the leader of the highest term; none while a change is in progress.
fn roles_at_leader(site: &Site) -> Option<(NodeId, BTreeMap<NodeId, Role>)> {
    let all = (0..HOSTS).filter_map(|at| site.serving(at)).filter(|node| !node.info.is_unused());
    let leaders = all.map(|node| node.info.positions()).filter(|positions| positions.role == "leader");
    let Positions { members, voters, leader_id, .. } = leaders.max_by_key(|positions| positions.term)?;
    let role = |(id, member): (&NodeId, &scribe_ledger::raft::Member)| {
        (*id, if member.stays_learner && !voters.contains(id) { Role::Replica } else { Role::Voter })
    };
    Some((leader_id?, members.iter().map(role).collect()))
}

/// Sends a command to the member on a host. True for a success.
async fn send(site: Arc<Site>, at: usize, id: NodeId, command: Command) -> bool {
    let Some(node) = site.serving(at) else { return false };
    let call = async {
        match command {
            Command::Add { host, is_replica } => node.admin.add(id, &address(host), is_replica).await.is_ok(),
            Command::Promote => node.admin.promote(id).await.is_ok(),
            Command::Remove => node.admin.remove(id).await.is_ok(),
            Command::Transfer => {
                node.admin.fulfil(scribe_ledger::membership::control::ChangeRequest::Lead(id)).await.is_ok()
            }
        }
    };
    let (mut call, mut has_led) = (Box::pin(timeout(TIMEOUT, call)), false);
    let leads = || roles_at_leader(&site).is_some_and(|(leader, _)| leader == id);
    let is_done = loop {
        has_led |= leads();
        if let Ok(done) = timeout(Duration::from_millis(5), &mut call).await {
            break done == Ok(true);
        }
    };
    if is_done && matches!(command, Command::Transfer) {
        assert!(has_led || leads(), "a transfer to node {id} succeeded, and that node has not led");
    }
    is_done
}

struct Office {
    operator: Operator,
    /// The host and the settings of each node that runs.
    nodes: BTreeMap<NodeId, (usize, Config)>,
    /// The roles that the commands so far allow.
    allowed: BTreeMap<NodeId, BTreeSet<Role>>,
    sent: Vec<(NodeId, Command, JoinHandle<bool>)>,
    /// The nodes that this round has named.
    named: BTreeSet<NodeId>,
    next_id: NodeId,
}

impl Office {
    /// Three voters and two read replicas.
    async fn open(seed: u64, sabotage: Sabotage) -> Self {
        let operator = Operator::new(Site::new(seed, sabotage), false);
        let (nodes, allowed, sent, named) = Default::default();
        let mut office = Self { operator, nodes, allowed, sent, named, next_id: 1 };
        office.start(0, &[], false);
        office.operator.wait_for_writes(1).await;
        for at in 1..3 {
            office.start(at, &[0], false);
        }
        office.operator.wait_for_voters().await;
        for at in 3..5 {
            let id = office.start(at, &[], false);
            let add = move |node: super::host::Serving| {
                tokio::spawn(async move { node.admin.add(id, &address(at), true).await })
            };
            office.operator.request(0, add).await;
        }
        office.allowed =
            (1..=5).map(|id| (id, [if id <= 3 { Role::Voter } else { Role::Replica }].into())).collect();
        office.check().await;
        office
    }

    fn start(&mut self, at: usize, peers: &[usize], rejoins: bool) -> NodeId {
        let id = self.next_id;
        self.next_id += 1;
        let mut config = self.operator.config(id, peers);
        config.node.rejoin = rejoins;
        self.operator.start(at, config.clone());
        self.nodes.insert(id, (at, config));
        id
    }

    fn pick<T: Copy>(&self, among: impl Iterator<Item = T>) -> Option<T> {
        let among = Vec::from_iter(among);
        among.get(self.operator.site.rng.below(among.len().max(1) as u64) as usize).copied()
    }

    /// The members of this role that no command of this round names.
    fn idle(&self, role: Role) -> impl Iterator<Item = NodeId> {
        self.nodes
            .keys()
            .copied()
            .filter(move |id| !self.named.contains(id) && self.allowed[id].contains(&role))
    }

    /// The hosts of the members that have run since the round began.
    fn hosts(&self) -> Vec<usize> {
        let stays = |id: &NodeId| self.allowed.get(id).is_some_and(|roles| !roles.contains(&Role::NoMember));
        self.nodes.iter().filter(|(id, _)| stays(id)).map(|(_, (at, _))| *at).collect()
    }

    fn send(&mut self, id: NodeId, command: Command, stale: Option<usize>) {
        let site = self.operator.site.clone();
        let at =
            stale.filter(|_| site.rng.one_in(2)).or_else(|| self.pick(self.hosts().into_iter())).unwrap();
        self.named.insert(id);
        self.allowed.entry(id).or_insert_with(|| [Role::NoMember].into()).insert(command.role());
        self.sent.push((id, command, tokio::spawn(send(site, at, id, command))));
    }

    /// Begins one command. At most one voter leaves in a round, and only if two stay.
    fn begin(&mut self, stale: Option<usize>, voter_leaves: &mut bool) {
        let rng = self.operator.site.rng.fork();
        let may_lose_voter = !*voter_leaves && self.idle(Role::Voter).count() >= 3;
        let role = if may_lose_voter && rng.one_in(2) { Role::Voter } else { Role::Replica };
        match (rng.below(7), self.pick(self.idle(role))) {
            (0 | 1, _) => self
                .pick(self.idle(Role::Replica))
                .into_iter()
                .for_each(|id| self.send(id, Command::Promote, stale)),
            (2, _) => self
                .pick(self.idle(Role::Voter))
                .into_iter()
                .for_each(|id| self.send(id, Command::Transfer, stale)),
            (3, Some(id)) => {
                *voter_leaves |= role == Role::Voter;
                self.operator.abandon(self.nodes[&id].0);
                self.send(id, Command::Remove, stale);
            }
            (4, Some(old)) => {
                *voter_leaves |= role == Role::Voter;
                let (at, _) = self.nodes.remove(&old).unwrap();
                if rng.one_in(2) {
                    self.operator.lose(at)
                } else {
                    self.operator.stop(at)
                }
                let new = self.start(at, &self.hosts(), true);
                self.allowed.extend([(old, [Role::NoMember].into()), (new, [role].into())]);
                self.named.insert(new);
            }
            _ => {
                let is_free = |at: &usize| self.nodes.values().all(|(taken, _)| taken != at);
                let Some(host) = self.pick((0..HOSTS).filter(is_free)) else { return };
                let (joins_by_itself, is_replica) = (rng.one_in(2), !rng.one_in(3));
                let id = self.start(host, &if joins_by_itself { self.hosts() } else { Vec::new() }, false);
                self.send(id, Command::Add { host, is_replica }, stale);
                self.allowed.get_mut(&id).unwrap().extend(joins_by_itself.then_some(Role::Voter));
            }
        }
    }

    async fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.operator.tick().await;
        }
        sleep(Duration::from_millis(ms % 100)).await;
    }

    /// Gives the number of commands that have succeeded.
    async fn round(&mut self) -> usize {
        let (site, mut voter_leaves) = (self.operator.site.clone(), false);
        let stale = self.pick(self.nodes.keys().copied()).filter(|_| site.rng.one_in(2));
        let stale = stale.map(|id| {
            self.nodes.keys().for_each(|other| site.cut(id, *other));
            self.nodes[&id].0
        });
        for _ in 0..2 + site.rng.below(3) {
            self.begin(stale, &mut voter_leaves);
            self.pass(site.rng.below([5, 1_500][site.rng.below(2) as usize])).await;
        }
        self.pass(site.rng.below(1_500)).await;
        site.heal();
        while !self.sent.iter().all(|(.., call)| call.is_finished()) {
            self.operator.tick().await;
        }
        let mut done = 0;
        for (id, command, call) in std::mem::take(&mut self.sent) {
            let result = call.now_or_never().unwrap();
            if result.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic())) {
                self.allowed.insert(id, [command.role()].into());
                done += 1;
            }
        }
        self.check().await;
        done
    }

    /// Waits until nothing changes any more, and compares the roles with what the commands allow.
    async fn check(&mut self) {
        self.pass(20_000).await;
        let rejoined = Vec::from_iter(
            self.nodes.iter().filter(|(_, (_, config))| config.node.rejoin).map(|(id, _)| *id),
        );
        let mut roles = BTreeMap::new();
        let is_settled = |operator: &Operator| {
            roles = roles_at_leader(&operator.site).unwrap_or_default().1;
            let is_there = |id: &NodeId| roles.contains_key(id) || self.allowed[id].contains(&Role::NoMember);
            !roles.is_empty() && rejoined.iter().all(is_there)
        };
        self.operator.wait_until("a leader has every node that rejoins", is_settled).await;
        for (id, allowed) in &mut self.allowed {
            let role = roles.get(id).copied().unwrap_or(Role::NoMember);
            assert!(
                allowed.contains(&role),
                "node {id} has the role {role:?}, and the commands allow {allowed:?}"
            );
            *allowed = [role].into();
        }
        for (id, (at, config)) in self.nodes.clone() {
            if !roles.contains_key(&id) {
                self.nodes.remove(&id);
                self.operator.lose(at);
            } else if !self.operator.is_started(at) {
                self.operator.start(at, config);
            }
        }
        self.named.clear();
        let knows_roles = |node: &&super::host::Serving| {
            let positions = node.info.positions();
            positions.members.keys().eq(roles.keys())
                && roles.iter().all(|(id, role)| positions.is_committed_voter(*id) == (*role == Role::Voter))
        };
        let all_agree =
            |operator: &Operator| operator.serving().iter().filter(knows_roles).count() == roles.len();
        self.operator.wait_until("all members know the roles", all_agree).await;
    }
}

fn play(seed: u64, sabotage: Sabotage) -> usize {
    sim::runtime(seed).block_on(async {
        let mut office = Office::open(seed, sabotage).await;
        let done = office.round().await + office.round().await;
        office.operator.check_ledger().await;
        done
    })
}

#[test]
fn a_command_changes_only_the_member_that_it_names() {
    let (mut seeds, mut done) = (0, 0);
    for_each_seed(200, |seed| (seeds, done) = (seeds + 1, done + play(seed, Sabotage::default())));
    assert!(seeds < 5 || done > seeds, "only {done} commands have succeeded in {seeds} seeds");
}

#[track_caller]
fn is_found(sabotage: Sabotage, findings: &[&str]) {
    let has_finding = |why: &String| findings.iter().any(|finding| why.contains(finding));
    let finds = |seed| {
        catch_unwind(|| play(seed, sabotage)).is_err_and(|why| why.downcast_ref().is_some_and(has_finding))
    };
    assert!((0..200).any(finds), "not found: {findings:?}");
}

#[test]
fn a_promotion_that_expels_another_voter_is_found() {
    let sabotage = Sabotage { promote_by_list: true, ..Sabotage::default() };
    is_found(
        sabotage,
        &["was removed from this cluster", "the role NoMember, and the commands allow {Voter}"],
    );
}

#[test]
fn a_read_replica_that_votes_unasked_is_found() {
    let sabotage = Sabotage { ignore_replica_role: true, ..Sabotage::default() };
    is_found(sabotage, &["the role Voter, and the commands allow {Replica}"]);
}

/// The cluster has forgotten the member's role by then.
#[test]
fn a_read_replica_that_was_removed_rejoins_as_a_read_replica() {
    sim::runtime(1).block_on(async {
        let mut office = Office::open(1, Sabotage::default()).await;
        office.operator.stop(4);
        office.operator.request(0, |node| tokio::spawn(async move { node.admin.remove(5).await })).await;
        office.nodes.remove(&5);
        let new = office.start(4, &[0], true);
        office.allowed.extend([(5, [Role::NoMember].into()), (new, [Role::Replica].into())]);
        office.check().await;
    });
}

#[test]
fn a_read_replica_keeps_its_role_through_an_interrupted_rejoin() {
    for_each_seed(60, |seed| {
        sim::runtime(seed).block_on(async {
            let mut office = Office::open(seed, Sabotage::default()).await;
            if seed % 2 == 0 {
                office.operator.lose(4)
            } else {
                office.operator.stop(4)
            }
            office.nodes.remove(&5);
            office.operator.interrupt(4);
            let new = office.start(4, &[seed as usize % 3], true);
            office.allowed.extend([(5, [Role::NoMember].into()), (new, [Role::Replica].into())]);
            office.check().await;
        });
    });
}

#[test]
fn a_read_replica_that_is_down_is_not_promoted() {
    sim::runtime(1).block_on(async {
        let mut office = Office::open(1, Sabotage::default()).await;
        office.operator.stop(4);
        let (leader, _) = roles_at_leader(&office.operator.site).unwrap();
        let admin = office.operator.site.serving(office.nodes[&leader].0).unwrap().admin;
        let began = Instant::now();
        let error = admin.promote(5).await.unwrap_err();
        assert!(error.message().contains("member 5 does not answer"), "{error} after {:?}", began.elapsed());
        office.check().await;
    });
}
