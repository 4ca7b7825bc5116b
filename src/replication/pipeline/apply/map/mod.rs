//! Follows apply, with `ledger.key_proofs`: feeds the key map, checks the ledger's heads against it, and computes the next head.
//!
//! ```text
//! memtables, key tables ─► KeyMap ─► matches an applied head ─► Progress::checked ─► key proofs
//!                             └────► on the leader ─► Proposal ─► ingest ─► … ─► apply ─► Mapping::add_heads
//! ```
//!
//! No write waits for this stage, and none of its errors stops the node. Reading heads may need the archive and writing them
//! needs a quorum, so tasks do both (`node/key_map.rs`).

mod keys;
mod mapping;

use std::{cmp::min, collections::VecDeque, path::PathBuf, sync::Arc, time::Duration};

use base::backoff::Backoff;
use proof::key_map::{HEAD_STEP, Head};
use store::{
    key_map::{AHEAD_MAX, KeyMap},
    state::State,
};
use tokio::{sync::watch, time::Instant};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use self::keys::KeyHashes;
pub use self::mapping::{AppliedHead, Checked, Mapping, Progress};
use crate::pipeline::worker::{Next, Worker};

/// The least time between two heads.
const HEAD_EVERY: Duration = Duration::from_millis(100);

/// The wait after an error, which doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// After so long without an error the backoff begins anew.
const BACKOFF_RESET: Duration = Duration::from_secs(300);

/// A head for the leader to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The head that has to be the newest one still, or a change of leader could make sizes go back.
    pub after: Option<Seq>,
    /// The next head.
    pub head: Head,
}

/// What the stage works with.
pub struct MapDeps {
    /// Where keys come from.
    pub state: Arc<State>,
    /// The map's directory.
    pub dir: PathBuf,
    /// Free space that the map leaves to the ledger.
    pub free_bytes_min: u64,
    /// Shared with readers.
    pub mapping: Arc<Mapping>,
    /// Whether this member leads.
    pub is_leader: Box<dyn Fn() -> bool + Send>,
    /// Takes the newest proposal.
    pub proposals: watch::Sender<Option<Proposal>>,
}

/// What the stage concludes from a head that differs from its map.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Verdict {
    /// No head has differed since the last match.
    #[default]
    Agreed,
    /// The map is built anew, after it gave this head instead.
    Rebuilding(Head),
    /// Both builds gave the same head, so the ledger's is false. A leader writes a true one after it.
    HeadIsFalse,
    /// The ledger and both builds all differ. This member's map cannot be trusted with a head.
    Undecided,
}

/// The stage.
pub struct MapKeys {
    deps: MapDeps,
    map: Option<KeyMap>,
    keys: KeyHashes,
    /// Applied heads that the map has yet to match, oldest first.
    unchecked: VecDeque<AppliedHead>,
    newest: Option<AppliedHead>,
    verdict: Verdict,
    next_proposal: Instant,
    /// When the last error came, and how long the map stays closed for it.
    backoff: Backoff,
}

impl MapKeys {
    /// A stage that opens its map once [`Mapping::add_heads`] has been called.
    #[must_use]
    pub fn new(deps: MapDeps) -> Self {
        Self {
            deps,
            map: None,
            keys: KeyHashes::default(),
            unchecked: VecDeque::new(),
            newest: None,
            verdict: Verdict::default(),
            next_proposal: Instant::now(),
            backoff: Backoff::new(BACKOFF_MIN, BACKOFF_MAX),
        }
    }

    /// Opens the files that the newest head names. Matching that head vouches for them.
    fn open_newest(&mut self) -> Result<KeyMap> {
        self.verdict = Verdict::Agreed;
        self.unchecked = self.newest.into_iter().collect();
        self.open(self.newest_size())
    }

    fn open(&self, head_size: u64) -> Result<KeyMap> {
        let MapDeps { state, dir, free_bytes_min, mapping, .. } = &self.deps;
        // What readers have found so far is about the files of the last map.
        mapping.take_damage();
        let map = KeyMap::open(state.sealed().io().clone(), dir, head_size, *free_bytes_min)?;
        mapping.set_mapped(map.size());
        Ok(map)
    }

    fn newest_size(&self) -> u64 {
        self.newest.map_or(0, |newest| newest.head.size)
    }

