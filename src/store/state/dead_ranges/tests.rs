//! Scans that skip dead ranges against a list of all records, and how many keys they look at.

use base::{
    env::Rng,
    memory::Meter,
    sim::{SimIo, SimRng},
};

use super::*;
use crate::{
    index::KeyRange,
    state::{
        StateOptions, Values,
        batch::{Batch, BatchView, Draft},
        candidates::Candidates,
        record::Scan,
        tests::{Then, sealed_on},
    },
};

/// Ranges form, outgrow their limit and are forgotten within a few hundred keys.
const TINY: Limits = Limits { dead_min: 3, keys_at_once: 2, live_bytes_max: 1_600, bytes_max: 24 << 10 };

fn key(number: u32) -> Bytes {
    [&b"k"[..], &number.to_be_bytes()].concat().into()
}

struct Ledger {
    state: State,
    records: Vec<(u32, Op)>,
}

impl Ledger {
    fn new(limits: Limits) -> Self {
        let options = StateOptions { hash_seed: 1, recent_bytes_max: 16 << 10 };
        let mut state = State::open(sealed_on(&SimIo::new(1)), options).unwrap();
        state.dead_ranges.limits = limits;
        Self { state, records: Vec::new() }
    }

    /// A start, and the end of a catch-up by segments, open the state anew from what is sealed.
    fn restart(&mut self) {
        Then::Seal.happen(&self.state);
        let limits = self.state.dead_ranges.limits;
        self.state = State::open(self.state.sealed().clone(), self.state.options).unwrap();
        self.state.dead_ranges.limits = limits;
    }

    fn write(&mut self, op: Op, numbers: impl IntoIterator<Item = u32>) {
        self.records.extend(apply(&self.state, op, numbers));
    }

    fn expected(&self, from: u32, to: u32, position: Seq) -> Vec<Seq> {
        let records = self.records[..position.0 as usize].iter().zip(0..);
        let newest: BTreeMap<_, _> = records.map(|(&(number, op), seq)| (number, (op, Seq(seq)))).collect();
        newest.range(from..to).filter(|(_, (op, _))| *op == Op::Put).map(|(_, (_, seq))| *seq).collect()
    }

    fn check(&self, from: u32, to: u32, position: Seq, limit: usize) {
        let expected = self.expected(from, to, position);
        assert_eq!(list(&self.state, from, to, position, limit), expected, "{from}..{to} at {position:?}");
        let range = KeyRange::all().from(&key(from)).before(&key(to));
        let count = self.state.count_clients_keys(&range, position, |_| ()).unwrap();
        assert_eq!(count, (expected.len() as u64, None), "{from}..{to} at {position:?}");
    }

    /// How many keys a scan of everything would look at.
    fn visits(&self, position: Seq) -> usize {
        let (view, pinned, all) = (self.state.view.load(), self.state.sealed.pin(), KeyRange::prefix(b"k"));
        let mut keys = Candidates::of(&self.state, &view, &pinned, &all, position);
        std::iter::from_fn(|| keys.next().unwrap()).count()
    }

    fn read_all(&self) -> usize {
        let all = KeyRange::prefix(b"k");
        self.state.count_clients_keys(&all, self.state.applied(), |_| ()).unwrap().0 as usize
    }
}

fn apply(state: &State, op: Op, numbers: impl IntoIterator<Item = u32>) -> Vec<(u32, Op)> {
    let records: Vec<_> = numbers.into_iter().map(|number| (number, op)).collect();
    let (mut batch, mut draft) = (Batch::default(), Draft::new());
    for &(number, op) in &records {
        match op {
            Op::Put => draft.put(&key(number), b"v").unwrap(),
            Op::Delete => draft.delete(&key(number)).unwrap(),
        }
    }
    batch.append(draft);
    state.apply(&BatchView::open(batch.encode(1).unwrap()).unwrap()).unwrap();
    records
}

fn list(state: &State, from: u32, to: u32, position: Seq, limit: usize) -> Vec<Seq> {
    let (start, end, position) = (Some(key(from)), Some(key(to)), Some(position));
    let mut scan = Scan { start, end, position, limit, bytes_max: usize::MAX, ..Scan::default() };
    let values = if limit.is_multiple_of(2) { Values::Read } else { Values::Skip };
    let mut seen = Vec::new();
    loop {
        let page = state.scan_with(&scan, values, Meter::NONE).unwrap();
        seen.extend(page.records.iter().map(|record| record.seq));
        let Some(last) = page.next else { return seen };
        scan.after = Some(last);
    }
}

