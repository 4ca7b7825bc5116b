//! Checking all of a segment, for a verifier that trusts nothing but the format.
//!
//! Reads the file once from end to end, around the cache. Besides every block's hash it checks what no single
//! block can show: that positions, times and counts fit, that every large value belongs to one record, that the
//! leaf hashes are those of the records, that key table, index and filter are exactly those that a writer makes
//! of the records, that the tree grows by them from the frontier before to the root after, and that only zeros
//! lie between blocks. That this frontier is where the last segment ended is for the caller to say.
//!
//! The blocks of version 2 are made anew from the records as well, and compared by their hashes. A block that is stored as a
//! table also has to be cut where its events' members end.
//!
//! Leaf hashes and key table are made anew for that, so this is also how an object gets back the blocks that it leaves out.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proof::{
    Hash,
    frontier::Frontier,
    growth::Growth,
    leaf::{Leaf, NO_VALUE, hash_records},
    stream_name::{SEQ_DIGITS, own_prefix, seq_digits},
};
use types::{Op, RESERVED_KEY_PREFIX, Seq, error::Result};

use super::{
    Caching, INLINE_VALUE_BYTES_MAX, LEAF_HASH_BYTES, Segment,
    block_index::Block,
    codec::Codec,
    contents::Kind,
    edition::{Gaps, Removals},
    events::{EventCheck, KeptBlocks, Run},
    format::HEADER_BYTES,
    key_block::PackedVersion,
    key_table::KeyTable,
    record_block::{RecordBlockView, Row, ValuePlace},
};

/// More blocks of leaf hashes than the records of one block can fill.
const LEAF_BLOCKS_AHEAD_MAX: usize = 8;

const HASHED_AT_ONCE: u32 = 1_024;
const NOT_REMOVED: &str = "a record does not match the segment's list of removals";

/// Operation, position, time, key and value.
type Event<'a> = (Op, Seq, u64, &'a [u8], &'a [u8]);

impl Segment {
    /// Checks every byte of the file as it is now, and that what it holds belongs together. `on_leaf` gets the
    /// leaf hash of every record, made anew from it, in order; a stub of version 2 gives none, and an expired event any hash.
    /// Memory is one stripe, every record's key, and
    /// the blocks that an object leaves out. Of a [salvaged](Segment::is_salvaged) segment it checks only the blocks' hashes.
    ///
    /// # Errors
    /// [`Code::Corrupt`](types::error::Code::Corrupt) with the first thing that is wrong;
    /// [`Code::Io`](types::error::Code::Io).
    pub fn verify(&self, on_leaf: impl FnMut(&Hash)) -> Result<()> {
        if self.stub.is_some() {
            return self.verify_stub(on_leaf);
        }
        // The ends may have rotted since the segment was opened.
        let segment = Self::from_file(self.file.clone(), &self.path, self.cache.clone())?;
        if segment.is_salvaged() {
            return segment.check_blocks().and_then(|()| segment.loss().map(drop));
        }
        let summary = segment.summary();
        let frontier = Frontier::decode(&summary.frontier_before)
            .ok()
            .filter(|frontier| frontier.size() == summary.head.first_seq.0)
            .ok_or_else(|| {
                segment.corrupt(HEADER_BYTES as u64, "invalid Merkle tree state at the start of the segment")
            })?;
        let (entries, removals) = (segment.entries()?, segment.removals()?);
        if !removals.is_sound(summary.records() as u32)
            || segment.edition_with(&removals)? != u64::from(segment.edition())
        {
            return Err(
                segment.corrupt(0, "the list of removals does not match this version of the segment file")
            );
        }
        let mut walk = Walk {
            removals,
            gaps: segment.gaps()?,
            events: segment.has_streams().then(|| EventCheck::new(&segment, &entries)).transpose()?,
            segment: &segment,
            on_leaf,
            tree: Growth::from_frontier(&frontier),
            subtrees: Vec::new(),
            high_subtrees: Vec::new(),
            keys: KeyTable::default(),
            values: VecDeque::new(),
            hashes: Vec::new(),
            leaves: VecDeque::new(),
            derived: BTreeMap::new(),
            records: 0,
            keyed: 0,
            deletes: 0,
            raw_bytes: 0,
            first_timestamp_ms: 0,
            last_timestamp_ms: 0,
        };
        let (mut end, mut events) = (HEADER_BYTES as u64, KeptBlocks::default());
        for (number, at) in (0..).zip(&entries) {
            segment.check_zeros(end, at.offset)?;
            walk.block(number, at, &mut events)?;
            end = at.offset + u64::from(at.stored_bytes);
        }
        segment.check_zeros(end, end.next_multiple_of(super::format::ALIGN_BYTES))?;
        walk.pass_events(&mut events)?;
        let _ = self.derived.set(walk.finish(&events)?);
        Ok(())
    }

