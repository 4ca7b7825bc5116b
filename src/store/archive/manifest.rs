//! The manifest: which objects are the ledger's segments, in order.
//!
//! ```text
//! add      object ─► checkpoint ─► entry; a crash between any two leaves the ledger before
//! follow   list entries ─► get each ─► it continues the one before ─► the caller; up to a gap, which a writer fills
//! ```
//!
//! Two leaders may add the same segment at once: one entry wins, and both go on from it. This module does not own which
//! node archives, nor the tree: that a root is right is for whoever verifies segments to say.

mod add;
mod behind;
mod carry;
mod deletion_cache;
mod derive;
mod editions;
mod fork;
mod identify;

use std::{pin::pin, sync::Arc};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use proof::{checkpoint::Checkpoint, note::Note};
use types::{
    SegmentId, Seq,
    error::{Code, Error, Result},
};

pub use self::{
    add::{Source, Uploaded},
    behind::Behind,
    deletion_cache::DeletionCache,
    fork::{Fork, Own},
};
use super::{
    entry::Entry,
    fence,
    layout::{self, Epoch},
    marker::LedgerId,
    name::Name,
    object::{self, ObjectRef},
    store::{Store, Trouble},
};
use crate::segment::SegmentSummary;

/// Entries that are read at once: each is a request of its own.
const ENTRIES: usize = 16;

/// The most earlier epochs that are looked at: a number in an archive must not keep anybody busy for ever.
const EPOCHS_MAX: u32 = 1_000;

/// The manifest of one epoch of a ledger.
#[derive(Clone, Debug)]
pub struct Manifest {
    store: Arc<dyn Store>,
    ledger: LedgerId,
    epoch: Epoch,
    /// The entries that were derived; none where a lost entry is an error.
    derived: Option<derive::Derived>,
}

/// Where the entries so far end, and the next one has to begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tip {
    /// The segment that comes next.
    pub next: SegmentId,
    /// One past the last record: `archived`.
    pub end_seq: Seq,
    /// Digest of the last segment; zeros before the first.
    pub digest: [u8; 32],
}

/// A hole in a manifest: somebody has taken an entry away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The entry that comes next, and is missing.
    pub missing: Name,
    /// An entry that exists behind the gap.
    pub there: Name,
}

impl Tip {
    /// Where a manifest ends whose last entry this is.
    #[must_use]
    pub const fn behind(entry: &Entry) -> Self {
        Self {
            next: SegmentId(entry.object.segment.0.saturating_add(1)),
            end_seq: entry.end_seq,
            digest: entry.digest,
        }
    }

    /// Goes on behind an entry.
    ///
    /// # Errors
    /// What does not continue.
    pub fn follow(&mut self, entry: &Entry) -> Result<(), &'static str> {
        if entry.object.segment != self.next {
            return Err("the entry belongs to another segment");
        }
        if entry.first_seq != self.end_seq || entry.digest_before != self.digest {
            return Err("the entry does not continue the previous entry");
        }
        *self = Self::behind(entry);
        Ok(())
    }
}

/// The newest epoch that has a manifest; `None` for an archive without entries.
///
/// # Errors
/// As the store's.
pub async fn newest_epoch(store: &dyn Store) -> Result<Option<Epoch>> {
    let mut newest = None;
    let is_there = async |epoch| match store.head(&layout::entry(epoch, SegmentId(0))).await {
        Ok(_) => Ok(true),
        Err(error) if error.trouble() == Trouble::NotFound => Ok(false),
        Err(error) => Err(Error::from(error)),
    };
    for epoch in (Epoch::FIRST.0..).map(Epoch) {
        // Every epoch's manifest begins with the first segment, whichever epoch archived that.
        if !is_there(epoch).await? {
            break;
        }
        newest = Some(epoch);
    }
    // A restored cluster that archives elsewhere begins with a later one.
    match fence::holder(store).await? {
        Some(holder) if Some(holder.epoch) > newest && is_there(holder.epoch).await? => {
            Ok(Some(holder.epoch))
        }
        _ => Ok(newest),
    }
}

impl Manifest {
    /// The manifest of this ledger and epoch in a store, be it empty or not.
    #[must_use]
    pub fn new(store: Arc<dyn Store>, ledger: LedgerId, epoch: Epoch) -> Self {
        Self { store, ledger, epoch, derived: None }
    }

    /// Which life of the ledger it is of.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The ledger that the archive belongs to.
    #[must_use]
    pub const fn ledger(&self) -> LedgerId {
        self.ledger
    }

