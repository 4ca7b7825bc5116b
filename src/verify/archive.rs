//! Verifying an archive: first how its entries fit together, then every record of every object.
//!
//! ```text
//! marker ─► newest epoch's entries, in order ─► last object's footer: who signs
//!                     │
//!                     ▼ threads, an object each
//!           fetched once, hashed ─► Segment::verify ─► as its entry says? ─► Keeper
//!                                                          │ in order
//!                                                          ▼
//!                                                        chain ─► Report
//! ```
//!
//! The walk is in `walk`; what is held against it besides the entries in `notes` (signed checkpoints) and `ends` (whether
//! there was more than the manifest tells). `editions` is about objects that retention replaces meanwhile.
//!
//! Takes a store, gives a [`Report`] or the first thing that is wrong, by its object's name. Memory is an object for
//! each thread (large ones lie in a file meanwhile), its keys, and the manifest's entries. There are two threads at
//! least: while one object is on its way another one is verified. Objects that no entry names are left out and told.
//!
//! This module does not own what becomes of a verified segment: a [`Keeper`] may put it somewhere, or have it already.

mod editions;
mod ends;
mod notes;
mod remains;
mod walk;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use proof::{Hash, checkpoint::Checkpoint, note};
use store::{
    archive::{
        Cold, Entry, Epoch, LedgerId, Manifest, Marker, Store, Tip, Trouble,
        fence::{self, Claim},
        layout,
        manifest::{self, Fork},
        marks,
        name::Name,
        object::read_twice,
    },
    segment::{BlockCache, Loss, Segment},
};
use tokio::runtime::Handle;
use types::{
    SegmentId, Seq,
    error::{Code, Error, Result},
};

use self::notes::Places;
pub use self::walk::Walked;
use super::{
    Note,
    directory::{LeftBehind, Progress, Report, whole},
    links,
};

/// Objects that no entry names, told by name.
const STRAY_NAMES_MAX: usize = 100;

/// What becomes of verified segments.
pub trait Keeper: Sync {
    /// The entry's segment, if it is at hand already; it is verified like any other, and where it is not whole,
    /// fetched.
    ///
    /// # Errors
    /// Whatever ends the walk.
    fn at_hand(&self, entry: &Entry) -> Result<Option<Segment>>;

    /// A segment that was fetched and has been verified.
    ///
    /// # Errors
    /// Whatever ends the walk.
    fn keep(&self, entry: &Entry, segment: &Segment) -> Result<()>;

    /// A segment that was at hand and has been verified.
    #[doc(hidden)]
    fn reuse(&self, _: &Segment) -> Result<()> {
        Ok(())
    }
}

/// Keeps nothing.
#[derive(Clone, Copy, Debug)]
pub struct LookOnly;

impl Keeper for LookOnly {
    fn at_hand(&self, _: &Entry) -> Result<Option<Segment>> {
        Ok(None)
    }

    fn keep(&self, _: &Entry, _: &Segment) -> Result<()> {
        Ok(())
    }
}

/// An archive whose entries fit together, and whose objects are to be verified.
#[derive(Debug)]
pub struct Archived {
    store: Arc<dyn Store>,
    marker: Marker,
    epoch: Epoch,
    entries: Vec<Entry>,
    boundary: Vec<u8>,
    notes: Vec<(String, Bytes)>,
    unnamed: Vec<String>,
    cache: Arc<BlockCache>,
    /// Who may write to the archive.
    holder: Option<Claim>,
    /// The newest epoch that has a manifest here.
    newest: Epoch,
    /// Where earlier epochs part from this one.
    forks: Vec<(Epoch, Result<Fork>)>,
    /// Later ones, which have claimed it or would be next, and have no manifest.
    later: Vec<Epoch>,
    /// Why there may be more than its entries tell.
    open_end: Option<String>,
    /// Where its checkpoints are, besides the newest.
    checkpoints: Places,
    /// Whether damaged objects are salvaged.
    skips_damage: bool,
    /// The last segments, which are left out because no epoch can go on from them.
    lost_end: Vec<Loss>,
    /// The entries that are lost, and were derived from their objects.
    derived: Vec<Name>,
}

