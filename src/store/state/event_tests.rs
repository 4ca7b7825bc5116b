//! Reads of events' keys against a list of all records, while those are unsealed, sealed and indexed, across an upgrade to
//! segment version 2, and after starts with a catalog in any state.

use std::{collections::BTreeMap, path::Path};

use base::{
    env::{Io, OpenMode, read_small},
    sim::{SimIo, SimRng},
};
use bytes::Bytes;
use proof::stream_name::StreamName;
use types::{Op, Seq};

use super::{
    State, StateOptions,
    batch::{Batch, BatchView, Condition, Draft, EventDraft},
    record::{Record, Scan},
    settings::{LEVEL_SPACERS, Settings},
    tests::{Then, sealed_on},
};
use crate::index::KeyRange;

const CATALOG: &str = "/data/segments/catalog";

/// At this level plain puts still become events, as they have in stored ledgers.
const UPGRADED: Settings = Settings { feature_level: LEVEL_SPACERS - 1, ..Settings::BUILT_IN };

struct Ledger {
    io: SimIo,
    state: State,
    rng: SimRng,
    streams: u64,
    records: Vec<Record>,
}

impl Ledger {
    fn new(seed: u64, streams: u64, feature_level: u32) -> Self {
        let io = SimIo::new(seed);
        let state = State::open(sealed_on(&io), StateOptions::default()).unwrap();
        state.apply_settings(Settings { feature_level, ..Settings::BUILT_IN });
        Self { io, state, rng: SimRng::new(seed), streams, records: Vec::new() }
    }

    fn restart(&mut self) {
        self.state = State::open(sealed_on(&self.io), StateOptions::default()).unwrap();
    }

    /// Names that are prefixes of each other, and sort before and after a slash.
    fn stream(&self) -> StreamName {
        let n = self.rng.below(self.streams);
        format!("s{}{}", ["", "-", "0"][n as usize % 3], "x".repeat(n as usize / 3)).parse().unwrap()
    }

    /// A key that an event has, may get, or only comes close to.
    fn key(&self) -> Bytes {
        let end = self.records.len() as u64;
        match self.rng.below(6) {
            0 | 1 if end > 0 => self.records[self.rng.below(end) as usize].key.clone(),
            2 => format!("{}/other", self.stream()).into(),
            _ => self.stream().key(Seq((end + self.rng.below(8)).saturating_sub(2))).into(),
        }
    }

    fn live(&self, position: Seq) -> BTreeMap<&[u8], &Record> {
        let mut live: BTreeMap<_, _> =
            self.records[..position.0 as usize].iter().map(|r| (&r.key[..], r)).collect();
        live.retain(|_, record| record.op == Op::Put);
        live
    }

    fn write(&mut self) {
        let (mut batch, time) = (Batch::default(), self.state.last_time_ms() + self.rng.below(3));
        for _ in 0..1 + self.rng.below(4) {
            let (key, stream, rng) = (self.key(), self.stream(), self.rng.fork());
            let is_live =
                self.records.iter().rfind(|record| record.key == key).is_some_and(|r| r.op == Op::Put);
            let mut push = |op, key: Option<&Bytes>, value: &[u8]| {
                let seq = Seq(self.records.len() as u64);
                let (key, value) =
                    (key.cloned().unwrap_or(stream.key(seq).into()), Bytes::copy_from_slice(value));
                self.records.push(Record { seq, op, timestamp_ms: time, key, value });
            };
            let mut draft = Draft::new();
            match rng.below(8) {
                0 => {
                    draft.delete(&key).unwrap();
                    push(Op::Delete, Some(&key), b"");
                }
                1 | 2 => {
                    draft.put(&key, b"put").unwrap();
                    push(Op::Put, Some(&key), b"put");
                }
                3 => {
                    draft.put(&key, b"created").unwrap();
                    draft.set_condition(Condition::Absent);
                    (!is_live).then(|| push(Op::Put, Some(&key), b"created"));
                }
                _ => {
                    let mut events = EventDraft::new(&stream);
                    for _ in 0..if rng.one_in(12) { 30 } else { 1 } + rng.below(5) {
                        let value = vec![
                            b'e';
                            if rng.one_in(20) { 16_384 + rng.below(2) } else { rng.below(9) }
                                as usize
                        ];
                        events.push(&value).unwrap();
                        push(Op::Put, None, &value);
                    }
                    draft = events.finish();
                }
            }
            batch.append(draft);
        }
        self.state.apply(&BatchView::open(batch.encode(time).unwrap()).unwrap()).unwrap();
    }