    /// A block that the file leaves out.
    pub(super) fn load_derived(&self, number: u32) -> Result<Bytes> {
        if self.derived.get().is_none() {
            self.verify(|_| ())?;
        }
        let block = self.derived.get().and_then(|derived| derived.get(&number)).cloned();
        block.ok_or_else(|| self.corrupt_block(number, "a block is missing"))
    }

    /// Whether block `number` is `expected`. If the file leaves it out, it is added to `derived`.
    fn has_block(&self, number: u32, expected: &[u8], derived: &mut BTreeMap<u32, Bytes>) -> Result<bool> {
        let at = self.entry(number)?;
        if at.codec != Codec::Derived {
            return Ok(self.load(number)? == expected);
        }
        derived.insert(number, Bytes::copy_from_slice(expected));
        Ok(at.is(expected))
    }

    /// Checks all that is here of a segment whose records are in the archive: that the tree grows by its leaf hashes,
    /// or in version 2 by its subtrees and tail, from the frontier before to the root after. That they are those of its
    /// records, whoever has these can say.
    fn verify_stub(&self, mut on_leaf: impl FnMut(&Hash)) -> Result<()> {
        let segment = Self::from_stub(self.file.clone(), &self.path, self.cache.clone())?;
        let summary = segment.summary();
        let frontier = Frontier::decode(&summary.frontier_before)
            .ok()
            .filter(|frontier| frontier.size() == summary.head.first_seq.0)
            .ok_or_else(|| {
                segment.corrupt(HEADER_BYTES as u64, "invalid Merkle tree state at the start of the segment")
            })?;
        let mut tree = Growth::from_frontier(&frontier);
        let (mut subtrees, mut high_subtrees) = (Vec::new(), Vec::new());
        let mut end = HEADER_BYTES as u64;
        for (number, at) in
            (0..).zip(&segment.entries()?).filter(|(_, at)| !segment.directory.is_cold(at.kind))
        {
            segment.check_zeros(end, at.offset)?;
            end = at.offset + u64::from(at.stored_bytes);
            let block = segment.load(number)?;
            if at.kind != Kind::Leaves || segment.has_streams() {
                continue;
            }
            for leaf in block.as_chunks::<LEAF_HASH_BYTES>().0.iter().copied().map(Hash) {
                on_leaf(&leaf);
                tree.append(leaf, |level, root| match level {
                    1 => subtrees.push(root.0),
                    2 => high_subtrees.push(root.0),
                    _ => {}
                });
            }
        }
        segment.check_zeros(end, end.next_multiple_of(super::format::ALIGN_BYTES))?;
        if let Some(tail) = segment.directory.tail {
            subtrees = segment.load(segment.directory.subtrees)?.as_chunks().0.to_vec();
            for root in &subtrees {
                tree.append_tile(Hash(*root), |level, root| {
                    high_subtrees.extend((level == 2).then_some(root.0))
                });
            }
            segment.load(tail)?.as_chunks().0.iter().for_each(|leaf| tree.append(Hash(*leaf), |_, _| ()));
        }
        if segment.load(segment.directory.subtrees)? != subtrees.as_flattened()
            || summary.high_subtrees != high_subtrees
        {
            return Err(segment.corrupt_block(
                segment.directory.subtrees,
                "the subtree hashes do not match the leaf hashes",
            ));
        }
        if tree.root().0 != summary.root_after {
            return Err(segment.corrupt(HEADER_BYTES as u64, "the root hash does not match the leaf hashes"));
        }
        Ok(())
    }

    /// Checks the bytes between two blocks.
    fn check_zeros(&self, from: u64, to: u64) -> Result<()> {
        let gap = self.source().read(from, (to - from) as usize)?;
        if gap.iter().all(|byte| *byte == 0) {
            return Ok(());
        }
        Err(self.corrupt(from, "the bytes between two blocks are not zero"))
    }
}

