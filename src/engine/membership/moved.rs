//! Members that come back at other addresses: how they are found, and how the cluster learns for good where they are.
//!
//! ```text
//!  listed peers, announcements ─► asked who they are ─► the connection tells both ends where the other is
//!  a member has moved ─► it has its new address written down
//! ```
//!
//! Whether it has moved it knows by the address that it had before, which a small file keeps. What is written down may well
//! be another one, by which others reach it and it does not reach itself (NAT).
//!
//! This module does not own connections: the transport calls a member where it says that it is (`cluster::transport`).

use std::{collections::BTreeSet, net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use base::{
    config::value::parse_host_port,
    data_dir::last_address::{last_address, note_address},
    env::{ANYBODY, Env, Network},
    threads::behind_others,
};
use futures_util::future::join_all;
use replication::{
    cluster::{peer::ANSWER_TIMEOUT, transport::Objection},
    raft::{Consensus, Member},
};
use tokio::{sync::watch, time::sleep};

use super::{
    PAUSE,
    admin::Admin,
    bootstrap::{Addresses, Report},
    control::{ChangeRequest, ControlRequest, ask},
    discovery::Seen,
};

/// Between two rounds of questions to those who are listed. A connection that is there costs next to nothing.
const ROUND: Duration = Duration::from_millis(500);

/// Between two looks whether a member is known by its address.
const LOOK: Duration = Duration::from_secs(1);

/// Goes on asking listed peers, and nodes that announce themselves, who they are, until its task is ended: those whom this
/// member knows may have moved.
pub async fn keep_in_touch(
    network: Arc<dyn Network>,
    peers: Vec<String>,
    announced: Option<watch::Receiver<Seen>>,
) {
    let mut own = BTreeSet::new();
    loop {
        let mut addresses: BTreeSet<String> = peers.iter().cloned().collect();
        if let Some(seen) = &announced {
            let seen = seen.borrow();
            addresses.extend(seen.nodes.values().map(|heard| heard.announcement.presence.raft_addr.clone()));
        }
        let asked = addresses.difference(&own).map(|address| {
            let network = &*network;
            async move {
                let told = ask(network, ANYBODY, address, &ControlRequest::Who, ANSWER_TIMEOUT).await;
                told.is_err_and(|unanswered| unanswered.objection == Some(Objection::Itself))
                    .then(|| address.clone())
            }
        });
        let found: Vec<String> = join_all(asked).await.into_iter().flatten().collect();
        own.extend(found);
        sleep(ROUND).await;
    }
}

/// Has the cluster write down where this member is reached, where that has changed, until its task is ended.
pub async fn update_own_address(
    here: Addresses,
    env: Env,
    data_dir: PathBuf,
    consensus: Consensus,
    admin: Admin,
) {
    let (me, network) = (consensus.id(), env.network.clone());
    let before = {
        let (env, data_dir) = (env.clone(), data_dir.clone());
        behind_others(move || last_address(&env, &data_dir)).await.ok().flatten()
    };
    let mut has_moved = before.as_ref().is_some_and(|before| *before != here.raft_addr);
    let mut is_noted = before.is_some() && !has_moved;
    // What was seen to lead here, by another name.
    let mut leads_here = None;
    loop {
        let Some(known) = consensus.member(me) else {
            sleep(PAUSE).await;
            continue;
        };
        has_moved |= known.raft_addr.is_empty();
        let may_be_elsewhere =
            has_moved && known.raft_addr != here.raft_addr && leads_here.as_ref() != Some(&known.raft_addr);
        if may_be_elsewhere && !known.raft_addr.is_empty() {
            let who = ask(&*network, ANYBODY, &known.raft_addr, &ControlRequest::Who, ANSWER_TIMEOUT).await;
            if who.is_err_and(|unanswered| unanswered.objection == Some(Objection::Itself)) {
                leads_here = Some(known.raft_addr.clone());
            }
        }
        let addresses = Addresses {
            raft_addr: newer(
                &known.raft_addr,
                &here.raft_addr,
                !has_moved || leads_here.as_ref() == Some(&known.raft_addr),
            ),
            http_addr: newer(&known.http_addr, &here.http_addr, false),
        };
        if (&addresses.raft_addr, &addresses.http_addr) == (&known.raft_addr, &known.http_addr) {
            has_moved = false;
            if !is_noted {
                let (env, data_dir, raft_addr) = (env.clone(), data_dir.clone(), here.raft_addr.clone());
                let noted = behind_others(move || note_address(&env, &data_dir, &raft_addr)).await;
                is_noted = noted.is_ok_and(|noted| noted.is_ok());
            }
            sleep(LOOK).await;
            continue;
        }
        base::info!(
            raft_addr = addresses.raft_addr,
            http_addr = addresses.http_addr,
            "this member's address has changed"
        );
        let Member { incarnation, .. } = known;
        let node = Report { id: me, incarnation, addresses, cluster: None, has_state: true };
        // Whatever refuses it passes: it is asked again.
        let _ = admin
            .fulfil(ChangeRequest::Add { node, stays_learner: false, by_operator: false, replaces: None })
            .await;
        sleep(PAUSE).await;
    }
}

/// Which address of two is to be written down: `here`, unless others cannot call it, or the known one leads here, too.
fn newer(known: &str, here: &str, leads_here: bool) -> String {
    let is_everywhere = |address: &str| {
        parse_host_port(address)
            .is_none_or(|(host, _)| host.parse().is_ok_and(|address: IpAddr| address.is_unspecified()))
    };
    // A member that serves no HTTP has no address for clients.
    let keeps = leads_here || !here.is_empty() && is_everywhere(here) && !is_everywhere(known);
    if keeps { known.to_owned() } else { here.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_others_can_call_is_written_down() {
        for (known, here, leads_here, expected) in [
            ("db1:9001", "10.0.0.1:9002", false, "10.0.0.1:9002"),
            ("db1:9001", "10.0.0.1:9001", true, "db1:9001"),
            ("db1:9001", "0.0.0.0:9001", false, "db1:9001"),
            ("db1:9001", "[::]:9001", false, "db1:9001"),
            ("", "0.0.0.0:9001", false, "0.0.0.0:9001"),
            ("0.0.0.0:8001", "0.0.0.0:9000", false, "0.0.0.0:9000"),
            ("", "10.0.0.1:9001", false, "10.0.0.1:9001"),
        ] {
            assert_eq!(newer(known, here, leads_here), expected, "{known} {here}");
        }
    }
}
