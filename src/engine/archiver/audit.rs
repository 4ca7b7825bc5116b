//! The audit: reads every entry of the manifest, and asks for the size of every object, but for none of their bytes.
//!
//! It goes in slices between uploads, and keeps its place: a pass that is begun again goes on from there, and ends with the
//! segments before that place. A missing entry is written again. An object that is gone or has another size is handed to
//! [`mend`](super::mend). One that has other bytes is found by a read, an eviction or `scribe verify --archive`. At its end the
//! audit lists the archive, and hands retention the segments of which an earlier edition is there.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt, stream};
use store::{
    archive::{Entry, Manifest, ObjectRef, Store, Trouble, layout, marker::StoreId},
    sealed::{Sealed, Segments},
};
use tokio::time::Instant;
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{leftovers::Search, work::is_same};

/// Requests that are under way at once.
const REQUESTS: usize = 16;

/// Entries that are read between two looks at whether a new segment waits.
const SLICE: usize = 64;

/// What is still to be checked, and the findings so far.
#[derive(Debug, Default)]
pub(super) struct Audit {
    /// The next entry to read, how many are left, and the end at which the pass goes on with entry 0.
    place: u64,
    unread: u64,
    end: u64,
    /// Entries that are to be written again.
    missing: BTreeSet<SegmentId>,
    /// Entries that could not be read or written, with the reason and the time of the next try.
    bad: BTreeMap<SegmentId, (Error, Instant)>,
    waiting: VecDeque<ObjectRef>,
    /// Whether earlier editions are still to be looked for, after the objects.
    wants_leftovers: bool,
    /// When the next objects may be looked for; none for at once.
    not_before: Option<Instant>,
    /// The objects that the store refuses to tell of, each with the reason. They take turns from the segment `refused_turn`
    /// on, a few after each pause, so that thousands cost no more requests than one.
    refused: BTreeMap<SegmentId, (ObjectRef, Error)>,
    refused_turn: u64,
    refused_not_before: Option<Instant>,
    /// With the time of the next try.
    wrong_checkpoint: Option<(Error, Instant)>,
    /// Why objects could not be looked for, until all have been.
    failed: Option<Error>,
}

/// The next piece of an audit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Piece {
    /// Write this entry again.
    Missing(SegmentId),
    /// Look for the next objects.
    Objects,
    /// Read these entries again.
    Bad(Vec<SegmentId>),
    /// Read the next entries of the pass.
    Slice(Vec<SegmentId>),
    /// Look for these objects again.
    Refused(Vec<ObjectRef>),
    /// Write the newest checkpoint again.
    Checkpoint,
    /// Look for earlier editions.
    Leftovers,
}

impl Audit {
    /// No pass, and no findings. The next pass begins at `place`.
    pub(super) fn at(place: u64) -> Self {
        Self { place, ..Self::default() }
    }

    /// Where the pass is; 0 between passes.
    pub(super) const fn place(&self) -> u64 {
        self.place
    }

    /// Begins a pass over the entries before `end`.
    pub(super) fn begin(&mut self, end: SegmentId, has_editions: bool) {
        (self.end, self.unread) = (end.0, end.0);
        self.place = if self.place < end.0 { self.place } else { 0 };
        self.missing.clear();
        self.bad.retain(|id, _| *id < end);
        self.waiting.clear();
        self.wants_leftovers = has_editions;
        self.not_before = None;
    }

    /// Whether the pass has entries left to read.
    pub(super) const fn is_reading(&self) -> bool {
        self.unread > 0
    }

