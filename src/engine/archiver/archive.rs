//! Stage 6, archive: the leader copies sealed segments to the archive, one after the other, and says so in the log.
//!
//! ```text
//!  sealed (of several voters: attested) ─► pack ─► upload, read back ─► checkpoint ─► entry of the manifest
//!                                          └──────────── executor ──────────────────────────┘ │
//!                                                  raft: KIND_ARCHIVED ◄──────────────────────┘
//!                                                    └─► apply, on every member: archived
//! ```
//!
//! Who leads finds the end of the manifest in its own store and goes on behind it: what another leader has archived there
//! is not uploaded again, and what it had not finished is. A follower probes its store once and otherwise only applies.
//! Where every node has a directory of its own, each leader completes its own, and the log says what some leader has
//! in its. What a member reports is `extent`'s.
//!
//! The cluster claims the archive when its leader begins, and looks whether it still has it before each segment. A cluster
//! that was restored has the archive under its own epoch; the one before it, which may run on, finds that claim, says so
//! and archives no more. A cluster from a backup or a recovery first compares, and claims no archive that has more records. An entry that a fenced cluster
//! writes at that very moment lies in its own epoch, where nobody goes on from it.
//! A restored ledger's id is in its link, the record that its epoch begins with.
//!
//! Whatever fails is tried again, later and later; nothing waits for it. Between uploads a leader reads the whole manifest,
//! now and then anew, and looks for every object that it names: others may delete in a bucket. An object that is lost goes
//! to `mend`; an entry is put back while its segment's file or object is there, the newest checkpoint always.
//! Memory is tens of megabytes. This module does not own objects, names and their order in the store ([`store::archive`]),
//! nor when files leave ([`super::tier`]).

mod adding;
mod auditing;
mod handover;

use std::{mem, path::PathBuf, sync::Arc, time::Duration};

