//! Computes every head of the key map again, from leaves that are proven.
//!
//! ```text
//! leaves ─► key hashes ─► backlog ─► key map ─► its head at that size ═ the leaf's value?
//!             └─ a head ── its size ───┘
//! ```
//!
//! A head may come any time after the records that it covers, and the map cannot go back. So key hashes wait in the backlog,
//! on disk if they are many, until a head asks for them. Memory is bounded wherever the heads are.
//!
//! All files here may be lost: the check then begins again at the first record.

mod backlog;
mod files;

use std::{ops::ControlFlow, path::Path, sync::Arc};

use base::env::Env;
use proof::{
    Hash,
    checkpoint::Checkpoint,
    key_map::{HEAD_KEY, HEAD_STEP, Head, HeadAt},
    leaf::Leaf,
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use store::{
    key_map::KeyMap,
    segment::{Caching, LentRecord, RecordWalk, Segment},
};
use types::{
    Op,
    error::{Code, Error, Result},
};

use self::{backlog::Backlog, files::Files};

const PROGRESS_FILE: &str = "progress";
const BACKLOG_DIR: &str = "backlog";
const RUNS_DIR: &str = "runs";

/// Records that the map takes between two releases of its memory.
const RELEASE_EVERY: u64 = 1 << 19;

/// More than the records of a map's small runs, which have no files: a map that is opened takes them from the backlog.
const UNFILED_MAX: u64 = 1 << 19;

/// The heads that a check has passed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Tally {
    /// How many were computed again, and are true.
    pub checked: u64,
    /// The newest of those.
    pub newest: Option<HeadAt>,
    /// Positions of those that the user has accepted unchecked.
    pub accepted: Vec<u64>,
}

/// Why a check cannot go on.
#[derive(Debug)]
#[doc(hidden)]
pub enum Fault {
    /// A sentence that names the head and what is wrong with it.
    FalseHead(String),
    /// A file cannot be read or written, which says nothing about the heads.
    Local(Error),
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Local(error)
    }
}

/// What a later run resumes from.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Progress {
    /// Size and root of a tree that has all leaves so far. A check without one is never resumed.
    tree: Option<(u64, Hash)>,
    /// The position of the next leaf.
    next: u64,
    /// Size and digest of the map as last computed, which vouch for its files.
    mapped: Option<(u64, Hash)>,
    tally: Tally,
}

/// Takes every leaf of a ledger in order, and judges the heads among them. Of no use after an error.
#[doc(hidden)]
pub struct HeadCheck {
    files: Files,
    progress: Progress,
    backlog: Backlog,
    map: KeyMap,
    /// The map has no head below this size any more.
    released: u64,
    accepted: Vec<u64>,
    head_key: Hash,
}

impl HeadCheck {
    /// Begins at the first record, in place of any check that `dir` holds. The heads at `accepted` pass unchecked.
    #[doc(hidden)]
    pub fn begin(env: &Env, dir: &Path, accepted: &[u64]) -> Result<Self> {
        Files::new(env, dir).remove(PROGRESS_FILE)?;
        Self::open(env, dir, accepted, Progress::default())
    }

    /// Goes on from the last [`HeadCheck::save`]. The caller has to prove that [`HeadCheck::tree`] is of its ledger.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when files are missing or damaged; others as the disk's.
    #[doc(hidden)]
    pub fn resume(env: &Env, dir: &Path, accepted: &[u64]) -> Result<Self> {
        let files = Files::new(env, dir);
        let progress = serde_json::from_slice(&files.read(PROGRESS_FILE)?);
        let progress: Progress = progress.map_err(|_| files.damaged(PROGRESS_FILE))?;
        let mapped = progress.mapped;
        let mut check = Self::open(env, dir, accepted, progress)?;
        match mapped {
            Some((size, map)) if check.map_at(size)? != map => Err(files.damaged(RUNS_DIR)),
            _ => Ok(check),
        }
    }

    fn open(env: &Env, dir: &Path, accepted: &[u64], progress: Progress) -> Result<Self> {
        let released = progress.mapped.map_or(0, |(size, _)| size);
        let runs = dir.join(RUNS_DIR);
        env.io
            .create_dir_all(&runs)
            .map_err(|error| Error::io(format!("creating {}", runs.display()), &error))?;
        Ok(Self {
            files: Files::new(env, dir),
            backlog: Backlog::open(Files::new(env, &dir.join(BACKLOG_DIR)), progress.next)?,
            map: KeyMap::open(Arc::clone(&env.io), &runs, released, 0)?,
            progress,
            released,
            accepted: accepted.to_vec(),
            head_key: Hash::of(HEAD_KEY),
        })
    }

    /// The position of the next leaf.
    #[doc(hidden)]
    pub const fn position(&self) -> u64 {
        self.progress.next
    }

    #[doc(hidden)]
    pub const fn tally(&self) -> &Tally {
        &self.progress.tally
    }

    /// Size and root of a tree that has all leaves so far.
    #[doc(hidden)]
    pub const fn tree(&self) -> Option<(u64, Hash)> {
        self.progress.tree
    }

    /// Names the checkpoint that the next leaves are proven against, which has to continue [`HeadCheck::tree`].
    #[doc(hidden)]
    pub const fn set_tree(&mut self, checkpoint: &Checkpoint) {
        self.progress.tree = Some((checkpoint.size(), *checkpoint.root()));
    }

