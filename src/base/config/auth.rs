//! The keys that a configuration names, in itself and in a file, and what it says to those who ask for none.

use std::fs;

use types::error::Result;

use super::{AuthConfig, Config, layers::invalid, url_secrets::hide, value::is_loopback};
use crate::{
    access::{Subjects, Table, TokenRules, TokenVerifier},
    wire::text::as_utf8,
};

impl AuthConfig {
    /// All keys; reads the file that `api_keys_path` names.
    ///
    /// # Errors
    /// `InvalidConfig` with what is accepted: a key or its grants are none, two are the same, the file cannot be read.
    pub fn keys(&self) -> Result<Table> {
        let mut keys = Table::default();
        for (number, item) in (1..).zip(self.api_keys.expose()) {
            let named = |why| invalid(format!("security.auth.api_keys, entry {number}: {why}"));
            keys.add(item).map_err(named)?;
        }
        for item in &self.certificates {
            keys.add_certificate(item)
                .map_err(|why| invalid(format!("security.auth.certificates, {item:?}: {why}")))?;
        }
        let path = &self.api_keys_path;
        if path.is_empty() {
            return Ok(keys);
        }
        let named = |why: String| invalid(format!("security.auth.api_keys_path = {:?}: {why}", hide(path)));
        read_text(path).and_then(|text| keys.add_file(&text)).map_err(named)?;
        Ok(keys)
    }

    /// The grants of `subjects`.
    #[doc(hidden)]
    pub fn subjects(&self) -> Result<Subjects> {
        let mut subjects = Subjects::default();
        for item in &self.subjects {
            subjects.add(item).map_err(|why| invalid(format!("security.auth.subjects, {item:?}: {why}")))?;
        }
        Ok(subjects)
    }

    /// The verifier of bearer tokens, if `jwks_path` names a file; reads that file.
    ///
    /// # Errors
    /// `InvalidConfig`: issuer or audience is missing, the file cannot be read or has no usable key.
    pub fn tokens(&self) -> Result<Option<TokenVerifier>> {
        let Self { jwks_path, issuer, audience, roles_claim, .. } = self.clone();
        if jwks_path.is_empty() {
            return Ok(None);
        }
        let named = |why: &str| invalid(format!("security.auth.jwks_path = {:?}: {why}", hide(&jwks_path)));
        if jwks_path.contains("://") {
            return Err(named(
                "URLs are not supported: use a local file, or set security.oidc.issuer to have the keys fetched",
            ));
        }
        if issuer.is_empty() || audience.is_empty() {
            return Err(named(
                "set security.auth.issuer and security.auth.audience too, so that tokens for other services are rejected",
            ));
        }
        let rules = TokenRules { issuer, audience, roles_claim };
        read_text(&jwks_path)
            .and_then(|text| TokenVerifier::new(&text, rules))
            .map(Some)
            .map_err(|why| named(&why))
    }
}

fn read_text(path: &str) -> Result<String, String> {
    let bytes = fs::read(path).map_err(|error| format!("the file cannot be read: {error}"))?;
    let text = as_utf8(&bytes, None).map_err(|why| why.to_string())?;
    String::from_utf8(text.into_owned()).map_err(|_| "the file is not UTF-8 text".into())
}

impl Config {
    /// What is to be said of a node that serves others than this machine and asks nobody who they are.
    #[must_use]
    pub fn open_to_strangers(&self) -> Option<String> {
        let is_open = !self.security.auth.enabled && !is_loopback(&self.network.listen_addr);
        is_open.then(|| {
            format!(
                "anyone who can reach {} may read, write and delete everything: set security.auth.enabled, or restrict \
                 access to that address",
                self.network.http_bind()
            )
        })
    }
}
