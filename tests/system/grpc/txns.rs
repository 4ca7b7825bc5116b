//! Transactions of several writes: no half of one ever shows.

use std::{cell::Cell, collections::BTreeMap};

use futures_util::future::join_all;
use scribe_ledger::wire::grpc::etcd::{request_op::Request, watch_request::RequestUnion, *};
use serde_json::json;
use support::{process::Node, trio::Trio};
use tonic::{Code, Status};

use crate::grpc::{
    channel::{Channel, next},
    etcd::{PUT, RANGE, TXN, WATCH, op, put, range, unchanged, watch},
    start,
};

pub const DELETE: &str = "/etcdserverpb.KV/DeleteRange";

pub fn puts(puts: impl IntoIterator<Item = PutRequest>) -> TxnRequest {
    TxnRequest { success: puts.into_iter().map(Request::RequestPut).map(op).collect(), ..Default::default() }
}

pub fn delete(key: &'static str, end: &'static str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false }
}

/// Writes `k0`, `k1` and so on by HTTP.
pub fn fill(node: &Node, keys: usize, value_bytes: usize) {
    let value = "v".repeat(value_bytes);
    let lines: String = (0..keys).map(|n| format!("{{\"key\":\"k{n}\",\"value\":\"{value}\"}}\n")).collect();
    node.call("POST", "/api/v1/batch", &[("Content-Type", "application/x-ndjson")], lines.as_bytes()).is(200);
}

#[tokio::test]
async fn a_revision_within_a_range_delete_reads_none_of_it_and_watches_all() {
    let (_home, node) = start(&[]);
    let channel = Channel::to(node.spec.http);
    fill(&node, 5_000, 150);
    let mut early = channel.subscribe::<WatchResponse>(WATCH, watch("k", "l", 7_000)).await.unwrap();
    assert!(next(&mut early).await.unwrap().created);
    let deleted: DeleteRangeResponse = channel.call(DELETE, delete("k", "l")).await.unwrap();
    assert_eq!((deleted.deleted, deleted.header.unwrap().revision), (5_000, 10_001));
    let whole = next(&mut early).await.unwrap().events;
    assert_eq!(whole.len(), 5_000);
    assert!(whole.iter().all(|event| event.kv.as_ref().unwrap().mod_revision == 10_001));

    node.post("/api/v1/seal", &json!({})).is(200);
    for (revision, count) in [(5_002, 5_000), (10_000, 5_000), (10_001, 0)] {
        let request = RangeRequest { revision, limit: 1, ..range("k", "l") };
        assert_eq!(channel.call::<RangeResponse>(RANGE, request).await.unwrap().count, count);
    }
    let mut request = watch("k", "l", 10_001);
    if let Some(RequestUnion::CreateRequest(create)) = &mut request.request_union {
        create.fragment = true;
    }
    let mut late = channel.subscribe::<WatchResponse>(WATCH, request).await.unwrap();
    assert!(next(&mut late).await.unwrap().created);
    let (first, second) = (next(&mut late).await.unwrap(), next(&mut late).await.unwrap());
    assert!(first.fragment && !second.fragment);
    assert!([first.events, second.events].concat() == whole);
}

#[tokio::test]
async fn a_range_delete_of_too_many_keys_is_refused_and_deletes_none() {
    let (_home, node) = start(&[]);
    fill(&node, 100_001, 0);
    let refusal = Channel::to(node.spec.http).refusal(DELETE, delete("k", "l")).await;
    assert_eq!(refusal.code(), Code::ResourceExhausted);
    assert!(refusal.message().contains("at most 100000 keys"), "{refusal}");
    node.get("/k0").is(200);
}

