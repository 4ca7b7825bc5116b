//! What a node runs in: `scribe-node`, which owns its process, or somebody's program, where a member is a guest.

use std::{
    net::SocketAddr,
    sync::{Arc, atomic::AtomicU64},
    thread::JoinHandle,
};

use base::{config::NodeArgs, logging::LogFilter};
use futures_util::future::BoxFuture;
use tokio::{runtime::Handle, signal::unix::Signal, sync::watch};
use types::error::Error;

use crate::api::App;

/// The owner of a node.
pub(crate) struct Host {
    /// Completes when the node is to shut down.
    pub shutdown: BoxFuture<'static, ()>,
    pub serves_http: bool,
    pub state: watch::Sender<State>,
    /// The thread of the latest start. It uses the runtime until it has noticed a shutdown.
    pub start_thread: Option<JoinHandle<()>>,
}

/// What only a node has that owns its process.
pub(crate) struct Process {
    /// Where a reload reads the settings again.
    pub args: NodeArgs,
    pub log_filter: LogFilter,
    pub lost_log_lines: Arc<AtomicU64>,
    pub hangup: Signal,
}

/// What a host knows of its node.
#[derive(Default)]
pub(crate) struct State {
    /// Where other members reach the node; empty until its ports are bound.
    pub raft_addr: String,
    pub http_addr: Option<SocketAddr>,
    pub phase: Phase,
}

#[derive(Default)]
pub(crate) enum Phase {
    /// The node has no ports yet.
    #[default]
    Binding,
    /// Calls run on this runtime. While the node starts, the app is a stand-in that refuses them.
    Open(Arc<App>, Handle),
    /// The node takes no more calls, because of this error or because it was told to shut down.
    Closed(Option<Error>),
}

impl Host {
    pub fn new(shutdown: BoxFuture<'static, ()>, serves_http: bool) -> Self {
        Self { shutdown, serves_http, state: watch::Sender::default(), start_thread: None }
    }

    pub fn open(&self, app: App) {
        self.state.send_modify(|state| state.phase = Phase::Open(Arc::new(app), Handle::current()));
    }

    /// Keeps the first error, since later ones may only follow from it.
    pub fn close(&self, error: Option<&Error>) {
        self.state.send_modify(|state| {
            if !matches!(state.phase, Phase::Closed(Some(_))) {
                state.phase = Phase::Closed(error.cloned());
            }
        });
    }
}
