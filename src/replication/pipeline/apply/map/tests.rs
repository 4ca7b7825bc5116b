use std::path::Path;

use base::sim::SimIo;
use proof::{Hash, key_map::HEAD_KEY};
use store::{
    index::IndexOptions,
    sealed::{Sealed, SealedOptions},
    state::{
        StateOptions,
        batch::{Batch, BatchView, Draft},
    },
};

use super::*;

/// A stage over records in memory. The test stands in for its two tasks.
struct Rig {
    state: Arc<State>,
    mapping: Arc<Mapping>,
    stage: MapKeys,
    proposed: watch::Receiver<Option<Proposal>>,
}

impl Rig {
    fn new(is_leader: bool) -> Self {
        let index = IndexOptions { cache_bytes: 0, hash_seed: 1 };
        let options =
            SealedOptions { block_cache_bytes: 0, hot_cache_bytes: 0, index, cold: Default::default() };
        let sealed = Sealed::open(Arc::new(SimIo::new(1)), Path::new("/data"), options).unwrap();
        let state = Arc::new(State::open(Arc::new(sealed), StateOptions::default()).unwrap());
        let (mapping, (proposals, proposed)) = (Arc::<Mapping>::default(), watch::channel(None));
        mapping.add_heads(Vec::new());
        let stage = MapKeys::new(MapDeps {
            state: state.clone(),
            dir: "/data/keymap".into(),
            free_bytes_min: 0,
            mapping: mapping.clone(),
            is_leader: Box::new(move || is_leader),
            proposals,
        });
        Self { state, mapping, stage, proposed }
    }

    fn apply(&self, draft: Draft) {
        let mut batch = Batch::default();
        batch.append(draft);
        self.state.apply(&BatchView::open(batch.encode(1).unwrap()).unwrap()).unwrap();
    }

    fn put(&self, count: usize) {
        let mut draft = Draft::new();
        (0..count).for_each(|n| draft.put(&n.to_be_bytes(), b"value").unwrap());
        self.apply(draft);
    }

    fn put_head(&self, head: Head) -> Seq {
        let (seq, mut draft) = (self.state.applied(), Draft::new());
        draft.put_reserved(HEAD_KEY, &head.value()).unwrap();
        self.apply(draft);
        self.mapping.add_heads(vec![AppliedHead { seq, head }]);
        seq
    }

    /// Works until nothing is left; gives the proposal that came of it.
    fn work(&mut self) -> Option<Proposal> {
        while self.stage.work().unwrap() == Next::Now {}
        self.proposed.has_changed().unwrap().then(|| self.proposed.borrow_and_update().unwrap())
    }

    fn checked(&self) -> Option<Seq> {
        self.mapping.progress().borrow().checked.as_ref().map(|checked| checked.seq)
    }

