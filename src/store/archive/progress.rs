//! What a node knows of its archive, for whoever asks the node: how it fares, which objects it has, what it cost.
//!
//! The archive stage writes it, status, metrics and the list of segments read it. Objects are known from the store's
//! manifest, which a leader's audit reads: 64 bytes of memory each, nothing on disk. So a member that
//! has not led since its start knows that a segment is archived and not under which name: that is not worth a request
//! for each segment on every member, nor a copy on each disk that could contradict the manifest.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};
use types::{
    NodeId, SegmentId,
    error::{Code, Error},
};

use super::{damaged::DamagedObjects, manifest::Tip, marker::StoreId, object::ObjectRef};

/// How an archive fares, as one word.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// This node archives nothing, by its configuration.
    #[default]
    Off,
    /// The store has not been asked yet.
    Starting,
    /// The store does what it is asked.
    Ok,
    /// The last attempt has failed.
    Failing(Failure),
}

/// What kind of trouble an archive is in, by what can be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The store does not answer: it is tried again.
    Away,
    /// The store refuses, belongs to another ledger, or this node's disk fails: an operator has to act.
    Refused,
    /// The store, or this node's disk, has no room.
    Full,
    /// What is in the store is not what was written, or not this ledger: nothing more is archived until that is put
    /// right.
    Broken,
}

impl Failure {
    /// All of them, in the order of their numbers.
    pub const ALL: [Self; 4] = [Self::Away, Self::Refused, Self::Full, Self::Broken];

    /// What an error of the store, or on the way to it, means.
    #[must_use]
    pub const fn of(error: &Error) -> Self {
        match error.code() {
            Code::DiskFull => Self::Full,
            Code::Io => Self::Refused,
            Code::Corrupt | Code::NotFound | Code::Internal => Self::Broken,
            _ => Self::Away,
        }
    }

    /// Its name in status and labels.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Away => "away",
            Self::Refused => "refused",
            Self::Full => "full",
            Self::Broken => "broken",
        }
    }
}

impl Condition {
    /// Its name in status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Starting => "starting",
            Self::Ok => "ok",
            Self::Failing(failure) => failure.name(),
        }
    }
}

/// An eviction that takes longer than this counts as stalled.
const EVICTION_TIME_MAX: Duration = Duration::from_secs(60);

/// Whose ledger an archive holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Owner {
    /// The archive is being asked for the first time.
    Pending,
    /// The archive has never answered, so it may hold any ledger; the text says why, and what to do.
    Unanswered(String),
    /// The archive holds no segments, or need not be asked.
    #[default]
    Nobody,
    /// This node's.
    This,
    /// Another one; the text says which, and what to do.
    Other(String),
}

/// How far an archive holds the ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Extent {
    /// One past the newest segment.
    pub segments: u64,
    /// One past its last record.
    pub records: u64,
}

impl From<Tip> for Extent {
    fn from(tip: Tip) -> Self {
        Self { segments: tip.next.0, records: tip.end_seq.0 }
    }
}

/// The archive's condition and counters, for status and metrics.
#[derive(Debug, Default)]
pub struct Progress {
    place: String,
    now: Mutex<Now>,
    /// A place for each segment up to the manifest's end.
    objects: Mutex<Vec<Option<ObjectRef>>>,
    damaged: DamagedObjects,
    owner: watch::Sender<Owner>,
    wants_audit: AtomicBool,
    uploaded: AtomicU64,
    raw_bytes: AtomicU64,
    stored_bytes: AtomicU64,
    errors: [AtomicU64; Failure::ALL.len()],
}

#[derive(Clone, Debug, Default)]
struct Now {
    condition: Condition,
    why: Option<String>,
    ok_at: Option<Instant>,
    /// What is wrong although the store does what it is asked.
    wrong: Option<(Failure, String)>,
    /// When the piece of work with the store began that is under way.
    busy_since: Option<Instant>,
    /// Which store is in the place; none until this node has probed it once.
    store: Option<StoreId>,
    /// What this node itself has seen there.
    extent: Extent,
    /// None until the store has been probed.
    is_write_once: Option<bool>,
    /// While this member leads and cannot archive: the members that can write to the store.
    writers: Option<Vec<NodeId>>,
    /// When this member's last test write worked.
    written_at: Option<Instant>,
    /// The records that the archive has beyond this restored ledger.
    missing_records: u64,
    /// Since when a file is to leave and none has, and the last failure.
    evicting: Option<(Instant, Option<String>)>,
    /// Archived segments whose files are due to leave; none without tiered storage.
    eviction_lag: Option<u64>,
}