use base::{
    backoff::Backoff,
    data_dir::files::STAGING_FILE,
    env::{Io, Rng},
    planted::is_planted,
};
use bytes::Bytes;
use proof::{Hash, checkpoint::Checkpoint, key::Signer};
use replication::{cluster::vitals::PeerVitals, pipeline::gauge::Gauge, raft::Consensus};
use store::{
    archive::{
        Epoch, LedgerId, Manifest, Progress, Store, Tip,
        fence::{Claim, holder},
        marker::StoreId,
        probe::try_out,
        progress::{Condition, Extent, Failure, Owner},
    },
    segment::{Packing, Segment, remove},
    state::{State, archived::Archived, boundary::Boundary, link::Link},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use types::{
    SegmentId, Seq,
    error::{Code, Error, Result},
};

use super::{
    audit::Audit,
    decide::{Seen, Step, decide},
    executor::{ArchiveExecutor, Backlog},
    failed::is_of_one_segment,
    last_store::LastStore,
    leftovers::is_rewritten,
    resume::{Followed, Start, compare, read},
    room::Room,
    work::{Target, keep_checkpoint, look, probed, remember},
};

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(200);

/// After the first failure; twice as long after each further one.
const RETRY_MIN: Duration = Duration::from_secs(1);

/// How long the stage waits for the log before it goes on with the next segment.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// What the stage stands on.
#[derive(Debug)]
pub struct ArchiveDeps {
    /// Asked who leads; where entries are proposed.
    pub consensus: Consensus,
    /// Asked who else reaches the store.
    pub peers: PeerVitals,
    /// What is sealed, attested and archived.
    pub state: Arc<State>,
    /// The archive.
    pub store: Arc<dyn Store>,
    /// The cluster that archives: in epoch 1 its id is the ledger's.
    pub cluster: LedgerId,
    /// Which life of the ledger it is.
    pub epoch: Epoch,
    /// Who signs the checkpoints that lie beside segments; nobody in a ledger that shows none.
    pub signer: Option<Signer>,
    /// What the stage holds.
    pub gauge: Arc<Gauge>,
    /// Where it tells how it fares.
    pub progress: Arc<Progress>,
    /// Where the work is done.
    pub executor: Arc<ArchiveExecutor>,
    /// Chance.
    pub rng: Arc<dyn Rng>,
    /// The disk of this node.
    pub io: Arc<dyn Io>,
}

/// What an operator decides.
#[derive(Clone, Debug)]
pub struct Options {
    /// How blocks are stored.
    pub packing: Packing,
    /// The data directory, where a segment is packed.
    pub data_dir: PathBuf,
    /// The free space of that disk.
    pub room: Room,
    /// The archive's directory, unless it is a bucket.
    pub archive_dir: Option<PathBuf>,
    /// The longest time between two tries, and between two looks at a store that has nothing to do.
    pub retry_max: Duration,
    /// How long what was read of the manifest is believed: then all of it is read anew, and its objects looked for.
    pub audit_every: Duration,
}

/// The stage.
#[derive(Debug)]
pub struct Archive {
    deps: ArchiveDeps,
    options: Options,
    /// Known with the ledger's id.
    manifest: Option<Manifest>,
    /// Whether the store has been seen to answer, while it may not be written to.
    is_seen: bool,
    /// The warnings of that first look, which the probe does not repeat.
    warned: Vec<String>,
    /// Which store was probed.
    store: Option<StoreId>,
    /// Whether the data directory names that store.
    is_remembered: bool,
    /// How far its manifest is known.
    tip: Tip,
    /// When that was its end; none before this member leads.
    read_at: Option<Instant>,
    /// Whether it goes on behind an entry that is missing at the tip.
    has_gap: bool,
    /// What is known of its entries and objects.
    audit: Audit,
    /// The audit's place that the data directory has.
    saved_place: u64,
    /// Where earlier editions are to be looked for.
    leftovers: watch::Sender<Option<(Manifest, Option<StoreId>)>>,
    /// Whether the log took the last proposal in time.
    log_moves: bool,
    /// The object of the segment behind the tip, if that is uploaded already.
    ahead: Option<adding::Ahead>,
    handover: handover::Handover,
}

impl Archive {
    /// Archives what is sealed where this member leads.
    #[must_use]
    pub fn new(deps: ArchiveDeps, options: Options) -> Self {
        let ArchiveDeps { store, cluster, epoch, .. } = &deps;
        // A ledger has the id of the cluster that bootstrapped it.
        let manifest = (*epoch == Epoch::FIRST).then(|| Manifest::new(store.clone(), *cluster, *epoch));
        Self {
            handover: handover::Handover::new(options.retry_max),
            deps,
            options,
            manifest,
            is_seen: false,
            warned: Vec::new(),
            store: None,
            is_remembered: false,
            tip: Tip::default(),
            read_at: None,
            has_gap: false,
            audit: Audit::default(),
            saved_place: 0,
            leftovers: watch::Sender::new(None),
            log_moves: true,
            ahead: None,
        }
    }

    /// Goes on until its task is ended.
    pub async fn run(mut self) {
        self.load_audit_place();
        let leftovers = self.look_for_leftovers();
        futures_util::future::join(self.archive(), leftovers).await;
    }

    async fn archive(&mut self) {
        // What a crash has left; before the next segment is packed it is removed otherwise.
        let _ = remove(&*self.deps.io, &self.options.data_dir.join(STAGING_FILE));
        let mut backoff = Backoff::new(RETRY_MIN, self.options.retry_max);
        let mut look_at = Instant::now() + self.options.retry_max;
        loop {
            let step = self.next();
            self.ahead.take_if(|_| !matches!(step, Step::Add(_) | Step::Propose(_)));
            let step = match step {
                Step::Rest if Instant::now() < look_at => {
                    self.offer_to_lead().await;
                    sleep(PAUSE).await;
                    continue;
                }
                Step::Rest => Step::Look,
                step => step,
            };
            self.deps.progress.note_busy(true);
            let done = self.act_watched(step).await;
            self.deps.progress.note_busy(false);
            match done {
                Ok(()) => {
                    backoff.reset();
                    look_at = Instant::now() + self.options.retry_max;
                    if self.deps.progress.note_ok() != Condition::Ok {
                        base::info!(archive = self.deps.store.place(), "archive is reachable");
                    }
                }
                Err(error) => {
                    self.ahead = None;
                    self.fail(step, &error);
                    self.look_for_successors(step, &error).await;
                    backoff.wait_unless(self.options.room.is_short()).await;
                    // Where there is nothing else to do, whether it is back is found out by looking.
                    look_at = Instant::now();
                }
            }
        }
    }

    fn next(&mut self) -> Step {
        let ArchiveDeps { consensus, state, progress, .. } = &self.deps;
        // The settings are a ledger's first entry.
        let leads = state.feature_level().is_some() && consensus.is_leader();
        if leads
            && !self.audit.is_reading()
            && self
                .read_at
                .is_some_and(|at| at.elapsed() >= self.options.audit_every || progress.take_audit_request())
        {
            self.tip = Tip::default();
            self.read_at = None;
        }
        if !leads {
            // Also where reading it anew has failed until now.
            self.audit = Audit::at(self.audit.place());
            self.tip = Tip::default();
            self.leftovers.send_if_modified(|asked| asked.take().is_some());
            progress.note_wrong(None);
        }
        if !leads && self.read_at.take().is_some() {
            // How the store fares is found out anew, where it has failed the leader that this was.
            if matches!(progress.now().0, Condition::Failing(_)) {
                self.store = None;
            }
        }
        let stays =
            self.store.is_some() || state.applied() > Seq(0) || consensus.positions().members.len() > 1;
        let (ready, sealed) = (self.ready(), state.sealed().next_id().0);
        self.deps.executor.note_backlog(
            Backlog::Uploads,
            self.read_at.map_or(0, |_| ready.saturating_sub(self.tip.next.0)),
        );
        decide(&Seen {
            epoch: self.deps.epoch,
            stays,
            is_known: self.manifest.is_some(),
            is_seen: self.is_seen,
            is_probed: self.store.is_some(),
            leads,
            is_read: self.read_at.is_some(),
            tip: self.tip,
            sealed,
            ready,
            archived: state.archived(),
            is_audit_due: self.audit.due().is_some(),
            log_moves: self.log_moves,
        })
    }

    /// One past the newest segment that a leader may archive.
    fn ready(&self) -> u64 {
        let ArchiveDeps { consensus, state, .. } = &self.deps;
        let sealed = state.sealed().next_id().0;
        // One copy that has diverged must not become everybody's.
        if consensus.positions().voters.len() > 1 { state.unattested().start.0.min(sealed) } else { sealed }
    }

    async fn act(&mut self, step: Step) -> Result<()> {
        if let Some(store) = self.store.filter(|_| !self.is_remembered) {
            self.remember(store).await?;
        }
        match step {
            // The loop's own.
            Step::Rest => Ok(()),
            Step::Audit => self.audit().await,
            Step::See => {
                let ArchiveDeps { store, rng, executor, .. } = &self.deps;
                let (own, rng) = (store.clone(), rng.clone());
                let warnings = executor.run(async move { Ok(try_out(&*own, &*rng).await?) }).await?;
                warn(store.place(), &warnings);
                (self.is_seen, self.warned) = (true, warnings);
                Ok(())
            }
            Step::Look => {
                self.look().await?;
                self.look_for_fence().await
            }
            Step::Learn => self.learn().await,
            Step::Probe => self.probe().await,
            Step::Read => self.read().await,
            Step::Propose(archived) => self.propose(archived).await,
            Step::Add(_) => {
                self.add_next().await?;
                if self.store.is_some() {
                    // Behind a gap, the manifest goes on.
                    let progress = &self.deps.progress;
                    progress.note_extent(progress.extent().max(self.tip.into()));
                }
                Ok(())
            }
        }
    }

    async fn look(&mut self) -> Result<()> {
        let look = look(self.deps.store.clone(), self.store);
        if !self.deps.executor.run(look).await? {
            self.other_store();
        }
        Ok(())
    }

    /// Has a leader without work claim the archive again if another cluster has taken it over, which then fails and says so.
    async fn look_for_fence(&mut self) -> Result<()> {
        if self.read_at.is_some() {
            let Target { store, claim, .. } = self.target();
            let holder = self.deps.executor.run(async move { Ok(holder(&*store).await?) }).await?;
            self.read_at.take_if(|_| holder.is_some_and(|holder| holder != claim));
        }
        Ok(())
    }

    /// Reads the link that the epoch begins with. A member that is coming to the cluster has to fetch it first.
    async fn learn(&mut self) -> Result<()> {
        let ArchiveDeps { state, store, epoch, executor, .. } = &self.deps;
        let (state, key) = (state.clone(), Link::key(epoch.0));
        let Some(record) = executor.run(async move { state.newest(&key) }).await? else {
            sleep(PAUSE).await;
            return Ok(());
        };
        let ledger = LedgerId::parse(&Link::decode(&record.value)?.ledger).ok_or_else(|| {
            Error::new(Code::Corrupt, "the record written by the last restore is corrupt: invalid ledger ID")
        })?;
        self.manifest = Some(Manifest::new(store.clone(), ledger, *epoch));
        Ok(())
    }

    /// The manifest; nothing but [`Step::Learn`] is decided where there is none yet.
    fn manifest(&self) -> Result<Manifest> {
        self.manifest
            .clone()
            .ok_or_else(|| Error::new(Code::Internal, "the archive's ledger ID is not known yet"))
    }

    fn target(&self) -> Target {
        let claim = Claim { epoch: self.deps.epoch, cluster: self.deps.cluster };
        Target { store: self.deps.store.clone(), probed: self.store, claim }
    }

    async fn probe(&mut self) -> Result<()> {
        let ledger = self.manifest()?.ledger();
        let (ArchiveDeps { store, rng, executor, .. }, known) = (&self.deps, self.last_store());
        let has_left = self.deps.state.sealed().segments().iter().any(|segment| segment.stub().is_some());
        let mut report = executor.run(probed(store.clone(), ledger, rng.clone(), known, has_left)).await?;
        let warned = mem::take(&mut self.warned);
        report.warnings.retain(|warning| !warned.contains(warning));
        warn(store.place(), &report.warnings);
        self.deps.progress.note_write_once(store.is_write_once());
        self.remember(report.store).await?;
        self.goes_on_in(report.store);
        Ok(())
    }

    fn last_store(&self) -> LastStore {
        LastStore { io: self.deps.io.clone(), data_dir: self.options.data_dir.clone() }
    }

    async fn remember(&mut self, id: StoreId) -> Result<()> {
        let (known, store) = (self.last_store(), self.deps.store.clone());
        self.is_remembered =
            self.deps.executor.run(async move { remember(&known, store.place(), id) }).await?;
        Ok(())
    }

    /// Forgets the store, so that the new one is probed: it may be another ledger's.
    fn other_store(&mut self) {
        let archive = self.deps.store.place();
        base::warn!(
            archive,
            "the storage at the archive location has changed (emptied, remounted or replaced); checking it before \
             archiving resumes"
        );
        self.store = None;
        self.read_at = None;
        self.deps.progress.note_extent(Extent::default());
    }

    /// What is known of another store says nothing of this one.
    fn goes_on_in(&mut self, store: StoreId) {
        self.deps.progress.note_store(store);
        if self.store.replace(store) != Some(store) {
            self.tip = Tip::default();
            self.read_at = None;
            self.deps.progress.note_objects(SegmentId(0), []);
            self.audit = Audit::at(self.audit.place());
            self.deps.progress.note_wrong(None);
        }
    }

    async fn read(&mut self) -> Result<()> {
        let (manifest, archived) = (self.manifest()?, self.deps.state.archived());
        let has_archived = archived.epoch == self.deps.epoch.0;
        self.check_not_behind(&manifest).await?;
        let begins = self.tip.next == SegmentId(0);
        let start = match begins && !is_planted(self.deps.consensus.sabotage().read_whole_manifest) {
            true => Start::Newest { archived: if has_archived { archived.end } else { 0 } },
            false => Start::Behind(self.tip),
        };
        let segments = self.deps.state.sealed().segments();
        let reading = read(self.target(), manifest, start, segments.clone());
        let Some(Followed { carried, from, tip, objects, has_gap }) = self.deps.executor.run(reading).await?
        else {
            self.other_store();
            return Ok(());
        };
        if !has_gap {
            self.keep_checkpoint(tip).await?;
        }
        let archive = self.deps.store.place();
        match carried {
            0 => {}
            segments if has_archived => {
                base::info!(
                    archive,
                    segments,
                    "the archive's manifest has lost the entries for segments archived before the ledger was restored; \
                     copying the entries again"
                );
            }
            segments => {
                base::info!(
                    archive,
                    segments,
                    "this ledger was restored; reusing the segments archived before the restore"
                );
            }
        }
        if !has_gap && has_archived && tip.next.0 < archived.end {
            let (from, end) = (tip.next.0, archived.end);
            base::info!(
                archive,
                from,
                end,
                "previously archived segments are missing from the archive; uploading them again"
            );
        }
        if begins {
            self.audit.begin(from, segments.iter().any(|segment| is_rewritten(segment)));
        }
        self.audit.add_objects(objects.iter().copied());
        self.deps.progress.note_objects(from, objects);
        self.deps.progress.note_wrong(self.audit.wrong());
        if !has_gap {
            self.deps.progress.note_extent(tip.into());
        }
        self.tip = tip;
        self.has_gap = has_gap;
        self.read_at = Some(Instant::now());
        Ok(())
    }

    /// Refuses to take an archive over that has records which this restored ledger lacks.
    async fn check_not_behind(&self, manifest: &Manifest) -> Result<()> {
        let ArchiveDeps { state, executor, progress, .. } = &self.deps;
        let behind = executor.run(compare(self.target(), manifest.clone(), state.clone())).await?;
        progress.note_missing_records(behind.as_ref().map_or(0, |behind| behind.records()));
        behind.map_or(Ok(()), |behind| Err(Error::new(Code::Io, behind.describe(""))))
    }

    /// Puts the checkpoint of the manifest's end back, if it is missing. No upload waits for one that is damaged or refused.
    async fn keep_checkpoint(&mut self, tip: Tip) -> Result<()> {
        let ArchiveDeps { state, store, executor, .. } = &self.deps;
        let (manifest, mut wrong) = (self.manifest()?, None);
        if let Some(last) = tip.next.0.checked_sub(1).and_then(|last| state.sealed().segment(SegmentId(last)))
        {
            let keep =
                keep_checkpoint(manifest.clone(), self.store, tip.end_seq, self.checkpoint(&*last.open()?)?);
            wrong = match executor.run(keep).await {
                Ok(()) => None,
                Err(error) if is_of_one_segment(&error, &manifest, executor).await => Some(error),
                Err(error) => return Err(error),
            };
        }
        self.audit.note_checkpoint(wrong, self.options.retry_max, store.place());
        Ok(())
    }

    /// Proposes an entry and waits until it is known what became of it; if nothing did, the next look shows it.
    async fn propose(&mut self, archived: Archived) -> Result<()> {
        let committed = timeout(PROPOSAL_TIMEOUT, self.deps.consensus.commit(archived.encode()?)).await;
        self.log_moves = matches!(committed, Ok(Ok(_)));
        if !self.log_moves {
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// What this member vouches for at a segment's end. Only where the segment itself names its key: who has the archive
    /// alone could not tell otherwise whose signature that is.
    fn checkpoint(&self, segment: &Segment) -> Result<Vec<Bytes>> {
        let (size, root) = (segment.summary().end_seq, segment.summary().root_after);
        let Some(signer) = self.deps.signer.as_ref().filter(|_| size > Seq(0)) else { return Ok(Vec::new()) };
        let named = Boundary::decode(&segment.summary().boundary)?.signers;
        if named.iter().all(|enrolment| enrolment.key != *signer.verifier_key()) {
            return Ok(Vec::new());
        }
        let note = Checkpoint::new(signer.name(), size.0, Hash(root))?.sign(signer)?;
        Ok(vec![Bytes::from(note.to_string())])
    }

    /// Tells of a failure, once until something else happens.
    fn fail(&self, step: Step, error: &Error) {
        let ArchiveDeps { state, progress, store, .. } = &self.deps;
        if state.sealed().start_repair(error) {
            base::warn!(%error, "cannot archive a damaged segment; waiting for its repair");
            return;
        }
        let (before, why) = progress.note_failure(error);
        let failure = Failure::of(error);
        if before == Condition::Failing(failure) && why.as_deref() == Some(error.message()) {
            base::debug!(%error, ?step, "archiving failed again");
            return;
        }
        let archive = store.place();
        // A new ledger does wait for its archive.
        let waits = matches!(progress.owner(), Owner::Pending | Owner::Unanswered(_) | Owner::Other(_))
            && !state.has_client_records();
        let retrying = if waits { "retrying" } else { "retrying without blocking writes" };
        match failure {
            Failure::Away | Failure::Full => {
                base::warn!(%error, archive, "the archive is behind; {retrying}");
            }
            Failure::Refused | Failure::Broken => {
                base::error!(
                    %error,
                    archive,
                    "archiving is blocked by this error; {retrying}"
                );
            }
        }
    }
}

fn warn(archive: &str, warnings: &[String]) {
    for warning in warnings {
        base::warn!(archive, "{warning}");
    }
}
