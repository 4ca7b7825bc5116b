//! What this node answers to others about itself and the cluster, before and while it has a ledger.
//!
//! A node gives its word to one cluster, however many ask for it at the same time, and however often:
//!
//! ```text
//!  free ──── a cluster adopts it, or it has decided to join or to found ────► engaged
//!   ▲                                                                           │ its data directory says whose it is
//!   └── its own ledger holds nothing, and nobody has asked for it ◄─────────────┴──► of a cluster, for good
//! ```
//!
//! While a node's ledger takes in others it makes way for nobody: two that are told to take each other in would both be
//! given up. The one with the higher id waits then, and becomes the other's.
//!
//! A cluster that adopts the node hears yes only from behind the second step. It counts the node in by its incarnation
//! then, and sends it its log: a node that forgot its word in a crash, or was emptied once more by a call that came
//! late, would be a member that lacks what it has answered for.

use std::{fmt, future::ready, io, sync::Arc, time::Duration};

use base::env::{Lane, Network, PeerHandler};
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};
use types::NodeId;

use super::{
    admin::{Admin, Stay},
    bootstrap::Report,
    control::{ChangeRequest, ControlReply, ControlRequest, decode, encode},
};

type IsDroppable = Arc<dyn Fn() -> bool + Send + Sync>;

/// What a node serves others while it runs.
const LANES_OF_THE_NODE: [Lane; 4] = [Lane::Urgent, Lane::Append, Lane::Propose, Lane::Fetch];

/// How long a cluster that adopts the node is kept until the data directory is its own: a ledger without records has to
/// be stopped first.
const ADOPTION_PATIENCE: Duration = Duration::from_secs(12);

/// The answers. Cheap to clone.
#[derive(Clone)]
pub struct ControlServer(Arc<Inner>);

struct Inner {
    network: Arc<dyn Network>,
    standing: watch::Sender<Status>,
    node: Mutex<Option<Attached>>,
}

/// What this node says of itself, and what it is about to become.
struct Status {
    /// Names a cluster once the data directory belongs to it.
    report: Report,
    /// What the node is engaged for while it is of no cluster.
    engaged: Option<Intent>,
    /// Nodes that its ledger takes in, or may have taken in.
    takes_in: usize,
}

/// What a node has given its word for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    /// The node becomes a member of this cluster.
    Joins(String),
    /// The node bootstraps a cluster.
    Founds,
}

#[derive(Clone)]
struct Attached {
    admin: Admin,
    is_droppable: IsDroppable,
}

impl ControlServer {
    /// Answers on `network` from now on, saying `report` of this node.
    pub fn open(network: Arc<dyn Network>, report: Report) -> Self {
        let control = Self(Arc::new(Inner {
            network: Arc::clone(&network),
            standing: watch::Sender::new(Status { report, engaged: None, takes_in: 0 }),
            node: Mutex::default(),
        }));
        let handler: PeerHandler = {
            let control = control.clone();
            Arc::new(move |from, question| {
                let control = control.clone();
                Box::pin(async move { encode(&control.answer(from, decode(&question)?).await) })
            })
        };
        network.serve(Lane::Control, handler);
        control
    }

    /// What this node says of itself.
    pub fn report(&self) -> Report {
        self.0.standing.borrow().report.clone()
    }

    /// From now on it says this, and is engaged for nothing: its data directory is of the cluster that is named, or
    /// nobody's.
    pub fn set_report(&self, report: Report) {
        self.0.standing.send_modify(|standing| (standing.report, standing.engaged) = (report, None));
    }

    /// As [`ControlServer::set_report`], unless a cluster has adopted the node meanwhile.
    pub fn set_report_if_undecided(&self, report: Report) -> bool {
        self.0.standing.send_if_modified(|standing| {
            let is_free = standing.engaged.is_none();
            if is_free {
                standing.report = report;
            }
            is_free
        })
    }

    /// Engages a node that is free, and tells what it is engaged for now: whoever came first has its word.
    pub fn commit_to(&self, intent: Intent) -> Intent {
        let mut now = intent.clone();
        self.0.standing.send_if_modified(|standing| match &standing.engaged {
            Some(before) => {
                now = before.clone();
                false
            }
            None => {
                standing.engaged = Some(intent);
                true
            }
        });
        now
    }

    /// The cluster that the node is to become a member of, and is not yet.
    pub fn joins(&self) -> Option<String> {
        match &self.0.standing.borrow().engaged {
            Some(Intent::Joins(cluster_id)) => Some(cluster_id.clone()),
            Some(Intent::Founds) | None => None,
        }
    }

