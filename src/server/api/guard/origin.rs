//! Keeps other people's web pages from writing here through the browser of somebody who visits them.
//!
//! Such a page can send a request to any address that its visitor reaches, a server on their own machine included. It
//! cannot read the answer, but a write needs none. Browsers say where a request comes from; programs say nothing, and are
//! let through. Who may write at all is not judged here.

use hyper::{
    HeaderMap, Method, Uri,
    header::{HOST, HeaderName, ORIGIN},
    http::uri::Authority,
};

use crate::api::response::problem::Problem;

/// What newer browsers say, except to plain HTTP servers on other machines.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
/// The name that a proxy was asked for, where it calls us by another.
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// Lets a request through unless it is a write that the page of another site has made.
///
/// # Errors
/// 403.
pub(crate) fn check(method: &Method, uri: &Uri, headers: &HeaderMap) -> Result<(), Problem> {
    let is_write = !matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
    if is_write && is_cross_site(uri, headers) { Err(Problem::cross_site()) } else { Ok(()) }
}

/// As [`check`], for a request with credentials: a page of the same site may be another's, too.
///
/// # Errors
/// 403.
pub(crate) fn check_strictly(method: &Method, uri: &Uri, headers: &HeaderMap) -> Result<(), Problem> {
    let is_write = !matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
    if is_write && is_foreign(uri, headers) { Err(Problem::cross_site()) } else { Ok(()) }
}

/// Whether a page of another origin has made the request.
pub(crate) fn is_foreign(uri: &Uri, headers: &HeaderMap) -> bool {
    match headers.get(SEC_FETCH_SITE) {
        Some(site) => site != "same-origin" && site != "none",
        None => is_from_elsewhere(uri, headers, |ours, origin| ours == origin),
    }
}

fn is_same_host(ours: &Authority, origin: &Authority) -> bool {
    ours.host().eq_ignore_ascii_case(origin.host())
}

fn is_cross_site(uri: &Uri, headers: &HeaderMap) -> bool {
    match headers.get(SEC_FETCH_SITE) {
        Some(site) => site.as_bytes().eq_ignore_ascii_case(b"cross-site"),
        // As browsers judge a site, another port is the same one.
        None => is_from_elsewhere(uri, headers, is_same_host),
    }
}

/// Whether the page that has made the request is from another server than the request goes to.
fn is_from_elsewhere(uri: &Uri, headers: &HeaderMap, is_same: fn(&Authority, &Authority) -> bool) -> bool {
    let Some(origin) = headers.get(ORIGIN) else { return false };
    // A page without an origin of its own says "null".
    let origin = origin.to_str().ok().and_then(|origin| origin.parse::<Uri>().ok());
    let Some(origin) = origin.as_ref().and_then(Uri::authority) else { return true };
    let named = |name: &HeaderName| headers.get(name)?.to_str().ok()?.parse::<Authority>().ok();
    let ours = [uri.authority().cloned(), named(&HOST), named(&X_FORWARDED_HOST)];
    !ours.iter().flatten().any(|ours| is_same(ours, origin))
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;
    use proptest::prelude::*;

    use super::*;

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let pair = |(name, value): &(&str, &str)| {
            (HeaderName::try_from(*name).unwrap(), HeaderValue::from_str(value).unwrap())
        };
        pairs.iter().map(pair).collect()
    }

    fn refused(method: &str, pairs: &[(&str, &str)]) -> bool {
        check(&method.parse().unwrap(), &Uri::from_static("/k"), &headers(pairs)).is_err()
    }

    #[test]
    fn only_writes_of_other_sites_are_refused() {
        let host = ("host", "db.example:8001");
        for (pairs, is_refused) in [
            (&[host][..], false),
            (&[host, ("sec-fetch-site", "cross-site")], true),
            (&[host, ("sec-fetch-site", "same-origin"), ("origin", "http://elsewhere")], false),
            (&[host, ("sec-fetch-site", "same-site")], false),
            (&[host, ("sec-fetch-site", "none")], false),
            (&[host, ("origin", "http://db.example:8001")], false),
            (&[host, ("origin", "https://DB.example")], false),
            (&[host, ("origin", "http://evil.example")], true),
            (&[host, ("origin", "null")], true),
            (&[host, ("origin", "")], true),
            (
                &[
                    ("host", "10.0.0.1:8001"),
                    ("x-forwarded-host", "db.example"),
                    ("origin", "http://db.example"),
                ],
                false,
            ),
            (&[("host", "[::1]:8001"), ("origin", "http://[::1]:3000")], false),
        ] {
            for method in ["PUT", "POST", "DELETE", "PATCH"] {
                assert_eq!(refused(method, pairs), is_refused, "{method} {pairs:?}");
            }
            for method in ["GET", "HEAD", "OPTIONS"] {
                assert!(!refused(method, pairs), "{method} {pairs:?}");
            }
        }
    }

    #[test]
    fn with_credentials_of_the_browser_a_neighbour_is_refused_too() {
        let host = ("host", "db.example:8001");
        for (pairs, is_refused) in [
            (&[host][..], false),
            (&[host, ("sec-fetch-site", "same-site"), ("origin", "http://blog.example")], true),
            (&[host, ("sec-fetch-site", "same-site"), ("origin", "http://db.example:3000")], true),
            (&[host, ("sec-fetch-site", "same-origin"), ("origin", "http://db.example:8001")], false),
            (&[host, ("sec-fetch-site", "none")], false),
            (&[host, ("origin", "http://db.example:3000")], true),
            (&[host, ("origin", "http://DB.example:8001")], false),
        ] {
            let headers = headers(pairs);
            let uri = Uri::from_static("/k");
            assert_eq!(check_strictly(&Method::PUT, &uri, &headers).is_err(), is_refused, "{pairs:?}");
            assert!(check_strictly(&Method::GET, &uri, &headers).is_ok());
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(origin in "[ -~]{0,40}", host in "[ -~]{0,40}") {
            refused("PUT", &[("origin", origin.trim()), ("host", host.trim())]);
        }
    }
}
