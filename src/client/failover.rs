//! Several servers of one ledger, any of which can answer any call.
//!
//! The one that has answered last is asked first. Another is asked where it cannot be reached, does not answer in its
//! share of the time, or says that it cannot do it now. A write has an idempotency key before it is sent anywhere, so that
//! two servers do not write it twice.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use hyper::{HeaderMap, Method, header::HeaderValue};
use types::error::Code;

use super::{Answer, Client, ClientError};

/// Chooses among several servers.
#[derive(Clone, Debug)]
pub(super) struct Failover {
    pub servers: Arc<[Client]>,
    /// Which one is asked first; shared by all clones.
    first: Arc<AtomicUsize>,
}

impl Client {
    /// A client of several servers of one ledger. Calls go to the first that can answer; of the time that a call may take,
    /// each server gets its share.
    #[must_use]
    pub fn or_any_of(self, others: Vec<Self>) -> Self {
        if others.is_empty() {
            return self;
        }
        let share = u32::try_from(1 + others.len()).unwrap_or(u32::MAX);
        let servers = [self.clone()].into_iter().chain(others).map(|client| {
            let timeout = client.timeout / share;
            Self { lost_records: self.lost_records.clone(), ..client.with_timeout(timeout) }
        });
        let failover = Failover { servers: servers.collect(), first: Arc::default() };
        Self { failover: Some(failover), ..self }
    }

    /// The number of the server that is asked first.
    #[doc(hidden)]
    pub fn preferred_server(&self) -> usize {
        self.failover.as_ref().map_or(0, |failover| failover.first().0)
    }

    /// Asks this server first from now on. Numbers wrap around.
    #[doc(hidden)]
    pub fn prefer_server(&self, number: usize) {
        if let Some(failover) = &self.failover {
            failover.first.store(number % failover.len(), Ordering::Relaxed);
        }
    }

    /// A client of each server, with new HTTP/1.1 connections and no timeout: a connection belongs to the runtime that made it.
    pub(super) fn separate_servers(&self) -> Result<Vec<Self>, ClientError> {
        let servers = self.failover.as_ref().map_or(std::slice::from_ref(self), |failover| &failover.servers);
        let separate = |server: &Self| {
            Self { is_grpc: false, failover: None, timeout: Duration::MAX, ..server.clone() }
                .with_tls(&server.tls)
        };
        servers.iter().map(separate).collect()
    }

    /// A client that sends this header with every request, unless no header can have the value.
    #[doc(hidden)]
    #[must_use]
    pub fn with_header(&self, name: &hyper::header::HeaderName, value: &str) -> Self {
        let mut client = self.clone();
        client
            .headers
            .extend(HeaderValue::from_bytes(value.as_bytes()).ok().map(|value| (name.clone(), value)));
        if let Some(Failover { servers, .. }) = &mut client.failover {
            *servers = servers.iter().map(|server| server.with_header(name, value)).collect();
        }
        client
    }
}

impl Failover {
    /// The one to ask first, and its number for [`Failover::pass_over`].
    pub(super) fn first(&self) -> (usize, &Client) {
        let first = self.first.load(Ordering::Relaxed);
        (first, &self.servers[first])
    }

    pub(super) fn len(&self) -> usize {
        self.servers.len()
    }

    /// Has the next one asked first from now on, unless somebody has seen to that already.
    pub(super) fn pass_over(&self, failed: usize) {
        let next = (failed + 1) % self.servers.len();
        let _ = self.first.compare_exchange(failed, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Asks one after the other, once each, and notes in `failures` why it went on.
    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
        failures: &mut Vec<ClientError>,
    ) -> Result<Answer, ClientError> {
        let writes = super::exchange::writes_records(&method, path);
        let (mut number, _) = self.first();
        loop {
            let server = &self.servers[number];
            let failed = match server.send_alone(method.clone(), path, headers.clone(), body.clone()).await {
                // A rate limit is this client's, wherever it asks, and all servers share the table of retries.
                Err(error)
                    if error.is_retryable()
                        && error.status() != Some(429)
                        && error.code() != Some(Code::IdempotencyFull) =>
                {
                    error
                }
                Err(error) if writes && failures.iter().any(ClientError::is_outcome_unknown) => {
                    return Err(error.after_lost_answer());
                }
                answered => return answered,
            };
            failures.push(failed);
            if failures.len() == self.servers.len() {
                return Err(ClientError::of_all(failures));
            }
            self.pass_over(number);
            number = (number + 1) % self.servers.len();
        }
    }
}
