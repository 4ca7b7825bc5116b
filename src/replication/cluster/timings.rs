//! Asks all members when they worked on the records of traced writes.

use std::{collections::BTreeMap, time::Duration};

use base::{
    env::Network,
    trace::{Timeline, Timings},
};
use futures_util::future::join_all;
use types::{NodeId, Seq};

use super::{message::Question, peer::Peer};
use crate::raft::Consensus;

/// Short, because the other members forget their timings while a silent one is waited for.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The timings of these records by member. A member that is away, or too old to know the question, is left out.
pub async fn of_all_members(
    consensus: &Consensus,
    network: &dyn Network,
    own: &Timeline,
    records: &[Seq],
) -> BTreeMap<NodeId, BTreeMap<Seq, Timings>> {
    if records.is_empty() {
        return BTreeMap::new();
    }
    let question = &Question::Timings(records.to_vec());
    let asked = consensus.positions().members.into_iter().map(|(id, member)| async move {
        let timings = if id == consensus.id() {
            own.timings(records)
        } else {
            let answer = Peer { network, id, address: &member.raft_addr }.ask(question, TIMEOUT).await;
            serde_json::from_slice(&answer.ok()?).ok()?
        };
        Some((id, records.iter().copied().zip(timings).collect()))
    });
    join_all(asked).await.into_iter().flatten().collect()
}
