//! The troubles of one seed. Each begins while attempts are in flight, and ends with a check.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use futures_util::future::join_all;
use scribe_ledger::{
    error::Code,
    node::Node,
    raft::Sabotage,
    state::{
        batch::Draft,
        boundary::Boundary,
        settings::{FEATURE_LEVEL, LEVEL_WRITERS},
        shares::Owner,
    },
};
use tokio::time::{sleep, timeout};

use super::{
    super::{group::Group, retention::World},
    Case,
    journal::Journal,
    model::{KEPT_MS, WINDOW_MS},
    writers::{Writers, key},
};

/// In the words of the check that compares the members, and of a member that stops because its segment is not the quorum's.
pub const DIVERGED: &str = "copy has diverged";

/// More than the writers ever need, so only a flood fills the table.
const ROWS_MAX: u64 = 600;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Upgrade,
    Crash,
    PowerCut,
    CutOff,
    Hang,
    CatchUp,
    Replacement,
    Flood,
    Jump,
    Outage,
    Restore,
}

pub struct Scene {
    world: World,
    writers: Writers,
    /// How far all clocks have jumped.
    ahead_ms: u64,
    cases: Vec<Case>,
}

impl Scene {
    /// Seeds take turns on the first feature level, and on how many segments stay local: all, none or a few.
    pub async fn start(seed: u64, sabotage: Sabotage) -> Self {
        let level = if seed.is_multiple_of(2) { LEVEL_WRITERS - 1 } else { FEATURE_LEVEL };
        let group = Group::at_level(level, seed, 3, true, |config| {
            config.limits.idempotency_window_secs = WINDOW_MS / 1_000;
            config.limits.idempotency_keys_max = ROWS_MAX;
            config.storage.tiering.local_bytes_max = [0, 1, 48 << 10][seed as usize / 2 % 3];
            (config.wal.keep_bytes, config.wal.keep_bytes_for_followers) = (0, 0);
        });
        let mut world = World::of(group.await, sabotage).await;
        world.set_policy(false).await;
        world.group.settle().await;
        let writers = Writers::new(world.group.rng.fork());
        writers.journal.lock().upgraded = (level >= LEVEL_WRITERS).then_some(0);
        Self { world, writers, ahead_ms: 0, cases: Vec::new() }
    }

    /// Plays every trouble in a drawn order, and gives the cases that have occurred.
    pub async fn play(mut self) -> Vec<Case> {
        use Trouble::*;
        let mut troubles =
            vec![Crash, PowerCut, CutOff, Hang, CatchUp, Replacement, Flood, Jump, Jump, Outage];
        for end in (1..troubles.len()).rev() {
            troubles.swap(end, self.world.any(end + 1));
        }
        troubles.insert(self.world.any(3), Upgrade);
        troubles.insert(4 + self.world.any(7), Restore);
        for trouble in troubles {
            self.work(15).await;
            self.suffer(trouble).await;
            self.world.group.heal();
            self.world.group.tend().await;
            self.work(25).await;
            self.check().await;
        }
        self.cases.extend(self.writers.journal.lock().cases());
        self.check_that_all_rows_end().await;
        self.world.group.settle().await;
        self.check_members_agree();
        self.cases
    }

    fn any_ms(&self, below: u64) -> Duration {
        Duration::from_millis(self.world.group.rng.below(below))
    }

    /// Sends beside events that retention removes, and leaves a few attempts in flight.
    async fn work(&mut self, steps: usize) {
        for _ in 0..steps {
            self.writers.step(&self.world.group);
            match self.world.any(24) {
                0 | 1 => self.world.append("log-a").await,
                2 => self.world.append("audit").await,
                3 if self.world.any(4) == 0 => self.world.erase().await,
                // The next request may share the entry.
                ..12 => {}
                _ => sleep(self.any_ms(300)).await,
            }
        }
        (0..4).for_each(|_| self.writers.step(&self.world.group));
        sleep(self.any_ms(5)).await;
    }