/// What has been uploaded by this node since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Uploaded {
    /// Segments.
    pub objects: u64,
    /// Bytes of their local files.
    pub raw_bytes: u64,
    /// Bytes of their objects.
    pub stored_bytes: u64,
}

impl Progress {
    /// Of an archive at this place, a path or an URL, that has not been asked yet.
    #[must_use]
    pub fn of(place: impl Into<String>, damaged: DamagedObjects) -> Arc<Self> {
        let now = Now { condition: Condition::Starting, ..Now::default() };
        Arc::new(Self { place: place.into(), now: Mutex::new(now), damaged, ..Self::default() })
    }

    /// Of a node that archives nothing.
    #[must_use]
    pub fn off() -> Arc<Self> {
        Arc::default()
    }

    /// Of a node that archives nothing more, and still reads from its archive.
    #[must_use]
    pub fn read_only(damaged: DamagedObjects) -> Arc<Self> {
        Arc::new(Self { damaged, ..Self::default() })
    }

    /// The segments whose objects are missing or damaged, and could not be uploaded again.
    #[must_use]
    pub fn damaged_segments(&self) -> Vec<SegmentId> {
        self.damaged.confirmed()
    }

    /// Has a segment's object checked.
    pub fn suspect(&self, id: SegmentId) {
        self.damaged.suspect(id);
    }

    /// Whether a segment's object is damaged, or still to be checked.
    #[must_use]
    pub fn is_suspect(&self, id: SegmentId) -> bool {
        self.damaged.all().contains(&id)
    }

    /// Has the leader read the manifest anew, and archive again what that lacks.
    pub fn request_audit(&self) {
        self.wants_audit.store(true, Relaxed);
    }

    /// Whether an audit was requested since the last call.
    pub fn take_audit_request(&self) -> bool {
        self.wants_audit.swap(false, Relaxed)
    }

    /// Records that a piece of work with the store begins or ends.
    pub fn note_busy(&self, is_busy: bool) {
        self.now.lock().busy_since = is_busy.then(Instant::now);
    }