    fn check(&self) {
        let (state, end) = (&self.state, self.records.len() as u64);
        assert_eq!(state.applied(), Seq(end));
        for _ in 0..6 {
            let (key, position) =
                (self.key(), Seq(if self.rng.one_in(2) { end } else { self.rng.below(end + 1) }));
            let versions: Vec<_> =
                self.records.iter().rev().filter(|record| record.key == key).cloned().collect();
            assert_eq!(state.newest(&key).unwrap().as_ref(), versions.first());
            assert_eq!(
                state.as_of(&key, position).unwrap().as_ref(),
                versions.iter().find(|r| r.seq <= position)
            );
            assert_eq!(state.history(&key, None, 99, usize::MAX).unwrap(), versions);
            let later = versions.iter().rev().map(|record| record.seq).filter(|seq| *seq >= position);
            assert_eq!(state.positions_from(&key, position, 99).unwrap(), later.collect::<Vec<_>>());

            let bound = |key: Bytes| {
                key.slice(..if self.rng.one_in(2) { key.len() } else { self.rng.below(6) as usize })
            };
            let (start, before) = (bound(key), self.rng.one_in(2).then(|| bound(self.key())));
            let range = before.iter().fold(KeyRange::all().from(&start), |range, end| range.before(end));
            let live = self.live(position);
            assert_eq!(state.count_live(None, position).unwrap(), (live.len() as u64, None));
            let within =
                live.into_values().filter(|record| record.key >= start && range.ends_after(&record.key));
            let within: Vec<Record> = within.cloned().collect();
            assert_eq!(state.sum_clients_keys(&range, position).unwrap(), (within.len() as u64, None));
            let scan = Scan {
                start: Some(start),
                end: before,
                position: Some(position),
                limit: 40,
                bytes_max: usize::MAX,
                ..Scan::default()
            };
            assert_eq!(state.scan(&scan).unwrap().records, within[..within.len().min(40)]);
        }
        self.check_streams();
    }

    fn check_streams(&self) {
        let sealed = self.state.sealed();
        let is_event = |stream: &StreamName, record: &Record| {
            record.op == Op::Put && stream.has_event(&record.key, record.seq)
        };
        let mut streams = BTreeMap::new();
        for record in &self.records {
            let is_listed = sealed.segment_of(record.seq).is_some_and(|segment| segment.flags().has_streams);
            if let Some(stream) =
                StreamName::of_key(&record.key).filter(|stream| is_listed && is_event(stream, record))
            {
                let mark = (record.seq, record.timestamp_ms);
                streams.entry(stream).or_insert([mark; 2])[1] = mark;
            }
        }
        let (stream, from) = (self.stream(), self.rng.below(self.records.len() as u64 + 1));
        let after = streams.clone().into_iter().filter(|(name, _)| *name > stream).take(3);
        assert_eq!(sealed.streams(Some(&stream), 3).unwrap(), after.collect::<Vec<_>>());
        assert_eq!(sealed.streams(None, 99).unwrap(), streams.into_iter().collect::<Vec<_>>());
        let next = sealed.skip_to_stream(&stream, Seq(from)).unwrap();
        assert!(!self.records[from as usize..next.0 as usize].iter().any(|record| is_event(&stream, record)));
    }
}

#[test]
fn every_read_agrees_with_the_list_of_records() {
    for seed in base::sim::seed_range(200) {
        let mut ledger = Ledger::new(seed, [1, 4, 30][seed as usize % 3], 6);
        let upgrade = ledger.rng.below(10);
        for step in 0..30 {
            if step == upgrade {
                ledger.state.apply_settings(UPGRADED);
            }
            ledger.write();
            [Then::GoOn, Then::GoOn, Then::Close, Then::Seal, Then::Index][ledger.rng.below(5) as usize]
                .happen(&ledger.state);
            ledger.check();
        }
        Then::Seal.happen(&ledger.state);
        assert!(
            ledger.state.sealed().segments().iter().any(|segment| segment.flags().has_streams),
            "seed {seed}"
        );
        ledger.restart();
        ledger.check();
    }
}

