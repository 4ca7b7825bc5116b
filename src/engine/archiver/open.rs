//! Opens the archive that the configuration names, and makes the stage that fills it.
//!
//! This module does not own the stage (`archive`), nor the probe of the store, for which no start waits.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use base::{
    config::Config,
    data_dir::{
        files::{ARCHIVE_DIR, SEGMENTS_DIR},
        identity::Identity,
    },
    env::Env,
    runtime::{Task, Tasks},
};
use proof::key::Signer;
use replication::{
    cluster::archives::Archives, pipeline::gauge::Gauge, raft::Consensus, transfer::repair::Repairs,
};
use store::{
    archive::{
        DirectoryStore, Epoch, LedgerId, Progress, Store, StoreError, Trouble, damaged::DamagedObjects,
        fence::Claim, object::packing, progress::Owner,
    },
    sealed::cold::fetch::ColdStore,
    segment::parse_stub_name,
    state::State,
    wal::Driver,
};
use types::error::{Error, Result};

use super::{
    archive::{Archive, ArchiveDeps, Options},
    editions::ArchivedEditions,
    executor::ArchiveExecutor,
    extent::{ExtentCheck, ExtentFile},
    last_store::LastStore,
    ledger::Ledger,
    mend::Mend,
    owner::{OwnerCheck, unanswered},
    reread::Reread,
    room::Room,
    running::{Running, renew_every},
    search_filters::FilterCopies,
    shrink::Shrink,
    tier::{Tier, TierDeps, TierOptions},
};

/// A store that nobody has asked anything yet, or why there can be none.
pub type OpenedStore = Result<Arc<dyn Store>, StoreError>;

/// The parts of a node that the archiver works with.
pub struct ArchiverDeps<'a> {
    /// From [`open_store`].
    pub store: Option<OpenedStore>,
    /// Whether heavy work gets a thread.
    pub driver: Driver,
    /// Who leads, and where entries are proposed.
    pub consensus: &'a Consensus,
    /// This member's archive, from [`open_progress`], and the others'.
    pub archives: Archives,
    /// What is sealed and archived.
    pub state: &'a Arc<State>,
    /// Signs the checkpoints beside the segments.
    pub signer: Option<Signer>,
    /// What the stage holds.
    pub gauge: Arc<Gauge>,
    /// The objects that are to be mended.
    pub damaged: DamagedObjects,
    /// Fetches the files to mend them from.
    pub repairs: Repairs,
    /// `ledger.retention_notice_secs`.
    pub notice_secs: u64,
}

/// The archiver of a node, before its loops run.
pub struct Archiver {
    /// How the archive fares.
    pub progress: Arc<Progress>,
    /// Where its work is done; ended with the node.
    pub executor: Option<Arc<ArchiveExecutor>>,
    /// The stage, until it runs; none where nothing is archived.
    pub stage: Option<Archive>,
    /// For the scrub; none without a store.
    pub reread: Option<Reread>,
    /// For retention; none where nothing is archived.
    pub editions: Option<ArchivedEditions>,
    /// The stage that lets files go, until it runs; none where none go.
    tier: Option<Tier>,
    mend: Option<Mend>,
    shrink: Option<Shrink>,
    owner: Option<OwnerCheck>,
    extent: Option<ExtentCheck>,
    running: Option<Running>,
    filters: Option<FilterCopies>,
}

impl Archiver {
    /// A node that archives nothing.
    fn off(progress: Arc<Progress>) -> Self {
        Self {
            progress,
            executor: None,
            stage: None,
            reread: None,
            editions: None,
            tier: None,
            mend: None,
            shrink: None,
            owner: None,
            extent: None,
            running: None,
            filters: None,
        }
    }

    /// Starts all loops but [`Archiver::stage`]. They run while the node still waits for its log, which on a full disk waits
    /// for the files that they let go.
    pub fn start_early(&mut self, tasks: &Tasks) -> Vec<Task> {
        let tier = self.tier.take().map(|tier| tasks.spawn("tier", tier.run()));
        let mend = self.mend.take().map(|mend| tasks.spawn("mend", mend.run()));
        let owner = self.owner.take().map(|owner| tasks.spawn("archive-owner", owner.run()));
        let extent = self.extent.take().map(|extent| tasks.spawn("archive-extent", extent.run()));
        let running = self.running.take().map(|running| tasks.spawn("archive-marker", running.run()));
        let cache = self.filters.as_ref().map(|FilterCopies { room, ledger, .. }| {
            tasks.spawn("cold-cache", room.clone().guard_against_cache(ledger.state.sealed().clone()))
        });
        let filters = self.filters.take().map(|filters| tasks.spawn("archive-filters", filters.run()));
        let shrink = self.shrink.take().map(|shrink| tasks.spawn("shrink-stubs", shrink.run()));
        [tier, mend, shrink, owner, extent, running, cache, filters].into_iter().flatten().collect()
    }

