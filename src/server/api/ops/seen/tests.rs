//! The property of cursors, on a model of ledgers that are restored and rolled back: a cursor never skips, and never stops needlessly.

use std::ops::RangeInclusive;

use bytes::Bytes;
use proptest::{prelude::*, sample::Index};
use types::{Op, Record, Seq, TimestampMs, error::Result};

use super::{
    cursor::{Issuer, Seen, content_of, short_hash},
    verdict::{History, Verdict, judge},
};
use crate::api::app::cursors::{Epoch, Mark};

#[derive(Clone, Debug)]
struct Ledger {
    records: Vec<Record>,
    /// For each epoch, its cluster.
    clusters: Vec<u32>,
    epochs: Vec<Epoch>,
    /// The records before this position are sealed, so that their times take a read.
    sealed: usize,
}

impl History for Ledger {
    fn issuer(&self) -> Issuer {
        let founded_ms = self.records.first().map_or(0, |first| first.timestamp_ms);
        Issuer { cluster: *self.clusters.last().unwrap(), epoch: *self.epochs.last().unwrap(), founded_ms }
    }

    fn epochs(&self) -> &[Epoch] {
        &self.epochs
    }

    fn end(&self) -> Seq {
        Seq(self.records.len() as u64)
    }

    fn known_time(&self, Seq(seq): Seq) -> RangeInclusive<TimestampMs> {
        let time = self.records[seq as usize].timestamp_ms;
        if (seq as usize) < self.sealed { 0..=TimestampMs::MAX } else { time..=time }
    }

    fn time(&self, Seq(seq): Seq) -> Result<Option<TimestampMs>> {
        Ok(Some(self.records[seq as usize].timestamp_ms))
    }

    fn content(&self, Seq(seq): Seq) -> Option<u32> {
        (seq as usize >= self.sealed).then(|| content_of(&self.records[seq as usize]))
    }
}

impl Ledger {
    fn new(cluster: u32) -> Self {
        let epochs = vec![Epoch { number: 1, ..Epoch::default() }];
        Self { records: Vec::new(), clusters: vec![cluster], epochs, sealed: 0 }
    }

    fn last_ms(&self) -> TimestampMs {
        self.records.last().map_or(0, |last| last.timestamp_ms)
    }

    fn write(&mut self, timestamp_ms: TimestampMs, count: usize, value: &str) {
        for _ in 0..count {
            let (seq, value) = (self.end(), Bytes::copy_from_slice(value.as_bytes()));
            self.records.push(Record { seq, op: Op::Put, timestamp_ms, key: Bytes::new(), value });
        }
    }

    /// The volume as it was with so many records.
    fn rolled_back(&self, records: usize) -> Self {
        let mut earlier = self.clone();
        earlier.records.truncate(records);
        earlier.epochs.retain(|epoch| epoch.number == 1 || epoch.before.end.0 < records as u64);
        earlier.clusters.truncate(earlier.epochs.len());
        earlier
    }

    /// Writes the link of a new cluster, whose epoch is `step` higher.
    fn begin_epoch(&mut self, cluster: u32, step: u32, link_ms: TimestampMs) {
        let before = Mark { end: self.end(), time_ms: self.last_ms() };
        self.epochs.push(Epoch { number: self.issuer().epoch.number + step, before, link_ms });
        self.clusters.push(cluster);
        self.write(link_ms, 1, "link");
    }

    /// A follower's cursor after it has read up to `end`, through its text.
    fn follow(&self, mut seen: Seen, end: usize) -> Seen {
        seen.issuer = self.issuer();
        self.records[..end].iter().for_each(|record| seen.pass(record));
        Seen::decode(seen.encode().as_bytes()).unwrap()
    }

