//! An authenticated client: its name, its grants, and the credentials that they come from.

use std::sync::atomic::Ordering::Relaxed;

use types::TimestampMs;

use super::{
    grant::{Grants, Need},
    key::{KeyHash, KeyId},
    usage::Usage,
};
use crate::quota::Holder;

/// Longest name of a key: it stands in log lines.
const NAME_BYTES_MAX: usize = 64;

/// The credentials behind an identity, as far as they are needed to check it again during a long answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A key of the configuration, or a certificate's name that it lists.
    Config(KeyHash),
    /// A key that is a record of the ledger.
    Ledger(KeyId, KeyHash),
    /// A JSON Web Token, by the fingerprint of the key and the settings that accepted it.
    Token(KeyHash),
    /// The cluster's secret.
    Member,
}

/// An authenticated client.
#[derive(Debug)]
pub struct Identity {
    /// The name that answers and logs give it. Several keys may have one.
    pub name: String,
    /// What the identity may do.
    pub grants: Grants,
    /// How the identity has authenticated.
    pub source: Source,
    /// From when on its credentials are refused.
    pub expires_ms: Option<TimestampMs>,
    /// What it has read and written since the audit log last looked.
    pub usage: Usage,
}

impl Identity {
    /// An identity that does not expire.
    #[must_use]
    pub fn new(name: impl Into<String>, grants: Grants, source: Source) -> Self {
        Self { name: name.into(), grants, source, expires_ms: None, usage: Usage::default() }
    }

    /// Whose part of shared resources its requests take.
    #[must_use]
    pub fn holder(&self) -> Holder {
        if self.usage.is_alone.load(Relaxed) { Holder::UNLIMITED } else { self.holder_among_others() }
    }

    fn holder_among_others(&self) -> Holder {
        *self.usage.holder.get_or_init(|| {
            if self.grants.fulfil(Need::Administer) { Holder::UNLIMITED } else { Holder::named(&self.name) }
        })
    }

    /// Notes whether the node knows no key of another name, so that nothing has to be left for others. Admins are not asked.
    pub fn note_alone(&self, is_alone: impl FnOnce() -> bool) {
        // Written only when it changes: all of a key's requests read this.
        if self.holder_among_others().is_limited()
            && let is_alone = is_alone()
            && is_alone != self.usage.is_alone.load(Relaxed)
        {
            self.usage.is_alone.store(is_alone, Relaxed);
        }
    }

    /// Another member of the cluster, which has proven to know the secret.
    #[must_use]
    pub fn member() -> Self {
        Self::new("another member", Grants::monitor(), Source::Member)
    }

    /// Whether its credentials have expired. The clock is read only if they can.
    pub fn has_expired(&self, now_ms: impl FnOnce() -> TimestampMs) -> bool {
        self.expires_ms.is_some_and(|expires_ms| now_ms() >= expires_ms)
    }
}

/// Usage is no part of who somebody is.
impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.grants, self.source, self.expires_ms)
            == (&other.name, &other.grants, other.source, other.expires_ms)
    }
}

impl Eq for Identity {}

/// Checks the name of a key.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@/".contains(&byte);
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.bytes().all(is_allowed) {
        return Err(format!("the name must be 1 to {NAME_BYTES_MAX} letters, digits and -_.@/"));
    }
    Ok(())
}