    /// The archive that the configuration asks for, in its store, if there is to be one. A store that cannot be used is
    /// said, and does not keep the node from starting.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io) when the system has no thread left.
    pub fn open(env: &Env, config: &Config, identity: &Identity, deps: ArchiverDeps<'_>) -> Result<Self> {
        let ArchiverDeps {
            store,
            driver,
            consensus,
            archives: members,
            state,
            signer,
            gauge,
            damaged,
            repairs,
            notice_secs,
        } = deps;
        let (tiering, progress) = (&config.storage.tiering, members.own.clone());
        let (archives, room) = (tiering.enable_auto_archival, Room::new(env.io.clone(), config));
        let evicts = archives && tiering.local_bytes_max > 0;
        if !evicts {
            room.release_reserve();
        }
        let Some(store) = store.filter(|store| archives || store.is_ok()) else {
            return Ok(Self::off(progress));
        };
        let opened = store.and_then(|store| {
            let cluster = LedgerId::parse(identity.cluster()).ok_or_else(|| {
                let what = format!("the cluster ID {:?} is not valid for an archive", identity.cluster_id);
                StoreError::new(Trouble::Denied, what)
            });
            Ok((store, cluster?))
        });
        let (store, cluster) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                let (place, error) = (place(config), Error::from(error));
                base::error!(%error, archive = place, "archiving is blocked by this error");
                progress.note_failure(&error);
                if progress.owner() == Owner::Pending {
                    progress.note_owner(unanswered(&place, error.message()));
                }
                return Ok(Self::off(progress));
            }
        };
        let executor = Arc::new(ArchiveExecutor::start(driver, &env.tasks)?);
        let (epoch, retry_max) =
            (Epoch(identity.epoch()), Duration::from_secs(tiering.archival_check_interval_secs));
        let (ledger, packing) = (
            Ledger::new(state.clone(), cluster, epoch),
            packing(tiering.enable_compression, tiering.compression_level),
        );
        let mend = Some(Mend {
            ledger: ledger.clone(),
            store: store.clone(),
            damaged: damaged.clone(),
            repairs,
            executor: executor.clone(),
            packing: archives.then_some(packing),
            retry_max,
        });
        let shrink = Some(Shrink::new(state.sealed().clone(), executor.clone(), room.clone()));
        let audit_every = Duration::from_secs(tiering.audit_interval_secs);
        let filter_bytes_max = Arc::new(AtomicU64::new(if evicts { 0 } else { u64::MAX }));
        let filters = Some(FilterCopies {
            consensus: consensus.clone(),
            ledger: ledger.clone(),
            store: store.clone(),
            executor: executor.clone(),
            room: room.clone(),
            archives,
            bytes_max: filter_bytes_max.clone(),
            retry_max,
            audit_every,
        });
        let reread = Some(Reread {
            ledger: ledger.clone(),
            store: store.clone(),
            damaged,
            progress: progress.clone(),
            executor: executor.clone(),
            room: room.clone(),
        });
        if !archives {
            return Ok(Self {
                reread,
                executor: Some(executor),
                mend,
                shrink,
                filters,
                ..Self::off(progress)
            });
        }
        let owner = (epoch == Epoch::FIRST).then(|| OwnerCheck {
            store: store.clone(),
            ledger: cluster,
            state: state.clone(),
            progress: progress.clone(),
            executor: executor.clone(),
            retry_max,
            sabotage: consensus.sabotage(),
        });
        let peers = members.peers.clone();
        let extent = Some(ExtentCheck {
            ledger: ledger.clone(),
            store: store.clone(),
            archives: members,
            executor: executor.clone(),
            file: extent_file(env, config, store.place(), epoch),
            room: room.clone(),
            look_every: retry_max,
        });
        let running = Some(Running {
            ledger: ledger.clone(),
            store: store.clone(),
            claim: Claim { epoch, cluster },
            executor: executor.clone(),
            clock: env.clock.clone(),
            renew_every: renew_every(retry_max, notice_secs),
        });
        let editions = Some(ArchivedEditions {
            ledger: ledger.clone(),
            store: store.clone(),
            claim: Claim { epoch, cluster },
            executor: executor.clone(),
            progress: progress.clone(),
            packing,
            cache: Arc::default(),
            evicts,
            refused_swaps: Default::default(),
            room: room.clone(),
        });
        let tier = evicts.then(|| {
            let deps = TierDeps {
                consensus: consensus.clone(),
                ledger,
                store: store.clone(),
                node: identity.node_id,
                executor: executor.clone(),
                progress: progress.clone(),
                room: room.clone(),
                clock: env.clock.clone(),
                filter_bytes_max,
            };
            let age_min = Duration::from_secs(tiering.age_threshold_secs);
            Tier::new(deps, TierOptions { local_bytes_max: tiering.local_bytes_max, age_min, retry_max })
        });
        let deps = ArchiveDeps {
            peers,
            consensus: consensus.clone(),
            state: state.clone(),
            store,
            cluster,
            epoch,
            signer,
            gauge,
            progress: progress.clone(),
            executor: executor.clone(),
            rng: env.rng.clone(),
            io: env.io.clone(),
        };
        let options = Options {
            packing,
            data_dir: config.node.data_dir.clone(),
            room,
            archive_dir: config.storage.s3.bucket.is_empty().then(|| directory(config)),
            retry_max,
            audit_every,
        };
        Ok(Self {
            progress,
            executor: Some(executor),
            stage: Some(Archive::new(deps, options)),
            reread,
            tier,
            mend,
            shrink,
            editions,
            owner,
            extent,
            running,
            filters,
        })
    }
}

