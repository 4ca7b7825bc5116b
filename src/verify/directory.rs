//! Verifying files: first how the segments fit together, then every record of each.
//!
//! Takes a directory, gives a [`Report`] or the first thing that is wrong: of the files and their ends, in order; then
//! of what is in them, in order. A segment can be verified alone once the frontier before it is believed, so that
//! threads share the segments; memory is a segment's keys for each thread, however large the ledger is.
//!
//! A ledger that was cut short at the end of a segment looks whole from inside. Only a checkpoint shows that
//! something is missing: [`Note`]. And one that covers more than is sealed shows nothing yet: its records may be in
//! the log, or sealed since a copy was made. The report says so, and what is there is verified all the same.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use base::env::Io;
use proof::{Hash, frontier::Frontier, growth::Growth, link::Link};
use store::segment::{BlockCache, Loss, SUBTREE_LEAVES, Segment};
use types::{
    LogId, Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::{
    chain::Chain,
    digests::DigestCheck,
    in_turn,
    links::{self, Links},
    listing::{Listing, WalFiles},
    note::{CheckedNote, Note},
    removals,
    roots::Roots,
};

/// Records between two looks at how far it is.
pub(super) const TICK_RECORDS: u64 = 4_096;

/// How far a walk is; shared with whoever shows it.
#[derive(Debug, Default)]
pub struct Progress {
    records: AtomicU64,
}

impl Progress {
    /// Records verified so far.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.records.load(Relaxed)
    }

    pub(super) fn add(&self, records: u64) {
        self.records.fetch_add(records, Relaxed);
    }

    /// Records that turned out to be of no use.
    pub(super) fn take_back(&self, records: u64) {
        self.records.fetch_sub(records, Relaxed);
    }
}

/// What was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Records: positions 0 to before this.
    pub records: Seq,
    /// Segments.
    pub segments: u64,
    /// Segments whose records are only in the archive: their leaf hashes were verified, and nothing else.
    pub cold: Vec<u64>,
    /// Root of the tree of all of them.
    pub root: Hash,
    /// The last entry of the log that is sealed; none without segments.
    pub last_log: Option<LogId>,
    /// Time of the last record, milliseconds since 1970; 0 without records.
    pub last_timestamp_ms: TimestampMs,
    /// Bytes of keys and values.
    pub raw_bytes: u64,
    /// Bytes of the segments' files.
    pub file_bytes: u64,
    /// Checkpoints that agree with the records.
    pub checkpoints: Vec<CheckedNote>,
    /// How many earlier ones of an archive agree, too.
    pub earlier_checkpoints: u64,
    /// How many further ones an archive has, older than those, which were not looked at.
    pub checkpoints_left_out: u64,
    /// Checkpoints that cover more records than are here: nothing can be told of them yet.
    pub ahead: Vec<CheckedNote>,
    /// Segments that are not whole: no part of the ledger.
    pub unfinished: Vec<String>,
    /// Names that mean nothing among segments.
    pub stray: Vec<String>,
    /// The write-ahead log beside them, which was not looked into; none in a directory of segments alone.
    pub wal: Option<WalFiles>,
    /// The epoch of an archive that this is of; none of files.
    pub epoch: Option<u32>,
    /// Why an archive may hold more than its manifest tells, where something says so.
    pub open_end: Option<String>,
    /// What earlier epochs of an archive hold that this one does not go on from.
    pub left_behind: Vec<LeftBehind>,
    /// What is damaged in earlier epochs of an archive, and not needed to read this one.
    pub damaged_earlier: Vec<String>,
}

/// Records of an earlier epoch that a later one does not go on from: whoever restored had not seen them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeftBehind {
    /// The earlier one.
    pub epoch: u32,
    /// The first of these records.
    pub from: Seq,
    /// One past the last.
    pub end: Seq,
}

