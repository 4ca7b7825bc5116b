//! Members that come back at other addresses, and those who find them again.

use std::time::Duration;

use bytes::Bytes;
use scribe_ledger::env::{ANYBODY, Lane};
use support::wait::wait_until_async;

use super::{Node, Plan, node, plan, within};

/// Calls member 2 at the address that is known until it answers: others call again, too.
async fn reach(from: &Node, known: &str, lane: Lane) -> Bytes {
    within(async {
        loop {
            match from.call_at(2, known, lane, "a").await {
                Ok(answer) => return answer,
                Err(_) => tokio::time::sleep(Duration::from_millis(2)).await,
            }
        }
    })
    .await
}

async fn telling(node_id: u64) -> Node {
    Plan { tells: true, ..plan(node_id) }.start().await
}

/// Where a member was that is there no more.
async fn left(node_id: u64) -> String {
    let gone = node(node_id).await;
    gone.transport.stop().await;
    gone.address
}

#[tokio::test]
async fn a_member_that_has_moved_is_called_where_it_says_that_it_is() {
    let one = node(1).await;
    let two = telling(2).await;
    let old = two.address.clone();
    assert_eq!(one.call_at(2, &old, Lane::Append, "a").await.unwrap(), "Append 1 a");
    two.transport.stop().await;
    drop(two);
    wait_until_async("it is known to be away", || one.peer(2).is_some_and(|peer| peer.connections == 0))
        .await;

    let two = telling(2).await;
    assert_ne!(two.address, old);
    two.call(&one, Lane::Control, "here I am").await.unwrap();
    // Callers go on with what they know.
    for lane in [Lane::Append, Lane::Urgent] {
        assert_eq!(reach(&one, &old, lane).await, format!("{lane:?} 1 a"));
    }
}

#[tokio::test]
async fn a_member_found_at_a_listed_address_is_called_there() {
    let (one, two, old) = (node(1).await, telling(2).await, left(2).await);
    one.call_at(2, &old, Lane::Append, "").await.unwrap_err();
    one.call_at(ANYBODY, &two.address, Lane::Control, "who?").await.unwrap();
    assert_eq!(reach(&one, &old, Lane::Append).await, "Append 1 a");
}

/// It has the id, the incarnation and the secret of the member, and may listen where members are looked for.
#[tokio::test]
async fn a_copy_is_not_called_in_a_member_s_place() {
    let (one, two, copy) = (node(1).await, telling(2).await, telling(2).await);
    let old = left(2).await;
    two.call(&one, Lane::Control, "here I am").await.unwrap();
    one.call_at(ANYBODY, &copy.address, Lane::Control, "who?").await.unwrap();
    copy.call(&one, Lane::Control, "here I am").await.unwrap_err();
    assert_eq!(reach(&one, &old, Lane::Append).await, "Append 1 a");
    let connected = copy.transport.peers().into_iter().map(|peer| peer.connections).sum::<usize>();
    assert_eq!(connected, 1, "the one that has looked for somebody");
}
