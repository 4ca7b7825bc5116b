//! What a verifier checks of a key proof: first the pages, then the leaves that they point to.

use std::ops::Range;

use super::{HEAD_STEP, Head, KeyProof, PAGE_BYTES, PAGE_ROWS, POSITION_MAX, Row, RunProof, cover, overlap};
use crate::{Hash, ProofError, hash::leaf_hash, inclusion::verify_inclusion, leaf::Leaf};

/// What a verifier has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyQuery {
    key_hash: Hash,
    start: u64,
    to: Option<u64>,
    known_size: u64,
}

impl KeyQuery {
    /// The key's records up to the ledger's end. `known_size` is that of the newest checkpoint that the verifier knew
    /// **before** it asked: a proof that ends earlier is refused.
    #[must_use]
    pub const fn newest(key_hash: Hash, known_size: u64) -> Self {
        Self { key_hash, start: 0, to: None, known_size }
    }

    /// The key's records before position `to`.
    #[must_use]
    pub const fn before(key_hash: Hash, to: u64) -> Self {
        Self { key_hash, start: 0, to: Some(to), known_size: to }
    }

    /// The same, from this position on.
    #[must_use]
    pub const fn from(self, start: u64) -> Self {
        Self { start, ..self }
    }

    /// SHA-256 of the key.
    #[must_use]
    pub const fn key_hash(&self) -> &Hash {
        &self.key_hash
    }

    /// The route's parameter `from`.
    #[must_use]
    pub const fn start(&self) -> u64 {
        self.start
    }

    /// The route's parameter `to`; none for the ledger's end.
    #[must_use]
    pub const fn to(&self) -> Option<u64> {
        self.to
    }
}

/// A proof whose pages hold. It proves nothing until [`Claim::records`] has found its head in the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use]
pub struct Claim {
    key_hash: Hash,
    range: Range<u64>,
    is_from_raised: bool,
    head: Option<(u64, Head)>,
    /// The positions of the rows that match, ascending.
    rows: Vec<u64>,
    tail: Range<u64>,
}

impl KeyProof {
    /// Checks that the proof answers the query, and that its pages leave out no row of the key.
    ///
    /// # Errors
    /// [`ProofError::Refused`] names the rule that it breaks.
    pub fn check(&self, query: &KeyQuery) -> Result<Claim, ProofError> {
        let range = self.checked_range(query)?;
        let size = self.checked_size()?;
        if cover(size).take(self.runs.len() + 1).count() != self.runs.len() {
            let runs = self.runs.len();
            return Err(ProofError::refused(format!(
                "wrong number of runs ({runs}) for a key map of {size} records"
            )));
        }
        let mut rows = Vec::new();
        for (run, shown) in cover(size).zip(&self.runs) {
            let found = matching_rows(shown, &run, &query.key_hash, &range).map_err(|error| {
                ProofError::refused(format!(
                    "invalid key proof for the run of records {} to {}: {error}",
                    run.start,
                    run.end - 1
                ))
            })?;
            rows.extend(found);
        }
        let roots = self.runs.iter().map(|run| run.root);
        Ok(Claim {
            key_hash: query.key_hash,
            is_from_raised: range.start > query.start,
            head: self.head.map(|head| (head.seq, Head::of_roots(size, roots))),
            rows,
            tail: range.start.max(size)..range.end,
            range,
        })
    }

    fn checked_range(&self, query: &KeyQuery) -> Result<Range<u64>, ProofError> {
        let Self { from, to, .. } = *self;
        let why = match query.to {
            Some(asked) if asked != to => format!("the proof ends at position {to}, not at {asked}"),
            _ if to < query.known_size => {
                format!(
                    "the proof is stale: it covers {to} records, but the ledger already had {}",
                    query.known_size
                )
            }
            _ if from < query.start => format!("the proof starts at position {from}, before {}", query.start),
            _ if from > to || to > POSITION_MAX => format!("invalid range of positions: {from} to {to}"),
            _ => return Ok(from..to),
        };
        Err(ProofError::refused(why))
    }

    /// The size of the map; 0 without a head.
    fn checked_size(&self) -> Result<u64, ProofError> {
        if let Some(head) = self.head.filter(|head| !head.is_possible()) {
            let why =
                format!("invalid key map head: size {} is impossible at position {}", head.size, head.seq);
            return Err(ProofError::refused(why));
        }
        let size = self.head.map_or(0, |head| head.size);
        if size + HEAD_STEP <= self.to {
            let why =
                format!("a key map of {size} records is too old for a proof at ledger size {}", self.to);
            return Err(ProofError::refused(why));
        }
        Ok(size)
    }
}

