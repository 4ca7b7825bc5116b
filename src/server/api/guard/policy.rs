//! All that the guard takes from the configuration, as one value that a reload replaces.

use std::sync::Arc;

use base::{
    access::{Public, Table, TokenVerifier},
    config::{Config, ExtraConfig, networks::Network},
    env::Clock,
    tls::ClusterSecrets,
};
use proof::error::{Code, Error, Result};

use crate::api::guard::{cors::Cors, limit::Limiter, member_pass::MemberPass};

/// Who may call, from where, and how much.
#[derive(Debug, Default)]
pub struct Policy {
    /// Whether clients need credentials.
    pub(super) asks: bool,
    pub(super) keys: Table,
    pub(super) tokens: Option<TokenVerifier>,
    /// Whether the configuration alone admits more than one name.
    pub(super) has_many_names: bool,
    pub(super) public: Public,
    pub(super) needs_first_admin: bool,
    pub(super) members: MemberPass,
    pub(super) proxies: Vec<Network>,
    pub(super) cors: Cors,
    pub(super) limiter: Arc<Limiter>,
    pub(super) warning: Option<String>,
}

impl Policy {
    /// Reads the files that the configuration names. Clients keep what they have used of limits that are as `before`.
    pub(super) fn new(config: &Config, clock: Arc<dyn Clock>, before: &Self) -> Result<Self> {
        let (auth, limit) = (&config.security.auth, config.rate_limit());
        let is_public = |what: &str| auth.public.iter().any(|public| public == what);
        let (keys, tokens) = (auth.keys()?, auth.tokens()?);
        // An emptied file would lock every client out, and have a new first admin made.
        if auth.enabled && !auth.api_keys_path.is_empty() && keys.is_empty() && !before.keys.is_empty() {
            let why = "the file at security.auth.api_keys_path contains no keys. Check that the file is complete, or remove \
                 the setting and reload";
            return Err(Error::new(Code::InvalidConfig, why));
        }
        let first_name = keys.identities().next().map(|identity| &identity.name);
        Ok(Self {
            has_many_names: tokens.is_some() || keys.identities().any(|key| Some(&key.name) != first_name),
            asks: auth.enabled,
            needs_first_admin: auth.enabled && keys.is_empty() && tokens.is_none(),
            keys,
            tokens,
            public: Public { proofs: is_public("proofs"), metrics: is_public("metrics") },
            members: MemberPass::new(ClusterSecrets::of(&config.cluster), clock),
            proxies: config.network.trusted_proxies.iter().filter_map(|text| Network::parse(text)).collect(),
            cors: Cors::new(&config.security.cors_origins),
            limiter: match before.limiter.config == limit {
                true => Arc::clone(&before.limiter),
                false => Arc::new(Limiter::new(&limit)),
            },
            warning: config.open_to_strangers(),
        })
    }

    /// Adds the settings that are not in [`Config`].
    pub(crate) fn with_extra(mut self, extra: &ExtraConfig) -> Result<Self> {
        let subjects = extra.subjects()?;
        self.tokens = self.tokens.map(|tokens| tokens.with_subjects(subjects));
        Ok(self)
    }

    /// Whether both accept the same keys for the same grants.
    #[must_use]
    pub fn has_keys_of(&self, other: &Self) -> bool {
        self.keys == other.keys
    }

    /// Whether both accept the same tokens.
    #[must_use]
    pub fn has_tokens_of(&self, other: &Self) -> bool {
        self.tokens == other.tokens
    }

    /// Whether credentials are asked for and the configuration names none.
    #[must_use]
    pub const fn needs_first_admin(&self) -> bool {
        self.needs_first_admin
    }
}