/// What an archive is opened for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Verify,
    Restore,
    Salvage,
}

impl Archived {
    /// Reads the marker, every entry of `epoch` or else of the newest one, the newest checkpoints and the end of the last object, and
    /// checks that each entry continues the one before it.
    ///
    /// # Errors
    /// [`Code::Malformed`] when there is no archive, or the epoch has not archived here; [`Code::Corrupt`] with the first
    /// object that is missing, damaged or out of place; others as the store's.
    pub async fn open(store: Arc<dyn Store>, epoch: Option<Epoch>) -> Result<Self> {
        Self::open_for(store, epoch, Purpose::Verify).await
    }

    /// As [`Archived::open`], for a restore: lost entries are derived from their objects. With `skips_damage`, so are
    /// those at the manifest's end, and what is left of a damaged object takes its place.
    #[doc(hidden)]
    pub async fn open_with(store: Arc<dyn Store>, epoch: Option<Epoch>, skips_damage: bool) -> Result<Self> {
        Self::open_for(store, epoch, if skips_damage { Purpose::Salvage } else { Purpose::Restore }).await
    }

    async fn open_for(store: Arc<dyn Store>, epoch: Option<Epoch>, purpose: Purpose) -> Result<Self> {
        // Marker and fence have no checksums: a byte that is spoiled on its way shows as a contradiction later.
        read_twice(|| Self::open_once(store.clone(), epoch, purpose)).await
    }

    async fn open_once(store: Arc<dyn Store>, epoch: Option<Epoch>, purpose: Purpose) -> Result<Self> {
        let (marker, skips_damage) = (read_marker(&*store).await?, purpose == Purpose::Salvage);
        let manifest_of = |epoch| {
            let manifest = Manifest::new(store.clone(), marker.ledger, epoch);
            if purpose == Purpose::Verify { manifest } else { manifest.deriving() }
        };
        let mut newest = manifest::newest_epoch(&*store).await?.unwrap_or(Epoch::FIRST);
        // The next epoch may have lost its entry 0.
        if let Some(next) = newest.0.checked_add(1).map(Epoch)
            && purpose != Purpose::Verify
            && manifest_of(next).has_begun().await?
        {
            newest = next;
        }
        let unknown = |epoch: Epoch| {
            let (place, newest) = (store.place(), newest.0);
            let what = format!("epoch {} has no manifest in {place}: the newest is {newest}", epoch.0);
            Err(Error::new(Code::Malformed, what))
        };
        let epoch = match epoch {
            Some(epoch) if epoch == Epoch(0) || epoch > newest => return unknown(epoch),
            chosen => chosen.unwrap_or(newest),
        };
        let holder = fence::holder(&*store).await?;
        let manifest = manifest_of(epoch);
        let mut entries = Vec::new();
        let tip = manifest.follow(Tip::default(), |entry| {
            entries.push(entry.clone());
            Ok(())
        });
        let mut tip = tip.await?;
        while skips_damage
            && let Some(entry) = manifest.derive_behind_end(tip.next).await?
            && tip.follow(&entry).is_ok()
        {
            entries.push(entry);
        }
        if entries.is_empty() && epoch < newest {
            return unknown(epoch);
        }
        let whole_tip = (tip.next, tip.end_seq);
        let lost_end =
            if skips_damage { remains::cut_lost_end(&*store, &mut entries).await? } else { Vec::new() };
        tip.end_seq = entries.last().map_or(Seq(0), |last| last.end_seq);
        let boundary = match entries.last() {
            Some(last) => match Cold::open(store.clone(), &last.object, &last.digest).await {
                Ok(last) => last.summary().boundary.clone(),
                Err(error) if purpose != Purpose::Verify => {
                    return Err(error.of_damage(Some(last.object.segment)));
                }
                Err(error) => return Err(editions::explain(&store, last, newest, error).await),
            },
            None => Vec::new(),
        };
        let notes = manifest.checkpoints(tip.end_seq).await?;
        let named = |note: Bytes| {
            // The note has been parsed before.
            let size = note::Note::parse(&note).and_then(|note| note.text().parse::<Checkpoint>());
            let size = size.map_or(0, |checkpoint| checkpoint.size());
            let name = layout::checkpoint(epoch, size, blake3::hash(&note).as_bytes());
            (format!("{name} in {}", store.place()), note)
        };
        let notes = notes.into_iter().map(named).collect();
        let unnamed = unnamed(&*store, epoch, &entries).await?;
        let own = |id: SegmentId| {
            entries.get(usize::try_from(id.0).ok()?).map(|entry| (entry.digest, entry.end_seq))
        };
        let forks = manifest.forks(own).await?;
        let shared: Vec<_> = forks
            .iter()
            .filter_map(|(epoch, fork)| fork.as_ref().ok().map(|fork| (*epoch, fork.shared)))
            .collect();
        let checkpoints = notes::earlier(&manifest, &shared, tip.end_seq).await?;
        let mut later: Vec<Epoch> = newest.0.checked_add(1).map(Epoch).into_iter().collect();
        later.extend(holder.map(|holder| holder.epoch).filter(|claimed| !later.contains(claimed)));
        // An earlier one was chosen by somebody who knows that there are others.
        later.retain(|later| *later > newest && epoch == newest);
        let open_end = ends::judge(&manifest, whole_tip, &later).await?;
        let cache = BlockCache::scratch();
        Ok(Self {
            store,
            marker,
            epoch,
            entries,
            boundary,
            notes,
            unnamed,
            cache,
            holder,
            newest,
            forks,
            later,
            open_end,
            checkpoints,
            skips_damage,
            lost_end,
            derived: manifest.derived(),
        })
    }

