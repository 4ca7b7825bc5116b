//! `scribe verify --url … --all`: computes the signed root from every record that a server gives.

use client::{Client, ClientError, RecordFilter};
use futures_util::{StreamExt, stream};
use proof::{
    error::Code,
    evidence::mark_of_line,
    proof::{checkpoint::Checkpoint, frontier::Frontier, leaf::Leaf},
    types::Record,
};
use verify::{Distrust, RecordAnswer};

use crate::cli::{
    Failure,
    export::parse::{parse_records, split_lines},
    patience::until_answered,
    visitor::{Trouble, get},
};

/// Single records that are asked for at once.
const REQUESTS: usize = 16;

/// Gives the number of erased values, of which only the hashes were checked.
pub(super) async fn check(client: &Client, checkpoint: &Checkpoint) -> Result<u64, Trouble> {
    let (filter, size, mut tree) = (RecordFilter::default(), checkpoint.size(), Frontier::default());
    let (mut transfer, mut erased) = (client.record_lines(&filter, 0..size).accepting_removed(), 0);
    while let Some(lines) = until_answered(async || transfer.next().await).await.map_err(unread)? {
        for (Record { seq, op, timestamp_ms, key, value }, line) in
            parse_records(&lines)?.0.into_iter().zip(split_lines(&lines))
        {
            if tree.size() < seq.0 {
                add_internal(client, &mut tree, seq.0.min(size)).await?;
            }
            let mut leaf = Leaf::of(op, seq, timestamp_ms, &key, &value);
            if let Some(mark) = mark_of_line(line) {
                (leaf.value_commit, erased) = (mark.value_sha256, erased + 1);
            }
            tree.append(leaf.hash());
        }
    }
    add_internal(client, &mut tree, size).await?;
    if tree.root() == *checkpoint.root() {
        return check_reported_damage(client).await.map(|()| erased);
    }
    Err(Distrust(format!(
        "its {size} records have the root {}, and it has signed {}",
        tree.root(),
        checkpoint.root()
    ))
    .into())
}

/// A server may give good records from its cache while their stored copies are damaged. Not every key may read the status.
async fn check_reported_damage(client: &Client) -> Result<(), Trouble> {
    let status = client.get_json("/api/v1/status").await.unwrap_or_default();
    let integrity = &status["integrity"];
    if integrity["state"] != "damaged" {
        return Ok(());
    }
    let summary = integrity["summary"].as_str().unwrap_or_default().escape_debug();
    Err(Failure::Failed(format!("all records lead to the signed root, but the server reports that a stored copy is damaged ({summary})")).into())
}

/// Adds the records up to `end` one by one: a range leaves out the ledger's own.
async fn add_internal(client: &Client, tree: &mut Frontier, end: u64) -> Result<(), Trouble> {
    let ask = |seq| async move { get(client, &format!("/api/v1/records/{seq}")).await };
    let mut answers = stream::iter(tree.size()..end).map(ask).buffered(REQUESTS);
    while let Some(answer) = answers.next().await {
        let RecordAnswer { seq, op, timestamp_ms, key, value } = RecordAnswer::read(answer.map_err(unread)?)?;
        tree.append(Leaf::of(op, seq, timestamp_ms, &key, &value.unwrap_or_default()).hash());
    }
    Ok(())
}

/// A server that reports damage has answered the question.
fn unread(error: ClientError) -> Trouble {
    if error.slug() == Code::Corrupt.slug() {
        return Failure::Failed(format!("the server cannot give all of its records: {error}")).into();
    }
    error.into()
}
