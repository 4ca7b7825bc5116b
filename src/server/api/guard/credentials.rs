//! The key or token in a request's headers. URLs are never looked at: logs keep them.

use std::borrow::Cow;

use base64::{Engine, prelude::BASE64_STANDARD};
use hyper::{
    HeaderMap,
    header::{AUTHORIZATION, HeaderName},
};

/// A key, for clients that have `Authorization` taken.
const X_API_KEY: HeaderName = HeaderName::from_static("x-api-key");

/// The key that a request shows, if it does. `X-API-Key` is for us alone; a proxy may have use for `Authorization`.
pub(crate) fn credentials(headers: &HeaderMap) -> Result<Option<Cow<'_, [u8]>>, &'static str> {
    if let Some(key) = headers.get(X_API_KEY) {
        return Ok(Some(key.as_bytes().trim_ascii().into()));
    }
    let Some(value) = headers.get(AUTHORIZATION) else { return Ok(None) };
    let value = value.as_bytes().trim_ascii();
    let (scheme, rest) = value.split_at(memchr::memchr(b' ', value).unwrap_or(value.len()));
    let rest = rest.trim_ascii();
    if scheme.eq_ignore_ascii_case(b"bearer") || scheme.eq_ignore_ascii_case(b"splunk") {
        return Ok(Some(rest.into()));
    }
    if scheme.eq_ignore_ascii_case(b"apikey") {
        // Elasticsearch's clients send either form. A bare key that happens to be base64 does not decode to text.
        let pair = BASE64_STANDARD.decode(rest).ok().and_then(|pair| String::from_utf8(pair).ok());
        let key = pair.and_then(|pair| Some(pair.split_once(':')?.1.as_bytes().to_vec()));
        return Ok(Some(key.map_or(rest.into(), Cow::Owned)));
    }
    if !scheme.eq_ignore_ascii_case(b"basic") {
        return Err("unsupported Authorization scheme: expected Bearer, Basic, ApiKey or Splunk");
    }
    let wrong = "invalid Basic credentials: expected NAME:KEY in base64";
    let mut pair = BASE64_STANDARD.decode(rest).map_err(|_| wrong)?;
    let colon = memchr::memchr(b':', &pair).ok_or(wrong)?;
    Ok(Some(pair.split_off(colon + 1).into()))
}
