//! Keeps the identity provider's keys up to date, for the `Reloader`, which is the only writer of the guard's policy.
//!
//! Nothing else waits for the provider: a fetch that fails leaves the old keys in force.

use std::{future::pending, time::Duration};

use base::audit::{AuditEvent, Event};
use client::oidc::fetch_keys;
use futures_util::{FutureExt, future::BoxFuture};

use crate::api::Guard;

const REFRESH_EVERY: Duration = Duration::from_secs(600);
const RETRY_EVERY: Duration = Duration::from_secs(10);

pub(super) struct ProviderKeys {
    guard: Guard,
    /// Whose keys `next` fetches.
    issuer: Option<String>,
    next: BoxFuture<'static, Result<String, String>>,
    /// Why the last fetch has failed.
    failure: Option<String>,
}

impl ProviderKeys {
    pub fn new(guard: Guard) -> Self {
        Self { guard, issuer: None, next: pending().boxed(), failure: None }
    }

    /// Waits for the next fetch, and puts its keys in force. If the call is dropped, the next call resumes the fetch.
    pub async fn refresh(&mut self) {
        let issuer = self.guard.policy().provider.as_ref().map(|provider| provider.issuer().to_owned());
        if issuer != self.issuer {
            (self.issuer, self.failure) = (issuer, None);
            if self.issuer.is_none() {
                self.guard.key_fetches().end(false);
            }
            self.schedule(Duration::ZERO);
            // Lets the caller update its metric.
            return;
        }
        let fetched = (&mut self.next).await;
        let failure = fetched.and_then(|jwks| self.commit(&jwks)).err();
        match &failure {
            Some(why) if failure != self.failure => base::warn!(
                why,
                "failed to fetch the identity provider's keys; retrying. Earlier keys and API keys still work"
            ),
            None if self.failure.is_some() => {
                base::info!("fetching the identity provider's keys works again")
            }
            _ => {}
        }
        self.guard.key_fetches().end(failure.is_some());
        self.schedule(if failure.is_some() { RETRY_EVERY } else { REFRESH_EVERY });
        self.failure = failure;
    }

    fn schedule(&mut self, pause: Duration) {
        let (guard, issuer) = (self.guard.clone(), self.issuer.clone());
        self.next = Box::pin(async move {
            let Some(issuer) = issuer else { return pending().await };
            guard.key_fetches().begin_after(pause).await;
            fetch_keys(&issuer).await
        });
    }

    fn commit(&self, jwks: &str) -> Result<(), String> {
        let policy = self.guard.policy();
        let Some(old) = &policy.provider else { return Ok(()) };
        let new = old.with_keys(jwks).map_err(|why| format!("the provider's key set: {why}"))?;
        if new.verifier() == old.verifier() {
            return Ok(());
        }
        if old.verifier().is_some() {
            let event = Event::new(AuditEvent::ConfigChange, "reload").on("security.oidc.issuer");
            self.guard.audit().record(event.saying("the provider's keys have changed"));
            base::info!(issuer = old.issuer(), "the identity provider's keys have changed");
        }
        self.guard.commit(policy.with_provider(new));
        Ok(())
    }
}
