//! Makes this member's key known: an entry of the log names it, so that all members give it to verifiers.
//!
//! ```text
//!  member that finds its key missing in the state          leader
//!  enrol ── I sign with this ───────────────────────────►  Cosigner::enrol
//!                                                            └─► raft: KIND_SIGNER ─► apply, on every member
//! ```

use std::{sync::Arc, time::Duration};

use base::env::Network;
use proof::key::VerifierKey;
use store::state::{
    State,
    signers::{Enrolment, SIGNERS_MAX, is_enrolled},
};
use tokio::time::sleep;
use types::{NodeId, error::Result};

use super::{
    message::{Question, decode_enrolled},
    peer::{ANSWER_TIMEOUT, Peer},
};
use crate::raft::Consensus;

/// Between two looks.
const PAUSE: Duration = Duration::from_millis(250);

/// Has the key of the member `me` put into the log, until it is there or the task is ended.
pub async fn enrol_own_key(
    consensus: Consensus,
    state: Arc<State>,
    network: Arc<dyn Network>,
    me: NodeId,
    incarnation: u64,
    key: VerifierKey,
) {
    loop {
        let signers = state.signers();
        if is_enrolled(&signers, me, &key) {
            return;
        }
        if signers.len() >= SIGNERS_MAX {
            base::warn!(key = %key, "the ledger's list of signing keys is full; pass this key to verifiers explicitly");
            return;
        }
        drop(signers);
        if state.has_reached_floor() {
            let asked = match consensus.leader() {
                Some((leader, _)) if leader == me => {
                    propose(&consensus, &Enrolment { member: me, incarnation, key: key.clone() }).await
                }
                Some((leader, member)) => {
                    let question = Question::Enrol { incarnation, key: key.clone() };
                    let leader = Peer { network: &*network, id: leader, address: &member.raft_addr };
                    match leader.ask(&question, ANSWER_TIMEOUT).await {
                        Ok(answer) => decode_enrolled(&answer),
                        // A leader that is not reached will be, or another one leads.
                        _ => Ok(false),
                    }
                }
                None => Ok(false),
            };
            if let Err(error) = asked {
                base::warn!(%error, key = %key, "failed to register this member's signing key with the cluster");
            }
        }
        // Where it was proposed, it is applied here soon.
        sleep(PAUSE).await;
    }
}

/// Proposes a key and waits until it is known what became of it; whether it is in the log.
pub(super) async fn propose(consensus: &Consensus, enrolment: &Enrolment) -> Result<bool> {
    Ok(consensus.commit(enrolment.encode()?).await.is_ok())
}
