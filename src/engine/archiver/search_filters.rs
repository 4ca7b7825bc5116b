//! Copies search filters to the archive, and brings back those of cold segments that this member lacks: first the heads,
//! then whole files while they fit.
//!
//! No manifest names these [objects](filter_objects), and nothing depends on them: a failure here only makes searches scan.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::backoff::Backoff;
use futures_util::future::{join, join_all};
use replication::raft::Consensus;
use search::piece_filter::{Head, VERSION, VERSIONS};
use store::{
    archive::{Manifest, Store, layout, name::Name},
    sealed::{
        ListedSegment, Sealed,
        search::{Build, Check, Stored},
    },
    state::State,
};
use tokio::time::Instant;
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{
    executor::ArchiveExecutor,
    filter_objects::{self, Upload, name_of},
    ledger::Ledger,
    room::Room,
    stale_filters::StaleFilters,
};
use crate::jobs::{self, Failed, Job, PAUSE};

/// Between two rounds while nothing changes here. A round goes through all segments.
const IDLE_PAUSE: Duration = Duration::from_secs(5);

/// Filters that are fetched at once.
const DOWNLOADS_MAX: usize = 16;

/// Filters that are uploaded at once.
const UPLOADS_MAX: usize = 4;

/// The loop that runs on every member.
#[derive(Debug)]
pub(super) struct FilterCopies {
    pub(super) consensus: Consensus,
    pub(super) ledger: Ledger,
    pub(super) store: Arc<dyn Store>,
    pub(super) executor: Arc<ArchiveExecutor>,
    pub(super) room: Room,
    /// Whether this node writes to the archive.
    pub(super) archives: bool,
    /// How many bytes of filters fit into `storage.tiering.local_bytes_max`, as `tier` says.
    pub(super) bytes_max: Arc<AtomicU64>,
    pub(super) retry_max: Duration,
    /// The longest time for which a listing is believed.
    pub(super) audit_every: Duration,
}

/// Which filters the archive has.
struct Listing {
    there: BTreeSet<SegmentId>,
    /// Wanted here, and missing or damaged there.
    absent: BTreeSet<SegmentId>,
    /// Their filters there lack times that the heads here have, because the archive has refused to replace them.
    outdated: BTreeSet<SegmentId>,
    at: Instant,
    /// When the archive is asked again for the absent ones: the leader may not have copied them yet.
    relisting: Backoff,
}

/// The job that copies filters.
struct Copying {
    copies: FilterCopies,
    listing: Option<Listing>,
    uploads: Failed,
    downloads: Failed,
    /// The changes of the filters and the end of the archive before the last round, and when to go through them again.
    done: Option<((u64, u64), Instant)>,
}

impl Job for Copying {
    const WARNING: &'static str = "cannot copy search filters; retrying";

    async fn step(&mut self) -> Result<bool> {
        let state = &self.copies.ledger.state;
        let seen = (state.sealed().search_filters().changes(), state.archived().end);
        if self.done.is_none_or(|(done, again_at)| done != seen || again_at <= Instant::now()) {
            self.copies.round(&mut self.listing, &mut self.uploads, &mut self.downloads).await?;
            self.done = Some((seen, Instant::now() + IDLE_PAUSE));
        }
        Ok(false)
    }
}

impl FilterCopies {
    /// Copies filters, and beside that renews the stale ones. Goes on until its task is ended.
    pub(super) async fn run(self) {
        let stale = StaleFilters {
            consensus: self.consensus.clone(),
            ledger: self.ledger.clone(),
            store: self.store.clone(),
            executor: self.executor.clone(),
            room: self.room.clone(),
            may_replace: self.archives,
            retry_max: self.retry_max,
            audit_every: self.audit_every,
        };
        let downloads = "cannot fetch a search filter, so searches may download its segment; retrying";
        let retry_max = self.retry_max;
        let copying = Copying {
            listing: None,
            uploads: Failed::of_filters("cannot archive a search filter; retrying", self.retry_max),
            downloads: Failed::of_filters(downloads, self.retry_max),
            done: None,
            copies: self,
        };
        join(Box::pin(jobs::run(copying, retry_max)), Box::pin(stale.run())).await;
    }

