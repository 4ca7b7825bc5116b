//! What a node gives to whoever checks it: checkpoints, tiles, proofs and receipts.
//!
//! All of it is about records that are proven, and what is proven never changes: nothing here needs a fresh read.
//! Everything but [`Proofs::checkpoint`] may read the disk.

use std::{ops::Range, sync::Arc, time::Duration};

use base::{
    env::{File, OpenMode},
    memory::Meter,
};
use proof::{
    Hash,
    bundle::push_entry,
    checkpoint::Checkpoint,
    consistency::consistency_proof,
    frontier::Frontier,
    inclusion::{inclusion_proof, verify_inclusion},
    key::{Signer, VerifierKey},
    leaf::Leaf,
    note::Note,
    receipt::Receipt,
    retention::Removed,
    tile::{TILE_WIDTH, Tile, encode_tile},
    tiled::TileSource,
    tree::frontier,
};
use replication::{cluster::archives::Archives, pipeline::worker::Notifier};
use store::{
    archive::Progress,
    sealed::Segments,
    segment::{Segment, StoredRecord, file_name},
    state::{State, signers::retired},
    tree::{Checkpoints, Cosigned, Signed, Tree},
};
use types::{
    NodeId, Op, Record, SegmentId, Seq,
    error::{Code, Error, Result},
};

/// Checkpoints, proofs and sealed segments, for verifiers. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Proofs {
    state: Arc<State>,
    tree: Arc<Tree>,
    checkpoints: Checkpoints,
    /// What this member signs with; none in an embedded ledger.
    signer: Option<Signer>,
    archives: Archives,
    cosigned: Cosigned,
    prove: Notifier,
}

/// That a leaf is in a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inclusion {
    /// The leaf; its seq is its index.
    pub leaf: Leaf,
    /// Leaves of the tree.
    pub tree_size: Seq,
    /// The tree's root.
    pub root: Hash,
    /// The proof, the leaf's sibling first.
    pub siblings: Vec<Hash>,
}

/// That a tree is an earlier one with leaves appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consistency {
    /// Root of the earlier tree.
    pub from_root: Hash,
    /// Root of the later one.
    pub to_root: Hash,
    /// The proof.
    pub hashes: Vec<Hash>,
}

/// What is left of some positions of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remnant {
    /// A kept record.
    Leaf(Leaf),
    /// Expired events.
    Gap {
        /// They are 2 to this power.
        level: u8,
        /// The root of their subtree.
        root: Hash,
    },
}

impl Remnant {
    /// How many positions it stands for.
    #[must_use]
    pub const fn positions(&self) -> u64 {
        match self {
            Self::Leaf(_) => 1,
            Self::Gap { level, .. } => 1 << *level,
        }
    }
}

impl Proofs {
    /// Proofs of what `state` holds and `tree` commits to, under checkpoints that this member signs with `signer`.
    #[must_use]
    pub fn new(
        state: Arc<State>,
        tree: Arc<Tree>,
        checkpoints: Checkpoints,
        signer: Option<Signer>,
        archives: Archives,
        cosigned: Cosigned,
        prove: Notifier,
    ) -> Self {
        Self { state, tree, checkpoints, signer, archives, cosigned, prove }
    }

    /// The newest checkpoints that witnesses have cosigned.
    #[must_use]
    pub const fn cosigned(&self) -> &Cosigned {
        &self.cosigned
    }

    /// The log's name, under which its members sign.
    #[must_use]
    pub fn origin(&self) -> Option<&str> {
        self.signer.as_ref().map(Signer::name)
    }

    /// The keys that sign this log's checkpoints, or have: those of all members, the same on each of them.
    #[must_use]
    pub fn keys(&self) -> Vec<VerifierKey> {
        let signers = self.state.signers();
        // This member's may be on its way into the log; or the ledger's feature level has none there.
        let own_key = self.signer.as_ref().map(Signer::verifier_key);
        let all = signers.iter().map(|signer| &signer.key).chain(own_key);
        let mut keys: Vec<VerifierKey> = Vec::new();
        for key in all {
            if !keys.contains(key) {
                keys.push(key.clone());
            }
        }
        keys
    }