    /// Waits until there is one.
    pub async fn adopted(&self) -> String {
        let mut standing = self.0.standing.subscribe();
        loop {
            standing.mark_unchanged();
            if let Some(cluster_id) = self.joins() {
                return cluster_id;
            }
            // The control server holds the other end.
            let _ = standing.changed().await;
        }
    }

    /// A node runs, whose cluster can be changed through `admin`.
    pub fn attach(&self, admin: Admin, is_droppable: IsDroppable) {
        *self.0.node.lock() = Some(Attached { admin, is_droppable });
    }

    /// Nobody gets through to the node from now on, until it starts again: whoever asks hears that nothing was seen.
    pub fn shut(&self) {
        for lane in LANES_OF_THE_NODE {
            let handler: PeerHandler = Arc::new(|_from, _request| {
                let why = "this member is restarting";
                Box::pin(ready(Err(io::Error::new(io::ErrorKind::NotConnected, why))))
            });
            self.0.network.serve(lane, handler);
        }
    }

    /// The node does not run any more.
    pub fn detach(&self) {
        *self.0.node.lock() = None;
    }

    async fn answer(&self, from: NodeId, question: ControlRequest) -> ControlReply {
        let change_request = match question {
            ControlRequest::Who => return ControlReply::Me(self.report()),
            // An adoption may wait until the node has stopped, so it must hold no part of the node.
            ControlRequest::Adopt { cluster_id } => return self.adopt(from, cluster_id).await,
            ControlRequest::Change(change_request) => change_request,
        };
        let node = self.0.node.lock().clone();
        let Some(Attached { admin, .. }) = node else { return ControlReply::NotLed(None) };
        let is_joining =
            matches!(&change_request, ChangeRequest::Add { node, .. } if node.id == from && !node.has_state);
        match admin.is_member(from) && !is_joining {
            // A member has looked for the leader itself; a node without a log cannot.
            true => admin.answer(change_request).await,
            false => admin
                .fulfil(change_request)
                .await
                .map_or_else(|error| ControlReply::refused(&error), |()| ControlReply::Done),
        }
    }

    /// Becomes a member of this cluster, if the node is free, and answers when that is on disk.
    async fn adopt(&self, from: NodeId, cluster_id: String) -> ControlReply {
        let mut standing = self.0.standing.subscribe();
        let settled = async {
            loop {
                standing.mark_unchanged();
                if let Some(told) = self.consider(from, &cluster_id) {
                    return told;
                }
                // The control server holds the other end.
                let _ = standing.changed().await;
            }
        };
        timeout(ADOPTION_PATIENCE, settled).await.unwrap_or_else(|_| {
            let why = format!("node {} has not determined yet which cluster it belongs to", self.report().id);
            ControlReply::Refused { retry: true, why }
        })
    }

    /// The answer to a cluster that adopts this node, as soon as there is one; a node that is free is engaged to it.
    fn consider(&self, from: NodeId, cluster_id: &str) -> Option<ControlReply> {
        let node = self.0.node.lock().clone();
        let may_make_way = node.is_none_or(|node| (node.is_droppable)());
        let mut told = None;
        self.0.standing.send_if_modified(|standing| {
            let Report { id, cluster, .. } = &standing.report;
            match (cluster, &standing.engaged) {
                (Some(mine), _) if mine.cluster_id == cluster_id => told = Some(ControlReply::Done),
                (None, Some(_)) => {}
                (None, None) if may_make_way && standing.takes_in > 0 => {
                    let why = format!("node {id} is busy adding another node");
                    told = (*id < from).then_some(ControlReply::Refused { retry: true, why });
                }
                (None, None) if may_make_way => {
                    base::info!(cluster_id, "this node is being added to a cluster");
                    standing.engaged = Some(Intent::Joins(cluster_id.into()));
                    return true;
                }
                (Some(_), _) | (None, None) => {
                    let why =
                        format!("node {id} has a ledger of its own: start it on an empty data directory");
                    told = Some(ControlReply::Refused { retry: false, why });
                }
            }
            false
        });
        told
    }
}

impl Stay for ControlServer {
    fn stay(&self) -> bool {
        self.0.standing.send_if_modified(|standing| {
            let stays = standing.engaged.is_none();
            standing.takes_in += usize::from(stays);
            stays
        })
    }

    fn stay_no_longer(&self) {
        self.0.standing.send_modify(|standing| standing.takes_in -= 1);
    }
}

impl fmt::Debug for ControlServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ControlServer").field(&self.report()).finish()
    }
}
