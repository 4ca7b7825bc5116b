//! From credentials to a scope: keys of the configuration first, then those of the ledger, then tokens.

use std::sync::Arc;

use base::access::{
    Identity, Refusal, Scope, Source, TokenVerifier,
    key::{self, KeyHash, KeyId},
};
use engine::node::{KeyStore, Reason};
use hyper::HeaderMap;

use super::{Guard, Policy, credentials::credentials, hash_cache};

const NOT_KNOWN: &str = "unknown API key: it may have been revoked";
const NOT_LOADED: &str = "this node cannot check the API key now: the node is starting, has no leader or cannot read the stored keys. Retry \
     with the same key, on this node or another";

const OTHER_LEDGER: &str = "this node has no records, and its archive holds another ledger. Retry with the same API key after the operator has \
     run `scribe restore`";

const NO_PROVIDER: &str = "this node cannot check the token now, because it cannot fetch the identity provider's keys: retry later, \
     or use an API key";

impl Policy {
    pub(super) const fn stranger(&self, wrong: Option<&'static str>) -> Scope {
        Scope::Stranger { public: self.public, wrong }
    }
}

impl Guard {
    /// Who has this key or token. A well-formed key, or a provider's key, that is not known yet is [`Scope::Unverified`].
    pub(super) fn authenticate(&self, policy: &Policy, shown: &[u8]) -> Scope {
        let hash = hash_cache::hash(shown);
        if let Some(identity) = policy.keys.find_hash(&hash) {
            return Scope::Of(Arc::clone(identity));
        }
        let id = KeyId::of(shown);
        if let Some(identity) = id.and_then(|id| self.find_in_ledger(id, &hash)) {
            return self.unless_expired(policy, identity);
        }
        match self.verify_token(policy, shown, &hash) {
            Some(Ok(identity)) => return Scope::Of(identity),
            Some(Err(Refusal::Invalid(why))) => return policy.stranger(Some(why)),
            Some(Err(Refusal::UnknownKey(_))) => return Scope::Unverified(NO_PROVIDER),
            None => {}
        }
        match std::str::from_utf8(shown).map(key::check) {
            Ok(Ok(())) if id.is_some() => Scope::Unverified(NOT_LOADED),
            Ok(Err(why)) => policy.stranger(Some(why)),
            _ => policy.stranger(Some(NOT_KNOWN)),
        }
    }

    /// None for what is no token, and where no token is accepted. Only the provider's keys can be unknown yet.
    fn verify_token(
        &self,
        policy: &Policy,
        shown: &[u8],
        hash: &KeyHash,
    ) -> Option<Result<Arc<Identity>, Refusal>> {
        if !TokenVerifier::is_token(shown) {
            return None;
        }
        let (of_file, now_ms) = (policy.tokens.as_deref(), self.0.clock.now_ms());
        let by_provider =
            policy.provider.as_ref().and_then(|provider| provider.verify((shown, hash), of_file, now_ms));
        by_provider.or_else(|| Some(of_file?.verify(shown, hash, now_ms).map_err(Refusal::Invalid)))
    }

    /// Who has a token whose key the provider may have added a moment ago: fetches the keys first.
    async fn verify_token_afresh(&self, shown: &[u8]) -> Scope {
        let has_current_keys = self.key_fetches().refresh().await;
        let policy = self.0.policy.load();
        match self.verify_token(&policy, shown, &hash_cache::hash(shown)) {
            Some(Err(Refusal::UnknownKey(why))) if has_current_keys => policy.stranger(Some(why)),
            _ => self.authenticate(&policy, shown),
        }
    }

    /// Who has a key that may have been made through another member a moment ago: catches up with the leader first.
    async fn authenticate_afresh(&self, shown: &[u8]) -> Scope {
        if async { self.key_store()?.refresh().await }.await.is_err() {
            let refusal = self.key_store().ok().and_then(|store| store.node().writes().err());
            let is_other_ledger = refusal.is_some_and(|refusal| refusal.reason == Reason::OtherLedger);
            return Scope::Unverified(if is_other_ledger { OTHER_LEDGER } else { NOT_LOADED });
        }
        let policy = self.0.policy.load();
        match self.authenticate(&policy, shown) {
            Scope::Unverified(_) => policy.stranger(Some(NOT_KNOWN)),
            scope => {
                self.note_alone(&policy, &scope);
                scope
            }
        }
    }

    /// Lifts the limits of a key's part if the node has no other key to leave anything to, and puts them back once it has.
    pub(super) fn note_alone(&self, policy: &Policy, scope: &Scope) {
        let Scope::Of(identity) = scope else { return };
        identity.note_alone(|| {
            let has_others =
                |store: &Arc<KeyStore>| store.table().is_some_and(|keys| keys.has_other_than(&identity.name));
            !policy.has_many_names
                && policy.keys.identities().next().is_none_or(|other| other.name == identity.name)
                && !self.0.key_store.load().as_ref().is_some_and(has_others)
        });
    }

    /// Settles a scope that is [`Scope::Unverified`], if the leader or the provider can be reached.
    pub(in crate::api) async fn verify(&self, scope: &mut Scope, headers: &HeaderMap) {
        if let Ok(Some(shown)) = credentials(headers) {
            *scope = match TokenVerifier::is_token(&shown) {
                true => self.verify_token_afresh(&shown).await,
                false => self.authenticate_afresh(&shown).await,
            };
        }
    }

    /// Checks a scope again during a long answer: its credentials may have expired or been revoked since it began.
    pub(in crate::api) fn renew(&self, scope: &mut Scope) {
        let policy = self.0.policy.load();
        let identity = match &*scope {
            _ if !policy.asks => return,
            Scope::Of(identity) => identity,
            Scope::Open => {
                *scope = Scope::Unverified("this node now requires authentication: retry with credentials");
                return;
            }
            Scope::Stranger { .. } | Scope::Unverified(_) => return,
        };
        let current = match &identity.source {
            Source::Config(hash) => policy.keys.find_hash(hash).cloned(),
            Source::Ledger(id, hash) => self.find_in_ledger(*id, hash),
            Source::Token(signer) => {
                policy.verifiers().any(|tokens| tokens.trusts(signer)).then(|| Arc::clone(identity))
            }
            Source::Member => return,
        };
        *scope = match current {
            Some(identity) => {
                self.audit().collect_usage_of(&identity);
                self.unless_expired(&policy, identity)
            }
            None if matches!(identity.source, Source::Token(_)) => {
                policy.stranger(Some("this token's signing key or grants have changed: connect again"))
            }
            None => policy.stranger(Some(NOT_KNOWN)),
        };
        self.note_alone(&policy, scope);
    }

    fn find_in_ledger(&self, id: KeyId, hash: &KeyHash) -> Option<Arc<Identity>> {
        self.0.key_store.load().as_ref()?.table()?.find(id, hash)
    }

    fn unless_expired(&self, policy: &Policy, identity: Arc<Identity>) -> Scope {
        match identity.has_expired(|| self.0.clock.now_ms()) {
            true => policy.stranger(Some("these credentials have expired")),
            false => Scope::Of(identity),
        }
    }
}
