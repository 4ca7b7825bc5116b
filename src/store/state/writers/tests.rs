//! Numbered writes against a model, on a member that runs on and one that restarts at every segment.

use std::collections::BTreeMap;

use base::sim::SimIo;
use proptest::prelude::*;
use types::{Seq, WriterStatus::*};

use super::*;
use crate::state::{
    State, StateOptions,
    batch::{Batch, BatchView, Condition, Draft},
    boundary::Boundary,
    idempotency::Table,
    outcome::{Answer, Why},
    shares::Owner,
    tests::{Then, sealed_on},
};

const WINDOW_MS: u64 = Settings::BUILT_IN.idempotency_window_ms;

fn key(writer: u64, number: u64, is_kept: bool) -> String {
    format!("scribe-writer/{writer:032x}/{number}{}", if is_kept { "/keep" } else { "" })
}

/// Content 0 has no records, and content 1 a condition that fails.
fn request(key: String, content: u8) -> Draft {
    let mut draft = if content == 0 { Draft::without_records().unwrap() } else { Draft::new() };
    if content > 0 {
        draft.put(b"k", &[content]).unwrap();
    }
    if content == 1 {
        draft.set_condition(Condition::At(u64::MAX));
    }
    draft.set_idempotency_key(key);
    draft
}

/// The request as a member of 0.1.6 encodes it.
fn without_writer(draft: Draft, time_ms: u64) -> BatchView {
    let (mut batch, number) = (Batch::default(), 0x0101_0101_0101_0101_u64.to_le_bytes());
    batch.append(draft);
    let mut entry = batch.encode(time_ms).unwrap().to_vec();
    let at = entry.windows(8).position(|bytes| bytes == number).unwrap();
    entry[at..at + 24].fill(0);
    BatchView::open(entry.into()).unwrap()
}

type Told = (Result<Answer, Why>, bool, Option<WriterStatus>);

fn apply(state: &State, time_ms: u64, drafts: impl IntoIterator<Item = Draft>) -> Vec<Told> {
    let mut batch = Batch::default();
    let ops = Vec::from_iter(drafts.into_iter().map(|draft| (batch.append(draft), 1)));
    let outcome = state.apply(&BatchView::open(batch.encode(time_ms).unwrap()).unwrap()).unwrap();
    let told = outcome.of_requests(ops.iter().copied()).zip(outcome.of_writers(ops.iter().map(|op| op.0)));
    let plain = |answer| match answer {
        Err(Why::PreconditionFailed { newest }) => Ok(Answer::PreconditionFailed { newest }),
        other => other,
    };
    told.map(|((answer, replayed), status)| {
        (plain(answer), replayed, status.filter(|_| plain(answer).is_ok()))
    })
    .collect()
}

fn new_state(settings: Settings) -> State {
    let state = State::open(sealed_on(&SimIo::new(1)), StateOptions::default()).unwrap();
    state.apply_settings(settings);
    state
}