    /// Leaves out all but the first `segments`, for a restore. [`Archived::boundary`] and the checkpoints stay those of the whole.
    #[doc(hidden)]
    pub fn truncate(&mut self, segments: u64) {
        self.entries.truncate(usize::try_from(segments).unwrap_or(usize::MAX));
        self.open_end = None;
    }

    /// Whose archive it is, and which one.
    #[must_use]
    pub const fn marker(&self) -> &Marker {
        &self.marker
    }

    /// The epoch whose entries these are.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The epoch that a restore begins; `None` when there is no further one.
    #[must_use]
    pub fn next_epoch(&self) -> Option<Epoch> {
        let newest = self.holder.map_or(self.newest, |holder| holder.epoch.max(self.newest));
        newest.0.checked_add(1).map(Epoch)
    }

    /// The cluster that has archived in this epoch, where it is known.
    #[must_use]
    pub fn cluster(&self) -> Option<LedgerId> {
        match self.holder.filter(|holder| holder.epoch == self.epoch) {
            Some(holder) => Some(holder.cluster),
            None => (self.epoch == Epoch::FIRST).then_some(self.marker.ledger),
        }
    }

    /// Its entries.
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The entries that are damaged or missing, and were derived from their objects.
    #[doc(hidden)]
    pub fn derived_entries(&self) -> &[Name] {
        &self.derived
    }

