//! Fetches segments from the archive or a member that has them, and puts them in place one after the other.
//!
//! ```text
//!        ┌─► the archive's object ────────┐
//! list ──┤  it has none, or trouble       ├─► segment-n.seg.part ─► sync ─► verify ─► announce ─► segment-n.seg
//!        └─► parts, PARTS_AT_ONCE at once ┘
//! ```
//!
//! Takes the address of a leader, who says which segments there are, gives files under their final names, each of which
//! was verified from end to end and goes on where the one before it ends. Nothing that another member says is believed:
//! a segment that is not sound is removed, and the leader given up. A crash leaves each segment whole in its place or
//! not at all.
//!
//! Nothing is downloaded unless the disk has room for all that is listed. With [`Tiering`], segments above the node's
//! bound arrive as stubs. The leader's stub is taken if it matches the entry in this node's own archive; nobody reads the object
//! then, until the scrub of the archive does. Otherwise the object is downloaded and verified in full, and its stub is written.

use std::{path::Path, sync::Arc, time::Duration};

use base::{
    env::{Clock, Network},
    planted::{NOT_PLANTED, Planted, is_planted},
    runtime::{HEAVY_BYTES, without_blocking_others},
    threads::behind_others,
};
use parking_lot::Mutex;
use store::{
    archive::{Entry, ObjectRef, damaged::DamagedObjects, object::unpack},
    sealed::Sealed,
    segment::{Idempotency, Segment, SegmentSummary, file_name},
    state::{boundary, link::Link},
};
use types::{
    ACCESS_KEY_PREFIX, NodeId, SegmentId,
    error::{Code, Error, Result},
};
use verify::Chain;

use super::{
    from_archive::FromArchive,
    from_member::{Download, PART_BYTES, ask_for_bytes, ask_with_retries, download_stub},
    install::{Incoming, check_space, free_bytes, has_key_under},
    log_reset::LogReset,
    objects_ahead::ObjectsAhead,
    room::{KeyedShare, Room},
};
use crate::{
    cluster::{
        message::{LISTED_MAX, Listed, PART_BYTES_MAX, Question, decode_list},
        peer::Peer,
        vitals::CatchingUp,
    },
    raft::Ahead,
};

/// The most segments that are planned for at once: a bound on the memory that a leader's list can take.
const PLANNED_MAX: usize = 1 << 20;

/// How segments are fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchOptions {
    /// Bytes of one part, at most [`PART_BYTES_MAX`].
    pub part_bytes: u32,
    /// Free space to leave on the disk: the log needs it more.
    pub free_bytes_min: u64,
    /// How fast they are taken: whoever gives them has other work, and so has a disk that both may share.
    pub bytes_per_sec: u64,
    /// The planted bug: puts segments in place as they came.
    #[doc(hidden)]
    pub skip_verification: Planted,
}

impl FetchOptions {
    /// Large parts as fast as they come, and this much free space.
    #[must_use]
    pub const fn new(free_bytes_min: u64) -> Self {
        Self {
            part_bytes: PART_BYTES,
            free_bytes_min,
            bytes_per_sec: u64::MAX,
            skip_verification: NOT_PLANTED,
        }
    }
}

/// What a node with tiered storage is set to.
#[derive(Clone, Debug)]
pub struct Tiering {
    /// Which node this is.
    pub node: NodeId,
    /// Bytes of segments on this node's disk above which the oldest arrive as stubs.
    pub local_bytes_max: u64,
    /// How old a segment's last record has to be for that.
    pub age_min: Duration,
    /// The time.
    pub clock: Arc<dyn Clock>,
}

/// Fetches for one data directory.
#[derive(Clone, Debug)]
pub struct Fetcher {
    network: Arc<dyn Network>,
    sealed: Arc<Sealed>,
    log_reset: LogReset,
    options: FetchOptions,
    archive: Option<FromArchive>,
    tiering: Option<Tiering>,
    progress: Progress,
    damaged: DamagedObjects,
}

/// How far fetching has come; nothing while nothing is fetched. Cheap to clone; all clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<Option<CatchingUp>>>);

impl Progress {
    /// How far the catch-up is now.
    #[must_use]
    pub fn get(&self) -> Option<CatchingUp> {
        *self.0.lock()
    }

    fn add(&self, bytes: u64) {
        if let Some(now) = &mut *self.0.lock() {
            now.bytes = now.bytes.saturating_add(bytes);
        }
    }

    /// Of `of` segments that are known of, all before `segments` are in place.
    fn have(&self, segments: u64, of: u64) {
        let mut now = self.0.lock();
        let bytes = now.map_or(0, |now| now.bytes);
        *now = Some(CatchingUp { segments, of, bytes });
    }