    /// Those of [`Proofs::keys`] that none of `members` signs with any more.
    #[must_use]
    pub fn retired_keys(&self, members: &[NodeId]) -> Vec<VerifierKey> {
        let signers = self.state.signers();
        retired(&signers, members).into_iter().cloned().collect()
    }

    /// One past the newest segment that a quorum of several members is known to hold alike.
    #[must_use]
    pub fn attested_end(&self) -> SegmentId {
        self.state.unattested().start
    }

    /// One past the newest segment in the archive that this member reports.
    #[must_use]
    pub fn archived_end(&self) -> SegmentId {
        SegmentId(self.archives.holding().extent.segments)
    }

    /// What is known of the archive's objects.
    #[must_use]
    pub fn archive(&self) -> &Progress {
        &self.archives.own
    }

    /// All segments, in order.
    #[must_use]
    pub fn segments(&self) -> Segments {
        self.state.sealed().segments()
    }

    /// A segment.
    ///
    /// # Errors
    /// [`Code::NotFound`] when it is not sealed here; [`Code::Io`], [`Code::Corrupt`].
    pub fn segment(&self, id: SegmentId) -> Result<Arc<Segment>> {
        let not_sealed = || Error::new(Code::NotFound, format!("segment {id} is not sealed on this node"));
        self.state.sealed().segment(id).ok_or_else(not_sealed)?.open()
    }

    /// A segment's file as it lies on this member's disk, not looked into.
    ///
    /// # Errors
    /// As [`Proofs::segment`], [`Code::Io`], and [`Code::Unavailable`] for one whose records have left for the archive.
    pub fn segment_file(&self, id: SegmentId) -> Result<Arc<dyn File>> {
        if self.segment(id)?.stub().is_some() {
            let why = format!(
                "segment {id} was moved from this node to the archive: read it from the archive or from another member"
            );
            return Err(Error::new(Code::Unavailable, why));
        }
        let path = self.state.sealed().dir().join(file_name(id));
        let file = self.state.sealed().io().open(&path, OpenMode::Read);
        file.map_err(|error| Error::io(format!("opening {}", path.display()), &error))
    }

    /// A checkpoint of all that is in segments up to this one, signed by this member: what is sealed is covered by the
    /// newest checkpoint, and hardly ever ends where that does.
    ///
    /// # Errors
    /// [`Code::NotFound`] when the segment is not sealed here, or nobody signs for this ledger; [`Code::Io`];
    /// [`Code::Corrupt`] when segment and tree contradict each other.
    pub fn checkpoint_behind(&self, id: SegmentId) -> Result<String> {
        let segment = self.segment(id)?;
        let Signed { size, root, note, .. } = self.checkpoint_at(segment.summary().end_seq)?;
        if root.0 != segment.summary().root_after {
            let what = format!("root hash mismatch between segment {id} and the Merkle tree of size {size}");
            return Err(Error::new(Code::Corrupt, what));
        }
        Ok(note)
    }

    /// A checkpoint of a size that is proven, signed by this member.
    pub(super) fn checkpoint_at(&self, size: Seq) -> Result<Signed> {
        let signer = self.signer.as_ref().ok_or_else(|| {
            Error::new(Code::NotFound, "no checkpoint is available: this ledger has no signing key")
        })?;
        let root = self.tree.root_at(size)?;
        let note = Checkpoint::new(signer.name(), size.0, root)?.sign(signer)?.to_string();
        Ok(Signed { size, root, note, cosigners: Default::default() })
    }

    /// How many records are proven.
    #[must_use]
    pub fn size(&self) -> Seq {
        self.tree.size()
    }

    /// The newest checkpoint; none if nothing was signed yet.
    #[must_use]
    pub fn checkpoint(&self) -> Option<Arc<Signed>> {
        self.checkpoints.borrow().clone()
    }

