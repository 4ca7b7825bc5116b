//! Making a cluster of its own out of what one member has, where the others are lost for good.
//!
//! ```text
//! look      LOCK ─► segments, log: how far they go, and who the members were             the directory stays a member's
//! begin     recovering, durable: who it will be                                          from here on it is nobody's
//! seal      the log, all of it, applied as at any start ─► segments, each read back
//!           recovering says which is the last: from here on the log is not needed
//! finish    as a restore: the link ─► wal/: goes on behind it ─► identity.json ─► recovering goes
//! ```
//!
//! All that the log holds is kept, also entries of which this member never heard that a majority had them: whoever led may
//! have answered them, and nobody is left who could say that they were not. What others had agreed on without this member
//! is not here.
//!
//! Until it has ended no node starts on the directory. One that broke off goes on when it is called again: a log that is
//! there is applied once more behind what has been sealed, and what [`NextEpoch`] does can be begun anew. Nothing is removed
//! before what takes its place is durable and has been read back.
//!
//! This module does not own whether the others are lost: see [`roll_call`](crate::membership::roll_call).

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use base::{
    config::Config,
    data_dir::{
        SmallFile,
        files::{IDENTITY_FILE, RECOVERING_FILE, SEGMENTS_DIR},
        identity, lock, refuse_unfinished_restore, with_checksum,
    },
    env::Env,
};
use proof::Hash;
use replication::{
    pipeline::{
        Gauges,
        apply::Apply,
        background::{Background, BackgroundDeps},
        worker::Notifier,
    },
    raft::{Alone, Boundary as LogEnd, Member},
    transfer::{from_archive::FromArchive, log_reset::LogReset},
};
use serde::{Deserialize, Serialize};
use store::{
    archive::{Epoch, LedgerId, Manifest, fence},
    sealed::Sealed,
    segment::{BlockCache, Segment, file_name},
    state::{State, archived::Archived, boundary::Boundary, link::Link, settings::FEATURE_LEVEL},
    tree::{HighWater, HighWaterMark, Tree},
    wal::{RecoveredWal, Wal, WalOptions},
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use types::{
    LogId, LogIndex, NodeId, SegmentId, Seq,
    error::{Code, Error, Result},
};

use super::{
    Identity,
    consistency::{CheckedFiles, check_files},
    epoch_link::has_link,
    next_epoch::{NextEpoch, Restored, next_identity, remove_behind},
    options::{origin_of, state_options},
};
use crate::archiver::open_store;

const HEADER: &str = "scribe recovering 1\n";

/// How long an archive has to say how far it goes.
const ARCHIVE_PATIENCE: Duration = Duration::from_secs(20);

/// How often it is looked whether the disk has become full.
const PAUSE: Duration = Duration::from_millis(100);

/// A member's directory that is to become a cluster's of its own.
pub struct Recovery {
    env: Env,
    config: Config,
    identity: Identity,
    plan: Option<Plan>,
    _lock: Box<dyn Send + Sync>,
}

/// What a member has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// One past the last record of its log.
    pub records: Seq,
    /// One past the last record of which it knows that a majority had it.
    pub agreed: Seq,
    /// The last entry of its log: of several members that are left, the one with the newest has most.
    pub last: LogId,
    /// The members of its cluster, this one among them.
    pub members: BTreeMap<NodeId, Member>,
    /// The voters: a majority of each of these sets decides.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// What the archive has, where there is one that answers.
    pub archive: Option<InArchive>,
    /// The ledger, by the id of the cluster that founded it.
    ledger: String,
}

/// How far an archive goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InArchive {
    /// Where the archive is.
    pub place: String,
    /// The newest epoch that was claimed there: a later one than the member's is another cluster's, which goes on with the
    /// ledger.
    pub epoch: u32,
    /// One past the last record that the member's own cluster has archived.
    pub records: Seq,
}

/// The result of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The new cluster. Its link tells how many records were recovered.
    pub restored: Restored,
    /// One past the last record of which the member knew that a majority had it.
    pub agreed: Seq,
}

