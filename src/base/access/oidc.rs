//! Sign-in with an OpenID Connect provider: grants by group, a readable name, and keys that change while the node runs.
//!
//! Signatures and the usual claims are checked by `token`. No I/O: the server fetches the keys.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::Value;
use types::TimestampMs;

use super::{
    Grants, Identity, Source, TokenRules, TokenVerifier,
    key::KeyHash,
    subjects::{Subjects, is_subject},
    token::{Mapping, claim, texts, unverified_claims},
};

/// What the names of people begin with.
pub(super) const NAME_PREFIX: &str = "oidc:";

/// The claims that name the application a token was issued to: OpenID Connect's, Entra ID's in version 1, Okta's, and RFC 9068's.
const CLIENT_CLAIMS: [&str; 4] = ["azp", "appid", "cid", "client_id"];

const UNVERIFIED: &str =
    "the identity provider marks the token's email address as unverified (email_verified or xms_edov)";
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

    /// An audience alone does not show that: a provider may add ours to the access tokens of any application that a person uses.
    pub(super) fn check_issued_to_us(&self, header: &Value, claims: &Value) -> Result<(), &'static str> {
        let kind = header["typ"].as_str().unwrap_or_default().to_ascii_lowercase();
        if matches!(kind.trim_start_matches("application/"), "at+jwt" | "logout+jwt") {
            return Err("this token is not an ID token (typ): have the sign-in proxy pass the ID token");
        }
        let ours = self.token.audience.as_str();
        if CLIENT_CLAIMS.iter().any(|name| !claims[name].is_null() && claims[name] != ours) {
            return Err(
                "this token was issued to another application (azp, appid, cid or client_id is not security.oidc.audience)",
            );
        }
        if claims["azp"].is_null() && texts(&claims["aud"]).any(|audience| audience != ours) {
            return Err(
                "this token has several audiences (aud), and does not name the application that it was issued to (azp)",
            );
        }
        Ok(())
    }

    /// The grants of all listed groups in a claim. A group's own name grants nothing.
    pub(super) fn grants(&self, claims: &Value, groups: Option<&Value>) -> Grants {
        if is_unverified(claims, &self.token.roles_claim) {
            return Grants::none(UNVERIFIED);
        }
        let Some(groups) = groups.filter(|groups| !groups.is_null()) else { return Grants::none(NO_CLAIM) };
        let roles = BTreeSet::from_iter(group_names(groups).filter_map(|group| self.groups.role_of(group)));
        if roles.is_empty() { Grants::none(NO_GROUP) } else { Grants::among(roles.into_iter()) }
    }

    /// The value of the name's claim, or else the subject.
    pub(super) fn name<'a>(&self, claims: &'a Value, subject: &'a str) -> &'a str {
        let name = claim(claims, &self.name_claim).and_then(Value::as_str);
        name.filter(|name| is_subject(name) && !is_unverified(claims, &self.name_claim)).unwrap_or(subject)
    }
}

/// The groups in a claim: a string, the strings of an array, or the keys of an object, as Zitadel sends its roles.
fn group_names(claim: &Value) -> impl Iterator<Item = &str> {
    let keys =
        claim.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null() && **value != false);
    texts(claim).chain(keys.map(|(name, _)| name.as_str()))
}

/// Whether the claim with this name is an address that anybody may have typed in.
fn is_unverified(claims: &Value, name: &str) -> bool {
    // Some providers send the flag as a string. Entra ID has a flag of its own.
    let is_off = |flag: &Value| *flag == false || flag == "false" || flag == "0" || *flag == 0;
    name == "email" && (is_off(&claims["email_verified"]) || is_off(&claims["xms_edov"]))
}

