//! Hearing what other nodes say of themselves, until it is clear what this one does.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use base::{
    config::Config,
    env::{ANYBODY, Env},
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use replication::cluster::{peer::ANSWER_TIMEOUT, transport::Objection};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use types::NodeId;

use super::{
    bootstrap::{BootstrapOptions, Decision, Me, Report, decide},
    control::{ControlReply, ControlRequest, Unanswered, ask},
    control_server::ControlServer,
    discovery::Discovery,
};
use crate::node::StartNote;

/// Between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(100);

/// A listed peer that has not answered for so long is given up, where this node would found without it.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(3);

/// Intervals of announcements after which whoever announces itself has been heard.
const INTERVALS_HEARD: u32 = 2;

/// Who is asked and listened to.
pub struct PeerSurvey {
    env: Env,
    peers: Vec<String>,
    announcements: Option<(watch::Receiver<super::discovery::Seen>, Duration)>,
    heard: Mutex<BTreeMap<String, Report>>,
    /// Listed peers that are this node itself.
    own: Mutex<BTreeSet<String>>,
    /// Why those were not heard that were asked last.
    silent: Mutex<BTreeMap<String, String>>,
    /// Listed peers that were refused for their release. Such a peer may hold the ledger, so it is not given up.
    too_old: Mutex<BTreeSet<String>>,
}

impl PeerSurvey {
    /// Asks the listed peers but this node at `me`, and listens to announcements.
    pub fn new(env: Env, config: &Config, me: &str, discovery: Option<&Discovery>) -> Self {
        let interval = config.cluster.discovery.interval;
        let announcements = discovery.map(|discovery| (discovery.seen(), interval));
        let peers = config.cluster.peers.iter().filter(|peer| **peer != me).cloned().collect();
        Self {
            env,
            peers,
            announcements,
            heard: Mutex::default(),
            own: Mutex::default(),
            silent: Mutex::default(),
            too_old: Mutex::default(),
        }
    }

    /// Waits until the decision is one that can be acted on.
    pub async fn decide(
        &self,
        me: &Me,
        options: BootstrapOptions,
        control: &ControlServer,
        note: &StartNote,
    ) -> Decision {
        let began = Instant::now();
        let mut said = String::new();
        loop {
            self.ask_peers().await;
            if let Some(cluster_id) = control.joins() {
                return Decision::Join { cluster_id, members: BTreeMap::new() };
            }
            let reports = self.reports(me);
            match decide(me, options, &reports, self.unheard(began)) {
                Decision::Wait(why) => {
                    let why = why + &self.why_silent();
                    if why != said {
                        base::info!(why, "waiting for other nodes");
                        note.set(format!("waiting for other nodes: {why}"));
                        said = why;
                    }
                }
                decision => return decision,
            }
            sleep(PAUSE).await;
        }
    }

    /// The incarnation that a node was heard with.
    pub fn incarnation(&self, id: NodeId) -> Option<u64> {
        self.reports_of_others().into_iter().find(|report| report.id == id).map(|report| report.incarnation)
    }

    async fn ask_peers(&self) {
        let ask_peer = |address: &String| {
            let (env, address) = (self.env.clone(), address.clone());
            async move {
                let told = ask(&*env.network, ANYBODY, &address, &ControlRequest::Who, ANSWER_TIMEOUT).await;
                (address, told)
            }
        };
        for (address, told) in join_all(self.peers.iter().map(ask_peer)).await {
            let (mut heard, mut silent) = (self.heard.lock(), self.silent.lock());
            // What it said before may not be true any more.
            heard.remove(&address);
            silent.remove(&address);
            match &told {
                Ok(_) => {
                    self.too_old.lock().remove(&address);
                }
                Err(Unanswered { objection: Some(Objection::Version), .. }) => {
                    self.too_old.lock().insert(address.clone());
                }
                // It may be stopped for its upgrade.
                Err(_) => {}
            }
            match told {
                Ok(ControlReply::Me(report)) => drop(heard.insert(address, report)),
                Ok(_) => {}
                Err(Unanswered { objection: Some(Objection::Itself), .. }) => {
                    self.own.lock().insert(address);
                }
                Err(Unanswered { error, .. }) => drop(silent.insert(address, error.message().to_owned())),
            }
        }
    }

    /// What somebody who is not heard has to do with the waiting: it may refuse this node, and say why.
    fn why_silent(&self) -> String {
        let (silent, too_old) = (self.silent.lock(), self.too_old.lock());
        let why = too_old.iter().find_map(|address| silent.get(address)).or_else(|| silent.values().next());
        why.map_or_else(String::new, |why| format!("; {why}"))
    }

    fn unheard(&self, began: Instant) -> usize {
        let waited = began.elapsed();
        let peers = match waited >= GIVEN_UP_AFTER {
            true => self.too_old.lock().len(),
            false => {
                let (heard, own) = (self.heard.lock(), self.own.lock());
                self.peers.iter().filter(|peer| !heard.contains_key(*peer) && !own.contains(*peer)).count()
            }
        };
        let listening =
            self.announcements.as_ref().is_some_and(|(_, interval)| waited < *interval * INTERVALS_HEARD);
        peers + usize::from(listening)
    }

    fn reports_of_others(&self) -> Vec<Report> {
        let mut reports: Vec<Report> = self.heard.lock().values().cloned().collect();
        if let Some((seen, _)) = &self.announcements {
            let seen = seen.borrow();
            let announced = seen.nodes.values().chain(&seen.double).map(|heard| &heard.announcement.presence);
            for report in announced.map(Report::from) {
                // A node's answer is newer and fuller than its announcement.
                if !reports
                    .iter()
                    .any(|known| (known.id, known.incarnation) == (report.id, report.incarnation))
                {
                    reports.push(report);
                }
            }
        }
        reports
    }

    fn reports(&self, me: &Me) -> Vec<Report> {
        let mut reports = self.reports_of_others();
        // This node answers at its own address, too, where that is listed.
        reports.retain(|report| (report.id, report.incarnation) != (me.id, me.incarnation));
        reports
    }
}
