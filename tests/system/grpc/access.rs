//! `scribe.v1.Access`, reloading, and what the audit says of gRPC calls.

use scribe_ledger::wire::grpc::{etcd, scribe::*};
use serde_json::Value;
use support::{process::Spec, wait::wait_until};
use tonic::Code;

use crate::grpc::{
    ADMIN_KEY, APP_KEY, WITH_KEYS,
    channel::{Channel, next},
    etcd::{WATCH, watch},
    start,
};

const ME: &str = "/scribe.v1.Access/Me";
const LIST: &str = "/scribe.v1.Access/ListKeys";
const CREATE: &str = "/scribe.v1.Access/CreateKey";
const ROTATE: &str = "/scribe.v1.Access/RotateKey";
const REVOKE: &str = "/scribe.v1.Access/RevokeKey";
const AUDIT: &str = "/scribe.v1.Access/Audit";
const RELOAD: &str = "/scribe.v1.Cluster/ReloadConfig";

#[tokio::test]
async fn only_an_admin_creates_rotates_and_revokes_keys() {
    let (_home, node) = start(&WITH_KEYS);
    let with = |key: &str| Channel::to(node.spec.http).with("x-api-key", key);
    let root = with(ADMIN_KEY);
    for method in [LIST, CREATE, ROTATE, REVOKE, AUDIT, RELOAD, "/scribe.v1.Ledger/Records"] {
        assert_eq!(with(APP_KEY).refusal(method, ()).await.code(), Code::PermissionDenied, "{method}");
    }
    let create = |secs| CreateKeyRequest {
        name: "ann".into(),
        grants: "read-only".into(),
        expires_in_secs: Some(secs),
    };
    for secs in [0, u64::MAX] {
        assert_eq!(root.refusal(CREATE, create(secs)).await.code(), Code::InvalidArgument);
    }
    let old: ApiKey = root.call(CREATE, create(3_600)).await.unwrap();
    let listed: ListKeysResponse = root.call(LIST, ()).await.unwrap();
    assert_eq!(listed.keys, [ApiKey { key: String::new(), by: "root".into(), ..old.clone() }]);

    let new: ApiKey =
        root.call(ROTATE, RotateKeyRequest { id: old.id.clone(), overlap_secs: None }).await.unwrap();
    for key in [&old.key, &new.key] {
        let me: MeResponse = with(key).call(ME, ()).await.unwrap();
        assert_eq!([me.name(), &me.grants], ["ann", "read-only"]);
    }
    root.call::<()>(REVOKE, RevokeKeyRequest { id: old.id }).await.unwrap();
    assert_eq!(with(&old.key).refusal(ME, ()).await.code(), Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_etcd_watch_is_audited_without_its_key() {
    let (_home, mut node) = start(&[WITH_KEYS[0], WITH_KEYS[1], ("SECURITY_AUDIT_LEDGER", "true")]);
    let app = Channel::to(node.spec.http).with("token", APP_KEY);
    let mut stream = app.subscribe::<etcd::WatchResponse>(WATCH, watch("private-key", "", 0)).await.unwrap();
    assert!(next(&mut stream).await.unwrap().cancel_reason.contains("permission denied"));
    wait_until("the refusal is logged", || node.said().contains("authz_failure"));
    assert!(!node.said().contains("private-key"));

    // A stop writes the events that are still queued.
    node.stop();
    node.restart();
    let request =
        AuditRequest { who: Some("app".into()), event: Some("authz_failure".into()), ..Default::default() };
    let page: AuditResponse =
        Channel::to(node.spec.http).with("x-api-key", ADMIN_KEY).call(AUDIT, request).await.unwrap();
    let [event] = &page.events[..] else { panic!("{page:?}") };
    let event: Value = serde_json::from_str(event).unwrap();
    assert_eq!(
        [&event["resource"], &event["outcome"], &event["address"]],
        [WATCH, "failure", "127.0.0.0/24"]
    );
}

#[tokio::test]
async fn a_reload_names_the_changed_settings_or_the_mistake() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("node.toml");
    std::fs::write(&file, "").unwrap();
    let node = Spec::new(home.path(), 1).flags(&["--config", file.to_str().unwrap()]).start_ready();
    let channel = Channel::to(node.spec.http);
    std::fs::write(&file, "security.audit.ledger = true").unwrap();
    assert_eq!(
        channel.call::<ReloadConfigResponse>(RELOAD, ()).await.unwrap().changed,
        ["security.audit.ledger"]
    );
    std::fs::write(&file, "security.audit.leger = true").unwrap();
    assert!(channel.refusal(RELOAD, ()).await.message().contains("leger"));
}

#[tokio::test]
async fn a_key_beyond_its_part_of_the_connections_is_refused_and_a_shared_one_stays_open() {
    let (_home, node) = start(&[WITH_KEYS[0], WITH_KEYS[1], ("LIMITS_MAX_CONNECTIONS", "16")]);
    let connect = |key: &str| Channel::to(node.spec.http).with("x-api-key", key);
    let held = Vec::from_iter((0..8).map(|_| connect(APP_KEY)));
    for channel in &held {
        channel.call::<MeResponse>(ME, ()).await.unwrap();
    }
    assert_eq!(connect(APP_KEY).refusal(ME, ()).await.code(), Code::Unavailable);

    let shared = connect(ADMIN_KEY);
    let accepted = || {
        let metrics = node.call("GET", "/api/v1/metrics", &[("X-API-Key", ADMIN_KEY)], b"").json();
        metrics["network"]["connections_accepted_total"].as_u64().unwrap()
    };
    shared.call::<MeResponse>(ME, ()).await.unwrap();
    let before = accepted();
    assert_eq!(shared.with("x-api-key", APP_KEY).refusal(ME, ()).await.code(), Code::Unavailable);
    shared.call::<MeResponse>(ME, ()).await.unwrap();
    assert_eq!(accepted(), before + 1, "only the metrics took a new connection");
}

#[tokio::test]
async fn a_large_message_of_events_does_not_stand_in_its_own_way() {
    let sizes = [("PIPELINE_INGEST_BYTES_MAX", "8MiB"), ("LIMITS_MAX_BATCH_REQUEST_BYTES", "8MiB")];
    let (_home, node) = start(&[WITH_KEYS, sizes].concat());
    let events = vec!["x".repeat(10_000).into(); 250];
    let request = AppendEventsRequest { stream: "app".into(), events, ..Default::default() };
    let channel = Channel::to(node.spec.http).with("x-api-key", APP_KEY);
    let written: BatchResponse = channel.call("/scribe.v1.Events/Append", request).await.unwrap();
    assert_eq!(written.count, 250);
}