    fn shared_with(&self, other: &Self) -> Seq {
        Seq(self.records.iter().zip(&other.records).take_while(|(a, b)| a == b).count() as u64)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum World {
    /// Any ledger so far is restored, and all go on running, with wrong clocks.
    Restores,
    /// The same with copies of volumes.
    Rollbacks,
    /// One ledger with a right clock is restored and rolled back.
    Both,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Write { ledger: Index, count: usize, pause_ms: u64, is_clock_behind: bool },
    Fork { ledger: Index, keep: Index, is_restore: bool, epochs: u32 },
    Read { ledger: Index, end: Index },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (any::<Index>(), 1usize..6, 1u64..5_000, any::<bool>())
            .prop_map(|(ledger, count, pause_ms, is_clock_behind)| Step::Write { ledger, count, pause_ms, is_clock_behind }),
        1 => any::<(Index, Index, bool, bool)>()
            .prop_map(|(ledger, keep, is_restore, skips)| Step::Fork { ledger, keep, is_restore, epochs: 1 + u32::from(skips) }),
        3 => any::<(Index, Index)>().prop_map(|(ledger, end)| Step::Read { ledger, end }),
    ]
}

proptest! {
    #[test]
    fn a_cursor_never_skips_and_never_stops_needlessly(
        world in prop::sample::select(&[World::Restores, World::Rollbacks, World::Both][..]),
        steps in prop::collection::vec(step(), 1..150),
        sealed in 0usize..100,
    ) {
        let (mut ledgers, mut clock) = (vec![Ledger { sealed, ..Ledger::new(0) }], 1_000);
        ledgers[0].write(clock << 8, 1, "first");
        // The follower's cursor, and the ledger that it has last read.
        let (mut seen, mut read) = (ledgers[0].follow(Seen::default(), 0), 0);
        for (number, step) in (1..).zip(steps) {
            let pick = |index: Index| if world == World::Both { ledgers.len() - 1 } else { index.index(ledgers.len()) };
            // No two steps write in the same millisecond: `a_hash_tells_apart_what_wrong_clocks_do_not` has that case.
            let stamp = |ledger: &Ledger, clock: u64| clock.max((ledger.last_ms() >> 8) + 1) << 8 | u64::from(number);
            match step {
                Step::Write { ledger, count, pause_ms, is_clock_behind } => {
                    clock += pause_ms;
                    let at = pick(ledger);
                    let time = stamp(&ledgers[at], if is_clock_behind && world != World::Both { 0 } else { clock });
                    ledgers[at].write(time, count, "event");
                }
                Step::Fork { ledger, keep, is_restore, epochs } => {
                    clock += 1;
                    let source = &ledgers[pick(ledger)];
                    let mut fork = source.rolled_back(1 + keep.index(source.records.len()));
                    if world == World::Restores || (world == World::Both && is_restore) {
                        fork.begin_epoch(number, epochs, stamp(&fork, if world == World::Both { clock } else { 0 }));
                    }
                    ledgers.push(fork);
                }
                Step::Read { ledger, end } => {
                    let at = pick(ledger);
                    let (before, ledger) = (&ledgers[read], &ledgers[at]);
                    let (shared, position) = (ledger.shared_with(before), seen.position());
                    match judge(&seen, ledger).unwrap() {
                        Verdict::Kept => prop_assert!(position <= shared, "it skips from {shared} to {position}"),
                        Verdict::PartsAt(parts_at) => {
                            prop_assert!(shared < position, "it stops needlessly at {position}");
                            prop_assert!(parts_at <= shared, "going on skips from {shared} to {parts_at}");
                            if world == World::Restores && ledger.epochs.starts_with(&before.epochs) {
                                prop_assert_eq!(parts_at, shared, "a restore's place is exact");
                            }
                            seen.cut(parts_at);
                            seen = ledger.follow(seen, parts_at.0 as usize);
                        }
                        Verdict::OtherLedger => prop_assert!(false, "it is the same ledger"),
                    }
                    (seen, read) = (ledger.follow(seen, end.index(ledger.records.len() + 1)), at);
                }
            }
        }
    }

    #[test]
    fn a_changed_cursor_is_refused(records in 0usize..40, at: Index, letter in "[-_0-9a-zA-Z]") {
        let mut ledger = Ledger::new(7);
        (1..=records as u64).for_each(|time| ledger.write(time, 1, "event"));
        let cursor = ledger.follow(Seen::default(), records).encode();
        let (at, mut changed) = (at.index(cursor.len()), cursor.clone());
        changed.replace_range(at..=at, &letter);
        prop_assert_eq!(Seen::decode(changed.as_bytes()).is_ok(), changed == cursor);
        prop_assert!(Seen::decode(&cursor.as_bytes()[..at]).is_err());
    }

    /// Anybody can compute the checksum.
    #[test]
    fn an_invented_cursor_gets_a_verdict(
        ends in prop::collection::btree_set(prop_oneof![1u64..30, 1..=u64::MAX], 0..12),
        times: [u64; 12],
        (cluster, number, start) in (0u32..3, 0u32..4, prop_oneof![0u64..30, any::<u64>()]),
    ) {
        let mut ledger = Ledger::new(0);
        ledger.write(5, 10, "event");
        ledger.begin_epoch(1, 1, 6);
        let epoch = Epoch { number, before: Mark { end: Seq(start), time_ms: 0 }, link_ms: 0 };
        let marks = ends.into_iter().zip(times).map(|(end, time_ms)| Mark { end: Seq(end), time_ms }).collect();
        let seen = Seen { issuer: Issuer { cluster, epoch, founded_ms: 5 }, marks, ..Seen::default() };
        prop_assert_eq!(&Seen::decode(seen.encode().as_bytes()).unwrap(), &seen);
        if let Verdict::PartsAt(parts_at) = judge(&seen, &ledger).unwrap() {
            prop_assert!(parts_at <= ledger.end().min(seen.position()));
        }
    }
}

/// A ledger that is ahead of the clock gives the first write after a start its last time.
#[test]
fn a_hash_tells_apart_what_wrong_clocks_do_not() {
    let mut ledger = Ledger::new(0);
    ledger.write(5, 3, "kept");
    let mut rolled_back = ledger.clone();
    ledger.write(5, 2, "lost");
    rolled_back.write(5, 4, "new");
    assert_eq!(judge(&ledger.follow(Seen::default(), 5), &rolled_back).unwrap(), Verdict::PartsAt(Seq(0)));
}

#[test]
fn two_restores_that_run_in_step_are_told_apart() {
    let mut backup = Ledger { sealed: usize::MAX, ..Ledger::new(0) };
    backup.write(5, 3, "kept");
    let [one, other] = [1, 2].map(|cluster| {
        let mut restored = backup.clone();
        restored.begin_epoch(cluster, 1, 6);
        restored.write(7, 4, &cluster.to_string());
        restored
    });
    assert_eq!(judge(&one.follow(Seen::default(), 8), &other).unwrap(), Verdict::PartsAt(Seq(3)));
    assert_eq!(judge(&one.follow(Seen::default(), 3), &other).unwrap(), Verdict::Kept);
}

#[test]
fn another_ledger_is_known_at_any_position_and_after_restores() {
    let ledger = |cluster, founded_ms, is_restored| {
        let mut ledger = Ledger::new(cluster);
        ledger.write(founded_ms, 3, "event");
        if is_restored {
            ledger.begin_epoch(cluster + 10, 1, 9);
        }
        ledger
    };
    for (ours, theirs) in [
        (ledger(0, 5, false), ledger(1, 5, false)),
        (ledger(0, 5, true), ledger(1, 6, false)),
        (ledger(0, 5, false), ledger(1, 6, true)),
        (Ledger::new(0), ledger(1, 6, true)),
    ] {
        for end in [0, 3] {
            assert_eq!(judge(&theirs.follow(Seen::default(), end), &ours).unwrap(), Verdict::OtherLedger);
        }
    }
}

#[test]
fn after_a_rollback_the_repeats_are_in_proportion_to_the_loss() {
    const RECORDS: usize = 100_000;
    let mut ledger = Ledger::new(0);
    (1..=RECORDS as u64).for_each(|second| ledger.write(second * 1_000, 1, ""));
    let seen = ledger.follow(Seen::default(), RECORDS);
    assert!(seen.encode().len() <= 200, "{}", seen.encode());
    for lost in [1, 10, 100, 1_000, 10_000] {
        let Verdict::PartsAt(Seq(parts_at)) = judge(&seen, &ledger.rolled_back(RECORDS - lost)).unwrap()
        else {
            panic!("{lost} lost records went unnoticed")
        };
        assert!(RECORDS - parts_at as usize <= 10 * lost, "{parts_at} after {lost} lost records");
    }
}

/// Applications keep their cursors through upgrades.
#[test]
fn a_cursor_is_the_golden_one() {
    let mut ledger = Ledger::new(7);
    ledger.write(1_700_000_000_000, 3, "kept");
    ledger.begin_epoch(8, 1, 1_700_000_000_500);
    ledger.write(1_700_000_001_000, 2, "event");
    let consumer = Seen { stream: Some(short_hash(b"app/")), expired_before: Seq(9), ..Seen::default() };
    let (seen, golden) = (
        ledger.follow(consumer, 6),
        "AQ0IAAAAEIDQlf-8MRgCIAMogNCV_7wxMPTTlf-8MToNA4DQlf-8MQH0AwL0A0UNLKpxTaBaBsxQCaPtypU",
    );
    assert_eq!(seen.encode(), golden);
    assert_eq!(Seen::decode(golden.as_bytes()).unwrap(), seen);
}