    /// Whether [`HeadCheck::push`] has to be told the size that this leaf's value names.
    #[doc(hidden)]
    pub fn needs_size(&self, leaf: &Leaf) -> bool {
        leaf.key_commit == self.head_key && leaf.op == Op::Put && !self.accepted.contains(&leaf.seq.0)
    }

    /// Takes the next leaf. `size` is hearsay: a head is true only if its value is the map's at that size.
    #[doc(hidden)]
    pub fn push(&mut self, leaf: &Leaf, size: Option<u64>) -> Result<(), Fault> {
        let seq = self.position();
        if leaf.key_commit == self.head_key {
            if self.accepted.contains(&seq) {
                self.progress.tally.accepted.push(seq);
            } else {
                self.judge(leaf, size)?;
            }
        }
        Ok(self.pass(&leaf.key_commit)?)
    }

    /// Takes the records of the next segment, which has been verified. `tick` is called for each.
    #[doc(hidden)]
    pub fn push_segment(&mut self, segment: &Segment, tick: impl Fn()) -> Result<(), Fault> {
        let summary = segment.summary();
        if !segment.all_removed()?.expired.is_empty() {
            return Err(Error::new(
                Code::Unavailable,
                "the key map cannot be checked: the check needs every record, and some events have expired",
            )
            .into());
        }
        let mut outcome = Ok(());
        RecordWalk::new(segment, Caching::Bypass).lend_removed().visit(
            summary.head.first_seq..summary.end_seq,
            |record| {
                tick();
                outcome = self.push_record(record);
                if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            },
        )?;
        outcome
    }

    fn push_record(&mut self, record: &LentRecord<'_>) -> Result<(), Fault> {
        if record.key != HEAD_KEY {
            return Ok(self.pass(&Hash::of(record.key))?);
        }
        let leaf = Leaf::of(record.op, record.seq, record.timestamp_ms, record.key, record.value);
        self.push(&leaf, Head::parse(record.value).ok().map(|head| head.size))
    }

    /// Stores the progress, and drops what no later head needs.
    #[doc(hidden)]
    pub fn save(&mut self) -> Result<()> {
        if self.progress.tree.is_some() {
            self.backlog.flush()?;
            self.files.write(PROGRESS_FILE, json!(self.progress).to_string().as_bytes())?;
        }
        // From here on, no resumed check needs the older files.
        self.released = self.progress.mapped.map_or(0, |(size, _)| size);
        self.map.release(self.released);
        self.backlog.forget_before(self.released.saturating_sub(UNFILED_MAX))
    }

    fn pass(&mut self, key_hash: &Hash) -> Result<()> {
        self.backlog.push(key_hash);
        self.progress.next += 1;
        if self.backlog.is_full() {
            self.backlog.flush()?;
            self.save()?;
        }
        Ok(())
    }

    fn judge(&mut self, leaf: &Leaf, size: Option<u64>) -> Result<(), Fault> {
        let seq = self.position();
        let false_head = |why: String| {
            Fault::FalseHead(format!(
                "the key map's head at position {seq} is invalid: {why}. That record holds the root hash for key \
                 proofs, so do not trust proofs based on it. To skip it, pass --accept-head {seq}"
            ))
        };
        let size = valid_size(leaf.op, seq, size, self.progress.tally.newest.as_ref()).map_err(false_head)?;
        let map = self.map_at(size)?;
        if !Head::new(size, map).is_in(leaf) {
            return Err(false_head(format!(
                "its value does not match the map of the first {size} records, {map}"
            )));
        }
        self.progress.tally.checked += 1;
        self.progress.tally.newest = Some(HeadAt::new(seq, size));
        Ok(())
    }

    /// The digest of the map of the first `size` records.
    fn map_at(&mut self, size: u64) -> Result<Hash> {
        if size < self.released {
            // An earlier run went this far for a false head, which is now accepted.
            return Err(Error::new(
                Code::Corrupt,
                format!("the local key map already covers more than {size} records"),
            ));
        }
        loop {
            let release_at = self.released + RELEASE_EVERY;
            let step = size.min(release_at);
            while self.map.size() < step {
                self.map.extend(&self.backlog.read(self.map.size())?);
                while self.map.merge()? {}
            }
            let map = self.map.snapshot(step)?.head().map;
            self.progress.mapped = Some((step, map));
            if step == release_at {
                self.save()?;
            }
            if step == size {
                return Ok(map);
            }
        }
    }
}

/// The size of the head at `seq`, or the rule that the head breaks whatever its digest.
fn valid_size(op: Op, seq: u64, size: Option<u64>, before: Option<&HeadAt>) -> Result<u64, String> {
    match (size, before) {
        _ if op != Op::Put => Err("the record is a delete".to_owned()),
        (None, _) => Err("its value cannot be decoded".to_owned()),
        (Some(size), _) if size == 0 || !size.is_multiple_of(HEAD_STEP) => {
            Err(format!("its size, {size}, is not a positive multiple of {HEAD_STEP}"))
        }
        (Some(size), _) if size > seq => Err(format!("its size, {size}, exceeds its position")),
        (Some(size), Some(before)) if size <= before.size => {
            Err(format!("its size, {size}, must exceed the previous head's size, {}", before.size))
        }
        (Some(size), _) => Ok(size),
    }
}

#[cfg(test)]
mod tests;
