//! Reloads the configuration of a running process: all of it or nothing.
//!
//! ```text
//! SIGHUP, POST /api/v1/config/reload ─► read and check as a start does ─┐
//! every 5 s: the files of keys and the JWKS ────────────────────────────┴─► prepare (may fail) ─► commit (cannot)
//! ```
//!
//! The identity provider's keys are committed here, too (`provider_keys`).
//! The configuration file itself is not watched: it may be half edited.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use base::{
    audit::{AuditEvent, Event},
    config::{Config, Reloaded, S3Config, Settings, process_environment, schema::all_keys},
    logging::LogFilter,
    tls::NodeTls,
};
use tokio::{
    sync::{mpsc, watch},
    task::block_in_place,
    time::sleep,
};
use types::error::{Code, Error, Result};

use super::{host::Process, provider_keys::ProviderKeys};
use crate::{
    api::{Guard, Limits, Policy, ReloadRequest},
    metrics::Metrics,
};

/// A watched file counts once two polls have read the same, so that one caught while it is written locks nobody out.
const POLL_EVERY: Duration = Duration::from_secs(5);

/// The settings in force, and the parts of the process that follow them.
pub(super) struct Reloader {
    /// None in a member, whose settings come from its program. Only the files that they name are read again.
    pub process: Option<Process>,
    pub settings: Settings,
    pub guard: Guard,
    pub tls: NodeTls,
    pub limits: Limits,
    pub bucket: watch::Sender<S3Config>,
    /// The node takes its batch limits from here.
    pub node: watch::Sender<Arc<Config>>,
    pub metrics: Arc<Metrics>,
}

/// What the last poll of the watched files found.
enum Polled {
    Unchanged,
    Changed(Box<Policy>),
    Unreadable(String),
}

impl Reloader {
    /// Serves reloads, one at a time, for as long as the process runs.
    pub async fn run(mut self, mut requests: mpsc::Receiver<ReloadRequest>) {
        let (mut polled, mut has_failed) = (Polled::Unchanged, false);
        let mut provider_keys = ProviderKeys::new(self.guard.clone());
        loop {
            let auth = &self.settings.config.security.auth;
            let watches_files = !auth.api_keys_path.is_empty() || !auth.jwks_path.is_empty();
            let is_unreadable = watches_files && matches!(polled, Polled::Unreadable(_));
            let lacks_provider = self.guard.key_fetches().has_failed();
            self.metrics.has_reload_failed.store(has_failed || is_unreadable || lacks_provider, Relaxed);
            tokio::select! {
                biased;
                // The outcome is in the log.
                Some(()) = async { self.process.as_mut()?.hangup.recv().await } => has_failed = self.reload(None).is_err(),
                Some(request) = requests.recv() => {
                    let outcome = self.reload(request.by.as_deref());
                    has_failed = outcome.is_err();
                    // The client may have left.
                    drop(request.reply.send(outcome));
                }
                () = sleep(POLL_EVERY), if watches_files => polled = block_in_place(|| self.poll_files(&polled)),
                () = provider_keys.refresh() => {}
            }
        }
    }

    fn reload(&mut self, by: Option<&str>) -> Result<Reloaded> {
        let outcome = block_in_place(|| self.try_reload(by));
        match &outcome {
            Ok(Reloaded { changed, after_restart, overridden, fixed_by_ledger }) => {
                base::info!(
                    ?changed,
                    ?after_restart,
                    ?overridden,
                    ?fixed_by_ledger,
                    "configuration reloaded"
                );
            }
            Err(error) => self.report_failure(by, error),
        }
        outcome
    }

    fn try_reload(&mut self, by: Option<&str>) -> Result<Reloaded> {
        let Some(process) = &self.process else {
            let why =
                "this member runs inside a program, which gives it its settings: restart the member there";
            return Err(Error::new(Code::InvalidConfig, why));
        };
        let environment = process_environment()?.into_iter();
        let fresh = Settings::load_within(&process.args, environment, self.settings.memory_limit)?;
        let mut next = self.settings.clone();
        let mut report = next.reload_from(&fresh)?;
        let policy = self.guard.prepare(&next.config)?;
        let tls = self.tls.prepare(&next.config)?;
        let log_filter = LogFilter::parse(&next.config.logging)?;
        #[cfg(feature = "s3")]
        check_bucket_key(&self.settings, &next)?;
        // From here on nothing fails.
        add_changed_files(&mut report.changed, &self.guard.policy(), &policy);
        for file in &tls.changed_files {
            if !report.changed.contains(file) {
                report.changed.push(file);
            }
        }
        self.audit_changes(by, &report.changed, &next);
        self.guard.commit(policy);
        self.tls.commit(tls);
        self.limits.set(next.config.limits.clone());
        process.log_filter.set(log_filter);
        if next.config.storage.s3 != self.settings.config.storage.s3 {
            self.bucket.send_replace(next.config.storage.s3.clone());
        }
        self.node.send_replace(Arc::new(next.config.clone()));
        self.settings = next;
        let overrides = fresh.profile_overrides();
        for note in fresh.notes.into_iter().chain(overrides).chain(self.guard.warning()) {
            base::warn!("configuration: {note}");
        }
        Ok(report)
    }

