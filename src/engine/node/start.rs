//! How a node starts. The order matters:
//!
//! ```text
//! lock_and_identify   nothing is read while another process may write, or in another node's directory
//! check_files         log and segments are only read, so that a refusal leaves the disk as it was
//! open_storage        prove, seal and index run before the replay, which closes segments as it did the first time
//! join_consensus      the log is replayed, and Raft runs
//! serve_members       before any waiting: the leader asks how this member is, and may send it to fetch segments
//! wait_for_log        until all that was committed is applied, or nobody leads; fetched segments begin the start again
//! agree_on_settings   the first entry of a new ledger, before any client's
//! assemble            the pipeline takes writes, and the long-lived tasks run
//! ```

mod assemble;

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, OnceLock, Weak, atomic::AtomicU64},
    time::Duration,
};

use base::{
    config::{Config, S3Config},
    data_dir::{identity::finish_adoption, signing_key},
    env::Env,
    planted::{Sabotage, is_planted},
    runtime::Task,
    trace::Timeline,
};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proof::key::Signer;
use replication::{
    cluster::{
        answer::{self, VitalsSource},
        archives::Archives,
        cosigner::Cosigner,
        leases::LeaseKeeper,
        level::await_raise_if_alone,
        vitals::{PeerVitals, keep_asking},
    },
    pipeline::{
        Gauges,
        apply::Apply,
        background::{Background, BackgroundDeps},
        replicate::packing::OwnEntries,
    },
    raft::{Consensus, Consistency, Member},
    transfer::{
        catch_up::CatchUp,
        fetch::{FetchOptions, Fetcher, Progress as FetchProgress, Tiering},
        from_archive::FromArchive,
        log_reset::LogReset,
        repair::Repairs,
        sources::members_and_archive,
    },
};
use store::{
    archive::{Epoch, Store, damaged::DamagedObjects},
    sealed::cold::fetch::RemoteBlocks,
    state::{
        State,
        batch::packed::tail_weight,
        settings::{FEATURE_LEVEL, Settings},
    },
    tree::{HighWater, HighWaterMark, Tree},
    wal::{Driver, Reserve, Wal, WalOptions},
};
use tokio::{sync::watch, time::Instant};
use types::error::{Code, Error, Result};

use super::{
    Bootstrap, Identity, Node, NodeInfo, StartNote,
    claim::lock_and_identify,
    consistency::{self, CheckedFiles, check_files},
    epoch_link::{self, EpochLink},
    info::vitals::vitals,
    options::{origin_of, state_options, wanted_settings},
    sizes,
    watched_disk::WatchedDisk,
};
use crate::{
    archiver::{Archiver, ArchiverDeps, OpenedStore, cold_store, open_progress, open_store, room::Room},
    witness::Witnesses,
};

/// Between two tries to agree on the first settings.
const SETTINGS_RETRY: Duration = Duration::from_millis(10);

/// How a node is started, beside its configuration. [`WalOptions`] alone convert into the usual way.
#[derive(Clone, Debug)]
pub struct StartOptions {
    /// The log's settings, and who drives its writer: a thread, or a task in a simulation.
    pub wal: WalOptions,
    /// Where the start reports what it waits for.
    pub note: StartNote,
    /// The newest feature level that the node understands. Tests lower it to play an older build, or to make old data.
    pub feature_level: u32,
    /// `[storage.s3]` as reloads change it; none where there are no reloads.
    pub bucket: Option<watch::Receiver<S3Config>>,
    /// The whole configuration as reloads change it; none where there are no reloads.
    pub reloads: Option<watch::Receiver<Arc<Config>>>,
    /// The processors that the write path counts on. A simulation does not ask the host, so that a seed replays anywhere.
    pub processors: usize,
    /// False for a member that only its own program can reach.
    pub serves_clients: bool,
    /// Planted bugs.
    #[doc(hidden)]
    pub sabotage: Sabotage,
    /// A simulated bucket, in the place of the configured archive.
    #[doc(hidden)]
    pub store: Option<Arc<dyn Store>>,
}