    /// Where the manifest is.
    #[must_use]
    pub const fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    /// The entry of a segment, if it has one.
    ///
    /// # Errors
    /// As the store's; [`Code::Corrupt`] when it is not an entry of this manifest.
    pub async fn entry(&self, id: SegmentId) -> Result<Option<Entry>> {
        object::read_twice(|| self.entry_once(id)).await
    }

    async fn entry_once(&self, id: SegmentId) -> Result<Option<Entry>> {
        let name = layout::entry(self.epoch, id);
        let bytes = match self.store.get(&name).await {
            Ok(object) => object.bytes,
            Err(error) if error.trouble() == Trouble::NotFound => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let entry = Entry::decode(&bytes).map_err(|what| self.spoiled(&name, what))?;
        if entry.ledger != self.ledger {
            return Err(
                self.damaged(&name, &format!("the entry belongs to another ledger ({})", entry.ledger))
            );
        }
        if entry.epoch != self.epoch || entry.object.segment != id {
            return Err(self.spoiled(&name, "the entry's epoch or segment does not match its file name"));
        }
        Ok(Some(entry))
    }

    /// Reads all entries behind `tip`, in order, each checked against the one before it. Where they end.
    ///
    /// # Errors
    /// As the store's and those of `each`; [`Code::Corrupt`] for an entry that is damaged, does not continue, or is
    /// missing before one that is there.
    pub async fn follow(&self, tip: Tip, each: impl FnMut(&Entry) -> Result<()>) -> Result<Tip> {
        let (tip, gap) = self.follow_to_gap(tip, each).await?;
        gap.map_or(Ok(tip), |gap| Err(self.gone(&gap.missing, &format!("{} exists", gap.there))))
    }

    /// As [`Manifest::follow`], up to the first entry that is missing before one that is there.
    ///
    /// # Errors
    /// As [`Manifest::follow`], but for that.
    pub async fn follow_to_gap(
        &self,
        tip: Tip,
        mut each: impl FnMut(&Entry) -> Result<()>,
    ) -> Result<(Tip, Option<Gap>)> {
        let dir = layout::entries(self.epoch);
        let mut tip = tip;
        let mut after = tip.next.0.checked_sub(1).map(|last| layout::entry_last(SegmentId(last)));
        loop {
            let page = self.store.list_many(&dir, after.as_deref()).await?;
            let listed = page.names.into_iter().filter_map(|name| Some((layout::parse_entry(&name)?, name)));
            let read = |(id, name): (SegmentId, Name)| async move { (id, name, self.known_entry(id).await) };
            let mut entries = pin!(stream::iter(listed).map(read).buffered(ENTRIES));
            while let Some((id, there, entry)) = entries.next().await {
                while tip.next < id
                    && let Some(entry) = self.derive_if_allowed(tip.next).await?
                {
                    tip.follow(&entry).map_err(|what| self.damaged(&entry.object.name(), what))?;
                    each(&entry)?;
                }
                if id != tip.next {
                    let missing = layout::entry(self.epoch, tip.next);
                    return Ok((tip, Some(Gap { missing, there })));
                }
                let Some(entry) = entry? else {
                    return Err(self.damaged(&there, "the file was listed, but was not found when read"));
                };
                tip.follow(&entry).map_err(|what| self.damaged(&there, what))?;
                each(&entry)?;
            }
            match page.next {
                Some(next) => after = Some(next),
                None => return Ok((tip, None)),
            }
        }
    }

    const fn entry_of(&self, segment: &SegmentSummary, object: ObjectRef, digest_before: [u8; 32]) -> Entry {
        Entry {
            ledger: self.ledger,
            epoch: self.epoch,
            first_seq: segment.head.first_seq,
            end_seq: segment.end_seq,
            last_log: segment.last_log,
            digest: segment.digest,
            digest_before,
            root_after: segment.root_after,
            object,
        }
    }

    /// The signed checkpoints of the largest size that is not beyond `end`; none signed, none given. Their
    /// signatures are for the caller to verify.
    ///
    /// # Errors
    /// As the store's; [`Code::Corrupt`] when one is not what its name says.
    pub async fn checkpoints(&self, end: Seq) -> Result<Vec<Bytes>> {
        let dir = layout::checkpoints(self.epoch);
        let mut newest: Vec<(u64, [u8; 32], Name)> = Vec::new();
        let mut after: Option<String> = None;
        'pages: loop {
            let page = self.store.list_many(&dir, after.as_deref()).await?;
            for name in page.names {
                let Some((size, hash)) = layout::parse_checkpoint(&name) else { continue };
                if size > end.0 {
                    break 'pages;
                }
                newest.retain(|(other, ..)| *other == size);
                // A size has as many as members sign it.
                if newest.len() < CHECKPOINTS_MAX {
                    newest.push((size, hash, name));
                }
            }
            match page.next {
                Some(next) => after = Some(next),
                None => break,
            }
        }
        let mut notes = Vec::with_capacity(newest.len());
        for (size, hash, name) in newest {
            notes.push(self.checkpoint((size, hash), &name).await?);
        }
        Ok(notes)
    }

