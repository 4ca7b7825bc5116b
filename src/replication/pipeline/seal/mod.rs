//! Stage 5, seal: turns full segments that are proven into files.
//!
//! Takes closed segments from the state, oldest first, gives immutable files to `sealed` and boundaries to consensus,
//! which then gives up the log before them. This module does not own where a segment ends (`state`), its format
//! (`segment`), nor the index, which it wakes.
//!
//! A crash at any moment leaves a segment whole or not at all; the one that was lost is cut again, the same, when
//! the log is replayed. A segment never ends behind what this member's own log has on disk, although a follower may
//! have applied more: a start takes such a log for one that has lost its end.

pub(super) mod age;
pub mod index;
pub(super) mod seal_signer;
pub mod search_filters;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use base::{config::Compression, threads::Priority};
use proof::{
    error::{Code, Result},
    proof::Hash,
    types::Seq,
};
use search::piece_filter::{Outlined, Outliner};
use store::{
    sealed::UNINDEXED_MAX,
    segment::{FinishInfo, Packing, RecordRef, SegmentHead, SegmentWriter, file_name},
    state::{ClosedSegment, SpanRun, State, batch::OpView, boundary},
    tree::{SegmentTree, Tree, ValueCommitment},
    wal::Wal,
};
use tokio::sync::watch;

use self::seal_signer::SealSigner;
use super::{
    gauge::Gauge,
    worker::{Next, Notifier, Worker},
};
use crate::raft::Boundary;

/// Records taken out of the memtable at a time.
const SPAN_RECORDS: usize = 4_096;

/// How soon a log that is not on disk as far as it was applied is looked at again.
const LOG_RETRY: Duration = Duration::from_millis(2);

/// How often a full disk is tried again.
const FULL_DISK_RETRY: Duration = Duration::from_secs(1);

/// The stage.
pub struct Seal {
    state: Arc<State>,
    tree: Arc<Tree>,
    wal: Wal,
    boundaries: watch::Sender<Option<Boundary>>,
    index: Notifier,
    gauge: Arc<Gauge>,
    /// Whether the last segment had no room: those who wait for it need not wait long.
    disk_is_full: Arc<AtomicBool>,
    packing: Packing,
    /// None in an embedded ledger.
    signer: Option<SealSigner>,
}

/// How segments are stored, as `storage.compression` says.
#[must_use]
pub const fn packing_of(compression: Compression) -> Packing {
    match compression {
        Compression::Best => Packing::Best,
        Compression::Off => Packing::None,
        // `Fast`, the default.
        _ => Packing::Fast,
    }
}

impl Seal {
    /// Seals what `state` has closed, `tree` has proven and `wal` has on disk, tells `boundaries` and wakes `index`.
    #[must_use]
    pub fn new(
        state: Arc<State>,
        tree: Arc<Tree>,
        wal: Wal,
        boundaries: watch::Sender<Option<Boundary>>,
        index: Notifier,
        gauge: Arc<Gauge>,
        disk_is_full: Arc<AtomicBool>,
    ) -> Self {
        Self {
            state,
            tree,
            wal,
            boundaries,
            index,
            gauge,
            disk_is_full,
            packing: Packing::None,
            signer: None,
        }
    }

    /// Compresses segments as `storage.compression` says.
    #[must_use]
    pub fn compressing(self, compression: Compression) -> Self {
        Self { packing: packing_of(compression), ..self }
    }

    pub(super) fn signing(self, signer: Option<SealSigner>) -> Self {
        Self { signer, ..self }
    }

    /// Signs the newest segment if it was fetched from another member, or its signature was lost.
    fn sign_newest(&mut self) -> Next {
        let (sealed, Some(signer)) = (self.state.sealed(), &mut self.signer) else { return Next::Notified };
        if let Some(newest) = sealed.segments().last() {
            signer.cover(&**sealed.io(), newest.summary().end_seq, Hash(newest.summary().root_after));
        }
        if signer.is_failing() { Next::In(FULL_DISK_RETRY) } else { Next::Notified }
    }

    /// Writes the segment's file, and gives the root of the tree at its end.
    fn write(&self, closed: &ClosedSegment, first: Seq, end: Seq) -> Result<Hash> {
        let sealed = self.state.sealed();
        let path = sealed.dir().join(file_name(closed.id));
        let head = SegmentHead {
            id: closed.id,
            first_seq: first,
            feature_level: closed.settings.feature_level,
            segment_bytes: closed.settings.segment_bytes,
        };
        let SegmentTree { leaves, frontier_before, root_after, subtrees, high_subtrees } =
            self.tree.of_segment(first, end)?;
        let commitments = self.tree.commitments(first, end);
        let mut writer = SegmentWriter::create_with(Arc::clone(sealed.io()), &path, head, &closed.streams())?
            .compressing(self.packing)
            .filtering();
        writer.reserve(leaves.len());
        let mut next = first;
        let mut outliner = Outliner::new(sealed.search_filters().settings().0);
        while next < end {
            let count_max = SPAN_RECORDS.min((end.0 - next.0) as usize);
            let span = closed.span(next, count_max);
            let mut events = Vec::with_capacity(span.len());
            for run in span.runs() {
                let leaves =
                    &leaves[(run.first_seq.0 - first.0) as usize..(run.end_seq().0 - first.0) as usize];
                push_run(&mut writer, run, leaves, &commitments, &mut events)?;
            }
            outliner.add(&events);
            next = next.plus(span.len() as u64);
        }
        writer.set_outline(outliner.finish());
        writer.annotate(&closed.notes(), &closed.leases)?;
        let bytes = |hashes: &[Hash]| hashes.iter().map(|hash| hash.0).collect::<Vec<_>>();
        let (_, filter) = writer.finish_with_filter(FinishInfo {
            first_log: closed.first_log,
            last_log: closed.last_log,
            frontier_before: &frontier_before.encode(),
            root_after: root_after.0,
            subtrees: &bytes(&subtrees),
            high_subtrees: &bytes(&high_subtrees),
            idempotency: &closed.answers,
            boundary: &closed.boundary,
        })?;
        if let Some(filter) = filter {
            sealed.search_filters().offer(closed.id, filter);
        }
        Ok(root_after)
    }
}