    /// How long the current piece of work with the store has taken; zero without one.
    #[must_use]
    pub fn busy_for(&self) -> Duration {
        self.now.lock().busy_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Records that a file is to leave, and why the last attempt failed if it did.
    pub fn note_evicting(&self, error: Option<&Error>) {
        let mut now = self.now.lock();
        let (_, why) = now.evicting.get_or_insert_with(|| (Instant::now(), None));
        if let Some(error) = error {
            *why = Some(error.message().to_owned());
        }
    }

    /// Records how many files are due to leave.
    pub fn note_eviction_lag(&self, segments: u64) {
        self.now.lock().eviction_lag = Some(segments);
    }

    /// How many files are due to leave; none without tiered storage.
    #[must_use]
    pub fn eviction_lag(&self) -> Option<u64> {
        self.now.lock().eviction_lag
    }

    /// Records that a file has left, or that none has to.
    pub fn note_evicted(&self) {
        self.now.lock().evicting = None;
    }

    /// How long evictions have failed or hung while this node is above its bound; else zero.
    #[must_use]
    pub fn eviction_stalled_for(&self) -> Duration {
        match &self.now.lock().evicting {
            Some((since, why)) if why.is_some() || since.elapsed() > EVICTION_TIME_MAX => since.elapsed(),
            _ => Duration::ZERO,
        }
    }

    /// Why the last eviction failed, until one succeeds.
    #[must_use]
    pub fn eviction_error(&self) -> Option<String> {
        self.now.lock().evicting.clone()?.1
    }

    /// Records whether the store is write-once.
    pub fn note_write_once(&self, is_write_once: bool) {
        self.now.lock().is_write_once = Some(is_write_once);
    }

    /// Whether the store is write-once; none until it has been probed.
    #[must_use]
    pub fn is_write_once(&self) -> Option<bool> {
        self.now.lock().is_write_once
    }

    /// Records that this leader cannot archive, with the members that can write to the store; `None` ends that.
    pub fn note_writers(&self, members: Option<Vec<NodeId>>) {
        self.now.lock().writers = members;
    }

    /// Whether this leader cannot archive, and a successor might.
    #[must_use]
    pub fn seeks_writer(&self) -> bool {
        self.now.lock().writers.is_some()
    }

    /// The members that can write to the store while this one cannot archive. One of them should lead.
    #[must_use]
    pub fn writers(&self) -> Vec<NodeId> {
        self.now.lock().writers.clone().unwrap_or_default()
    }

    /// Records whether a test write has just worked.
    pub fn note_written(&self, has_worked: bool) {
        self.now.lock().written_at = has_worked.then(Instant::now);
    }

    /// When the last test write worked, unless something has failed since.
    #[must_use]
    pub fn written_at(&self) -> Option<Instant> {
        self.now.lock().written_at
    }

    /// Records by how many records this restored ledger is behind the archive.
    pub fn note_missing_records(&self, records: u64) {
        self.now.lock().missing_records = records;
    }

    /// By how many records this restored ledger is behind the archive, as its leader has found.
    #[must_use]
    pub fn missing_records(&self) -> u64 {
        self.now.lock().missing_records
    }

    /// Records whose ledger the archive holds.
    pub fn note_owner(&self, owner: Owner) {
        self.owner.send_replace(owner);
    }

    /// Whose ledger the archive holds.
    #[must_use]
    pub fn owner(&self) -> Owner {
        self.owner.borrow().clone()
    }

    /// Records which store is in the place. What was seen in another one no longer counts.
    pub fn note_store(&self, store: StoreId) {
        let mut now = self.now.lock();
        if now.store.replace(store).is_some_and(|before| before != store) {
            now.extent = Extent::default();
        }
    }

    /// Which store is in the place, if this node has ever probed it.
    #[must_use]
    pub fn store(&self) -> Option<StoreId> {
        self.now.lock().store
    }

    /// Records how far the archive holds the ledger.
    pub fn note_extent(&self, extent: Extent) {
        self.now.lock().extent = extent;
    }

    /// As [`Progress::note_extent`], for a look that began at the extent `before`. A note since then is newer, and stays.
    pub fn note_extent_since(&self, before: Extent, extent: Extent) {
        let mut now = self.now.lock();
        if now.extent == before {
            now.extent = extent;
        }
    }

    /// How far this node itself has seen its archive hold the ledger.
    #[must_use]
    pub fn extent(&self) -> Extent {
        self.now.lock().extent
    }

    /// Waits until the archive has been asked once whose ledger it holds.
    pub async fn owner_looked_for(&self) {
        // The sender is `self`.
        let _ = self.owner.subscribe().wait_for(|owner| *owner != Owner::Pending).await;
    }

    /// What to do, if the archive holds another ledger.
    #[must_use]
    pub fn other_ledger(&self) -> Option<String> {
        match &*self.owner.borrow() {
            Owner::Other(why) => Some(why.clone()),
            _ => None,
        }
    }

    /// Where the archive is; none for a node that archives nothing.
    #[must_use]
    pub fn place(&self) -> Option<&str> {
        (!self.place.is_empty()).then_some(&*self.place)
    }

    /// Whether this node archives when it leads.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.now.lock().condition != Condition::Off
    }

    /// How it fares, and why it does not.
    #[must_use]
    pub fn now(&self) -> (Condition, Option<String>) {
        let Now { condition, why, wrong, .. } = self.now.lock().clone();
        let other = self.other_ledger().map(|why| (Failure::Refused, why));
        let damaged = self.damaged.first_reason().map(|why| (Failure::Broken, why));
        // Another ledger's archive stays refused when it is back.
        let is_told =
            condition == Condition::Ok || other.is_some() && condition == Condition::Failing(Failure::Away);
        match other.or(damaged).or(wrong) {
            Some((failure, why)) if is_told => (Condition::Failing(failure), Some(why)),
            _ => (condition, why),
        }
    }

    /// Why the last piece of work with the store has failed, if it has. Damage of single objects does not count.
    #[must_use]
    pub fn failure(&self) -> Option<(Failure, String)> {
        let now = self.now.lock();
        let Condition::Failing(failure) = now.condition else { return None };
        Some((failure, now.why.clone()?))
    }

    /// What the audit finds wrong, if anything is: told while nothing worse is.
    pub fn note_wrong(&self, error: Option<&Error>) {
        self.now.lock().wrong = error.map(|error| (Failure::of(error), error.message().to_owned()));
    }

    /// The store does what it is asked; how it fared before.
    pub fn note_ok(&self) -> Condition {
        let mut now = self.now.lock();
        now.why = None;
        now.missing_records = 0;
        now.ok_at = Some(Instant::now());
        std::mem::replace(&mut now.condition, Condition::Ok)
    }

    /// Something failed; how it fared before, and why.
    pub fn note_failure(&self, error: &Error) -> (Condition, Option<String>) {
        let failure = Failure::of(error);
        if let Some(count) = self.errors.get(failure as usize) {
            count.fetch_add(1, Relaxed);
        }
        let mut now = self.now.lock();
        now.written_at = None;
        let why = now.why.replace(error.message().to_owned());
        (std::mem::replace(&mut now.condition, Condition::Failing(failure)), why)
    }