/// What the file says, as JSON, and BLAKE3 of that (hex) in the line behind it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Plan {
    /// The new cluster, without its epoch.
    cluster: String,
    epoch: u32,
    incarnation: u64,
    /// The ledger, by the id of the cluster that founded it.
    ledger: String,
    /// The name of the log that is gone on from.
    origin: String,
    agreed: u64,
    /// The last segment, once all that the log holds is sealed.
    sealed: Option<Last>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Last {
    segment: u64,
    digest: Hash,
}

impl Plan {
    fn encode(&self) -> Result<Vec<u8>> {
        let json = serde_json::to_string(self).map_err(|e| Error::new(Code::Internal, e.to_string()))?;
        let text = format!("{HEADER}{json}\n");
        Ok(with_checksum(&text).into_bytes())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let json = std::str::from_utf8(bytes).ok()?.strip_prefix(HEADER)?.lines().next()?;
        let plan: Self = serde_json::from_str(json).ok()?;
        (plan.encode().ok()? == bytes).then_some(plan)
    }
}

impl Recovery {
    /// Takes the data directory of a member that does not run; the rest of `config` is what its node runs with.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] for a directory that is no member's; [`Code::Io`] for one that is in use, and when the disk
    /// fails; [`Code::Corrupt`].
    pub fn open(env: &Env, config: &Config) -> Result<Self> {
        let data_dir = config.node.data_dir.as_path();
        let dir = data_dir.display();
        let refused = |what: String| Err(Error::new(Code::InvalidConfig, what));
        refuse_unfinished_restore(&*env.io, data_dir)?;
        if identity::find(env, data_dir)?.is_none() {
            return refused(format!(
                "{dir} is not the data directory of a node: it has no {}",
                IDENTITY_FILE
            ));
        }
        let lock = lock(&*env.io, data_dir)?;
        // What another process has made of it meanwhile counts.
        let Some(identity) = identity::find(env, data_dir)? else {
            return refused(format!("{dir} was emptied by another process just now"));
        };
        if identity.embedded {
            return refused(format!(
                "{dir} holds an embedded ledger, which has no other members and needs no recovery: open it directly"
            ));
        }
        let plan = match SmallFile::new(&*env.io, data_dir, RECOVERING_FILE).read()? {
            None => None,
            Some(bytes) => Some(Plan::decode(&bytes).ok_or_else(|| {
                let what = format!(
                    "{dir}/{RECOVERING_FILE} is damaged. The segments and the log are as they were: copy them with \
                     `scribe backup --data-dir {dir}`, and restore the copy"
                );
                Error::new(Code::Corrupt, what)
            })?),
        };
        let mut config = config.clone();
        config.node.id = identity.node_id;
        Ok(Self { env: env.clone(), config, identity, plan, _lock: lock })
    }

    /// Whose the directory is, or was before a recovery began.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Whether an earlier recovery has begun, which [`Recovery::run`] goes on with.
    #[must_use]
    pub const fn is_under_way(&self) -> bool {
        self.plan.is_some()
    }

    /// What the member has. Nothing changes but what changes with each start.
    ///
    /// # Errors
    /// Whatever keeps a node from starting on the directory; [`Code::InvalidConfig`] for one without records, or whose
    /// member is the only voter.
    pub async fn look(&self, options: WalOptions) -> Result<Survey> {
        let Opened { sealed, log, .. } = self.find(options).await?;
        let refused = |why: &str| {
            let dir = self.data_dir().display();
            Err(Error::new(Code::InvalidConfig, format!("{dir} {why}; nothing was changed")))
        };
        if !has_link(&sealed, &self.identity)? {
            return refused(
                "holds only a part of the ledger, because its node had not finished joining: use another member, or restore \
                 the archive",
            );
        }
        let wal = log.begin()?;
        let (state, newest) = self.state(&sealed)?;
        let (_boundaries, boundaries) = watch::channel(newest);
        let mut log =
            Alone::new(&wal, self.identity.node_id, self.replica(&state, Notifier::default()), boundaries)?;
        log.apply_committed()?;
        let agreed = state.applied();
        log.apply_all()?;
        let survey = Survey {
            records: state.applied(),
            agreed,
            last: log.applied().unwrap_or(LogId { term: 0, index: LogIndex(0) }),
            members: log.members(),
            voters: log.voters(),
            archive: None,
            ledger: self.ledger(&state)?,
        };
        drop(log);
        close(&wal)?;
        if survey.records == Seq(0) {
            return refused("holds no records to recover: start a node on an empty directory");
        }
        if survey.voters.iter().all(|voters| voters.iter().eq([&self.identity.node_id])) {
            return refused("needs no other member for a quorum, and so no recovery: start a node on it");
        }
        let archive = timeout(ARCHIVE_PATIENCE, self.ask_archive(&survey.ledger)).await;
        Ok(Survey { archive: archive.ok().flatten(), ..survey })
    }

