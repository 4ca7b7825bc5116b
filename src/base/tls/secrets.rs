//! `cluster.secret` and `cluster.old_secrets` as one list that can change while the node runs.

use std::fmt;

use tokio::sync::watch;

use crate::config::{ClusterConfig, Config, value::is_loopback};

/// A shorter secret can be guessed offline from one handshake.
const SECRET_CHARS_MIN: usize = 20;

/// The secret of the files in `configs/`.
const EXAMPLE_SECRET: &str = "example secret, replace me";

/// The secrets that a node accepts; it proves itself with the first. Clones share the list.
#[derive(Clone, Default)]
pub struct ClusterSecrets(watch::Sender<Vec<Vec<u8>>>);

impl ClusterSecrets {
    /// These secrets; empty ones do not count.
    pub fn new(secrets: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Self {
        let new = Self::default();
        new.replace(secrets);
        new
    }

    /// The secrets of a configuration.
    #[must_use]
    pub fn of(config: &ClusterConfig) -> Self {
        let old = config.old_secrets.expose().iter().map(String::as_str);
        Self::new([config.secret.expose()].into_iter().chain(old))
    }

    /// Replaces the list in all clones.
    pub fn replace(&self, secrets: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        let secrets = secrets.into_iter().map(|secret| secret.as_ref().to_vec());
        self.0.send_replace(secrets.filter(|secret| !secret.is_empty()).collect());
    }

    /// Whether the node has no secret.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    /// The secret that the node proves itself with; empty if it has none.
    #[must_use]
    pub fn own(&self) -> Vec<u8> {
        self.0.borrow().first().cloned().unwrap_or_default()
    }

    /// All secrets, the node's own first. A node without any accepts exactly the empty one.
    #[must_use]
    pub fn accepted(&self) -> Vec<Vec<u8>> {
        let secrets = self.0.borrow();
        if secrets.is_empty() { vec![Vec::new()] } else { secrets.clone() }
    }

    /// Waits until `holds` says yes; it is asked now and after each change.
    pub async fn until(&self, holds: impl Fn(&Self) -> bool) {
        let mut changes = self.0.subscribe();
        while !holds(self) {
            // The channel stays open: `self` is a sender.
            let _ = changes.changed().await;
        }
    }
}

impl fmt::Debug for ClusterSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} hidden", self.0.borrow().len())
    }
}

/// A warning if other machines can reach the members' port and could guess a secret.
#[must_use]
pub fn weak_secret(config: &Config) -> Option<String> {
    let is_weak = |secret: &Vec<u8>| secret.len() < SECRET_CHARS_MIN || secret == EXAMPLE_SECRET.as_bytes();
    let is_exposed = !is_loopback(&config.network.raft_listen_addr);
    (is_exposed && ClusterSecrets::of(&config.cluster).accepted().iter().any(is_weak)).then(|| {
        format!(
            "cluster.secret or one of cluster.old_secrets has fewer than {SECRET_CHARS_MIN} characters or is from an \
             example, so it can be guessed: generate a strong secret with `scribe certs secret`"
        )
    })
}
