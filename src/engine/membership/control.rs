//! What nodes ask each other about the cluster itself: who is there, who shall belong to it, who shall lead.
//!
//! ```text
//! Who                          what the node says of itself: a Report
//! Adopt { cluster_id }         belong to this cluster from now on; whoever asks adds you to it
//! Change(…)                    asked of any member, done by the leader: add, remove, promote, hand over
//! ```
//!
//! Small and rare, so JSON, which lets versions add fields.

use std::{io, time::Duration};

use base::env::{Lane, Network};
use bytes::Bytes;
use replication::cluster::transport::{Objection, objection};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use super::bootstrap::Report;

/// A question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlRequest {
    /// Who are you?
    Who,
    /// Be this cluster's, if you hold no records of your own.
    Adopt {
        /// Which cluster.
        cluster_id: String,
    },
    /// Change the cluster, if you lead.
    Change(ChangeRequest),
}

/// A change that somebody wishes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeRequest {
    /// A node is to belong to the cluster.
    Add {
        /// What the node says of itself.
        node: Report,
        /// Whether it is to serve reads and never vote.
        // The name on the wire is that of the first release.
        #[serde(rename = "is_replica")]
        stays_learner: bool,
        /// Whether an operator has chosen that role. A node that asks for itself inherits the role of a member that it replaces.
        #[serde(default)]
        by_operator: bool,
        /// The member whose data directory the node has.
        #[serde(default)]
        replaces: Option<Predecessor>,
    },
    /// This member is to vote, beside those that do.
    Promote(NodeId),
    /// Members are to leave.
    Remove(Vec<NodeId>),
    /// These are to be the voters, and no others.
    Voters(Vec<NodeId>),
    /// Another voter is to lead.
    Lead(NodeId),
}

/// Whose data directory a node has that rejoins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    /// The old member.
    pub node_id: NodeId,
    /// Its cluster, which a restore or recovery may have ended since.
    pub cluster_id: String,
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlReply {
    /// To [`ControlRequest::Who`].
    Me(Report),
    /// The change is done.
    Done,
    /// Ask the leader, or later where none is known.
    NotLed(Option<NodeId>),
    /// The change cannot be done.
    Refused {
        /// Whether that may change by itself.
        retry: bool,
        /// Why.
        why: String,
    },
}

impl ControlReply {
    /// The answer to a question that failed.
    #[must_use]
    pub fn refused(error: &Error) -> Self {
        let retry = error.advice() == types::error::Advice::Retry;
        Self::Refused { retry, why: error.message().to_owned() }
    }
}

/// The bytes of a message.
///
/// # Errors
/// When memory is short.
pub fn encode<T: Serialize>(message: &T) -> io::Result<Bytes> {
    serde_json::to_vec(message).map(Bytes::from).map_err(io::Error::other)
}

/// Reads what [`encode`] wrote.
///
/// # Errors
/// `InvalidData` for anything else.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    serde_json::from_slice(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Why a question has no answer.
#[derive(Debug)]
pub struct Unanswered {
    /// For whoever has asked; [`Code::Unavailable`].
    pub error: Error,
    /// What is in the way, where somebody is there and one of both says no.
    pub objection: Option<Objection>,
    /// Whether the other node provably has not seen the question.
    pub is_unsent: bool,
}

impl From<Unanswered> for Error {
    fn from(unanswered: Unanswered) -> Self {
        unanswered.error
    }
}

/// Asks a node, or whoever answers at the address.
///
/// # Errors
/// When nobody answers in time, or something else.
pub async fn ask(
    network: &dyn Network,
    peer: NodeId,
    address: &str,
    question: &ControlRequest,
    patience: Duration,
) -> Result<ControlReply, Unanswered> {
    let failed = |error: io::Error| {
        let why = format!("cannot reach the node at {address}: {error}");
        let told = Error::new(Code::Unavailable, why).retry_after(Duration::from_secs(1));
        Unanswered {
            error: told,
            objection: objection(&error),
            is_unsent: error.kind() == io::ErrorKind::NotConnected,
        }
    };
    let question = encode(question).map_err(failed)?;
    let call = network.call(peer, address, Lane::Control, question);
    let answer = tokio::time::timeout(patience, call).await;
    let too_late = |_| failed(io::Error::new(io::ErrorKind::TimedOut, "timed out"));
    answer.map_err(too_late)?.and_then(|bytes| decode(&bytes)).map_err(failed)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::membership::bootstrap::{Addresses, ClusterClaim};

    fn any_report() -> impl Strategy<Value = Report> {
        let belonging = (".{0,10}", any::<bool>())
            .prop_map(|(cluster_id, is_member)| ClusterClaim { cluster_id, is_member });
        (any::<u64>(), any::<u64>(), ".{0,20}", ".{0,20}", prop::option::of(belonging), any::<bool>())
            .prop_map(|(id, incarnation, raft_addr, http_addr, cluster, has_state)| {
                let addresses = Addresses { raft_addr, http_addr };
                Report { id, incarnation, addresses, cluster, has_state }
            })
    }

    #[test]
    fn a_request_of_an_earlier_version_is_read() {
        let node = r#"{"id":4,"incarnation":1,"addresses":{"raft_addr":"a:1","http_addr":"a:2"},"cluster":null,"has_state":false}"#;
        let request = decode(format!(r#"{{"Add":{{"node":{node},"is_replica":true}}}}"#).as_bytes()).unwrap();
        assert!(matches!(
            request,
            ChangeRequest::Add { stays_learner: true, by_operator: false, replaces: None, .. }
        ));
    }

    proptest! {
        #[test]
        fn messages_read_back(node in any_report(), ids in prop::collection::vec(any::<u64>(), 0..5), flag: bool, text in ".{0,30}") {
            let replaces = ids.first().map(|id| Predecessor { node_id: *id, cluster_id: text.clone() });
            let asks = [
                ControlRequest::Who,
                ControlRequest::Adopt { cluster_id: text.clone() },
                ControlRequest::Change(ChangeRequest::Add { node: node.clone(), stays_learner: flag, by_operator: !flag, replaces }),
                ControlRequest::Change(ChangeRequest::Promote(ids.len() as u64)),
                ControlRequest::Change(ChangeRequest::Remove(ids.clone())),
                ControlRequest::Change(ChangeRequest::Voters(ids.clone())),
                ControlRequest::Change(ChangeRequest::Lead(ids.len() as u64)),
            ];
            for ask in asks {
                prop_assert_eq!(decode::<ControlRequest>(&encode(&ask).unwrap()).unwrap(), ask);
            }
            let tolds = [ControlReply::Me(node), ControlReply::Done, ControlReply::NotLed(ids.first().copied()), ControlReply::Refused { retry: flag, why: text }];
            for told in tolds {
                prop_assert_eq!(decode::<ControlReply>(&encode(&told).unwrap()).unwrap(), told);
            }
        }

        #[test]
        fn other_bytes_are_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = decode::<ControlRequest>(&bytes);
            let _ = decode::<ControlReply>(&bytes);
        }
    }
}