    /// The ledger, by the id of the cluster that founded it: an epoch begins with a record that says it.
    fn ledger(&self, state: &State) -> Result<String> {
        let epoch = self.identity.epoch();
        if Epoch(epoch) == Epoch::FIRST {
            return Ok(self.identity.cluster().to_owned());
        }
        let link = state.newest(&Link::key(epoch))?.ok_or_else(|| {
            let what = format!("the first record of epoch {epoch} is missing: restore the archive instead");
            Error::new(Code::Corrupt, what)
        })?;
        Ok(Link::decode(&link.value)?.ledger)
    }

    /// How far the archive goes; nothing where there is none, or none that answers.
    async fn ask_archive(&self, ledger: &str) -> Option<InArchive> {
        let own = Epoch(self.identity.epoch());
        let store = open_store(&self.env, &self.config, &self.identity)?.ok()?;
        let holder = fence::holder(&*store).await.ok()??;
        // As a cluster of the next epoch looks at what was archived before it.
        let next = Manifest::new(store.clone(), LedgerId::parse(ledger)?, Epoch(own.0 + 1));
        let forks = next.forks(|_| None).await.ok()?;
        let of_own = forks.into_iter().find(|(epoch, _)| *epoch == own).and_then(|(_, fork)| fork.ok());
        let records = of_own.map_or(Seq(0), |fork| fork.end);
        Some(InArchive { place: store.place().to_owned(), epoch: holder.epoch.0, records })
    }

    /// Makes it a cluster of its own, in the next epoch. `survey` is what [`Recovery::look`] has found, which a recovery
    /// that is gone on with does not need.
    ///
    /// # Errors
    /// As [`Recovery::look`]; [`Code::DiskFull`]. It can be called again then, in another process, too.
    pub async fn run(self, survey: Option<Survey>, options: WalOptions) -> Result<Recovered> {
        let mut plan = match &self.plan {
            Some(plan) => {
                self.marker().sync()?;
                plan.clone()
            }
            None => {
                let survey = match survey {
                    Some(survey) => survey,
                    None => self.look(options.clone()).await?,
                };
                let plan = self.draw(survey);
                self.note(&plan)?;
                plan
            }
        };
        // From here on it is no member of the old cluster any more.
        let last = match plan.sealed.clone() {
            Some(last) => last,
            None => {
                let last = self.seal(options.clone()).await?;
                plan.sealed = Some(last.clone());
                self.note(&plan)?;
                last
            }
        };
        // From here on the log is not needed.
        let restored = self.finish(&plan, &last, options).await?;
        self.marker().remove()?;
        Ok(Recovered { restored, agreed: Seq(plan.agreed) })
    }

    fn data_dir(&self) -> &Path {
        &self.config.node.data_dir
    }

