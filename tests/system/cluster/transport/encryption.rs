//! TLS between members: what the wire shows, relays, and changing secrets.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt;
use scribe_ledger::{
    env::{Lane, Network},
    tls::{HANDSHAKE_RECORD, members},
};
use support::wait::wait_until_async;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};

use super::{Plan, node, plan, proxy::Proxy, within};

/// The address of a relay that hands each connection, and one to `target`, to `carry`.
async fn relay<F: Future<Output = ()> + Send + 'static>(
    target: &str,
    carry: fn(TcpStream, TcpStream) -> F,
) -> String {
    let (listener, target) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), target.to_owned());
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            tokio::spawn(carry(near, TcpStream::connect(&target).await.unwrap()));
        }
    });
    address
}

#[tokio::test]
async fn requests_cannot_be_read_on_the_wire() {
    let (one, two) = (node(1).await, node(2).await);
    let proxy = Proxy::to(&two.address).await;
    one.call_at(2, &proxy.address, Lane::Propose, "confidential").await.unwrap();
    let heard = String::from_utf8_lossy(&proxy.heard.lock().unwrap()).into_owned();
    assert!(heard.starts_with('\x16') && !heard.contains("confidential") && !heard.contains("SCRB"));
}

#[tokio::test]
async fn a_relay_with_tls_sessions_of_its_own_is_refused() {
    let (one, two) = (node(1).await, node(2).await);
    let address = relay(&two.address, |near, far| async {
        let (mut near, mut far) =
            (members::accept(near).await.unwrap(), members::connect(far).await.unwrap());
        let _ = copy_bidirectional(&mut near, &mut far).await;
    });
    let error = one.call_at(2, &address.await, Lane::Propose, "pay").await.unwrap_err();
    assert!(error.to_string().contains("a different cluster secret"), "{error}");
    assert_eq!(two.traffic().connects, 0);
}

#[tokio::test]
async fn a_stripped_tls_hello_does_not_lead_to_clear_text() {
    let (one, two) = (node(1).await, node(2).await);
    let address = relay(&two.address, |mut near, mut far| async move {
        let mut first = [0];
        near.peek(&mut first).await.unwrap();
        if first != [HANDSHAKE_RECORD] {
            let _ = copy_bidirectional(&mut near, &mut far).await;
        }
    });
    let error = one.call_at(2, &address.await, Lane::Propose, "pay").await.unwrap_err();
    assert!(error.to_string().contains("the TLS handshake failed"), "{error}");
    assert_eq!(two.traffic().connects, 0);
}

#[tokio::test]
async fn a_new_secret_fails_no_call_and_keeps_their_order() {
    let (one, two) = (node(1).await, node(2).await);
    let seen = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let order = Arc::clone(&seen);
    two.transport.serve(
        Lane::Propose,
        Arc::new(move |_, request| {
            order.lock().push(request[0]);
            tokio::time::sleep(Duration::from_millis(20)).map(|()| Ok(request)).boxed()
        }),
    );
    two.secrets.replace([two.secrets.own(), b"new".to_vec()]);
    one.call(&two, Lane::Propose, vec![0]).await.unwrap();
    let mut calls = Vec::new();
    for number in 1..100 {
        calls.push(one.transport.call(2, &two.address, Lane::Propose, Bytes::from(vec![number])));
        if number == 50 {
            one.secrets.replace(["new"]);
        }
        tokio::task::yield_now().await;
    }
    within(futures_util::future::try_join_all(calls)).await.unwrap();
    two.secrets.replace(["new"]);
    one.call(&two, Lane::Propose, vec![100]).await.unwrap();
    assert!(seen.lock().iter().copied().eq(0..=100));
    assert_eq!(one.traffic().connects, 2);
}

#[tokio::test]
async fn dropping_a_secret_ends_the_connections_that_proved_it() {
    let (one, two) = (Plan { secret: Some(b"leaked"), ..plan(1) }.start().await, node(2).await);
    two.secrets.replace(["new", "leaked"]);
    one.call(&two, Lane::Append, "").await.unwrap();
    two.secrets.replace(["new"]);
    wait_until_async("the connection ends", || two.peer(1).unwrap().connections == 0).await;
    one.call(&two, Lane::Append, "").await.unwrap_err();
}