    fn disputed(&self) -> Option<Seq> {
        self.mapping.progress().borrow().disputed
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_proposes_a_head_for_256_more_records_ten_times_a_second_at_most() {
    let mut rig = Rig::new(true);
    rig.put(255);
    assert_eq!(rig.work(), None);
    rig.put(1);
    let first = rig.work().unwrap();
    assert_eq!((first.after, first.head.size), (None, 256));
    let seq = rig.put_head(first.head);
    rig.put(600);
    assert_eq!((rig.work(), rig.checked()), (None, Some(seq)));
    tokio::time::advance(HEAD_EVERY).await;
    let second = rig.work().unwrap();
    assert_eq!((second.after, second.head.size), (Some(seq), 768));
    rig.put_head(second.head);
    tokio::time::advance(HEAD_EVERY).await;
    assert_eq!(rig.work(), None);
    assert_eq!(rig.stage.work().unwrap(), Next::Notified, "a quiet ledger wakes nobody");
}

#[tokio::test(start_paused = true)]
async fn a_follower_maps_and_proposes_nothing() {
    let mut rig = Rig::new(false);
    rig.put(600);
    assert_eq!((rig.work(), rig.mapping.mapped()), (None, Seq(512)));
}

#[tokio::test(start_paused = true)]
async fn a_false_head_gives_no_proofs_until_a_true_one_follows() {
    let mut rig = Rig::new(true);
    rig.put(256);
    let first = rig.work().unwrap();
    rig.put_head(first.head);
    rig.put(256);
    let false_head = rig.put_head(Head::new(512, Hash::of(b"false")));
    tokio::time::advance(HEAD_EVERY).await;
    assert_eq!((rig.work(), rig.checked(), rig.disputed()), (None, None, Some(false_head)));
    assert!(rig.mapping.progress().borrow().trouble().unwrap().contains("position 513"));

    rig.put(256);
    let next = rig.work().unwrap();
    assert_eq!((next.after, next.head.size), (Some(false_head), 768));
    let true_head = rig.put_head(next.head);
    assert_eq!((rig.work(), rig.checked(), rig.disputed()), (None, Some(true_head), None));
    assert_eq!(rig.mapping.progress().borrow().disputes, 1);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_map_is_rebuilt_and_writes_no_head_unless_a_second_build_or_the_ledger_agrees() {
    for is_head_true in [true, false] {
        let mut rig = Rig::new(true);
        rig.put(256);
        let true_head = rig.work().unwrap().head;
        let mut wrong = rig.stage.open(0).unwrap();
        wrong.extend(&[Hash::of(b"a flipped bit"); 256]);
        rig.stage.map = Some(wrong);
        let seq = rig.put_head(if is_head_true { true_head } else { Head::new(256, Hash::of(b"false")) });
        rig.put(256);
        tokio::time::advance(HEAD_EVERY).await;
        assert_eq!(rig.work().is_some(), is_head_true);
        let expected = if is_head_true { (Some(seq), None) } else { (None, Some(seq)) };
        assert_eq!((rig.checked(), rig.disputed()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_closes_the_map_for_a_growing_time_and_does_not_end_the_stage() {
    let mut rig = Rig::new(true);
    rig.put(256);
    let head = rig.work().unwrap().head;
    let seq = rig.put_head(head);
    for wait in [BACKOFF_MIN, 2 * BACKOFF_MIN] {
        rig.mapping.report_damage(Error::new(Code::Corrupt, "a page is damaged"));
        assert_eq!((rig.work(), rig.checked()), (None, None));
        assert_eq!(rig.stage.work().unwrap(), Next::In(wait));
        assert!(rig.mapping.progress().borrow().trouble().unwrap().contains("a page is damaged"));
        tokio::time::advance(wait).await;
        assert_eq!((rig.work(), rig.checked()), (None, Some(seq)));
        assert_eq!(rig.mapping.progress().borrow().trouble(), None);
    }
}

/// Whether a proof of `to` records gets its head, and after how many seconds, if a head for 256 more comes every 300 ms until
/// the map has `stalls_at`.
async fn wait_beside_heads(to: u64, stalls_at: u64) -> (bool, f64) {
    let (rig, began) = (Rig::new(true), Instant::now());
    let mut map = rig.stage.open(0).unwrap();
    let heads = async {
        while map.size() < stalls_at {
            tokio::time::sleep(Duration::from_millis(300)).await;
            map.extend(&[Hash::of(b"key"); 256]);
            rig.mapping
                .publish(Checked { seq: Seq(map.size()), snapshot: map.snapshot(map.size()).unwrap() });
        }
        std::future::pending().await
    };
    let progress = tokio::select! {
        progress = rig.mapping.wait_for_head(to) => progress,
        never = heads => never,
    };
    (progress.checked.is_some_and(|checked| checked.reaches(to)), began.elapsed().as_millis() as f64 / 1e3)
}

#[tokio::test(start_paused = true)]
async fn a_proof_waits_for_a_map_that_lags_as_long_as_its_head_will_come_in_time() {
    assert_eq!(wait_beside_heads(256, u64::MAX).await, (true, 0.3));
    assert_eq!(wait_beside_heads(20 * 256, u64::MAX).await, (true, 6.0), "the map lags");
    assert_eq!(wait_beside_heads(40 * 256, u64::MAX).await, (false, 2.0), "the map is too far behind");
    assert_eq!(wait_beside_heads(20 * 256, 7 * 256).await, (false, 4.0), "the map stalls");
    assert_eq!(wait_beside_heads(256, 0).await, (false, 2.0), "no head comes");
}
