//! What the archive relies on in its requests to a bucket, whatever the SDK's defaults are: new connections after server errors,
//! commands that outlast an outage, the range that was asked for, and plain requests.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use hyper::Method;
use scribe_ledger::archive::{
    Store, Trouble,
    s3::{S3Options, S3Store},
};
use support::programs::{self, exits_with};

use super::{
    faults::{BYTES, with_object},
    ledger::ledger,
    verifying::archive,
};
use crate::s3_server::{BUCKET, Fault, Server};

/// After an update of the SDK, a node kept a connection that only answered 500, and archived nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_answers_with_a_server_error_is_not_used_again() {
    let (server, _, at) = with_object().await;
    // With single attempts, each call shows which connection it got.
    let store = S3Store::new(S3Options { attempts: 1, ..server.options() }).unwrap();
    for (status, code) in [(500, "InternalError"), (502, ""), (503, "SlowDown"), (504, ""), (520, "")] {
        let fault = Fault::Error(status, code);
        let call = async |method: &Method| match *method {
            Method::GET => store.get(&at).await.map(drop),
            Method::HEAD => store.head(&at).await.map(drop),
            _ => store.put_again(&at, Bytes::from_static(BYTES).into()).await,
        };
        for method in [Method::GET, Method::HEAD, Method::PUT] {
            // A call that comes before its predecessor's connection is back in the pool opens another.
            let (before, mut calls) = (server.fired(fault), 0);
            while server.fired(fault) == before {
                server.break_open_connections(fault);
                let _ = call(&method).await;
            }
            while call(&method).await.is_err() {
                calls += 1;
                assert!(calls < 20, "{method} keeps a connection that answers {status} {code}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_read_of_a_command_outlasts_each_kind_of_outage() {
    let outlasts = async |fault, times| {
        let (server, _, at) = with_object().await;
        let store = S3Store::new(server.options().within(Duration::from_secs(600))).unwrap();
        server.arm(Method::GET, fault, times);
        assert_eq!(store.get_range(&at, 6, 20).await.unwrap(), BYTES[6..26], "{fault:?}");
        if matches!(fault, Fault::Short | Fault::Shifted) {
            return assert_eq!(server.fired(fault), times);
        }
        server.arm(Method::GET, fault, times);
        assert_eq!(store.get(&at).await.unwrap().bytes, BYTES, "{fault:?}");
        server.arm(Method::GET, fault, times);
        assert_eq!(store.list("dir", None).await.unwrap().names, std::slice::from_ref(&at), "{fault:?}");
        if fault != Fault::Cut {
            server.arm(Method::HEAD, fault, times);
            assert_eq!(store.head(&at).await.unwrap(), BYTES.len() as u64, "{fault:?}");
        }
        assert!(server.fired(fault) >= 3 * times, "{fault:?}");
    };
    tokio::join!(
        outlasts(Fault::Error(503, "ServiceUnavailable"), 10),
        outlasts(Fault::Error(500, "InternalError"), 10),
        outlasts(Fault::SlowDown, 10),
        outlasts(Fault::LostRequest, 10),
        outlasts(Fault::Cut, 4),
        outlasts(Fault::Short, 4),
        outlasts(Fault::Shifted, 4),
    );
}

/// One second of 503 once ended a restore.
#[tokio::test(flavor = "multi_thread")]
async fn commands_outlast_an_outage_until_their_timeout() {
    let (server, home) = (Server::start().await, tempfile::tempdir().unwrap());
    archive(Arc::new(server.store()), &ledger(&[40])).await;
    let (place, dir) = (format!("s3://{BUCKET}/some/prefix"), home.path().to_str().unwrap());
    let outage = Fault::Error(503, "ServiceUnavailable");
    let scribe = |arguments: &[&str], failures, timeout| {
        server.revive();
        server.arm(Method::GET, outage, failures);
        let mut command = programs::scribe();
        command.envs(server.environment()).args(arguments).args(["--timeout", timeout]);
        command.env("SCRIBE_STORAGE_S3_BUCKET", BUCKET).env("SCRIBE_STORAGE_S3_PREFIX", "some/prefix");
        command.env("SCRIBE_NETWORK_CLIENT_PORT", "0").env("SCRIBE_NETWORK_RAFT_TCP_PORT", "0");
        command.output().unwrap()
    };
    let verify = ["verify", "--archive", &place];
    exits_with(&scribe(&verify, 10, "600"), 0);
    exits_with(&scribe(&["restore", "--from", &place, "--data-dir", &format!("{dir}/new")], 10, "600"), 0);
    let doctor = scribe(&["doctor", "--data-dir", &format!("{dir}/empty")], 10, "600");
    assert!(String::from_utf8_lossy(&doctor.stdout).contains("contains ledger"), "{doctor:?}");
    assert_eq!(server.fired(outage), 30);
    let said = exits_with(&scribe(&verify, u64::MAX, "1"), 3);
    assert!(said.contains("Gave up after 1 s (--timeout)"), "{said}");
}

/// Such bytes would fail their hash, and a whole object would count as damaged.
#[tokio::test(flavor = "multi_thread")]
async fn another_range_is_neither_taken_nor_damage() {
    let (server, store, at) = with_object().await;
    server.arm(Method::GET, Fault::Shifted, u64::MAX);
    let error = store.get_range(&at, 6, 20).await.unwrap_err();
    assert_eq!(error.trouble(), Trouble::Away, "{error}");
    assert!(error.to_string().contains("asked for bytes 6-25, got bytes 7-26"), "{error}");
}

/// Some stores refuse the SDK's newer checksums, `aws-chunked` and `Expect`.
#[tokio::test(flavor = "multi_thread")]
async fn requests_have_only_headers_that_every_store_knows() {
    let (server, store, at) = with_object().await;
    store.put_again(&at, Bytes::from(vec![7; 3 << 20]).into()).await.unwrap();
    store.get_range(&at, 1, 2).await.unwrap();
    store.list("dir", None).await.unwrap();
    store.destroy(&at).await.unwrap();
    assert_eq!(
        Vec::from_iter(server.headers()).join(" "),
        "amz-sdk-invocation-id amz-sdk-request authorization content-length content-md5 content-type host if-none-match \
         range user-agent x-amz-content-sha256 x-amz-date x-amz-user-agent"
    );
}