    /// How many records there are to verify.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.entries.last().map_or(0, |last| last.end_seq.0)
    }

    /// The state that the last segment ends with; see [`Plan::boundary`](super::Plan::boundary).
    #[must_use]
    pub fn boundary(&self) -> &[u8] {
        &self.boundary
    }

    /// The newest signed checkpoints in it, and what to call them; who has signed them is for [`Note::read`] to say.
    #[must_use]
    pub fn notes(&self) -> &[(String, Bytes)] {
        &self.notes
    }

    /// Verifies every record on `threads` threads, two at least, and that every note agrees that covers no more than
    /// these. `runtime` drives the store; it has a thread of its own.
    ///
    /// # Errors
    /// [`Code::Corrupt`] with the first object that is damaged, or the first note that does not agree; others as the
    /// store's and those of `keeper`.
    pub fn verify(
        &self,
        runtime: &Handle,
        notes: &[Note],
        threads: usize,
        progress: &Progress,
        keeper: &impl Keeper,
    ) -> Result<Report> {
        whole(self.verify_remains(runtime, notes, threads, progress, keeper)?)
    }

    /// As [`Archived::verify`], and gives what is lost. The report does not vouch for the records of salvaged segments.
    #[doc(hidden)]
    pub fn verify_remains(
        &self,
        runtime: &Handle,
        notes: &[Note],
        threads: usize,
        progress: &Progress,
        keeper: &impl Keeper,
    ) -> Result<(Report, Vec<Loss>)> {
        self.verify_behind(&mut Walked::default(), runtime, notes, threads, progress, keeper)
    }

    /// Verifies the segments that `walked` has not passed, and reports on all.
    fn verify_behind(
        &self,
        walked: &mut Walked,
        runtime: &Handle,
        notes: &[Note],
        threads: usize,
        progress: &Progress,
        keeper: &impl Keeper,
    ) -> Result<(Report, Vec<Loss>)> {
        let (notes, ahead): (Vec<&Note>, Vec<&Note>) =
            notes.iter().partition(|note| note.checkpoint.size() <= self.records());
        // The root at a segment's end is in its footer, and need not be computed.
        let sizes = notes.iter().map(|note| note.checkpoint.size());
        let mut sizes: Vec<u64> = sizes.filter(|size| self.root_at_end(*size).is_none()).collect();
        sizes.sort_unstable();
        walk::rest(self, walked, runtime, threads, sizes, progress, keeper)?;
        let Walked { roots, links, chain, raw_bytes, .. } = &*walked;
        let mut losses = walked.losses.clone();
        losses.sort_by_key(|loss| loss.segment);
        losses.extend(self.lost_end.iter().cloned());
        // Which names a log had before its last one is its operator's affair.
        let newest: Vec<&Note> = notes.iter().copied().filter(|note| !note.is_earlier).collect();
        links::check_order(links, &newest, Some(&self.marker.ledger.to_string()))?;
        let (mut checkpoints, mut earlier_checkpoints) = (Vec::new(), 0);
        // If the newest checkpoints are of unknown keys, the report names the newest that counts.
        let signed = notes.iter().filter(|note| note.is_trusted()).map(|note| note.size()).max();
        let is_newest_trusted = newest.iter().any(|note| note.is_trusted() && Some(note.size()) == signed);
        for note in notes {
            let root = self.known_root(note.checkpoint.size(), roots);
            if root.is_none() && !losses.is_empty() {
                continue;
            }
            let checked = note.check(root.as_ref())?;
            match note.is_earlier && (is_newest_trusted || Some(note.size()) != signed) {
                _ if !note.is_trusted() => {}
                true => earlier_checkpoints += 1,
                false => checkpoints.push(checked),
            }
        }
        let open_end = self.open_end(runtime)?;
        let report = Report {
            records: chain.end_seq,
            segments: chain.segments,
            cold: Vec::new(),
            root: chain.root,
            last_log: chain.last_log,
            last_timestamp_ms: chain.last_timestamp_ms,
            raw_bytes: *raw_bytes,
            file_bytes: self.entries.iter().map(|entry| entry.object.bytes).sum(),
            checkpoints,
            ahead: ahead.into_iter().map(Note::told).collect(),
            unfinished: self.unnamed.clone(),
            stray: Vec::new(),
            wal: None,
            earlier_checkpoints,
            checkpoints_left_out: self.checkpoints.left_out,
            open_end,
            epoch: Some(self.epoch.0),
            left_behind: self.left_behind(),
            damaged_earlier: self.damaged_earlier(),
        };
        Ok((report, losses))
    }

    /// Fetches a segment. Its bytes are those that the entry names.
    fn fetch(&self, runtime: &Handle, entry: &Entry) -> Result<Segment> {
        let file = runtime.block_on(remains::fetch(&*self.store, entry, self.skips_damage))?;
        Segment::from_file(file, &self.path(entry), Arc::clone(&self.cache))
    }

    fn entry(&self, number: u64) -> Result<&Entry> {
        let entry = usize::try_from(number).ok().and_then(|at| self.entries.get(at));
        entry.ok_or_else(|| Error::new(Code::Internal, format!("manifest entry {number} not found")))
    }

    /// Records of earlier epochs that this one does not go on from.
    fn left_behind(&self) -> Vec<LeftBehind> {
        let forks = self.forks.iter().filter_map(|(_, fork)| fork.as_ref().ok());
        let left = forks.filter(|fork| fork.leaves_records());
        left.map(|fork| LeftBehind { epoch: fork.epoch.0, from: fork.shared, end: fork.end }).collect()
    }

    fn damaged_earlier(&self) -> Vec<String> {
        let damaged = self.forks.iter().filter_map(|(_, fork)| fork.as_ref().err());
        damaged.map(ToString::to_string).collect()
    }

    fn known_root(&self, size: u64, roots: &BTreeMap<u64, Hash>) -> Option<Hash> {
        match size {
            0 => Some(Hash::EMPTY_ROOT),
            _ => roots.get(&size).copied().or_else(|| self.root_at_end(size)),
        }
    }

    /// The root of a tree that ends with a segment, as its entry says; it is true when the segment has been verified.
    fn root_at_end(&self, size: u64) -> Option<Hash> {
        let first = self.entries.partition_point(|entry| entry.end_seq.0 < size);
        let entry = self.entries.get(first).filter(|entry| entry.end_seq.0 == size);
        entry.map(|entry| Hash(entry.root_after))
    }

    /// Why there may be more, if it is still so: a node that was at it has come further by now.
    fn open_end(&self, runtime: &Handle) -> Result<Option<String>> {
        if self.open_end.is_none() {
            return Ok(None);
        }
        let end = self.entries.last().map_or((SegmentId(0), Seq(0)), |last| {
            (SegmentId(last.object.segment.0.saturating_add(1)), last.end_seq)
        });
        runtime.block_on(async {
            let manifest = Manifest::new(self.store.clone(), self.marker.ledger, self.epoch);
            if manifest.entry(end.0).await?.is_some() {
                return Ok(None);
            }
            ends::judge(&manifest, end, &self.later).await
        })
    }

    /// What errors call an entry's object.
    fn path(&self, entry: &Entry) -> PathBuf {
        Path::new(self.store.place()).join(entry.object.name().as_str())
    }
}