fn restarted(state: &State) -> State {
    Then::Seal.happen(state);
    State::open(state.sealed().clone(), StateOptions::default()).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]
    #[test]
    fn each_number_is_stored_once_and_a_restart_changes_nothing(
        entries in prop::collection::vec((
            prop::sample::select(&[0, 1, WINDOW_MS, WINDOW_MS, 3 * WINDOW_MS, KEPT_MS / 2, KEPT_MS][..]),
            prop::collection::vec((0u64..14, -1i64..4, 0u8..4, prop::bool::weighted(0.7), 0u8..3), 1..9),
            any::<bool>(),
        ), 1..20),
    ) {
        let (runs_on, mut restarts) = (new_state(Settings::BUILT_IN), new_state(Settings::BUILT_IN));
        // By writer: number, content, the row's end, answer and status.
        let mut rows = BTreeMap::<u64, (u64, u8, u64, Answer, WriterStatus)>::new();
        let (mut now, mut next_seq) = (1_000, 0);
        for (pause_ms, requests, seals) in entries {
            now += pause_ms;
            rows.retain(|_, row| row.2 >= now);
            let (mut drafts, mut expected) = (Vec::new(), Vec::new());
            for (writer, step, content, is_kept, owner) in requests {
                let row = rows.get(&writer).copied();
                let number = row.map_or(1, |row| row.0).saturating_add_signed(step).max(1);
                let mut draft = request(key(writer, number, is_kept), content);
                draft.set_owner((owner > 0).then(|| Owner::named(&owner.to_string())));
                drafts.push(draft);
                expected.push(match row {
                    Some(row) if number < row.0 => (Err(Why::StaleNumber), false, None),
                    Some(row) if number == row.0 && content == row.1 => (Ok(row.3), true, Some(row.4)),
                    Some(row) if number == row.0 => (Err(Why::IdempotencyMismatch), false, None),
                    _ => {
                        let status = row.map_or(Unknown, |row| if number == row.0 + 1 { Next } else { Unseen(number - row.0 - 1) });
                        let answer = match content {
                            1 => Answer::PreconditionFailed { newest: u64::checked_sub(next_seq, 1).map(Seq) },
                            _ => Answer::Written { first_seq: Seq(next_seq), count: u64::from(content > 1) },
                        };
                        next_seq += u64::from(content > 1);
                        rows.insert(writer, (number, content, now + if is_kept { KEPT_MS } else { WINDOW_MS }, answer, status));
                        (Ok(answer), false, Some(status))
                    }
                });
            }
            prop_assert_eq!(&apply(&runs_on, now, drafts.clone()), &expected);
            prop_assert_eq!(&apply(&restarts, now, drafts), &expected);
            if seals {
                Then::Seal.happen(&runs_on);
                restarts = restarted(&restarts);
                let [one, other] = [&runs_on, &restarts].map(|state| state.sealed().segments().last().unwrap().summary().digest);
                prop_assert_eq!(one, other);
            }
            prop_assert_eq!((restarts.sizes().writers, restarts.applied()), (rows.len() as u64, Seq(next_seq)));
            prop_assert_eq!(runs_on.digest().unwrap(), restarts.digest().unwrap());
        }
    }
}

/// A member that has restarted looks at its rows in another order than one that has run on.
#[test]
fn rows_that_expire_together_are_sealed_alike_after_a_restart() {
    for (first, second) in [(7, 12), (12, 7)] {
        let digests = [false, true].map(|restarts| {
            let mut state = new_state(Settings::BUILT_IN);
            apply(&state, 1_000, [first, second].map(|writer| request(key(writer, 1, true), 2)));
            apply(&state, 1_001, [request(key(first, 2, true), 2)]);
            if restarts {
                state = restarted(&state);
            } else {
                Then::Seal.happen(&state);
            }
            apply(&state, 1_001, [request(key(first, 3, true), 2), request(key(second, 2, true), 2)]);
            apply(&state, 1_002 + KEPT_MS, [request(key(0, 1, false), 2)]);
            Then::Seal.happen(&state);
            state.sealed().segments().last().unwrap().summary().digest
        });
        assert_eq!(digests[0], digests[1]);
    }
}

#[test]
fn a_retry_is_recognised_across_the_raise_whichever_attempt_is_late() {
    let state = new_state(Settings { feature_level: 14, ..Settings::BUILT_IN });
    let written = |seq| Ok(Answer::Written { first_seq: Seq(seq), count: 1 });
    let (early, late) = (request(key(1, 7, true), 2), request(key(2, 0x0101_0101_0101_0101, true), 2));
    assert_eq!(apply(&state, 1_000, [early.clone()]), [(written(0), false, None)]);
    assert_eq!(state.sizes().writers, 0);
    state.apply_settings(Settings::BUILT_IN);
    let state = restarted(&state);
    let now = 1_000 + WINDOW_MS;
    assert_eq!(
        apply(&state, now, [late.clone(), early]),
        [(written(1), false, Some(Unknown)), (written(0), true, None)]
    );
    apply(&state, now, [request(key(2, u64::MAX, true), 3)]);
    let state = restarted(&state);
    assert_eq!(apply(&state, now, [late.clone()]), [(Err(Why::StaleNumber), false, None)]);
    let outcome = state.apply(&without_writer(late, now + WINDOW_MS)).unwrap();
    assert_eq!(Vec::from_iter(outcome.of_requests([(0, 1)].into_iter())), [(written(1), true)]);
    apply(&state, now + WINDOW_MS + 1, [request(key(3, 1, false), 2)]);
    assert_eq!(state.sizes().idempotency_answers, 0, "the echoes have ended");
}

