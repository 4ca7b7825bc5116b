//! What the real node and the handlers on a fake backend have in common, so that one check runs against both.

use std::{net::SocketAddr, time::Duration};

use scribe_ledger::api::Guard;

use crate::client::Client;

/// How a test wants its server.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    pub read_timeout: Option<Duration>,
    pub shutdown_timeout: Option<Duration>,
    pub max_batch_request_bytes: Option<usize>,
    pub max_connections: Option<usize>,
    pub max_requests_per_client_per_sec: Option<u32>,
    /// The real node only: `storage.segment_size`.
    pub segment_size: Option<&'static str>,
    /// The real node only: `wal.io`.
    pub wal_io: Option<&'static str>,
    /// The real node only: how much memory it may lock, in KiB.
    pub locked_kib_max: Option<u32>,
    /// The real node only: whether it takes over an embedded ledger's directory.
    pub adopt_embedded: bool,
    /// The fake only: who may call.
    pub guard: Guard,
    /// The real node only: further variables of its environment.
    pub environment: Vec<(&'static str, String)>,
    /// The fake only: how long a write may wait.
    pub write_timeout: Option<Duration>,
    /// The fake only: the pipeline has no room.
    pub overloaded: bool,
    /// The fake only: the node says that its disk is full.
    pub disk_full: bool,
    /// The fake only: the node says that it is not healthy.
    pub unhealthy: bool,
    /// The fake only: keys that a scan looks at before it ends its page, tombstones among them.
    pub scan_visits_max: Option<usize>,
}

/// A running server; stopped when dropped.
pub trait Server {
    fn addr(&self) -> SocketAddr;
    /// Stops it gracefully and waits; whether it ended as a clean stop does.
    fn stop(&mut self) -> bool;

    fn client(&self) -> Client {
        Client::connect(self.addr())
    }
}