#[test]
fn reads_of_any_position_agree_with_the_records() {
    const KEYS: u32 = 200;
    let (seeds, mut skipped) = (base::sim::seed_count(30), 0);
    for seed in 0..seeds {
        let (rng, mut ledger) = (SimRng::new(seed), Ledger::new(TINY));
        let below = |end: u32| (rng.next_u64() % u64::from(end)) as u32;
        ledger.write(Op::Delete, 0..KEYS);
        for _ in 0..80 {
            let (first, step) = (below(KEYS), 1 + below(20) as usize);
            match below(20) {
                0..=6 => ledger.write(Op::Put, (first..KEYS).step_by(step).take(1 + below(20) as usize)),
                7..=11 => ledger.write(Op::Delete, (first..KEYS).take(1 + below(80) as usize)),
                12..=15 => ledger.write(Op::Delete, (first..KEYS).step_by(step).take(4)),
                16 => Then::Close.happen(&ledger.state),
                17 => Then::Seal.happen(&ledger.state),
                18 => Then::Index.happen(&ledger.state),
                _ => ledger.restart(),
            }
            let now = ledger.state.applied().0;
            let lag = [0, 0, below(60), below(now as u32 + 1)][below(4) as usize];
            let from = below(KEYS).saturating_sub(KEYS / 2);
            ledger.check(from, from + below(KEYS), Seq(now - u64::from(lag)), 1 + below(30) as usize);
            skipped += KEYS as usize - ledger.visits(Seq(now));

            let ranges = ledger.state.dead_ranges.ranges.lock();
            assert_eq!(ranges.bytes, ranges.by_start.values().map(DeadRange::bytes).sum::<usize>());
            assert!(ranges.bytes <= TINY.bytes_max);
            assert!(ranges.by_start.values().zip(ranges.by_start.keys().skip(1)).all(|(a, b)| a.end <= *b));
        }
    }
    assert!(skipped > seeds as usize * 80 * 10, "dead ranges were used: {skipped}");
}

#[test]
fn reads_beside_the_writer_miss_no_key() {
    let mut ledger = Ledger::new(TINY);
    ledger.write(Op::Delete, 0..200);
    let (state, mut seen) = (&ledger.state, BTreeSet::new());
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let turn =
                |n: u32| [apply(state, Op::Put, [n * 7 % 200]), apply(state, Op::Delete, [n * 7 % 200 / 2])];
            (0..600).flat_map(turn).flatten().collect::<Vec<_>>()
        });
        while !writer.is_finished() {
            let position = state.applied();
            seen.insert((position, list(state, 0, 200, position, 5)));
        }
        writer.join().unwrap()
    });
    ledger.records.extend(written);
    for (position, seen) in seen {
        assert_eq!(seen, ledger.expected(0, 200, position));
    }
    ledger.check(0, 200, ledger.state.applied(), 5);
}

#[test]
fn a_second_read_looks_at_live_keys_only_wherever_the_tombstones_are() {
    for then in [Then::GoOn, Then::Close, Then::Seal, Then::Index] {
        let mut ledger = Ledger::new(Limits::DEFAULT);
        ledger.write(Op::Delete, 0..3_000);
        ledger.write(Op::Put, (150..3_000).step_by(300));
        then.happen(&ledger.state);
        assert_eq!(ledger.visits(ledger.state.applied()), 3_000);
        assert_eq!(ledger.read_all(), 10);
        let pinned = ledger.state.applied();
        assert_eq!(ledger.visits(pinned), 10);

        ledger.write(Op::Put, [7, 5_000]);
        ledger.write(Op::Delete, [150, 450, 750]);
        assert_eq!(ledger.visits(ledger.state.applied()), 9);
        assert_eq!(ledger.visits(pinned), 12, "a cursor also looks at what was deleted since");
        ledger.check(0, 6_000, pinned, 4);
    }
}

#[test]
fn a_queue_costs_the_same_however_much_has_gone_through_it() {
    let mut ledger = Ledger::new(Limits::DEFAULT);
    ledger.write(Op::Put, 0..50);
    for head in (0..5_000).step_by(50) {
        ledger.write(Op::Put, head + 50..head + 100);
        ledger.write(Op::Delete, head..head + 50);
        assert!(ledger.visits(ledger.state.applied()) <= 100 + Limits::DEFAULT.dead_min as usize, "{head}");
        assert_eq!(ledger.read_all(), 50);
    }
}

#[test]
fn nothing_is_kept_where_nothing_is_deleted() {
    let mut ledger = Ledger::new(Limits::DEFAULT);
    ledger.write(Op::Put, 0..1_000);
    assert_eq!(ledger.read_all(), 1_000);
    assert_eq!(ledger.state.dead_ranges.ranges.lock().bytes, 0);
}
