//! Fetches leaves by position, and proves each against a checkpoint.

use std::collections::BTreeMap;

use client::Client;
use futures_util::{StreamExt, TryStreamExt, stream};
use proof::{
    bundle::decode_entries,
    checkpoint::Checkpoint,
    hash::leaf_hash,
    inclusion::verify_inclusion,
    leaf::Leaf,
    range::RangeCheck,
    tile::{TILE_WIDTH, Tile, TilePath},
};
use verify::{Distrust, InclusionAnswer};

use crate::verify::visitor::{Trouble, get, get_bytes};

/// Requests in flight.
const FETCHED_AT_ONCE: usize = 8;

/// The leaves of `tree` at these positions, which ascend and are within it.
pub(super) async fn proven(
    client: &Client,
    tree: &Checkpoint,
    positions: &[u64],
) -> Result<BTreeMap<u64, Leaf>, Trouble> {
    let width = u64::from(TILE_WIDTH);
    let of_tile = |positions| in_one_tile(client, tree, positions);
    let tiles = stream::iter(positions.chunk_by(|a, b| a / width == b / width)).map(of_tile);
    let leaves: Vec<(u64, Leaf)> = tiles.buffered(FETCHED_AT_ONCE).try_concat().await?;
    match leaves.iter().find(|(seq, leaf)| leaf.seq.0 != *seq) {
        Some((seq, leaf)) => {
            Err(Distrust(format!("expected the leaf of record {seq}, got the leaf of record {}", leaf.seq))
                .into())
        }
        None => Ok(leaves.into_iter().collect()),
    }
}

async fn in_one_tile(
    client: &Client,
    tree: &Checkpoint,
    positions: &[u64],
) -> Result<Vec<(u64, Leaf)>, Trouble> {
    let (first, last) = match *positions {
        [] => return Ok(Vec::new()),
        [seq] => return Ok(vec![single(client, tree, seq).await?]),
        [first, .., last] => (first, last),
    };
    let width = u64::from(TILE_WIDTH);
    let outside = || {
        Distrust(format!("record {last} is not among the {} records that the server has signed", tree.size()))
    };
    let tile =
        Tile::of_tree(0, first / width, tree.size()).filter(|_| last < tree.size()).ok_or_else(outside)?;
    let path = format!("/tile/{}", TilePath::Entries(tile));
    let bundle = match get_bytes(client, &path).await {
        Err(error) if error.is_removed() => {
            return stream::iter(positions).then(|seq| single(client, tree, *seq)).try_collect().await;
        }
        bundle => bundle?,
    };
    let entries = decode_entries(tile, &bundle)?;
    let entry = |seq: u64| entries[(seq % width) as usize];
    let (of_first, of_last) = (inclusion(client, tree, first).await?, inclusion(client, tree, last).await?);
    let mut range = RangeCheck::begin(tree, first, leaf_hash(entry(first)), &of_first.siblings)?;
    (first + 1..=last).for_each(|seq| range.push(leaf_hash(entry(seq))));
    range.finish(&of_last.siblings)?;
    positions.iter().map(|seq| Ok((*seq, Leaf::decode(entry(*seq))?))).collect()
}

async fn single(client: &Client, tree: &Checkpoint, seq: u64) -> Result<(u64, Leaf), Trouble> {
    let proof = inclusion(client, tree, seq).await?;
    verify_inclusion(&proof.leaf.hash(), seq, tree.size(), &proof.siblings, tree.root())?;
    Ok((seq, proof.leaf))
}

async fn inclusion(client: &Client, tree: &Checkpoint, seq: u64) -> Result<InclusionAnswer, Trouble> {
    let path = format!("/api/v1/proofs/inclusion/{seq}?size={}", tree.size());
    Ok(InclusionAnswer::read(get(client, &path).await?)?)
}
