//! Sign-in with an OpenID Connect provider: grants by group, a readable name, and keys that change while the node runs.
//!
//! Signatures and the usual claims are checked by `token`. No I/O: the server fetches the keys.

use std::{collections::BTreeSet, sync::Arc};

use proof::types::TimestampMs;
use serde_json::Value;

use super::{
    Grants, Identity, TokenRules, TokenVerifier,
    key::KeyHash,
    subjects::{Subjects, is_subject},
    token::{Mapping, claim, texts, unverified_claims},
};

const NO_CLAIM: &str = "the token has no groups claim. Have the identity provider send the groups, or correct \
                        security.oidc.groups_claim";
const NO_GROUP: &str = "none of the token's groups is listed in security.oidc.groups";
const UNKNOWN_KEY: &str = "this token is not signed by any current key of security.oidc.issuer";

/// Why a token is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No other key would help.
    Invalid(&'static str),
    /// No known key has signed the token. A newer key may have.
    UnknownKey(&'static str),
}

impl From<&'static str> for Refusal {
    fn from(why: &'static str) -> Self {
        Self::Invalid(why)
    }
}

/// `[security.oidc]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcRules {
    /// Its `roles_claim` is the claim with the groups.
    pub(crate) token: TokenRules,
    pub(crate) groups: Subjects,
    pub(crate) name_claim: String,
}

impl OidcRules {
    /// The URL of the provider.
    #[must_use]
    pub fn issuer(&self) -> &str {
        &self.token.issuer
    }

    /// The grants of all listed groups in a claim. A group's own name grants nothing.
    pub(super) fn grants(&self, groups: Option<&Value>) -> Grants {
        let Some(groups) = groups.filter(|groups| !groups.is_null()) else { return Grants::none(NO_CLAIM) };
        let roles = BTreeSet::from_iter(texts(groups).filter_map(|group| self.groups.role_of(group)));
        if roles.is_empty() { Grants::none(NO_GROUP) } else { Grants::among(roles.into_iter()) }
    }

    /// The value of the name's claim, or else the subject.
    pub(super) fn name<'a>(&self, claims: &'a Value, subject: &'a str) -> &'a str {
        // Some providers send the flag as a string.
        let verified = &claims["email_verified"];
        let is_doubtful = self.name_claim == "email" && (*verified == false || *verified == "false");
        let name = claim(claims, &self.name_claim).and_then(Value::as_str);
        name.filter(|name| is_subject(name) && !is_doubtful).unwrap_or(subject)
    }
}

/// The rules for a provider's tokens, and its keys once they are fetched. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Provider {
    rules: Arc<OidcRules>,
    /// The key set as it was fetched, and its verifier.
    keys: Option<Arc<(String, TokenVerifier)>>,
}

impl Provider {
    /// A provider with these rules. It keeps the keys from `before`, unless the issuer has changed.
    #[must_use]
    pub fn new(rules: OidcRules, before: Option<&Self>) -> Self {
        let before = before.filter(|before| before.issuer() == rules.issuer());
        if let Some(same) = before.filter(|before| *before.rules == rules) {
            return same.clone();
        }
        let new = Self { rules: Arc::new(rules), keys: None };
        before.and_then(|before| new.with_keys(&before.keys.as_ref()?.0).ok()).unwrap_or(new)
    }

    /// The same provider with another JSON Web Key Set.
    ///
    /// # Errors
    /// As [`TokenVerifier::new`].
    pub fn with_keys(&self, jwks: &str) -> Result<Self, String> {
        let verifier = TokenVerifier::new(jwks, self.rules.token.clone())?;
        let verifier = verifier.with_mapping(Mapping::Groups(Arc::clone(&self.rules)));
        Ok(Self { rules: Arc::clone(&self.rules), keys: Some(Arc::new((jwks.to_owned(), verifier))) })
    }

    /// The URL of the provider.
    #[must_use]
    pub fn issuer(&self) -> &str {
        self.rules.issuer()
    }

    /// The verifier of the present keys; none before the first fetch.
    #[must_use]
    pub fn verifier(&self) -> Option<&TokenVerifier> {
        self.keys.as_ref().map(|keys| &keys.1)
    }

