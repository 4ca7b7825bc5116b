//! Stream digests stay true and rounds complete, through crashes and changes of leader within a round.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use scribe_ledger::{
    access::Scope,
    events::StreamName,
    node::{Node, ask_for_digest},
    proof::{
        Hash,
        leaf::Leaf,
        stream::{Digest, StreamLink},
    },
    read::{digests::Digests, search::Searcher},
    sim,
    state::{
        batch::{Draft, EventDraft},
        settings::LEVEL_SPACERS,
    },
    types::{ASKED_KEY, DIGEST_KEY_PREFIX, RESERVED_KEY_PREFIX, ROUND_KEY, Record, Seq},
    verify::Plan,
};
use support::sim::{Cluster, for_each_seed};
use tokio::time::{sleep, timeout};

/// The names sort differently with and without their slash.
const STREAMS: [&str; 4] = ["a", "a-b", "a0", "rare"];

const SENDERS: [&str; 3] = ["", "ann", "bob#7"];

/// Longer than the pause between two rounds of [`STREAMS`].
const ROUND_PAUSE: Duration = Duration::from_secs(6);

fn searcher(node: &Node) -> Searcher {
    Searcher::new(node.reader(), Scope::Open, node.repairs(), Arc::default())
}

fn any_stream(cluster: &Cluster) -> StreamName {
    STREAMS[cluster.rng.below(10) as usize / 3].parse().unwrap()
}

fn any_node(cluster: &Cluster) -> Option<&Node> {
    cluster.nodes[cluster.rng.below(cluster.nodes.len() as u64) as usize].as_ref()
}

/// Tries once to append events through any member. An event's value is its sender's name.
async fn append(cluster: &Cluster) {
    let (mut events, sender) =
        (EventDraft::new(&any_stream(cluster)), SENDERS[cluster.rng.below(3) as usize]);
    let count_max = if cluster.rng.one_in(5) { 300 } else { 20 };
    (0..=cluster.rng.below(count_max)).for_each(|_| events.push(format!("by {sender}").as_bytes()).unwrap());
    let mut draft = events.finish();
    draft.set_sender((!sender.is_empty()).then(|| sender.to_owned()));
    if let Some(permit) = any_node(cluster).and_then(|node| node.ingest().permit(0).ok()) {
        let _ = timeout(Duration::from_secs(1), permit.submit(draft)).await;
    }
}

/// Tries once to get a digest from any member.
async fn ask(cluster: &Cluster) -> Option<(Seq, Digest)> {
    let (node, stream) = (any_node(cluster)?, any_stream(cluster));
    timeout(Duration::from_secs(1), ask_for_digest(&node.ingest(), searcher(node), &stream)).await.ok()?.ok()
}

/// Returns at the moment at which a node applies a round's mark, or after a pause without one.
async fn next_mark(node: &Node) {
    let reader = node.reader();
    let mark = || reader.newest(ROUND_KEY).unwrap().map(|mark| mark.seq);
    let before = mark();
    let wait = async {
        while mark() == before {
            searcher(node).written_beyond(node.info().applied()).await;
        }
    };
    let _ = timeout(ROUND_PAUSE, wait).await;
}

async fn seal(cluster: &mut Cluster) {
    cluster[0].ingest().end_segment().await.unwrap();
    cluster
        .tend_until("all is sealed", |cluster| cluster[0].info().sealed() == cluster[0].info().applied())
        .await;
}

/// The ledger as its records and the ends of its segments have it.
struct Model {
    records: Vec<Record>,
    segment_ends: Vec<Seq>,
}

impl Model {
    async fn of(cluster: &mut Cluster) -> Self {
        seal(cluster).await;
        let plan = Plan::open(cluster.machines[0].io.clone(), Path::new("/ledger")).unwrap();
        let reader = cluster[0].reader();
        Self {
            records: (0..).map_while(|seq| reader.record(Seq(seq)).unwrap()).collect(),
            segment_ends: (0..plan.segments())
                .map(|at| plan.segment(at).unwrap().summary().end_seq)
                .collect(),
        }
    }

