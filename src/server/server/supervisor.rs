//! Starts the node, serves clients with it and stops it; again, when a cluster has adopted it or it has fetched segments.

use std::{sync::Arc, time::Duration};

use base::{
    config::{Config, ExtraConfig, S3Config},
    env::{Env, real::is_in_memory},
    logging,
};
use engine::{
    membership::Membership,
    node::{Ended, KeyStore, Node, NodeInfo, StartNote, StartOptions},
};
use proof::error::{Code, Error, Result};
use store::wal::{Driver, WalOptions};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep},
};

use super::{
    access::Attached,
    http::{HttpPort, Running},
    service_manager,
    signals::Shutdown,
    traces::Exporter,
};
use crate::api::{Live, Starting};

/// How long what is left of a node may take to let go of its files.
const RELEASE_PATIENCE: Duration = Duration::from_secs(5);

/// Between two looks whether it has.
const RELEASE_PAUSE: Duration = Duration::from_millis(2);

/// What outlives a restart of the node.
pub(super) struct Supervisor<'a> {
    pub env: &'a Env,
    pub config: &'a Config,
    pub extra: &'a ExtraConfig,
    pub http: HttpPort<'a>,
    pub shutdown: Shutdown,
    /// Never marked as seen here, so that a node that starts again takes up an earlier reload.
    pub bucket: watch::Receiver<S3Config>,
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
                base::info!("stopped");
                return Ok(());
            }
            released(in_use).await;
            membership.make_way(is_unused)?;
        }
    }

    /// Starts the node while a stand-in answers clients. No node means that a signal came first.
    async fn start<'m>(
        &mut self,
        membership: &'m mut Option<Membership>,
    ) -> Result<Option<(Running, Node, &'m mut Membership)>> {
        let Self { env, config, extra, .. } = *self;
        let note = StartNote::default();
        let starting = Starting::new(config.node.id, &config.profile, note.clone());
        let listener = self.http.share()?;
        let server = self.http.serve(listener, self.http.app(starting.clone(), Arc::new(starting)));
        let http_addr = config.network.http_advertised(self.http.bound);
        let secrets = self.http.tls.secrets().clone();
        let bucket = self.bucket.clone();
        let start = async {
            let membership = match membership {
                Some(membership) => membership,
                none => none.insert(Membership::open(env, config, http_addr, &secrets).await?),
            };
            Ok(Some((start_node(config, extra.clone(), membership, note, bucket).await?, membership)))
        };
        let started = tokio::select! {
            biased;
            panicked = env.tasks.panicked() => Err(Error::new(Code::Internal, panicked.to_string())),
            started = start => started,
            () = self.shutdown.requested() => Ok(None),
        };
        if let Ok(Some((node, membership))) = started {
            return Ok(Some((server, node, membership)));
        }
        self.http.release();
        server.close().await;
        started.map(|_| None)
    }

    /// Serves clients until the node has to stop, and finishes their requests.
    async fn serve(&mut self, server: Running, node: &Node, membership: &mut Membership) -> Result<Next> {
        let info = node.info();
        let admin = membership.attach(&info);
        let live = Live::new(node, admin);
        let keys = Arc::new(KeyStore::new(info.clone(), self.env.rng.clone()));
        self.http.guard.set_key_store(Some(keys.clone()));
        server.handover.complete(self.http.app(live, Arc::new(info.clone())));
        self.announce_ready(&info, membership);
        let access = Attached::start(self.env, self.config, &self.http, node, keys);
        let readiness = self.env.tasks.spawn("readiness", service_manager::notify_when_ready(info.clone()));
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
            () = self.shutdown.requested() => Ok(Next::Exit),
        };
        readiness.stop().await;
        match &next {
            Err(why) => base::error!(why = why.message(), "fatal error; shutting down"),
            Ok(Next::Restart(why)) => base::info!(why, "restarting the node"),
            Ok(Next::Exit) => base::info!("stopping: graceful shutdown, draining in-flight requests"),
        }
        if !matches!(next, Ok(Next::Restart(_))) {
            service_manager::notify(service_manager::State::Stopping);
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
        tracing::event!(
            target: logging::READY,
            tracing::Level::INFO,
            node_id = info.identity.node_id,
            named = (!config.node.name.0.is_empty()).then_some(&*config.node.name.0),
            cluster_id = info.identity.cluster_id,
            http_addr = %self.http.bound,
            dashboard = %format_args!("{}://{}/ui", if config.security.tls.enabled { "https" } else { "http" }, self.http.bound),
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
    extra: ExtraConfig,
    membership: &mut Membership,
    note: StartNote,
    bucket: watch::Receiver<S3Config>,
) -> Result<Node> {
    let refused = membership.refused();
    tokio::pin!(refused);
    let bootstrap = tokio::select! {
        biased;
        why = &mut refused => return Err(why),
        bootstrap = membership.begin(&note) => bootstrap?,
    };
    let (config, env) = (config.clone(), membership.env());
    let (done, started) = oneshot::channel();
    let runtime = tokio::runtime::Handle::current();
    let tasks = env.tasks.clone();
    let start = move || {
        let options = StartOptions {
            note,
            bucket: Some(bucket),
            extra,
            ..WalOptions::new(config.wal.clone(), Driver::Thread).into()
        };
        let node = runtime.block_on(Node::start(env, &config, bootstrap, options));
        // The lists of names and the buffers of recovery grow with the ledger.
        base::memory::release_now();
        // The receiver is gone when the process is stopping.
        let _ = done.send(node);
    };
    tasks.thread("start", start).map_err(|e| Error::io("starting a thread", &e))?;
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