    fn end(&self) {
        *self.0.lock() = None;
    }
}

impl Fetcher {
    /// Puts what it fetches beside what is `sealed` here, after announcing it to `log_reset`.
    #[must_use]
    pub fn new(
        network: Arc<dyn Network>,
        sealed: Arc<Sealed>,
        log_reset: LogReset,
        options: FetchOptions,
    ) -> Self {
        let part_bytes = options.part_bytes.clamp(1, PART_BYTES_MAX);
        let options = FetchOptions { part_bytes, ..options };
        Self {
            network,
            sealed,
            log_reset,
            options,
            archive: None,
            tiering: None,
            progress: Progress::default(),
            damaged: DamagedObjects::default(),
        }
    }

    /// Asks this archive first.
    #[must_use]
    pub fn with_archive(self, archive: Option<FromArchive>) -> Self {
        Self { archive, ..self }
    }

    /// Keeps stubs of old segments that the archive has.
    #[must_use]
    pub fn with_tiering(self, tiering: Option<Tiering>) -> Self {
        Self { tiering, ..self }
    }

    /// Reports the objects that it finds damaged.
    #[must_use]
    pub fn reporting_to(self, damaged: DamagedObjects) -> Self {
        Self { damaged, ..self }
    }

    /// How far [`Fetcher::fetch_all`] has come.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.progress.clone()
    }

    /// Fetches all segments that the leader has and that are missing here, those that it seals meanwhile included.
    /// Counts in `installed` those that are in place, also when it ends early or is dropped.
    ///
    /// # Errors
    /// [`Code::Unavailable`] when the leader does not answer, [`Code::Corrupt`] when what it gave is not a segment
    /// that goes on from here, [`Code::DiskFull`] and [`Code::Io`] of this disk. The next one may go on from there.
    pub async fn fetch_all(&self, leader: &Ahead, installed: &mut u64) -> Result<()> {
        let _ends = EndsWithIt(&self.progress);
        let mut archive = self.archive.as_ref();
        let mut chain = Chain::behind(self.sealed.segments().iter().map(|segment| segment.summary()));
        let mut verified = Vec::new();
        loop {
            let listed = self.list(leader, chain.segments).await?;
            if listed.is_empty() {
                return Ok(());
            }
            let of = chain.segments + listed.len() as u64;
            let mut room = self.plan(leader, &chain, &listed).await?;
            let mut ahead = ObjectsAhead::new(chain.segments, &listed);
            for (at, &listed) in listed.iter().enumerate() {
                self.progress.have(chain.segments, of);
                let stub_from = room.wants_stub(at).then_some(&mut ahead);
                let (Verified { incoming, summary, bytes, is_salvaged }, from) =
                    self.fetch(leader, &mut archive, listed, &chain, stub_from).await?;
                room.arrived(at, bytes);
                let id = summary.id();
                verified.push(incoming);
                // No start can begin behind a salvaged segment, so it gets its name with the next one.
                if !is_salvaged {
                    let last = summary.last_log;
                    self.log_reset.announce(if last.index > leader.boundary.index {
                        last
                    } else {
                        leader.boundary
                    })?;
                    for incoming in verified.drain(..) {
                        incoming.install()?;
                        *installed += 1;
                    }
                }
                chain.follow(&summary, &self.sealed.dir().join(file_name(id)))?;
                base::info!(%id, end = %chain.end_seq, bytes, %from, "segment fetched");
            }
        }
    }

    /// All segments of the leader from number `first` on.
    async fn list(&self, leader: &Ahead, first: u64) -> Result<Vec<Listed>> {
        let mut all = Vec::new();
        loop {
            let question = Question::List(SegmentId(first + all.len() as u64));
            let page = decode_list(&ask_with_retries(self.peer(leader), question).await?)?;
            all.extend_from_slice(&page);
            if page.len() < LISTED_MAX || all.len() >= PLANNED_MAX {
                return Ok(all);
            }
        }
    }

    /// Says how much disk the `listed` segments need, and refuses them if there is less.
    async fn plan(&self, leader: &Ahead, chain: &Chain, listed: &[Listed]) -> Result<Room> {
        let room = |bound| Room::new(listed.iter().map(|listed| listed.file_bytes).collect(), bound);
        let here = self.sealed.sizes().local_bytes;
        let mut plan =
            room(self.tiering.as_ref().map(|tiering| tiering.local_bytes_max.saturating_sub(here)));
        let free =
            free_bytes(&**self.sealed.io(), self.sealed.dir())?.saturating_sub(self.options.free_bytes_min);
        let mut way_out =
            "set storage.tiering.local_bytes_max below the available space, on all members and with one shared archive, \
             to keep old records only in the archive"
                .to_owned();
        // Until the archive says more: nothing is known of records, and all but the newest segment could be stubs.
        let mut need = plan.need(listed.len().saturating_sub(1), 0);
        if let Some(tiering) = self.tiering.as_ref().filter(|_| plan.wants_stub(0)) {
            match self.archived(tiering, leader, chain, listed).await {
                Ok((segments, stub_bytes)) => need = plan.need(segments, stub_bytes),
                Err(error) => {
                    way_out = format!(
                        "let this node keep old records only in the archive, which currently fails: {}",
                        error.message()
                    );
                    plan = room(None);
                    need = plan.need(listed.len().saturating_sub(1), 0);
                }
            }
        }
        need.check(free, &way_out)?;
        base::info!(
            segments = listed.len(),
            bytes = need.bytes,
            free,
            "the segments to fetch fit on the disk"
        );
        Ok(plan)
    }

    /// How many of the `listed` segments can be stubs, and the least size of those.
    async fn archived(
        &self,
        tiering: &Tiering,
        leader: &Ahead,
        chain: &Chain,
        listed: &[Listed],
    ) -> Result<(usize, u64)> {
        let archive =
            self.archive.as_ref().ok_or_else(|| Error::new(Code::NotFound, "this node has no archive"))?;
        let older = listed.split_last().map_or(listed, |(_newest, older)| older);
        let lacks = || Error::new(Code::NotFound, format!("{} does not have the segments", archive.place()));
        let newest = archive.newest_of(chain.segments, older).await?.ok_or_else(lacks)?;
        archive.share(newest.ledger, leader.leader, tiering.node).await?;
        let segments = newest.object.segment.0.saturating_sub(chain.segments) + 1;
        let share = archive.keyed_share(chain.segments, &older[..older.len().min(segments as usize)]).await;
        Ok((segments as usize, share.stub_bytes_min(newest.end_seq.0.saturating_sub(chain.end_seq.0))))
    }

    /// Fetches the segment behind `chain` under its partial name, and verifies it. An archive that does not have it has
    /// no later one either, and one in trouble is not waited for again, unless stubs are wanted: files from the leader would fill the disk.
    async fn fetch(
        &self,
        leader: &Ahead,
        archive: &mut Option<&FromArchive>,
        listed: Listed,
        chain: &Chain,
        stub_from: Option<&mut ObjectsAhead<'_>>,
    ) -> Result<(Verified, String)> {
        let (mut damage, wants_stub) = (None, stub_from.is_some());
        if let Some(from) = *archive {
            let fetched = match stub_from {
                Some(ahead) => match self.fetch_cold_stub(leader, from, ahead, listed, chain).await? {
                    Some(verified) => {
                        self.progress.add(listed.file_bytes);
                        return Ok((verified, format!("member {}", leader.leader)));
                    }
                    None => self.fetch_stub(from, ahead, listed, chain).await,
                },
                None => self.fetch_from(Origin::Archive(from), listed, chain).await,
            };
            match fetched {
                Ok(verified) => {
                    self.progress.add(listed.file_bytes);
                    return Ok((verified, from.place().to_owned()));
                }
                Err(error) if error.code() == Code::DiskFull => return Err(error),
                Err(error) if error.code() == Code::NotFound => {
                    *archive = None;
                    base::debug!(%error, "fetching segments from the leader");
                }
                Err(error) if error.code() == Code::Conflict => {
                    base::debug!(%error, "fetching the segment from the leader")
                }
                Err(error) if error.code() == Code::Corrupt => {
                    base::warn!(%error, "archive object is damaged; fetching its segment from the leader");
                    damage = Some(error);
                }
                Err(error) => {
                    let place = from.place();
                    base::warn!(%error, archive = place, "cannot fetch segments from the archive; fetching them from the leader");
                    *archive = archive.filter(|_| wants_stub);
                }
            }
        }
        let damaged_in = archive.filter(|_| damage.is_some());
        let verified = match (self.fetch_from(Origin::Leader(leader), listed, chain).await, damaged_in) {
            // The object is damaged, and the leader has no file either.
            (Err(error), Some(archive)) if matches!(error.code(), Code::Unavailable | Code::DiskFull) => {
                let entry = archive.entries(SegmentId(chain.segments), &[listed]).await?.remove(0)?;
                let stub = self.fetch_leaders_stub(leader, archive, &entry, listed, chain).await;
                stub.map(|(incoming, stub)| Verified::of(incoming, &stub)).map_err(|_| error)?
            }
            (verified, _) => verified?,
        };
        if let Some(damage) = damage {
            self.damaged.confirm(verified.summary.id(), damage.message());
        }
        Ok((verified, format!("member {}", leader.leader)))
    }

    /// The leader's stub of a segment that may be a stub here, too. None where the object has to tell more, or say what is wrong.
    async fn fetch_cold_stub(
        &self,
        leader: &Ahead,
        archive: &FromArchive,
        ahead: &mut ObjectsAhead<'_>,
        listed: Listed,
        chain: &Chain,
    ) -> Result<Option<Verified>> {
        let fetched = async {
            let entry = ahead.entry(archive, SegmentId(chain.segments)).await?;
            let (incoming, stub) = self.fetch_leaders_stub(leader, archive, &entry, listed, chain).await?;
            let refusal = match self.needs_file(archive, &stub) {
                Ok(false) => return Ok(Verified::of(incoming, &stub)),
                Ok(true) => Error::new(Code::Conflict, "this member keeps the segment's file"),
                Err(error) => error,
            };
            incoming.discard_on_error(Err(refusal))
        };
        match fetched.await {
            Err(error) if error.code() == Code::DiskFull => Err(error),
            Err(error) => {
                base::debug!(%error, segment = chain.segments, "not taking the leader's stub");
                Ok(None)
            }
            verified => verified.map(Some),
        }
    }

    /// Takes the leader's stub of the segment behind `chain` if it matches `entry`, and the leader's copies of the API keys in it.
    async fn fetch_leaders_stub(
        &self,
        leader: &Ahead,
        archive: &FromArchive,
        entry: &Entry,
        listed: Listed,
        chain: &Chain,
    ) -> Result<(Incoming, Segment)> {
        let (id, peer, io, dir) =
            (SegmentId(chain.segments), self.peer(leader), self.sealed.io(), self.sealed.dir());
        let incoming = Incoming::create_stub(io, dir, id)?;
        let fetched = async {
            download_stub(peer, id, &*incoming.file, listed.file_bytes.saturating_mul(2)).await?;
            let stub = without_blocking_others(HEAVY_BYTES, || incoming.verify_stub())?;
            check_continues(stub.summary(), listed, chain.clone(), &incoming.path)?;
            archive.check_stub(&stub, entry).await?;
            check_space(&**io, dir, id, stub.local_bytes(), self.options.free_bytes_min)?;
            if has_key_under(&stub, ACCESS_KEY_PREFIX)? {
                let lines = ask_for_bytes(peer, Question::AccessRecords(id)).await?;
                without_blocking_others(HEAVY_BYTES, || self.sealed.keep_access_lines(&stub, &lines))?;
            }
            Ok(stub)
        };
        let stub = incoming.discard_on_error(fetched.await)?;
        Ok((incoming, stub))
    }

    async fn fetch_from(&self, origin: Origin<'_>, listed: Listed, chain: &Chain) -> Result<Verified> {
        let id = SegmentId(chain.segments);
        let incoming = self.create(id, listed)?;
        let FetchOptions { part_bytes, bytes_per_sec, skip_verification, .. } = self.options;
        let filled = match origin {
            Origin::Leader(leader) => {
                let mut download = Download {
                    from: self.peer(leader),
                    id,
                    file_bytes: listed.file_bytes,
                    part_bytes,
                    bytes_per_sec,
                    on_part: &|bytes| self.progress.add(bytes),
                };
                download.follow_conversion().await;
                download.write_to(&*incoming.file, &incoming.path).await
            }
            Origin::Archive(archive) => archive.fetch(id, &listed.digest, incoming.file.clone()).await,
        };
        incoming.discard_on_error(filled)?;
        let (filled, chain) = (incoming.clone(), chain.clone());
        let verified = behind_others(move || match is_planted(skip_verification) {
            true => filled.open(),
            false => verify(&filled, listed, chain).and_then(|_| filled.open()),
        });
        let segment = incoming.discard_on_error(verified.await.flatten())?;
        Ok(Verified::of(incoming, &segment))
    }

    /// Fetches the object of the segment behind `chain` and verifies it, and writes its stub; or its file, if tiered
    /// storage would keep that.
    async fn fetch_stub(
        &self,
        archive: &FromArchive,
        ahead: &mut ObjectsAhead<'_>,
        listed: Listed,
        chain: &Chain,
    ) -> Result<Verified> {
        let (packed, object) = ahead.take(archive, SegmentId(chain.segments)).await?;
        let chain = chain.clone();
        // The thread only reads: it goes on when this is dropped, and must not write beside the next attempt.
        let verified = behind_others(move || {
            check_continues(packed.summary(), listed, chain, packed.path())?;
            packed.verify(|_| ()).map(|()| packed)
        });
        let packed = verified.await.flatten()?;
        without_blocking_others(HEAVY_BYTES, || match self.needs_file(archive, &packed)? {
            true => self.write_file(&packed, listed),
            false => self.write_stub(&packed, &object),
        })
    }

    /// Whether tiered storage would keep this segment's file.
    fn needs_file(&self, archive: &FromArchive, segment: &Segment) -> Result<bool> {
        // The link says whose archive it is, so it is read before the archive can be.
        Ok(has_key_under(segment, &Link::key(archive.epoch().0))?
            || segment.is_salvaged()
            || segment.summary().records() == 0
            || !self.is_old(segment.summary()))
    }

    fn is_old(&self, summary: &SegmentSummary) -> bool {
        self.tiering.as_ref().is_some_and(|Tiering { age_min, clock, .. }| {
            Duration::from_millis(clock.now_ms().saturating_sub(summary.last_timestamp_ms)) >= *age_min
        })
    }

    fn write_stub(&self, packed: &Segment, object: &ObjectRef) -> Result<Verified> {
        let (io, dir, summary) = (self.sealed.io(), self.sealed.dir(), packed.summary().clone());
        let mut share = KeyedShare::default();
        share.add(summary.records(), packed.keyless_events());
        check_space(
            &**io,
            dir,
            summary.id(),
            share.stub_bytes_min(summary.records()),
            self.options.free_bytes_min,
        )?;
        self.sealed.keep_access_records_of(packed)?;
        // Only the newest segment tells whether the outcomes have expired; they are dropped after the restart.
        let (incoming, bytes) = Incoming::stub(io, dir, packed, object, Idempotency::Keep)?;
        Ok(Verified { incoming, summary, bytes, is_salvaged: false })
    }

    fn write_file(&self, packed: &Segment, listed: Listed) -> Result<Verified> {
        let incoming = self.create(packed.summary().id(), listed)?;
        let written = unpack(packed, incoming.file.clone()).and_then(|()| incoming.open());
        let file = incoming.discard_on_error(written)?;
        Ok(Verified::of(incoming, &file))
    }

    /// An empty file for a segment, if the disk has room for all of it.
    fn create(&self, id: SegmentId, listed: Listed) -> Result<Incoming> {
        let (io, dir) = (self.sealed.io(), self.sealed.dir());
        check_space(&**io, dir, id, listed.file_bytes, self.options.free_bytes_min)?;
        Incoming::create(io, dir, id)
    }

    fn peer<'a>(&'a self, leader: &'a Ahead) -> Peer<'a> {
        Peer { network: &*self.network, id: leader.leader, address: &leader.address }
    }
}