    /// What is to be done now, if anything is.
    pub(super) fn due(&self) -> Option<Piece> {
        let now = Instant::now();
        let bad = self.bad.iter().filter(|(_, (_, again))| *again <= now).map(|(id, _)| *id);
        let bad = Vec::from_iter(bad.take(SLICE));
        if let Some(id) = self.missing.first() {
            Some(Piece::Missing(*id))
        } else if !self.waiting.is_empty() && self.not_before.is_none_or(|at| at <= now) {
            Some(Piece::Objects)
        } else if self.is_reading() {
            let count = self.unread.min(SLICE as u64) as usize;
            Some(Piece::Slice((self.place..self.end).take(count).map(SegmentId).collect()))
        } else if self.wants_leftovers && self.waiting.is_empty() {
            Some(Piece::Leftovers)
        } else if self.wrong_checkpoint.as_ref().is_some_and(|(_, again)| *again <= now) {
            Some(Piece::Checkpoint)
        } else if !bad.is_empty() {
            Some(Piece::Bad(bad))
        } else {
            let turn = SegmentId(self.refused_turn);
            let refused =
                self.refused.range(turn..).chain(self.refused.range(..turn)).map(|(_, (object, _))| *object);
            let is_due =
                !self.refused.is_empty() && self.not_before.max(self.refused_not_before) <= Some(now);
            is_due.then(|| Piece::Refused(refused.take(REQUESTS).collect()))
        }
    }

    /// Goes on behind a slice of so many entries.
    pub(super) const fn pass(&mut self, entries: u64) {
        self.unread -= entries;
        self.place = if self.unread == 0 { 0 } else { (self.place + entries) % self.end };
    }

    /// Records what an entry names, that it is missing, or what is wrong with it. A bad one is read again after `retry`.
    pub(super) fn note_entry(
        &mut self,
        id: SegmentId,
        found: Result<Option<ObjectRef>>,
        retry: Duration,
        archive: &str,
    ) {
        self.missing.remove(&id);
        match found {
            Ok(Some(object)) => {
                self.bad.remove(&id);
                self.waiting.push_back(object);
            }
            // Whatever was wrong with it stays so until it is written.
            Ok(None) => drop(self.missing.insert(id)),
            Err(error) => {
                if self.bad.get(&id).is_none_or(|(before, _)| before.code() != error.code()) {
                    base::error!(archive, %error, "cannot confirm an entry of the archive's manifest; new segments are still archived");
                }
                self.bad.insert(id, (error, Instant::now() + retry));
            }
        }
    }

    /// Whether something was found wrong with this entry before.
    pub(super) fn is_bad(&self, id: SegmentId) -> bool {
        self.bad.contains_key(&id)
    }

    /// Has these objects looked for, too.
    pub(super) fn add_objects(&mut self, objects: impl IntoIterator<Item = ObjectRef>) {
        self.waiting.extend(objects);
    }

    pub(super) const fn note_leftovers_begun(&mut self) {
        self.wants_leftovers = false;
    }

    /// The next few objects to check.
    pub(super) fn next(&mut self) -> Vec<ObjectRef> {
        let count = self.waiting.len().min(REQUESTS);
        let next = self.waiting.drain(..count).collect();
        if self.waiting.is_empty() {
            self.waiting.shrink_to_fit();
        }
        next
    }

    /// These could not be looked for: they are after `retry`.
    pub(super) fn postpone(&mut self, objects: Vec<ObjectRef>, retry: Duration) {
        self.waiting.extend(objects);
        self.not_before = Some(Instant::now() + retry);
    }

    /// Records whether the store has told of an object. One that it has refused is asked for again after `retry`.
    pub(super) fn note_object(
        &mut self,
        object: ObjectRef,
        refusal: Option<Error>,
        retry: Duration,
        archive: &str,
    ) {
        let was_refused = self.refused.remove(&object.segment).is_some();
        if let Some(error) = refusal {
            // A lifecycle rule refuses thousands at once. The status names the next one when this one is back.
            if !was_refused && self.refused.is_empty() {
                base::warn!(archive, %error, "cannot check an object of the archive; checking the others, and retrying later");
            }
            self.refused.insert(object.segment, (object, error));
            (self.refused_turn, self.refused_not_before) =
                (object.segment.0 + 1, Some(Instant::now() + retry));
        }
    }

    /// Records why objects cannot be looked for although the store answers; none after a look that worked.
    pub(super) fn note_look(&mut self, failed: Option<Error>, archive: &str) {
        match failed {
            None if self.waiting.is_empty() => self.failed = None,
            None => {}
            Some(error) => {
                if self.failed.is_none() {
                    base::warn!(archive, %error, "cannot check the archive's objects; retrying");
                }
                self.failed = Some(error);
            }
        }
    }

