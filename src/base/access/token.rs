//! Bearer tokens of an identity provider: JSON Web Tokens (RFC 7519), verified by a JSON Web Key Set (RFC 7517).
//!
//! A token can only name an algorithm that its key is for (RFC 8725, 3.1). No claim is read before the
//! signature holds. Verified tokens are cached by their hash, since a signature costs as much as several requests.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use quick_cache::sync::Cache;
use serde_json::Value;
use types::TimestampMs;

use super::{
    Grants, Identity, Source,
    jwk::{PublicKey, no_key_for},
    key::{self, KeyHash},
    oidc::{NAME_PREFIX, OidcRules, Refusal},
    subjects::{Subjects, is_subject},
};

/// How far the provider's clock and ours may differ.
const LEEWAY_MS: u64 = 30_000;
const CACHED_TOKENS_MAX: usize = 10_000;

const MALFORMED: &str = "this token is not a JSON Web Token";

/// What the claims of a token are held against.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRules {
    /// What `iss` has to be.
    pub issuer: String,
    /// What `aud` has to be or to list.
    pub audience: String,
    /// The claim that lists grants; dots lead into objects.
    pub roles_claim: String,
}

/// Where a token's name and grants come from.
#[derive(Debug)]
pub(super) enum Mapping {
    /// `security.auth`: the subject, with its roles and the grants that are listed for it.
    Roles(Subjects),
    /// `security.oidc`.
    Groups(Arc<OidcRules>),
}

#[derive(Debug)]
struct Signer {
    kid: Option<Value>,
    key: PublicKey,
    /// Of the key, the rules and the mapping: while it is among a verifier's, the tokens that it accepted still hold.
    fingerprint: KeyHash,
}

/// Turns tokens into identities.
#[derive(Debug)]
pub struct TokenVerifier {
    rules: TokenRules,
    mapping: Mapping,
    signers: Vec<Signer>,
    verified: Cache<KeyHash, Arc<Identity>>,
}

impl TokenVerifier {
    /// Reads a JSON Web Key Set.
    ///
    /// # Errors
    /// A sentence that says what is accepted.
    pub fn new(jwks: &str, rules: TokenRules) -> Result<Self, String> {
        let set: Value = serde_json::from_str(jwks).map_err(|error| {
            format!("line {}: invalid JSON: expected an object such as {{\"keys\":[…]}}", error.line())
        })?;
        let signer = |jwk: &Value| {
            let (kid, key) = (jwk.get("kid").cloned(), PublicKey::of(jwk)?);
            Some(Signer { fingerprint: key::hash(format!("{kid:?}{key:?}{rules:?}").as_bytes()), kid, key })
        };
        let signers: Vec<_> = set["keys"].as_array().into_iter().flatten().filter_map(signer).collect();
        if signers.is_empty() {
            return Err(
                "there is no usable key under \"keys\": expected public signing keys for RS256 to RS512 \
                        and PS256 to PS512 (2,048 to 8,192 bits), ES256, ES384 and EdDSA (Ed25519)"
                    .into(),
            );
        }
        let mapping = Mapping::Roles(Subjects::default());
        Ok(Self { rules, mapping, signers, verified: Cache::new(CACHED_TOKENS_MAX) })
    }

    /// Gives these subjects grants in addition to their roles.
    pub fn with_subjects(self, subjects: Subjects) -> Self {
        self.with_mapping(Mapping::Roles(subjects))
    }

    pub(super) fn with_mapping(mut self, mapping: Mapping) -> Self {
        for signer in &mut self.signers {
            signer.fingerprint = key::hash(format!("{:?}{mapping:?}", signer.fingerprint).as_bytes());
        }
        self.verified.clear();
        Self { mapping, ..self }
    }

    /// Whether credentials have the three parts of a token.
    #[must_use]
    pub fn is_token(credentials: &[u8]) -> bool {
        memchr::memchr_iter(b'.', credentials).count() == 2
    }

    /// Whether tokens that gave a [`Source::Token`] with this fingerprint would be accepted now.
    #[must_use]
    pub fn trusts(&self, fingerprint: &KeyHash) -> bool {
        self.signers.iter().any(|signer| signer.fingerprint == *fingerprint)
    }