    async fn round(
        &mut self,
        listing: &mut Option<Listing>,
        uploads: &mut Failed,
        downloads: &mut Failed,
    ) -> Result<()> {
        let sealed = self.ledger.state.sealed().clone();
        let (to_archive, wanted) = self.sort(&sealed);
        if to_archive.is_empty() && wanted.is_empty() {
            return Ok(());
        }
        let Some(manifest) = self.ledger.manifest(&self.store)? else { return Ok(()) };
        let listing = self.refresh(listing, &wanted).await?;
        if !to_archive.is_empty() {
            listing.there = &listing.there - &sealed.search_filters().take_replaced();
        }
        let uploaded = self.upload_all(&manifest, to_archive, listing, uploads).await;
        self.download_all(&manifest, wanted, listing, downloads).await.and(uploaded)
    }

    async fn upload_all(
        &self,
        manifest: &Manifest,
        mut segments: Vec<Arc<ListedSegment>>,
        listing: &mut Listing,
        failed: &mut Failed,
    ) -> Result<()> {
        let id_of = |segment: &Arc<ListedSegment>| segment.summary().id();
        segments.retain(|segment| !listing.there.contains(&id_of(segment)) && failed.is_due(id_of(segment)));
        for segments in segments.chunks(UPLOADS_MAX) {
            let uploads = segments.iter().map(|segment| {
                self.executor.run(upload(
                    self.ledger.state.clone(),
                    manifest.clone(),
                    self.room.clone(),
                    segment.clone(),
                ))
            });
            for (uploaded, segment) in join_all(uploads).await.into_iter().zip(segments) {
                let is_there =
                    failed.note_of_filter(id_of(segment), uploaded, manifest, &self.executor).await?;
                listing.there.extend((is_there == Some(true)).then_some(id_of(segment)));
            }
        }
        Ok(())
    }

    async fn download_all(
        &self,
        manifest: &Manifest,
        mut wanted: Vec<Arc<ListedSegment>>,
        listing: &mut Listing,
        failed: &mut Failed,
    ) -> Result<()> {
        let sealed = self.ledger.state.sealed();
        let id_of = |segment: &Arc<ListedSegment>| segment.summary().id();
        wanted.retain(|segment| !listing.outdated.contains(&id_of(segment)) && failed.is_due(id_of(segment)));
        for segments in wanted.chunks(DOWNLOADS_MAX) {
            let (there, absent): (Vec<_>, Vec<_>) =
                segments.iter().partition(|segment| listing.there.contains(&id_of(segment)));
            listing.absent.extend(absent.into_iter().map(id_of));
            let downloads = there.iter().map(|&segment| {
                self.executor.run(download(
                    sealed.clone(),
                    self.store.clone(),
                    self.room.clone(),
                    segment.clone(),
                ))
            });
            for (downloaded, id) in join_all(downloads).await.into_iter().zip(there.into_iter().map(id_of)) {
                match downloaded {
                    Err(error) if matches!(error.code(), Code::Corrupt | Code::NotFound) => {
                        listing.there.remove(&id);
                        listing.absent.insert(id);
                    }
                    downloaded => {
                        let is_stored =
                            failed.note_of_filter(id, downloaded, manifest, &self.executor).await?;
                        listing.outdated.extend((is_stored == Some(false)).then_some(id));
                    }
                }
            }
        }
        Ok(())
    }

    /// The segments whose filters the archive should have from this member, and the cold ones that lack a head, or a file that
    /// fits; newest first.
    fn sort(&self, sealed: &Sealed) -> (Vec<Arc<ListedSegment>>, Vec<Arc<ListedSegment>>) {
        let uploads = self.archives && self.consensus.is_leader();
        let archived = SegmentId(if uploads { self.ledger.state.archived().end } else { 0 });
        let (mut to_archive, mut wanted) = (Vec::new(), Vec::new());
        let filters = sealed.search_filters();
        let mut spare =
            self.bytes_max.load(Relaxed).saturating_sub(filters.bytes()).min(self.room.for_copies_bytes());
        for (id, stored) in filters.all().into_iter().rev() {
            match stored {
                Stored::Whole(_) if id < archived => to_archive.extend(sealed.segment(id)),
                Stored::Missing => {
                    wanted.extend(sealed.segment(id).filter(|segment| segment.stub().is_some()))
                }
                Stored::Head(_) if spare > 0 => {
                    let Some(segment) = sealed.segment(id).filter(|segment| segment.stub().is_some()) else {
                        continue;
                    };
                    spare = spare.saturating_sub(filters.whole_bytes(&segment).unwrap_or(0));
                    wanted.extend((spare > 0).then_some(segment));
                }
                _ => {}
            }
        }
        (to_archive, wanted)
    }

