//! Consensus: openraft over our log.
//!
//! ```text
//! propose ─► openraft core ─► log_store ─► wal          durable
//!                 │ commit
//!                 └─► state_machine ─► Replica::apply ─► OnAnswer   the proposer hears
//! ```
//!
//! Takes opaque proposals and gives outcomes, positions and read barriers. This module does not own what a proposal
//! means (`pipeline::apply` behind [`Replica`]) nor admission (`pipeline::ingest`).
//!
//! openraft's own snapshot, purge and lag limits count entries, and one of our entries is anything from
//! a byte to a hundred megabytes: they are switched off, and bounds in bytes are ours.

mod alone;
mod answers;
mod appends;
mod catch_up;
#[doc(hidden)]
pub mod clocks;
mod codec;
mod commit_news;
mod error_text;
mod follower_acks;
mod gone;
mod heartbeat;
mod joint;
mod lag;
mod lease;
mod log_events;
pub mod log_store;
mod members;
mod network;
mod outages;
mod purge;
mod read_index;
mod replay;
mod reseed;
mod responder;
mod roles;
mod room;
mod round_trips;
mod rpc;
mod stall;
pub mod state_machine;
mod status;
mod successor;
mod tie_break;
mod types;
mod unheard;
mod window;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use ::types::{
    LogIndex, NodeId,
    error::{Code, Error, Result},
};
pub use base::options::Consistency;
use base::{
    config,
    env::{Env, Network},
    planted::is_planted,
    runtime::Tasks,
};
use openraft::{
    Config, Raft, SnapshotPolicy,
    async_runtime::watch::WatchReceiver,
    errors::ClientWriteError,
    raft::{ClientWriteResult, ReadPolicy, linearizable_read::Linearizer},
};
use openraft_rt::deterministic_rng::DeterministicRng;
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use store::{state::outcome::Outcome, wal::Wal};
use tokio::{sync::watch, time::Instant};

#[doc(hidden)]
pub use base::planted::Sabotage;

pub use self::{
    alone::Alone,
    catch_up::{Ahead, TooFarAhead},
    clocks::Clocks,
    gone::replace_who_is_gone,
    joint::finish_changes,
    members::{Change, HEIR_BEHIND_MAX, Member, Settled, members_in},
    replay::check_continues,
    reseed::reseed,
    round_trips::{NEAR, RoundTrips},
    stall::Stall,
    state_machine::{Boundaries, Boundary, Replica},
    status::Positions,
    types::{Proposal, TypeConfig},
    window::{Flight, Window},
};
use self::{
    answers::Gates,
    catch_up::{Behind, Offer},
    follower_acks::FollowerAcks,
    heartbeat::send_heartbeats,
    lag::{CommitTimes, sample_commits},
    lease::Lease,
    log_store::{EntryBytes, LogStore},
    network::Peers,
    purge::{Keep, purge_what_is_sealed},
    read_index::ReadIndex,
    replay::replay,
    responder::OnAnswer,
    state_machine::StateMachine,
    status::{member, term_and_voters},
    successor::Succession,
    tie_break::TieBreak,
    types::{Entry, LogId, Payload, Vote},
    unheard::Unheard,
};

/// Why a proposal has no outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The entry provably never entered the log: this member does not lead. It may be proposed again.
    NotLeader {
        /// Who does, if known.
        leader: Option<NodeId>,
    },
    /// The entry may be in the log, now or later.
    Unknown(String),
}