    fn step(&mut self, map: &mut KeyMap) -> Result<Next> {
        if let Some(error) = self.deps.mapping.take_damage() {
            return Err(error);
        }
        if map.merge()? {
            return Ok(Next::Now);
        }
        let end = match self.unchecked.front().copied() {
            Some(applied) if applied.head.size <= map.size() => {
                self.check(map, applied)?;
                return Ok(Next::Now);
            }
            Some(applied) => {
                map.release(whole_steps(map.size()));
                applied.head.size
            }
            None => self.newest_size() + AHEAD_MAX,
        };
        let end = min(end, whole_steps(self.deps.state.applied().0));
        let is_behind = map.size() < end;
        if is_behind {
            map.extend(self.keys.next(&self.deps.state, map.size()..end)?);
            self.deps.mapping.set_mapped(whole_steps(map.size()));
        } else {
            self.deps.mapping.set_error(None);
        }
        let idle = self.propose(map)?;
        Ok(if is_behind { Next::Now } else { idle })
    }

    /// Compares the map with the oldest unchecked head.
    fn check(&mut self, map: &mut KeyMap, AppliedHead { seq, head }: AppliedHead) -> Result<()> {
        let snapshot = map.snapshot(head.size)?;
        let own = snapshot.head();
        self.verdict = match self.verdict {
            _ if own == head => Verdict::Agreed,
            Verdict::Agreed => {
                base::warn!(%seq, "the key map differs from its root hash recorded in the ledger; rebuilding the map");
                self.deps.mapping.withdraw();
                self.verdict = Verdict::Rebuilding(own);
                *map = self.open(0)?;
                return Ok(());
            }
            Verdict::Rebuilding(first) => {
                let is_repeatable = first == own;
                base::error!(
                    %seq,
                    is_repeatable,
                    "the rebuilt key map differs from its root hash recorded in the ledger; key proofs are refused \
                     until a later root hash matches"
                );
                if is_repeatable { Verdict::HeadIsFalse } else { Verdict::Undecided }
            }
            verdict => verdict,
        };
        match self.verdict {
            Verdict::Agreed => self.deps.mapping.publish(Checked { seq, snapshot }),
            _ => self.deps.mapping.dispute(seq),
        }
        self.unchecked.pop_front();
        map.release(head.size);
        Ok(())
    }

    /// Offers the next head if one is due, and says when to look again.
    fn propose(&mut self, map: &mut KeyMap) -> Result<Next> {
        let size = whole_steps(map.size());
        if size <= self.newest_size() || !self.unchecked.is_empty() || self.verdict == Verdict::Undecided {
            return Ok(Next::Notified);
        }
        let now = Instant::now();
        if now < self.next_proposal {
            return Ok(Next::In(self.next_proposal - now));
        }
        if (self.deps.is_leader)() {
            let (after, head) = (self.newest.map(|newest| newest.seq), map.snapshot(size)?.head());
            self.deps.proposals.send_replace(Some(Proposal { after, head }));
            self.next_proposal = now + HEAD_EVERY;
        }
        // The proposal may be lost, and a follower may come to lead.
        Ok(Next::In(HEAD_EVERY))
    }

    fn back_off(&mut self, error: &Error) -> Next {
        self.backoff.reset_after(BACKOFF_RESET);
        let wait = self.backoff.fail();
        base::warn!(%error, ?wait, "the key map has failed; reopening it without blocking writes");
        // A snapshot stays true on a full disk, and goes on to serve the records that it has.
        if error.code() != Code::DiskFull {
            self.deps.mapping.withdraw();
        }
        self.deps.mapping.set_error(Some(error));
        let _ = self.deps.state.sealed().start_repair(error);
        Next::In(wait)
    }
}

impl Worker for MapKeys {
    const NAME: &'static str = "key-map";
    const LINGER: Duration = Duration::ZERO;
    const FINISHES: bool = false;
    // No `PRIORITY`: a thread that gives way rests beside many clients, whose key proofs wait for this one.

    fn work(&mut self) -> Result<Next> {
        let Some(heads) = self.deps.mapping.take_heads() else { return Ok(Next::Notified) };
        self.newest = heads.last().copied().or(self.newest);
        let map = match self.map.take() {
            Some(map) => {
                self.unchecked.extend(heads);
                Ok(map)
            }
            None => match self.backoff.left_at(Instant::now()) {
                Some(left) => return Ok(Next::In(left)),
                None => self.open_newest(),
            },
        };
        let next = map.and_then(|mut map| {
            let next = self.step(&mut map)?;
            self.map = Some(map);
            Ok(next)
        });
        Ok(next.unwrap_or_else(|error| self.back_off(&error)))
    }
}

/// The largest size up to `records` that a head can have.
const fn whole_steps(records: u64) -> u64 {
    records - records % HEAD_STEP
}

#[cfg(test)]
mod tests;
