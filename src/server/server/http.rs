//! The clients' port. It stays bound while servers take turns on it: a stand-in during each start, then the node's.

use std::{net::SocketAddr, sync::Arc};

use base::{config::Config, runtime::Tasks, tls::NodeTls};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
};
use types::error::{Error, Result};

use crate::{
    api::{self, App, Backend, Guard, Handover, Limits, Listeners, NodeView, ReloadRequest},
    metrics::Metrics,
};

/// The port, and what all servers on it share. A member that serves no HTTP never binds it.
pub(super) struct HttpPort<'a> {
    config: &'a Config,
    tasks: &'a Tasks,
    /// None once the port is released.
    listener: Option<Listeners>,
    pub bound: Option<SocketAddr>,
    pub monitor_bound: Option<SocketAddr>,
    pub tls: NodeTls,
    pub metrics: Arc<Metrics>,
    pub guard: Guard,
    limits: Limits,
    reloads: mpsc::Sender<ReloadRequest>,
}

impl<'a> HttpPort<'a> {
    pub const fn new(
        config: &'a Config,
        tasks: &'a Tasks,
        tls: NodeTls,
        metrics: Arc<Metrics>,
        guard: Guard,
        limits: Limits,
        reloads: mpsc::Sender<ReloadRequest>,
    ) -> Self {
        Self {
            config,
            tasks,
            listener: None,
            bound: None,
            monitor_bound: None,
            tls,
            metrics,
            guard,
            limits,
            reloads,
        }
    }

    pub async fn bind(&mut self) -> Result<()> {
        let config = self.config;
        let bind = config.network.http_bind();
        let failed =
            |e| Error::io(format!("binding HTTP to {bind} (network.listen_addr, network.client_port)"), &e);
        let mut listener = Listeners::bind(&bind).await.map_err(failed)?;
        if let Some(bind) = config.network.grpc_bind() {
            let failed = |e| Error::io(format!("binding gRPC to {bind} (network.grpc_port)"), &e);
            listener.add_grpc(Listeners::bind(&bind).await.map_err(failed)?);
        }
        let bound = listener.local_addr().map_err(failed)?;
        self.bound = Some(bound);
        if let Some(address) = Some(&config.network.monitor_addr).filter(|address| !address.is_empty()) {
            let failed = |e| Error::io(format!("binding {address} (network.monitor_addr)"), &e);
            let monitor = Listeners::bind(address).await.map_err(failed)?;
            self.monitor_bound = Some(monitor.local_addr().map_err(failed)?);
            listener.add_monitor(monitor);
        }
        self.guard.set_bound(bound, self.monitor_bound);
        self.listener = Some(listener);
        Ok(())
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

    /// Starts a server on another handle of the socket, if there is one.
    pub fn serve(&mut self, stand_in: App) -> Result<Running> {
        let handover = Arc::new(Handover::new(stand_in));
        let (stop, stopped) = oneshot::channel();
        let Some(listener) = self.listener.take() else {
            return Ok(Running { handover, stop, server: None });
        };
        let (kept, shared) = listener.shared().map_err(|e| Error::io("sharing the HTTP socket", &e))?;
        self.listener = Some(kept);
        let serve = api::serve_with_handover(handover.clone(), shared, async move { drop(stopped.await) });
        Ok(Running { handover, stop, server: Some(tokio::spawn(self.tasks.named("clients-accept", serve))) })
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
    server: Option<JoinHandle<Option<bool>>>,
}

impl Running {
    /// Takes no more requests and finishes those under way; false if some were cut off.
    pub async fn close(self) -> bool {
        // The receiver is gone only if the server has ended by itself.
        let _ = self.stop.send(());
        let Some(server) = self.server else { return true };
        server.await.ok().flatten().unwrap_or(false)
    }
}
