//! Reads the values of a key's proven leaves. They are asked for by position, so that no later write can overtake them.

use client::{Client, ReadOptions, Version};
use proof::{key_map::LIMIT_MAX, leaf::Leaf};
use types::Op;
use verify::Distrust;

use crate::{
    Failure,
    verify::visitor::{Trouble, despite_lag},
};

/// The versions that these leaves stand for: consecutive records of `key`, newest first. With `is_stale`, a member that
/// lags may answer.
pub(super) async fn versions(
    client: &Client,
    key: &[u8],
    leaves: &[Leaf],
    is_stale: bool,
) -> Result<Vec<Version>, Trouble> {
    let mut versions = Vec::with_capacity(leaves.len());
    while let left @ [newest, ..] = &leaves[versions.len()..] {
        let given = match left {
            [Leaf { op: Op::Delete, .. }] => vec![(newest.seq, None)],
            [_] => {
                let options = ReadOptions { consistency: None, at: Some(newest.seq) };
                let item = despite_lag(|| client.get_item(key, &options)).await?;
                vec![(item.seq, item.value)]
            }
            _ => {
                let (limit, before) = (Some(left.len().min(LIMIT_MAX)), Some(newest.seq.plus(1)));
                let page = despite_lag(|| client.history(key, limit, before)).await?;
                page.into_iter().map(|version| (version.seq, version.value)).collect()
            }
        };
        if given.first().is_none_or(|(seq, _)| *seq < newest.seq) {
            let why = format!("the server did not return record {}, which is in the key's proof", newest.seq);
            return Err(match is_stale {
                true => {
                    Failure::Undecided(format!("cannot tell whether this member is behind: {why}")).into()
                }
                false => Distrust(why).into(),
            });
        }
        for (leaf, (given_seq, value)) in left.iter().zip(given) {
            let Leaf { seq, op, timestamp_ms, .. } = *leaf;
            if given_seq != seq || !leaf.commits_to(key, value.as_deref()) {
                return Err(Distrust(format!(
                    "the content returned for record {seq} does not match its leaf in the signed tree"
                ))
                .into());
            }
            versions.push(Version { seq, op, timestamp_ms: Some(timestamp_ms), value });
        }
    }
    Ok(versions)
}