/// One member of the group. Cheap to clone.
#[derive(Clone)]
pub struct Consensus {
    raft: Raft<TypeConfig, StateMachine>,
    me: NodeId,
    sole_voter: Arc<AtomicBool>,
    reads: ReadIndex,
    acks: Arc<FollowerAcks>,
    removed: watch::Receiver<BTreeSet<NodeId>>,
    patience: Duration,
    /// The lease that this member grants, and the longest that it reads under.
    lease: Arc<Lease>,
    /// A leader that no quorum has answered for so long is on its own; before that no other is elected.
    silence_max: Duration,
    election_timeout_ms: u64,
    too_far_ahead: TooFarAhead,
    /// See [`Replica::needs_segments`]. Such a member keeps its log and votes, but neither applies nor leads.
    needs_segments: bool,
    clocks: Arc<Clocks>,
    round_trips: Arc<RoundTrips>,
    commit_times: Arc<CommitTimes>,
    entry_bytes: Arc<EntryBytes>,
    role_changes: roles::RoleChanges,
    leader_changes: Arc<AtomicU64>,
    last_outage: Arc<Mutex<Option<Instant>>>,
    absence: Arc<Mutex<outages::Absence>>,
    stall: watch::Sender<Option<Stall>>,
    is_replication_stalled: Arc<AtomicBool>,
    succession: Arc<Succession>,
    retired: watch::Sender<Option<LogIndex>>,
    network: Arc<dyn Network>,
    tasks: Tasks,
    sabotage: Sabotage,
}

impl fmt::Debug for Consensus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {}", self.me)
    }
}

