//! What a bundle of either version proves, in the same terms, so that one verdict serves both.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use types::{Op, TimestampMs, error::Result};

use super::{
    Bound, Bundle, Closing, Manifest, ProvenByDigests, digests::verify_digests_until, removals::Removals,
    verify_leaves,
};
use crate::{
    Hash,
    checkpoint::Checkpoint,
    key::VerifierKey,
    leaf::Leaf,
    link::Link,
    note::Note,
    stream::check::{OpenedDigest, Place, Signers},
};

/// A leaf shows only the hash of its key, so restores are recognized by trying the keys of this many epochs.
const EPOCH_MAX: u32 = 1_000;

/// A checkpoint that the evidence rests on.
#[derive(Debug)]
pub struct Anchor {
    /// With any cosignatures.
    pub note: Note,
    /// The content of `note`.
    pub checkpoint: Checkpoint,
    /// The newest leaf that is shown to be under the checkpoint; `None` for an empty ledger.
    pub leaf: Option<Place>,
    /// The ledger time up to which the checkpoint fixes the range.
    pub covered_ms: TimestampMs,
}

/// What only digests prove.
#[derive(Debug)]
pub struct Chained {
    /// The hash of the stream's link before the range.
    pub begins: Hash,
    /// How many events of the stream precede the range.
    pub earlier_events: u64,
    /// The hash of its link after the range.
    pub ends: Hash,
    /// Lines by sender; the name is empty for those without.
    pub senders: BTreeMap<String, u64>,
    /// Where digests begin, in a ledger that has older events.
    pub start: Option<Place>,
    /// Which digests close the range.
    pub closing: Closing,
}

/// What a bundle proves by itself.
#[derive(Debug)]
pub struct Findings {
    /// The claim that holds.
    pub manifest: Manifest,
    /// Number of lines.
    pub records: u64,
    /// Number of the ledger's own records in the range, which have no line.
    pub internal_records: u64,
    /// Who signed `last`.
    pub signers: Signers,
    /// Those of older digests, oldest first.
    pub earlier: Vec<Anchor>,
    /// The bundle's checkpoint.
    pub last: Anchor,
    /// The record, or with digests the stream's event, before the range.
    pub before: Option<Place>,
    /// Whether one is shown after the range.
    pub is_followed: bool,
    /// The positions of which nothing is left out.
    pub positions: Range<u64>,
    /// Nothing is left out before this time; `None` for an empty ledger.
    pub end_ms: Option<TimestampMs>,
    /// The first line.
    pub first: Option<Place>,
    /// The time of the ledger's first record, if the bundle shows it.
    pub ledger_start_ms: Option<TimestampMs>,
    /// The newest restore that the bundle shows.
    pub restored_ms: Option<TimestampMs>,
    /// Number of lines that the first `kept_size` records commit to.
    pub fixed: u64,
    /// `None` in version 1.
    pub chained: Option<Chained>,
    pub(super) removals: Removals,
}

impl Findings {
    /// Checks a bundle of version 1.
    ///
    /// # Errors
    /// As [`verify_leaves`].
    pub fn of_leaves(bundle: &dyn Bundle, keys: &[VerifierKey], kept_size: u64) -> Result<Self> {
        let epochs: BTreeSet<Hash> = (2..=EPOCH_MAX).map(|epoch| Hash::of(&Link::key(epoch))).collect();
        let is_restore = |leaf: &Leaf| leaf.op == Op::Put && epochs.contains(&leaf.key_commit);
        let (mut first, mut first_line, mut restore, mut fixed) = (None, None, None, 0);
        let proven = verify_leaves(bundle, keys, |leaf, has_line| {
            first = first.or(Some(*leaf));
            if has_line {
                first_line = first_line.or(Some(*leaf));
                fixed += u64::from(leaf.seq.0 < kept_size);
            }
            if is_restore(leaf) {
                restore = Some(*leaf);
            }
        })?;
        let (positions, edges) = (proven.positions(), proven.edges);
        let removals = Removals::default().with_deletions(&proven.deletions, |seq| positions.contains(&seq));
        let time = |leaf: Leaf| leaf.timestamp_ms;
        let end_ms = edges.last.map(time);
        Ok(Self {
            manifest: proven.manifest,
            records: proven.records,
            internal_records: proven.internal_records,
            signers: proven.signers,
            earlier: Vec::new(),
            last: Anchor {
                note: proven.note,
                checkpoint: proven.checkpoint,
                leaf: edges.last.as_ref().map(Place::of),
                covered_ms: end_ms.unwrap_or(0),
            },
            before: edges.before.as_ref().map(Place::of),
            is_followed: edges.after.is_some(),
            positions,
            end_ms,
            first: first_line.as_ref().map(Place::of),
            ledger_start_ms: edges.before.or(first).or(edges.after).filter(|leaf| leaf.seq.0 == 0).map(time),
            // A restore's record directly follows the last surviving one, so a restore that lost records of the range
            // is within the range or is the leaf after it.
            restored_ms: edges.after.filter(is_restore).or(restore).map(time),
            fixed,
            chained: None,
            removals,
        })
    }