impl From<WalOptions> for StartOptions {
    fn from(wal: WalOptions) -> Self {
        Self {
            processors: if wal.driver == Driver::Thread { base::threads::processors() } else { 2 },
            wal,
            bucket: None,
            reloads: None,
            note: StartNote::default(),
            feature_level: FEATURE_LEVEL,
            serves_clients: true,
            sabotage: Sabotage::default(),
            store: None,
        }
    }
}

impl Node {
    /// Opens the data directory, recovers, and joins consensus. Returns when the node is ready to serve.
    ///
    /// A member that is too far behind for the leader's log fetches segments first.
    ///
    /// # Errors
    /// A directory that is in use, belongs to another node or is damaged; a disk that fails, or is full; a ledger of a newer
    /// feature level.
    pub async fn start(
        env: Env,
        config: &Config,
        bootstrap: Bootstrap,
        options: impl Into<StartOptions>,
    ) -> Result<Self> {
        Self::start_boxed(env, config, bootstrap, options.into()).await
    }

    /// An `async fn` is compiled again in each crate that awaits it, with all that it awaits. A boxed future is not.
    fn start_boxed(
        env: Env,
        config: &Config,
        bootstrap: Bootstrap,
        options: StartOptions,
    ) -> BoxFuture<'_, Result<Self>> {
        Box::pin(Self::start_with(env, config, bootstrap, options))
    }

    async fn start_with(
        env: Env,
        config: &Config,
        bootstrap: Bootstrap,
        options: StartOptions,
    ) -> Result<Self> {
        let (began, mut is_retry) = (Instant::now(), false);
        loop {
            match attempt(&env, config, &bootstrap, &options, began).await {
                Ok(Some(node)) => return Ok(node),
                Ok(None) => {}
                Err(error) if error.code() == Code::DiskFull => {
                    if !Room::new(env.io.clone(), config).release_reserve()
                        || mem::replace(&mut is_retry, true)
                    {
                        return Err(consistency::no_room_to_start(&*env.io, config, &error));
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Goes through the steps once. No node means that segments were fetched, which the next attempt opens.
async fn attempt(
    env: &Env,
    config: &Config,
    bootstrap: &Bootstrap,
    options: &StartOptions,
    began: Instant,
) -> Result<Option<Node>> {
    let witnesses = Arc::new(Witnesses::new(config.ledger.witnesses()?)?);
    options.note.set("recovering the write-ahead log");
    let (lock, identity) = lock_and_identify(env, config, bootstrap)?;
    let store = options.store.clone().map(Ok).or_else(|| open_store(env, config, &identity));
    if let (Some(Ok(store)), Some(bucket)) = (&store, &options.bucket) {
        store.follow_credentials(bucket.clone());
    }
    // Only log, segments and high-water mark are watched: a hanging archive or search filter stops no write.
    let disk = WatchedDisk::new(env.io.clone(), &config.node.data_dir);
    let watched = Env { io: Arc::new(disk.clone()), ..env.clone() };
    let start = Start { env, config, bootstrap, options, began, identity, store, witnesses, disk };
    let wal = WalOptions { tail_weight, ..options.wal.clone() };
    let files = check_files(&watched, config, &start.identity, start.archive(), wal).await?;
    base::debug!("starting: loaded the segments and the log; nothing is missing");
    let storage = start.open_storage(files)?;
    let consensus = start.join_consensus(&storage).await?;
    // From here on the node goes by the time of the majority, should its own clock be far off.
    let env = &Env { clock: consensus.clocks().clone(), ..env.clone() };
    let start = Start { env, ..start };
    let mut joined = start.serve_members(&storage, consensus);
    let mut archiver = start.open_archiver(&storage, &joined)?;
    joined.tasks.extend(archiver.start_early(&env.tasks));
    let is_recovered = match start.wait_for_log(&storage, &joined).await? {
        Waited::Recovered => true,
        Waited::NoLeader => false,
        Waited::FetchedSegments(why) => {
            unwind(storage, joined, archiver).await?;
            base::info!(why, "retrying startup");
            return Ok(None);
        }
    };
    start.finish_recovery(&storage, &mut joined, is_recovered)?;
    if config.node.adopt_embedded {
        finish_adoption(env, &config.node.data_dir, &start.identity)?;
    }
    start.agree_on_settings(&storage.state, &joined.consensus).await?;
    let node = start.assemble(lock, storage, joined, archiver).await?;
    await_raise_if_alone(&node.info.consensus, &node.info.state, options.feature_level).await;
    Ok(Some(node))
}

/// What every step needs.
struct Start<'a> {
    env: &'a Env,
    config: &'a Config,
    bootstrap: &'a Bootstrap,
    options: &'a StartOptions,
    began: Instant,
    identity: Identity,
    store: Option<OpenedStore>,
    witnesses: Arc<Witnesses>,
    disk: WatchedDisk,
}

/// The open files, and the stages behind the answer.
struct Storage {
    background: Background,
    signer: Option<Signer>,
    mark: HighWaterMark,
    high_water: Option<HighWater>,
    wal: Wal,
    state: Arc<State>,
    tree: Arc<Tree>,
    gauges: Gauges,
    own_entries: OwnEntries,
    link: EpochLink,
    /// Segments that `check_files` had to fetch again.
    repaired: u64,
}

/// A member that deals with other members, and not yet with clients.
struct Joined {
    tasks: Vec<Task>,
    archives: Archives,
    catch_up: CatchUp,
    fetching: FetchProgress,
    vitals: Arc<VitalsSource>,
    /// Set when the node serves; `vitals` reports from it.
    serving: Arc<OnceLock<NodeInfo>>,
    repairs: Repairs,
    damaged: DamagedObjects,
    remote_blocks: RemoteBlocks,
    cosigner: Option<Arc<Cosigner>>,
    leases: Arc<LeaseKeeper>,
    disputes: Arc<AtomicU64>,
    consensus: Consensus,
}

/// How the wait for the log has ended.
enum Waited {
    Recovered,
    NoLeader,
    FetchedSegments(String),
}

impl Start<'_> {
    fn archive(&self) -> Option<FromArchive> {
        let store = self.store.as_ref()?.as_ref().ok()?;
        Some(FromArchive::new(store.clone(), Epoch(self.identity.epoch())))
    }

    fn tiering(&self) -> Option<Tiering> {
        let tiering = &self.config.storage.tiering;
        (tiering.local_bytes_max > 0).then(|| Tiering {
            node: self.identity.node_id,
            local_bytes_max: tiering.local_bytes_max,
            age_min: Duration::from_secs(tiering.age_threshold_secs),
            clock: self.env.clock.clone(),
        })
    }

    fn log_reset(&self) -> LogReset {
        LogReset::new(self.env.io.clone(), &self.config.node.data_dir)
    }

    fn open_storage(&self, files: CheckedFiles) -> Result<Storage> {
        let Self { env, config, options, .. } = *self;
        let CheckedFiles { segments, repaired, log, high_water } = files;
        let data_dir = &config.node.data_dir;
        let sealed = Arc::new(segments.open()?);
        if Epoch(self.identity.epoch()) == Epoch::FIRST {
            sealed.segments().iter().try_for_each(|segment| segment.check_whole(sealed.dir()))?;
        }
        let tree = Arc::new(Tree::open(sealed.clone())?);
        let state = Arc::new(State::open(sealed, state_options(config, env))?);
        state.settings().map_or(Ok(()), |settings| settings.check_known(options.feature_level))?;
        if is_planted(options.sabotage.forget_answers) {
            state.forget_answers();
        }
        if is_planted(options.sabotage.ignore_dropped_answers) {
            state.ignore_dropped_answers();
        }
        if is_planted(options.sabotage.start_forgets_carried_writers) {
            state.forget_carried_writers();
        }
        state.delete_closed_writers(options.sabotage.closing_deletes_the_writer);
        state.forget_forwarded(options.sabotage.forget_forwarded);
        let wal = log.begin()?;
        let mark = HighWaterMark::new(Arc::new(self.disk.clone()), data_dir.clone(), wal.clone());
        let signer = match self.bootstrap {
            Bootstrap::Embedded => None,
            _ => Some(signing_key::open(env, data_dir, &origin_of(&config.ledger, &self.identity))?),
        };
        let mut gauges = Gauges::default();
        if config.tracing.is_on() {
            gauges.timeline = Timeline::new(env.clock.clone());
        }
        let deps = BackgroundDeps {
            state: state.clone(),
            tree: tree.clone(),
            signer: signer.clone(),
            data_dir,
            mark: mark.clone(),
            high_water,
            wal: wal.clone(),
            compression: config.storage.compression,
            key_proofs: config.ledger.key_proofs,
            processors: options.processors,
            driver: options.wal.driver,
            tasks: &env.tasks,
            sabotage: options.sabotage,
        };
        let background = Background::start(deps, &gauges)?;
        let link = match is_planted(options.sabotage.inherit_membership) {
            true => EpochLink::Reached,
            false => EpochLink::find(state.sealed(), &self.identity)?,
        };
        Ok(Storage {
            link,
            background,
            signer,
            mark,
            high_water,
            wal,
            state,
            tree,
            gauges,
            own_entries: OwnEntries::default(),
            repaired,
        })
    }

    async fn join_consensus(&self, storage: &Storage) -> Result<Consensus> {
        let Self { env, config, options, .. } = *self;
        let Storage { background, wal, state, gauges, .. } = storage;
        let apply = Apply::new(
            state.clone(),
            gauges.apply.clone(),
            background.notifier.clone(),
            options.feature_level,
            config.storage.unsealed_bytes_max,
            storage.own_entries.clone(),
        );
        let apply =
            apply.before_epoch(storage.link != EpochLink::Reached).with_processors(options.processors);
        let apply = Arc::new(apply.with_timeline(gauges.timeline.clone()));
        let founders = match self.bootstrap {
            // A node that has joined a cluster never bootstraps one, whatever it is told now.
            Bootstrap::Join { .. } => BTreeMap::new(),
            _ if self.identity.joined => BTreeMap::new(),
            Bootstrap::Group(members) => members.clone(),
            Bootstrap::Embedded => BTreeMap::from([(config.node.id, Member::default())]),
        };
        let boundaries = background.boundaries.clone();
        let newest = boundaries.borrow().as_ref().map(|newest| newest.log);
        let log_reset = self.log_reset();
        log_reset.finish(wal, state.sealed().dir(), newest).await?;
        storage.link.check_not_forked(wal, newest, &config.node.data_dir)?;
        let consensus =
            Consensus::start(env, config, founders, wal.clone(), apply, boundaries, options.sabotage).await?;
        log_reset.end()?;
        Ok(consensus)
    }

    fn serve_members(&self, storage: &Storage, consensus: Consensus) -> Joined {
        let Env { network, tasks, .. } = self.env;
        let (sealed, free_bytes_min) = (storage.state.sealed(), self.config.wal.disk_free_bytes_min);
        let disputes = Arc::<AtomicU64>::default();
        let cosigner = storage.signer.clone().map(|signer| {
            Arc::new(Cosigner {
                signer,
                tree: storage.tree.clone(),
                checkpoints: storage.background.checkpoint.subscribe(),
                state: storage.state.clone(),
                consensus: consensus.clone(),
                disputes: disputes.clone(),
                disputed: Mutex::default(),
            })
        });

        let sources = members_and_archive(consensus.clone(), network.clone(), self.archive());
        let remote_blocks =
            RemoteBlocks::within(self.config.memory_limit(), sealed.clone(), cold_store(self.store.as_ref()))
                .watched_by(tasks);
        let damaged = DamagedObjects::open(self.env.io.clone(), &self.config.node.data_dir);
        let repairs = Repairs::new(sealed.clone(), sources, free_bytes_min)
            .reporting_to(damaged.clone())
            .with_initial_count(storage.repaired)
            .with_remote_blocks(remote_blocks.clone())
            .watched_by(tasks);
        // A member that has fallen behind on a full disk has to catch up before it learns of the removals that free it.
        let may_use_reserve = self.config.ledger.retention && !sealed.segments().is_empty();
        let left_bytes =
            if may_use_reserve { Reserve::new(&self.config.wal).kept_bytes() } else { free_bytes_min };
        let options = FetchOptions {
            skip_verification: self.options.sabotage.skip_verification,
            bytes_per_sec: self.config.cluster.catch_up_bytes_per_sec,
            ..FetchOptions::new(left_bytes)
        };
        let fetcher = Fetcher::new(network.clone(), sealed.clone(), self.log_reset(), options)
            .with_archive(self.archive())
            .with_tiering(self.tiering())
            .reporting_to(damaged.clone());

        let (serving, fetching) = (Arc::<OnceLock<NodeInfo>>::default(), fetcher.progress());
        self.options.note.follow(fetching.clone());
        let (peers, storage_config) = (PeerVitals::default(), &self.config.storage);
        let archives = Archives {
            consensus: consensus.clone(),
            peers: peers.clone(),
            state: storage.state.clone(),
            own: open_progress(self.env, self.config, &self.identity, self.store.as_ref(), damaged.clone()),
            is_default: storage_config.s3.bucket.is_empty()
                && storage_config.archive_dir.as_os_str().is_empty(),
        };
        let vitals = vitals(archives.clone(), &storage.wal, fetching.clone(), serving.clone());
        let weak_cosigner = cosigner.as_ref().map_or_else(Weak::new, Arc::downgrade);
        let patience = self.config.consensus.leader_patience;
        let leases = Arc::new(LeaseKeeper::new(self.env, consensus.clone(), storage.state.clone(), patience));
        answer::serve(
            &**network,
            sealed,
            &vitals,
            weak_cosigner,
            Arc::downgrade(&leases),
            storage.gauges.timeline.clone(),
        );
        let catch_up = CatchUp::start(fetcher, consensus.too_far_ahead(), tasks);
        // Asking the others shows them this member's address: a leader may still look for it at an older one.
        let cosigned = self.witnesses.cosigned.clone();
        let ask = keep_asking(self.config.node.id, consensus.clone(), network.clone(), peers, cosigned);
        let tasks = vec![tasks.spawn("vitals", ask)];
        Joined {
            tasks,
            archives,
            catch_up,
            fetching,
            vitals,
            serving,
            repairs,
            damaged,
            remote_blocks,
            cosigner,
            leases,
            disputes,
            consensus,
        }
    }

    async fn wait_for_log(&self, storage: &Storage, joined: &Joined) -> Result<Waited> {
        const WAITING: &str = "waiting to catch up with the cluster's leader";
        self.options.note.set(WAITING);
        let explain_distance = async {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                if let Some(advice) = joined.consensus.distance_advice() {
                    self.options.note.set(format!("{WAITING}; {advice}"));
                }
            }
        };
        let may_serve = storage.link == EpochLink::Reached;
        let has_records = may_serve && storage.state.settings().is_some();
        let repaired = epoch_link::until_readable(storage.state.sealed(), &self.identity, &joined.repairs);
        let patience = self.config.consensus.leader_patience;
        tokio::select! {
            biased;
            recovered = joined.consensus.recovered(), if may_serve => recovered.map(|()| Waited::Recovered),
            why = joined.consensus.stopped(), if !may_serve => Err(consensus_stopped(why)),
            () = repaired, if storage.link == EpochLink::Unreadable => {
                Ok(Waited::FetchedSegments("a damaged segment was repaired".into()))
            }
            why = storage.wal.poisoned() => Err(Error::new(Code::Io, why)),
            panicked = self.env.tasks.panicked() => Err(Error::new(Code::Internal, panicked.to_string())),
            why = joined.catch_up.wants_restart() => Ok(Waited::FetchedSegments(why)),
            () = nobody_leads_for(patience, &joined.consensus), if has_records => Ok(Waited::NoLeader),
            never = explain_distance => never,
        }
    }

    /// Lets checkpoints be signed: now, or once a leader has brought this member up to date.
    fn finish_recovery(&self, storage: &Storage, joined: &mut Joined, is_recovered: bool) -> Result<()> {
        let applied = storage.state.applied();
        if let Some(high_water) =
            storage.high_water.filter(|_| joined.consensus.positions().voters.len() == 1)
        {
            consistency::check_records(&self.config.node.data_dir, high_water.size, applied)?;
        }
        let recovery = storage.background.recovery();
        if is_recovered || storage.high_water.is_some_and(|high_water| applied >= high_water.size) {
            recovery.finish();
        } else {
            let consensus = joined.consensus.clone();
            joined.tasks.push(self.env.tasks.spawn("recovery", async move {
                if consensus.recovered().await.is_ok() {
                    recovery.finish();
                }
            }));
        }
        if !is_recovered {
            base::warn!("no leader: serving only stale reads until a quorum is available");
        }
        Ok(())
    }

    /// The settings with which this node would found a ledger.
    fn own_settings(&self) -> Settings {
        Settings { feature_level: self.options.feature_level, ..wanted_settings(self.config) }
    }

    async fn agree_on_settings(&self, state: &State, consensus: &Consensus) -> Result<()> {
        let settings = self.own_settings();
        match state.settings() {
            None => tokio::select! {
                biased;
                why = consensus.stopped() => return Err(consensus_stopped(why)),
                agreed = self.propose_settings(settings, state, consensus) => agreed?,
            },
            Some(in_force) => {
                sizes::warn_of_differences(self.config, &in_force);
                // The feature level and the sizes follow the members.
                if in_force.idempotency_window_ms != settings.idempotency_window_ms {
                    base::warn!(
                        ?in_force,
                        configured = ?settings,
                        "the ledger keeps the cluster settings it was founded with; this node's configuration differs"
                    );
                }
            }
        }
        Ok(())
    }

    /// Proposes the first settings whenever this member leads, until some are in force. A follower stands by for a while, since
    /// the founder may lose the lead before its proposal is through.
    async fn propose_settings(&self, settings: Settings, state: &State, consensus: &Consensus) -> Result<()> {
        let give_up = Instant::now() + self.config.consensus.leader_patience;
        while state.settings().is_none() && (consensus.is_leader() || Instant::now() < give_up) {
            // The barrier applies what an earlier try, or an earlier leader, has committed.
            if consensus.is_leader()
                && consensus.read_barrier(Consistency::Linearizable).await.is_ok()
                && state.settings().is_none()
            {
                match consensus.commit(settings.encode()?).await {
                    Ok(_) => break,
                    Err(refusal) => base::debug!(?refusal, "proposing the cluster settings again"),
                }
            }
            tokio::time::sleep(SETTINGS_RETRY).await;
        }
        Ok(())
    }

    fn open_archiver(&self, storage: &Storage, joined: &Joined) -> Result<Archiver> {
        let deps = ArchiverDeps {
            store: self.store.clone(),
            driver: self.options.wal.driver,
            consensus: &joined.consensus,
            archives: joined.archives.clone(),
            damaged: joined.damaged.clone(),
            repairs: joined.repairs.clone(),
            state: &storage.state,
            signer: storage.signer.clone(),
            gauge: storage.gauges.archive.clone(),
            notice_secs: self.config.ledger.retention_notice_secs,
        };
        Archiver::open(self.env, self.config, &self.identity, deps)
    }
}

fn consensus_stopped(why: Option<String>) -> Error {
    Error::new(
        Code::Internal,
        format!("consensus stopped: {}", why.as_deref().unwrap_or("shutdown was requested")),
    )
}

/// Stops what an attempt has started, so that the next one can open the files.
async fn unwind(storage: Storage, joined: Joined, archiver: Archiver) -> Result<()> {
    for task in joined.tasks {
        task.stop().await;
    }
    if let Some(executor) = archiver.executor {
        executor.stop().await;
    }
    joined.repairs.stop();
    joined.catch_up.stop().await;
    joined.consensus.stop().await;
    let failed = storage.background.stop().await;
    storage.wal.close().map_err(|e| Error::io("closing the write-ahead log", &e))?;
    failed.map_or(Ok(()), |why| Err(Error::new(Code::Internal, why)))
}

/// Waits until no leader has been known for so long, in one stretch: there is no quorum then, and what this member has is
/// all that it will have for now.
async fn nobody_leads_for(patience: Duration, consensus: &Consensus) {
    let mut since = Instant::now();
    while since.elapsed() < patience {
        tokio::time::sleep(patience / 20).await;
        if consensus.is_led() {
            since = Instant::now();
        }
    }
}