    /// What is wrong with the newest checkpoint; nothing where it is there.
    pub(super) fn note_checkpoint(&mut self, wrong: Option<Error>, retry: Duration, archive: &str) {
        let before =
            mem::replace(&mut self.wrong_checkpoint, wrong.map(|error| (error, Instant::now() + retry)));
        match &self.wrong_checkpoint {
            Some((error, _)) if before.as_ref().is_none_or(|(before, _)| before.code() != error.code()) => {
                base::error!(archive, %error, "the archive's newest checkpoint is damaged or unreadable; writes are not affected");
            }
            None if before.is_some() => base::info!(archive, "the archive's newest checkpoint is intact"),
            _ => {}
        }
    }

    /// What an operator has to put right, before what may pass.
    pub(super) fn wrong(&self) -> Option<&Error> {
        let bad = self.bad.values().next().or(self.wrong_checkpoint.as_ref()).map(|(error, _)| error);
        bad.or(self.refused.values().next().map(|(_, error)| error)).or(self.failed.as_ref())
    }
}

/// Whether an entry is that of one of these segments, behind the one before it.
pub(super) fn is_entry_of(entry: &Entry, segments: &Segments) -> bool {
    let at = entry.object.segment.0 as usize;
    segments.get(at).is_some_and(|own| {
        let follows = match at.checked_sub(1) {
            Some(before) => segments[before].is_known_as(&entry.digest_before),
            None => entry.digest_before == [0; 32],
        };
        let positions = (own.summary().head.first_seq, own.summary().end_seq);
        follows && own.is_known_as(&entry.digest) && positions == (entry.first_seq, entry.end_seq)
    })
}

/// For each of these entries its object, none where the entry is missing, or what is wrong with it.
///
/// # Errors
/// As [`find_lost`].
pub(super) async fn read_entries(
    manifest: Manifest,
    known: Option<StoreId>,
    segments: Segments,
    ids: Vec<SegmentId>,
) -> Result<Vec<(SegmentId, Result<Option<ObjectRef>>)>> {
    let (manifest, store) = (&manifest, &**manifest.store());
    let object = |entry: Entry| {
        if is_entry_of(&entry, &segments) {
            return Ok(entry.object);
        }
        let (name, place) = (layout::entry(entry.epoch, entry.object.segment), store.place());
        let what = format!(
            "{name} in {place} differs from this node's segment: one of the two has diverged. Compare them with scribe \
             verify"
        );
        Err(Error::new(Code::Corrupt, what))
    };
    is_same(store, known).await?;
    let read = |id| async move { (id, manifest.entry(id).await) };
    let read: Vec<_> = stream::iter(ids).map(read).buffered(REQUESTS).collect().await;
    if read.iter().any(|(_, entry)| !matches!(entry, Ok(Some(_)))) {
        is_same(store, known).await?;
    }
    Ok(read
        .into_iter()
        .map(|(id, entry)| (id, entry.and_then(|entry| entry.map(object).transpose())))
        .collect())
}

/// For each of the objects whether it is gone or has another size, or why the store does not tell.
///
/// # Errors
/// Where the archive does not answer, or its place is another store's than the `known` one, or empty: nothing is known of
/// any object then.
pub(super) async fn find_lost(
    store: Arc<dyn Store>,
    known: Option<StoreId>,
    objects: Vec<ObjectRef>,
) -> Result<Vec<(ObjectRef, Result<bool>)>> {
    let look = |object: ObjectRef| {
        let store = &store;
        async move { (object, store.head(&object.name()).await) }
    };
    is_same(&*store, known).await?;
    let looked: Vec<_> = stream::iter(objects).map(look).buffered(REQUESTS).collect().await;
    if looked.iter().any(|(_, size)| size.is_err()) {
        // An archive that has gone away meanwhile says nothing of its objects, or that none is there.
        is_same(&*store, known).await?;
    }
    let judged = looked.into_iter().map(|(object, size)| match size {
        Ok(bytes) => (object, Ok(bytes != object.bytes)),
        Err(error) if matches!(error.trouble(), Trouble::NotFound | Trouble::Broken) => (object, Ok(true)),
        Err(error) => (object, Err(error.into())),
    });
    Ok(judged.collect())
}