impl Consensus {
    /// Replays what the log knows to be committed, then takes part.
    ///
    /// A member without a log founds the group of `founders`, unless that is empty: then it waits to hear
    /// from a leader.
    ///
    /// # Errors
    /// A log that cannot be read or applied, and a consensus configuration that openraft refuses.
    pub async fn start(
        env: &Env,
        config: &config::Config,
        founders: BTreeMap<NodeId, Member>,
        wal: Wal,
        replica: Arc<dyn Replica>,
        boundaries: Boundaries,
        sabotage: Sabotage,
    ) -> Result<Self> {
        let clocks = Arc::new(Clocks::new(env.clock.clone(), config.limits.clock_skew_max_ms));
        let lease = Arc::new(Lease::open(env.io.clone(), config, wal.state().last.is_some(), sabotage)?);
        let (me, keep, config) = (config.node.id, Keep::from(&config.wal), &config.consensus);
        let mut log = LogStore::new(wal.clone(), me, sabotage).with_timeline(replica.timeline());
        let offer = Offer::new(boundaries.clone(), wal.clone());
        let mut state_machine = StateMachine::from_boundary(replica.clone(), boundaries.clone(), offer)?;
        // A lone voter has nobody to fetch from: apply stops it if an entry needs what is missing.
        let lacks_outcomes = replica.needs_segments() && !state_machine.membership().voter_ids().eq([me]);
        let needs_segments = lacks_outcomes || replica.is_before_epoch();
        if needs_segments {
            log = log.without_replay();
        } else {
            replay(&wal, &log, &mut state_machine, sabotage)?;
        }
        log.note_voters(state_machine.membership().voter_ids());
        let removed = state_machine.removed();

        let patience = config.leader_patience;
        let timeout = config.election_timeout_ms;
        // openraft waits for a lease, which is its longest timeout, and then for a timeout: from twice to two and a half
        // times the configured one.
        let (timeout_min, silence_max, lease_end) = (timeout * 3 / 4, lease.legacy_length, lease.end());
        let heartbeat_every = Duration::from_millis(config.heartbeat_interval_ms.max(1));
        let config = Config {
            cluster_name: "scribe".into(),
            election_timeout_min: timeout_min,
            election_timeout_max: lease.length.as_millis() as u64,
            // Only the timeout of a heartbeat (see `heartbeat`), which openraft wants below its shortest election timeout.
            heartbeat_interval: timeout * 2 / 3,
            enable_heartbeat: false,
            install_snapshot_timeout: timeout * 2,
            max_payload_entries: config.max_payload_entries,
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            replication_lag_threshold: u64::MAX,
            enable_pre_vote: Some(true),
            // A former leader would stand for election at its start, whatever lease it may have granted since.
            enable_leader_restore: Some(false),
            // Not before the lease that it may have granted is over, see below.
            enable_elect: lease_end.is_none() && !needs_segments,
            // Our guarantees rest on these, whatever openraft's defaults become.
            enable_tick: true,
            allow_log_reversion: Some(false),
            enable_relaxed_read: Some(false),
            enable_unbounded_state_machine_buffer: Some(false),
            quorum_loss_probe_interval: None,
            api_batch_linger_ms: Some(0),
            purge_batch_size: 1,
            ..Config::default()
        };
        let config = Arc::new(config.validate().map_err(|e| Error::new(Code::InvalidConfig, e.to_string()))?);
        let (sole_voter, entry_bytes) = (log.sole_voter(), log.entry_bytes());
        let stopped = |e: &dyn fmt::Display| Error::new(Code::Internal, format!("consensus stopped: {e}"));
        let metrics = Arc::<OnceLock<_>>::default();
        let acks = Arc::new(FollowerAcks::new(me));
        let (ties, stall) = (Arc::new(TieBreak::new(me)), watch::Sender::new(None));
        let round_trips = Arc::<RoundTrips>::default();
        let peers = Peers {
            round_trips: round_trips.clone(),
            ties: ties.clone(),
            network: env.network.clone(),
            me,
            metrics: metrics.clone(),
            acks: acks.clone(),
            unheard: Arc::new(Unheard::new(me, silence_max * 2, lease.length * 2)),
            sabotage,
        };
        let start = Raft::new(me, config, peers, log, state_machine);
        let raft = DeterministicRng::<TokioRuntime>::scope(env.rng.next_u64(), start)
            .await
            .map_err(|e| stopped(&e))?;
        // Set once, here.
        let _ = metrics.set(raft.metrics());
        let (behind, too_far_ahead) = Behind::new(wal.clone());
        let newest = boundaries.borrow().as_ref().map(|newest| newest.log);
        if let Some(newest) = newest.filter(|_| lacks_outcomes) {
            env.tasks
                .let_run("ask-for-segments", behind.clone().ask_for_segments(raft.metrics(), me, newest));
        }
        let reads = ReadIndex::new(raft.clone(), env, acks.clone(), patience, sabotage);
        let succession = Arc::<Succession>::default();
        let gates = Gates {
            lease: lease.clone(),
            ties,
            stall: stall.subscribe(),
            succession: succession.clone(),
            needs_segments,
        };
        answers::serve(env.network.clone(), &raft, &reads, behind, replica, acks.clone(), gates);
        let role_changes = roles::watch(&raft, &env.tasks);
        env.tasks.let_run(
            "heartbeat",
            send_heartbeats(raft.clone(), acks.clone(), role_changes.clone(), heartbeat_every),
        );
        env.tasks.let_run("store-lease", roles::until_stopped(role_changes.clone(), lease.clone().store()));
        let commit_times = Arc::<CommitTimes>::default();
        env.tasks.let_run("lag", sample_commits(raft.metrics(), commit_times.clone()));
        if let Some(end) = lease_end.filter(|_| !needs_segments) {
            env.tasks.let_run("stand-for-election", stand_for_election_from(raft.clone(), end));
        }
        if raft.is_initialized().await.map_err(|e| stopped(&e))? {
            // Nobody else can win, so there is no reason to wait for a timeout.
            if sole_voter.load(Ordering::Acquire) && !needs_segments {
                raft.trigger().elect(false).await.map_err(|e| stopped(&e))?;
            }
        } else if !founders.is_empty() {
            raft.initialize(founders).await.map_err(|e| stopped(&e))?;
        }
        let retired = watch::Sender::new(None);
        env.tasks
            .let_run("purge", purge_what_is_sealed(raft.clone(), wal, boundaries, retired.subscribe(), keep));
        let consensus = Self {
            raft,
            me,
            sole_voter,
            reads,
            acks,
            removed,
            patience,
            too_far_ahead,
            needs_segments,
            clocks,
            round_trips,
            commit_times,
            entry_bytes,
            role_changes,
            leader_changes: Arc::default(),
            last_outage: Arc::default(),
            absence: Arc::default(),
            stall,
            is_replication_stalled: Arc::default(),
            succession,
            retired,
            network: env.network.clone(),
            tasks: env.tasks.clone(),
            lease,
            silence_max,
            election_timeout_ms: timeout,
            sabotage,
        };
        env.tasks.let_run("outages", outages::watch(consensus.clone()));
        Ok(consensus)
    }

