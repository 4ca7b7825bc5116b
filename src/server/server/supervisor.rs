//! Starts the node, serves clients with it and stops it; again, when a cluster has adopted it or it has fetched segments.

use std::{sync::Arc, thread::JoinHandle, time::Duration};

use base::{
    config::{Config, S3Config},
    env::{Env, real::is_in_memory},
    logging,
};
use engine::{
    membership::Membership,
    node::{Ended, KeyStore, Node, NodeInfo, StartNote, StartOptions},
};
use store::wal::{Driver, WalOptions};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep},
};
use types::error::{Code, Error, Result};

use super::{
    access::Attached,
    host::Host,
    http::{HttpPort, Running},
    service_manager,
    traces::Exporter,
};
use crate::api::{App, Live, Starting};

/// How long what is left of a node may take to let go of its files.
const RELEASE_PATIENCE: Duration = Duration::from_secs(5);

/// Between two looks whether it has.
const RELEASE_PAUSE: Duration = Duration::from_millis(2);

/// What outlives a restart of the node.
pub(super) struct Supervisor<'a> {
    pub env: &'a Env,
    pub config: &'a Config,
    pub http: HttpPort<'a>,
    pub host: &'a mut Host,
    /// False for a member in somebody's program, which alone may talk to the service manager.
    pub owns_process: bool,
    /// Never marked as seen here, so that a node that starts again takes up an earlier reload.
    pub bucket: watch::Receiver<S3Config>,
    /// Likewise, the whole configuration.
    pub reloaded: watch::Receiver<Arc<Config>>,
    pub exporter: Option<Exporter>,
}

/// What comes after a node has served.
enum Next {
    Exit,
    Restart(String),
}

impl Supervisor<'_> {
    pub async fn run(mut self) -> Result<()> {
        let mut membership = None;
        let ended = self.supervise(&mut membership).await;
        self.host.close(ended.as_ref().err());
        self.http.release();
        if let Some(membership) = membership {
            membership.stop().await;
        }
        ended
    }

    async fn supervise(&mut self, membership: &mut Option<Membership>) -> Result<()> {
        loop {
            let Some((server, node, membership)) = self.start(membership).await? else {
                // As after a crash: whatever the start was doing, the next one does it again.
                base::info!("stopped while starting");
                return Ok(());
            };
            let next = self.serve(server, &node, membership).await;
            let is_unused = node.info().is_unused();
            let in_use = node.info().watch_use();
            let stopped = node.stop().await;
            let next = next?;
            stopped?;
            if matches!(next, Next::Exit) {
                if !self.owns_process {
                    // The program's last calls still fetch their answers.
                    released(in_use).await;
                }
                base::info!("stopped");
                return Ok(());
            }
            released(in_use).await;
            membership.make_way(is_unused)?;
        }
    }

    /// Starts the node while a stand-in answers clients. No node means that a shutdown came first.
    async fn start<'m>(
        &mut self,
        membership: &'m mut Option<Membership>,
    ) -> Result<Option<(Running, Node, &'m mut Membership)>> {
        let Self { env, config, .. } = *self;
        let note = StartNote::default();
        let server = self.http.serve(self.stand_in(&note))?;
        let http_bound = self.http.bound;
        let http_addr = http_bound.map(|bound| config.network.http_advertised(bound)).unwrap_or_default();
        let secrets = self.http.tls.secrets().clone();
        let options = StartOptions {
            note: note.clone(),
            bucket: Some(self.bucket.clone()),
            reloads: Some(self.reloaded.clone()),
            serves_clients: self.host.serves_http,
            ..WalOptions::new(config.wal.clone(), Driver::Thread).into()
        };
        self.host.open(self.stand_in(&note));
        let Host { shutdown, state, start_thread, .. } = &mut *self.host;
        let start = async {
            let membership = match membership {
                Some(membership) => membership,
                none => none.insert(Membership::open(env, config, http_addr, &secrets).await?),
            };
            state.send_modify(|state| {
                (state.raft_addr, state.http_addr) = (membership.raft_addr(), http_bound)
            });
            Ok(Some((start_node(config, options, membership, start_thread).await?, membership)))
        };
        let started = tokio::select! {
            biased;
            panicked = env.tasks.panicked() => Err(Error::new(Code::Internal, panicked.to_string())),
            started = start => started,
            () = shutdown => Ok(None),
        };
        if let Ok(Some((node, membership))) = started {
            return Ok(Some((server, node, membership)));
        }
        self.http.release();
        server.close().await;
        started.map(|_| None)
    }

    /// What answers while the node starts.
    fn stand_in(&self, note: &StartNote) -> App {
        let starting = Starting::new(self.config.node.id, &self.config.profile, note.clone());
        self.http.app(starting.clone(), Arc::new(starting))
    }

    /// Serves clients until the node has to stop, and finishes their requests.
    async fn serve(&mut self, server: Running, node: &Node, membership: &mut Membership) -> Result<Next> {
        let info = node.info();
        let admin = membership.attach(&info);
        let live = Live::new(node, admin);
        let keys = Arc::new(KeyStore::new(info.clone(), self.env.rng.clone()));
        self.http.guard.set_key_store(Some(keys.clone()));
        self.host.open(self.http.app(live.clone(), Arc::new(info.clone())));
        server.handover.complete(self.http.app(live, Arc::new(info.clone())));
        self.announce_ready(&info, membership);
        let access = Attached::start(self.env, self.config, &self.http, node, keys);
        let notify = || self.env.tasks.spawn("readiness", service_manager::notify_when_ready(info.clone()));
        let readiness = self.owns_process.then(notify);
        let exporting = self.exporter.clone().map(|exporter| exporter.start(info.clone(), &self.env.tasks));
        let metrics = self.http.metrics.clone();
        let hour =
            self.env.tasks.spawn("metrics-hour", async move { metrics.keep_hour(|| info.applied().0).await });

        let next = tokio::select! {
            biased;
            ended = node.ended() => match ended {
                Ended::Failed(why) => Err(Error::new(Code::Io, why)),
                Ended::Restart(why) => Ok(Next::Restart(why)),
            },
            why = membership.refused() => Err(why),
            cluster_id = membership.adopted() => Ok(Next::Restart(format!("the node has joined cluster {cluster_id}"))),
            () = &mut self.host.shutdown => Ok(Next::Exit),
        };
        if let Some(readiness) = readiness {
            readiness.stop().await;
        }
        match &next {
            Err(why) => base::error!(why = why.message(), "fatal error; shutting down"),
            Ok(Next::Restart(why)) => base::info!(why, "restarting the node"),
            Ok(Next::Exit) => base::info!("stopping: graceful shutdown, draining in-flight requests"),
        }
        if matches!(next, Ok(Next::Restart(_))) {
            self.host.open(self.stand_in(&StartNote::default()));
        } else {
            self.host.close(next.as_ref().err());
            if self.owns_process {
                service_manager::notify(service_manager::State::Stopping);
            }
            self.http.release();
        }
        drop(hour);
        membership.detach().await;
        if !server.close().await {
            base::warn!("some requests were cut off after limits.shutdown_timeout");
        }
        access.detach().await;
        if let Some(exporting) = exporting {
            exporting.finish().await;
        }
        next
    }

    fn announce_ready(&self, info: &NodeInfo, membership: &Membership) {
        let config = self.config;
        let data_dir = config.node.data_dir.as_path();
        if is_in_memory(data_dir) {
            base::warn!(
                data_dir = %data_dir.display(),
                "the data directory is on a memory file system: all data will be lost when the machine stops"
            );
        }
        let scheme = if config.security.tls.enabled { "https" } else { "http" };
        tracing::event!(
            target: logging::READY,
            tracing::Level::INFO,
            node_id = info.identity.node_id,
            named = (!config.node.name.0.is_empty()).then_some(&*config.node.name.0),
            cluster_id = info.identity.cluster_id,
            http_addr = self.http.bound.map(tracing::field::display),
            dashboard = self.http.bound.map(|bound| tracing::field::display(format!("{scheme}://{bound}/ui"))),
            raft_addr = membership.raft_addr(),
            monitor_addr = self.http.monitor_bound.map(tracing::field::display),
            tls = config.security.tls.enabled.then_some(true),
            data_dir = %data_dir.display(),
            profile = config.profile,
            records = info.applied().0,
            wal = info.wal().1.writer,
            "ready"
        );
    }
}

