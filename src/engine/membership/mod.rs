//! Who bootstraps a cluster, joins it and leaves it.
//!
//! ```text
//!  open    the port for members is bound, the transport runs, control_server answers "who are you?"
//!    │
//!  begin   peer_survey asks listed peers and reads discovery ─► bootstrap decides
//!    │       bootstrap: the identity is on disk before others hear of it      join: asks any member to be added
//!    ▼
//!  Node::start, by the server's supervisor
//!    │
//!  attach  admin takes requests to change the cluster; strangers with a member's id are refused
//!    │     a lone ledger without records may be given up for another cluster: `adopted`
//!  detach, the node stops, `make_way`, and once more from `begin`
//! ```

pub mod admin;
pub mod admission;
pub mod announcement;
mod asker;
pub mod bootstrap;
mod changes;
pub mod control;
mod control_server;
pub mod discovery;
mod moved;
mod peer_survey;
mod rejoin;
pub mod roll_call;

use std::{collections::BTreeMap, future::Future, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use base::{
    config::Config,
    data_dir::{identity::incarnation, last_address::last_address},
    env::{ANYBODY, Env},
    threads::behind_others,
    tls::ClusterSecrets,
};
use replication::{
    cluster::transport::{Bounds, Identity as TransportIdentity, PeerStatus, Setup, Transport},
    raft::Member,
};
use store::state::settings::FEATURE_LEVEL;
use tokio::{
    net::TcpListener,
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::sleep,
};
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use self::{
    admin::Admin,
    admission::{admit, part_from_the_removed},
    announcement::Presence,
    asker::Asker,
    bootstrap::{Addresses, BootstrapOptions, ClusterClaim, Decision, Me, Report},
    changes::promote_who_caught_up,
    control_server::{ControlServer, Intent},
    discovery::{Discovery, DiscoverySettings},
    moved::{keep_in_touch, update_own_address},
    peer_survey::PeerSurvey,
    rejoin::remember_role,
};
use crate::node::{
    Bootstrap, ExistingLedger, Identity, NodeInfo, StartNote, abandon, claim, claim_to_join,
    finish_abandoning, inspect,
};

/// Between two tries to be added, and two looks at what the node has become.
const PAUSE: Duration = Duration::from_millis(100);

/// A process's place in its cluster; outlives restarts of the node.
pub struct Membership {
    env: Env,
    config: Config,
    /// None where the network is simulated.
    transport: Option<Transport>,
    control: ControlServer,
    cluster_id: watch::Sender<String>,
    presence: watch::Sender<Presence>,
    discovery: Option<Discovery>,
    /// What runs while a node is attached.
    attached: JoinSet<Option<()>>,
    /// What asks to be counted in, and for those who have moved.
    asking: JoinSet<Option<()>>,
    /// The request to be counted in, which is among those.
    joining: Option<AbortHandle>,
    /// The member whose directory this node has emptied, until the node has started.
    replaced: Option<NodeId>,
    refused: watch::Sender<Option<Error>>,
}

impl Membership {
    /// Binds the port for node traffic and answers there from now on. `env`'s network is not used; `http_addr` is
    /// what clients are told, and empty for a member that serves none.
    ///
    /// # Errors
    /// [`Code::Io`] when the port cannot be bound; [`Code::Corrupt`] for a damaged identity.
    pub async fn open(
        env: &Env,
        config: &Config,
        http_addr: String,
        secrets: &ClusterSecrets,
    ) -> Result<Self> {
        let (here, data_dir) = (env.clone(), config.node.data_dir.clone());
        let incarnation = behind_others(move || incarnation(&here, &data_dir)).await??;
        let listener = bind(config).await?;
        let bound = listener.local_addr().map_err(|e| Error::io("binding the Raft listener", &e))?;
        let raft_addr = config.network.raft_advertised(bound);
        let report = Report {
            id: config.node.id,
            incarnation,
            addresses: Addresses { raft_addr, http_addr },
            cluster: None,
            has_state: false,
        };
        let (cluster_id, cluster) = watch::channel(String::new());
        let transport = Transport::start(
            listener,
            Setup {
                identity: TransportIdentity {
                    node_id: config.node.id,
                    incarnation,
                    feature_level: FEATURE_LEVEL,
                },
                cluster_id: cluster,
                reached_at: report.addresses.raft_addr.clone(),
                secrets: secrets.clone(),
                bounds: Bounds::default(),
                rng: env.rng.clone(),
                tasks: env.tasks.clone(),
            },
        );
        let env = Env { network: Arc::new(transport.clone()), ..env.clone() };
        let mut host = Self::on(env, config, report, cluster_id);
        host.transport = Some(transport);
        if config.cluster.discovery.enabled {
            let settings =
                DiscoverySettings { secrets: secrets.clone(), ..DiscoverySettings::of(&config.cluster) };
            host.discovery = Some(Discovery::start(settings, host.presence.subscribe(), &host.env).await?);
        }
        Ok(host)
    }

    /// As [`Membership::open`], over the network that `env` has: that of a simulation, which knows this node by its id.
    ///
    /// # Errors
    /// [`Code::Corrupt`] for a damaged identity.
    #[doc(hidden)]
    pub fn simulated(env: &Env, config: &Config, addresses: Addresses) -> Result<Self> {
        let incarnation = incarnation(env, &config.node.data_dir)?;
        let report = Report { id: config.node.id, incarnation, addresses, cluster: None, has_state: false };
        Ok(Self::on(env.clone(), config, report, watch::Sender::default()))
    }

    fn on(env: Env, config: &Config, report: Report, cluster_id: watch::Sender<String>) -> Self {
        Self {
            presence: watch::Sender::new(presence_of(&report)),
            control: ControlServer::open(env.network.clone(), report),
            env,
            config: config.clone(),
            transport: None,
            cluster_id,
            discovery: None,
            attached: JoinSet::new(),
            asking: JoinSet::new(),
            joining: None,
            replaced: None,
            refused: watch::Sender::new(None),
        }
    }

    /// Where other nodes reach this one.
    #[must_use]
    pub fn raft_addr(&self) -> String {
        self.control.report().addresses.raft_addr
    }

    /// What this node says of itself to others.
    #[must_use]
    pub fn presence(&self) -> watch::Receiver<Presence> {
        self.presence.subscribe()
    }

    /// The seams, with the way to the members.
    #[must_use]
    pub fn env(&self) -> Env {
        self.env.clone()
    }

    /// Finds out what the node starts as, however long that takes: others may have to come first; `note` says which.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] when waiting would not help: an id that is taken, a directory of another cluster.
    pub async fn begin(&mut self, note: &StartNote) -> Result<Bootstrap> {
        let data_dir = self.config.node.data_dir.clone();
        // What served the members before has stopped.
        self.control.shut();
        let mut found = inspect_in_background(&self.env, &data_dir).await?;
        if let Some(old) = found
            .as_ref()
            .filter(|found| self.config.node.rejoin && found.identity.node_id != self.config.node.id)
        {
            self.replace(old, note).await?;
            found = None;
        }
        if let Some(found) = found.take_if(|found| found.has_log || found.identity.joined) {
            let bootstrap = match found.identity.joined {
                true => Bootstrap::Join { cluster_id: found.identity.cluster_id.clone(), incarnation: None },
                false => self.alone(),
            };
            claim(&self.env, &self.config, &bootstrap)?;
            self.keep_in_touch();
            let Identity { cluster_id, joined, .. } = found.identity;
            self.belongs(&cluster_id, found.has_log);
            // A log begins before the cluster has answered. The address is noted once the node has found itself a member.
            if joined && !(found.has_log && last_address(&self.env, &data_dir).is_some()) {
                let asker = Asker {
                    announced: self.discovery.as_ref().map(Discovery::seen),
                    ..self.asker(Vec::new())
                };
                self.ask_to_join(asker, note)?;
            }
            return Ok(bootstrap);
        }
        // The directory was claimed, and the node stopped before there was a log.
        let founds = found.map(|found| found.identity.cluster_id);
        let survey = self.survey();
        let (intent, members, founders) = match survey
            .decide(&self.me(founds), self.options(), &self.control, note)
            .await
        {
            Decision::Join { cluster_id, members } => (Intent::Joins(cluster_id), members, None),
            Decision::BootstrapAlone => (Intent::Founds, BTreeMap::new(), None),
            Decision::BootstrapWith(founders) => (Intent::Founds, BTreeMap::new(), Some(founders)),
            Decision::Wait(why) | Decision::Refuse(why) => return Err(Error::new(Code::InvalidConfig, why)),
        };
        self.keep_in_touch();
        match (self.control.commit_to(intent.clone()), founders) {
            // A cluster may have adopted the node in the same moment.
            (Intent::Joins(cluster_id), _) => {
                let is_as_decided = intent == Intent::Joins(cluster_id.clone());
                let members = if is_as_decided { members.into_iter().collect() } else { Vec::new() };
                self.join(cluster_id, members, note)
            }
            (Intent::Founds, None) => {
                let bootstrap = self.alone();
                let identity = claim(&self.env, &self.config, &bootstrap)?;
                if self.config.node.bootstrap {
                    self.belongs(&identity.cluster_id, true);
                }
                Ok(bootstrap)
            }
            (Intent::Founds, Some(founders)) => {
                let mut members = BTreeMap::new();
                for (id, Addresses { raft_addr, http_addr }) in founders {
                    let incarnation = survey.incarnation(id).unwrap_or(self.control.report().incarnation);
                    members.insert(id, Member { raft_addr, http_addr, incarnation, stays_learner: false });
                }
                let bootstrap = Bootstrap::Group(members);
                let identity = claim(&self.env, &self.config, &bootstrap)?;
                self.belongs(&identity.cluster_id, true);
                Ok(bootstrap)
            }
        }
    }

    /// Goes on to look for members where the configuration says, from before the node starts: it may wait for them.
    fn keep_in_touch(&mut self) {
        let peers = self.config.cluster.peers.clone();
        let announced = self.discovery.as_ref().map(Discovery::seen);
        if !peers.is_empty() || announced.is_some() {
            let look = keep_in_touch(self.env.network.clone(), peers, announced);
            self.asking.spawn(self.env.tasks.named("look-for-members", look));
        }
    }

    fn survey(&self) -> PeerSurvey {
        PeerSurvey::new(self.env.clone(), &self.config, &self.raft_addr(), self.discovery.as_ref())
    }

    fn options(&self) -> BootstrapOptions {
        BootstrapOptions {
            bootstrap: self.config.node.bootstrap,
            rejoin: self.config.node.rejoin,
            expect: self.config.cluster.bootstrap_expect,
            finds_others: self.config.cluster.finds_others(),
        }
    }

    fn me(&self, founds: Option<String>) -> Me {
        let Report { id, incarnation, addresses, .. } = self.control.report();
        Me { id, incarnation, addresses, founds }
    }

    fn alone(&self) -> Bootstrap {
        let Report { id, incarnation, addresses, .. } = self.control.report();
        let Addresses { raft_addr, http_addr } = addresses;
        Bootstrap::alone(id, Member { raft_addr, http_addr, incarnation, stays_learner: false })
    }

    /// Tells others which cluster this node is of.
    fn belongs(&self, cluster_id: &str, is_member: bool) {
        let mut report = self.control.report();
        report.cluster =
            (!cluster_id.is_empty()).then(|| ClusterClaim { cluster_id: cluster_id.into(), is_member });
        report.has_state = is_member && !cluster_id.is_empty();
        self.presence.send_replace(presence_of(&report));
        self.cluster_id.send_replace(cluster_id.into());
        // Last, because it is what a cluster waits for that has adopted the node.
        self.control.set_report(report);
    }

    /// Makes the directory a joining node's and asks members to be added, where any are known; a leader that wanted
    /// the node adds it by itself.
    fn join(
        &mut self,
        cluster_id: String,
        members: Vec<(NodeId, Addresses)>,
        note: &StartNote,
    ) -> Result<Bootstrap> {
        let incarnation = self.control.report().incarnation;
        claim_to_join(&self.env, &self.config, &cluster_id, incarnation)?;
        self.belongs(&cluster_id, false);
        let bootstrap = Bootstrap::Join { cluster_id: cluster_id.clone(), incarnation: Some(incarnation) };
        base::info!(cluster_id, "joining a cluster");
        self.ask_to_join(self.asker(members), note)?;
        Ok(bootstrap)
    }

    /// Meanwhile the node starts: the cluster may need its vote to have a leader who can count it in.
    fn ask_to_join(&mut self, asker: Asker, note: &StartNote) -> Result<()> {
        let change_request = self.request_to_join(None)?;
        let (refused, note) = (self.refused.clone(), note.clone());
        self.joining = Some(self.asking.spawn(self.env.tasks.named("ask-to-join", async move {
            if let Err(error) = asker.ask(change_request, &note).await {
                refused.send_replace(Some(error));
            }
        })));
        Ok(())
    }

    /// Asks these members, or else the listed peers.
    fn asker(&self, members: Vec<(NodeId, Addresses)>) -> Asker {
        let mut members: Vec<_> = match members.is_empty() {
            true => self.config.cluster.peers.iter().map(|peer| (ANYBODY, peer.clone())).collect(),
            false => members.into_iter().map(|(id, member)| (id, member.raft_addr)).collect(),
        };
        members.retain(|(_, address)| *address != self.raft_addr());
        let election_timeout_ms = self.config.consensus.election_timeout_ms;
        Asker { network: self.env.network.clone(), members, announced: None, election_timeout_ms }
    }

    /// Waits until the cluster has refused this node, and says why: it was not counted in, or it was removed, or its id
    /// is another's. The future is good for as long as the membership is.
    pub fn refused(&self) -> impl Future<Output = Error> + Send + use<> {
        let mut refused = self.refused.subscribe();
        let not_admitted = self.transport.as_ref().map(Transport::not_admitted);
        async move {
            let refused = async {
                match refused.wait_for(Option::is_some).await.map(|error| error.clone()) {
                    Ok(Some(error)) => error,
                    _ => std::future::pending().await,
                }
            };
            let not_admitted = async {
                let Some(mut not_admitted) = not_admitted else { return std::future::pending().await };
                match not_admitted.wait_for(Option::is_some).await.map(|why| why.clone()) {
                    Ok(Some(why)) => {
                        Error::new(Code::Conflict, format!("the cluster refuses this node: {why}"))
                    }
                    _ => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                error = refused => error,
                error = not_admitted => error,
            }
        }
    }

    /// The started node takes part in the cluster from here on.
    pub fn attach(&mut self, info: &NodeInfo) -> Admin {
        let consensus = info.consensus().clone();
        // A follower does not pass on the request of a member, so that might never end.
        if let Some(joining) = self.joining.take_if(|_| consensus.member(consensus.id()).is_some()) {
            joining.abort();
        }
        let cluster_id = info.identity.cluster_id.clone();
        let patience = self.config.consensus.leader_patience;
        let (network, stay) = (self.env.network.clone(), Arc::new(self.control.clone()));
        let admin =
            Admin::new(consensus.clone(), network, &cluster_id, stay, patience).of_ledger(info.ledger_id());
        if let Some(transport) = &self.transport {
            let consensus = consensus.clone();
            transport.set_admission(Arc::new(move |hello| admit(&consensus, hello)));
        }
        let tasks = self.env.tasks.clone();
        self.attached.spawn(tasks.named("promote", promote_who_caught_up(consensus.clone())));
        let (env, data_dir) = (self.env.clone(), self.config.node.data_dir.clone());
        self.attached.spawn(
            tasks.named("remember-role", remember_role(env.clone(), data_dir.clone(), consensus.clone())),
        );
        // The leader replaces nobody if an operator has added this node first.
        if let Some(old) = self.replaced.take().filter(|old| admin.is_member(*old)) {
            let admin = admin.clone();
            self.attached.spawn(tasks.named("remove-predecessor", async move {
                if let Err(error) = admin.remove(old).await {
                    base::warn!(%error, "the old node ID is still a member: run scribe member remove {old}");
                }
            }));
        }
        let here = self.control.report().addresses;
        let say = update_own_address(here, env, data_dir, consensus.clone(), admin.clone());
        self.attached.spawn(tasks.named("say-address", say));
        let part = part_from_the_removed(consensus.clone(), self.transport.clone(), self.refused.clone());
        self.attached.spawn(tasks.named("part-from-removed", part));
        self.attached.spawn(tasks.named("tell-changes", consensus.clone().log_changes()));
        // A ledger that nobody has asked for and nobody has used makes way for the one that adopts the node.
        let may_make_way = !self.config.node.bootstrap && !info.identity.joined;
        let is_droppable = {
            let info = info.clone();
            move || may_make_way && info.is_unused()
        };
        self.control.attach(admin.clone(), Arc::new(is_droppable.clone()));
        match is_droppable() {
            false => self.belongs(&cluster_id, true),
            true => {
                log_standalone(&self.control.report());
                // A cluster that wants to adopt the node must be able to connect.
                self.belongs("", false);
                let (control, presence, told) =
                    (self.control.clone(), self.presence.clone(), self.cluster_id.clone());
                self.attached.spawn(tasks.named("make-way", async move {
                    while is_droppable() {
                        sleep(PAUSE).await;
                    }
                    let mut report = control.report();
                    report.cluster = Some(ClusterClaim { cluster_id: cluster_id.clone(), is_member: true });
                    report.has_state = true;
                    // A cluster that has adopted the node meanwhile learns of its ledger once the node has stopped.
                    if control.set_report_if_undecided(report.clone()) {
                        presence.send_replace(presence_of(&report));
                        told.send_replace(cluster_id);
                    }
                }));
            }
        }
        admin
    }

    /// Waits until another cluster adopts the node, whose own ledger is given up by [`Membership::make_way`].
    pub async fn adopted(&self) -> String {
        self.control.adopted().await
    }

    /// Gives the directory of the node, which has stopped, to the cluster that has adopted it, where one has; not if
    /// the ledger was used meanwhile. From here on the node is that cluster's, also after a crash.
    ///
    /// # Errors
    /// [`Code::Io`] when the disk fails.
    pub fn make_way(&self, is_unused: bool) -> Result<()> {
        let Some(cluster_id) = self.control.joins() else { return Ok(()) };
        if !is_unused {
            base::warn!(
                cluster_id,
                "not joining the cluster: a client has written to this node in the meantime, so it keeps its own ledger"
            );
            // The cluster is told so by the next start, which finds the log.
            return Ok(());
        }
        abandon(&self.env, &self.config.node.data_dir)?;
        claim_to_join(&self.env, &self.config, &cluster_id, self.control.report().incarnation)?;
        self.belongs(&cluster_id, false);
        Ok(())
    }

    /// The node is about to stop.
    pub async fn detach(&mut self) {
        self.control.detach();
        self.attached.shutdown().await;
        self.asking.shutdown().await;
    }

    /// The nodes that have been talked with.
    #[must_use]
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.transport.as_ref().map_or_else(Vec::new, Transport::peers)
    }

    /// Ends connections and announcements.
    pub async fn stop(mut self) {
        self.detach().await;
        if let Some(discovery) = self.discovery.take() {
            discovery.stop().await;
        }
        if let Some(transport) = self.transport.take() {
            transport.stop().await;
        }
    }
}

/// A ledger of its own is what a node founds that was told of nobody else, and three such nodes are three ledgers.
fn log_standalone(Report { id, addresses, .. }: &Report) {
    let address = &addresses.raft_addr;
    base::info!(
        "running as a single-node cluster. To join an existing cluster, send one of its nodes: POST \
                /api/v1/cluster/nodes {{\"node_id\":{id},\"address\":\"{address}\"}}; to bootstrap a new one, \
                start all nodes with the same --peers and cluster.bootstrap_expect"
    );
}

fn presence_of(report: &Report) -> Presence {
    let Report { id, incarnation, addresses, cluster, has_state } = report;
    Presence {
        cluster_id: cluster.as_ref().map(|cluster| cluster.cluster_id.clone()).unwrap_or_default(),
        node_id: *id,
        incarnation: *incarnation,
        raft_addr: addresses.raft_addr.clone(),
        http_addr: addresses.http_addr.clone(),
        has_state: *has_state,
    }
}

/// As [`finish_abandoning`] and [`inspect`], where a disk that takes its time holds up nobody else, not even the task that waits: it hears signals, too.
async fn inspect_in_background(env: &Env, data_dir: &Path) -> Result<Option<ExistingLedger>> {
    let (env, data_dir) = (env.clone(), data_dir.to_path_buf());
    behind_others(move || finish_abandoning(&env, &data_dir).and_then(|()| inspect(&env, &data_dir))).await?
}

/// Binds the configured address. A node that nobody was told to look for takes another port where the usual one is taken,
/// so that several can be tried out on one machine; a port that somebody has chosen is that one or none.
async fn bind(config: &Config) -> Result<TcpListener> {
    let wanted = config.network.raft_bind();
    let given_by = match config.network.raft_port_given_by.0.as_str() {
        "" => "network.raft_listen_addr, network.raft_tcp_port",
        given_by => given_by,
    };
    let failed = |e| Error::io(format!("binding the Raft listener to {wanted} ({given_by})"), &e);
    match TcpListener::bind(&wanted).await {
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse && is_on_its_own(config) => {
            let listener = TcpListener::bind((config.network.raft_listen_addr.as_str(), 0)).await;
            let listener = listener.map_err(failed)?;
            let port = listener.local_addr().map_or(0, |bound: SocketAddr| bound.port());
            base::warn!(wanted, port, "the Raft port is in use; using another port");
            Ok(listener)
        }
        result => result.map_err(failed),
    }
}

fn is_on_its_own(config: &Config) -> bool {
    let cluster = &config.cluster;
    config.network.raft_port_given_by.0.is_empty()
        && !cluster.finds_others()
        && cluster.bootstrap_expect <= 1
        && !config.node.bootstrap
        && !config.node.rejoin
}