async fn read_marker(store: &dyn Store) -> Result<Marker> {
    let (name, place) = (layout::marker(), store.place());
    let object = match store.get(&name).await {
        Ok(object) => object,
        Err(error) if error.trouble() == Trouble::NotFound => {
            let ledger = marks::ledger_of_entries(store).await?;
            let why = marks::why_marker_is_lost(store, ledger.is_some());
            let what = match ledger {
                Some(ledger) => {
                    format!(
                        "{place} holds segments of the ledger {ledger}, but its marker {name} is missing.{why}"
                    )
                }
                None => format!("no archive found in {place}: {name} is missing.{why}"),
            };
            let what = what.trim_end_matches('.');
            return Err(Error::new(Code::Malformed, what));
        }
        Err(error) => return Err(error.into()),
    };
    Marker::decode(&object.bytes).ok_or_else(|| {
        let what = format!(
            "{name} in {place} is damaged. This file identifies the archive's ledger and must be recreated"
        );
        Error::new(Code::Corrupt, what)
    })
}

/// Names of packed segments of an epoch that no entry names: on their way, or left behind by a crash.
async fn unnamed(store: &dyn Store, epoch: Epoch, entries: &[Entry]) -> Result<Vec<String>> {
    let named: BTreeSet<_> = entries.iter().map(|entry| entry.object.name()).collect();
    let (mut unnamed, mut after) = (Vec::new(), None);
    loop {
        let page = store.list_many(&layout::segments(epoch), after.as_deref()).await?;
        let others = page.names.iter().filter(|name| !named.contains(*name)).map(ToString::to_string);
        unnamed.extend(others.take(STRAY_NAMES_MAX - unnamed.len()));
        match page.next {
            Some(next) if unnamed.len() < STRAY_NAMES_MAX => after = Some(next),
            _ => return Ok(unnamed),
        }
    }
}
