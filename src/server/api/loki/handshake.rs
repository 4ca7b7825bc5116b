//! The opening handshake of a WebSocket (RFC 6455, section 4.2).

use axum::{body::Body, response::Response};
use base64::{Engine, prelude::BASE64_STANDARD};
use hyper::{
    Method, StatusCode, Version,
    header::{
        CONNECTION, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION,
        UPGRADE,
    },
    http::request::Parts,
};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use types::error::Code;

use crate::api::{app::Reply, response::problem::Problem};

const GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const VERSION: HeaderValue = HeaderValue::from_static("13");

/// 101. The connection sends each chunk of the body that the handler adds as one text message.
///
/// # Errors
/// 400 for a request that is no such handshake.
pub fn accept(request: &Parts) -> Reply {
    let headers = &request.headers;
    let lists = |name: HeaderName, token: &str| {
        let lists = headers.get_all(name).iter().filter_map(|list| list.to_str().ok());
        lists.flat_map(|list| list.split(',')).any(|item| item.trim().eq_ignore_ascii_case(token))
    };
    let is_upgrade = request.method == Method::GET
        && request.version == Version::HTTP_11
        && lists(CONNECTION, "upgrade")
        && lists(UPGRADE, "websocket")
        && headers.get(SEC_WEBSOCKET_VERSION) == Some(&VERSION);
    let Some(key) = headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_upgrade) else {
        let detail = "this route requires a WebSocket (version 13, over HTTP/1.1); a proxy must forward the Upgrade and \
             Connection headers";
        return Err(Problem::new(Code::Malformed, detail).with_header((SEC_WEBSOCKET_VERSION, VERSION)));
    };
    let proof = BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), GUID].concat()));
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.extend(HeaderValue::try_from(proof).ok().map(|proof| (SEC_WEBSOCKET_ACCEPT, proof)));
    Ok(response)
}
