//! Reads that may keep a server silent for longer than the timeout, such as a scan of the archive.
//!
//! The timeout applies to probes of `/livez` instead, so a busy server is awaited and a dead one is not.

use std::time::Duration;

use bytes::Bytes;
use hyper::{HeaderMap, Method};

use super::{Answer, Client, ClientError};

const PROBE_EVERY: Duration = Duration::from_secs(2);

impl Client {
    /// A GET at the first server that can answer it.
    pub(super) async fn get_slow(&self, path: &str) -> Result<Answer, ClientError> {
        let Some(servers) = &self.failover else { return self.get_while_alive(path).await };
        let mut failures = Vec::new();
        for _ in 0..servers.len() {
            let (number, server) = servers.first();
            match server.get_while_alive(path).await {
                Err(error) if error.is_retryable() && error.status() != Some(429) => failures.push(error),
                answered => return answered,
            }
            servers.pass_over(number);
        }
        Err(ClientError::of_all(&failures))
    }

    async fn get_while_alive(&self, path: &str) -> Result<Answer, ClientError> {
        let unhurried = self.clone().with_timeout(Duration::MAX);
        tokio::select! {
            biased;
            answer = unhurried.send_alone(Method::GET, path, HeaderMap::new(), Bytes::new()) => answer,
            error = self.until_silent() => Err(error),
        }
    }

    /// Returns when a probe gets no answer.
    pub(super) async fn until_silent(&self) -> ClientError {
        loop {
            tokio::time::sleep(PROBE_EVERY.min(self.timeout)).await;
            match self.send_alone(Method::GET, "/livez", HeaderMap::new(), Bytes::new()).await {
                Err(error) if error.status().is_none() => return error,
                _ => {}
            }
        }
    }
}
