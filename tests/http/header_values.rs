//! Header values outside ASCII, which the `http` crate's conversions from and to text refuse.

use scribe_ledger::client::{Client, WriteOptions};
use support::process::Spec;

#[tokio::test]
async fn an_idempotency_key_is_any_text_over_http_and_grpc() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let once = WriteOptions { condition: None, idempotency_key: Some("Bestellung-für-東京".into()) };
    let http = Client::new(&node.url()).unwrap();
    let grpc = http.clone().with_grpc().unwrap();
    for (client, is_replayed) in [(&http, false), (&http, true), (&grpc, true)] {
        assert_eq!(client.put(b"order", "paid".into(), &once).await.unwrap().replayed, is_replayed);
    }
}

#[test]
fn a_parameter_does_not_hide_the_media_type() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let send = |path, media_type: &str, body: &str| {
        let content_type = format!("{media_type}; name=\"Zürich\"");
        node.call("POST", path, &[("content-type", &content_type)], body.as_bytes()).is(200).json()
    };
    // As plain text these are three events, and as JSON one.
    assert_eq!(send("/api/v1/events/app", "text/plain", "{\n\"a\": 1\n}")["count"], 3);
    let found =
        send("/api/loki/api/v1/query_range", "application/x-www-form-urlencoded", "query={stream=\"app\"}");
    assert_eq!(found["status"], "success");
}