/// What has been seen of a file so far.
struct Walk<'a, F> {
    segment: &'a Segment,
    /// Only in version 2.
    events: Option<EventCheck<'a>>,
    removals: Removals,
    gaps: Gaps,
    on_leaf: F,
    tree: Growth,
    subtrees: Vec<[u8; LEAF_HASH_BYTES]>,
    high_subtrees: Vec<[u8; LEAF_HASH_BYTES]>,
    keys: KeyTable,
    /// Numbers and commitments of large values whose records are still to come.
    values: VecDeque<(u32, Hash)>,
    /// Leaf hashes of records, still to be compared.
    hashes: Vec<u8>,
    /// Blocks of leaf hashes, by their numbers, whose last records are still to come: the writer closes one when it
    /// is full, which need not be where a block of records ends.
    leaves: VecDeque<u32>,
    derived: BTreeMap<u32, Bytes>,
    records: u32,
    keyed: u32,
    deletes: u32,
    raw_bytes: u64,
    first_timestamp_ms: u64,
    last_timestamp_ms: u64,
}

impl<F: FnMut(&Hash)> Walk<'_, F> {
    fn block(&mut self, number: u32, at: &Block, events: &mut KeptBlocks) -> Result<()> {
        let segment = self.segment;
        match at.kind {
            Kind::Value if at.bytes == 0 && segment.edition() > 0 => {}
            Kind::Value => self.values.push_back((number, Hash::of(&segment.load(number)?))),
            Kind::Records => {
                let block = segment.load(number)?;
                let view = RecordBlockView::open(&block).map_err(|what| segment.corrupt(at.offset, what))?;
                for slot in 0..segment.record_block(at.first)?.2 {
                    self.pass_events(events)?;
                    let row = view.row(slot).ok_or("a record points outside its block");
                    let row = row.map_err(|what| segment.corrupt(at.offset, what))?;
                    let removed = self.removed_value(&row, at)?;
                    self.keyed_record(&row, removed).map_err(|what| segment.corrupt(at.offset, what))?;
                }
                if !self.values.is_empty() {
                    return Err(segment.corrupt(at.offset, "a large value before this block has no record"));
                }
                self.compare_leaves()?;
            }
            Kind::Leaves => {
                if self.leaves.len() == LEAF_BLOCKS_AHEAD_MAX {
                    return Err(
                        segment.corrupt(at.offset, "leaf hashes are stored too far ahead of their records")
                    );
                }
                self.leaves.push_back(number);
                self.compare_leaves()?;
            }
            Kind::Idempotency
            | Kind::Notes
            | Kind::Leases
            | Kind::Pieces
            | Kind::Tail
            | Kind::Removals
            | Kind::Gaps => drop(segment.load(number)?),
            Kind::Events if at.codec == Codec::Table => segment.check_table(at)?,
            // Read in the order of their records.
            Kind::Events | Kind::Runs | Kind::Senders | Kind::Streams => {}
            // Compared when all records have been seen.
            Kind::Keys | Kind::KeyIndex | Kind::Filter | Kind::Subtrees | Kind::Loss => {}
        }
        Ok(())
    }

    /// Compares leaf hashes of which all records have been seen.
    fn compare_leaves(&mut self) -> Result<()> {
        while let Some(&number) = self.leaves.front() {
            let at = self.segment.entry(number)?;
            let Some(hashes) = self.hashes.get(..at.bytes as usize) else { break };
            if !self.segment.has_block(number, hashes, &mut self.derived)? {
                return Err(self.segment.corrupt(at.offset, "the leaf hashes do not match the records"));
            }
            self.hashes.drain(..at.bytes as usize);
            self.leaves.pop_front();
        }
        Ok(())
    }

    /// Goes through the keyless events up to the next keyed record.
    fn pass_events(&mut self, kept: &mut KeptBlocks) -> Result<()> {
        let (segment, end) = (self.segment, self.segment.summary().records() as u32);
        while let Some(check) = self.events.as_mut().filter(|_| self.records < end) {
            check.prepare(self.records, kept)?;
            let run = kept.first_run(segment, &(self.records..end))?;
            if run.is_keyed() {
                return if run.ordinal == self.keyed { Ok(()) } else { Err(segment.no_block()) };
            }
            self.pass_block(run, kept)?;
        }
        Ok(())
    }

    /// Goes through the first events of a run, within one block. They are hashed together, which is faster.
    fn pass_block(&mut self, run: Run, kept: &mut KeptBlocks) -> Result<()> {
        let segment = self.segment;
        let (ordinals, block) = kept.block(segment, run.ordinal, Caching::Bypass)?.clone();
        let end = run.ordinals().end.min(ordinals.end).min(run.ordinal.saturating_add(HASHED_AT_ONCE));
        let slots = run.ordinal - ordinals.start..end - ordinals.start;
        let seqs = (self.next_seq().0..).map(Seq).take(slots.len());
        let prefix = kept.prefix(segment, run.stream)?;
        let key_bytes = prefix.len() + SEQ_DIGITS;
        let mut keys = Vec::with_capacity(slots.len() * key_bytes);
        for seq in seqs.clone() {
            keys.extend_from_slice(prefix);
            keys.extend_from_slice(&seq_digits(seq));
        }
        if let Some(events) = &mut self.events {
            events.share(block.share(block.values(slots.clone())));
        }
        let events = seqs.zip(keys.chunks(key_bytes)).zip(slots.map(|slot| block.event(slot)));
        let records: Vec<_> =
            events.map(|((seq, key), (time, value))| (Op::Put, seq, time, key, value)).collect();
        let hashes =
            self.pass_leaves(run, &records).map_err(|what| segment.corrupt(HEADER_BYTES as u64, what))?;
        for ((op, _, time, key, value), hash) in records.into_iter().zip(&hashes) {
            self.record((op, time, key), (value.len(), value), hash)
                .map_err(|what| segment.corrupt(HEADER_BYTES as u64, what))?;
        }
        Ok(())
    }

    /// Grows the tree by the next keyless events, and gives their leaf hashes.
    fn pass_leaves(&mut self, run: Run, events: &[Event<'_>]) -> Result<Vec<Hash>, &'static str> {
        if self.removals.has_stream(run.stream) {
            return self.pass_expired(events);
        }
        let (_, mut hashes) = hash_records(events);
        for removed in self.removals.values(self.records..self.records + events.len() as u32) {
            let at = (removed.number - self.records) as usize;
            let ((op, seq, time, key, []), Some(_)) = (events[at], removed.request) else {
                return Err(NOT_REMOVED);
            };
            hashes[at] = Leaf { value_commit: removed.hash, ..Leaf::of(op, seq, time, key, &[]) }.hash();
        }
        self.grow(&hashes)?;
        Ok(hashes)
    }

    /// As [`Walk::pass_leaves`], by the gaps. The tree may get ahead of the records. Only the tail's hashes are those of leaves.
    fn pass_expired(&mut self, events: &[Event<'_>]) -> Result<Vec<Hash>, &'static str> {
        if events.iter().any(|(.., value)| !value.is_empty()) {
            return Err(NOT_REMOVED);
        }
        let (first, mut hashes) = (self.next_seq().0, vec![Hash::default(); events.len()]);
        while let Some(hash) = hashes.get_mut((self.tree.size() - first) as usize) {
            let (level, root) = self.gaps.at(self.tree.size()).ok_or("an expired event has no gap hash")?;
            *hash = root;
            self.tree.append_subtree(level, root, |level, root| match level {
                1 => self.subtrees.push(root.0),
                2 => self.high_subtrees.push(root.0),
                _ => {}
            });
        }
        Ok(hashes)
    }

    /// The hash of the next keyed record's value, if that is removed.
    fn removed_value(&self, row: &Row<'_>, at: &Block) -> Result<Option<Hash>> {
        if self.segment.edition() == 0 {
            return Ok(None);
        }
        let prefix = own_prefix(row.key, self.next_seq()).filter(|_| row.op == Op::Put);
        let part = prefix.map(|prefix| self.segment.stream(prefix)).transpose()?.flatten();
        let has_expired = part.is_some_and(|part| self.removals.has_stream(part.number));
        let may_go = row.op == Op::Put
            && row.value == ValuePlace::Inline(&[])
            && !row.key.starts_with(RESERVED_KEY_PREFIX);
        match self.removals.value(self.records) {
            None if !has_expired => Ok(None),
            Some(removed) if may_go && has_expired == removed.request.is_none() => Ok(Some(removed.hash)),
            _ => Err(self.segment.corrupt(at.offset, NOT_REMOVED)),
        }
    }

    fn next_seq(&self) -> Seq {
        self.segment.summary().head.first_seq.plus(self.records.into())
    }

    /// Grows the tree by the leaves of the next records.
    fn grow(&mut self, leaves: &[Hash]) -> Result<(), &'static str> {
        if self.tree.size() != self.next_seq().0 {
            return Err("a gap hash covers a record that has not expired");
        }
        self.tree.extend(leaves, |level, root| match level {
            1 => self.subtrees.push(root.0),
            2 => self.high_subtrees.push(root.0),
            _ => {}
        });
        Ok(())
    }

    fn keyed_record(&mut self, row: &Row<'_>, removed: Option<Hash>) -> Result<(), &'static str> {
        let (value_commit, value) = match row.value {
            // An event is stored with its key only if it was large.
            _ if let Some(hash) = removed => (hash, (INLINE_VALUE_BYTES_MAX + 1, &[][..])),
            ValuePlace::Inline(_) if row.op == Op::Delete => (NO_VALUE, (0, &[][..])),
            ValuePlace::Inline(value) => (Hash::of(value), (value.len(), value)),
            ValuePlace::Block(number, bytes) => match self.values.pop_front() {
                Some((next, commitment)) if next == number => (commitment, (bytes as usize, &[][..])),
                _ => return Err("large values are not in the order of their records"),
            },
        };
        if row.value_commitment.is_some_and(|stored| *stored != value_commit.0) {
            return Err("a value does not match its hash commitment");
        }
        if !self.keys.has_room(row.key.len()) {
            return Err("the segment exceeds the format's key limit");
        }
        if u64::from(self.records) == self.segment.summary().records() {
            return Err("more keyed records than the segment's metadata lists");
        }
        self.keys.push(row.key, PackedVersion::new(self.records, row.op));
        let Row { op, timestamp_ms, key, .. } = *row;
        let hash =
            Leaf { op, seq: self.next_seq(), timestamp_ms, key_commit: Hash::of(key), value_commit }.hash();
        self.grow(&[hash])?;
        self.record((op, timestamp_ms, key), value, &hash)?;
        self.hashes.extend_from_slice(&hash.0);
        self.keyed += 1;
        Ok(())
    }

    /// Counts the next record of either kind.
    fn record(
        &mut self,
        head: (Op, u64, &[u8]),
        value: (usize, &[u8]),
        hash: &Hash,
    ) -> Result<(), &'static str> {
        let (op, timestamp_ms, key) = head;
        if timestamp_ms < self.last_timestamp_ms {
            return Err("a record's timestamp is earlier than the previous record's");
        }

        if let Some(events) = &mut self.events {
            events.push(self.records, head, value, &hash.0)?;
        }
        (self.on_leaf)(hash);
        if self.records == 0 {
            self.first_timestamp_ms = timestamp_ms;
        }
        self.last_timestamp_ms = timestamp_ms;
        self.records += 1;
        self.deletes += u32::from(op == Op::Delete);
        self.raw_bytes += (key.len() + value.0) as u64;
        Ok(())
    }

    /// Compares what only the end of the file can tell. Gives the blocks that the file leaves out.
    fn finish(mut self, kept: &KeptBlocks) -> Result<BTreeMap<u32, Bytes>> {
        let segment = self.segment;
        let directory = &segment.directory;
        self.events.map(|events| events.finish(kept)).transpose()?;
        let mut key_blocks = 0;
        let table = self.keys.write(|expected| {
            let number = segment.key_block(key_blocks)?;
            key_blocks += 1;
            match number {
                Some(number) if segment.has_block(number, expected, &mut self.derived)? => Ok(()),
                _ => Err(segment.corrupt_block(
                    number.unwrap_or(directory.key_index),
                    "the key table does not match the records",
                )),
            }
        })?;
        for (number, expected) in [(directory.key_index, table.index), (directory.filter, table.filter)] {
            if segment.load(number)? != expected {
                return Err(
                    segment.corrupt_block(number, "the key index or filter does not match the records")
                );
            }
        }
        let summary = segment.summary();
        if !self.leaves.is_empty() || !self.hashes.is_empty() {
            return Err(
                segment.corrupt(HEADER_BYTES as u64, "the leaf hash count does not match the record count")
            );
        }
        let subtrees = segment.load(directory.subtrees)?;
        if subtrees != self.subtrees.as_flattened() || summary.high_subtrees != self.high_subtrees {
            return Err(
                segment.corrupt_block(directory.subtrees, "the subtree hashes do not match the records")
            );
        }
        if self.tree.root().0 != summary.root_after {
            return Err(segment.corrupt(HEADER_BYTES as u64, "the root hash does not match the records"));
        }
        // An edition keeps the size of the original.
        let raw_bytes = if segment.edition() > 0 { summary.raw_bytes } else { self.raw_bytes };
        let counts_fit = (summary.records(), summary.keys, summary.deletes, summary.raw_bytes)
            == (self.records.into(), table.keys.into(), self.deletes.into(), raw_bytes);
        let times_fit = (summary.first_timestamp_ms, summary.last_timestamp_ms)
            == (self.first_timestamp_ms, self.last_timestamp_ms);
        if !counts_fit || !times_fit || key_blocks != directory.key_blocks as usize || !self.values.is_empty()
        {
            return Err(segment.corrupt(HEADER_BYTES as u64, "the footer does not match the records"));
        }
        Ok(self.derived)
    }
}
