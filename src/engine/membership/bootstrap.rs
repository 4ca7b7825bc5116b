//! What a node without a ledger does when it starts: found one, join one, wait, or give up. One that has a ledger goes on
//! with it, whoever else is around.
//!
//! Takes what the node is, what its configuration asks for and what the nodes it hears say of themselves; gives one
//! [`Decision`]. A pure function: hearing, waiting and doing are the caller's, who comes back with every news until the
//! answer is something other than [`Decision::Wait`].
//!
//! ```text
//!  its id is another's ─► Refuse
//!  somebody belongs to a cluster ─► Join            two clusters, or no member of it is heard ─► Wait
//!    │ nobody does
//!  comes back after a loss ─► Wait
//!  has no way to find others ─► FoundAlone
//!  some are not heard yet, or unclear ─► Wait
//!  told to bootstrap ─► FoundAlone
//!  fewer than expected ─► Wait
//!  the lowest id among the expected ─► FoundWith    all others ─► Wait, and join what it founds
//! ```
//!
//! Founding is the one step that cannot be taken back: two nodes that found make two ledgers, and both take
//! records. So nothing is founded while anybody reports a cluster, nor before all who could report one were heard
//! or given up; and those who found together agree by rule, not by talk: the lowest ids are the founders, the
//! lowest of them founds. Whoever sees the same nodes decides the same. More nodes than expected that start at
//! once and do not all see each other could still divide; start the further ones when the cluster is there.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use types::NodeId;

use super::announcement::Presence;

/// Where a node is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Addresses {
    /// By other members, `HOST:PORT`.
    pub raft_addr: String,
    /// By clients, `HOST:PORT`.
    pub http_addr: String,
}

/// The node that decides.
#[derive(Clone, Debug)]
pub struct Me {
    /// Its id.
    pub id: NodeId,
    /// Which of the processes or directories with this id it is.
    pub incarnation: u64,
    /// What it tells others to use.
    pub addresses: Addresses,
    /// The cluster that it was about to found when it was stopped: others may wait for it.
    pub founds: Option<String>,
}

/// What the configuration asks for.
#[derive(Clone, Copy, Debug)]
pub struct BootstrapOptions {
    /// `node.bootstrap`
    pub bootstrap: bool,
    /// `node.rejoin`
    pub rejoin: bool,
    /// `cluster.bootstrap_expect`; 0 is taken as 1.
    pub expect: usize,
    /// Whether there are peers or discovery at all.
    pub finds_others: bool,
}

/// What a node says of itself. Two reports with one id and one incarnation are of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Its id.
    pub id: NodeId,
    /// Which of the processes or directories with this id it is.
    pub incarnation: u64,
    /// What it tells others to use.
    pub addresses: Addresses,
    /// The cluster it belongs to, or is to belong to.
    pub cluster: Option<ClusterClaim>,
    /// Whether the node has a log.
    pub has_state: bool,
}

/// The cluster of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterClaim {
    /// Which.
    pub cluster_id: String,
    /// Whether the cluster counts the node in; if not, nothing can be asked of it.
    pub is_member: bool,
}

/// What an announcement tells: whoever has a log of a cluster was counted in by it.
impl From<&Presence> for Report {
    fn from(presence: &Presence) -> Self {
        let belonging =
            ClusterClaim { cluster_id: presence.cluster_id.clone(), is_member: presence.has_state };
        Self {
            id: presence.node_id,
            incarnation: presence.incarnation,
            addresses: Addresses {
                raft_addr: presence.raft_addr.clone(),
                http_addr: presence.http_addr.clone(),
            },
            cluster: (!presence.cluster_id.is_empty()).then_some(belonging),
            has_state: presence.has_state,
        }
    }
}

/// What to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Found a ledger with no other member.
    BootstrapAlone,
    /// Found a ledger with these voters, this node among them.
    BootstrapWith(BTreeMap<NodeId, Addresses>),
    /// Ask the leader of this cluster, through any of its members, to be added. For one of its founders that
    /// changes nothing: it is a member already.
    Join {
        /// Which cluster.
        cluster_id: String,
        /// Members of it that are heard, at least one.
        members: BTreeMap<NodeId, Addresses>,
    },
    /// Nothing yet, for this reason; ask again.
    Wait(String),
    /// Stop, for this reason: waiting would not mend it.
    Refuse(String),
}

