//! Only what was sent as an event is one, and every request is told its true positions.

use base::sim::{SimIo, SimRng, seed_range};
use proof::stream_name::{is_event, key_of};
use types::{Op, Seq};

use super::SPACER_KEY;
use crate::state::{
    State, StateOptions,
    batch::{Batch, BatchView, Condition, Draft, EventDraft},
    outcome::Answer,
    settings::{LEVEL_SPACERS, Settings},
    tests::{Then, sealed_on},
    txn::{Action, Txn, Write},
};

const EVENT: &[u8] = b"an event";

fn state_at(io: &SimIo, feature_level: u32) -> State {
    let state = State::open(sealed_on(io), StateOptions::default()).unwrap();
    state.apply_settings(Settings { feature_level, ..Settings::BUILT_IN });
    state
}

fn apply(state: &State, drafts: &[Draft]) -> Vec<Answer> {
    let mut batch = Batch::default();
    let ops = Vec::from_iter(drafts.iter().map(|draft| (batch.append(draft.clone()), draft.len() as u32)));
    let outcome = state.apply(&BatchView::open(batch.encode(1).unwrap()).unwrap()).unwrap();
    let refused = Answer::PreconditionFailed { newest: None };
    outcome.of_requests(ops.into_iter()).map(|(answer, _)| answer.unwrap_or(refused)).collect()
}

fn puts(prefix: &str, positions: impl IntoIterator<Item = u64>) -> Draft {
    let mut draft = Draft::new();
    positions.into_iter().for_each(|seq| draft.put(&key_of(prefix.as_bytes(), Seq(seq)), b"v").unwrap());
    draft
}

/// A request, and the values of the records that it has to come to.
#[derive(Clone)]
struct Request {
    draft: Draft,
    values: Vec<Vec<u8>>,
}

/// Its keys name positions near `near`, in a stream that has events and in one that has none.
fn draw(rng: &SimRng, state: &State, near: u64) -> Request {
    let key = |at: u64| key_of([b"s/", b"t/"][rng.below(2) as usize], Seq(near + at + rng.below(3)));
    let mut values = Vec::from_iter((0..=rng.below(4)).map(|_| rng.below(1 << 40).to_string().into_bytes()));
    let mut draft = Draft::new();
    match rng.below(6) {
        0 => {
            let mut events = EventDraft::new(&"s".parse().unwrap());
            values.fill(EVENT.to_vec());
            values.iter().for_each(|value| events.push(value).unwrap());
            draft = events.finish();
        }
        1 => {
            let put =
                |(at, value): (u64, &Vec<u8>)| Write::Put { key: key(at), value: value.clone(), lease: 0 };
            let action = Action::Write((0..).zip(&values).map(put).collect());
            draft = Txn { position: state.applied().0, guards: Vec::new(), action }.to_draft().unwrap();
        }
        2 => {
            values.truncate(1);
            draft.put(&key(0), &values[0]).unwrap();
            draft.set_condition(if rng.one_in(3) { Condition::Present } else { Condition::Absent });
        }
        3 => {
            values = vec![Vec::new()];
            draft.delete(&key(0)).unwrap();
        }
        _ => (0..).zip(&values).for_each(|(at, value)| draft.put(&key(at), value).unwrap()),
    }
    if rng.one_in(3) {
        draft.set_idempotency_key(rng.below(u64::MAX).to_string());
    }
    Request { draft, values }
}

/// Plays a history, and returns how many plain puts became events, and how many spacers there are.
fn play(seed: u64, feature_level: u32) -> (usize, usize) {
    let (rng, io) = (SimRng::new(seed), SimIo::new(seed));
    let (mut state, replica) = (state_at(&io, feature_level), state_at(&SimIo::new(0), feature_level));
    let mut answered = std::collections::BTreeSet::new();
    for _ in 0..12 {
        let (mut requests, mut near) = (Vec::<Request>::new(), state.applied().0);
        for _ in 0..=rng.below(4) {
            let request = draw(&rng, &state, near);
            near += request.values.len() as u64;
            // The copy of a request with an idempotency key appends nothing, and is given the first answer.
            let copies = if request.draft.lacks_content_hash() { 1 + rng.below(2) } else { 1 };
            requests.extend((0..copies).map(|_| request.clone()));
        }
        let drafts = Vec::from_iter(requests.iter().map(|request| request.draft.clone()));
        let answers = apply(&state, &drafts);
        assert_eq!(apply(&replica, &drafts), answers, "seed {seed}");
        for (request, answer) in requests.iter().zip(answers) {
            let Answer::Written { first_seq, count } = answer else { continue };
            let seqs = first_seq.0..first_seq.0 + count;
            let stored = seqs.clone().map(|seq| state.record(Seq(seq)).unwrap().unwrap().value);
            assert_eq!(Vec::from_iter(stored), request.values, "seed {seed}");
            answered.extend(seqs);
        }
        let then = [Then::GoOn, Then::GoOn, Then::Close, Then::Seal][rng.below(4) as usize];
        then.happen(&state);
        if then == Then::Seal && rng.one_in(2) {
            state = State::open(sealed_on(&io), StateOptions::default()).unwrap();
        }
    }
    let (mut false_events, mut spacers) = (0, 0);
    for seq in 0..state.applied().0 {
        let record = state.record(Seq(seq)).unwrap().unwrap();
        assert_eq!(replica.record(Seq(seq)).unwrap().as_ref(), Some(&record), "seed {seed}");
        let is_spacer = (record.op, &record.key[..]) == (Op::Delete, SPACER_KEY);
        assert_eq!(is_spacer, !answered.contains(&seq), "seed {seed}: {record:?}");
        let counts_as_event = is_event(record.op, &record.key, record.seq);
        assert!(counts_as_event || record.value != EVENT, "seed {seed}: {record:?}");
        false_events += usize::from(counts_as_event && record.value != EVENT);
        spacers += usize::from(is_spacer);
    }
    (false_events, spacers)
}

#[test]
fn no_write_of_the_key_value_api_is_an_event() {
    let mut all_spacers = 0;
    for seed in seed_range(400) {
        let (false_events, spacers) = play(seed, LEVEL_SPACERS);
        assert_eq!(false_events, 0, "seed {seed}");
        all_spacers += spacers;
    }
    assert!(all_spacers > 0);
}

/// Older members apply the same entries, and an older log is replayed.
#[test]
fn below_their_level_there_are_no_spacers_and_puts_become_events() {
    let played = Vec::from_iter((0..5).map(|seed| play(seed, LEVEL_SPACERS - 1)));
    assert!(played.iter().all(|(false_events, spacers)| *false_events > 0 && *spacers == 0), "{played:?}");
}

#[test]
fn a_request_is_moved_no_further_than_it_has_to_be() {
    for (prefix, named, first_seq) in [
        ("b/", vec![0, 1, 2], 1),
        ("b/", vec![1, 2, 3], 0),
        ("b/", vec![0, 2, 4], 3),
        ("b/", vec![0, 3, 9], 1),
        ("b/", vec![2, 2, 2], 3),
        ("no stream/", vec![0, 1, 2], 0),
        ("a/b/", vec![0, 1, 2], 0),
    ] {
        let answers = apply(&state_at(&SimIo::new(1), LEVEL_SPACERS), &[puts(prefix, named.clone())]);
        assert_eq!(answers, [Answer::Written { first_seq: Seq(first_seq), count: 3 }], "{prefix} {named:?}");
    }
}