/// Has retention look again at the segments of which an earlier edition is in the archive, as after a copy of it was played back.
pub(super) async fn recheck_leftovers(
    manifest: Manifest,
    known: Option<StoreId>,
    sealed: Arc<Sealed>,
) -> Result<()> {
    is_same(&**manifest.store(), known).await?;
    let mut search = Search::default();
    search.lists_denied = true;
    search.find(&manifest, &sealed).await?.into_keys().for_each(|id| sealed.recheck_edition(id));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base::sim::{Failure, Fault, Op, SimIo, SimRng, runtime};
    use bytes::Bytes;
    use store::archive::{DirectoryStore, Epoch, LedgerId, probe::probe};

    use super::*;

    fn object(id: u64) -> ObjectRef {
        ObjectRef { epoch: Epoch::FIRST, segment: SegmentId(id), bytes: 3, hash: [id as u8; 32] }
    }

    #[tokio::test(start_paused = true)]
    async fn objects_that_could_not_be_looked_for_are_asked_for_again_later() {
        let mut audit = Audit::default();
        assert_eq!(audit.due(), None);
        audit.add_objects((0..20).map(object));
        let first = audit.next();
        assert_eq!((first.len(), first[0]), (REQUESTS, object(0)));
        audit.postpone(vec![object(1)], Duration::from_secs(5));
        assert_eq!(audit.due(), None, "the store is left alone for a while");
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(audit.due(), Some(Piece::Objects));
        assert_eq!(audit.next(), [16, 17, 18, 19, 1].map(object), "nothing is forgotten");
        assert_eq!(audit.due(), None, "until all are looked for anew");
        assert_eq!(audit.waiting.capacity(), 0, "a finished audit holds no memory");
    }

    #[test]
    fn a_pass_that_is_begun_again_goes_on_from_its_place_and_reads_every_entry_once() {
        for (place, end) in [(0, 200), (70, 200), (199, 200), (300, 200), (5, 0)] {
            let (mut audit, mut read) = (Audit::at(place), Vec::new());
            audit.begin(SegmentId(end), false);
            while let Some(Piece::Slice(ids)) = audit.due() {
                audit.pass(ids.len() as u64);
                read.extend(ids.iter().map(|id| id.0));
            }
            let first = if place < end { place } else { 0 };
            assert_eq!((read, audit.place()), ((first..end).chain(0..first).collect(), 0));
        }
    }

    #[test]
    fn nothing_is_looked_for_where_the_archive_is_not() {
        let io = Arc::new(SimIo::new(1));
        let store: Arc<dyn Store> = Arc::new(DirectoryStore::new(io, Path::new("/archive"), 1));
        let look = async |known| find_lost(store.clone(), Some(known), vec![object(0)]).await;
        runtime(1).block_on(async {
            let error = look(StoreId([7; 16])).await.unwrap_err();
            assert!(error.message().contains("is it mounted"), "{error}");
            let there = probe(&*store, LedgerId([2; 16]), &SimRng::new(1)).await.unwrap().store;
            let error = look(StoreId([7; 16])).await.unwrap_err();
            assert!(error.message().contains("emptied, remounted or replaced"), "{error}");
            assert_eq!(look(there).await.unwrap(), [(object(0), Ok(true))]);
        });
    }

    /// Wherever its disk goes away, what was there is not taken for lost.
    #[test]
    fn an_archive_that_goes_away_has_lost_nothing() {
        for nth in 0..20 {
            let io = Arc::new(SimIo::new(nth));
            let store: Arc<dyn Store> = Arc::new(DirectoryStore::new(io.clone(), Path::new("/archive"), 1));
            runtime(nth).block_on(async {
                let known = probe(&*store, LedgerId([2; 16]), &SimRng::new(1)).await.unwrap().store;
                let objects: Vec<_> = (0..4).map(object).collect();
                for object in &objects {
                    store.put_once(&object.name(), Bytes::from_static(b"abc").into()).await.unwrap();
                }
                io.arm(Fault { op: Op::Any, nth, failure: Failure::Crash });
                let lost = find_lost(store.clone(), Some(known), objects).await;
                let are_there = lost.ok().map(|lost| lost.iter().all(|(_, is_lost)| *is_lost == Ok(false)));
                assert_eq!(are_there, (!io.is_down()).then_some(true), "{nth}");
            });
        }
    }
}