    /// Has the log up to an entry purged as soon as that is sealed, whatever `wal.keep_bytes` says.
    #[doc(hidden)]
    pub fn purge_early(&self, up_to: Option<LogIndex>) {
        self.retired.send_if_modified(|known| std::mem::replace(known, up_to) != up_to);
    }

    /// Waits until everything that was committed before the start is applied here.
    ///
    /// # Errors
    /// When consensus has stopped.
    pub async fn recovered(&self) -> Result<()> {
        if self.raft.wait_for_recovery(None).await.is_ok() {
            return Ok(());
        }
        let why = self.stopped().await.unwrap_or_else(|| "shutdown was requested".into());
        Err(Error::new(Code::Internal, format!("consensus stopped: {why}")))
    }

    /// Proposes an entry; `answer` is called once, on the task that completes it.
    pub async fn propose(
        &self,
        proposal: Proposal,
        answer: impl FnOnce(std::result::Result<Outcome, Refusal>) + Send + 'static,
    ) {
        let responder = OnAnswer::new(|result: Option<ClientWriteResult<TypeConfig>>| {
            answer(match result {
                Some(Ok(response)) => Ok(response.data),
                Some(Err(ClientWriteError::ForwardToLeader(leader))) => {
                    Err(Refusal::NotLeader { leader: leader.leader_id })
                }
                Some(Err(other)) => Err(Refusal::Unknown(error_text::of_write(&other))),
                None => {
                    Err(Refusal::Unknown("consensus stopped while the entry was being replicated".into()))
                }
            });
        });
        // An error means that the core has stopped; the responder was dropped with the message and has
        // answered already.
        let _ = self.raft.client_write_ff(proposal, Some(responder)).await;
    }

    /// Proposes an entry and waits until it is applied here.
    ///
    /// # Errors
    /// Why the entry was refused, or that its fate is unknown.
    pub async fn commit(&self, entry: impl Into<Proposal>) -> std::result::Result<Outcome, Refusal> {
        let (answer, outcome) = tokio::sync::oneshot::channel();
        self.propose(entry.into(), move |result| drop(answer.send(result))).await;
        outcome.await.unwrap_or_else(|_| Err(Refusal::Unknown("consensus dropped the entry".into())))
    }

    /// Whether this member alone decides, so that what it has applied is all that was ever answered.
    fn decides_alone(&self) -> bool {
        self.sole_voter.load(Ordering::Acquire) && self.raft.is_leader()
    }

    /// Waits until a read of this consistency may be answered from what this member has applied.
    ///
    /// # Errors
    /// [`Code::NoQuorum`] when leadership cannot be confirmed, [`Code::Unavailable`] when storage is stalled.
    pub async fn read_barrier(&self, consistency: Consistency) -> Result<()> {
        if consistency == Consistency::Stale || self.decides_alone() {
            return Ok(());
        }
        // Boxed, so that reads which ask nobody do not carry this future.
        Box::pin(async {
            tokio::select! {
                biased;
                // openraft answers nothing while it waits for the disk.
                stall = self.stalled() => Err(stall.into()),
                confirmed = self.confirm_read(consistency) => confirmed,
            }
        })
        .await
    }

