//! `scribe import-etcd` from a real etcd.

use std::process::Command;

use scribe_ledger::wire::grpc::etcd::{request_op::Request, *};
use serde_json::{Value, json};
use support::programs::{exits_with, scribe};

use crate::grpc::{
    ADMIN_KEY, WITH_KEYS,
    channel::Channel,
    etcd::{PUT, TXN, op, put, range},
    real_etcd::Etcd,
    start,
};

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
        json!({ "from": 15, "revision": 17, "records": 1_205, "keys": 1_201, "leased": 1, "leases": 1 })
    );
    assert_eq!(node.get("/api/v1/kv/a/history").json()["versions"].as_array().unwrap().len(), 2);
    node.get("/lock").is(200);
    assert!(import(&[], 2).to_string().contains("already has keys"));
    assert!(import(&["--since=3"], 3).to_string().contains("compacted"));

    let delete = DeleteRangeRequest { key: "k/".into(), range_end: "k0".into(), prev_kv: false };
    source.call::<()>("/etcdserverpb.KV/DeleteRange", delete).await.unwrap();
    assert_eq!(import(&["--since=17"], 0)["keys"], 1);
    assert!(import(&["--since=17"], 1).to_string().contains("nothing was written"), "twice");
    node.put("a", "changed here");
    source.call::<()>(PUT, put("a", "changed there")).await.unwrap();
    assert!(import(&["--since=18"], 1).to_string().contains("at the key a"));
    assert_eq!(node.get("/a").body, b"changed here");
    node.get("/lock").is(200);
}

#[tokio::test]
async fn leases_keep_their_ids_their_keys_and_the_order_of_a_queue() {
    let Some(etcd) = Etcd::start() else { return };
    let (_home, node) = start(&[]);
    let (source, ledger) = (Channel::to(etcd.address), Channel::to(node.spec.http));
    for id in 1..=3 {
        source
            .call::<()>("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest { ttl: 600, id })
            .await
            .unwrap();
    }
    for lease in [2, 1] {
        source.call::<()>(PUT, PutRequest { lease, ..put(&format!("lock/{lease}"), "") }).await.unwrap();
    }
    let queue = async || {
        let mut found: RangeResponse =
            ledger.call("/etcdserverpb.KV/Range", range("lock/", "lock0")).await.unwrap();
        found.kvs.sort_by_key(|kv| kv.create_revision);
        found.kvs.iter().map(|kv| kv.lease).collect::<Vec<_>>()
    };
    for flag in ["--no-history", "--since=3"] {
        let arguments = ["--server", &node.url(), "import-etcd", &format!("http://{}", etcd.address), flag];
        exits_with(&scribe().args(arguments).output().unwrap(), 0);
        assert_eq!(queue().await, [2, 1], "{flag}");
    }
    let request = LeaseTimeToLiveRequest { id: 3, keys: false };
    let keyless: LeaseTimeToLiveResponse =
        ledger.call("/etcdserverpb.Lease/LeaseTimeToLive", request).await.unwrap();
    assert_eq!(keyless.granted_ttl, 600);
    ledger.call::<()>("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest { id: 2 }).await.unwrap();
    assert_eq!(queue().await, [1]);
}

#[test]
fn an_etcd_that_wants_a_certificate_and_a_login_is_copied_with_both() {
    let (home, node) = start(&WITH_KEYS);
    let certs = home.path().join("certs");
    exits_with(&scribe().args(["certs", "init"]).arg(&certs).output().unwrap(), 0);
    let tls = [("cert-file", "node.pem"), ("key-file", "node.key"), ("trusted-ca-file", "ca.pem")]
        .map(|(flag, file)| format!("--{flag}={}", certs.join(file).display()));
    let Some(etcd) = Etcd::start_with("https", &tls).filter(|_| support::require("etcdctl")) else { return };
    let url = format!("https://{}", etcd.address);
    let etcdctl = |line: &str| {
        let flags =
            "--cacert=ca.pem --cert=client.pem --key=client.key --dial-timeout=30s --command-timeout=30s";
        let line = format!("--endpoints={url} {flags} {line}");
        let output = Command::new("etcdctl").current_dir(&certs).args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let leased_put = format!("put b 1 --lease={}", etcdctl("lease grant 600").split(' ').nth(1).unwrap());
    for line in ["put a 1", &leased_put, "user add root:right", "auth enable"] {
        etcdctl(line);
    }

    let [ca, cert, user] =
        ["--etcd-cacert=ca.pem", "--etcd-cert=client.pem --etcd-key=client.key", "--etcd-user=root"];
    let import = |flags: &[&str], password: &str, code| {
        let mut import = scribe();
        import.current_dir(&certs).env("SCRIBE_API_KEY", ADMIN_KEY).env("ETCDCTL_PASSWORD", password);
        import.args(["--server", &node.url(), "import-etcd", &url]).args(flags.join(" ").split(' '));
        let output = import.output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(import(&[cert, user], "right", 3).contains("--etcd-cacert"));
    assert!(import(&[ca, user], "right", 3).contains("cannot read from etcd"));
    assert!(import(&[ca, cert], "right", 3).contains("--etcd-user"));
    assert!(import(&[ca, cert, user], "wrong", 3).contains("authentication failed"));
    import(&[ca, cert, user], "right", 0);
    for key in ["/a", "/b"] {
        assert_eq!(node.call("GET", key, &[("X-API-Key", ADMIN_KEY)], b"").body, b"1");
    }
}