/// Decides.
///
/// `reports` are those of all nodes that are heard now, this one's own among them or not, in any order. `unheard`
/// counts the sources that may still report a cluster: listed peers that have neither answered nor been tried
/// long enough to be given up, and one for announcements that have not been listened for long enough.
#[must_use]
pub fn decide(me: &Me, options: BootstrapOptions, reports: &[Report], unheard: usize) -> Decision {
    let others: Vec<&Report> = reports.iter().filter(|report| !is_me(me, report)).collect();
    if let Some(double) = others.iter().find(|other| other.id == me.id) {
        return Decision::Refuse(same_id(me.id, double));
    }
    if let Some(decision) = join(me, &others) {
        return decision;
    }
    if options.rejoin {
        return Decision::Wait("no cluster to rejoin is reachable".into());
    }
    if !options.finds_others {
        return Decision::BootstrapAlone;
    }
    if let Some(why) = why_not_found(&others, unheard) {
        return Decision::Wait(why);
    }
    if options.bootstrap {
        return Decision::BootstrapAlone;
    }
    found_together(me, options.expect, &others)
}

fn is_me(me: &Me, report: &Report) -> bool {
    // A copied data directory has the incarnation of its original, but not its address.
    (report.id, report.incarnation) == (me.id, me.incarnation)
        && report.addresses.raft_addr == me.addresses.raft_addr
}

/// Joining, or what is in its way; `None` when nobody belongs to a cluster, or only to the one that this node has yet to
/// found.
fn join(me: &Me, others: &[&Report]) -> Option<Decision> {
    let mut clusters: BTreeMap<&str, BTreeMap<NodeId, Addresses>> = BTreeMap::new();
    for other in others {
        if let Some(ClusterClaim { cluster_id, is_member }) = &other.cluster
            && (*is_member || me.founds.as_ref() != Some(cluster_id))
        {
            let members = clusters.entry(cluster_id).or_default();
            if *is_member {
                members.insert(other.id, other.addresses.clone());
            }
        }
    }
    let (cluster_id, members) = clusters.pop_first()?;
    Some(if let Some((another, _)) = clusters.pop_first() {
        Decision::Wait(format!(
            "the reachable nodes belong to different clusters, {cluster_id} and {another}: list only one cluster's \
             nodes in cluster.peers"
        ))
    } else if members.is_empty() {
        Decision::Wait(format!(
            "no member of cluster {cluster_id} is reachable, only nodes that want to join it"
        ))
    } else {
        Decision::Join { cluster_id: cluster_id.into(), members }
    })
}

/// Why nothing may be founded although nobody reports a cluster.
fn why_not_found(others: &[&Report], unheard: usize) -> Option<String> {
    if let Some(other) = others.iter().find(|other| other.has_state) {
        // Still reading its log, perhaps; what it belongs to decides what this node does.
        return Some(format!("node {} has a log but has not reported its cluster yet", other.id));
    }
    let mut seen = BTreeMap::new();
    for other in others {
        let known = seen.entry(other.id).or_insert(other);
        if known.incarnation != other.incarnation {
            let (one, two) = (&known.addresses.raft_addr, &other.addresses.raft_addr);
            return Some(format!("node id {} is used twice, at {one} and at {two}", other.id));
        }
    }
    (unheard > 0).then(|| {
        format!("no response yet from {unheard} of the peers, which may already belong to a cluster")
    })
}

fn found_together(me: &Me, expect: usize, others: &[&Report]) -> Decision {
    if expect <= 1 {
        return Decision::Wait(
            "no reachable node belongs to a cluster: start one of them with --bootstrap, or set \
             cluster.bootstrap_expect on all nodes to the initial cluster size"
                .into(),
        );
    }
    let mut nodes: BTreeMap<NodeId, &Addresses> =
        others.iter().map(|other| (other.id, &other.addresses)).collect();
    nodes.insert(me.id, &me.addresses);
    let ids: BTreeSet<NodeId> = nodes.keys().copied().take(expect).collect();
    if ids.len() < expect {
        return Decision::Wait(format!("{} of {expect} nodes found: {}", ids.len(), listed(&ids)));
    }
    match ids.first() {
        Some(first) if *first == me.id => Decision::BootstrapWith(
            nodes.into_iter().take(expect).map(|(id, addresses)| (id, addresses.clone())).collect(),
        ),
        first => Decision::Wait(format!(
            "node {} will bootstrap the cluster of nodes {}",
            first.copied().unwrap_or_default(),
            listed(&ids)
        )),
    }
}

fn listed(ids: &BTreeSet<NodeId>) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn same_id(id: NodeId, double: &Report) -> String {
    format!(
        "node id {id} is used twice, here and at {}: ids must be unique and cannot be reused; set another node.id",
        double.addresses.raft_addr
    )
}

#[cfg(test)]
mod tests;
