//! Whether the identity provider of `security.oidc` answers with usable keys.

use base::{access::Provider, config::OidcConfig};
use client::oidc::fetch_keys;

use super::Finding;

const WHAT: &str = "sign-in";

pub(super) async fn examine(oidc: &OidcConfig) -> Option<Finding> {
    let provider = Provider::new(oidc.rules().ok()??, None);
    let issuer = provider.issuer();
    Some(match fetch_keys(issuer).await.and_then(|jwks| provider.with_keys(&jwks)) {
        Ok(_) => Finding::good(WHAT, format!("{issuer} serves usable signing keys")),
        // The node starts without the provider.
        Err(why) => Finding::doubtful(
            WHAT,
            format!("nobody can sign in: {why}"),
            "check security.oidc.issuer, and that this machine can reach the provider",
        ),
    })
}
