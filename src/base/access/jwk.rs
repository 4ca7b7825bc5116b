//! The public keys of a JSON Web Key Set, and the signature algorithms of RFC 7518 that each may verify.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::signature::{self as algorithms, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

#[derive(Debug)]
enum Material {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

#[derive(Debug)]
pub(super) struct PublicKey {
    material: Material,
    /// The one that the key names, or else all of its type.
    algorithms: Vec<&'static str>,
}

impl PublicKey {
    /// None for a key of another kind or purpose: providers publish those in the same set.
    pub fn of(jwk: &Value) -> Option<Self> {
        let bytes =
            |name: &str| BASE64_URL_SAFE_NO_PAD.decode(jwk[name].as_str()?.trim_end_matches('=')).ok();
        let coordinate = |name: &str, len: usize| bytes(name).filter(|bytes| bytes.len() == len);
        let point = |len| Some([vec![4], coordinate("x", len)?, coordinate("y", len)?].concat());
        let number =
            |name: &str| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
        let (material, mut algorithms) = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => (
                Material::Rsa {
                    n: number("n").filter(|n| (256..=1_024).contains(&n.len()))?,
                    e: number("e")?,
                },
                vec!["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"],
            ),
            ("EC", Some("P-256")) => (Material::P256(point(32)?), vec!["ES256"]),
            ("EC", Some("P-384")) => (Material::P384(point(48)?), vec!["ES384"]),
            ("OKP", Some("Ed25519")) => (Material::Ed25519(coordinate("x", 32)?), vec!["EdDSA", "Ed25519"]),
            _ => return None,
        };
        let allows = |name: &str, wanted: &str| jwk.get(name).is_none_or(|value| value == wanted);
        algorithms.retain(|algorithm| allows("alg", algorithm));
        (allows("use", "sig") && !algorithms.is_empty()).then_some(Self { material, algorithms })
    }

    pub fn is_for(&self, algorithm: &str) -> bool {
        self.algorithms.contains(&algorithm)
    }

    pub fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        let key = match &self.material {
            _ if !self.is_for(algorithm) => return false,
            Material::Rsa { n, e } => {
                let parameters = match algorithm {
                    "RS256" => &algorithms::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &algorithms::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &algorithms::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &algorithms::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &algorithms::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &algorithms::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                return RsaPublicKeyComponents { n, e }.verify(parameters, message, signature).is_ok();
            }
            Material::P256(key) => UnparsedPublicKey::new(&algorithms::ECDSA_P256_SHA256_FIXED, key),
            Material::P384(key) => UnparsedPublicKey::new(&algorithms::ECDSA_P384_SHA384_FIXED, key),
            Material::Ed25519(key) => UnparsedPublicKey::new(&algorithms::ED25519, key),
        };
        key.verify(message, signature).is_ok()
    }
}

/// The refusal of a token whose algorithm no key is for, and whether a key could be. It goes into the audit log, so it repeats
/// registered names only.
pub(super) fn no_key_for(algorithm: &str) -> (&'static str, bool) {
    macro_rules! refusals {
        ($($supported:literal),+; $($other:literal),+) => {
            match algorithm {
                $($supported => (concat!("security.auth.jwks_path has no key for this token's algorithm, ", $supported), true),)+
                $($other => (concat!("this token's algorithm, ", $other, ", is not supported: use RS256, PS256, ES256 or EdDSA"), false),)+
                _ => ("this token's algorithm (alg) is not supported: use RS256, PS256, ES256 or EdDSA", false),
            }
        };
    }
    refusals!(
        "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA", "Ed25519";
        "HS256", "HS384", "HS512", "ES512", "ES256K", "Ed448", "none"
    )
}
