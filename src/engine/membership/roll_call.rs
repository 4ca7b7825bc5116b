//! Whether the members of a stopped node's cluster are still there, so that nobody makes a second ledger of one that lives.
//!
//! ```text
//! each address ── refused by its machine ─► nobody runs there
//!              ── "who are you?" ─────────► a member of this cluster, or somebody else
//!              ── anything else ──────────► silent: nothing can be told
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
    time::Duration,
};

use base::{
    config::Config,
    env::{ANYBODY, Env},
    tls::ClusterSecrets,
};
use futures_util::future::join_all;
use replication::{
    cluster::{
        peer::ANSWER_TIMEOUT,
        transport::{Bounds, Identity as TransportIdentity, Objection, Setup, Transport},
    },
    raft::Member,
};
use store::state::settings::FEATURE_LEVEL;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    time::timeout,
};
use types::{
    NodeId,
    error::{Error, Result},
};

use super::control::{ControlReply, ControlRequest, Unanswered, ask};
use crate::node::{Identity, Survey};

/// How long a machine has to accept or refuse a connection.
const CONNECT_PATIENCE: Duration = Duration::from_secs(2);

/// What is known of the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No majority is there, with this node or without it.
    Lost {
        /// Members that run all the same.
        alive: BTreeSet<NodeId>,
    },
    /// With this node there is a majority of the members that run.
    Alive(BTreeSet<NodeId>),
    /// There may be one: of these addresses nothing can be told, and why.
    Silent(BTreeMap<String, String>),
    /// At these addresses are nodes of another cluster now, which may have gone on with the ledger.
    Taken(BTreeSet<String>),
}

/// What was found at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RollCallReply {
    /// Nobody, or a node that is of no cluster.
    Nobody,
    /// A node of another cluster.
    Stranger,
    /// A member of the cluster.
    Member(NodeId),
    /// Something that does not say.
    Silent(String),
}

/// Asks the members that `survey` names, at their addresses and at `cluster.peers` of `config`, in the name of the stopped
/// node `me`.
///
/// # Errors
/// [`Code::Io`](types::error::Code::Io) when this machine has no port to talk from.
pub async fn call_roll(env: &Env, config: &Config, me: &Identity, survey: &Survey) -> Result<Verdict> {
    let others = survey.members.iter().filter(|(id, _)| **id != me.node_id);
    let mut addresses: BTreeSet<&str> = others.map(|(_, member)| member.raft_addr.as_str()).collect();
    addresses.extend(config.cluster.peers.iter().map(String::as_str));
    addresses.remove("");
    let listener = TcpListener::bind(("127.0.0.1", 0)).await;
    let listener = listener.map_err(|e| Error::io("binding a port to contact the members", &e))?;
    let (_cluster_id, cluster_id) = watch::channel(me.cluster_id.clone());
    let life =
        TransportIdentity { node_id: me.node_id, incarnation: me.incarnation, feature_level: FEATURE_LEVEL };
    let transport = Transport::start(
        listener,
        Setup {
            identity: life,
            cluster_id,
            // No member should call this process back.
            reached_at: String::new(),
            secrets: ClusterSecrets::of(&config.cluster),
            bounds: Bounds::default(),
            rng: env.rng.clone(),
            tasks: env.tasks.clone(),
        },
    );
    let heard = join_all(addresses.into_iter().map(|address| {
        let transport = &transport;
        async move { (address.to_owned(), hear(transport, address, &me.cluster_id).await) }
    }));
    let mut heard = heard.await;
    transport.stop().await;
    // Nobody was asked for these.
    let nowhere = |(id, member): (&NodeId, &Member)| {
        let why = "its address is not in the log: pass it with --peers";
        let is_unknown = *id != me.node_id && member.raft_addr.is_empty();
        is_unknown.then(|| (format!("node {id}"), RollCallReply::Silent(why.into())))
    };
    heard.extend(survey.members.iter().filter_map(nowhere));
    Ok(judge(me.node_id, &survey.voters, heard))
}

