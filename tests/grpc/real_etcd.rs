//! Random histories, played to a real etcd and to the ledger.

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

use crate::{
    channel::Channel,
    etcd::{PUT, TXN, WATCH, events_until, op, put, watch},
    is_installed, start,
};

/// An etcd process; killed when dropped.
pub struct Etcd {
    process: Child,
    pub address: SocketAddr,
    _dir: tempfile::TempDir,
}

impl Etcd {
    pub fn start() -> Option<Self> {
        if !is_installed("etcd") {
            return None;
        }
        let (dir, address) = (tempfile::tempdir().unwrap(), SocketAddr::from(([127, 0, 0, 1], free_port())));
        let (clients, peers) = (format!("http://{address}"), format!("http://127.0.0.1:{}", free_port()));
        let process = Command::new("etcd")
            .current_dir(&dir)
            .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
            .args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers])
            .args(["--initial-cluster", &format!("default={peers}")])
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

    fn write(&mut self, key: Bytes) -> Request {
        let (prev_kv, ignore_value) = (self.one_in(2), self.one_in(8));
        if self.one_in(4) {
            return Request::RequestDeleteRange(DeleteRangeRequest { key, range_end: Bytes::new(), prev_kv });
        }
        let value = if ignore_value { Bytes::new() } else { self.roll(vec(any::<u8>(), 6)).into() };
        Request::RequestPut(PutRequest {
            key,
            value,
            prev_kv,
            ignore_value,
            ignore_lease: self.one_in(8),
            lease: 0,
        })
    }

    fn compare(&mut self, key: Bytes, range_end: Bytes) -> Compare {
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

    fn branch(&mut self, written: Option<&Bytes>) -> Vec<RequestOp> {
        let mut ops: Vec<_> = (0..self.roll(0..3)).map(|_| op(self.range())).collect();
        let other = if self.one_in(8) {
            Some(Request::RequestTxn(self.txn(written)))
        } else {
            written.map(|key| self.write(key.clone()))
        };
        if let Some(other) = other {
            ops.insert(self.roll(0..=ops.len()), op(other));
        }
        ops
    }

    /// A transaction that writes this key, or nothing.
    fn txn(&mut self, written: Option<&Bytes>) -> TxnRequest {
        let compare = (0..self.roll(0..3)).map(|_| {
            let (key, end) =
                written.map_or_else(|| (self.key(), self.range_end()), |key| (key.clone(), Bytes::new()));
            self.compare(key, end)
        });
        TxnRequest {
            compare: compare.collect(),
            success: self.branch(written),
            failure: self.branch(written),
        }
    }
}

/// Keeps only the revisions of headers, and nothing of those of nested transactions, which etcd leaves empty.
fn strip(txn: &mut TxnResponse) {
    let keep_revision = |header: &mut Option<ResponseHeader>| {
        *header = header.map(|header| ResponseHeader { revision: header.revision, ..Default::default() });
    };
    keep_revision(&mut txn.header);
    for op in &mut txn.responses {
        match op.response.as_mut().unwrap() {
            Response::ResponseRange(range) => keep_revision(&mut range.header),
            Response::ResponsePut(put) => keep_revision(&mut put.header),
            Response::ResponseDeleteRange(delete) => keep_revision(&mut delete.header),
            Response::ResponseTxn(nested) => {
                strip(nested);
                nested.header = None;
            }
        }
    }
}

async fn play(channel: &Channel, request: &TxnRequest) -> Result<TxnResponse, (Code, String)> {
    let mut response = channel
        .call(TXN, request.clone())
        .await
        .map_err(|status| (status.code(), status.message().to_owned()))?;
    strip(&mut response);
    Ok(response)
}

#[tokio::test]
async fn random_histories_get_the_answers_and_events_of_etcd() {
    let Some(etcd) = Etcd::start() else { return };
    let (_home, node) = start(&[]);
    let (theirs, ours) = (Channel::to(etcd.address), Channel::to(node.spec.http));
    let mut dice = Dice { runner: TestRunner::deterministic(), revision: 1 };
    let mut live = ours.subscribe(WATCH, watch("", "\0", 1)).await.unwrap();
    let steps = std::env::var("ETCD_STEPS").map_or(1_000, |steps| steps.parse().unwrap());
    for step in 0..steps {
        let written = dice.one_in(2).then(|| dice.key());
        let request = dice.txn(written.as_ref());
        let expected = play(&theirs, &request).await;
        assert_eq!(play(&ours, &request).await, expected, "step {step}: {request:?}");
        dice.revision = expected.map_or(dice.revision, |response| response.header.unwrap().revision);
        if step % 150 == 149 {
            node.post("/api/v1/seal", &json!({})).is(200);
        }
    }
    let mut histories = Vec::new();
    for channel in [&theirs, &ours] {
        channel.call::<()>(PUT, put("end", "")).await.unwrap();
        let mut replay = channel.subscribe(WATCH, watch("", "\0", 1)).await.unwrap();
        histories.push(events_until(&mut replay, dice.revision + 1).await);
    }
    assert!(histories[0].len() > steps / 4);
    assert_eq!(histories[1], histories[0]);
    assert_eq!(events_until(&mut live, dice.revision + 1).await, histories[0]);
}