/// Starts the node on a thread of its own: a long replay blocks, and signals and probes must not wait for it.
async fn start_node(
    config: &Config,
    options: StartOptions,
    membership: &mut Membership,
    thread: &mut Option<JoinHandle<()>>,
) -> Result<Node> {
    let refused = membership.refused();
    tokio::pin!(refused);
    let bootstrap = tokio::select! {
        biased;
        why = &mut refused => return Err(why),
        bootstrap = membership.begin(&options.note) => bootstrap?,
    };
    let (config, env) = (config.clone(), membership.env());
    let (mut done, started) = oneshot::channel();
    let runtime = tokio::runtime::Handle::current();
    let tasks = env.tasks.clone();
    let start = move || {
        runtime.block_on(async {
            // The receiver is gone when the host is shutting down.
            let node = tokio::select! {
                biased;
                () = done.closed() => return,
                node = Node::start(env, &config, bootstrap, options) => node,
            };
            // The lists of names and the buffers of recovery grow with the ledger.
            base::memory::release_now();
            drop(done.send(node));
        });
    };
    *thread = Some(tasks.thread("start", start).map_err(|e| Error::io("starting a thread", &e))?);
    tokio::select! {
        biased;
        why = refused => Err(why),
        started = started => match started {
            Ok(started) => started,
            Err(_) => Err(Error::new(Code::Internal, tasks.panicked().await.to_string())),
        },
    }
}

/// Waits until nothing of a node that has stopped is in use any more, so that its files can be opened again: an
/// answer's last steps may outlive the answer.
async fn released(in_use: impl Fn() -> bool) {
    let give_up = Instant::now() + RELEASE_PATIENCE;
    while in_use() && Instant::now() < give_up {
        sleep(RELEASE_PAUSE).await;
    }
}