    /// Lists the archive's filters again if the `last` listing is old, or says nothing of one that is `wanted`.
    async fn refresh<'a>(
        &self,
        last: &'a mut Option<Listing>,
        wanted: &[Arc<ListedSegment>],
    ) -> Result<&'a mut Listing> {
        let (mut relisting, mut outdated) = (Backoff::new(PAUSE, self.audit_every), BTreeSet::new());
        if let Some(listing) = last.take() {
            let mut ids = wanted.iter().map(|segment| segment.summary().id());
            if ids.all(|id| listing.there.contains(&id) || listing.absent.contains(&id)) {
                if listing.at.elapsed() < self.audit_every
                    && (listing.absent.is_empty() || !listing.relisting.is_due())
                {
                    return Ok(last.insert(listing));
                }
                relisting = listing.relisting;
            }
            if listing.at.elapsed() < self.audit_every {
                outdated = listing.outdated;
            }
        }
        let there = self.executor.run(list(self.ledger.state.sealed().clone(), self.store.clone())).await?;
        relisting.fail();
        Ok(last.insert(Listing { there, absent: BTreeSet::new(), outdated, at: Instant::now(), relisting }))
    }
}

/// The segments of this ledger whose filters the archive has, unless this member has a whole one of a newer version.
async fn list(sealed: Arc<Sealed>, store: Arc<dyn Store>) -> Result<BTreeSet<SegmentId>> {
    let (mut there, mut after, filters) = (BTreeSet::new(), None, sealed.search_filters());
    let is_enough = |name: &Name| {
        let (id, _) = layout::parse_search_filter(name)?;
        let segment = sealed.segment(id)?;
        let version = VERSIONS.into_iter().find(|version| name_of(&segment, *version) == *name)?;
        let has_newer = version < VERSION
            && matches!(filters.stored(id), Some(Stored::Whole(_)))
            && filters.head(&segment).is_some_and(|own| own.version() > version);
        (!has_newer).then_some(id)
    };
    loop {
        let page = store.list_many(layout::SEARCH_FILTERS, after.as_deref()).await?;
        there.extend(page.names.iter().filter_map(is_enough));
        match page.next {
            Some(next) if Some(&next) > after.as_ref() => after = Some(next),
            _ => break,
        }
    }
    base::memory::release_if_idle();
    Ok(there)
}

/// Uploads this member's file. True if the archive then has a filter of the segment that nothing here can improve on.
async fn upload(
    state: Arc<State>,
    manifest: Manifest,
    room: Room,
    segment: Arc<ListedSegment>,
) -> Result<bool> {
    let filters = state.sealed().search_filters();
    let Some(file) = state.has_reached_floor().then(|| filters.read_whole(&segment)).flatten() else {
        return Ok(false);
    };
    let id = segment.summary().id();
    Ok(match filter_objects::put(state, manifest, room, segment, file).await? {
        Upload::Done => true,
        Upload::NotAllowed => false,
        Upload::Refused(error) => {
            base::info!(segment = %id, %error, "the archive keeps an earlier search filter; no records are affected");
            true
        }
    })
}

