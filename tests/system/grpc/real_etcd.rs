//! Random histories, played to a real etcd and to the ledger. Revisions are compared by their order.

use std::{
    net::{SocketAddr, TcpStream},
    process::{Child, Command, Stdio},
};

use bytes::Bytes;
use proptest::{collection::vec, prelude::*, sample::select, strategy::ValueTree, test_runner::TestRunner};
use scribe_ledger::wire::grpc::etcd::{compare::TargetUnion, request_op::Request, response_op::Response, *};
use serde_json::json;
use support::{process::free_port, wait::wait_until};
use tonic::Code;

use crate::grpc::{
    channel::{Channel, Proto},
    etcd::{TXN, WATCH, events_until, op, watch},
    leases::{GRANT, REVOKE, TIME_TO_LIVE},
    start,
};

/// An etcd process; killed when dropped.
pub struct Etcd {
    process: Child,
    pub address: SocketAddr,
    _dir: tempfile::TempDir,
}

impl Etcd {
    pub fn start() -> Option<Self> {
        Self::start_with("http", &[])
    }

    pub fn start_with(scheme: &str, flags: &[String]) -> Option<Self> {
        if !support::require("etcd") {
            return None;
        }
        let (dir, address) = (tempfile::tempdir().unwrap(), SocketAddr::from(([127, 0, 0, 1], free_port())));
        let (clients, peers) = (format!("{scheme}://{address}"), format!("http://127.0.0.1:{}", free_port()));
        let process = Command::new("etcd")
            .current_dir(&dir)
            .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
            .args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers])
            .args(["--initial-cluster", &format!("default={peers}")])
            .args(flags)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let etcd = Self { process, address, _dir: dir };
        wait_until("etcd listens", || TcpStream::connect(address).is_ok());
        Some(etcd)
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Makes requests from a fixed seed.
struct Dice {
    runner: TestRunner,
    /// etcd's newest revision.
    revision: i64,
}

impl Dice {
    fn roll<S: Strategy>(&mut self, strategy: S) -> S::Value {
        strategy.new_tree(&mut self.runner).unwrap().current()
    }

    fn one_in(&mut self, times: u32) -> bool {
        self.roll(0..times) == 0
    }

    fn key(&mut self) -> Bytes {
        const KEYS: &[&[u8]] = &[b"a", b"a\0", b"a/1", b"a/2", b"a\xff", b"b", b"\xff"];
        self.roll(select(KEYS)).into()
    }

    fn range_end(&mut self) -> Bytes {
        match self.roll(0..3) {
            0 => Bytes::new(),
            1 => "\0".into(),
            _ => self.key(),
        }
    }

    /// A recent revision one time in so many, else 0.
    fn revision(&mut self, times: u32) -> i64 {
        if self.one_in(times) { (self.revision - self.roll(-1..12_i64)).max(0) } else { 0 }
    }

    fn range(&mut self) -> Request {
        // etcd leaves the order of ties open, and its versions disagree on a target without an order.
        let sort_order = self.roll(0..3);
        Request::RequestRange(RangeRequest {
            key: self.key(),
            range_end: self.range_end(),
            limit: self.roll(0..4_i64),
            revision: self.revision(3),
            sort_order,
            sort_target: if sort_order == 0 { 0 } else { self.roll(select(&[0, 2, 3, 4][..])) },
            serializable: self.one_in(2),
            keys_only: self.one_in(4),
            count_only: self.one_in(6),
            min_mod_revision: self.revision(8),
            max_mod_revision: self.revision(8),
            min_create_revision: self.revision(8),
            max_create_revision: self.revision(8),
        })
    }