async fn hear(transport: &Transport, address: &str, cluster_id: &str) -> RollCallReply {
    match timeout(CONNECT_PATIENCE, TcpStream::connect(address)).await {
        Ok(Ok(_)) => {}
        // Its machine says so itself.
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return RollCallReply::Nobody,
        Ok(Err(error)) => return RollCallReply::Silent(error.to_string()),
        Err(_) => return RollCallReply::Silent(format!("no answer within {CONNECT_PATIENCE:?}")),
    }
    match ask(transport, ANYBODY, address, &ControlRequest::Who, ANSWER_TIMEOUT).await {
        Ok(ControlReply::Me(report)) => match report.cluster {
            Some(cluster) if cluster.cluster_id != cluster_id => RollCallReply::Stranger,
            Some(cluster) if cluster.is_member => RollCallReply::Member(report.id),
            _ => RollCallReply::Nobody,
        },
        Ok(_) => RollCallReply::Silent("unexpected response: it may run a different version".into()),
        Err(Unanswered { objection: Some(Objection::Cluster), .. }) => RollCallReply::Stranger,
        Err(Unanswered { error, .. }) => RollCallReply::Silent(error.message().to_owned()),
    }
}

/// Whether those who were heard are a majority together with the node `me`, or may be.
fn judge(me: NodeId, voters: &[BTreeSet<NodeId>], heard: Vec<(String, RollCallReply)>) -> Verdict {
    let (mut alive, mut silent, mut taken) = (BTreeSet::new(), BTreeMap::new(), BTreeSet::new());
    for (address, heard) in heard {
        match heard {
            RollCallReply::Nobody => {}
            RollCallReply::Stranger => drop(taken.insert(address)),
            RollCallReply::Member(id) => drop(alive.insert(id)),
            RollCallReply::Silent(why) => drop(silent.insert(address, why)),
        }
    }
    let is_majority = |further: usize| {
        voters.iter().all(|voters| {
            let there = voters.iter().filter(|voter| **voter == me || alive.contains(voter)).count();
            (there + further) * 2 > voters.len()
        })
    };
    match (is_majority(0), is_majority(silent.len())) {
        (true, _) => Verdict::Alive(alive),
        (false, _) if !taken.is_empty() => Verdict::Taken(taken),
        (false, true) => Verdict::Silent(silent),
        (false, false) => Verdict::Lost { alive },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_that_is_there_or_may_be_is_told() {
        let judged = |voters: &[&[NodeId]], who: &[RollCallReply]| {
            let voters: Vec<BTreeSet<NodeId>> =
                voters.iter().map(|ids| ids.iter().copied().collect()).collect();
            let heard = who.iter().cloned().enumerate().map(|(n, heard)| (n.to_string(), heard));
            match judge(1, &voters, heard.collect()) {
                Verdict::Lost { alive } => format!("lost {alive:?}"),
                Verdict::Alive(alive) => format!("alive {alive:?}"),
                Verdict::Silent(silent) => format!("silent {}", silent.len()),
                Verdict::Taken(taken) => format!("taken {}", taken.len()),
            }
        };
        let (nobody, silent) = (RollCallReply::Nobody, RollCallReply::Silent(String::new()));
        let three: &[&[NodeId]] = &[&[1, 2, 3]];
        assert_eq!(judged(three, &[nobody.clone(), nobody.clone()]), "lost {}");
        assert_eq!(judged(three, &[nobody.clone(), RollCallReply::Member(2)]), "alive {2}");
        assert_eq!(judged(three, &[nobody.clone(), silent.clone()]), "silent 1");
        // A replica does not vote, and one of five is not enough.
        assert_eq!(judged(three, &[RollCallReply::Member(7)]), "lost {7}");
        let five: &[&[NodeId]] = &[&[1, 2, 3, 4, 5]];
        assert_eq!(judged(five, &[RollCallReply::Member(2), nobody.clone()]), "lost {2}");
        assert_eq!(judged(five, &[RollCallReply::Member(2), silent.clone()]), "silent 1");
        assert_eq!(judged(five, std::slice::from_ref(&silent)), "lost {}");
        assert_eq!(judged(five, &[nobody.clone(), RollCallReply::Stranger]), "taken 1");
        // While voters change, both majorities are needed.
        let joint: &[&[NodeId]] = &[&[1, 2, 3], &[1, 4, 5]];
        assert_eq!(judged(joint, &[RollCallReply::Member(2)]), "lost {2}");
        assert_eq!(judged(joint, &[RollCallReply::Member(2), RollCallReply::Member(5)]), "alive {2, 5}");
        assert_eq!(judged(joint, &[RollCallReply::Member(2), silent]), "silent 1");
    }
}
