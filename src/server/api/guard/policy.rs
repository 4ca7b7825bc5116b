//! All that the guard takes from the configuration, as one value that a reload replaces.

use std::sync::Arc;

use base::{
    access::{Provider, Public, Table, TokenVerifier},
    config::{Config, host_names::HostNames, networks::Network},
    env::Clock,
    tls::ClusterSecrets,
};
use types::error::{Code, Error, Result};

use crate::api::guard::{cors::Cors, limit::Limiter, member_pass::MemberPass};

/// Who may call, from where, and how much.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// Whether clients need credentials.
    pub(super) asks: bool,
    pub(super) keys: Table,
    pub(super) tokens: Option<Arc<TokenVerifier>>,
    /// Of `security.oidc`, while clients need credentials.
    pub(crate) provider: Option<Provider>,
    /// Whether the configuration alone admits more than one name.
    pub(super) has_many_names: bool,
    pub(super) public: Public,
    pub(super) needs_first_admin: bool,
    pub(super) members: MemberPass,
    pub(super) proxies: Vec<Network>,
    pub(super) cors: Cors,
    pub(super) host_names: HostNames,
    /// Whether `security.allowed_hosts` is set.
    pub(super) lists_hosts: bool,
    pub(super) limiter: Arc<Limiter>,
    pub(super) warning: Option<String>,
}

impl Policy {
    /// Reads the files that the configuration names. Clients keep what they have used of limits that are as `before`.
    pub(super) fn new(config: &Config, clock: Arc<dyn Clock>, before: &Self) -> Result<Self> {
        let (auth, limit) = (&config.security.auth, config.rate_limit());
        let is_public = |what: &str| auth.public.iter().any(|public| public == what);
        let (keys, subjects) = (auth.keys()?, auth.subjects()?);
        let tokens = auth.tokens()?.map(|tokens| Arc::new(tokens.with_subjects(subjects)));
        let provider = config
            .security
            .oidc
            .rules()?
            .filter(|_| auth.enabled)
            .map(|rules| Provider::new(rules, before.provider.as_ref()));
        // An emptied file would lock every client out, and have a new first admin made.
        if auth.enabled && !auth.api_keys_path.is_empty() && keys.is_empty() && !before.keys.is_empty() {
            let why = "the file at security.auth.api_keys_path contains no keys. Check that the file is complete, or remove \
                 the setting and reload";
            return Err(Error::new(Code::InvalidConfig, why));
        }
        let first_name = keys.identities().next().map(|identity| &identity.name);
        Ok(Self {
            has_many_names: tokens.is_some()
                || provider.is_some()
                || keys.identities().any(|key| Some(&key.name) != first_name),
            asks: auth.enabled,
            // Sign-in does not count: its provider can be away.
            needs_first_admin: auth.enabled && keys.is_empty() && tokens.is_none(),
            keys,
            tokens,
            provider,
            public: Public { proofs: is_public("proofs"), metrics: is_public("metrics") },
            members: MemberPass::new(ClusterSecrets::of(&config.cluster), clock),
            proxies: config.network.trusted_proxies.iter().filter_map(|text| Network::parse(text)).collect(),
            cors: Cors::new(&config.security.cors_origins),
            host_names: HostNames::of_node(config),
            lists_hosts: !config.security.allowed_hosts.is_empty(),
            limiter: match before.limiter.config == limit {
                true => Arc::clone(&before.limiter),
                false => Arc::new(Limiter::new(&limit)),
            },
            warning: config.open_to_strangers(),
        })
    }

    /// The same policy with a provider that has other keys.
    pub(crate) fn with_provider(&self, provider: Provider) -> Self {
        Self { provider: Some(provider), ..self.clone() }
    }

    /// The verifiers of tokens: that of `security.auth.jwks_path`, and the provider's.
    pub(super) fn verifiers(&self) -> impl Iterator<Item = &TokenVerifier> {
        self.tokens.as_deref().into_iter().chain(self.provider.as_ref().and_then(Provider::verifier))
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
