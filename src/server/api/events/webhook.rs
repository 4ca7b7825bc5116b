//! The validation handshake of CloudEvents' HTTP webhooks, which Azure Event Grid makes before it delivers.

use axum::{body::Body, response::Response};
use hyper::{
    header::{ALLOW, HeaderValue},
    http::request::Parts,
};
use proof::stream_name::StreamName;

use super::protocol::Target;
use crate::api::app::Reply;

/// `OPTIONS /api/v1/events/{stream}`. The handshake may come without an API key and grants nothing: each delivery needs one.
///
/// # Errors
/// 400 for a bad name of a stream.
pub async fn handshake(parts: Parts) -> Reply {
    Target::of(parts.uri.path()).stream.parse::<StreamName>()?;
    let mut response = Response::new(Body::empty());
    let headers = response.headers_mut();
    headers.insert(ALLOW, HeaderValue::from_static("GET, HEAD, OPTIONS, POST, PUT"));
    if let Some(origin) = parts.headers.get("webhook-request-origin") {
        headers.insert("webhook-allowed-origin", origin.clone());
        headers.insert("webhook-allowed-rate", HeaderValue::from_static("*"));
    }
    Ok(response)
}