/// Fetches a cold segment's filter: its head, or all of it if the head is here. False if that head is the better one, and stays.
async fn download(
    sealed: Arc<Sealed>,
    store: Arc<dyn Store>,
    room: Room,
    segment: Arc<ListedSegment>,
) -> Result<bool> {
    let filters = sealed.search_filters();
    if room.is_short() {
        return Err(Error::new(Code::DiskFull, "the disk has no room for search filters"));
    }
    let bytes_of = if filters.head(&segment).is_some() { Head::file_bytes_of } else { Head::bytes_of };
    let bytes = filter_objects::fetch(&*store, &segment, bytes_of).await?;
    let lacks_times =
        |head: Option<Head>| head.is_none_or(|head| filters.lacks_times(&segment, &head) != Ok(false));
    if let Some(fetched) = Head::decode(&bytes, &segment.filter_digest())
        && lacks_times(Some(fetched))
        && !lacks_times(filters.head(&segment))
    {
        return Ok(false);
    }
    filters.store(&segment, &bytes, room.short_below_bytes()).map(|()| true)
}

/// Builds the filter of a segment whose file is about to leave, if the stage that builds them has not come to it. A failure
/// keeps no file here. Blocks.
pub(super) fn build_before_eviction(state: &State, room: &Room, segment: &Arc<ListedSegment>) {
    let filters = state.sealed().search_filters();
    let build = || {
        // Right after a start, nobody may have read the settings yet.
        let _ = state.stream_settings();
        let mut build = Build::start(filters, segment.clone(), Check::Pages, room.short_below_bytes())?;
        while let Some(unfinished) = build {
            build = unfinished.step(filters)?;
        }
        Ok::<_, Error>(())
    };
    if let Err(error) = build() {
        base::warn!(segment = %segment.summary().id(), %error, "moving a segment to the cold tier without a search filter");
    }
}

/// Leaves only the heads of the oldest whole filters of cold segments here, once the archive has the files, until all filters fit
/// into `bytes_max`. False if there is none.
///
/// It ends after a moment, so that no segment waits. The caller goes through all segments before each call, so one filter at a
/// time would make a backlog quadratic.
pub(super) async fn evict_pages(
    state: &Arc<State>,
    manifest: &Manifest,
    executor: &ArchiveExecutor,
    room: &Room,
    bytes_max: u64,
    failed: &mut Failed,
) -> Result<bool> {
    if !state.has_reached_floor() {
        return Ok(false);
    }
    let (sealed, began) = (state.sealed(), Instant::now());
    let (filters, mut next, mut has_cut) = (sealed.search_filters(), SegmentId(0), false);
    let cold = |id| sealed.segment(id).filter(|segment| segment.stub().is_some());
    while (!has_cut || filters.bytes() > bytes_max) && began.elapsed() < PAUSE {
        let (mut ids, mut cuts, mut bytes) = (Vec::new(), Vec::new(), filters.bytes());
        while (ids.is_empty() || bytes > bytes_max && ids.len() < UPLOADS_MAX)
            && let Some(segment) =
                filters.oldest_whole(next, |id| failed.is_due(id) && cold(id).is_some()).and_then(cold)
        {
            ids.push(segment.summary().id());
            next = SegmentId(segment.summary().id().0 + 1);
            bytes = bytes.saturating_sub(filters.whole_bytes(&segment).unwrap_or(0));
            cuts.push(executor.run(cut_to_head(state.clone(), manifest.clone(), room.clone(), segment)));
        }
        if ids.is_empty() {
            break;
        }
        for (cut, id) in join_all(cuts).await.into_iter().zip(ids) {
            has_cut |= failed.note_of_filter(id, cut, manifest, executor).await?.is_some();
        }
    }
    Ok(has_cut)
}

async fn cut_to_head(
    state: Arc<State>,
    manifest: Manifest,
    room: Room,
    segment: Arc<ListedSegment>,
) -> Result<()> {
    let (sealed, id) = (state.sealed(), segment.summary().id());
    let is_there = upload(state.clone(), manifest, room, segment.clone()).await?;
    let _alone = sealed.lock_file(id).await;
    if sealed.segment(id).is_none_or(|now| now.stub().is_none() || now.edition() != segment.edition()) {
        return Ok(());
    }
    if is_there {
        return sealed.search_filters().keep_only_head(&segment);
    }
    let why = "the filter cannot be archived now: it is damaged, or the segment's object is missing or being rewritten";
    Err(Error::new(Code::Unavailable, why))
}
