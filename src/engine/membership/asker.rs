//! How a node that is no member yet asks for a change: one member after the other, until one answers.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use base::{backoff::LogThrottle, config::profile::distance_warning, env::Network};
use replication::cluster::peer::ANSWER_TIMEOUT;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use super::{
    PAUSE,
    control::{ChangeRequest, ControlReply, ControlRequest, ask},
    discovery::Seen,
};
use crate::node::StartNote;

const LOG_AGAIN_AFTER: Duration = Duration::from_secs(300);

pub(super) struct Asker {
    pub network: Arc<dyn Network>,
    pub members: Vec<(NodeId, String)>,
    /// Where further members announce themselves.
    pub announced: Option<watch::Receiver<Seen>>,
    pub election_timeout_ms: u64,
}

impl Asker {
    /// Asks until a member has made the change; done at once when there is nobody to ask.
    pub async fn ask(&self, change_request: ChangeRequest, note: &StartNote) -> Result<()> {
        let judge = |reply, address: &str| match reply {
            ControlReply::Done => Ok(Ok(())),
            ControlReply::Refused { retry: false, why } => {
                Ok(Err(Error::new(Code::Conflict, format!("the cluster refused the request: {why}"))))
            }
            ControlReply::Refused { why, .. } => Err(why),
            _ => Err(format!("the node at {address} knows of no leader")),
        };
        self.until_answered(ControlRequest::Change(change_request), note, judge).await.unwrap_or(Ok(()))
    }

    /// `judge` gives the answer, or why a reply is none.
    async fn until_answered<T>(
        &self,
        question: ControlRequest,
        note: &StartNote,
        judge: impl Fn(ControlReply, &str) -> Result<T, String>,
    ) -> Option<T> {
        let mut log = LogThrottle::new(usize::MAX, LOG_AGAIN_AFTER);
        let mut round_trips = BTreeMap::<String, Duration>::new();
        while !self.members.is_empty() || self.announced.is_some() {
            for (id, address) in self.known_members() {
                let asked = Instant::now();
                let reply = ask(&*self.network, id, &address, &question, ANSWER_TIMEOUT).await;
                // A node that waits to join has no vitals. The first answer may have waited for its connection.
                let mut too_far = None;
                if matches!(reply, Ok(ControlReply::NotLed(None))) {
                    let shortest = round_trips.get(&address).map(|earlier| asked.elapsed().min(*earlier));
                    round_trips.insert(address.clone(), shortest.unwrap_or_else(|| asked.elapsed()));
                    too_far =
                        shortest.and_then(|shortest| distance_warning(shortest, self.election_timeout_ms));
                }
                let explained = |why| too_far.iter().fold(why, |why, advice| format!("{why}; {advice}"));
                let reply = reply.map_err(|unanswered| unanswered.error.message().to_owned());
                match reply.and_then(|reply| judge(reply, &address)).map_err(explained) {
                    Ok(answer) => return Some(answer),
                    Err(why) if log.is_new(&why) => {
                        base::info!(why, "waiting for the cluster");
                        note.set(format!("waiting for the cluster: {why}"));
                    }
                    Err(_) => {}
                }
            }
            sleep(PAUSE).await;
        }
        None
    }

    fn known_members(&self) -> Vec<(NodeId, String)> {
        let mut members = self.members.clone();
        if let Some(seen) = &self.announced {
            let seen = seen.borrow();
            let nodes = seen.nodes.values().map(|heard| &heard.announcement.presence);
            members.extend(
                nodes.filter(|node| node.has_state).map(|node| (node.node_id, node.raft_addr.clone())),
            );
        }
        members
    }
}