    /// Who has this token; `hash` is its [`key::hash`].
    ///
    /// # Errors
    /// Why the token is refused.
    pub fn verify(
        &self,
        token: &[u8],
        hash: &KeyHash,
        now_ms: TimestampMs,
    ) -> Result<Arc<Identity>, &'static str> {
        self.check(token, hash, now_ms).map_err(|(Refusal::Invalid(why) | Refusal::UnknownKey(why))| why)
    }

    /// As [`TokenVerifier::verify`], and tells whether other keys could help.
    pub(super) fn check(
        &self,
        token: &[u8],
        hash: &KeyHash,
        now_ms: TimestampMs,
    ) -> Result<Arc<Identity>, Refusal> {
        let identity = match self.verified.get(hash) {
            Some(identity) => identity,
            None => {
                let identity = Arc::new(self.verify_uncached(token, now_ms)?);
                self.verified.insert(*hash, Arc::clone(&identity));
                identity
            }
        };
        if identity.has_expired(|| now_ms) { Err("this token has expired".into()) } else { Ok(identity) }
    }

    fn verify_uncached(&self, token: &[u8], now_ms: TimestampMs) -> Result<Identity, Refusal> {
        let token = std::str::from_utf8(token).map_err(|_| MALFORMED)?;
        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let (header, signature) = (decode_json(header)?, decode(signature).ok_or(MALFORMED)?);
        if header.get("crit").is_some() {
            return Err("this token has critical extensions, and none is supported".into());
        }
        let algorithm = header["alg"].as_str().unwrap_or_default();
        if !self.signers.iter().any(|signer| signer.key.is_for(algorithm)) {
            let (why, is_supported) = no_key_for(algorithm);
            return Err(if is_supported { Refusal::UnknownKey(why) } else { why.into() });
        }
        let has_signed = |signer: &&Signer| {
            header.get("kid").zip(signer.kid.as_ref()).is_none_or(|(named, own)| named == own)
                && signer.key.has_signed(algorithm, signed.as_bytes(), &signature)
        };
        let signer = self.signers.iter().find(has_signed);
        let signer = signer
            .ok_or(Refusal::UnknownKey("this token is not signed by any key in security.auth.jwks_path"))?;
        let claims = decode_json(claims)?;
        let identity =
            self.rules.identity(&claims, &self.mapping, Source::Token(signer.fingerprint), now_ms)?;
        if let Mapping::Groups(rules) = &self.mapping {
            rules.check_issued_to_us(&header, &claims)?;
        }
        Ok(identity)
    }

    /// The issuer whose tokens it accepts.
    #[must_use]
    pub fn issuer(&self) -> &str {
        &self.rules.issuer
    }
}

/// Verifiers are equal if they accept the same tokens.
impl PartialEq for TokenVerifier {
    fn eq(&self, other: &Self) -> bool {
        let covers =
            |one: &Self, other: &Self| other.signers.iter().all(|signer| one.trusts(&signer.fingerprint));
        covers(self, other) && covers(other, self)
    }
}

impl TokenRules {
    fn identity(
        &self,
        claims: &Value,
        mapping: &Mapping,
        source: Source,
        now_ms: TimestampMs,
    ) -> Result<Identity, &'static str> {
        if claims["iss"] != self.issuer.as_str() {
            return Err("the issuer of this token (iss) does not match security.auth.issuer");
        }
        if !texts(&claims["aud"]).any(|audience| audience == self.audience) {
            return Err(match mapping {
                Mapping::Roles(_) => "the audience of this token (aud) does not match security.auth.audience",
                Mapping::Groups(_) => {
                    "the audience of this token (aud) does not match security.oidc.audience"
                }
            });
        }
        // The cast saturates.
        let time_ms = |secs: &Value| secs.as_f64().map(|secs| (secs * 1e3) as TimestampMs);
        let expires_ms = time_ms(&claims["exp"]).ok_or("this token has no expiry time (exp)")?;
        if claims
            .get("nbf")
            .is_some_and(|nbf| time_ms(nbf).is_none_or(|from| from.saturating_sub(LEEWAY_MS) > now_ms))
        {
            return Err("this token is not valid yet (nbf)");
        }
        let subject = claims["sub"]
            .as_str()
            .filter(|sub| is_subject(sub))
            .ok_or("the subject of this token (sub) is not 1 to 255 bytes of printable text")?;
        let roles = claim(claims, &self.roles_claim);
        // No key's name has a colon, so no subject can pass for one.
        let (name, grants) = match mapping {
            Mapping::Groups(rules) => {
                (format!("{NAME_PREFIX}{}", rules.name(claims, subject)), rules.grants(claims, roles))
            }
            Mapping::Roles(subjects) => {
                let listed = subjects.role_of(subject);
                let grants = match roles {
                    Some(Value::String(scopes)) => Grants::among(scopes.split(' ').chain(listed)),
                    roles => Grants::among(roles.into_iter().flat_map(texts).chain(listed)),
                };
                (format!("jwt:{subject}"), grants)
            }
        };
        let identity = Identity::new(name, grants, source);
        Ok(Identity { expires_ms: Some(expires_ms.saturating_add(LEEWAY_MS)), ..identity })
    }
}

/// The claims of a token before its signature is checked. They may only choose the verifier.
pub(super) fn unverified_claims(token: &[u8]) -> Result<Value, &'static str> {
    decode_json(std::str::from_utf8(token).ok().and_then(|token| token.split('.').nth(1)).ok_or(MALFORMED)?)
}

/// The claim with this name, or else at this path.
pub(super) fn claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| nested(claims, name))
}

/// The claim at a path. Each dot either leads into an object or is part of a name, as in URLs and Keycloak's client ids.
fn nested<'a>(within: &'a Value, path: &str) -> Option<&'a Value> {
    let mut dots = path.match_indices('.');
    dots.find_map(|(at, _)| nested(within.get(&path[..at])?, &path[at + 1..])).or_else(|| within.get(path))
}

