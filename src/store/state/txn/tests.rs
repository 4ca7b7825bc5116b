//! Transactions against a model, on replicas that seal and restart at different times.

use std::{cmp::Ordering, collections::BTreeMap};

use base::sim::SimIo;
use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use types::{LogId, LogIndex, Op, Seq};

use super::*;
use crate::{
    segment::Note,
    state::{
        State, StateOptions,
        batch::{Batch, BatchView},
        forwarded::Mark,
        leases::{LEASE_KEYS_MAX, LEASED_KEYS_MAX, LEASES_MAX, LeaseRefusal, Leases},
        outcome::{Answer, Outcome},
        settings::Settings,
        tests::{seal, sealed_on},
    },
};

const TERM: u64 = 3;

struct Replica {
    io: SimIo,
    state: State,
    index: u64,
}

impl Replica {
    fn new() -> Self {
        let io = SimIo::new(1);
        let state = State::open(sealed_on(&io), StateOptions::default()).unwrap();
        state.apply_settings(Settings { feature_level: 5, ..Settings::BUILT_IN });
        let mut replica = Self { io, state, index: 0 };
        replica.end_entry(false);
        replica
    }

    fn end_entry(&mut self, fills_segment: bool) -> bool {
        let log = LogId { term: TERM, index: LogIndex(self.index) };
        self.index += 1;
        self.state.end_entry(log, if fills_segment { 1 << 40 } else { 0 }, || Ok(Vec::new())).unwrap()
    }

    fn seal_and_restart(&mut self) {
        while let Some((closed, end)) = self.state.oldest_closed() {
            seal(&self.state, &closed, end);
        }
        assert_eq!(self.state.unsealed_bytes(), 0);
        let options = StateOptions { hash_seed: self.index, ..Default::default() };
        self.state = State::open(sealed_on(&self.io), options).unwrap();
    }

    /// How many records an unguarded action appends; none if it is refused.
    fn act(&self, action: Action) -> Option<u64> {
        let txn = Txn { position: self.state.applied().0, guards: Vec::new(), action };
        let outcome = self.state.apply(&batch_of(vec![txn.to_draft().unwrap()])).unwrap();
        answers(&outcome, 1).remove(0).map(|written| written.end - written.start)
    }
}

fn batch_of(drafts: Vec<Draft>) -> BatchView {
    let mut batch = Batch::default();
    for draft in drafts {
        batch.append(draft);
    }
    BatchView::open(batch.encode(1_700_000_000_123).unwrap()).unwrap()
}

fn answers(outcome: &Outcome, requests: usize) -> Vec<Option<std::ops::Range<u64>>> {
    let positions = |(answer, _)| match answer {
        Ok(Answer::Written { first_seq, count }) => Some(first_seq.0..first_seq.0 + count),
        _ => None,
    };
    outcome.of_requests((0..requests as u32).map(|op| (op, 1))).map(positions).collect()
}

fn lease(id: i64, nonce: u64) -> KeyLease {
    KeyLease { id, ttl_secs: 60, nonce }
}

fn put(key: impl ToString, lease: i64) -> Write {
    Write::Put { key: key.to_string().into(), value: b"value".into(), lease }
}

fn contains(bounds: &Bounds, key: &Vec<u8>) -> bool {
    bounds.start <= *key && bounds.end.as_ref().is_none_or(|end| key < end)
}