    /// Puts the signed checkpoints of the manifest's end, `size` records, where none of that size is there. Whether
    /// they were put.
    ///
    /// # Errors
    /// As the store's; [`Code::Corrupt`] when one that is there is damaged; [`Code::Internal`] for what is no
    /// checkpoint.
    pub async fn keep_checkpoint(&self, size: Seq, notes: &[Bytes]) -> Result<bool> {
        if notes.is_empty() {
            return Ok(false);
        }
        let (dir, before) = (layout::checkpoints(self.epoch), format!("{:020}", size.0));
        let page = self.store.list(&dir, Some(&before)).await?;
        let named = |name| layout::parse_checkpoint(&name).map(|(size, hash)| (size, hash, name));
        let there = page.names.into_iter().filter_map(named).filter(|(there, ..)| *there == size.0);
        let mut is_there = false;
        for (size, hash, name) in there.take(CHECKPOINTS_MAX) {
            self.checkpoint((size, hash), &name).await?;
            is_there = true;
        }
        if !is_there {
            self.put_notes(notes).await?;
        }
        Ok(!is_there)
    }

    /// The checkpoint of this name, which stands for its size and its hash.
    async fn checkpoint(&self, (size, hash): (u64, [u8; 32]), name: &Name) -> Result<Bytes> {
        let read = || async {
            let note = self.store.get(name).await?.bytes;
            if *blake3::hash(&note).as_bytes() != hash || checkpoint_size(&note) != Ok(size) {
                return Err(self.spoiled(name, "the content does not match the hash in its name"));
            }
            Ok(note)
        };
        object::read_twice(read).await
    }

    /// Two ledgers, or what no failure of a disk makes.
    fn damaged(&self, name: &Name, what: &str) -> Error {
        let advice = "Compare the archive with a member's segments before you archive or restore anything";
        self.wrong(name, &format!("is invalid: {what}"), advice)
    }

    /// What a node can write again, but not over what is there.
    fn spoiled(&self, name: &Name, what: &str) -> Error {
        let advice = format!(
            "If the cluster that wrote the file (epoch {}) is running, move the file away; {WRITES_AGAIN}. If that cluster is lost, {BRING_BACK}",
            self.epoch.0
        );
        self.wrong(name, &format!("is invalid: {what}"), &advice)
    }

    fn gone(&self, name: &Name, what: &str) -> Error {
        let advice = format!(
            "If the cluster that wrote the file (epoch {}) is running, {WRITES_AGAIN}. If that cluster is lost, {BRING_BACK}",
            self.epoch.0
        );
        self.wrong(name, &format!("is missing, although {what}"), &advice)
    }

    fn wrong(&self, name: &Name, what: &str, advice: &str) -> Error {
        Error::new(Code::Corrupt, format!("{name} in {} {what}. {advice}", self.store.place()))
    }
}

/// What becomes of entries and of the newest checkpoints that are not there, in the epoch that is archived.
const WRITES_AGAIN: &str = "the leader rewrites the file at startup or at its next archive audit (storage.tiering.audit_interval_secs)";

/// What an operator can do without the cluster.
const BRING_BACK: &str = "recover the file from a copy of the archive. Without a copy, delete nothing: scribe restore can rebuild a lost entry from \
     its object";

/// The most checkpoints of one size that are read.
const CHECKPOINTS_MAX: usize = 64;

/// The size that a note's checkpoint says; its signatures are not looked at.
fn checkpoint_size(note: &[u8]) -> Result<u64, String> {
    let checkpoint: Result<Checkpoint, _> = Note::parse(note).and_then(|note| note.text().parse());
    checkpoint
        .map(|checkpoint| checkpoint.size())
        .map_err(|error| format!("invalid checkpoint file: {error}"))
}