/// The store of the archive; none for a node that neither archives nor has anything there alone.
pub fn open_store(env: &Env, config: &Config, identity: &Identity) -> Option<OpenedStore> {
    // What has left is read also where nothing more is copied.
    let has_left = || {
        let names = env.io.list(&config.node.data_dir.join(SEGMENTS_DIR)).unwrap_or_default();
        names.iter().any(|name| parse_stub_name(name).is_some())
    };
    let is_needed = config.storage.tiering.enable_auto_archival || has_left();
    // An embedded ledger is its program's to copy.
    if !is_needed || identity.embedded {
        return None;
    }
    Some(match config.storage.s3.bucket.is_empty() {
        true => Ok(Arc::new(DirectoryStore::new(env.io.clone(), &directory(config), identity.node_id))),
        false => bucket(config),
    })
}

/// What a node knows of its archive before it has asked anything: only what its data directory remembers.
pub fn open_progress(
    env: &Env,
    config: &Config,
    identity: &Identity,
    store: Option<&OpenedStore>,
    damaged: DamagedObjects,
) -> Arc<Progress> {
    let place = match store {
        None => return Progress::off(),
        Some(_) if !config.storage.tiering.enable_auto_archival => return Progress::read_only(damaged),
        Some(Ok(store)) => store.place().to_owned(),
        Some(Err(_)) => place(config),
    };
    let (progress, epoch) = (Progress::of(&place, damaged), Epoch(identity.epoch()));
    let known = LastStore { io: env.io.clone(), data_dir: config.node.data_dir.clone() };
    match known.read(&place) {
        // This ledger has put its marker there, so the archive has answered before.
        Ok(Some(store)) => progress.note_store(store),
        _ if epoch == Epoch::FIRST => progress.note_owner(Owner::Pending),
        _ => {}
    }
    progress.note_extent(extent_file(env, config, &place, epoch).read().unwrap_or_default());
    progress
}

fn extent_file(env: &Env, config: &Config, place: &str, epoch: Epoch) -> ExtentFile {
    ExtentFile { io: env.io.clone(), data_dir: config.node.data_dir.clone(), place: place.to_owned(), epoch }
}

/// The store as readers of cold records have it, or why they have none.
pub fn cold_store(store: Option<&OpenedStore>) -> ColdStore {
    match store {
        Some(store) => store.clone(),
        None => {
            let what =
                "this node started without an archive, because all its segments were local: restart it";
            Err(StoreError::new(Trouble::Denied, what))
        }
    }
}

pub(super) fn directory(config: &Config) -> PathBuf {
    match config.storage.archive_dir.as_os_str().is_empty() {
        true => config.node.data_dir.join(ARCHIVE_DIR),
        false => config.storage.archive_dir.clone(),
    }
}

pub(super) fn place(config: &Config) -> String {
    match config.storage.s3.bucket.as_str() {
        "" => directory(config).display().to_string(),
        bucket => [&format!("s3://{bucket}"), config.storage.s3.prefix.as_str()]
            .join("/")
            .trim_end_matches('/')
            .to_owned(),
    }
}

#[cfg(feature = "s3")]
pub(super) fn bucket(config: &Config) -> Result<Arc<dyn Store>, StoreError> {
    use store::archive::s3::{S3Options, S3Store};
    let variable = |name: &str| std::env::var(name).ok();
    let options = S3Options::of(config.storage.s3.clone(), variable)?;
    if let Some(name) = options.proxy(variable) {
        let archive = place(config);
        base::info!(
            archive,
            "connecting to the archive through the proxy in {name}, unless NO_PROXY lists its host"
        );
    }
    Ok(Arc::new(S3Store::new(S3Options { tells_silence: true, ..options })?.encrypting(&config.storage.s3)))
}

#[cfg(not(feature = "s3"))]
pub(super) fn bucket(_: &Config) -> Result<Arc<dyn Store>, StoreError> {
    let what = "this scribe-node was built without the feature s3: archive to a directory, or use a build with S3 support";
    Err(StoreError::new(Trouble::Denied, what))
}