/// A segment whose ends have been read.
#[derive(Clone, Copy, Debug)]
struct Part {
    end_seq: Seq,
    root_after: Hash,
    digest: [u8; 32],
    edition: u32,
    is_cold: bool,
    /// Whether it is a stub that has the roots of its tiles, but not their leaves.
    lacks_leaves: bool,
}

impl Part {
    /// What all editions of a segment share.
    const fn identity(&self) -> (Seq, Hash, [u8; 32]) {
        (self.end_seq, self.root_after, self.digest)
    }
}

/// What the verified segments have shown, which are the first `segments`.
#[derive(Default)]
struct Passed {
    segments: u64,
    roots: BTreeMap<u64, Hash>,
    links: Links,
}

/// Segments that fit together, and whose records are to be verified.
pub struct Plan {
    io: Arc<dyn Io>,
    dir: PathBuf,
    listing: Listing,
    cache: Arc<BlockCache>,
    parts: Vec<Part>,
    chain: Chain,
    raw_bytes: u64,
    file_bytes: u64,
    boundary: Vec<u8>,
    /// What the salvaged segments lack.
    losses: Vec<Loss>,
}

impl Plan {
    /// Lists a directory, reads both ends of every segment and checks that each continues the one before it.
    ///
    /// # Errors
    /// [`Code::Malformed`] when the directory holds no ledger; [`Code::Corrupt`] with the first file that is
    /// missing, damaged or out of place; [`Code::Io`].
    pub fn open(io: Arc<dyn Io>, dir: &Path) -> Result<Self> {
        let listing = Listing::of(&*io, dir)?;
        Self::open_listed(io, dir, listing)
    }

    /// The plan for the first `segments` alone.
    #[doc(hidden)]
    pub fn truncated(self, segments: u64) -> Result<Self> {
        Self::open_listed(
            self.io,
            &self.dir,
            Listing { segments: segments.min(self.listing.segments), ..self.listing },
        )
    }

    /// One past the last record of each segment.
    #[doc(hidden)]
    pub fn ends(&self) -> Vec<u64> {
        self.parts.iter().map(|part| part.end_seq.0).collect()
    }

    fn open_listed(io: Arc<dyn Io>, dir: &Path, listing: Listing) -> Result<Self> {
        let cache = BlockCache::scratch();
        let (parts, chain, boundary) = (Vec::new(), Chain::new(), Vec::new());
        let mut plan = Self {
            io,
            dir: dir.to_owned(),
            listing,
            cache,
            parts,
            chain,
            raw_bytes: 0,
            file_bytes: 0,
            boundary,
            losses: Vec::new(),
        };
        for number in 0..plan.listing.segments {
            let segment = plan.segment(number)?;
            let summary = segment.summary();
            plan.chain.follow(summary, &plan.listing.path(number))?;
            // Not believed until its records have been counted, and no reason to panic.
            plan.raw_bytes = plan.raw_bytes.saturating_add(summary.raw_bytes);
            plan.file_bytes += segment.stored_bytes();
            let (end_seq, root_after) = (summary.end_seq, Hash(summary.root_after));
            plan.boundary.clone_from(&summary.boundary);
            let (digest, is_cold) = (summary.digest, segment.stub().is_some());
            plan.losses.extend(segment.loss()?);
            plan.parts.push(Part {
                end_seq,
                root_after,
                digest,
                edition: segment.edition(),
                is_cold,
                lacks_leaves: is_cold && segment.has_streams(),
            });
        }
        Ok(plan)
    }

    /// How many records there are to verify.
    #[must_use]
    pub const fn records(&self) -> u64 {
        self.chain.end_seq.0
    }

    /// A checkpoint that lies beside the segments.
    #[must_use]
    pub fn checkpoint(&self) -> Option<&Path> {
        self.listing.checkpoint.as_deref()
    }

    /// The root of the tree of all of them, as the newest segment has it.
    #[must_use]
    pub const fn root(&self) -> &Hash {
        &self.chain.root
    }