    /// The newest checkpoint as soon as it covers `size` records; `None` when it does not within `patience`.
    pub async fn covering(&self, size: Seq, patience: Duration) -> Option<Arc<Signed>> {
        let mut checkpoints = self.checkpoints.clone();
        let covers = |signed: &Option<Arc<Signed>>| signed.as_ref().is_some_and(|signed| signed.size >= size);
        if !covers(&checkpoints.borrow()) {
            self.prove.note_awaited();
        }
        let newest = tokio::time::timeout(patience, checkpoints.wait_for(covers)).await;
        // Without a sender the node is stopping: nothing will be signed any more.
        newest.ok()?.ok()?.clone()
    }

    /// That record `seq` is in the tree of the first `size`, checked before it is given out.
    ///
    /// # Errors
    /// [`Code::NotFound`] for a record that is not there; [`Code::Malformed`] when it, or the size, is beyond the
    /// tree; [`Code::Io`]; [`Code::Corrupt`] when record and tree contradict each other.
    pub fn inclusion(&self, seq: Seq, size: Seq, meter: Meter<'_>) -> Result<Inclusion> {
        let leaf = self.leaf(seq, meter)?;
        let root = self.tree.root_at(size)?;
        let siblings = inclusion_proof(&self.tree.at(size), seq.0, size.0)?;
        verify_inclusion(&leaf.hash(), seq.0, size.0, &siblings, &root)?;
        Ok(Inclusion { leaf, tree_size: size, root, siblings })
    }

    /// That the first `to` records begin with the first `from`.
    ///
    /// # Errors
    /// [`Code::Malformed`] unless `from` is at most `to` and the tree has that many; [`Code::Io`],
    /// [`Code::Corrupt`].
    pub fn consistency(&self, from: Seq, to: Seq) -> Result<Consistency> {
        let (from_root, to_root) = (self.tree.root_at(from)?, self.tree.root_at(to)?);
        let hashes = consistency_proof(&self.tree.at(to), from.0, to.0)?;
        Ok(Consistency { from_root, to_root, hashes })
    }

    /// The receipt of a record under a checkpoint that covers it.
    ///
    /// # Errors
    /// As [`Proofs::inclusion`].
    pub fn receipt(&self, seq: Seq, checkpoint: &Signed, meter: Meter<'_>) -> Result<Receipt> {
        let Inclusion { leaf, siblings, .. } = self.inclusion(seq, checkpoint.size, meter)?;
        let checkpoint = Note::parse(checkpoint.note.as_bytes())?;
        Ok(Receipt { leaf: leaf.encode(), index: seq.0, hashes: siblings, checkpoint })
    }

    /// The bytes of a tile that is in the tree.
    ///
    /// # Errors
    /// [`Code::NotFound`] when it is not; [`Code::Io`], [`Code::Corrupt`].
    pub fn tile(&self, tile: Tile) -> Result<Vec<u8>> {
        self.check_tile(tile)?;
        Ok(encode_tile(&self.tree.tile(tile)?))
    }

    /// The leaves beside a tile of level 0 that is in the tree.
    ///
    /// # Errors
    /// As [`Proofs::tile`].
    pub fn entries(&self, tile: Tile, meter: Meter<'_>) -> Result<Vec<u8>> {
        self.check_tile(tile)?;
        let first = tile.index() * u64::from(TILE_WIDTH);
        let mut bundle = Vec::new();
        for leaf in self.leaves(Seq(first)..Seq(first + u64::from(tile.width())), meter)? {
            push_entry(&mut bundle, &leaf.encode())?;
        }
        Ok(bundle)
    }

    /// The frontier of the first `from` records, in a tree that has `size`.
    ///
    /// # Errors
    /// As [`Proofs::consistency`].
    pub fn frontier(&self, from: Seq, size: Seq) -> Result<Frontier> {
        frontier(&self.tree.at(size), from.0)
    }