    fn poll_files(&self, last: &Polled) -> Polled {
        let policy = match self.guard.prepare(&self.settings.config) {
            Ok(policy) => policy,
            Err(error) => {
                if !matches!(last, Polled::Unreadable(why) if why == error.message()) {
                    self.report_failure(None, &error);
                }
                return Polled::Unreadable(error.message().to_owned());
            }
        };
        let mut changed = Vec::new();
        add_changed_files(&mut changed, &self.guard.policy(), &policy);
        if changed.is_empty() {
            return Polled::Unchanged;
        }
        if !matches!(last, Polled::Changed(seen) if seen.has_keys_of(&policy) && seen.has_tokens_of(&policy))
        {
            return Polled::Changed(Box::new(policy));
        }
        self.audit_changes(None, &changed, &self.settings);
        self.guard.commit(policy);
        base::info!(?changed, "credential files changed and were reloaded");
        Polled::Unchanged
    }

    /// Records the changes wherever the old or the new configuration wants events: switching the audit off is audited.
    fn audit_changes(&self, by: Option<&str>, changed: &[&str], next: &Settings) {
        let (audit, before) = (self.guard.audit(), &self.settings);
        let (was, will_be) = (before.config.security.audit, next.config.security.audit);
        if was != will_be {
            audit.flush();
        }
        let mut either = was;
        either.enabled |= will_be.enabled;
        either.ledger |= will_be.ledger;
        audit.configure(either);
        for key in all_keys().filter(|key| changed.contains(&key.name)) {
            let [old, new] = [before, next].map(|settings| key.shown(&settings.value_of(key)));
            let message = match (before.config.is_set(key.name), next.config.is_set(key.name)) {
                _ if key.secret => "a secret has changed".to_owned(),
                _ if before.value_of(key) != next.value_of(key) => format!("from {old} to {new}"),
                (false, true) => format!("from the adaptive default to {new}"),
                (true, false) => format!("from {old} to the adaptive default"),
                _ => format!("the file {new} has changed"),
            };
            audit.record(Event::new(AuditEvent::ConfigChange, "reload").by(by).on(key.name).saying(message));
        }
        audit.configure(will_be);
    }

    fn report_failure(&self, by: Option<&str>, error: &Error) {
        base::error!(why = error.message(), "reload failed; keeping the previous settings and API keys");
        // Without the reason: it may quote a mistyped line, and the ledger would keep that for ever.
        self.guard.audit().record(Event::new(AuditEvent::ConfigChange, "reload").by(by).failed());
    }
}

/// A node that was started without any source of credentials has no store to give a key to.
#[cfg(feature = "s3")]
fn check_bucket_key(old: &Settings, new: &Settings) -> Result<()> {
    use store::archive::s3::S3Options;
    let has_key = |settings: &Settings| {
        S3Options::of(settings.config.storage.s3.clone(), |name| std::env::var(name).ok()).is_ok()
    };
    if old.config.storage.s3.bucket.is_empty() || has_key(old) == has_key(new) {
        return Ok(());
    }
    let why =
        "adding or removing the storage.s3 access key requires a restart; a reload can only change the key";
    Err(Error::new(Code::InvalidConfig, why))
}

/// Adds the settings whose files have other contents, unless a changed setting explains the difference.
fn add_changed_files(changed: &mut Vec<&'static str>, old: &Policy, new: &Policy) {
    let keys = ["security.auth.api_keys_path", "security.auth.api_keys", "security.auth.certificates"];
    let tokens = [
        "security.auth.jwks_path",
        "security.auth.issuer",
        "security.auth.audience",
        "security.auth.roles_claim",
        "security.auth.subjects",
    ];
    for (is_same, settings) in [(old.has_keys_of(new), &keys[..]), (old.has_tokens_of(new), &tokens[..])] {
        if !is_same && !settings.iter().any(|name| changed.contains(name)) {
            changed.push(settings[0]);
        }
    }
}