    async fn suffer(&mut self, trouble: Trouble) {
        let leader = self.world.group.leader().unwrap_or(0);
        let victim = [leader, self.world.any(3)][self.world.any(2)];
        match trouble {
            Trouble::Upgrade => self.upgrade().await,
            Trouble::Crash => {
                self.world.group.kill(victim).await;
                self.work(10).await;
            }
            Trouble::PowerCut => {
                self.world.group.power_cut(victim).await;
                self.work(10).await;
            }
            Trouble::CutOff => {
                self.world.group.cut_off(victim);
                self.work(25).await;
            }
            Trouble::Hang => {
                let group = &self.world.group;
                group.network.pause(group.machines[victim].id, self.any_ms(WINDOW_MS * 3 / 2));
                self.work(40).await;
            }
            Trouble::CatchUp => self.catch_up(victim).await,
            Trouble::Replacement => {
                // The first machine is the pattern for new ones.
                let lost = 1 + self.world.any(2);
                self.world.group.replace_member(lost).await;
            }
            Trouble::Flood => {
                let begin = self.writers.journal.lock().now();
                self.writers.journal.lock().floods.push(begin..u64::MAX);
                self.flood(None).await;
                self.work(30).await;
                self.check().await;
                let journal = &mut *self.writers.journal.lock();
                journal.floods.last_mut().unwrap().end = journal.now();
            }
            Trouble::Jump => {
                self.mark_time().await;
                self.work(0).await;
                // After the last of these, kept rows end one by one.
                self.jump(
                    [2 * WINDOW_MS, 3_600_000, KEPT_MS / 2, KEPT_MS - 2 * WINDOW_MS][self.world.any(4)],
                );
            }
            Trouble::Outage => {
                self.mark_time().await;
                self.work(0).await;
                self.outage([2 * WINDOW_MS, KEPT_MS / 2, KEPT_MS + WINDOW_MS][self.world.any(3)]).await;
            }
            Trouble::Restore => self.restore().await,
        }
    }

    /// Restarts one member after the other with this release, and writes until the level has risen.
    async fn upgrade(&mut self) {
        for at in 0..3 {
            self.world.group.stop(at).await.unwrap();
            self.world.group.machines[at].feature_level = FEATURE_LEVEL;
            self.work(5).await;
            if self.world.group.machines.iter().all(|machine| machine.feature_level == FEATURE_LEVEL) {
                let journal = &mut *self.writers.journal.lock();
                journal.upgraded = journal.upgraded.or(Some(journal.now()));
            }
            self.world.group.tend().await;
            self.work(5).await;
        }
    }

    /// A member misses more than the log and the window hold, and may lose its power again while it fetches segments.
    async fn catch_up(&mut self, at: usize) {
        let end = self.world.group[at].info().positions().proposed;
        self.world.group.power_cut(at).await;
        self.work(150).await;
        // The member fetches the segments inside its start, so only the others' logs show that it needs them.
        let lacks_entries =
            |node: &Node| node.info().positions().proposed > end + 1 + node.info().wal().1.entries;
        self.cases.extend(self.world.group.running().all(lacks_entries).then_some(Case::CatchUpBySegments));
        if self.world.any(2) == 0 {
            let started = timeout(self.any_ms(1_500), self.world.group.boot(at)).await;
            self.world.group.nodes[at] = started.ok().flatten().map(Result::unwrap);
            self.world.group.power_cut(at).await;
        }
        self.world.group.tend_until_settled().await;
    }

    fn jump(&mut self, ms: u64) {
        self.ahead_ms += ms;
        self.world.group.machines.iter().for_each(|machine| machine.clock.set_ahead_ms(self.ahead_ms as i64));
    }

    async fn cut_all_power(&mut self) {
        self.world.group.machines.iter().for_each(|machine| machine.power_off());
        for at in 0..3 {
            self.world.group.power_cut(at).await;
        }
    }

    async fn outage(&mut self, ms: u64) {
        self.cut_all_power().await;
        self.jump(ms);
        self.world.group.tend_until_settled().await;
    }

    /// Loses the cluster, with whatever its archive lacks. New members join the restored one.
    async fn restore(&mut self) {
        if self.world.any(2) == 0 {
            self.world.group.disks.iter().for_each(|disks| disks.route.is_cut.store(true, Relaxed));
            self.work(30).await;
        }
        self.cut_all_power().await;
        self.writers.wait().await;
        let size = self.world.group.restore().await;
        self.world.events.retain(|seq, _| *seq < size);
        self.cases.extend(self.writers.journal.lock().restore(size).then_some(Case::LossByRestore));
        for _ in 0..2 {
            self.world.group.tend_until_settled().await;
            self.work(15).await;
            self.world.group.add_member().await;
        }
        self.world.group.make_all_voters().await;
    }

