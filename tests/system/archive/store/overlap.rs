//! The uploads of waiting segments overlap. Whichever requests are lost, the archive is a shorter ledger that verifies.

use std::{future::ready, slice, sync::Arc};

use scribe_ledger::{
    archive::{Epoch, Manifest, Store, Tip, layout, manifest::Source, probe::probe},
    error::Result,
    segment::Packing,
    sim::{SimIo, SimRng, runtime},
};
use tokio::time::Instant;

use super::{
    carrying::{Distant, ROUND_TRIP},
    ledger::{LEDGER, Ledger, ledger},
    objects::{restore, stage},
    simulated_directory,
    verifying::verify,
};

async fn empty_store() -> Arc<dyn Store> {
    let store = simulated_directory(&SimIo::new(1));
    probe(&*store, LEDGER, &SimRng::new(5)).await.unwrap();
    store
}

/// Archives as a leader does, until the store has given so many answers. Gives how many objects were uploaded ahead.
async fn add_all(store: &Arc<dyn Store>, ledger: &Ledger, answers: u64, is_ours: bool) -> Result<u32> {
    let manifest = Manifest::new(Arc::new(Distant::new(store.clone(), answers)), LEDGER, Epoch::FIRST);
    let (mut tip, mut ahead, mut count) = (Tip::default(), None, 0);
    for (at, segment) in ledger.segments.iter().enumerate() {
        let pack = |segment| stage(ledger, segment, Packing::Lz4, Epoch::FIRST);
        let source = ahead.map_or(Source::Pack(|| pack(segment)), Source::Ahead);
        let (notes, next) =
            (slice::from_ref(&ledger.checkpoints[at]), || pack(ledger.segments.get(at + 1)?).ok());
        ahead =
            manifest.add_before(&mut tip, segment.summary(), notes, source, next, ready(is_ours)).await?.1;
        count += u32::from(ahead.is_some());
    }
    Ok(count)
}

#[test]
fn a_waiting_segment_takes_three_round_trips_while_the_archive_is_ours() {
    runtime(1).block_on(async {
        let (ours, store, began) = (ledger(&[3; 20]), empty_store().await, Instant::now());
        assert_eq!(add_all(&store, &ours, u64::MAX, true).await, Ok(19));
        assert!(began.elapsed() < 65 * ROUND_TRIP, "{:?}", began.elapsed());
        assert_eq!(restore(&store, &ours).await, Ok(20));
        assert_eq!(add_all(&empty_store().await, &ours, u64::MAX, false).await, Ok(0));
    });
}

#[test]
fn a_crash_at_any_request_leaves_at_most_one_object_without_an_entry() {
    let ours = ledger(&[3; 4]);
    for answers in 0.. {
        let runtime = runtime(answers);
        let store = runtime.block_on(empty_store());
        let added = runtime.block_on(add_all(&store, &ours, answers, true));
        let entries = runtime.block_on(restore(&store, &ours)).unwrap();
        let objects = runtime.block_on(store.list(&layout::segments(Epoch::FIRST), None)).unwrap().names;
        assert!(objects.len() as u64 <= entries + 1, "after {answers} requests: {objects:?}");
        assert!(entries == 0 || verify(store.clone()).unwrap().records.0 == 3 * entries);
        runtime.block_on(add_all(&store, &ours, u64::MAX, true)).unwrap();
        assert_eq!(runtime.block_on(restore(&store, &ours)), Ok(4));
        if added.is_ok() {
            return assert!(answers > 20);
        }
    }
}