/// Its `position` says how far the proposer is behind, and its ranges list no keys yet.
fn any_txn() -> impl Strategy<Value = Txn> {
    let key = || vec(b'0'..b'8', 1);
    let bounds = || (key(), prop::option::of(key())).prop_map(|(start, end)| Bounds { start, end });
    let any_lease = || (1i64..4, 0u64..2).prop_map(|(id, nonce)| lease(id, nonce));
    let condition =
        prop_oneof![Just(Condition::Absent), Just(Condition::Present), (0u64..20).prop_map(Condition::At)];
    let guard = prop_oneof![
        (key(), condition).prop_map(|(key, condition)| Guard::Key(key, condition)),
        bounds().prop_map(Guard::Quiet),
        any_lease().prop_map(Guard::Granted),
        (TERM - 1..=TERM).prop_map(Guard::Term),
    ];
    let delete = prop_oneof![
        key().prop_map(Write::Delete),
        bounds().prop_map(|bounds| Write::DeleteRange { bounds, live: Vec::new() })
    ];
    let puts = prop::collection::btree_map(0..8, 0i64..4, 0..4);
    let action = prop_oneof![
        6 => (vec(delete, 0..3), puts).prop_map(|(deletes, puts)| {
            Action::Write(deletes.into_iter().chain(puts.into_iter().map(|(key, id)| put(key, id))).collect())
        }),
        3 => any_lease().prop_map(Action::Grant),
        1 => (1i64..4).prop_map(Action::Revoke),
    ];
    (0u64..10, vec(guard, 0..2), action).prop_map(|(position, guards, action)| Txn {
        position,
        guards,
        action,
    })
}

#[derive(Default)]
struct Model {
    records: Vec<(Vec<u8>, Op, Note)>,
    leases: BTreeMap<i64, KeyLease>,
}

impl Model {
    fn end(&self) -> u64 {
        self.records.len() as u64
    }

    fn live(&self, position: u64) -> BTreeMap<Vec<u8>, Note> {
        let newest: BTreeMap<_, _> =
            self.records[..position as usize].iter().map(|(key, op, note)| (key, (op, note))).collect();
        newest
            .into_iter()
            .filter(|(_, (op, _))| **op == Op::Put)
            .map(|(key, (_, note))| (key.clone(), *note))
            .collect()
    }

    fn push(&mut self, key: &[u8], op: Op, lease: i64) {
        self.records.push((key.into(), op, Note { lease, ..Note::plain(Seq(self.end())) }));
    }

    fn delete(&mut self, is_meant: impl Fn(&Vec<u8>, &Note) -> bool) {
        for (key, _) in self.live(self.end()).iter().filter(|(key, note)| is_meant(key, note)) {
            self.push(key, Op::Delete, 0);
        }
    }

