//! Follows apply: hashes what is applied into the tree, and signs how far it has come.
//!
//! Takes applied records from the state, gives leaf hashes to the [`Tree`] and signed checkpoints to whoever watches.
//! Nobody's answer waits for it but those that asked for a receipt. This module does not own the tree, the key, nor
//! segments: it wakes `seal` once a full segment is proven.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
    time::Duration,
};

use base::{
    threads::{Priority, parallel},
    trace::Timeline,
};
use proof::{Hash, checkpoint::Checkpoint, key::Signer, leaf};
use store::{
    segment::COMMITMENT_BYTES_MIN,
    state::{Span, State},
    tree::{HighWater, HighWaterMark, ShowCheckpoint, Signed, Tree, ValueCommitment},
};
use tokio::{sync::watch, time::Instant};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use crate::pipeline::{
    gauge::Gauge,
    worker::{Next, Notifier, Worker},
};

/// Records hashed at a time by each core: about a millisecond.
const SPAN_RECORDS: usize = 4_096;

/// Records that a thread takes of those at once.
const PART_RECORDS: usize = 256;

/// While records flow, the newest checkpoint is never much older than this.
const SIGN_EVERY: Duration = Duration::from_millis(50);

/// How often the mark is set while records flow: it costs a sync.
const MARK_EVERY: Duration = Duration::from_secs(1);

/// The stage.
pub struct Prove {
    state: Arc<State>,
    tree: Arc<Tree>,
    /// None in an embedded ledger, which shows its checkpoints to nobody.
    signer: Option<Signer>,
    /// The size from which on it signs: what was recovered. None until that is known.
    recovered: Arc<OnceLock<Seq>>,
    signed: ShowCheckpoint,
    last_signed: Instant,
    mark: HighWaterMark,
    /// What the mark said at the start, until it has been compared.
    expected: Option<HighWater>,
    /// The size that it was set to last, and when.
    high_water: (Seq, Instant),
    seal: Notifier,
    gauge: Arc<Gauge>,
    timeline: Timeline,
}

/// The high-water mark of a data directory.
#[derive(Debug)]
pub struct Marks {
    /// Writes the mark.
    pub mark: HighWaterMark,
    /// What the mark said at the start.
    pub high_water: Option<HighWater>,
}

impl Prove {
    /// Grows `tree` by what `state` has applied, signs with `signer` and wakes `seal`. Gives the place where it shows
    /// checkpoints.
    #[must_use]
    pub fn new(
        state: Arc<State>,
        tree: Arc<Tree>,
        signer: Option<Signer>,
        recovered: Arc<OnceLock<Seq>>,
        Marks { mark, high_water: expected }: Marks,
        seal: Notifier,
        gauge: Arc<Gauge>,
    ) -> (Self, ShowCheckpoint) {
        let signed = watch::Sender::new(None);
        let shown = signed.clone();
        let last_signed = Instant::now();
        let high_water = (Seq(0), last_signed);
        let prove = Self {
            state,
            tree,
            signer,
            recovered,
            signed,
            last_signed,
            mark,
            expected,
            high_water,
            seal,
            gauge,
            timeline: Timeline::default(),
        };
        (prove, shown)
    }

    /// The same, noting its work for traces.
    #[must_use]
    pub fn with_timeline(self, timeline: Timeline) -> Self {
        Self { timeline, ..self }
    }

    /// A segment may have ended with a record that was proven before.
    fn wake_seal(&self) {
        if self.state.oldest_closed().is_some_and(|(_, end)| end <= self.tree.size()) {
            self.seal.notify();
        }
    }

    /// Whether what has been recovered is proven: before, the tree is smaller than it was known to be.
    fn has_recovered(&self, size: Seq) -> bool {
        self.recovered.get().is_some_and(|recovered| size >= *recovered)
    }

    /// Compares the tree with what was known of it before the start, once it has come as far.
    fn compare(&mut self) -> Result<()> {
        let expected = self.expected.filter(|expected| expected.size <= self.tree.size());
        let Some(HighWater { size, root, .. }) = expected else {
            return Ok(());
        };
        let is_same = match self.tree.root_at(size) {
            // The segment was fetched as a stub, and verified then. Signing must not wait for the archive.
            Err(error) if !error.cold_blocks().is_empty() => true,
            // The events around the mark expired while this member was away.
            Err(error) if error.is_removed() => true,
            here => here? == root,
        };
        if is_same {
            self.expected = None;
            return Ok(());
        }
        Err(Error::new(
            Code::Corrupt,
            format!(
                "the first {size} records differ from those that this node had before: the log or the segments are \
                 another ledger's; restore the right ones"
            ),
        ))
    }

    /// Sets the mark to how far the tree has come, now and then; when to come back for the rest.
    fn set_mark(&mut self) -> Next {
        let (size, root) = self.tree.head();
        let (told, when) = self.high_water;
        if size == told || !self.has_recovered(size) {
            return Next::Notified;
        }
        if when.elapsed() < MARK_EVERY {
            return Next::In(MARK_EVERY);
        }
        // A failed write has been logged. The older mark is still true, so nothing waits for the new one.
        let (told, next) = match self.mark.write(size, &root) {
            Ok(()) => (size, Next::Notified),
            Err(_) => (told, Next::In(MARK_EVERY)),
        };
        self.high_water = (told, Instant::now());
        next
    }