    /// When the store was last seen to do what it is asked.
    #[must_use]
    pub fn ok_at(&self) -> Option<Instant> {
        self.now.lock().ok_at
    }

    /// A segment's object is in the store, and read back; `raw_bytes` are those of its local file.
    pub fn note_uploaded(&self, object: &ObjectRef, raw_bytes: u64) {
        self.uploaded.fetch_add(1, Relaxed);
        self.raw_bytes.fetch_add(raw_bytes, Relaxed);
        self.stored_bytes.fetch_add(object.bytes, Relaxed);
    }

    /// The objects from this segment to the manifest's end. Earlier ones may still be unknown.
    pub fn note_objects(&self, from: SegmentId, objects: impl IntoIterator<Item = ObjectRef>) {
        let mut known = self.objects.lock();
        known.resize(from.0 as usize, None);
        known.extend(objects.into_iter().map(Some));
    }

    /// Notes which object the manifest names for a segment before its end.
    pub fn replace_object(&self, object: ObjectRef) {
        if let Some(known) = self.objects.lock().get_mut(object.segment.0 as usize) {
            *known = Some(object);
        }
    }

    /// A segment's object, if this node has read its entry.
    #[must_use]
    pub fn object(&self, id: SegmentId) -> Option<ObjectRef> {
        *self.objects.lock().get(usize::try_from(id.0).ok()?)?
    }

    /// One past the manifest's last segment, as far as this node knows.
    #[must_use]
    pub fn manifest_end(&self) -> SegmentId {
        SegmentId(self.objects.lock().len() as u64)
    }

    /// What this node has uploaded since its start.
    #[must_use]
    pub fn uploaded(&self) -> Uploaded {
        Uploaded {
            objects: self.uploaded.load(Relaxed),
            raw_bytes: self.raw_bytes.load(Relaxed),
            stored_bytes: self.stored_bytes.load(Relaxed),
        }
    }

    /// How often each kind of trouble was met since the start.
    #[must_use]
    pub fn errors(&self) -> [(Failure, u64); Failure::ALL.len()] {
        Failure::ALL.map(|failure| {
            (failure, self.errors.get(failure as usize).map_or(0, |count| count.load(Relaxed)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::{Epoch, StoreError, Trouble};

    #[test]
    fn trouble_is_counted_by_its_kind_and_shown_until_it_is_over() {
        let progress = Progress::of("s3://bucket", DamagedObjects::default());
        assert_eq!((progress.now().0, progress.is_on()), (Condition::Starting, true));
        for (trouble, name) in [
            (Trouble::Away, "away"),
            (Trouble::Denied, "refused"),
            (Trouble::Full, "full"),
            (Trouble::Broken, "broken"),
        ] {
            progress.note_failure(&StoreError::new(trouble, "why").into());
            assert_eq!(progress.now().0.name(), name);
            assert_eq!(progress.now().1.as_deref(), Some("why"));
        }
        assert!(progress.errors().iter().all(|(_, count)| *count == 1), "{:?}", progress.errors());
        assert_eq!(progress.note_ok(), Condition::Failing(Failure::Broken));
        assert_eq!(progress.now(), (Condition::Ok, None));
        progress.note_wrong(Some(&Error::new(Code::Corrupt, "gone")));
        assert_eq!(progress.now(), (Condition::Failing(Failure::Broken), Some("gone".into())));
        assert_eq!(progress.note_ok(), Condition::Ok);
        assert_eq!(progress.now().1.as_deref(), Some("gone"), "the store does what it is asked");
        progress.note_wrong(None);
        assert_eq!(progress.now(), (Condition::Ok, None));
        assert!(!Progress::off().is_on() && Progress::off().place().is_none());
    }

    #[test]
    fn objects_are_those_of_the_manifest_that_was_read_last() {
        let progress = Progress::of("/archive", DamagedObjects::default());
        let object =
            |n| ObjectRef { epoch: Epoch::FIRST, segment: SegmentId(n), bytes: n, hash: [n as u8; 32] };
        let known = || Vec::from_iter((0..progress.manifest_end().0).map(|n| progress.object(SegmentId(n))));
        progress.note_objects(SegmentId(2), [object(2)]);
        progress.replace_object(object(0));
        assert_eq!(known(), [Some(object(0)), None, Some(object(2))]);
        progress.note_objects(SegmentId(1), []);
        assert_eq!(known(), [Some(object(0))]);
    }
}