/// Checks every byte of a fetched file, and that it continues `chain`.
fn verify(incoming: &Incoming, listed: Listed, chain: Chain) -> Result<SegmentSummary> {
    incoming.verify(|summary| check_continues(summary, listed, chain, &incoming.path))
}

/// Checks that the segment in `path` is the listed one, and continues `chain`.
fn check_continues(summary: &SegmentSummary, listed: Listed, mut chain: Chain, path: &Path) -> Result<()> {
    if summary.digest != listed.digest {
        let what = format!("{} is not the segment that was listed", path.display());
        return Err(Error::new(Code::Corrupt, what));
    }
    chain.follow(summary, path)?;
    // A start has to be able to begin from this segment.
    boundary::Boundary::decode(&summary.boundary).map(drop)
}

/// A segment that only lacks its name.
struct Verified {
    incoming: Incoming,
    summary: SegmentSummary,
    /// What it takes on the disk.
    bytes: u64,
    is_salvaged: bool,
}

impl Verified {
    fn of(incoming: Incoming, segment: &Segment) -> Self {
        let (summary, bytes) = (segment.summary().clone(), segment.local_bytes());
        Self { incoming, summary, bytes, is_salvaged: segment.is_salvaged() }
    }
}

/// Where a segment comes from.
#[derive(Clone, Copy)]
enum Origin<'a> {
    Archive(&'a FromArchive),
    Leader(&'a Ahead),
}

/// Fetching may be dropped at any point, and is over then.
struct EndsWithIt<'a>(&'a Progress);

impl Drop for EndsWithIt<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}