    /// Sends requests of new writers until the table refuses one, and gives how many writers it holds then.
    async fn flood(&mut self, owner: Option<Owner>) -> u64 {
        let first = self.writers.journal.lock().now() as usize * 1_000_000;
        for round in 0.. {
            assert!(round < 100, "the table does not fill");
            self.world.group.tend_until_settled().await;
            let ingest = self.world.group[self.world.group.leader().unwrap()].ingest();
            let send = async |writer: usize| {
                let mut draft = Draft::without_records()?;
                draft.set_idempotency_key(key(first + 100 * round + writer, 1, false));
                draft.set_owner(owner);
                ingest.permit(0)?.submit(draft).await
            };
            let mut errors = join_all((0..100).map(send)).await.into_iter().filter_map(Result::err);
            if errors.any(|error| error.code() == Code::IdempotencyFull) {
                break;
            }
        }
        self.world.group.running().map(|node| node.info().sizes().writers).max().unwrap()
    }

    /// Writes a record, which tells the ledger's time.
    async fn mark_time(&mut self) {
        for attempt in 0.. {
            assert!(attempt < 100, "no write is taken");
            self.world.group.tend_until_settled().await;
            let (begin, mut draft) = (self.writers.journal.lock().now(), Draft::new());
            draft.put(b"time", b"").unwrap();
            let ingest = self.world.group[self.world.group.leader().unwrap()].ingest();
            if let Ok(written) = async { ingest.permit(0)?.submit(draft).await }.await {
                let journal = &mut *self.writers.journal.lock();
                let end = journal.now();
                journal.written.insert(written.first_seq, begin..end);
                return;
            }
        }
    }

    /// Waits until every attempt is decided, and compares the members with each other and with the model.
    async fn check(&mut self) {
        self.world.group.tend_until_settled().await;
        self.writers.wait().await;
        // A member may still forward what it has given up on.
        self.world.group.tend_until_settled().await;
        sleep(Duration::from_secs(1)).await;
        self.world.group.tend_until_settled().await;
        self.writers.journal.lock().end_all();
        self.mark_time().await;
        self.world.group.tend_until_settled().await;
        self.check_members_agree();
        let node = &self.world.group[self.world.any(3)];
        Journal::read(&self.writers.journal, node).await;
        self.writers.journal.lock().check();
        self.cases.extend(cases_of_segments(node));
    }

    fn check_members_agree(&self) {
        let first = &self.world.group[0];
        for node in self.world.group.running() {
            let [one, other] = [first, node].map(|node| (node.info().applied(), node.info().tables_digest()));
            assert!(
                one == other,
                "a member's {DIVERGED}: {:?}",
                [first, node].map(|node| node.info().sizes())
            );
            for (one, other) in first.proofs().segments().iter().zip(node.proofs().segments().iter()) {
                assert!(
                    one.summary().digest == other.summary().digest,
                    "a member's {DIVERGED} in {}",
                    one.summary().id()
                );
            }
        }
    }

    /// After seven days, the whole table and the whole share of an owner are free again.
    async fn check_that_all_rows_end(&mut self) {
        self.outage(KEPT_MS + WINDOW_MS).await;
        let (owner, rows) = [(None, ROWS_MAX), (Some(Owner::named("one")), ROWS_MAX / 2)][self.world.any(2)];
        assert_eq!(self.flood(owner).await, rows);
        self.mark_time().await;
    }
}

fn cases_of_segments(node: &Node) -> impl Iterator<Item = Case> + use<> {
    let segments = node.proofs().segments();
    let dropped = || segments.iter().filter(|it| it.flags().has_dropped_idempotency);
    let boundary = Boundary::decode(&segments.last().unwrap().open().unwrap().summary().boundary).unwrap();
    let cases = [
        (Case::StubWithoutRows, dropped().any(|it| it.stub().is_some())),
        (Case::EditionWithoutRows, dropped().any(|it| it.stub().is_none())),
        (Case::Conversion, node.info().conversion.totals().written_bytes() > 0),
        (
            Case::RowsBeforeWindow,
            boundary.writers.since_ms.is_some_and(|it| it + WINDOW_MS < boundary.last_time_ms),
        ),
    ];
    cases.into_iter().filter_map(|(case, holds)| holds.then_some(case))
}