    fn write(&mut self) -> Request {
        let key = self.key();
        let (prev_kv, ignore_value) = (self.one_in(2), self.one_in(8));
        if self.one_in(4) {
            // etcd's search for duplicate keys misreads ranges that are open or inverted.
            let range_end = Some(self.range_end()).filter(|end| *end > key).unwrap_or_default();
            return Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv });
        }
        let value = if ignore_value { Bytes::new() } else { self.roll(vec(any::<u8>(), 6)).into() };
        let lease = self.roll(-3..4_i64).max(0);
        Request::RequestPut(PutRequest {
            key,
            value,
            prev_kv,
            ignore_value,
            ignore_lease: lease == 0 && self.one_in(8),
            lease,
        })
    }

    fn compare(&mut self) -> Compare {
        let (key, range_end) = (self.key(), self.range_end());
        let target = self.roll(0..5);
        let operand = match target {
            0 => TargetUnion::Version(self.roll(0..3_i64)),
            1 => TargetUnion::CreateRevision(self.revision(2)),
            2 => TargetUnion::ModRevision(self.revision(2)),
            3 => TargetUnion::Value(self.key()),
            _ => TargetUnion::Lease(self.roll(0..2_i64)),
        };
        Compare { result: self.roll(0..4), target, key, range_end, target_union: Some(operand) }
    }

    fn branch(&mut self) -> Vec<RequestOp> {
        let mut ops: Vec<_> = (0..self.roll(0..6))
            .map(|_| op(if self.one_in(2) { self.range() } else { self.write() }))
            .collect();
        if self.one_in(8) {
            ops.insert(self.roll(0..=ops.len()), op(Request::RequestTxn(self.txn())));
        }
        ops
    }

    fn txn(&mut self) -> TxnRequest {
        let compare = (0..self.roll(0..3)).map(|_| self.compare()).collect();
        TxnRequest { compare, success: self.branch(), failure: self.branch() }
    }
}

/// A server whose revisions are translated to their ranks, which are etcd's own numbers.
struct Player {
    channel: Channel,
    /// All revisions that it has been at, behind a 0.
    revisions: Vec<i64>,
}

type Played<T> = Result<T, (Code, String)>;

impl Player {
    fn new(address: SocketAddr) -> Self {
        Self { channel: Channel::to(address), revisions: vec![0, 1] }
    }

    fn newest(&self) -> i64 {
        *self.revisions.last().unwrap()
    }

    fn reach(&mut self, header: Option<ResponseHeader>) {
        self.revisions.push(header.unwrap().revision);
        self.revisions.dedup();
    }

    fn rank(&self, revision: i64) -> i64 {
        self.revisions.binary_search(&revision).expect("no revision within a transaction shows") as i64
    }