    fn marker(&self) -> SmallFile<'_> {
        SmallFile::new(&*self.env.io, self.data_dir(), RECOVERING_FILE)
    }

    fn note(&self, plan: &Plan) -> Result<()> {
        self.marker().replace(&plan.encode()?)
    }

    /// Who the new cluster will be.
    fn draw(&self, survey: Survey) -> Plan {
        let rng = &self.env.rng;
        let claimed = survey.archive.map_or(0, |archive| archive.epoch);
        Plan {
            cluster: format!("{:016x}{:016x}", rng.next_u64(), rng.next_u64()),
            epoch: self.identity.epoch().max(claimed).saturating_add(1),
            incarnation: rng.next_u64().max(1),
            ledger: survey.ledger,
            origin: origin_of(&self.config.ledger, &self.identity),
            agreed: survey.agreed.0,
            sealed: None,
        }
    }

    /// Opens what is there, as a start does.
    async fn find(&self, options: WalOptions) -> Result<Opened> {
        let (env, config) = (&self.env, &self.config);
        let data_dir = self.data_dir();
        let store = open_store(env, config, &self.identity).and_then(|store| store.ok());
        let archive = store.map(|store| FromArchive::new(store, Epoch(self.identity.epoch())));
        // The configured peers are lost, and no running log needs free space.
        let mut config = config.clone();
        config.cluster.peers.clear();
        config.wal.disk_free_bytes_min = 0;
        let CheckedFiles { segments, log, high_water, .. } =
            check_files(env, &config, &self.identity, archive, options).await?;
        let log_reset = LogReset::new(env.io.clone(), data_dir);
        Ok(Opened { sealed: Arc::new(segments.open()?), log, high_water, log_reset })
    }

    /// The state at the end of the newest segment, and that end.
    fn state(&self, sealed: &Arc<Sealed>) -> Result<(Arc<State>, Option<LogEnd>)> {
        let state = Arc::new(State::open(sealed.clone(), state_options(&self.config, &self.env))?);
        state.settings().map_or(Ok(()), |settings| settings.check_known(FEATURE_LEVEL))?;
        let segments = sealed.segments();
        let newest = segments.last().map(|newest| {
            let membership = Boundary::decode(&newest.open()?.summary().boundary)?.membership;
            Ok::<_, Error>(LogEnd { log: newest.summary().last_log, membership })
        });
        Ok((state, newest.transpose()?))
    }

    fn replica(&self, state: &Arc<State>, prove: Notifier) -> Arc<Apply> {
        let apply = Gauges::default().apply;
        let unsealed_bytes_max = self.config.storage.unsealed_bytes_max;
        Arc::new(Apply::new(
            state.clone(),
            apply,
            prove,
            FEATURE_LEVEL,
            unsealed_bytes_max,
            Default::default(),
        ))
    }

    /// Applies all that the log holds and seals it; the last segment.
    async fn seal(&self, options: WalOptions) -> Result<Last> {
        let driver = options.driver;
        let Opened { sealed, log, high_water, log_reset } = self.find(options).await?;
        let tree = Arc::new(Tree::open(sealed.clone())?);
        let (state, newest) = self.state(&sealed)?;
        let wal = log.begin()?;
        let first = wal.state().first;
        log_reset.finish(&wal, sealed.dir(), newest.map(|newest| newest.log)).await?;
        let mark = HighWaterMark::new(self.env.io.clone(), self.data_dir().to_path_buf(), wal.clone());
        // Nothing is signed: what the old cluster's log comes to is for the link to say.
        let deps = BackgroundDeps {
            state: state.clone(),
            tree,
            signer: None,
            data_dir: self.data_dir(),
            mark,
            high_water,
            wal: wal.clone(),
            compression: self.config.storage.compression,
            key_proofs: false,
            processors: 1,
            driver,
            tasks: &self.env.tasks,
            sabotage: base::planted::Sabotage::default(),
        };
        let stages = Background::start(deps, &Gauges::default())?;
        let sealing = async {
            let replica = self.replica(&state, stages.notifier.clone());
            let mut log = Alone::new(&wal, self.identity.node_id, replica, stages.boundaries.clone())?;
            log.apply_all()?;
            if let Some(last) = log.applied() {
                state.end_log(last, log.membership()?)?;
                stages.notifier.notify();
                is_sealed(&stages, &wal, last).await?;
            }
            log_reset.end()
        };
        let done = sealing.await;
        let failed = stages.stop().await;
        done?;
        close(&wal)?;
        if let Some(why) = failed {
            return Err(Error::new(Code::Internal, why));
        }
        let segments = sealed.segments();
        let last = segments.last().ok_or_else(|| Error::new(Code::Internal, "there are no segments"))?;
        self.read_back(first, last.summary().id())?;
        Ok(Last { segment: last.summary().id().0, digest: Hash(last.summary().digest) })
    }

    /// Reads the segments from the disk whose records the log holds from entry `first` on, too: it is about to go.
    fn read_back(&self, first: LogIndex, last: SegmentId) -> Result<()> {
        for id in (0..=last.0).rev().map(SegmentId) {
            let segment = self.segment(id)?;
            if segment.stub().is_some() || segment.summary().last_log.index < first {
                break;
            }
            segment.verify(|_| {})?;
        }
        Ok(())
    }

    fn segment(&self, id: SegmentId) -> Result<Segment> {
        let cache = BlockCache::scratch();
        Segment::open_in(&*self.env.io, &self.data_dir().join(SEGMENTS_DIR), id, cache)
    }

    async fn finish(&self, plan: &Plan, last: &Last, options: WalOptions) -> Result<Restored> {
        let id = SegmentId(last.segment);
        remove_behind(&*self.env.io, &self.data_dir().join(SEGMENTS_DIR), id)?;
        let newest = self.segment(id)?;
        let summary = newest.summary();
        if Hash(summary.digest) != last.digest {
            let what = format!("{} is not the segment that the recovery has written", file_name(id));
            return Err(Error::new(Code::Corrupt, what));
        }
        let Plan { cluster, epoch, incarnation, ledger, origin, .. } = plan;
        let link = Link {
            ledger: ledger.clone(),
            epoch: *epoch,
            origin: origin.clone(),
            size: summary.end_seq.0,
            root: Hash(summary.root_after),
        };
        let next = NextEpoch {
            revokes_access: false,
            archived: Archived::default(),
            env: &self.env,
            data_dir: self.data_dir(),
            last: &newest,
            boundary: Boundary::decode(&summary.boundary)?,
            identity: next_identity(cluster, *epoch, self.identity.node_id, *incarnation),
            link,
        };
        next.begin(options, &self.config.ledger).await
    }
}

