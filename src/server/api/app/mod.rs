//! What every handler is given: the backend, the guard, the view of the node and the limits.

pub mod backend;
pub(crate) mod cursors;
pub mod live_limits;
pub mod starting;

use std::{future::Future, sync::Arc, time::Duration};

use axum::body::Body;
use base::{config::Reloaded, memory::Budget, tls::NodeTls};
use hyper::Response;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use types::error::Result;

use self::{backend::Backend, live_limits::Limits};
use crate::{
    api::{guard::Guard, node_view::NodeView, response::problem::Problem},
    metrics::{Metrics, Operation},
};

/// An answer, or the problem to answer with.
pub(crate) type Reply = Result<Response<Body>, Problem>;

/// Everything a handler needs.
pub struct App {
    /// Writes and reads.
    pub backend: Box<dyn Backend>,
    /// The node's word about itself.
    pub node: Arc<dyn NodeView>,
    /// Request counters.
    pub metrics: Arc<Metrics>,
    /// Certificates, and the cluster's secrets.
    pub tls: NodeTls,
    /// Bounds on clients.
    pub limits: Limits,
    /// Where reloads are asked for; none in a server without a configuration.
    pub reloads: Option<mpsc::Sender<ReloadRequest>>,
    /// Who may call.
    pub guard: Guard,
    /// How long an answer may take before it is logged; zero: any time.
    pub slow_request: Duration,
}

impl std::fmt::Debug for App {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("App").field("limits", &self.limits).finish_non_exhaustive()
    }
}

impl App {
    /// The node's memory budget for requests.
    pub(crate) fn memory(&self) -> &Arc<Budget> {
        &self.metrics.memory
    }

    /// Runs a handler and counts it, however it ends.
    pub(crate) async fn timed(&self, operation: Operation, handler: impl Future<Output = Reply>) -> Reply {
        let started = Instant::now();
        let reply = handler.await;
        self.metrics.observe(operation, started.elapsed());
        reply
    }
}

/// A client's request for a reload.
#[derive(Debug)]
pub struct ReloadRequest {
    /// The client's name.
    pub by: Option<String>,
    /// Where the outcome goes.
    pub reply: oneshot::Sender<Result<Reloaded>>,
}
