//! `[security.oidc]`: checks the settings of sign-in, without asking the provider.

use hyper::Uri;
use types::error::Result;

use super::{Settings, layers::invalid, value::is_loopback};
use crate::access::{Grants, OidcRules, Subjects, TokenRules};

/// `[security.oidc]`
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OidcConfig {
    /// The URL of an OpenID Connect provider whose tokens are accepted. Default empty: none.
    pub issuer: String,
    /// What the `aud` of those tokens has to be or to list. Default empty.
    pub audience: String,
    /// Grants of groups, each `GROUP:GRANTS`. Default none.
    pub groups: Vec<String>,
    /// The claim that lists a person's groups. Default `groups`.
    pub groups_claim: String,
    /// The claim that names a person. Default `sub`.
    pub name_claim: String,
}

impl Default for OidcConfig {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            audience: String::new(),
            groups: Vec::new(),
            groups_claim: "groups".into(),
            name_claim: "sub".into(),
        }
    }
}

impl OidcConfig {
    /// The rules of sign-in, if an issuer is set.
    #[doc(hidden)]
    pub fn rules(&self) -> Result<Option<OidcRules>> {
        let mut groups = Subjects::default();
        for item in &self.groups {
            groups
                .add_named("group", item)
                .map_err(|why| invalid(format!("security.oidc.groups, {item:?}: {why}")))?;
        }
        let issuer = self.issuer.clone();
        if issuer.is_empty() {
            return Ok(None);
        }
        if !is_issuer(&issuer) {
            return Err(invalid(
                "security.oidc.issuer: expected the provider's https URL without a query, such as \
                 https://idp.example/realms/main; http is allowed on loopback only"
                    .to_owned(),
            ));
        }
        for (name, value, advice) in [
            (
                "audience",
                &self.audience,
                "set it to the client ID, so that tokens for other services are rejected",
            ),
            ("groups_claim", &self.groups_claim, "name a claim, such as groups"),
            ("name_claim", &self.name_claim, "name a claim, such as email or sub"),
        ] {
            if value.is_empty() {
                return Err(invalid(format!("security.oidc.{name} is empty: {advice}")));
            }
        }
        let token =
            TokenRules { issuer, audience: self.audience.clone(), roles_claim: self.groups_claim.clone() };
        Ok(Some(OidcRules { token, groups, name_claim: self.name_claim.clone() }))
    }
}

fn is_issuer(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let has_other_parts =
        url.contains(['?', '#']) || uri.authority().is_some_and(|at| at.as_str().contains('@'));
    match uri.scheme_str() {
        _ if host.is_empty() || has_other_parts => false,
        Some("https") => true,
        Some("http") => is_loopback(host),
        _ => false,
    }
}

pub(super) fn check(settings: &Settings) -> Result<()> {
    let (auth, Some(rules)) = (&settings.config.security.auth, settings.config.security.oidc.rules()?) else {
        return Ok(());
    };
    if !auth.jwks_path.is_empty()
        && auth.issuer == rules.token.issuer
        && auth.audience == rules.token.audience
    {
        return Err(invalid(
            "security.auth.jwks_path and security.oidc are for the same issuer and audience: remove one of them".to_owned(),
        ));
    }
    Ok(())
}

/// Warnings about settings that are valid, and probably not meant.
pub(super) fn notes(oidc: &OidcConfig) -> Vec<String> {
    let mut notes = Vec::new();
    match (oidc.issuer.is_empty(), oidc.groups.is_empty()) {
        (true, false) => {
            notes.push("security.oidc.groups has no effect without security.oidc.issuer".to_owned())
        }
        (false, true) => {
            notes.push("security.oidc.groups is empty, so nobody who signs in gets a grant".to_owned())
        }
        _ => {}
    }
    for (group, grants) in oidc.groups.iter().filter_map(|item| item.trim().rsplit_once(':')) {
        let grants = Grants::parse(grants);
        notes.extend(
            grants.iter().flat_map(Grants::warnings).map(|warning| format!("the group {group}: {warning}")),
        );
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_is_https_or_on_loopback() {
        for good in [
            "https://idp.example",
            "https://idp.example:8443/realms/a/",
            "http://[::1]:1",
            "http://localhost",
        ] {
            assert!(is_issuer(good), "{good}");
        }
        for bad in [
            "idp.example",
            "http://idp.example",
            "https://",
            "https://a:b@idp.example",
            "https://idp.example/?a",
        ] {
            assert!(!is_issuer(bad), "{bad}");
        }
    }

    #[test]
    fn an_empty_audience_or_a_bad_grant_is_invalid() {
        let refusal = |audience: &str, group: &str| {
            let oidc = OidcConfig {
                issuer: "https://idp.example".into(),
                audience: audience.into(),
                groups: vec![group.into()],
                ..OidcConfig::default()
            };
            oidc.rules().err().map(|error| error.message().to_owned())
        };
        assert_eq!(refusal("scribe", "Security Team:read-only+monitor"), None);
        assert!(refusal("", "a:admin").unwrap().contains("audience is empty"));
        assert!(refusal("scribe", "a:root").unwrap().contains("unknown grant"));
        assert!(refusal("scribe", "admin").unwrap().contains("GROUP:GRANTS"));
    }
}