/// What a directory holds, opened.
struct Opened {
    sealed: Arc<Sealed>,
    log: RecoveredWal,
    high_water: Option<HighWater>,
    log_reset: LogReset,
}

/// Waits until everything up to the entry `last` is in segments.
async fn is_sealed(stages: &Background, wal: &Wal, last: LogId) -> Result<()> {
    let mut boundaries = stages.boundaries.clone();
    let full = async {
        while !stages.disk_is_full.load(std::sync::atomic::Ordering::Relaxed) {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        biased;
        reached = boundaries.wait_for(|newest| newest.as_ref().is_some_and(|newest| newest.log >= last)) => {
            reached.map(drop).map_err(|_| Error::new(Code::Internal, "the seal stage has stopped"))
        }
        why = stages.stopped() => Err(Error::new(Code::Io, why.unwrap_or_else(|| "a pipeline stage stopped".into()))),
        why = wal.poisoned() => Err(Error::new(Code::Io, why)),
        () = full => Err(Error::new(
            Code::DiskFull,
            "the disk has no room to convert the log to segments: free some space, about the size of wal/",
        )),
    }
}

fn close(wal: &Wal) -> Result<()> {
    wal.close().map_err(|e| Error::io("closing the write-ahead log", &e))
}

impl std::fmt::Debug for Recovery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recovery").field("identity", &self.identity).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_reads_back_and_any_flip_is_damage() {
        let plan = Plan {
            cluster: "ab".repeat(16),
            epoch: 2,
            incarnation: u64::MAX,
            ledger: "cd".repeat(16),
            origin: "scribe/cd/1".into(),
            agreed: 7,
            sealed: Some(Last { segment: 3, digest: Hash([9; 32]) }),
        };
        let bytes = plan.encode().unwrap();
        assert_eq!(Plan::decode(&bytes), Some(plan));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert_eq!(Plan::decode(&flipped), None, "byte {at}");
            assert_eq!(Plan::decode(&bytes[..at]), None);
        }
    }
}