    /// Checks a bundle of version 2. `until` is the end that the auditor asks for.
    ///
    /// # Errors
    /// As [`verify_digests`](super::verify_digests).
    pub fn of_digests(
        bundle: &dyn Bundle,
        keys: &[VerifierKey],
        kept_size: u64,
        until: Option<Bound>,
    ) -> Result<Self> {
        let ProvenByDigests {
            manifest,
            signers,
            records,
            begins,
            ends,
            senders,
            range,
            digests,
            closing,
            removals,
            ..
        } = verify_digests_until(bundle, keys, until)?;
        let kept = digests.all().filter(|opened| opened.leaf.seq.0 < kept_size);
        let fixed = kept.map(|opened| opened.count().min(range.counts.end) - range.counts.start).max();
        let digest = &digests.last.digest;
        // A false last digest must not hide what the true ones before it say of a late start or a restore.
        let start = digests.all().fold(Place { seq: 0, ms: 0 }, |start, opened| Place {
            seq: start.seq.max(opened.digest.start),
            ms: start.ms.max(opened.digest.start_ms),
        });
        let restored_ms = digests.all().filter_map(|opened| opened.digest.restored_ms).max();
        let end = range.after.unwrap_or(Place { seq: digest.size, ms: digest.time_ms });
        Ok(Self {
            manifest,
            records,
            internal_records: 0,
            signers,
            before: range.before,
            is_followed: range.after.is_some(),
            positions: range.before.map_or(start.seq, |before| before.seq + 1)..end.seq,
            end_ms: Some(end.ms),
            first: range.first,
            ledger_start_ms: (start.seq == 0).then_some(start.ms),
            restored_ms,
            fixed: fixed.unwrap_or(0),
            removals,
            chained: Some(Chained {
                begins,
                earlier_events: range.counts.start,
                ends,
                senders,
                start: (start.seq > 0).then_some(start),
                closing,
            }),
            earlier: digests.older.into_iter().map(Anchor::from).collect(),
            last: digests.last.into(),
        })
    }

    /// All checkpoints, oldest first.
    pub fn anchors(&self) -> impl Iterator<Item = &Anchor> {
        self.earlier.iter().chain([&self.last])
    }

    /// Whether the first `size` records commit to the whole range and its end.
    pub fn is_closed_under(&self, size: u64) -> bool {
        match &self.chained {
            Some(chained) => chained.closing.is_closed_under(size),
            None => self.last.leaf.is_none_or(|leaf| leaf.seq < size),
        }
    }

    /// Whether what precedes the range is before `since`.
    pub fn covers_since(&self, since: Bound) -> bool {
        self.before.is_none_or(|before| !before.reaches(since.into()))
    }

    /// Whether everything after the range, in the future too, is at or after `until`.
    pub fn covers_until(&self, until: Bound) -> bool {
        match until {
            Bound::Seq(seq) => seq <= self.positions.end,
            Bound::TimeMs(time) => self.end_ms.is_some_and(|end| time <= end),
        }
    }
}

impl From<OpenedDigest> for Anchor {
    fn from(opened: OpenedDigest) -> Self {
        let OpenedDigest { digest, leaf, note, checkpoint, .. } = opened;
        Self { note, checkpoint, leaf: Some(Place::of(&leaf)), covered_ms: digest.time_ms }
    }
}