/// The positions of all rows of a run that have the key's hash and lie in `range`.
fn matching_rows(
    shown: &RunProof,
    run: &Range<u64>,
    key_hash: &Hash,
    range: &Range<u64>,
) -> Result<Vec<u64>, ProofError> {
    let refused = |why: &str| Err(ProofError::refused(why));
    let is_needed = !overlap(run, range).is_empty();
    let (first, last) = match (shown.pages.first().zip(shown.pages.last()), is_needed) {
        (None, false) => return Ok(Vec::new()),
        (None, true) => return refused("it has no pages"),
        (Some(_), false) => return refused("it has pages, but is outside the range"),
        (Some((first, last)), true) => (first.index, last.index),
    };
    let pages = (run.end - run.start) / PAGE_ROWS as u64;
    let mut rows = Vec::new();
    for (page, count) in shown.pages.iter().zip(0..) {
        if page.rows.len() != PAGE_BYTES || page.index.checked_sub(first) != Some(count) {
            return refused("its pages are not consecutive pages of 512 bytes");
        }
        verify_inclusion(&leaf_hash(&page.rows), page.index, pages, &page.siblings, &shown.root)?;
        rows.extend(Row::all_in(&page.rows));
    }
    let wanted = Row::new(key_hash, range.start)..Row::new(key_hash, range.end);
    if !rows.is_sorted_by(|one, next| one < next) {
        return refused("its rows are not sorted");
    }
    if first > 0 && rows[0] >= wanted.start {
        return refused("older records of the key may be omitted before its first page");
    }
    if last + 1 < pages && rows[rows.len() - 1] < wanted.end {
        return refused("newer records of the key may be omitted after its last page");
    }
    let positions: Vec<u64> =
        rows.into_iter().filter(|row| wanted.contains(row)).map(Row::position).collect();
    if !positions.iter().all(|position| run.contains(position)) {
        return refused("it contains a row from another run");
    }
    Ok(positions)
}

impl Claim {
    /// The positions that it is about. If they begin later than was asked, the next page ends where this one begins.
    #[must_use]
    pub fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    /// The positions whose leaves [`Claim::records`] needs, ascending: matching rows, the tail and the head.
    #[must_use]
    pub fn positions(&self) -> Vec<u64> {
        let head = self.head.map(|(seq, _)| seq);
        let mut positions: Vec<u64> =
            self.rows.iter().copied().chain(self.tail.clone()).chain(head).collect();
        positions.sort_unstable();
        positions.dedup();
        positions
    }

    /// All leaves of the key in [`Claim::range`], the newest first. `proven` gives the leaf at a position, which the
    /// caller has proven under a checkpoint that it trusts.
    ///
    /// # Errors
    /// [`ProofError::Refused`] when the ledger does not have the head, or contradicts it; [`ProofError::OutOfRange`] when
    /// `proven` lacks one of [`Claim::positions`].
    pub fn records(&self, mut proven: impl FnMut(u64) -> Option<Leaf>) -> Result<Vec<Leaf>, ProofError> {
        let mut leaf_at = |seq: u64| {
            let leaf = proven(seq).filter(|leaf| leaf.seq.0 == seq);
            leaf.ok_or_else(|| ProofError::out_of_range(format!("the key proof needs leaf {seq}")))
        };
        if let Some((seq, head)) = self.head
            && !head.is_in(&leaf_at(seq)?)
        {
            return Err(ProofError::refused(format!("record {seq} is not the head of the proof's key map")));
        }
        let mut leaves = Vec::new();
        for seq in self.rows.iter().copied().chain(self.tail.clone()).rev() {
            let leaf = leaf_at(seq)?;
            if Row::new(&leaf.key_commit, 0) == Row::new(&self.key_hash, 0) {
                leaves.push(leaf);
            } else if !self.tail.contains(&seq) {
                return Err(ProofError::refused(format!(
                    "invalid key map head: record {seq} has another key"
                )));
            }
        }
        // Or a server could keep a verifier paging, one position at a time.
        if self.is_from_raised && leaves.is_empty() {
            let why = format!("the proof starts at position {} and has no record", self.range.start);
            return Err(ProofError::refused(why));
        }
        // Rows have only the start of a hash, which keys may share.
        leaves.retain(|leaf| leaf.key_commit == self.key_hash);
        Ok(leaves)
    }
}
