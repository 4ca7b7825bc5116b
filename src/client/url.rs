//! Server URLs.

use base::config::url_secrets::hide;
use hyper::Uri;

use super::{ClientError, error::BAD_CALL};

/// A URL as the server that [`Client::new`](super::Client::new) takes, and what the paths there begin with: nothing, or `/PATH`.
#[must_use]
pub fn split_url(url: &str) -> (String, String) {
    let begin = url.find("://").map_or(0, |at| at + 3);
    let (server, path) = url.split_at(url[begin..].find('/').map_or(url.len(), |at| begin + at));
    (server.to_owned(), path.trim_end_matches('/').to_owned())
}

/// Whether a URL asks for TLS.
#[must_use]
pub fn is_https(url: &str) -> bool {
    url.trim().split_once("://").is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("https"))
}

/// `HOST:PORT` of `http://HOST:PORT[/]` or `https://HOST:PORT[/]`.
///
/// # Errors
/// [`BAD_CALL`] with what is accepted.
pub fn authority_of(url: &str) -> Result<String, ClientError> {
    let bad = |why: &str| {
        ClientError::local(
            BAD_CALL,
            format!(
                "\"{}\" is not a server URL: {why}; write it as http://HOST:PORT or https://HOST:PORT",
                hide(url)
            ),
        )
    };
    let uri: Uri = url.trim().parse().map_err(|_| bad("it cannot be parsed"))?;
    let default_port = match uri.scheme_str() {
        Some("http") => 80,
        Some("https") => 443,
        Some(_) => return Err(bad("its scheme is not http or https")),
        None => return Err(bad("it has no scheme")),
    };
    if !matches!(uri.path(), "" | "/") || uri.query().is_some() {
        return Err(bad("it has a path"));
    }
    let authority = uri.authority().ok_or_else(|| bad("it has no host"))?;
    if authority.as_str().contains('@') {
        return Err(bad("user names in URLs are not supported"));
    }
    if authority.host().is_empty() {
        return Err(bad("it has no host"));
    }
    // `Uri` takes any digits as a port, and none.
    match authority.as_str().strip_prefix(authority.host()) {
        Some("") => Ok(format!("{authority}:{default_port}")),
        Some(rest) if rest[1..].parse::<u16>().is_ok_and(|port| port > 0) => Ok(authority.to_string()),
        _ => Err(bad("its port is not a number from 1 to 65535")),
    }
}
