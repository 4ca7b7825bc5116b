//! The certificates and cluster secrets that a running node uses, and how they are replaced.
//!
//! Files are polled and compared by content. Notifications would miss the symlink that Kubernetes swaps, and some file
//! systems send none.

use std::{
    collections::BTreeMap,
    io,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use types::error::Result;

use super::{ClusterSecrets, ServerTls, date, explain::explain_to_server, invalid, now_secs, weak_secret};
use crate::{config::Config, threads::behind_others};

const POLL_EVERY: Duration = Duration::from_secs(1);
const WARN_EVERY: Duration = Duration::from_secs(86_400);
/// How often the certificate of an open connection is checked for expiry.
const RECHECK_EVERY: Duration = Duration::from_secs(600);
/// Failed handshakes are logged once for each address and reason in this time, and at most [`LOGGED_MAX`] of them.
const LOGGED_FOR: Duration = Duration::from_secs(60);
const LOGGED_MAX: usize = 32;

/// A node's TLS state. Clones share it; the default has no TLS and no secret.
#[derive(Clone, Default)]
pub struct NodeTls {
    /// None while `security.tls.enabled` is false.
    server: Option<watch::Sender<Arc<ServerTls>>>,
    secrets: ClusterSecrets,
    failures: Arc<Failures>,
}

#[derive(Default)]
struct Failures {
    count: AtomicU64,
    are_files_unusable: AtomicBool,
    logged: Mutex<BTreeMap<(IpAddr, String), Instant>>,
}

/// A checked change that is not in force yet.
pub struct Prepared {
    /// The settings whose files differ from those in use.
    pub changed_files: Vec<&'static str>,
    server: Option<ServerTls>,
    secrets: ClusterSecrets,
    warning: Option<String>,
}

impl NodeTls {
    /// Reads the files that `config` names.
    ///
    /// # Errors
    /// As [`ServerTls::load`].
    pub fn new(config: &Config) -> Result<Self> {
        let settings = &config.security.tls;
        let server = settings.enabled.then(|| ServerTls::load(settings)).transpose()?;
        if let Some(warning) = weak_secret(config) {
            crate::warn!("{warning}");
        }
        Ok(Self {
            server: server.inspect(log_loaded).map(|server| watch::Sender::new(Arc::new(server))),
            secrets: ClusterSecrets::of(&config.cluster),
            failures: Arc::default(),
        })
    }

    /// The client port's current settings, if it speaks TLS.
    #[must_use]
    pub fn server(&self) -> Option<Arc<ServerTls>> {
        self.server.as_ref().map(|server| Arc::clone(&server.borrow()))
    }

    /// The cluster's secrets, which follow reloads.
    #[must_use]
    pub const fn secrets(&self) -> &ClusterSecrets {
        &self.secrets
    }

    /// Reads and checks what `config` names, and changes nothing. Blocks. Switching TLS on or off waits for a restart.
    ///
    /// # Errors
    /// `InvalidConfig`: a file cannot be used, or the first secret is set or the last removed.
    pub fn prepare(&self, config: &Config) -> Result<Prepared> {
        let secrets = ClusterSecrets::of(&config.cluster);
        if secrets.is_empty() != self.secrets.is_empty() {
            return Err(invalid(
                "adding or removing cluster.secret requires a restart; a reload can only change it",
            ));
        }
        let settings = &config.security.tls;
        let (mut server, mut changed_files) = (None, Vec::new());
        if let Some(current) = self.server().filter(|_| settings.enabled) {
            server = current.successor(settings)?;
            changed_files.extend(server.iter().flat_map(|next| current.changed_files(next)));
        }
        Ok(Prepared { changed_files, server, secrets, warning: weak_secret(config) })
    }

    /// Puts a prepared change in force.
    pub fn commit(&self, prepared: Prepared) {
        if let (Some(server), Some(next)) = (&self.server, prepared.server.map(Arc::new)) {
            server.send_replace(Arc::clone(&next));
            log_loaded(&next);
        }
        let secrets = prepared.secrets.accepted();
        if secrets != self.secrets.accepted() {
            self.secrets.replace(&secrets);
            crate::info!(accepted = secrets.len(), "updated cluster secrets");
        }
        if let Some(warning) = prepared.warning {
            crate::warn!("{warning}");
        }
    }

    /// Takes up changed files for as long as it is polled. Returns at once without TLS.
    pub async fn follow_files(self) {
        let Some(server) = self.server else { return };
        let (mut last_error, mut warned) = (None, Instant::now());
        let mut checked_secs = now_secs();
        loop {
            sleep(POLL_EVERY).await;
            let current = Arc::clone(&server.borrow());
            // A short-lived certificate would expire between two daily warnings.
            let before = current.warnings(std::mem::replace(&mut checked_secs, now_secs()));
            if warned.elapsed() >= WARN_EVERY || before != current.warnings(checked_secs) {
                warned = Instant::now();
                log_warnings(&current);
            }
            let polled = Arc::clone(&current);
            let next =
                behind_others(move || polled.successor(&polled.settings).map(|next| next.map(Arc::new)));
            let next = next.await.and_then(|next| next);
            let error = next.as_ref().err().map(|error| error.message().to_owned());
            if let Some(why) = error.as_ref().filter(|_| error != last_error) {
                crate::warn!("failed to reload TLS files; the previous ones stay in use: {why}");
            }
            self.failures.are_files_unusable.store(error.is_some(), Relaxed);
            last_error = error;
            let Ok(Some(next)) = next else { continue };
            // A reload may have brought newer settings while the files were read.
            let is_replaced = server.send_if_modified(|in_force| {
                let is_current = Arc::ptr_eq(in_force, &current);
                if is_current {
                    *in_force = Arc::clone(&next);
                }
                is_current
            });
            if is_replaced {
                log_loaded(&next);
            }
        }
    }

    /// Waits until a client whose `chain` has passed a handshake with `admitted_by` would not pass another.
    pub async fn distrusts(&self, admitted_by: Arc<ServerTls>, chain: &[CertificateDer<'_>]) {
        let Some(mut changes) = self.server.as_ref().map(watch::Sender::subscribe) else { return };
        if !Arc::ptr_eq(&changes.borrow(), &admitted_by) {
            changes.mark_changed();
        }
        drop(admitted_by);
        loop {
            let _ = timeout(RECHECK_EVERY, changes.changed()).await;
            if !self.server().is_some_and(|server| server.admits(chain)) {
                return;
            }
        }
    }

    /// Counts a handshake that failed and logs why, unless the client just went away.
    pub fn handshake_failed(&self, client: IpAddr, error: &io::Error) {
        let Some(why) = explain_to_server(error) else { return };
        self.failures.count.fetch_add(1, Relaxed);
        let mut logged = self.failures.logged.lock();
        logged.retain(|_, at| at.elapsed() < LOGGED_FOR);
        if logged.len() < LOGGED_MAX {
            logged.entry((client, why)).or_insert_with_key(|(_, why)| {
                crate::warn!(%client, "a TLS handshake failed: {why}");
                Instant::now()
            });
        }
    }

    /// Whether the files have changed and cannot be used, so that the previous ones stay in use.
    #[must_use]
    pub fn are_files_unusable(&self) -> bool {
        self.failures.are_files_unusable.load(Relaxed)
    }

    /// Handshakes on the client port that either side has refused.
    #[must_use]
    pub fn failed_handshakes(&self) -> u64 {
        self.failures.count.load(Relaxed)
    }
}

fn log_loaded(server: &ServerTls) {
    let (subject, expires) = (&server.leaf.subject, date(server.leaf.not_after));
    crate::info!(subject, expires, "loaded TLS certificates");
    log_warnings(server);
}

fn log_warnings(server: &ServerTls) {
    for warning in server.warnings(now_secs()) {
        crate::warn!("{warning}");
    }
}
