//! Turns a CloudEvent in binary mode, whose attributes are HTTP headers, into its structured JSON form (CloudEvents 1.0).

use base::wire::json::write_string;
use base64::{Engine, prelude::BASE64_STANDARD};
use hyper::{HeaderMap, header::CONTENT_TYPE};
use percent_encoding::percent_decode;
use serde_json::{Map, Value};

use super::json::is_json;

/// The event of a request with a `ce-id` header. JSON data keeps its bytes. Attributes are sorted, so that a retry gives the
/// same event.
pub fn structured(headers: &HeaderMap, data: &[u8]) -> Vec<u8> {
    let mut attributes = Map::new();
    for (name, value) in headers {
        if let Some(name) =
            name.as_str().strip_prefix("ce-").filter(|name| !matches!(*name, "data" | "data_base64"))
        {
            attributes.insert(name.to_owned(), attribute(value.as_bytes()).into());
        }
    }
    let content_type = headers.get(CONTENT_TYPE).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let is_declared_json =
        content_type.as_ref().is_none_or(|name| name.to_ascii_lowercase().contains("json"));
    attributes.extend(content_type.map(|name| ("datacontenttype".to_owned(), name.into())));
    attributes.sort_keys();
    let mut event = Value::Object(attributes).to_string().into_bytes();
    if data.is_empty() {
        return event;
    }
    event.pop();
    // JSON needs six bytes for a control character, so base64 is the form for data that has any.
    let is_text = |text: &&str| !text.bytes().any(|byte| byte < b' ' && !b"\n\r\t".contains(&byte));
    if is_declared_json && is_json(data) {
        event.extend_from_slice(br#","data":"#);
        event.extend_from_slice(data.trim_ascii());
    } else if let Some(text) = str::from_utf8(data).ok().filter(|text| !is_declared_json && is_text(text)) {
        event.extend_from_slice(br#","data":"#);
        write_string(&mut event, text);
    } else {
        event.extend_from_slice(br#","data_base64":"#);
        write_string(&mut event, &BASE64_STANDARD.encode(data));
    }
    event.push(b'}');
    event
}

/// Decodes a header as the HTTP binding says: quotes first, then percent signs, unless those give no UTF-8.
fn attribute(header: &[u8]) -> String {
    let unquoted = unquote(header);
    let text = unquoted.as_deref().unwrap_or(header);
    percent_decode(text).decode_utf8().unwrap_or_else(|_| String::from_utf8_lossy(text)).into_owned()
}

/// The content of a header that is one quoted string (RFC 9110, 5.6.4). Some SDKs leave other quotes unescaped.
fn unquote(header: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = header.strip_prefix(b"\"")?.strip_suffix(b"\"")?.iter().copied();
    let mut content = Vec::new();
    while let Some(byte) = bytes.next() {
        content.push(match byte {
            b'"' => return None,
            b'\\' => bytes.next()?,
            other => other,
        });
    }
    Some(content)
}
