//! The consumer against servers that answer what they are told.

use std::sync::{Arc, Mutex};

use tokio::{net::TcpListener, time::timeout};
use types::Seq;

use super::*;
use crate::{LossReason, tests::stub};

const FIRST: &str = r#"200 OK|{"records":[{"key":"a/0000000000000004","value":"x","op":"put","seq":4,"timestamp_ms":1}],"next":5,"from":0,"cursor":"c5","lag":2,"stream_exists":true}"#;
const MISSING: &str =
    r#"200 OK|{"records":[],"from":0,"next":0,"cursor":"c0","lag":0,"stream_exists":false,"warnings":["w"]}"#;

fn consumer(client: &Client) -> (Consumer, Arc<Mutex<Vec<String>>>) {
    let warnings = Arc::<Mutex<Vec<String>>>::default();
    let to = Arc::clone(&warnings);
    let warn = move |warning: &str| to.lock().unwrap().push(warning.to_owned());
    (client.consumer(&"a".parse().unwrap()).on_warning(warn), warnings)
}

#[tokio::test]
async fn failures_are_retried_or_raised_and_none_moves_the_cursor() {
    let (client, requests) = stub(vec![
        MISSING,
        MISSING,
        "500 Internal Server Error|{}",
        FIRST,
        r#"200 OK|{"records":[{"key":"b/0000000000000005","value":"x","seq":5}],"from":5,"next":6,"cursor":"c6","lag":0,"stream_exists":true}"#,
        r#"409 Conflict|{"type":"history-lost","reason":"other-ledger","parts_at":3,"cursor":"c3"}"#,
        MISSING,
    ])
    .await;
    let (mut consumer, warnings) = consumer(&client);
    for _ in 0..2 {
        assert!(consumer.next().await.unwrap().events.is_empty());
    }
    let batch = consumer.next().await.unwrap();
    assert_eq!((batch.events[0].seq, &*batch.cursor, batch.lag), (Seq(4), "c5", 2));
    assert_eq!(consumer.next().await.unwrap_err().slug(), BAD_ANSWER);
    let lost = consumer.next().await.unwrap_err().history_lost().cloned().unwrap();
    assert_eq!((lost.reason, lost.parts_at), (LossReason::OtherLedger, Seq(3)));
    consumer.with_cursor(Some(lost.cursor)).next().await.unwrap();

    let cursor_of =
        |request: String| request.split_once("cursor=").map_or("", |(_, rest)| &rest[..2]).to_owned();
    assert_eq!(Vec::from_iter(requests.try_iter().map(cursor_of)), ["", "c0", "c0", "c0", "c5", "c5", "c3"]);
    assert_eq!(
        *warnings.lock().unwrap(),
        ["stream a does not exist; the consumer waits for its first event", "w"]
    );
}

#[tokio::test]
async fn a_hung_server_is_left_although_every_call_is_dropped_early() {
    let hung = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (healthy, _requests) = stub(vec![FIRST]).await;
    let client =
        Client::new(&format!("http://{}", hung.local_addr().unwrap())).unwrap().or_any_of(vec![healthy]);
    let (mut consumer, _) = consumer(&client);
    for _ in 0..200 {
        if let Ok(batch) = timeout(Duration::from_millis(100), consumer.next()).await {
            return assert_eq!(batch.unwrap().cursor, "c5");
        }
    }
    panic!("the consumer has stayed with the hung server");
}
