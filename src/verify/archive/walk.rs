//! The walk through an archive's objects: each is fetched once, verified, and handed to who keeps it.
//!
//! Threads take segments in order and finish them in any; the chain is followed behind them without a gap.

use std::collections::{BTreeMap, BTreeSet};

use proof::Hash;
use store::{
    archive::{Entry, layout},
    segment::{Loss, Segment, SegmentSummary},
};
use tokio::runtime::Handle;
use types::error::{Code, Error, Result};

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

/// Verifies the segments that `found` has not passed on `threads` threads, two at least.
///
/// # Errors
/// [`Code::Corrupt`] with the first object that is damaged; others as the store's and those of `keeper`.
pub(super) fn rest(
    archived: &Archived,
    found: &mut Walked,
    runtime: &Handle,
    threads: usize,
    sizes: Vec<u64>,
    progress: &Progress,
    keeper: &impl Keeper,
) -> Result<()> {
    let walk = Walk { archived, runtime, keeper, sizes, progress, follows_editions: found.follows_editions };
    let first = found.chain.segments;
    let count = (archived.entries.len() as u64).saturating_sub(first);
    let segment = |nth| walk.segment(first + nth);
    in_turn::all(count, threads.max(THREADS_MIN), segment, |nth, (verified, is_replaced)| {
        let (summary, roots, links, loss) = verified;
        found.replaced.extend(is_replaced.then_some(first + nth));
        found.losses.extend(loss);
        found.roots.extend(roots);
        found.links.extend(links);
        found.raw_bytes = found.raw_bytes.saturating_add(summary.raw_bytes);
        found.waiting.insert(first + nth, summary);
        walk.follow(found).map_err(|(number, error)| (number - first, error))
    })
}

/// What threads share.
struct Walk<'a, K> {
    archived: &'a Archived,
    runtime: &'a Handle,
    keeper: &'a K,
    sizes: Vec<u64>,
    progress: &'a Progress,
    follows_editions: bool,
}

/// What a walk has found.
#[derive(Default)]
#[doc(hidden)]
pub struct Walked {
    /// Whether the walk takes a later edition in the place of an object that is gone, and for which segments it has.
    pub(super) follows_editions: bool,
    pub(super) replaced: BTreeSet<u64>,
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

impl Walked {
    /// How many records have been verified.
    #[must_use]
    pub const fn records(&self) -> u64 {
        self.chain.end_seq.0
    }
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

    /// Verifies a segment, and says whether a later edition has taken the place of its object.
    fn segment(&self, number: u64) -> Result<(Verified, bool)> {
        let Self { archived, runtime, sizes, progress, .. } = self;
        let listed = archived.entry(number)?;
        if let Some(segment) = self.keeper.at_hand(listed)?.filter(|segment| !segment.is_salvaged()) {
            match verify(archived, listed, &segment, sizes, progress) {
                Err(error) if error.code() == Code::Corrupt => {
                    base::warn!(%error, "local segment is damaged; fetching it again");
                }
                outcome => {
                    return outcome
                        .and_then(|verified| self.keeper.reuse(&segment).map(|()| (verified, false)));
                }
            }
        }
        let (entry, segment) = match self.follows_editions {
            true => archived.fetch_newest(runtime, listed)?,
            false => (listed.clone(), self.fetch_listed(listed)?),
        };
        let outcome = verify(archived, &entry, &segment, sizes, progress)?;
        self.keeper.keep(&entry, &segment)?;
        Ok((outcome, entry.object != listed.object))
    }

    /// Fetches this very object, or what is left of it.
    fn fetch_listed(&self, entry: &Entry) -> Result<Segment> {
        match self.archived.fetch(self.runtime, entry) {
            Err(_) if self.runtime.block_on(self.archived.replacement(entry)).is_some() => {
                Err(crate::removals::rewritten(entry.object.segment))
            }
            Err(error) if self.archived.skips_damage && error.code() == Code::Corrupt => {
                self.runtime.block_on(self.archived.salvage(entry))
            }
            segment => segment,
        }
    }
}

/// Verifies that a segment is whole, and is the one of its entry. Finds the roots at those `sizes` that lie in it.
pub(super) fn verify(
    archived: &Archived,
    entry: &Entry,
    segment: &Segment,
    sizes: &[u64],
    progress: &Progress,
) -> Result<Verified> {
    let summary = segment.summary();
    let digest = if summary.digest == entry.digest { entry.digest } else { segment.original_digest()? };
    let says = (entry.object.segment, entry.first_seq, entry.end_seq, entry.last_log, entry.digest);
    let is = (summary.id(), summary.head.first_seq, summary.end_seq, summary.last_log, digest);
    if says != is || entry.root_after != summary.root_after {
        let name = layout::entry(archived.epoch, entry.object.segment);
        let what = format!(
            "{name} in {} does not match the segment that it describes: one of the two was replaced",
            archived.store.place()
        );
        return Err(Error::new(Code::Corrupt, what));
    }
    let mut roots = Roots::new(&summary.frontier_before, summary.end_seq.0, sizes);
    let (mut seen, mut told) = (0, 0);
    let verified = segment.verify(|leaf_hash| {
        roots.leaf(leaf_hash);
        seen += 1;
        if seen - told == TICK_RECORDS {
            progress.add(TICK_RECORDS);
            told = seen;
        }
    });
    if let Err(error) = verified {
        progress.take_back(told);
        return Err(error);
    }
    progress.add(seen - told);
    let summary = SegmentSummary { high_subtrees: Vec::new(), boundary: Vec::new(), ..summary.clone() };
    Ok((summary, roots.found(segment)?, links::within(segment, &archived.path(entry))?, segment.loss()?))
}
