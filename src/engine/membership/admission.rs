//! Which nodes may talk to this member: none that was removed, and none that claims another member's id.

use std::time::Duration;

use replication::{
    cluster::transport::{Objection, PeerHello, Refusal, Transport},
    raft::Consensus,
};
use tokio::{sync::watch, time::sleep};
use types::error::{Code, Error};

use super::admin::was_removed;

/// How long a member that was removed keeps its connections, so that it is told on them.
const FAREWELL: Duration = Duration::from_secs(2);

/// Ends the connections of members that are removed, once they have had time to hear of it on them; and tells this one
/// when it is itself removed, which it may have seen in the log.
pub(super) async fn part_from_the_removed(
    consensus: Consensus,
    transport: Option<Transport>,
    refused: watch::Sender<Option<Error>>,
) {
    let (me, mut removed) = (consensus.id(), consensus.removed());
    loop {
        removed.mark_unchanged();
        if consensus.was_removed(me) {
            refused.send_replace(Some(Error::new(Code::Conflict, was_removed(me))));
            return;
        }
        if let Some(transport) = &transport {
            transport.ask_admission_again();
        }
        if removed.changed().await.is_err() {
            return;
        }
        if !consensus.was_removed(me) {
            sleep(FAREWELL).await;
        }
    }
}

/// Whether a node that says this of itself may talk with this member.
///
/// # Errors
/// Why it may not.
pub fn admit(consensus: &Consensus, hello: &PeerHello) -> std::result::Result<(), Refusal> {
    let id = hello.node_id;
    let refused = |why| Err(Refusal::new(Objection::NotAdmitted, why));
    if consensus.was_removed(id) {
        return refused(was_removed(id));
    }
    match consensus.member(id) {
        Some(member) if member.incarnation != 0 && member.incarnation != hello.incarnation => {
            refused(format!(
                "node id {id} belongs to another member, at {}: a data directory that was lost or copied needs --rejoin and \
             a new --node-id",
                member.raft_addr
            ))
        }
        _ => Ok(()),
    }
}