    fn rank_kvs<'a>(&self, kvs: impl IntoIterator<Item = &'a mut KeyValue>) {
        for kv in kvs {
            (kv.create_revision, kv.mod_revision) =
                (self.rank(kv.create_revision), self.rank(kv.mod_revision));
        }
    }

    fn translate_request(&self, txn: &mut TxnRequest) {
        // The rank after the newest is the transaction's own: just above the newest as a minimum, and far above otherwise.
        let translate = |rank: &mut i64, ahead| {
            *rank = self.revisions.get(*rank as usize).copied().unwrap_or(self.newest() + ahead)
        };
        for compare in &mut txn.compare {
            if let Some(TargetUnion::CreateRevision(rank) | TargetUnion::ModRevision(rank)) =
                &mut compare.target_union
            {
                translate(rank, 1);
            }
        }
        for op in txn.success.iter_mut().chain(&mut txn.failure) {
            match op.request.as_mut().unwrap() {
                Request::RequestRange(range) => {
                    translate(&mut range.revision, 1);
                    translate(&mut range.min_mod_revision, 1);
                    translate(&mut range.min_create_revision, 1);
                    translate(&mut range.max_mod_revision, 100);
                    translate(&mut range.max_create_revision, 100);
                }
                Request::RequestTxn(nested) => self.translate_request(nested),
                _ => {}
            }
        }
    }

    /// Keeps only the revisions of headers, and nothing of those of nested transactions, which etcd leaves empty.
    fn rank_response(&self, txn: &mut TxnResponse) {
        let rank = |header: &mut Option<ResponseHeader>| {
            *header = header
                .map(|header| ResponseHeader { revision: self.rank(header.revision), ..Default::default() });
        };
        rank(&mut txn.header);
        for op in &mut txn.responses {
            match op.response.as_mut().unwrap() {
                Response::ResponseRange(range) => {
                    rank(&mut range.header);
                    self.rank_kvs(&mut range.kvs);
                }
                Response::ResponsePut(put) => {
                    rank(&mut put.header);
                    self.rank_kvs(&mut put.prev_kv);
                }
                Response::ResponseDeleteRange(delete) => {
                    rank(&mut delete.header);
                    self.rank_kvs(&mut delete.prev_kvs);
                }
                Response::ResponseTxn(nested) => {
                    self.rank_response(nested);
                    nested.header = None;
                }
            }
        }
    }

    async fn call<A: Proto>(&self, path: &str, request: impl Proto) -> Played<A> {
        self.channel.call(path, request).await.map_err(|status| (status.code(), status.message().to_owned()))
    }

    async fn txn(&mut self, mut request: TxnRequest) -> Played<TxnResponse> {
        self.translate_request(&mut request);
        let mut response: TxnResponse = self.call(TXN, request).await?;
        self.reach(response.header);
        self.rank_response(&mut response);
        Ok(response)
    }

    /// Revokes or grants a lease, and gives the revision after that.
    async fn change_lease(&mut self, id: i64, revokes: bool) -> Played<i64> {
        let header = match revokes {
            true => self.call::<LeaseRevokeResponse>(REVOKE, LeaseRevokeRequest { id }).await?.header,
            false => {
                self.call::<LeaseGrantResponse>(GRANT, LeaseGrantRequest { id, ttl: 9_000 }).await?.header
            }
        };
        self.reach(header);
        Ok(self.rank(self.newest()))
    }

    async fn lease(&self, id: i64) -> LeaseTimeToLiveResponse {
        let mut lease: LeaseTimeToLiveResponse =
            self.call(TIME_TO_LIVE, LeaseTimeToLiveRequest { id, keys: true }).await.unwrap();
        lease.keys.sort();
        LeaseTimeToLiveResponse { header: None, ttl: lease.ttl.signum(), ..lease }
    }

    async fn watch(&self) -> tonic::Streaming<WatchResponse> {
        self.channel.subscribe(WATCH, watch("", "\0", 1)).await.unwrap()
    }

    async fn events(&self, mut stream: tonic::Streaming<WatchResponse>) -> Vec<Event> {
        let mut events = events_until(&mut stream, self.newest()).await;
        self.rank_kvs(events.iter_mut().flat_map(|event| event.kv.iter_mut().chain(&mut event.prev_kv)));
        events
    }
}

#[tokio::test]
async fn random_histories_get_the_answers_and_events_of_etcd() {
    let Some(etcd) = Etcd::start() else { return };
    let (_home, node) = start(&[]);
    let (mut theirs, mut ours) = (Player::new(etcd.address), Player::new(node.spec.http));
    let mut dice = Dice { runner: TestRunner::deterministic(), revision: 1 };
    let live = ours.watch().await;
    let steps = std::env::var("ETCD_STEPS").map_or(1_500, |steps| steps.parse().unwrap());
    for step in 0..steps {
        if dice.one_in(6) {
            let (id, revokes) = (dice.roll(1..4_i64), dice.one_in(4));
            assert_eq!(ours.lease(id).await, theirs.lease(id).await, "step {step}");
            assert_eq!(
                ours.change_lease(id, revokes).await,
                theirs.change_lease(id, revokes).await,
                "step {step}"
            );
        }
        dice.revision = theirs.newest();
        let request = dice.txn();
        assert_eq!(
            ours.txn(request.clone()).await,
            theirs.txn(request.clone()).await,
            "step {step}: {request:?}"
        );
        if step % 150 == 149 {
            node.post("/api/v1/seal", &json!({})).is(200);
        }
    }
    assert!(ours.newest() > theirs.newest() + steps / 20, "many transactions have several writes");
    let history = theirs.events(theirs.watch().await).await;
    assert_eq!(ours.events(ours.watch().await).await, history);
    assert_eq!(ours.events(live).await, history);
}
