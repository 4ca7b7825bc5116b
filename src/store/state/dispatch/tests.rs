//! The dispatcher against a model: a list of all keys, searched from each watcher's position.

use base::sim::SimIo;
use futures_util::FutureExt;
use proptest::{collection::vec, prelude::*, sample::select};

use super::*;
use crate::state::{
    StateOptions,
    batch::{Batch, BatchView, Draft},
    tests::sealed_on,
};

fn state(hash_seed: u64) -> Arc<State> {
    let options = StateOptions { hash_seed, ..StateOptions::default() };
    Arc::new(State::open(sealed_on(&SimIo::new(1)), options).unwrap())
}

fn apply(state: &State, keys: &[Vec<u8>]) {
    let (mut batch, mut draft) = (Batch::default(), Draft::new());
    for key in keys {
        draft.put(key, b"value").unwrap();
    }
    batch.append(draft);
    state.apply(&BatchView::open(batch.encode(1).unwrap()).unwrap()).unwrap();
}

#[derive(Clone, Debug)]
enum Wanted {
    Range(Vec<u8>, Option<Vec<u8>>),
    Prefix(Vec<u8>),
}

impl Wanted {
    fn has(&self, key: &Vec<u8>) -> bool {
        match self {
            Self::Range(start, end) => start <= key && end.as_ref().is_none_or(|end| key < end),
            Self::Prefix(prefix) => key.starts_with(prefix),
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Apply(Vec<Vec<u8>>),
    /// From so many records before or after the end.
    Watch(Wanted, i64),
    /// A watcher skips, and reads at most so many records.
    Read(usize, u64),
    Cancel(usize),
}

fn any_step() -> impl Strategy<Value = Step> {
    let key = |len_min| vec(select(&[1_u8, 2, 3, 0xfe, 0xff][..]), len_min..4);
    let wanted = prop_oneof![
        (key(0), prop::option::weighted(0.9, key(1))).prop_map(|(start, end)| Wanted::Range(start, end)),
        key(0).prop_map(Wanted::Prefix),
    ];
    prop_oneof![
        3 => vec(key(1), 1..5).prop_map(Step::Apply),
        3 => (wanted, -6_i64..4).prop_map(|(wanted, offset)| Step::Watch(wanted, offset)),
        9 => (any::<usize>(), 0_u64..9).prop_map(|(watcher, count)| Step::Read(watcher, count)),
        1 => any::<usize>().prop_map(Step::Cancel),
    ]
}

struct Watcher {
    wanted: Wanted,
    subscriber: Subscriber,
    subscription: Subscription,
    next: Seq,
    /// Whether it has nothing to read, and no entry has concerned it since.
    waits: bool,
}

proptest! {
    #[test]
    fn watchers_skip_no_match_and_wake_for_nothing_else(seed in any::<u64>(), steps in vec(any_step(), 1..200)) {
        let state = state(seed);
        let (mut log, mut boundaries, mut watchers) = (Vec::new(), vec![Seq(0)], Vec::<Watcher>::new());
        for step in steps {
            let (end, count) = (state.applied(), watchers.len());
            match step {
                Step::Apply(keys) => {
                    apply(&state, &keys);
                    for watcher in &mut watchers {
                        let is_concerned = keys.iter().any(|key| watcher.wanted.has(key));
                        let is_woken = watcher.subscriber.woken().now_or_never().is_some();
                        prop_assert!(is_concerned || !is_woken);
                        prop_assert!(is_woken || !(is_concerned && watcher.waits));
                        watcher.waits &= !is_woken;
                    }
                    log.extend(keys);
                    boundaries.push(state.applied());
                }
                Step::Watch(wanted, offset) => {
                    let subscriber = Subscriber::new(Arc::clone(&state));
                    let subscription = match wanted.clone() {
                        Wanted::Range(start, end) => subscriber.subscribe(start.into(), end.map(Bytes::from)),
                        Wanted::Prefix(prefix) => subscriber.subscribe_to_prefix(&prefix.into()),
                    };
                    let next = Seq(end.0.saturating_add_signed(offset));
                    watchers.push(Watcher { wanted, subscriber, subscription, next, waits: false });
                }
                Step::Read(number, records) if count > 0 => {
                    let Watcher { wanted, subscription, next, waits, .. } = &mut watchers[number % count];
                    let before = *next;
                    let is_due = subscription.skip(next);
                    prop_assert!(*next == before || (*next > before && boundaries.contains(next)));
                    prop_assert!(!(before.0..next.0).any(|seq| wanted.has(&log[seq as usize])));
                    prop_assert_eq!(is_due, *next < end);
                    prop_assert!(!(is_due && *waits), "what was ruled out is read again");
                    *waits = !is_due;
                    if is_due {
                        *next = next.plus(records).min(end);
                    }
                }
                Step::Cancel(number) if count > 0 => drop(watchers.swap_remove(number % count)),
                Step::Read(..) | Step::Cancel(_) => {}
            }
        }
        drop(watchers);
        let keys = std::iter::from_fn(|| -> Option<&[u8]> { panic!("a key is matched without watchers") });
        state.dispatcher.dispatch(state.applied(), keys, || ());
    }
}

/// A lost wake-up hangs here, and so does a match that is skipped while the range is being armed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_that_races_with_apply_reads_every_match() {
    const MATCHES: u64 = 2_000;
    let state = state(1);
    let subscriber = Subscriber::new(Arc::clone(&state));
    let watcher = tokio::spawn(async move {
        let (mut subscription, mut next) = (subscriber.subscribe_to_prefix(&"b".into()), Seq(0));
        for expected in (0..MATCHES).map(|n| Seq(3 * n + 1)) {
            while next <= expected {
                while !subscription.skip(&mut next) {
                    subscriber.woken().await;
                }
                assert!(next <= expected);
                next = next.plus(1);
            }
        }
    });
    for key in b"abc".repeat(MATCHES as usize) {
        apply(&state, &[vec![key]]);
    }
    tokio::time::timeout(std::time::Duration::from_secs(60), watcher).await.unwrap().unwrap();
}
