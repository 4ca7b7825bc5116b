//! Cross-origin resource sharing (the Fetch standard) for the pages of `security.cors_origins`.
//!
//! `Access-Control-Allow-Credentials` is never sent: a page shows its key in a header, and reads nothing with what the
//! browser would add by itself.

use axum::{body::Body, response::Response};
use hyper::{
    HeaderMap, Method, StatusCode,
    header::{
        ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
        ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
        ACCESS_CONTROL_REQUEST_METHOD, HeaderValue, ORIGIN, VARY,
    },
};

/// The origins whose pages may call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cors(Vec<String>);

/// How a request stands to the list.
#[derive(Clone, Debug)]
pub(crate) enum Sharing {
    /// The list is empty.
    Off,
    /// The request names no origin, or one that is not listed.
    Unlisted,
    /// The request comes from a page of this listed origin.
    With(HeaderValue),
}

impl Cors {
    pub fn new(origins: &[String]) -> Self {
        // Browsers name neither a path nor a default port.
        let as_sent = |origin: &String| {
            let origin = origin.trim_end_matches('/').to_ascii_lowercase();
            let default_port = if origin.starts_with("https:") { ":443" } else { ":80" };
            origin.strip_suffix(default_port).unwrap_or(&origin).to_owned()
        };
        Self(origins.iter().map(as_sent).collect())
    }

    pub fn judge(&self, headers: &HeaderMap) -> Sharing {
        if self.0.is_empty() {
            return Sharing::Off;
        }
        let origin = headers
            .get(ORIGIN)
            .filter(|origin| self.0.iter().any(|listed| listed.as_bytes() == origin.as_bytes()));
        origin.cloned().map_or(Sharing::Unlisted, Sharing::With)
    }
}

impl Sharing {
    pub const fn is_allowed(&self) -> bool {
        matches!(self, Self::With(_))
    }

    /// The answer to a listed page's preflight request, which carries no credentials.
    pub fn preflight(&self, method: &Method, headers: &HeaderMap) -> Option<Response> {
        if !self.is_allowed()
            || method != Method::OPTIONS
            || !headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
        {
            return None;
        }
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::NO_CONTENT;
        let answer = response.headers_mut();
        answer.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, HEAD, PUT, POST, DELETE"));
        answer.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600"));
        if let Some(wanted) = headers.get(ACCESS_CONTROL_REQUEST_HEADERS) {
            answer.insert(ACCESS_CONTROL_ALLOW_HEADERS, wanted.clone());
        }
        Some(response)
    }

    /// Lets a listed page read the answer, and keeps caches from giving one origin's answer to another.
    pub fn add_headers(&self, answer: &mut HeaderMap) {
        if !matches!(self, Self::Off) {
            answer.append(VARY, HeaderValue::from_static("origin"));
        }
        if let Self::With(origin) = self {
            answer.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
            answer.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*"));
        }
    }
}