    fn link(&self, stream: &StreamName, size: u64) -> Option<StreamLink> {
        let events =
            self.records[..size as usize].iter().filter(|record| stream.has_event(&record.key, record.seq));
        let segment = |record: &Record| self.segment_ends.partition_point(|end| *end <= record.seq);
        let mut link = None::<StreamLink>;
        for piece in events.collect::<Vec<_>>().chunk_by(|a, b| segment(a) == segment(b)) {
            let mut root = vec![0x11];
            for events in piece.chunks(256) {
                let mut page = vec![0x10];
                for run in events.chunk_by(|a, b| a.value == b.value) {
                    let sender = run[0].value.strip_prefix(b"by ").unwrap();
                    page.extend([&[0x02, 0, sender.len() as u8], sender].concat());
                    for Record { op, seq, timestamp_ms, key, value } in run {
                        page.push(0x01);
                        page.extend(Leaf::of(*op, *seq, *timestamp_ms, key, value).hash().0);
                    }
                }
                root.extend(Hash::of(&page).0);
            }
            let previous =
                link.map_or(Hash::default(), |link| Hash::of(&[&[0x12], &link.encode()[..]].concat()));
            let (count, last) =
                (link.map_or(0, |link| link.count) + piece.len() as u64, piece[piece.len() - 1]);
            link = Some(StreamLink::new(count, last.seq.0, last.timestamp_ms, Hash::of(&root), previous));
        }
        link
    }

    /// Checks every digest, and that each round covers exactly the streams with new events. Gives the number of rounds whose
    /// first digest came an election later than their mark.
    fn check(&self) -> usize {
        let (mut covered, mut late) = (BTreeMap::<u64, BTreeSet<StreamName>>::new(), 0);
        for record in self.records.iter().filter(|record| record.key.starts_with(DIGEST_KEY_PREFIX)) {
            let digest = Digest::decode(&record.value).unwrap();
            let (mark, stream) = (&self.records[digest.size as usize], digest.stream.parse().unwrap());
            assert!(
                mark.key == ROUND_KEY || mark.key == ASKED_KEY && mark.value == digest.stream,
                "{digest:?}"
            );
            assert_eq!((&record.key[..], digest.time_ms), (&digest.key()[..], mark.timestamp_ms));
            assert_eq!(
                (digest.start, digest.start_ms, digest.restored_ms),
                (0, self.records[0].timestamp_ms, None)
            );
            assert_eq!(digest.link, self.link(&stream, digest.size), "the digest at {} is false", record.seq);
            let is_first = mark.key == ROUND_KEY && !covered.contains_key(&digest.size);
            late += usize::from(is_first && record.timestamp_ms > mark.timestamp_ms + 300);
            covered.entry(digest.size).or_default().insert(stream);
        }
        let mut new = BTreeSet::new();
        for record in &self.records {
            new.extend(StreamName::of_key(&record.key));
            if record.key == ROUND_KEY {
                assert_eq!(covered.get(&record.seq.0), Some(&new), "the round at {}", record.seq);
                new.clear();
            }
        }
        assert!(new.is_empty(), "no round covers the last events of {new:?}");
        late
    }
}

/// Plays rounds that meet accidents, checks the ledger, and gives how many rounds were delayed and the traces of its disks.
fn play(seed: u64, rounds: u64) -> (usize, Vec<u64>) {
    sim::runtime(seed).block_on(async {
        let cluster = Cluster::new(seed, 3).losing_one_in(200).with(|machine| {
            // Pieces of several pages and several marks in a segment, or rounds over many segments.
            machine.config.storage.segment_size = if seed.is_multiple_of(2) { 64 << 10 } else { 4 << 10 };
            machine.config.ledger.digest_secs = Some(2);
        });
        let (mut cluster, mut answered) = (cluster.start().await, Vec::new());
        for round in 0..rounds {
            cluster.tend_until_settled().await;
            for _ in 0..=cluster.rng.below(6) {
                append(&cluster).await;
                if cluster.rng.one_in(4) {
                    answered.extend(ask(&cluster).await);
                }
            }
            let Some(leader) = cluster.leader() else { continue };
            next_mark(&cluster[leader]).await;
            // Otherwise the round's digests have not left the leader.
            if round % 2 == 1 {
                tokio::join!(append(&cluster), sleep(Duration::from_millis(cluster.rng.below(10))));
            }
            match cluster.rng.below(5) {
                0 | 1 => cluster.cut_off(leader),
                2 | 3 => cluster.power_cut(leader).await,
                _ => {
                    cluster.machines.iter().for_each(|machine| machine.power_off());
                    cluster.tend().await;
                }
            }
            answered.extend(tokio::join!(append(&cluster), ask(&cluster)).1);
            sleep(Duration::from_millis(cluster.rng.below(2_000))).await;
            cluster.network.heal();
        }
        cluster.network.lose_one_in(0);
        cluster.tend_until_settled().await;
        sleep(2 * ROUND_PAUSE).await;

        let end = cluster[0].info().applied();
        cluster.power_cut(cluster.leader().unwrap()).await;
        cluster.tend_until_settled().await;
        sleep(ROUND_PAUSE).await;
        assert_eq!(
            cluster[0].info().applied(),
            end,
            "an idle ledger writes nothing, also under a new leader"
        );

        cluster.check();
        let model = Model::of(&mut cluster).await;
        let delayed = model.check();
        for (seq, digest) in answered {
            assert_eq!(model.records[seq.0 as usize].value, digest.encode());
        }
        (delayed, cluster.traces())
    })
}

