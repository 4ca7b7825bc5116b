//! `scribe monitor --key-map`: feeds proven leaves to a [`HeadCheck`], whose files lie beside the state file.
//!
//! The check has a position of its own. Where that is behind the state file's, for whatever reason, the entries between are
//! fetched and proven again, so that no head goes unchecked.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use client::{heads_path, read_heads};
use proof::{
    ProofError, checkpoint::Checkpoint, key_map::LIMIT_MAX, leaf::Leaf, note::Note, tiled::TiledTree,
    tree::frontier,
};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};
use types::error::{Code, Error};
use verify::{
    Distrust, Tiles,
    heads::{Fault, HeadCheck, Tally},
};

use super::{ASK_EVERY, Monitor, Trouble};
use crate::{Failure, bar};

/// A check of heads that stays open from look to look.
pub(super) struct Heads {
    dir: PathBuf,
    check: HeadCheck,
    /// Whether the check began at the first record in this look, so that no older file has a part in its verdict.
    is_fresh: bool,
    /// Sizes by position: one page of the server's list.
    listed: BTreeMap<u64, u64>,
    _lock: Box<dyn Send + Sync>,
}

impl Heads {
    /// Readies the check beside the state file for the checkpoint `now`. `held` is the check of the look before.
    pub(super) async fn open(
        monitor: &Monitor<'_>,
        held: Option<Self>,
        state: &Path,
        now: &Checkpoint,
    ) -> Result<Self, Trouble> {
        let dir = state.with_added_extension("keymap");
        let mut heads = match held.filter(|held| held.dir == dir) {
            Some(held) => held,
            None => Self::load(monitor, dir)?,
        };
        if let Some((size, root)) = heads.check.tree().filter(|(size, _)| *size > 0) {
            let is_of_this_log = size <= now.size()
                && match monitor
                    .prove(now, &mut Tiles::default(), |tiles| tiles.check_growth((size, &root), now))
                    .await
                {
                    Ok(()) => true,
                    Err(Trouble::Distrust(..)) => false,
                    Err(failure) => return Err(failure),
                };
            // The state file may have been removed to follow another log. That file alone can accuse.
            if !is_of_this_log {
                heads.begin_again(monitor, now)?;
            }
        }
        heads.check.set_tree(now);
        heads.is_fresh = heads.check.position() == 0;
        Ok(heads)
    }