#[test]
fn a_segment_that_began_before_the_upgrade_is_of_version_1() {
    let mut ledger = Ledger::new(1, 1, 6);
    (0..9).for_each(|_| ledger.write());
    ledger.state.apply_settings(UPGRADED);
    for _ in 0..2 {
        (0..9).for_each(|_| ledger.write());
        Then::Seal.happen(&ledger.state);
    }
    let segments = ledger.state.sealed().segments();
    assert!(segments.iter().map(|segment| segment.flags().has_streams).eq([false, true]));
}

#[test]
fn a_count_of_several_pages_counts_every_key_once() {
    let mut ledger = Ledger::new(2, 4, 7);
    for then in [Then::Index, Then::Seal, Then::GoOn] {
        (0..20).for_each(|_| ledger.write());
        let (mut events, mut batch) = (EventDraft::new(&"s".parse().unwrap()), Batch::default());
        (0..40_000).for_each(|_| events.push(b"").unwrap());
        if then == Then::GoOn {
            batch.append(events.finish());
            ledger.state.apply(&BatchView::open(batch.encode(0).unwrap()).unwrap()).unwrap();
        }
        then.happen(&ledger.state);
    }
    let position = ledger.state.applied();
    let (first, after) = ledger.state.count_live(None, position).unwrap();
    let (second, end) = ledger.state.count_live(after.as_deref(), position).unwrap();
    let mut keys: Vec<Vec<u8>> = ledger.live(Seq(position.0 - 40_000)).into_keys().map(Vec::from).collect();
    keys.extend((position.0 - 40_000..position.0).map(|seq| format!("s/{seq:016x}").into_bytes()));
    keys.sort();
    keys.dedup();
    assert!(after.is_some() && end.is_none());
    assert_eq!(first + second, keys.len() as u64);
}

#[test]
fn a_start_opens_only_the_newest_segments_whatever_became_of_the_catalog() {
    let (mut ledger, path) = (Ledger::new(3, 4, 7), Path::new(CATALOG));
    let mut early = Vec::new();
    for segment in 0..300 {
        ledger.write();
        Then::Seal.happen(&ledger.state);
        if segment == 20 {
            early = read_small(&ledger.io, path, u64::MAX).unwrap();
        }
    }
    let whole = read_small(&ledger.io, path, u64::MAX).unwrap();
    let mut other = Ledger::new(4, 4, 7);
    for _ in 0..310 {
        other.write();
        Then::Seal.happen(&other.state);
    }
    let foreign = read_small(&other.io, path, u64::MAX).unwrap();
    for catalog in [Some(&whole[..]), None, Some(&whole[..whole.len() / 9]), Some(&early), Some(&foreign)] {
        ledger.io.remove(path).unwrap();
        if let Some(catalog) = catalog {
            ledger.io.open(path, OpenMode::Buffered).unwrap().write_at(catalog, 0).unwrap();
        }
        ledger.restart();
        let segments = ledger.state.sealed().segments();
        assert_eq!(segments.iter().filter(|segment| segment.opened().is_some()).count(), 256);
        assert_eq!(read_small(&ledger.io, path, u64::MAX).unwrap(), whole);
        while ledger.state.sealed().feed_index_with(1, 1).unwrap() {}
        ledger.check();
    }

    // Damage in an old footer shows at first use, and names its segment for a repair.
    let oldest = ledger
        .io
        .open(Path::new("/data/segments/segment-00000000000000000000.seg"), OpenMode::Buffered)
        .unwrap();
    oldest.write_at(b"damage", oldest.len().unwrap() - 130).unwrap();
    ledger.restart();
    assert_eq!(ledger.state.record(Seq(0)).unwrap_err().damaged_segment().map(|id| id.0), Some(0));
}