#[tokio::test]
async fn range_deletes_among_writers_leave_no_key_and_count_each_once() {
    let (_home, node) = start(&[]);
    let channel = &Channel::to(node.spec.http);
    let writers = (0..4).map(|writer| async move {
        for n in 0..50 {
            channel.call::<()>(PUT, put(&format!("k{writer}/{n}"), "")).await.unwrap();
        }
    });
    let deleter = async {
        let mut deleted = 0;
        while deleted < 200 {
            let answer: DeleteRangeResponse = channel.call(DELETE, delete("k", "l")).await.unwrap();
            let then = RangeRequest { revision: answer.header.unwrap().revision, ..range("k", "l") };
            assert_eq!(channel.call::<RangeResponse>(RANGE, then).await.unwrap().kvs, []);
            deleted += answer.deleted;
        }
        deleted
    };
    assert_eq!(tokio::join!(join_all(writers), deleter).1, 200);
}

#[tokio::test]
async fn keys_longer_than_any_stored_one_compare_as_absent() {
    let (_home, node) = start(&[]);
    node.put("a", "");
    let long = "k".repeat(70_000);
    let compare = vec![unchanged(&long, 0), Compare { range_end: "l".into(), ..unchanged(&long, 0) }];
    let request = TxnRequest { compare, ..puts([put("b", "")]) };
    assert!(Channel::to(node.spec.http).call::<TxnResponse>(TXN, request).await.unwrap().succeeded);
}

fn balance(kv: &KeyValue) -> i64 {
    str::from_utf8(&kv.value).unwrap().parse().unwrap()
}

/// Moves money between two of five accounts. Every other turn guards the whole range instead of the two keys.
async fn transfer(channel: &Channel, turn: usize) -> Result<(), Status> {
    let read: RangeResponse = channel.call(RANGE, range("0", "9")).await?;
    assert_eq!(read.kvs.iter().map(balance).sum::<i64>(), 500);
    let accounts = [turn % 5, (turn + 1 + turn % 3) % 5];
    let compare = match turn % 2 {
        0 => accounts.map(|at| unchanged(&at.to_string(), read.kvs[at].mod_revision)).into(),
        _ => {
            let before = unchanged("0", read.header.unwrap().revision + 1);
            vec![Compare { range_end: "9".into(), result: compare::CompareResult::Less.into(), ..before }]
        }
    };
    let moved = accounts.into_iter().zip([-7, 7]);
    let writes =
        moved.map(|(at, amount)| put(&at.to_string(), &(balance(&read.kvs[at]) + amount).to_string()));
    channel.call(TXN, TxnRequest { compare, ..puts(writes) }).await
}

#[tokio::test(flavor = "multi_thread")]
async fn racing_transfers_keep_the_sum_while_segments_end_and_the_leader_dies() {
    let mut trio = Trio::start(&[("STORAGE_SEGMENT_SIZE", "16KiB")]);
    let leader = trio.leader();
    let channels = trio.followers().map(|at| Channel::to(trio.nodes[at].spec.http));
    channels[0].call::<()>(TXN, puts((0..5).map(|at| put(&at.to_string(), "100")))).await.unwrap();
    let turn = &Cell::new(0);
    let tellers = channels.iter().cycle().take(6).map(|channel| async move {
        loop {
            if let Err(status) = transfer(channel, turn.replace(turn.get() + 1)).await {
                assert_eq!(status.code(), Code::Unavailable, "{status}");
            }
        }
    });
    let auditor = async {
        let mut stream = channels[1].subscribe::<WatchResponse>(WATCH, watch("0", "9", 1)).await.unwrap();
        let (mut accounts, mut revisions) = (BTreeMap::new(), 0);
        while revisions < 120 {
            let kvs: Vec<_> =
                next(&mut stream).await.unwrap().events.into_iter().flat_map(|event| event.kv).collect();
            for txn in kvs.chunk_by(|a, b| a.mod_revision == b.mod_revision) {
                accounts.extend(txn.iter().map(|kv| (kv.key.clone(), balance(kv))));
                assert_eq!(accounts.values().sum::<i64>(), 500, "{txn:?}");
                revisions += 1;
                if revisions == 60 {
                    trio.nodes[leader].kill();
                }
            }
        }
    };
    tokio::select! { _ = join_all(tellers) => {} () = auditor => {} }
    trio.nodes[leader] = trio.nodes[leader].spec.start_ready();
    trio.wait_same_trees();
}