/// Appends records to a segment, given their leaf hashes, and adds those that may be events to `events`.
fn push_run<'a>(
    writer: &mut SegmentWriter,
    run: &'a SpanRun,
    leaves: &[Hash],
    commitments: &[ValueCommitment],
    events: &mut Vec<Outlined<'a>>,
) -> Result<()> {
    writer.share(run.entry());
    let mut pushed = 0;
    if let Some(prefix) = run.event_prefix() {
        let before = events.len();
        let values = run.values().zip(leaves).map(|((seq, value), leaf)| {
            events.push(Outlined::event(prefix, seq, run.timestamp_ms, value));
            (value, &leaf.0, run.sender(seq))
        });
        pushed = writer.push_keyless(prefix, run.first_seq, run.timestamp_ms, values)?;
        events.truncate(before + pushed);
    }
    let rest = run.first_seq.plus(pushed as u64);
    let mut commitments = commitments[commitments.partition_point(|(at, _)| *at < rest)..].iter().peekable();
    for ((seq, timestamp_ms, OpView { op, key, value }), leaf) in run.iter_from(rest).zip(&leaves[pushed..]) {
        let value_commitment = commitments.next_if(|(at, _)| *at == seq).map(|(_, commit)| &commit.0);
        let record = RecordRef { seq, op, timestamp_ms, key, value, value_commitment };
        writer.push_sent(&record, &leaf.0, run.sender(seq))?;
        events.extend(Outlined::of(op, seq, timestamp_ms, key, value));
    }
    Ok(())
}

impl Worker for Seal {
    const NAME: &'static str = "seal";
    const LINGER: Duration = Duration::ZERO;
    // What is not sealed at a stop is in the log.
    const FINISHES: bool = false;
    // Records wait for it in memory, up to a bound; whoever sends some waits for an answer.
    const PRIORITY: Option<Priority> = Some(Priority::Less);

    fn work(&mut self) -> Result<Next> {
        let Some((closed, end)) = self.state.oldest_closed() else { return Ok(self.sign_newest()) };
        let sealed = self.state.sealed();
        // An index whose disk fails holds up reads, not writes.
        let waits_for_index = sealed.unindexed() >= UNINDEXED_MAX && sealed.index_trouble().is_none();
        if end > self.tree.size() || waits_for_index {
            // `prove` and `index` ring when they have come further.
            return Ok(Next::Notified);
        }
        if !self.wal.has_reached(closed.last_log) {
            return Ok(Next::In(LOG_RETRY));
        }
        let first = closed.first_seq();
        let _stay = self.gauge.enter(1, 0);
        let root = match self.write(&closed, first, end) {
            Ok(root) => root,
            // What was written of it is written anew; until then it is in memory and in the log, and in the end
            // writers wait.
            Err(error) if error.code() == Code::DiskFull => {
                if !self.disk_is_full.swap(true, Ordering::Relaxed) {
                    base::warn!(%error, "cannot write a segment; retrying: free some space");
                }
                return Ok(Next::In(FULL_DISK_RETRY));
            }
            Err(error) => return Err(error),
        };
        // From here on the segment is on disk under its name: recovery begins behind it.
        self.disk_is_full.store(false, Ordering::Relaxed);
        // The signature comes first, so that a copy made right after `scribe seal` has it.
        if let Some(signer) = &mut self.signer {
            signer.cover(&**sealed.io(), end, root);
        }
        let segment = sealed.install(closed.id)?;
        let summary = segment.summary();
        // If a quorum has another, the node ends here, and so does every start: the entry that says so is behind the
        // segment.
        self.state.check_sealed(closed.id, summary.into())?;
        base::debug!(id = %closed.id, first = %first, end = %end, bytes = segment.stored_bytes(), "segment sealed");
        // Readers find its records in the file before they lose them in memory.
        self.state.release_oldest_closed();
        self.tree.release(end);
        let membership = boundary::Boundary::decode(&closed.boundary)?.membership;
        self.boundaries.send_replace(Some(Boundary { log: closed.last_log, membership }));
        self.index.notify();
        Ok(Next::Now)
    }
}
