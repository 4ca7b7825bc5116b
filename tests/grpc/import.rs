//! `scribe import-etcd` from a real etcd.

use scribe_ledger::wire::grpc::etcd::{request_op::Request, *};
use serde_json::{Value, json};
use support::programs::scribe;

use crate::{
    channel::Channel,
    etcd::{PUT, TXN, op, put},
    real_etcd::Etcd,
    start,
};

#[derive(prost::Message)]
struct LeaseGrantRequest {
    #[prost(int64, tag = "1")]
    ttl: i64,
    #[prost(int64, tag = "2")]
    id: i64,
}

#[tokio::test]
async fn an_etcd_is_copied_with_its_kept_history_and_caught_up_with() {
    let Some(etcd) = Etcd::start() else { return };
    let (_home, node) = start(&[]);
    let source = Channel::to(etcd.address);
    for hundred in 0..12 {
        let success =
            (0..100).map(|n| op(Request::RequestPut(put(&format!("k/{hundred}/{n}"), "")))).collect();
        source.call::<()>(TXN, TxnRequest { success, ..Default::default() }).await.unwrap();
    }
    for value in ["compacted", "kept", "newest"] {
        source.call::<()>(PUT, put("a", value)).await.unwrap();
    }
    source
        .call::<()>("/etcdserverpb.KV/Compact", CompactionRequest { revision: 15, physical: true })
        .await
        .unwrap();
    source
        .call::<()>("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest { ttl: 3_600, id: 7 })
        .await
        .unwrap();
    source.call::<()>(PUT, PutRequest { lease: 7, ..put("lock", "") }).await.unwrap();
    let import = |flags: &[&str], code| -> Value {
        let arguments =
            ["--server", &node.url(), "--format=json", "import-etcd", &format!("http://{}", etcd.address)];
        let output = scribe().args(arguments).args(flags).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        serde_json::from_slice(if code == 0 { &output.stdout } else { &output.stderr }).unwrap()
    };
    assert_eq!(
        import(&[], 0),
        json!({ "from": 15, "revision": 17, "records": 1_204, "keys": 1_201, "leased": 1 })
    );
    assert_eq!(node.get("/api/v1/kv/a/history").json()["versions"].as_array().unwrap().len(), 2);
    node.get("/lock").is(404);
    assert!(import(&[], 2).to_string().contains("has keys already"));
    assert!(import(&["--since=3"], 3).to_string().contains("compacted"));

    let delete = DeleteRangeRequest { key: "k/".into(), range_end: "k0".into(), prev_kv: false };
    source.call::<()>("/etcdserverpb.KV/DeleteRange", delete).await.unwrap();
    assert_eq!(import(&["--since=17"], 0)["keys"], 1);
    node.put("a", "changed here");
    assert!(import(&["--since=18"], 1).to_string().contains("at the key a"));
}