    /// Who has this token; none if the token is for the `other` verifier. Each key set serves only its own issuer.
    pub fn verify(
        &self,
        (token, hash): (&[u8], &KeyHash),
        other: Option<&TokenVerifier>,
        now_ms: TimestampMs,
    ) -> Option<Result<Arc<Identity>, Refusal>> {
        let refuse = |why: &'static str| other.is_none().then_some(Err(why.into()));
        let claims = match unverified_claims(token) {
            Ok(claims) => claims,
            Err(why) => return refuse(why),
        };
        if claims["iss"] != self.issuer() {
            return refuse("the issuer of this token (iss) does not match security.oidc.issuer");
        }
        let has_audience = texts(&claims["aud"]).any(|audience| audience == self.rules.token.audience);
        if !has_audience && other.is_some_and(|other| other.issuer() == self.issuer()) {
            return None;
        }
        Some(match self.verifier().map(|verifier| verifier.check(token, hash, now_ms)) {
            None | Some(Err(Refusal::UnknownKey(_))) => Err(Refusal::UnknownKey(UNKNOWN_KEY)),
            Some(verdict) => verdict,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::access::{
        Need, Scope, key,
        token::tests::{NOW_SECS, jwks, token},
    };

    const LISTED: [(&str, &str); 3] =
        [("Security Team", "read-only"), ("ops:eu", "monitor"), ("ledger-admins", "admin")];

    fn rules(issuer: &str, name_claim: &str) -> OidcRules {
        let mut groups = Subjects::default();
        LISTED.iter().for_each(|(group, grants)| groups.add(&format!("{group}:{grants}")).unwrap());
        let token =
            TokenRules { issuer: issuer.into(), audience: "ledger".into(), roles_claim: "groups".into() };
        OidcRules { token, groups, name_claim: name_claim.into() }
    }

    fn provider() -> Provider {
        Provider::new(rules("idp", "email"), None).with_keys(&jwks("one")).unwrap()
    }

    fn verdict(
        provider: &Provider,
        other: Option<&TokenVerifier>,
        claims: &Value,
    ) -> Option<Result<Arc<Identity>, Refusal>> {
        let token = token(&json!({"alg": "EdDSA", "kid": "one"}), claims);
        provider.verify((token.as_bytes(), &key::hash(token.as_bytes())), other, NOW_SECS * 1_000)
    }

    fn identity(claims: &Value) -> Arc<Identity> {
        verdict(&provider(), None, claims).unwrap().unwrap()
    }

    /// Whether the grants are those of the listed groups among `groups`, and no others.
    fn are_exact(grants: &Grants, groups: &[&str]) -> bool {
        let has = |group| groups.contains(&group);
        let [reads, monitors, administers] = LISTED.map(|(group, _)| has(group));
        [Need::Read, Need::Metrics, Need::Write].map(|need| grants.fulfil(need))
            == [reads || administers, monitors || administers, administers]
    }

    proptest! {
        #[test]
        fn people_get_exactly_the_grants_of_their_groups(groups in prop::collection::vec(prop::sample::select(vec![
            "Security Team", "ops:eu", "ledger-admins", "admin", "read-write", "Security", "security team", "ledger-admins ", "",
        ]), 0..5)) {
            let claims = json!({"groups": groups, "roles": ["admin"], "scope": "admin"});
            prop_assert!(are_exact(&identity(&claims).grants, &groups));
        }
    }

    #[test]
    fn the_property_finds_groups_that_are_read_as_roles() {
        assert!(!are_exact(&Grants::among(["admin"].into_iter()), &["admin"]));
    }

    #[test]
    fn a_string_is_one_group_and_a_refusal_tells_whether_the_claim_is_absent() {
        assert_eq!(identity(&json!({"groups": "Security Team"})).grants.to_string(), "read-only");
        for (claims, why) in [(json!({}), NO_CLAIM), (json!({"groups": "x ledger-admins"}), NO_GROUP)] {
            let refusal = Scope::Of(identity(&claims)).admit(Need::Identity).unwrap_err();
            assert_eq!(refusal.message(), format!("oidc:ann has no grants: {why}"));
        }
    }

    #[test]
    fn a_doubtful_name_falls_back_to_the_subject() {
        for (claims, name) in [
            (json!({"email": "u17@example.com"}), "oidc:u17@example.com"),
            (json!({"email": "u17@example.com", "email_verified": true}), "oidc:u17@example.com"),
            (json!({"email": "u17@example.com", "email_verified": false}), "oidc:ann"),
            (json!({"email": "u17@example.com", "email_verified": "false"}), "oidc:ann"),
            (json!({"email": "u17\n@example.com"}), "oidc:ann"),
            (json!({"email": 7}), "oidc:ann"),
        ] {
            assert_eq!(identity(&claims).name, name, "{claims}");
        }
    }

    #[test]
    fn keys_outlast_other_rules_but_not_another_issuer() {
        let renamed = Provider::new(rules("idp", "sub"), Some(&provider()));
        assert_eq!(verdict(&renamed, None, &json!({"email": "a@b"})).unwrap().unwrap().name, "oidc:ann");
        assert!(renamed.verifier() != provider().verifier(), "running watches have to end");
        assert!(Provider::new(rules("other", "email"), Some(&provider())).verifier().is_none());
        let rotated = provider().with_keys(&jwks("two")).unwrap();
        assert_eq!(verdict(&rotated, None, &json!({})), Some(Err(Refusal::UnknownKey(UNKNOWN_KEY))));
    }

    #[test]
    fn a_token_goes_to_the_verifier_of_its_issuer_and_audience() {
        let file = |issuer| TokenVerifier::new(&jwks("one"), rules(issuer, "sub").token).unwrap();
        let (foreign, for_other) = (json!({"iss": "links"}), json!({"aud": "services"}));
        assert!(matches!(verdict(&provider(), None, &foreign), Some(Err(Refusal::Invalid(_)))));
        assert!(verdict(&provider(), Some(&file("links")), &foreign).is_none());
        assert!(matches!(
            verdict(&provider(), Some(&file("links")), &for_other),
            Some(Err(Refusal::Invalid(_)))
        ));
        assert!(verdict(&provider(), Some(&file("idp")), &for_other).is_none());
    }
}