    /// What is left of the first of some proven positions: `items_max` items at most, with no more leaves than a tile has.
    ///
    /// # Errors
    /// As [`Proofs::tile`]; that of an expired event if the positions begin or end within a gap.
    pub fn remnants(&self, mut left: Range<Seq>, items_max: usize, meter: Meter<'_>) -> Result<Vec<Remnant>> {
        let (mut items, mut leaves_left) = (Vec::new(), u64::from(TILE_WIDTH));
        while !left.is_empty() && items.len() < items_max && leaves_left > 0 {
            let (at, segment) = (left.start, self.state.sealed().open_at(left.start)?);
            let is_expired = |seq: Seq| {
                let removed = segment.as_ref().map(|segment| segment.lacks(seq)).transpose()?.flatten();
                Ok::<_, Error>(removed == Some(Removed::Expired))
            };
            if let Some(segment) = &segment
                && is_expired(at)?
            {
                let (level, root) = segment.gap_at(at)?;
                left.start = at.plus(1 << level);
                if left.end < left.start {
                    return Err(Removed::Expired.error(left.end).for_verifiers());
                }
                items.push(Remnant::Gap { level, root });
                continue;
            }
            let room = leaves_left.min((items_max - items.len()) as u64);
            let end = left.end.min(at.plus(room)).min(self.state.segment_around(at).end);
            left.start = at.plus(1);
            while left.start < end && !is_expired(left.start)? {
                left.start = left.start.plus(1);
            }
            leaves_left -= left.start.0 - at.0;
            items.extend(self.leaves(at..left.start, meter)?.into_iter().map(Remnant::Leaf));
        }
        Ok(items)
    }

    fn check_tile(&self, tile: Tile) -> Result<()> {
        let size = self.size();
        if tile.is_in_tree(size.0) {
            return Ok(());
        }
        Err(Error::new(Code::NotFound, format!("tile {tile} is not in the tree of {size} leaves")))
    }

    fn leaf(&self, seq: Seq, meter: Meter<'_>) -> Result<Leaf> {
        let leaf = self.leaves(seq..seq.plus(1), meter)?.pop();
        leaf.ok_or_else(|| Error::new(Code::NotFound, format!("record {seq} not found")))
    }

    /// The leaves of a range that is applied.
    fn leaves(&self, range: Range<Seq>, meter: Meter<'_>) -> Result<Vec<Leaf>> {
        let mut leaves = Vec::new();
        let mut at = range.start;
        while at < range.end {
            let span = self.state.span(at, (range.end.0 - at.0) as usize);
            if span.is_empty() {
                let Some(segment) = self.state.sealed().open_at(at)? else { break };
                let end = segment.summary().end_seq.min(range.end);
                let mut records = segment.records(at..end).metered(meter);
                for seq in (at.0..end.0).map(Seq) {
                    let stored = match segment.removed(seq)? {
                        None => records.next().transpose()?,
                        Some(Removed::Erased(mark)) => {
                            records = segment.records(seq.plus(1)..end).metered(meter);
                            Some(StoredRecord {
                                value_commitment: Some(mark.value_sha256.0),
                                ..segment.remains_of(seq, meter)?
                            })
                        }
                        Some(expired) => return Err(expired.error(seq).for_verifiers()),
                    };
                    leaves.extend(
                        stored.map(|stored| leaf_of(&stored.record, stored.value_commitment.map(Hash))),
                    );
                }
                at = end;
            } else {
                leaves.extend(
                    span.iter()
                        .map(|(seq, timestamp_ms, op)| Leaf::of(op.op, seq, timestamp_ms, op.key, op.value)),
                );
                at = at.plus(span.len() as u64);
            }
        }
        Ok(leaves)
    }
}

/// The leaf of a record, whose value need not be hashed if its commitment is known.
fn leaf_of(record: &Record, value_commit: Option<Hash>) -> Leaf {
    let Record { seq, op, timestamp_ms, key, value } = record;
    match value_commit.filter(|_| *op == Op::Put) {
        None => Leaf::of(*op, *seq, *timestamp_ms, key, value),
        Some(value_commit) => Leaf { value_commit, ..Leaf::of(*op, *seq, *timestamp_ms, key, b"") },
    }
}
