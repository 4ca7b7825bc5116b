//! The walk through an archive's objects: each is fetched once, verified, and handed to who keeps it.
//!
//! Threads take segments in order and finish them in any; the chain is followed behind them without a gap.

use std::collections::BTreeMap;

use proof::{
    error::{Code, Error, Result},
    proof::Hash,
};
use store::{
    archive::{Entry, Manifest, layout},
    segment::{Loss, Segment, SegmentSummary},
};
use tokio::runtime::Handle;

use super::{Archived, Keeper};
use crate::{
    chain::Chain,
    directory::{Progress, TICK_RECORDS},
    in_turn,
    links::{self, Links},
    roots::Roots,
};

/// Objects at once, at least: a slow store must not halve the speed.
const THREADS_MIN: usize = 2;

/// What a segment says of itself, the roots that checkpoints need, and its links.
type Verified = (SegmentSummary, Vec<(u64, Hash)>, Links, Option<Loss>);

/// Verifies every segment on `threads` threads, two at least. What was found, where nothing is wrong.
///
/// # Errors
/// [`Code::Corrupt`] with the first object that is damaged; others as the store's and those of `keeper`.
pub(super) fn all(
    archived: &Archived,
    runtime: &Handle,
    threads: usize,
    sizes: Vec<u64>,
    progress: &Progress,
    keeper: &impl Keeper,
) -> Result<Walked> {
    let walk = Walk { archived, runtime, keeper, sizes, progress };
    let mut found = Walked::default();
    let segment = |number| walk.segment(number);
    in_turn::all(archived.entries.len() as u64, threads.max(THREADS_MIN), segment, |number, verified| {
        let (summary, roots, links, loss) = verified;
        found.losses.extend(loss);
        found.roots.extend(roots);
        found.links.extend(links);
        found.raw_bytes = found.raw_bytes.saturating_add(summary.raw_bytes);
        found.waiting.insert(number, summary);
        walk.follow(&mut found)
    })?;
    Ok(found)
}

/// What threads share.
struct Walk<'a, K> {
    archived: &'a Archived,
    runtime: &'a Handle,
    keeper: &'a K,
    sizes: Vec<u64>,
    progress: &'a Progress,
}

/// What a walk has found.
#[derive(Default)]
pub(super) struct Walked {
    /// Roots in the middle of segments.
    pub(super) roots: BTreeMap<u64, Hash>,
    pub(super) links: Links,
    /// Where the segments end that have been verified without a gap.
    pub(super) chain: Chain,
    /// Segments behind a gap.
    waiting: BTreeMap<u64, SegmentSummary>,
    /// Bytes of keys and values.
    pub(super) raw_bytes: u64,
    /// What salvaged segments lack, in any order.
    pub(super) losses: Vec<Loss>,
}

impl<K: Keeper> Walk<'_, K> {
    /// Goes on behind the last one without a gap.
    fn follow(&self, found: &mut Walked) -> Result<(), (u64, Error)> {
        loop {
            let number = found.chain.segments;
            let Some(summary) = found.waiting.remove(&number) else { return Ok(()) };
            let path = self.archived.entry(number).map(|entry| self.archived.path(entry));
            path.and_then(|path| found.chain.follow(&summary, &path)).map_err(|error| (number, error))?;
        }
    }

    /// Verifies a segment.
    fn segment(&self, number: u64) -> Result<Verified> {
        let entry = self.archived.entry(number)?;
        if let Some(segment) = self.keeper.at_hand(entry)?.filter(|segment| !segment.is_salvaged()) {
            match self.verify(entry, &segment) {
                Err(error) if error.code() == Code::Corrupt => {
                    base::warn!(%error, "what was in place is damaged: it is fetched again");
                }
                outcome => return outcome,
            }
        }
        let segment = match self.archived.segment(self.runtime, number) {
            Err(_) if self.is_replaced(entry) => {
                return Err(crate::removals::rewritten(entry.object.segment));
            }
            Err(error) if self.archived.skips_damage && error.code() == Code::Corrupt => {
                self.runtime.block_on(self.archived.salvage(entry))?
            }
            segment => segment?,
        };
        let outcome = self.verify(entry, &segment)?;
        self.keeper.keep(entry, &segment)?;
        Ok(outcome)
    }

    /// Whether the manifest names another object by now.
    fn is_replaced(&self, entry: &Entry) -> bool {
        let manifest = Manifest::new(self.archived.store.clone(), entry.ledger, entry.epoch);
        self.runtime
            .block_on(manifest.entry_with(entry.object.segment, &entry.digest))
            .is_ok_and(|now| now.object != entry.object)
    }

    fn verify(&self, entry: &Entry, segment: &Segment) -> Result<Verified> {
        let summary = segment.summary();
        let digest = if summary.digest == entry.digest { entry.digest } else { segment.original_digest()? };
        let says = (entry.object.segment, entry.first_seq, entry.end_seq, entry.last_log, entry.digest);
        let is = (summary.id(), summary.head.first_seq, summary.end_seq, summary.last_log, digest);
        if says != is || entry.root_after != summary.root_after {
            let name = layout::entry(self.archived.epoch, entry.object.segment);
            let what = format!(
                "{name} in {} says other things of its segment than the segment does: one of them was put in the \
                 place of another",
                self.archived.store.place()
            );
            return Err(Error::new(Code::Corrupt, what));
        }
        let mut roots = Roots::new(&summary.frontier_before, summary.end_seq.0, &self.sizes);
        let (mut seen, mut told) = (0, 0);
        let verified = segment.verify(|leaf_hash| {
            roots.leaf(leaf_hash);
            seen += 1;
            if seen - told == TICK_RECORDS {
                self.progress.add(TICK_RECORDS);
                told = seen;
            }
        });
        if let Err(error) = verified {
            self.progress.take_back(told);
            return Err(error);
        }
        self.progress.add(seen - told);
        let summary = SegmentSummary { high_subtrees: Vec::new(), boundary: Vec::new(), ..summary.clone() };
        Ok((
            summary,
            roots.found(segment)?,
            links::within(segment, &self.archived.path(entry))?,
            segment.loss()?,
        ))
    }
}