    /// What its salvaged segments lack.
    #[doc(hidden)]
    pub fn losses(&self) -> &[Loss] {
        &self.losses
    }

    /// The records that are here, and that no later root depends on. A stub states the root of the tile in which it begins, and
    /// lacks the leaves to recompute it. So only a checkpoint before the stub, of a size in `signed`, proves the start of that tile.
    #[doc(hidden)]
    pub fn unlinked(&self, signed: &BTreeSet<u64>) -> Vec<Range<u64>> {
        let (mut unlinked, mut in_open_tile, mut first) = (Vec::new(), Vec::<Range<u64>>::new(), 0);
        for part in &self.parts {
            let (end, open_tile) = (part.end_seq.0, part.end_seq.0 / SUBTREE_LEAVES * SUBTREE_LEAVES);
            if first < open_tile {
                let proven = signed.range(..=first).next_back().copied().unwrap_or(0);
                let before = in_open_tile.drain(..).map(|records| records.start.max(proven)..records.end);
                unlinked.extend(before.filter(|records| part.lacks_leaves && !records.is_empty()));
            }
            in_open_tile.extend((!part.is_cold).then_some(first.max(open_tile)..end));
            first = end;
        }
        unlinked
    }

    /// Whether retention has removed records from a segment.
    #[doc(hidden)]
    pub fn has_editions(&self) -> bool {
        self.parts.iter().any(|part| part.edition > 0)
    }

    /// How many segments there are.
    #[must_use]
    pub const fn segments(&self) -> u64 {
        self.listing.segments
    }

    /// What there is, by names.
    #[must_use]
    pub const fn listing(&self) -> &Listing {
        &self.listing
    }

    /// The newest link to an epoch before, if there is one. Nothing is proven of it before all is verified.
    ///
    /// # Errors
    /// [`Code::Corrupt`] when a link does not fit the tree before it, or a segment is damaged; [`Code::Io`].
    pub fn newest_link(&self) -> Result<Option<Link>> {
        for number in (0..self.segments()).rev() {
            let links = links::within(&self.segment(number)?, &self.listing.path(number))?;
            if let Some((_, link)) = links.into_iter().next_back() {
                return Ok(Some(link));
            }
        }
        Ok(None)
    }

    /// The state that the newest segment ends with, as whoever wrote it encoded it; empty without segments. Nothing in
    /// it is proven: it is what the directory says.
    #[must_use]
    pub fn boundary(&self) -> &[u8] {
        &self.boundary
    }

    /// Verifies every record on `threads` threads, this one among them, and that every note agrees that covers no more
    /// than these. Retention records have to cover each record that is missing. Whether they are signed and accepted is not judged
    /// here: `scribe verify` does that.
    ///
    /// # Errors
    /// [`Code::Corrupt`] with the first file that is damaged, and where, or the first note that does not agree;
    /// [`Code::Unavailable`] where nothing is wrong but that a backup or a restore has left damaged records out; [`Code::Io`].
    pub fn verify(&self, notes: &[Note], threads: usize, progress: &Progress) -> Result<Report> {
        if !self.has_editions() {
            return whole(self.verify_remains(notes, threads, progress, None)?);
        }
        let check = DigestCheck::default();
        let verified = self.verify_with(notes, threads, progress, &check);
        check.finish(verified).map(|(report, _)| report)
    }

    /// As [`Plan::verify_with`], and gives what salvaged segments lack. The report does not vouch for their records.
    #[doc(hidden)]
    pub fn verify_remains(
        &self,
        notes: &[Note],
        threads: usize,
        progress: &Progress,
        digests: Option<&DigestCheck>,
    ) -> Result<(Report, Vec<Loss>)> {
        self.verify_behind(Passed::default(), notes, threads, progress, digests)
    }