    fn sign(&mut self) -> Result<()> {
        let Some(signer) = &self.signer else { return Ok(()) };
        let (size, root) = self.tree.head();
        // A smaller one than was shown before a restart would look like a ledger that has shrunk.
        if !self.has_recovered(size) {
            return Ok(());
        }
        if self.signed.borrow().as_ref().is_some_and(|last| last.size == size) {
            return Ok(());
        }
        let note = Checkpoint::new(signer.name(), size.0, root)?.sign(signer)?.to_string();
        let cosigners = BTreeSet::new();
        if self.signed.send_replace(Some(Arc::new(Signed { size, root, note, cosigners }))).is_none() {
            // From now on the sealed segments may be signed, too.
            self.seal.notify();
        }
        self.last_signed = Instant::now();
        Ok(())
    }
}

/// The leaf hashes of records, and the commitments of large values among them.
fn hash_records(span: &Span) -> (Vec<Hash>, Vec<ValueCommitment>) {
    let starts: Vec<usize> = (0..span.len()).step_by(PART_RECORDS).collect();
    let parts = parallel::map(&starts, |start| hash_part(span, *start));
    let (hashes, commitments): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
    (hashes.concat(), commitments.concat())
}

/// The same for one part of the records.
fn hash_part(span: &Span, start: usize) -> (Vec<Hash>, Vec<ValueCommitment>) {
    let mut records = Vec::with_capacity(PART_RECORDS.min(span.len()));
    let part = span.iter_from(start).take(PART_RECORDS);
    part.for_each(|(seq, time, op)| records.push((op.op, seq, time, op.key, op.value)));
    let (leaves, hashes) = leaf::hash_records(&records);
    let large = leaves.iter().zip(records).filter(|(_, (.., value))| value.len() >= COMMITMENT_BYTES_MIN);
    (hashes, large.map(|(leaf, _)| (leaf.seq, leaf.value_commit)).collect())
}

impl Worker for Prove {
    const NAME: &'static str = "prove";
    // What is written one by one is hashed some at a time: waking for each costs more than hashing it.
    const LINGER: Duration = Duration::from_millis(3);
    const BUSY_LINGER: Duration = Duration::from_millis(15);
    // A few milliseconds: what was answered is then under the last checkpoint, and the mark is at its end.
    const FINISHES: bool = true;
    // Records wait for it in memory, up to a bound; whoever sends some waits for an answer.
    const PRIORITY: Option<Priority> = Some(Priority::Less);

    fn work(&mut self) -> Result<Next> {
        let first = self.tree.size();
        let span = self.state.span(first, SPAN_RECORDS * parallel::width());
        if span.is_empty() {
            self.compare()?;
            self.sign()?;
            self.wake_seal();
            return Ok(self.set_mark());
        }
        let _stay = self.gauge.enter(span.len() as u64, 0);
        let timer = self.timeline.start();
        let (leaves, commitments) = hash_records(&span);
        self.tree.extend(&leaves, commitments);
        if let Some(timer) = timer {
            timer.proven(first..self.tree.size());
        }
        self.wake_seal();
        if self.last_signed.elapsed() >= SIGN_EVERY {
            self.compare()?;
            self.sign()?;
            // The next piece of work comes back for the rest.
            let _ = self.set_mark();
        }
        Ok(Next::Now)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base::{
        config::WalConfig,
        sim::{SimIo, sim_env},
    };
    use store::{
        index::IndexOptions,
        sealed::{Sealed, SealedOptions},
        state::batch::{Batch, BatchView, Draft},
        wal::{Driver, Wal, WalOptions},
    };

    use super::*;

    fn put(state: &State, count: usize) {
        let mut draft = Draft::new();
        (0..count).for_each(|n| draft.put(&n.to_be_bytes(), b"value").unwrap());
        let mut batch = Batch::default();
        batch.append(draft);
        state.apply(&BatchView::open(batch.encode(1).unwrap()).unwrap()).unwrap();
    }

    /// A node that had shown a checkpoint once showed a smaller one after a restart, until it had hashed as far.
    #[test]
    fn nothing_is_signed_before_all_that_was_recovered_is_proven() {
        let index = IndexOptions { cache_bytes: 0, hash_seed: 1 };
        let options =
            SealedOptions { block_cache_bytes: 0, hot_cache_bytes: 0, index, cold: Default::default() };
        let sealed = Sealed::open(Arc::new(SimIo::new(1)), Path::new("/data"), options).unwrap();
        let sealed = Arc::new(sealed);
        let tree = Arc::new(Tree::open(sealed.clone()).unwrap());
        let state = Arc::new(State::open(sealed, store::state::StateOptions::default()).unwrap());
        let signer = Some(Signer::from_seed("log", &[7; 32]).unwrap());
        let recovered = Arc::<OnceLock<Seq>>::default();
        let env = sim_env(&SimIo::new(2), 2);
        let options = WalOptions::new(WalConfig::default(), Driver::Step);
        let wal = Wal::open(&env, Path::new("/data/wal"), options).unwrap();
        let mark = Marks { mark: HighWaterMark::new(env.io, "/data".into(), wal), high_water: None };
        let (mut prove, shown) = Prove::new(
            state.clone(),
            tree,
            signer,
            recovered.clone(),
            mark,
            Notifier::default(),
            Gauge::new("prove"),
        );
        let mut prove_all = || while prove.work().unwrap() == Next::Now {};
        let shown = || shown.borrow().as_ref().map(|signed| signed.size);
        put(&state, 10);
        prove_all();
        assert_eq!(shown(), None, "nobody has said how far it has to come");
        recovered.set(Seq(30)).unwrap();
        put(&state, 10);
        prove_all();
        assert_eq!(shown(), None);
        put(&state, 10);
        prove_all();
        assert_eq!(shown(), Some(Seq(30)));
        put(&state, 1);
        prove_all();
        assert_eq!(shown(), Some(Seq(31)));
    }
}