    /// Completes a transaction as its proposer would, applies it, and says whether it was accepted.
    fn apply(&mut self, txn: &mut Txn) -> bool {
        let first = self.records.len();
        txn.position = self.end().saturating_sub(txn.position);
        let holds = |guard: &Guard| match guard {
            Guard::Key(key, condition) => {
                condition.holds(self.live(self.end()).get(key).map(|note| note.seq))
            }
            Guard::Quiet(bounds) => {
                !self.records[txn.position as usize..].iter().any(|(key, ..)| contains(bounds, key))
            }
            Guard::Granted(lease) => self.leases.get(&lease.id) == Some(lease),
            other => *other == Guard::Term(TERM),
        };
        let lacks_lease = |write: &Write| matches!(write, Write::Put { lease: id @ 1.., .. } if !self.leases.contains_key(id));
        match &mut txn.action {
            _ if !txn.guards.iter().all(holds) => return false,
            Action::Grant(lease) if !self.leases.contains_key(&lease.id) => {
                self.leases.insert(lease.id, *lease);
            }
            Action::Revoke(id) if self.leases.contains_key(id) => {
                self.leases.remove(id);
                self.delete(|_, note| note.lease == *id);
            }
            Action::Write(writes) if !writes.iter().any(lacks_lease) => {
                for write in writes {
                    match write {
                        Write::Put { key, lease, .. } | Write::Rewrite { key, lease, .. } => {
                            self.push(key, Op::Put, *lease)
                        }
                        Write::Delete(deleted) => self.delete(|key, _| key == deleted),
                        Write::DeleteRange { bounds, live } => {
                            live.extend(
                                self.live(txn.position).into_keys().filter(|key| contains(bounds, key)),
                            );
                            self.delete(|key, _| contains(bounds, key));
                        }
                    }
                }
            }
            _ => return false,
        }
        let count = (self.records.len() - first) as u32;
        for (before, (.., note)) in (0..).zip(&mut self.records[first..]) {
            (note.before, note.after) = (before, count - 1 - before);
        }
        true
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn replicas_follow_the_model_whenever_they_seal_restart_or_get_copies(
        log in vec((vec((any_txn(), prop::option::weighted(0.2, b'0'..b'8')), 1..4), any::<bool>()), 1..30),
    ) {
        let (mut model, mut in_memory, mut restarting) = (Model::default(), Replica::new(), Replica::new());
        for (number, (requests, ends_segment)) in (0..).zip(log) {
            let (mut drafts, mut expected) = (Vec::new(), Vec::new());
            for (mut txn, plain) in requests {
                let first = model.end();
                expected.push(model.apply(&mut txn).then(|| first..model.end()));
                drafts.push(txn.to_draft().unwrap());
                if let Some(key) = plain {
                    expected.push(Some(model.end()..model.end() + 1));
                    model.push(&[key], Op::Put, 0);
                    drafts.push(Draft::new());
                    drafts.last_mut().unwrap().put(&[key], b"plain").unwrap();
                }
            }
            let (batch, mark) = (batch_of(drafts), Mark { member: 2, life: 1, number, settled: number });
            for replica in [&mut in_memory, &mut restarting] {
                let outcome = replica.state.apply_forwarded(&mark, &batch).unwrap();
                prop_assert_eq!(&answers(&outcome, expected.len()), &expected);
                replica.end_entry(ends_segment);
            }
            if ends_segment {
                let block = |replica: &Replica| replica.state.view.load().closed[0].leases.clone();
                prop_assert_eq!(block(&restarting), block(&in_memory));
                restarting.seal_and_restart();
            }
            let state = &restarting.state;
            prop_assert_eq!(&answers(&state.apply_forwarded(&mark, &batch).unwrap(), expected.len()), &expected);
            prop_assert!(state.with_leases(Leases::all).iter().eq(model.leases.values()));
            for id in 1..4 {
                let keys = model.live(model.end()).into_iter().filter(|(_, note)| note.lease == id);
                prop_assert_eq!(state.leased_keys(id), keys.map(|(key, _)| Bytes::from(key)).collect::<Vec<_>>());
            }
        }
        prop_assert_eq!(restarting.state.digest().unwrap(), in_memory.state.digest().unwrap());
        for (key, op, note) in model.records {
            let record = restarting.state.record(note.seq).unwrap().unwrap();
            prop_assert_eq!((record.key.to_vec(), record.op, restarting.state.note(note.seq).unwrap()), (key, op, note));
        }
    }

    #[test]
    fn transactions_read_back_and_damaged_ones_stop_no_member(txn in any_txn(), at: prop::sample::Index, bit in 0u8..8) {
        let mut value = txn.to_draft().unwrap().operations().next().unwrap().2.to_vec();
        prop_assert_eq!(Txn::decode(&value), Some(txn));
        let (at, mut draft) = (at.index(value.len()), Draft::new());
        value[at] ^= 1 << bit;
        draft.put_reserved(TXN_KEY, &value).unwrap();
        draft.put_reserved(TXN_KEY, &value[..at]).unwrap();
        let state = Replica::new().state;
        state.apply(&batch_of(vec![draft])).unwrap();
        prop_assert_eq!(state.newest(TXN_KEY).unwrap(), None);
    }
}

#[test]
fn a_revoke_fails_if_its_lease_has_a_key_that_the_proposer_has_not_seen() {
    let replica = Replica::new();
    replica.act(Action::Grant(lease(1, 0)));
    replica.act(Action::Write(vec![put("a", 1)]));
    let revoke = |position| {
        Txn { position, guards: vec![Guard::NoNewKeys(1)], action: Action::Revoke(1) }.to_draft().unwrap()
    };
    assert_eq!(
        answers(&replica.state.apply(&batch_of(vec![revoke(0), revoke(1)])).unwrap(), 2),
        [None, Some(1..2)]
    );
}

#[test]
fn apply_holds_the_limits_of_leases_and_deletes() {
    let replica = Replica::new();
    (1..=LEASES_MAX as i64).for_each(|id| replica.state.writer.lock().leases.grant(lease(id, 0)));
    assert_eq!(
        replica.state.with_leases(|leases| leases.admit_grant(-1, None)),
        Err(LeaseRefusal::TooManyLeases)
    );
    assert_eq!(replica.act(Action::Grant(lease(-1, 0))), None);
    replica.act(Action::Write((0..LEASE_KEYS_MAX).map(|key| put(key, 1)).collect())).unwrap();
    assert_eq!(replica.act(Action::Write(vec![put("free", 0), put("one more", 1)])), None);
    assert_eq!(replica.act(Action::Write(vec![put(TXN_DELETES_MAX, 0), put(7, 1)])), Some(2));
    let live = (0..=TXN_DELETES_MAX).map(|key| key.to_string().into()).collect();
    let bounds = Bounds { start: Vec::new(), end: None };
    assert_eq!(replica.act(Action::Write(vec![Write::DeleteRange { bounds, live }])), None);
}

#[test]
fn an_owner_gets_half_of_the_leases_also_after_a_restart() {
    let mut replica = Replica::new();
    let grant = |id, name| Action::GrantTo(Box::new(lease(id, 0)), Owner::named(name));
    for id in 1..LEASES_MAX as i64 / 2 {
        replica.state.writer.lock().leases.grant_to(lease(id, 0), Owner::named("greedy"));
    }
    // The first segment has the whole table, the second one a change.
    replica.end_entry(true);
    assert_eq!(replica.act(grant(-1, "greedy")), Some(0));
    replica.end_entry(true);
    let digest = replica.state.digest().unwrap();
    replica.seal_and_restart();
    assert_eq!(replica.state.digest().unwrap(), digest);
    assert_eq!(replica.act(grant(-2, "greedy")), None);
    assert_eq!(replica.act(grant(-2, "other")), Some(0));
    replica.act(Action::Revoke(1));
    assert_eq!(replica.act(grant(-3, "greedy")), Some(0));
}

#[test]
fn an_owner_gets_half_of_the_leased_keys() {
    let mut leases = Leases::default();
    for (id, name) in (1..).zip(["greedy", "greedy", "greedy", "other"]) {
        leases.grant_to(lease(id, 0), Owner::named(name));
    }
    (0..LEASED_KEYS_MAX as i64 / 2).for_each(|n| leases.attach(n.to_string().as_bytes(), Seq(0), 1 + n % 3));
    assert_eq!(leases.admit_writes(&[put("new", 1)]), Err(LeaseRefusal::OverShare));
    assert_eq!(leases.admit_writes(&[put(0, 1), put("new", 4)]), Ok(()));
    leases.attach(b"0", Seq(1), 0);
    assert_eq!(leases.admit_writes(&[put("new", 1)]), Ok(()));
}

#[test]
fn a_recheck_passes_only_writes_that_keep_the_result() {
    let [equal, less] = [Ordering::is_eq, Ordering::is_lt].map(Orders::of);
    // After the first put: p puts again, l with a lease, d deletes, e ends the segment, s seals.
    for (later, rule, holds) in [
        ("pp", Rule::Value(equal, b"value".into()), true),
        ("p", Rule::Value(less, b"value".into()), false),
        ("d", Rule::Value(equal, b"value".into()), false),
        ("pe", Rule::Value(equal, b"value".into()), false),
        ("pes", Rule::Value(equal, b"value".into()), false),
        ("es", Rule::Value(equal, b"value".into()), true),
        ("lp", Rule::Lease(equal, 0), true),
        ("pl", Rule::Lease(equal, 0), false),
        ("p", Rule::TxnEnd(less, 3), true),
        ("pp", Rule::TxnEnd(less, 3), false),
        ("pp", Rule::Updates(2), true),
        ("espp", Rule::Updates(2), true),
        ("ppp", Rule::Updates(2), false),
        ("dp", Rule::Updates(9), false),
        ("dpep", Rule::Updates(9), false),
    ] {
        let mut replica = Replica::new();
        replica.act(Action::Grant(lease(1, 0)));
        for step in "p".chars().chain(later.chars()) {
            match step {
                'e' => assert!(replica.end_entry(true)),
                's' => replica.seal_and_restart(),
                'd' => assert_eq!(replica.act(Action::Write(vec![Write::Delete(b"k".into())])), Some(1)),
                _ => assert_eq!(replica.act(Action::Write(vec![put("k", (step == 'l').into())])), Some(1)),
            }
        }
        for end in [Some(b"k\0".to_vec()), None] {
            let recheck = Recheck { bounds: Bounds { start: b"k".into(), end }, rule: rule.clone() };
            let txn = Txn {
                position: 1,
                guards: vec![Guard::Recheck(Box::new(recheck))],
                action: Action::Write(Vec::new()),
            };
            let outcome = replica.state.apply(&batch_of(vec![txn.to_draft().unwrap()])).unwrap();
            assert_eq!(answers(&outcome, 1)[0].is_some(), holds, "{later}: {txn:?}");
        }
    }
}

/// Writers wait once memtables take four segments' bytes, and nothing would end the open segment then.
#[test]
fn transactions_end_a_segment_before_its_memory_holds_writers_up() {
    let mut replica = Replica::new();
    replica.state.apply_settings(Settings { segment_bytes: 1 << 14, ..Settings::BUILT_IN });
    while !replica.end_entry(false) {
        replica.act(Action::Write(vec![put("a", 0), Write::Delete(vec![b'x'; 500])]));
        assert!(replica.state.unsealed_bytes() < 4 << 14);
    }
}

/// These bytes lie in logs and segments for ever.
#[test]
fn transactions_notes_and_leases_are_those_of_the_golden_files() {
    let check = |name: &str, bytes: &[u8]| {
        let golden = format!("{}/../../tests/golden/{name}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("GOLDEN_WRITE").is_some() {
            std::fs::write(&golden, bytes).unwrap();
        }
        assert!(std::fs::read(&golden).unwrap() == bytes, "{name}: the format has changed");
    };
    let bounds = Bounds { start: b"x".into(), end: Some(b"y".into()) };
    let guards = vec![
        Guard::Key(b"z".into(), Condition::Absent),
        Guard::Quiet(bounds.clone()),
        Guard::NoNewKeys(9),
        Guard::Granted(lease(-7, 5)),
        Guard::Term(TERM),
    ];
    let writes = vec![
        put("a", -7),
        put("b", 0),
        Write::Delete(b"c".into()),
        Write::DeleteRange { bounds, live: vec![b"x1".into()] },
    ];
    let txns = [
        Txn { position: 0, guards: Vec::new(), action: Action::Grant(lease(-7, 5)) },
        Txn { position: 0, guards, action: Action::Write(writes) },
        Txn { position: 3, guards: Vec::new(), action: Action::Revoke(9) },
    ];
    let batch = batch_of(txns.iter().map(|txn| txn.to_draft().unwrap()).collect());
    check("txns-v1.bin", &batch.ops().flat_map(|op| [op.key, op.value].concat()).collect::<Vec<_>>());
    let mut replica = Replica::new();
    let outcome =
        replica.state.apply_forwarded(&Mark { member: 2, life: 1, number: 0, settled: 0 }, &batch).unwrap();
    assert_eq!(answers(&outcome, 3), [Some(0..0), Some(0..3), None]);
    replica.end_entry(true);
    replica.seal_and_restart();
    let segment = &replica.state.sealed().segments()[0].open().unwrap();
    let mut bytes = vec![0; segment.summary().file_bytes as usize];
    let file = replica.state.sealed().io().open(segment.path(), base::env::OpenMode::Read).unwrap();
    file.read_at(&mut bytes, 0).unwrap();
    check("segment-txns-v1.seg", &bytes);
}