    /// As [`Plan::verify`], and gives each verified segment to `digests`. If retention rewrites a segment meanwhile, the report
    /// also covers those that were sealed since [`Plan::open`]: the record that allows the removal is among them.
    #[doc(hidden)]
    pub fn verify_with(
        &self,
        notes: &[Note],
        threads: usize,
        progress: &Progress,
        digests: &DigestCheck,
    ) -> Result<Report> {
        whole(self.verify_behind(Passed::default(), notes, threads, progress, Some(digests))?)
    }

    fn verify_behind(
        &self,
        Passed { segments: first, mut roots, mut links }: Passed,
        notes: &[Note],
        threads: usize,
        progress: &Progress,
        digests: Option<&DigestCheck>,
    ) -> Result<(Report, Vec<Loss>)> {
        let all_notes = notes;
        let (notes, ahead): (Vec<&Note>, Vec<&Note>) =
            notes.iter().partition(|note| note.checkpoint.size() <= self.records());
        let sizes: Vec<u64> = notes.iter().map(|note| note.checkpoint.size()).collect();
        let verify = |nth| {
            let (number, segment) = (first + nth, self.segment(first + nth)?);
            let found = self.verify_segment(number, &segment, &sizes, progress)?;
            let is_rewritten = self.parts[number as usize].edition != segment.edition();
            match digests {
                Some(digests) => digests.push(&segment)?,
                None if is_rewritten => return Err(removals::rewritten(segment.summary().id())),
                None => {}
            }
            Ok((found, is_rewritten))
        };
        let mut is_overtaken = false;
        in_turn::all(self.segments() - first, threads, verify, |_, ((in_it, its_links), is_rewritten)| {
            roots.extend(in_it);
            links.extend(its_links);
            is_overtaken |= is_rewritten;
            Ok(())
        })?;
        if is_overtaken {
            let passed = Passed { segments: self.segments(), roots, links };
            return self.reopen()?.verify_behind(passed, all_notes, threads, progress, digests);
        }
        links::check_order(&links, &notes, None)?;
        let mut checkpoints: Vec<CheckedNote> = notes
            .iter()
            .map(|note| (note, self.known_root(note.checkpoint.size(), &roots)))
            .filter(|(_, root)| root.is_some() || self.losses.is_empty())
            .map(|(note, root)| note.check(root))
            .collect::<Result<_>>()?;
        checkpoints.retain(|note| !note.signers.is_empty());
        let Chain { segments, end_seq, root, last_log, last_timestamp_ms } = self.chain.clone();
        let Listing { unfinished, stray, wal, .. } = self.listing.clone();
        let cold =
            self.parts.iter().zip(0..).filter(|(part, _)| part.is_cold).map(|(_, number)| number).collect();
        let report = Report {
            records: end_seq,
            segments,
            cold,
            root,
            last_log,
            last_timestamp_ms,
            raw_bytes: self.raw_bytes,
            file_bytes: self.file_bytes,
            checkpoints,
            ahead: ahead.into_iter().map(Note::told).collect(),
            unfinished,
            stray,
            wal,
            epoch: None,
            earlier_checkpoints: 0,
            checkpoints_left_out: 0,
            open_end: None,
            left_behind: Vec::new(),
            damaged_earlier: Vec::new(),
        };
        Ok((report, self.losses.clone()))
    }

    /// The directory as it is now. It has to begin with the same segments.
    fn reopen(&self) -> Result<Self> {
        let mut now = Self::open(Arc::clone(&self.io), &self.dir)?;
        for (number, old) in (0..).zip(&self.parts) {
            let new = now.parts.get_mut(number as usize).filter(|new| new.identity() == old.identity());
            *new.ok_or_else(|| self.changed(number))? = *old;
        }
        Ok(now)
    }

    fn changed(&self, number: u64) -> Error {
        let path = self.listing.path(number);
        Error::new(
            Code::Corrupt,
            format!("{} changed during verification, but sealed segments must not change", path.display()),
        )
    }