/// A string, or the strings of an array.
pub(super) fn texts(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter_map(Value::as_str)
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text).ok()
}

fn decode_json(text: &str) -> Result<Value, &'static str> {
    decode(text).and_then(|json| serde_json::from_slice(&json).ok()).ok_or(MALFORMED)
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;
    use ring::signature::{Ed25519KeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    pub const NOW_SECS: u64 = 1_700_000_000;

    fn encode(bytes: impl AsRef<[u8]>) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }

    fn pair() -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap()
    }

    fn rules() -> TokenRules {
        TokenRules { issuer: "idp".into(), audience: "ledger".into(), roles_claim: "realm.roles".into() }
    }

    pub fn jwks(kid: &str) -> String {
        let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": kid, "x": encode(pair().public_key())});
        json!({"keys": [{"kty": "oct", "k": "AA"}, key]}).to_string()
    }

    fn verifier() -> TokenVerifier {
        TokenVerifier::new(&jwks("one"), rules()).unwrap()
    }

    pub fn token(header: &Value, changes: &Value) -> String {
        let mut claims = json!({"iss": "idp", "aud": "ledger", "sub": "ann", "exp": NOW_SECS, "realm": {"roles": ["monitor"]}});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        format!("{signed}.{}", encode(pair().sign(signed.as_bytes())))
    }

    /// The grants, or the refusal.
    fn verdict(verifier: &TokenVerifier, token: &str, now_secs: u64) -> String {
        let verified = verifier.verify(token.as_bytes(), &key::hash(token.as_bytes()), now_secs * 1_000);
        verified.map_or_else(str::to_owned, |identity| identity.grants.to_string())
    }

    #[test]
    fn each_claim_is_checked() {
        for (changes, says) in [
            (json!({"aud": ["other", "ledger"], "nbf": NOW_SECS + 30}), "monitor"),
            (json!({"realm.roles": "openid read_only delete@a/"}), "read-only+delete@a/"),
            (json!({"realm": {"roles": ["printer admin", 7]}}), "no grant"),
            (json!({"iss": null}), "(iss)"),
            (json!({"aud": "ledger2"}), "(aud)"),
            (json!({"exp": "never"}), "(exp)"),
            (json!({"exp": -1}), "expired"),
            (json!({"nbf": NOW_SECS + 31}), "(nbf)"),
            (json!({"sub": "a\nb"}), "(sub)"),
        ] {
            let verdict = verdict(&verifier(), &token(&json!({"alg": "EdDSA"}), &changes), NOW_SECS);
            assert!(verdict.contains(says), "{changes}: {verdict}");
        }
    }

    #[test]
    fn a_token_cannot_choose_its_algorithm() {
        for (header, says) in [
            (json!({"alg": "EdDSA", "kid": "one"}), "monitor"),
            (json!({"alg": "EdDSA", "kid": "two"}), "not signed by any key"),
            (json!({"alg": "none"}), "none, is not supported"),
            (json!({"alg": "HS256"}), "HS256, is not supported"),
            (json!({"alg": "PS256"}), "no key for this token's algorithm, PS256"),
            (json!({"alg": "EdDSA", "crit": ["b64"]}), "critical"),
        ] {
            assert!(verdict(&verifier(), &token(&header, &json!({})), NOW_SECS).contains(says), "{header}");
        }
    }

    #[test]
    fn the_order_of_keys_is_no_change() {
        let of = |kids: &[&str]| {
            let keys =
                Vec::from_iter(kids.iter().map(|kid| jwks(kid).parse::<Value>().unwrap()["keys"][1].take()));
            TokenVerifier::new(&json!({ "keys": keys }).to_string(), rules()).unwrap()
        };
        assert!(of(&["a", "b"]) == of(&["b", "a"]));
        assert!(of(&["a", "b"]) != of(&["a"]) && of(&["a"]) != of(&["a", "b"]));
    }

    #[test]
    fn a_cached_token_expires() {
        let (verifier, token) = (verifier(), token(&json!({"alg": "EdDSA"}), &json!({})));
        assert_eq!(verdict(&verifier, &token, NOW_SECS + 29), "monitor");
        assert_eq!(verdict(&verifier, &token, NOW_SECS + 30), "this token has expired");
    }

    #[test]
    fn a_set_without_a_usable_key_is_refused() {
        let short = json!({"keys": [{"kty": "RSA", "n": encode([0xff; 128]), "e": "AQAB"}]}).to_string();
        for jwks in ["", "[]", "{\"keys\":[7]}", &short] {
            assert!(TokenVerifier::new(jwks, rules()).is_err(), "{jwks}");
        }
    }

    proptest! {
        #[test]
        fn a_token_with_any_byte_changed_is_refused(at: prop::sample::Index, flip in 1u8..) {
            let mut token = token(&json!({"alg": "EdDSA"}), &json!({})).into_bytes();
            *at.get_mut(&mut token) ^= flip;
            prop_assert!(verifier().verify(&token, &key::hash(&token), 0).is_err());
        }
    }
}