    async fn confirm_read(&self, consistency: Consistency) -> Result<()> {
        let unconfirmed = |why: &dyn fmt::Display| {
            Error::new(Code::NoQuorum, format!("the read cannot be confirmed: {why}"))
                .retry_after(Duration::from_millis(200))
        };
        let index = match consistency {
            _ if is_planted(self.sabotage.read_anywhere) && !self.raft.is_leader() => return Ok(()),
            Consistency::Lease if is_planted(self.sabotage.skip_lease) && self.raft.is_leader() => {
                return Ok(());
            }
            Consistency::Lease if self.raft.is_leader() => {
                let (term, configs) = term_and_voters(&self.raft);
                let has_lease =
                    || is_planted(self.sabotage.assume_own_lease) || self.acks.has_lease(term, &configs);
                // openraft checks this member's own lease, during which it votes for nobody either.
                match self.raft.get_read_log_id(ReadPolicy::LeaseRead).await {
                    Ok((index, _)) if has_lease() => *index.log_id(),
                    // The lease has run out, or never began: a round of heartbeats says the same.
                    _ => self.reads.get().await.map_err(|why| unconfirmed(&why))?,
                }
            }
            _ => self.reads.get().await.map_err(|why| unconfirmed(&why))?,
        };
        if is_planted(self.sabotage.skip_apply_wait) {
            return Ok(());
        }
        self.wait_applied(index).await.map_err(|why| unconfirmed(&why))
    }

    /// Waits until an entry is applied here, or says why that takes too long.
    async fn wait_applied(&self, index: LogId) -> std::result::Result<(), String> {
        let applied = self.raft.metrics().borrow_watched().last_applied;
        if applied >= Some(index) {
            return Ok(());
        }
        let barrier = Linearizer::new(self.me, index, Some(index), applied);
        match barrier.try_await_ready(&self.raft, Some(self.patience)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => {
                Err(format!("entry {} is not applied here yet: this member is behind", index.index))
            }
            Err(_) => Err(error_text::STOPPED.into()),
        }
    }

    /// The leader whose log begins behind this member's end, each time it says so.
    #[must_use]
    pub fn too_far_ahead(&self) -> TooFarAhead {
        self.too_far_ahead.clone()
    }

    /// The members' clocks, and the time to go by.
    #[must_use]
    pub const fn clocks(&self) -> &Arc<Clocks> {
        &self.clocks
    }

    /// How far away the other members are.
    #[must_use]
    pub const fn round_trips(&self) -> &Arc<RoundTrips> {
        &self.round_trips
    }

    /// Bytes of the proposals that this member's log has taken since the start: as they are unpacked, and as they are stored.
    #[must_use]
    pub fn entry_bytes(&self) -> (u64, u64) {
        (self.entry_bytes.plain.load(Ordering::Relaxed), self.entry_bytes.stored.load(Ordering::Relaxed))
    }

    /// What was planted here.
    #[doc(hidden)]
    #[must_use]
    pub fn sabotage(&self) -> Sabotage {
        self.sabotage
    }

    /// The member that this is.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.me
    }

    /// Waits until consensus has stopped and says why; `None` after [`Consensus::stop`].
    pub async fn stopped(&self) -> Option<String> {
        // openraft's channel ends with the core, but would wake this task at every entry. Ours also ends with the runtime.
        let (mut changes, mut metrics) = (self.role_changes.clone(), self.raft.server_metrics());
        while changes.changed().await.is_ok() {}
        while metrics.changed().await.is_ok() {}
        match &self.raft.metrics().borrow_watched().running_state {
            Err(openraft::errors::Fatal::Stopped) => None,
            Err(fatal) => Some(error_text::of_fatal(fatal)),
            // openraft says why it stops, unless a panic has kept it from that.
            Ok(()) => Some(self.tasks.note("consensus", &"see the node's log for details").to_string()),
        }
    }

    /// Stops taking part; entries on their way are answered as unknown.
    pub async fn stop(&self) {
        answers::stop(&*self.network);
        // The only error is a panic of the core, which `stopped` reports.
        let _ = self.raft.shutdown().await;
    }
}

/// A member that was just started votes for nobody, itself included, while a leader may still read under the lease that
/// it granted before: its own vote and that of one who was cut off would elect another. openraft waits out only the lease that
/// is configured now.
async fn stand_for_election_from(raft: Raft<TypeConfig, StateMachine>, lease_end: Instant) {
    tokio::time::sleep_until(lease_end).await;
    raft.runtime_config().elect(true);
}
