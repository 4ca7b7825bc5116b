//! Key proofs from this member's key map, and the ledger's heads. `pipeline::apply::map` builds the map.

use std::{
    ops::{ControlFlow, Range},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base::memory::Meter;
use proof::{
    Hash,
    key_map::{HEAD_KEY, HEAD_STEP, Head, HeadAt, KeyProof, LIMIT_MAX},
};
use replication::pipeline::apply::map::{AppliedHead, Checked, Mapping};
use store::{
    key_map::Snapshot,
    sealed::Missing,
    segment::{Caching, RecordWalk},
    state::{State, Values},
};
use types::{
    Seq,
    error::{Code, Error, Result},
};

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Key proofs and heads. Cheap to clone.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct KeyProofs {
    state: Arc<State>,
    /// None while `ledger.key_proofs` is off.
    mapping: Option<Arc<Mapping>>,
    /// No head lies before this position. It spares listings the segments from before the setting was turned on.
    first_head: Arc<AtomicU64>,
}

/// A proof that is checked to be possible, and has its head.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct PendingKeyProof {
    state: Arc<State>,
    mapping: Arc<Mapping>,
    checked: Option<Checked>,
    range: Range<u64>,
    limit: usize,
}

impl KeyProofs {
    pub(crate) fn new(state: Arc<State>, mapping: Option<Arc<Mapping>>) -> Self {
        Self { state, mapping, first_head: Arc::default() }
    }

    /// The stage's side.
    ///
    /// # Errors
    /// [`Code::Conflict`] while key proofs are off.
    pub fn mapping(&self) -> Result<&Arc<Mapping>> {
        self.mapping.as_ref().ok_or_else(|| {
            let why = "key proofs are off: set ledger.key_proofs = true on all members, and restart them";
            Error::new(Code::Conflict, why)
        })
    }

    /// Waits for a head that a proof of positions `from..to` can stand on. Without `to` it ends where the ledger does.
    ///
    /// # Errors
    /// As [`KeyProofs::mapping`]; [`Code::Malformed`] for a range or limit that is none; [`Code::Unavailable`] when no such
    /// head comes in time.
    pub async fn prepare(&self, from: u64, to: Option<u64>, limit: usize) -> Result<PendingKeyProof> {
        let (mapping, end) = (self.mapping()?.clone(), self.state.applied().0);
        let to = to.unwrap_or(end);
        let malformed = |why: String| Err(Error::new(Code::Malformed, why));
        check_limit(limit)?;
        if to > end {
            return malformed(format!(
                "position {} is not written yet: the ledger has {end} records",
                to - 1
            ));
        }
        if from > to {
            return malformed(format!("\"from\" cannot be more than \"to\", which is {to}"));
        }
        let checked = if to < HEAD_STEP { None } else { Some(head_for(&mapping, to).await?) };
        Ok(PendingKeyProof { state: self.state.clone(), mapping, checked, range: from..to, limit })
    }

    /// The position of the ledger's newest head.
    ///
    /// # Errors
    /// Those of a read.
    pub fn newest_head(&self) -> Result<Option<Seq>> {
        let newest = self.state.as_of_with(HEAD_KEY, self.state.applied(), Values::Skip, Meter::NONE)?;
        Ok(newest.map(|record| record.seq))
    }

    /// The first `limit` heads from a position on.
    ///
    /// # Errors
    /// Those of a read; [`Code::Malformed`] for a limit that is none.
    pub fn heads(&self, from: Seq, limit: usize, meter: Meter<'_>) -> Result<Vec<AppliedHead>> {
        check_limit(limit)?;
        let first_head = Seq(self.first_head.load(Relaxed));
        let positions = self.state.positions_from(HEAD_KEY, from.max(first_head), limit)?;
        if let Some(first) = positions.first().filter(|_| from <= first_head) {
            self.first_head.store(first.0, Relaxed);
        }
        let (mut heads, mut missing) = (Vec::with_capacity(positions.len()), Missing::default());
        for seq in positions {
            if let Some(record) = missing.without(self.state.record_with(seq, meter))?.flatten() {
                let head = Head::parse(&record.value)
                    .map_err(|error| Error::new(Code::Corrupt, format!("record {seq}: {error}")))?;
                heads.push(AppliedHead { seq, head });
            }
            if missing.is_full() {
                break;
            }
        }
        missing.done().map(|()| heads)
    }
}

fn check_limit(limit: usize) -> Result<()> {
    match limit {
        1..=LIMIT_MAX => Ok(()),
        _ => Err(Error::new(Code::Malformed, format!("limit must be 1 to {LIMIT_MAX}, got {limit}"))),
    }
}

/// The newest checked head, once fewer than 256 of the first `to` records lie behind its map.
async fn head_for(mapping: &Mapping, to: u64) -> Result<Checked> {
    let progress = mapping.wait_for_head(to).await;
    let trouble = progress.trouble();
    progress.checked.filter(|checked| checked.reaches(to)).ok_or_else(|| {
        let why = trouble.unwrap_or_else(|| {
            "retry, and check that ledger.key_proofs is also enabled on the leader".into()
        });
        let mapped = mapping.mapped();
        let what = format!(
            "a key proof for ledger size {to} is not available yet (the key map is at size {mapped}): {why}"
        );
        Error::new(Code::Unavailable, what).retry_after(RETRY_AFTER)
    })
}

impl PendingKeyProof {
    /// Proves which records a key has. Reads the disk.
    ///
    /// # Errors
    /// Those of a read; [`Code::Unavailable`] for a damaged map, which is then rebuilt.
    pub fn prove(&self, key_hash: &Hash, meter: Meter<'_>) -> Result<KeyProof> {
        let Range { start, end } = self.range;
        let empty = Snapshot::default();
        let snapshot = self.checked.as_ref().map_or(&empty, |checked| &checked.snapshot);
        let tail = self.positions_of(key_hash, Seq(start.max(snapshot.size()))..Seq(end), meter)?;
        let (start, runs) = snapshot.prove(key_hash, start..end, &tail, self.limit).map_err(|error| {
            let why = format!("the key map is being rebuilt, retry later: {error}");
            self.mapping.report_damage(error);
            Error::new(Code::Unavailable, why).retry_after(RETRY_AFTER)
        })?;
        let head = self.checked.as_ref().map(|checked| HeadAt::new(checked.seq.0, snapshot.size()));
        Ok(KeyProof::new(start..end, head, runs))
    }

    /// The positions of a key's records in a short range.
    fn positions_of(&self, key_hash: &Hash, mut left: Range<Seq>, meter: Meter<'_>) -> Result<Vec<u64>> {
        let mut positions = Vec::new();
        let mut look = |seq: Seq, key: &[u8]| positions.extend((Hash::of(key) == *key_hash).then_some(seq.0));
        while !left.is_empty() {
            let span = self.state.span(left.start, (left.end.0 - left.start.0) as usize);
            span.iter().for_each(|(seq, _, op)| look(seq, op.key));
            left.start = left.start.plus(span.len() as u64);
            if span.is_empty() {
                let Some(segment) = self.state.sealed().open_at(left.start)? else { break };
                RecordWalk::new(&segment, Caching::Fill).metered(meter).lend_removed().visit(
                    left.clone(),
                    |record| {
                        look(record.seq, record.key);
                        ControlFlow::Continue(())
                    },
                )?;
                left.start = segment.summary().end_seq;
            }
        }
        Ok(positions)
    }
}