impl Identity {
    /// Whether this is a person with a token of `[security.oidc]`, which a proxy adds to every request of their browser.
    #[doc(hidden)]
    #[must_use]
    pub fn has_signed_in(&self) -> bool {
        matches!(self.source, Source::Token(_)) && self.name.starts_with(NAME_PREFIX)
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
    fn the_keys_of_an_object_are_groups_for_sign_in_only() {
        let roles = json!({"Security Team": {"2938": "example.com"}, "admin": {}, "ledger-admins": false});
        assert_eq!(identity(&json!({"groups": roles})).grants.to_string(), "read-only");
        let file = TokenVerifier::new(&jwks("one"), rules("idp", "sub").token).unwrap();
        let token = token(&json!({"alg": "EdDSA"}), &json!({"groups": roles}));
        let service = file.verify(token.as_bytes(), &key::hash(token.as_bytes()), 0).unwrap();
        assert_eq!(service.grants.to_string(), "no grant");
    }

    #[test]
    fn an_address_that_entra_id_has_not_verified_is_no_name() {
        let name = |flag| identity(&json!({"email": "ops@example.com", "xms_edov": flag})).name.to_string();
        assert_eq!([json!(false), json!("0")].map(name), ["oidc:ann"; 2]);
        assert_eq!([json!(true), json!(null)].map(name), ["oidc:ops@example.com"; 2]);
    }

    /// The shapes follow each provider's documentation. Our client ID is "ledger", and another application's is "wiki".
    #[test]
    fn only_a_token_that_was_issued_to_the_ledger_has_a_persons_rights() {
        let file = TokenVerifier::new(&jwks("one"), rules("idp", "sub").token).unwrap();
        for (shape, typ, is_ours, claims) in [
            ("Entra ID, ID token 2.0", Some("JWT"), true, json!({"ver": "2.0", "tid": "t", "nonce": "n"})),
            ("Entra ID, ID token 1.0", Some("JWT"), true, json!({"ver": "1.0", "unique_name": "u17"})),
            (
                "Entra ID, access token 2.0",
                Some("JWT"),
                false,
                json!({"azp": "wiki", "azpacr": "1", "scp": "read"}),
            ),
            (
                "Entra ID, access token 1.0",
                Some("JWT"),
                false,
                json!({"appid": "wiki", "appidacr": "1", "scp": "read"}),
            ),
            ("Okta, ID token", None, true, json!({"ver": 1, "jti": "ID.1", "amr": ["pwd"], "at_hash": "h"})),
            (
                "Okta, access token",
                None,
                false,
                json!({"ver": 1, "jti": "AT.1", "cid": "wiki", "scp": ["openid"]}),
            ),
            ("Google, ID token", Some("JWT"), true, json!({"azp": "ledger", "hd": "example.com"})),
            ("Google, ID token of another client", Some("JWT"), false, json!({"azp": "wiki"})),
            ("Keycloak, ID token", Some("JWT"), true, json!({"typ": "ID", "azp": "ledger"})),
            (
                "Keycloak, ID token with an audience mapper",
                Some("JWT"),
                true,
                json!({"aud": ["ledger", "api"], "azp": "ledger"}),
            ),
            (
                "Keycloak, access token",
                Some("JWT"),
                false,
                json!({"typ": "Bearer", "aud": ["ledger", "account"], "azp": "wiki"}),
            ),
            ("Keycloak, logout token", Some("logout+jwt"), false, json!({"typ": "Logout"})),
            ("Auth0, ID token", Some("JWT"), true, json!({"sid": "s", "nonce": "n"})),
            (
                "Auth0, access token",
                Some("JWT"),
                false,
                json!({"aud": ["ledger", "idp/userinfo"], "azp": "wiki"}),
            ),
            ("Auth0, access token of RFC 9068", Some("at+jwt"), false, json!({"client_id": "ledger"})),
            ("Cognito, ID token", None, true, json!({"token_use": "id", "cognito:username": "u17"})),
            (
                "Cognito, access token for a resource",
                None,
                false,
                json!({"token_use": "access", "client_id": "wiki"}),
            ),
            ("one audience in a list", None, true, json!({"aud": ["ledger"]})),
            ("several audiences without azp", None, false, json!({"aud": ["wiki", "ledger"]})),
            ("a full media type", Some("application/AT+JWT"), false, json!({})),
        ] {
            let token = token(&json!({"alg": "EdDSA", "typ": typ}), &claims);
            let (token, hash) = (token.as_bytes(), &key::hash(token.as_bytes()));
            let verdict = provider().verify((token, hash), Some(&file), 0).unwrap();
            assert_eq!(verdict.is_ok_and(|person| person.has_signed_in()), is_ours, "{shape}");
            assert!(
                !file.verify(token, hash, 0).unwrap().has_signed_in(),
                "jwks_path takes access tokens: {shape}"
            );
        }
    }

    #[test]
    fn an_unverified_address_is_no_group() {
        let mut rules = rules("idp", "sub");
        rules.token.roles_claim = "email".into();
        rules.groups.add("u17@example.com:admin").unwrap();
        let provider = Provider::new(rules, None).with_keys(&jwks("one")).unwrap();
        for (flag, is_admin) in
            [(json!(null), true), (json!(true), true), (json!(false), false), (json!("false"), false)]
        {
            let person =
                verdict(&provider, None, &json!({"email": "u17@example.com", "email_verified": flag}));
            assert_eq!(person.unwrap().unwrap().grants.fulfil(Need::Write), is_admin, "{flag}");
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