#[test]
fn keys_and_writers_share_the_quota_and_a_known_writer_is_never_refused() {
    let state = new_state(Settings { idempotency_keys_max: 4, ..Settings::BUILT_IN });
    let is_taken = |key: String, owner: Option<&str>| {
        let mut draft = request(key, 2);
        draft.set_owner(owner.map(Owner::named));
        apply(&state, 1_000, [draft])[0].0 != Err(Why::IdempotencyFull)
    };
    assert!(is_taken(key(1, 1, true), Some("app")) && state.table_use(1_000).ratio() < 1.0);
    assert!(is_taken("plain".into(), Some("app")) && state.table_use(1_000).ratio() >= 1.0);
    assert!(!is_taken(key(2, 1, false), Some("app")) && !is_taken("other".into(), Some("app")));
    assert!(is_taken(key(2, 1, false), None) && is_taken(key(3, 1, false), None));
    assert!(!is_taken(key(4, 1, false), None) && is_taken(key(1, 2, true), Some("app")));
    let idle = state.table_use(1_001 + WINDOW_MS);
    assert!((idle.keys, idle.writers) == (0, 1) && idle.ratio() < 1.0);
}

#[test]
fn a_start_that_lacks_a_block_with_kept_rows_decides_nothing() {
    for has_kept_writers in [false, true] {
        let mut table = Table::default();
        table.note_missing_up_to(1_000, has_kept_writers);
        table.expire(1_001 + WINDOW_MS, &Settings::BUILT_IN);
        assert_eq!(table.is_incomplete(), has_kept_writers);
    }
}

#[test]
fn idle_writers_cost_a_busy_ledger_little_and_a_start_reads_two_hours_at_most() {
    const SEGMENT_MS: u64 = 150_000;
    const EVENTS: u64 = 2 * SEGMENT_MS;
    /// Less than half of what a compressed line of a log takes.
    const EVENT_BYTES: u64 = 4;
    let (state, mut now) = (new_state(Settings::BUILT_IN), 1_000);
    apply(&state, now, (0..10_000).map(|writer| request(key(writer, 1, true), 0)));
    let table = &mut state.writer.lock().idempotency;
    table.end_segment(now, EVENTS, &Settings::BUILT_IN, &mut Vec::new());
    for _ in 0..200 {
        now += SEGMENT_MS;
        table.expire(now, &Settings::BUILT_IN);
        let mut block = Vec::new();
        let since_ms = table.end_segment(now, EVENTS, &Settings::BUILT_IN, &mut block).since_ms.unwrap();
        assert!(block.len() as u64 * 50 <= EVENTS * EVENT_BYTES, "{} bytes", block.len());
        assert!(now - since_ms <= 2 * 3_600_000);
    }
    assert_eq!(table.writers(), 10_000);
}

#[test]
fn a_pool_stores_one_row_for_each_writer_and_none_of_its_bits() {
    let state = new_state(Settings::BUILT_IN);
    let writer = 0x1122_3344_5566_7788_u64;
    (1..=100).for_each(|number| drop(apply(&state, 1_000, [request(key(writer, number, false), 2)])));
    Then::Close.happen(&state);
    let (closed, _) = state.oldest_closed().unwrap();
    assert_eq!(closed.answers.len(), 73);
    assert_eq!(Boundary::decode(&closed.boundary).unwrap().writers.since_ms, None);
    for bits in [&writer.to_be_bytes()[..], &writer.to_le_bytes(), b"11223344"] {
        assert!(!closed.answers.windows(8).any(|bytes| bytes == bits));
    }
}