    fn known_root<'a>(&'a self, size: u64, roots: &'a BTreeMap<u64, Hash>) -> Option<&'a Hash> {
        let at_an_end = || self.parts.iter().find(|part| part.end_seq.0 == size).map(|part| &part.root_after);
        if size == 0 { Some(&Hash::EMPTY_ROOT) } else { roots.get(&size).or_else(at_an_end) }
    }

    /// Verifies a segment; the roots that checkpoints need, and its links.
    fn verify_segment(
        &self,
        number: u64,
        segment: &Segment,
        sizes: &[u64],
        progress: &Progress,
    ) -> Result<(Vec<(u64, Hash)>, Links)> {
        let summary = segment.summary();
        let found = (summary.end_seq, Hash(summary.root_after), summary.digest);
        if self.parts.get(number as usize).is_none_or(|part| part.identity() != found) {
            return Err(self.changed(number));
        }
        let mut roots = Roots::new(&summary.frontier_before, summary.end_seq.0, sizes);
        if segment.has_streams() && segment.stub().is_some() {
            segment.verify(|_| ())?;
            progress.add(summary.records());
            let within =
                sizes.iter().filter(|size| (summary.head.first_seq.0 + 1..summary.end_seq.0).contains(size));
            let roots = within.map(|size| Ok((*size, root_in_stub(segment, *size)?)));
            return Ok((roots.collect::<Result<_>>()?, Links::new()));
        }
        let mut untold = 0;
        segment.verify(|leaf_hash| {
            roots.leaf(leaf_hash);
            untold += 1;
            if untold == TICK_RECORDS {
                progress.add(untold);
                untold = 0;
            }
        })?;
        progress.add(untold);
        Ok((roots.found(segment)?, links::within(segment, &self.listing.path(number))?))
    }

    /// Opens a segment.
    ///
    /// # Errors
    /// As [`Segment::open_in`].
    pub fn segment(&self, number: u64) -> Result<Segment> {
        self.listing.open(&*self.io, number, Arc::clone(&self.cache))
    }
}

/// The report, unless it is of salvaged segments.
pub(super) fn whole((report, losses): (Report, Vec<Loss>)) -> Result<Report> {
    if losses.is_empty() {
        return Ok(report);
    }
    let lost: Vec<_> = losses.iter().map(Loss::to_string).collect();
    let what = format!(
        "{}; --skip-damaged has left them out. No checkpoint proves the other records of these segments, and a later \
         checkpoint does not prove the segments before them. All other segments match their hashes",
        lost.join("; ")
    );
    Err(Error::new(Code::Unavailable, what))
}

/// The root at a size within a verified stub of version 2, which has no leaf hashes of events before its last tile.
fn root_in_stub(stub: &Segment, size: u64) -> Result<Hash> {
    let (summary, tile) = (stub.summary(), size / SUBTREE_LEAVES);
    let before = Frontier::decode(&summary.frontier_before)?;
    let mut tree = Growth::from_frontier(&before);
    let tiles = (tile - before.size() / SUBTREE_LEAVES) as usize;
    stub.subtrees()?
        .as_chunks()
        .0
        .iter()
        .take(tiles)
        .for_each(|root| tree.append_tile(Hash(*root), |_, _| ()));
    // The tail has been verified. The leaf hashes of keyed records before it cannot be, without the events between them.
    if tree.size() < size && tile < summary.end_seq.0 / SUBTREE_LEAVES {
        let what = format!(
            "a checkpoint of {size} records cannot be checked here: it ends among events of {}, which are only in the \
             archive. Pass it to `scribe verify --archive`",
            stub.path().display()
        );
        return Err(Error::new(Code::Unavailable, what));
    }
    let leaves = stub.leaf_hashes(Seq(tree.size())..Seq(size))?;
    leaves.as_chunks().0.iter().for_each(|leaf| tree.append(Hash(*leaf), |_, _| ()));
    Ok(tree.root())
}

impl fmt::Debug for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plan").field("listing", &self.listing).finish_non_exhaustive()
    }
}