    fn load(monitor: &Monitor<'_>, dir: PathBuf) -> Result<Self, Trouble> {
        let (env, accepted) = (&monitor.env, &monitor.args.accept_head);
        let lock = env.io.lock(&dir.with_added_extension("lock")).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => {
                Error::new(Code::Io, format!("{}: another monitor is using it", dir.display()))
            }
            _ => Error::io(format!("locking {}", dir.display()), &error),
        })?;
        let check = match HeadCheck::resume(env, &dir, accepted) {
            Err(error) if error.code() != Code::DiskFull => HeadCheck::begin(env, &dir, accepted),
            resumed => resumed,
        };
        Ok(Self { dir, check: check?, is_fresh: false, listed: BTreeMap::new(), _lock: lock })
    }

    fn begin_again(&mut self, monitor: &Monitor<'_>, now: &Checkpoint) -> Result<(), Error> {
        self.check = HeadCheck::begin(&monitor.env, &self.dir, &monitor.args.accept_head)?;
        self.check.set_tree(now);
        self.is_fresh = true;
        self.listed.clear();
        Ok(())
    }

    /// Checks the heads before position `end`. `at_hand` are proven entries that end there; others are fetched.
    pub(super) async fn follow(
        &mut self,
        monitor: &Monitor<'_>,
        now: &Checkpoint,
        tiles: &mut Tiles,
        at_hand: &[(u64, Bytes)],
        end: u64,
    ) -> Result<(), Trouble> {
        while self.check.position() < end {
            let from = self.check.position();
            let fetched;
            let entries = match at_hand.first().and_then(|(first, _)| from.checked_sub(*first)) {
                Some(skipped) => &at_hand[skipped as usize..],
                None => {
                    // The stretch's proof vouches for this edge, too.
                    let edge = |tiles: &Tiles| frontier(&TiledTree::new(tiles, now.size()), from);
                    let mut edge = monitor.prove(now, tiles, edge).await?;
                    fetched = monitor.check_stretch(now, tiles, &mut edge).await?;
                    &fetched[..]
                }
            };
            self.push_all(monitor, now, entries).await?;
        }
        Ok(())
    }

    /// Saves the progress; what has been checked.
    pub(super) fn save(&mut self) -> Result<Tally, Error> {
        self.check.save()?;
        Ok(self.check.tally().clone())
    }

    /// Takes the entries, or goes back to the first record if the local files may be at fault.
    async fn push_all(
        &mut self,
        monitor: &Monitor<'_>,
        now: &Checkpoint,
        entries: &[(u64, Bytes)],
    ) -> Result<(), Trouble> {
        for (seq, entry) in entries {
            let leaf = leaf_at(*seq, entry)?;
            let size = match self.check.needs_size(&leaf) {
                true => Some(self.listed_size(monitor, *seq, entry).await?),
                false => None,
            };
            let doubt = match self.check.push(&leaf, size) {
                Ok(()) => continue,
                Err(Fault::FalseHead(why)) if self.is_fresh => {
                    return Err(accuse(why, *seq, entry, json!({ "seq": seq, "size": size })));
                }
                Err(Fault::FalseHead(_)) => {
                    format!("the head at position {seq} does not match the local key map")
                }
                Err(Fault::Local(error)) if self.is_fresh || error.code() == Code::DiskFull => {
                    return Err(error.into());
                }
                Err(Fault::Local(error)) => error.to_string(),
            };
            if !monitor.args.quiet {
                bar::say(&format!("{doubt}; rebuilding the map from the first record"));
            }
            return Ok(self.begin_again(monitor, now)?);
        }
        Ok(())
    }

    /// The size that the server's list gives for the head at `seq`. A member that lags may not have the head yet.
    async fn listed_size(&mut self, monitor: &Monitor<'_>, seq: u64, entry: &[u8]) -> Result<u64, Trouble> {
        let source = &monitor.source;
        let deadline = Instant::now() + monitor.patience;
        // Whether the server had signed for this position before it was asked for its list.
        let mut has_signed = false;
        loop {
            if let Some(size) = self.listed.get(&seq) {
                return Ok(*size);
            }
            let page = match source.get(&heads_path(seq, LIMIT_MAX)).await {
                // A later head that the server cannot read must not hide this one.
                Err(error) if error.status() == Some(500) => source.get(&heads_path(seq, 1)).await,
                page => page,
            };
            let advice = format!("the head at position {seq} cannot be checked without /api/v1/proofs/heads");
            let page = page.and_then(|body| read_heads(&body)).map_err(|error| error.with_advice(&advice))?;
            self.listed = page.iter().take(LIMIT_MAX).map(|head| (head.seq, head.size)).collect();
            if self.listed.contains_key(&seq) {
                continue;
            }
            let is_late = Instant::now() > deadline;
            if self.listed.range(seq..).next().is_some() || (has_signed && is_late) {
                let why = format!(
                    "the key map's head at position {seq} is missing from the server's list of heads and cannot be \
                     checked. To skip it, pass --accept-head {seq}"
                );
                return Err(accuse(why, seq, entry, json!(page)));
            }
            if !is_late {
                source.turn();
                sleep(ASK_EVERY).await;
            }
            has_signed = size_of(&source.get("/checkpoint").await?)? > seq;
            if is_late && !has_signed {
                let what = format!(
                    "cannot tell: {} is behind, and does not list the head at position {seq} yet",
                    source.url()
                );
                return Err(Trouble::Failure(Failure::Undecided(what)));
            }
        }
    }
}

fn leaf_at(seq: u64, entry: &[u8]) -> Result<Leaf, Trouble> {
    match Leaf::decode(entry) {
        Ok(leaf) if leaf.seq.0 == seq => Ok(leaf),
        _ if seq == 0 => Err(Trouble::Failure(Failure::Usage(
            "--key-map requires a Scribe ledger, but this log's entries have a different format".to_owned(),
        ))),
        _ => Err(accuse(format!("entry {seq} is not the leaf of record {seq}"), seq, entry, Json::Null)),
    }
}

fn size_of(note: &[u8]) -> Result<u64, ProofError> {
    Ok(Note::parse(note)?.text().parse::<Checkpoint>()?.size())
}

/// The verdict, with the proven entry and what the server has listed as evidence.
fn accuse(why: String, seq: u64, entry: &[u8], listed: Json) -> Trouble {
    let answers = json!({ "seq": seq, "entry": BASE64_STANDARD.encode(entry), "listed": listed });
    Trouble::Distrust(Distrust(why), answers)
}
