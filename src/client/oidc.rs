//! Fetches the signing keys of an OpenID Connect provider, by its discovery document.

use std::time::Duration;

use bytes::Bytes;
use hyper::{
    HeaderMap, Method,
    header::{ACCEPT, HeaderValue},
};
use serde_json::Value;

use super::endpoint::Endpoint;

/// How long both requests may take together.
pub const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

const BYTES_MAX: usize = 1 << 20;

/// The provider's JSON Web Key Set, unchecked.
///
/// # Errors
/// A sentence that says what has failed.
pub async fn fetch_keys(issuer: &str) -> Result<String, String> {
    let fetch = async {
        let discovery =
            Endpoint::new(&discovery_url(issuer), FETCH_TIMEOUT).map_err(|error| error.to_string())?;
        let url = jwks_uri(issuer, &get(&discovery, "discovery document").await?)?;
        let keys = Endpoint::new(&url, FETCH_TIMEOUT).map_err(|error| format!("jwks_uri: {error}"))?;
        // Only a provider on this machine may point at this machine without TLS.
        if !(keys.is_https() || keys.is_loopback() && discovery.is_loopback()) {
            return Err(format!("the provider's jwks_uri is at {keys}, but must use https"));
        }
        Ok(String::from_utf8_lossy(&get(&keys, "key set").await?).into_owned())
    };
    let late = |_| format!("no response from {issuer} within {} s", FETCH_TIMEOUT.as_secs());
    tokio::time::timeout(FETCH_TIMEOUT, fetch).await.map_err(late)?
}

fn discovery_url(issuer: &str) -> String {
    format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'))
}

fn jwks_uri(issuer: &str, document: &[u8]) -> Result<String, String> {
    let document: Value = serde_json::from_slice(document).unwrap_or_default();
    match (document["issuer"].as_str(), document["jwks_uri"].as_str()) {
        (Some(named), Some(url)) if named == issuer => Ok(url.to_owned()),
        (Some(named), Some(_)) => {
            Err(format!("the provider calls itself {named:?}, but security.oidc.issuer is {issuer:?}"))
        }
        _ => Err(format!("{} is not a discovery document with issuer and jwks_uri", discovery_url(issuer))),
    }
}

async fn get(endpoint: &Endpoint, what: &str) -> Result<Bytes, String> {
    let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static("application/json"))]);
    match endpoint.call(Method::GET, headers, Bytes::new(), BYTES_MAX).await {
        Ok((head, body)) if head.status.is_success() => Ok(body),
        Ok((head, _)) if head.status.is_redirection() => {
            Err(format!("{endpoint} redirects the request for its {what}, and redirects are not followed"))
        }
        Ok((head, _)) => Err(format!("{endpoint} returned {} for its {what}", head.status)),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_must_name_exactly_this_issuer() {
        assert_eq!(discovery_url("https://idp/a/"), "https://idp/a/.well-known/openid-configuration");
        let document = br#"{"issuer":"https://idp/a/","jwks_uri":"https://keys"}"#;
        assert_eq!(jwks_uri("https://idp/a/", document).unwrap(), "https://keys");
        assert!(jwks_uri("https://idp/a", document).unwrap_err().contains("calls itself \"https://idp/a/\""));
        assert!(jwks_uri("https://idp/a", b"<html>").unwrap_err().contains("not a discovery document"));
    }
}
