//! The clients' port. It stays bound while servers take turns on it: a stand-in during each start, then the node's.

use std::{io, net::SocketAddr, sync::Arc};

use base::{config::Config, runtime::Tasks, tls::NodeTls};
use proof::error::{Error, Result};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
};

use crate::{
    api::{self, App, Backend, Guard, Handover, Limits, Listeners, NodeView, ReloadRequest},
    metrics::Metrics,
};

/// The bound port, and what all servers on it share.
pub(super) struct HttpPort<'a> {
    config: &'a Config,
    tasks: &'a Tasks,
    /// None once the port is released.
    listener: Option<Listeners>,
    pub bound: SocketAddr,
    pub monitor_bound: Option<SocketAddr>,
    pub tls: NodeTls,
    pub metrics: Arc<Metrics>,
    pub guard: Guard,
    limits: Limits,
    reloads: mpsc::Sender<ReloadRequest>,
}

impl<'a> HttpPort<'a> {
    pub async fn bind(
        config: &'a Config,
        tasks: &'a Tasks,
        tls: NodeTls,
        metrics: Arc<Metrics>,
        guard: Guard,
        limits: Limits,
        reloads: mpsc::Sender<ReloadRequest>,
    ) -> Result<Self> {
        let bind = config.network.http_bind();
        let failed =
            |e| Error::io(format!("binding HTTP to {bind} (network.listen_addr, network.client_port)"), &e);
        let mut listener = Listeners::bind(&bind).await.map_err(failed)?;
        if let Some(bind) = config.network.grpc_bind() {
            let failed = |e| Error::io(format!("binding gRPC to {bind} (network.grpc_port)"), &e);
            listener.add_grpc(Listeners::bind(&bind).await.map_err(failed)?);
        }
        let bound = listener.local_addr().map_err(failed)?;
        let mut monitor_bound = None;
        if let Some(address) = Some(&config.network.monitor_addr).filter(|address| !address.is_empty()) {
            let failed = |e| Error::io(format!("binding {address} (network.monitor_addr)"), &e);
            let monitor = Listeners::bind(address).await.map_err(failed)?;
            monitor_bound = Some(monitor.local_addr().map_err(failed)?);
            listener.add_monitor(monitor);
        }
        Ok(Self {
            config,
            tasks,
            listener: Some(listener),
            bound,
            monitor_bound,
            tls,
            metrics,
            guard,
            limits,
            reloads,
        })
    }

    /// Another handle of the socket, for one server.
    pub fn share(&mut self) -> Result<Listeners> {
        let listener = self.listener.take().ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected));
        let (kept, shared) =
            listener.and_then(Listeners::shared).map_err(|e| Error::io("sharing the HTTP socket", &e))?;
        self.listener = Some(kept);
        Ok(shared)
    }

    /// What answers with this backend.
    pub fn app(&self, backend: impl Backend, node: Arc<dyn NodeView>) -> App {
        App {
            backend: Box::new(backend),
            node,
            tls: self.tls.clone(),
            metrics: self.metrics.clone(),
            limits: self.limits.clone(),
            reloads: Some(self.reloads.clone()),
            guard: self.guard.clone(),
            slow_request: self.config.logging.slow_request,
        }
    }

    /// Starts a server on a handle from [`HttpPort::share`].
    pub fn serve(&self, listener: Listeners, stand_in: App) -> Running {
        let handover = Arc::new(Handover::new(stand_in));
        let (stop, stopped) = oneshot::channel();
        let serve = api::serve_with_handover(handover.clone(), listener, async move { drop(stopped.await) });
        Running { handover, stop, server: tokio::spawn(self.tasks.named("clients-accept", serve)) }
    }

    /// Lets the port close with the running server. Otherwise clients would go on connecting to a node that answers nobody.
    pub fn release(&mut self) {
        self.listener = None;
    }
}

/// A running HTTP server.
pub(super) struct Running {
    pub handover: Arc<Handover>,
    stop: oneshot::Sender<()>,
    server: JoinHandle<Option<bool>>,
}

impl Running {
    /// Takes no more requests and finishes those under way; false if some were cut off.
    pub async fn close(self) -> bool {
        // The receiver is gone only if the server has ended by itself.
        let _ = self.stop.send(());
        self.server.await.ok().flatten().unwrap_or(false)
    }
}
