//! Writes the file of one closed segment, under its temporary name.

use std::sync::Arc;

use base::threads::parallel;
use proof::Hash;
use search::piece_filter::{Outlined, Outliner};
use store::{
    sealed::Sealed,
    segment::{FinishInfo, Packing, RecordRef, SegmentHead, SegmentWriter, Unnamed, file_name},
    state::{ClosedSegment, SpanRun, batch::OpView},
    tree::{SegmentTree, Tree, ValueCommitment},
};
use types::{Seq, error::Result};

/// Records taken out of the memtable at a time, for each of up to so many cores. The seal waits for its helpers once for each span.
const SPAN_RECORDS: usize = 4_096;
const SPAN_CORES_MAX: usize = 8;

/// A segment that is closed and proven.
pub(super) struct Job {
    pub sealed: Arc<Sealed>,
    pub tree: Arc<Tree>,
    pub closed: Arc<ClosedSegment>,
    /// One past its last record.
    pub end: Seq,
    pub packing: Packing,
}

/// A segment's file, and the root of the tree at its end.
pub(super) struct Written {
    pub file: Unnamed,
    pub root: Hash,
}

impl Job {
    /// Writes the file, and makes it durable. Needs nothing of the segment before.
    pub fn write(&self) -> Result<Written> {
        let Self { sealed, closed, .. } = self;
        let (first, end) = (closed.first_seq(), self.end);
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
            let count_max =
                (SPAN_RECORDS * parallel::width().min(SPAN_CORES_MAX)).min((end.0 - next.0) as usize);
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
        let file = writer.finish_unnamed(FinishInfo {
            first_log: closed.first_log,
            last_log: closed.last_log,
            frontier_before: &frontier_before.encode(),
            root_after: root_after.0,
            subtrees: &bytes(&subtrees),
            high_subtrees: &bytes(&high_subtrees),
            idempotency: &closed.answers,
            boundary: &closed.boundary,
        })?;
        Ok(Written { file, root: root_after })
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