#[test]
fn digests_stay_true_and_rounds_complete_through_crashes_and_changes_of_leader() {
    let delayed = parking_lot::Mutex::new(Vec::new());
    for_each_seed(40, |seed| {
        let (rounds, _) = play(seed, 10);
        delayed.lock().push(rounds);
    });
    // In a rare seed, every accident comes before a mark is committed or after its digests are.
    let delayed = delayed.into_inner();
    assert!(
        delayed.iter().filter(|rounds| **rounds == 0).count() <= delayed.len().div_ceil(4),
        "too few accidents have met a round: {delayed:?}"
    );
}

#[test]
fn a_seed_replays() {
    for_each_seed(2, |seed| assert_eq!(play(seed, 5), play(seed, 5)));
}

#[test]
fn rounds_begin_only_when_a_client_has_asked() {
    sim::runtime(0).block_on(async {
        let mut cluster = Cluster::new(0, 1).start().await;
        cluster.tend_until_settled().await;
        append(&cluster).await;
        let end = cluster[0].info().applied();
        cluster.stop(0).await.unwrap();
        cluster.machines[0].clock.set_ahead_ms(2 * 3_600_000);
        cluster.tend_until_settled().await;
        append(&cluster).await;
        sleep(ROUND_PAUSE).await;
        let records = Model::of(&mut cluster).await.records;
        assert!(
            records[end.0 as usize].timestamp_ms > records[0].timestamp_ms + 3_600_000,
            "a round would be due"
        );
        assert!(!records.iter().any(|record| record.key.starts_with(RESERVED_KEY_PREFIX)));

        ask(&cluster).await.unwrap();
        sleep(ROUND_PAUSE).await;
        Model::of(&mut cluster).await.check();
    });
}

/// A pass takes a segment's first 65,536 streams. Where none of those had new events, the round once ended there.
#[test]
fn a_round_finds_new_events_behind_a_whole_pass_of_idle_streams() {
    sim::runtime(0).block_on(async {
        let cluster = Cluster::new(0, 1).with(|machine| {
            machine.config.storage.segment_size = 16 << 20;
            machine.config.wal.file_bytes = 16 << 20;
            machine.config.wal.group_bytes_max = 4 << 20;
            // At this level one request of plain puts can begin any number of streams.
            machine.feature_level = LEVEL_SPACERS - 1;
        });
        let mut cluster = cluster.start().await;
        cluster.tend_until_settled().await;
        let (first, mut draft) = (cluster[0].info().applied(), Draft::new());
        let (from, size) = (first.plus(65_536), first.plus(65_537));
        for seq in first.0..size.0 {
            draft.put(format!("{seq:06}/{seq:016x}").as_bytes(), b"").unwrap();
        }
        cluster[0].ingest().permit(0).unwrap().submit(draft).await.unwrap();

        let (digests, mut template) = (Digests::new(searcher(&cluster[0])), Digest::default());
        template.size = size.0;
        let pass = digests.of_round(&template, (from, None), None).await.unwrap();
        assert!(pass.links.is_empty() && pass.last.is_some());
        let pass = digests.of_round(&template, (from, None), pass.last).await.unwrap();
        let found: Vec<_> = pass.links.values().map(|chain| chain.unwrap().link.unwrap().last_seq).collect();
        assert_eq!((found, pass.last), (vec![from.0], None));
    });
}
