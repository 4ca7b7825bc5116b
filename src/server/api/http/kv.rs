//! `/api/v1/kv/{key}` and `/api/v1/records/{seq}`: single records as JSON.
//!
//! The key is one path segment here, so that any key, `/` (as %2F) and reserved names included, has an
//! address. A plain `value` is base64 under `/api/v1/kv`, and text elsewhere: who writes one is told how many bytes were
//! stored, and `value_text` is text everywhere.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use base::{access::Act, runtime::without_blocking_others, sender::SenderRuns};
use engine::read::Record;
use hyper::{Request, Response, StatusCode, http::request::Parts};
use input::decode::fields::Fields;
use proof::leaf::{leaf, leaf_hash};
use store::state::batch::Draft;
use types::{Op, error::Code};

use super::{
    json_body::{Reserve, parse_json, read_json},
    proofs::seq_in_path,
    written,
};
use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::{
            keys::{find, sent_record_at},
            write,
        },
        request::{
            body::RequestBody,
            headers::WriteOptions,
            query::{Query, key_in_path},
        },
        response::{
            document::{self, Document, Next, is_utf8},
            json,
            problem::Problem,
        },
    },
    metrics::Operation,
};

/// The put that a body asks for, and the bytes of its value. Base64 is decoded into the draft, so that the value is held
/// once.
fn parse_put(bytes: &[u8], key: &[u8], room: Reserve<'_>) -> Result<(Draft, usize), Problem> {
    let malformed = |message: String| Problem::new(Code::Malformed, message);
    let mut body = parse_json::<Fields<'_>>(bytes)?.without_op()?;
    let key_b64 = body.key_b64.take().map(|text| {
        json::from_base64(text.0.as_bytes()).ok_or_else(|| malformed("\"key_b64\" is not base64".to_owned()))
    });
    let named = body.key.take().map(|key| key.0.into_owned().into_bytes());
    for named in [named, key_b64.transpose()?].into_iter().flatten() {
        if named != key {
            return Err(malformed("the key in the body does not match the key in the path".to_owned()));
        }
    }
    let given = [("value", body.value), ("value_text", body.value_text), ("value_b64", body.value_b64)];
    let mut given = given.into_iter().filter_map(|(name, text)| Some((name, text?.0)));
    let (name, text) = given.next().ok_or_else(|| {
        malformed("the value is missing: set \"value_text\", or \"value\" in base64".to_owned())
    })?;
    if let Some((other, _)) = given.next() {
        return Err(malformed(format!("use \"{name}\" or \"{other}\", not both")));
    }
    let is_text = name == "value_text";
    let bytes_max = if is_text { text.len() } else { text.len() / 4 * 3 + 3 };
    room(key.len() + bytes_max)?;
    let mut draft = Draft::with_capacity(1, key.len() + bytes_max);
    if is_text {
        draft.put(key, text.as_bytes())?;
        return Ok((draft, text.len()));
    }
    draft.put(key, b"")?;
    let mut value_bytes = 0;
    let decoded = json::decode_base64(text.as_bytes(), |part| {
        value_bytes += part.len();
        draft.extend_value(part)
    })?;
    decoded
        .then_some((draft, value_bytes))
        .ok_or_else(|| malformed(format!("\"{name}\" is not base64: for plain text, use \"value_text\"")))
}

/// The key of `/api/v1/kv/{key}` or, with a suffix, of a path below it, as it is spelt there.
pub(crate) fn key_part<'a>(path: &'a str, suffix: &str) -> &'a str {
    let part = path.strip_prefix("/api/v1/kv/").unwrap_or_default();
    part.strip_suffix(suffix).unwrap_or(part)
}

/// `PUT /api/v1/kv/{key}`
///
/// # Errors
/// The problem to answer with.
pub async fn put(State(app): State<Arc<App>>, Scoped(scope): Scoped, request: Request<Body>) -> Reply {
    let (parts, body) = request.into_parts();
    let put = async {
        let key = key_in_path(key_part(parts.uri.path(), ""));
        if let Err(error) = key.as_ref().map_or(Ok(()), |key| scope.allow(Act::Create, key)) {
            let body = RequestBody::new(body, &parts.headers, app.limits.read_timeout());
            return Err(body.refuse(error.into()).await);
        }
        let options = WriteOptions::from_headers(&parts.headers);
        let query = Query::parse(parts.uri.query(), &[]);
        let parse = |bytes: &[u8], room: Reserve<'_>| {
            query?;
            let key = key?;
            let (draft, value_bytes) = parse_put(bytes, &key, room)?;
            Ok((key, draft, value_bytes, options?))
        };
        let (permit, (key, draft, value_bytes, options)) =
            read_json(&app, &scope, &parts.headers, body, parse).await?;
        let done = write::submit(&app, &scope, permit, draft, options).await?;
        Ok(written::answer_with_size(StatusCode::OK, &key, Some(value_bytes), &done))
    };
    app.timed(Operation::Put, put).await
}

/// `DELETE /api/v1/kv/{key}`
///
/// # Errors
/// The problem to answer with.
pub async fn delete(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let delete = async {
        let key = key_in_path(key_part(parts.uri.path(), ""))?;
        Query::parse(parts.uri.query(), &[])?;
        written::delete(&app, &scope, &key, WriteOptions::from_headers(&parts.headers)?).await
    };
    app.timed(Operation::Delete, delete).await
}

/// `GET /api/v1/kv/{key}`
///
/// # Errors
/// The problem to answer with.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let get = async {
        let key = key_in_path(key_part(parts.uri.path(), ""))?;
        let query = Query::parse(parts.uri.query(), &["consistency", "at"])?;
        let record = find(&app, &scope, &key, query.consistency()?, query.at()?).await?;
        let (seq, bytes_guess) = (record.seq, record.value.len() / 3 * 4 + key.len() + 96);
        let mut response = document::reply(item(record), bytes_guess);
        written::with_seq(&mut response, seq);
        Ok(response)
    };
    app.timed(Operation::Get, get).await
}

/// `{"key","value","seq","timestamp_ms"}`
fn item(record: Record) -> impl Document {
    let mut begun = false;
    move |out: &mut Vec<u8>| {
        if !std::mem::replace(&mut begun, true) {
            write_item_start(out, &record);
            out.extend_from_slice(b",\"value\":");
            return Next::Base64(record.value.clone());
        }
        write_item_end(out, &record);
        Next::End
    }
}

/// An item up to its key.
pub(crate) fn write_item_start(out: &mut Vec<u8>, record: &Record) {
    out.push(b'{');
    json::write_key(out, &record.key);
}

/// What follows its value, or its key when there is none.
pub(crate) fn write_item_end(out: &mut Vec<u8>, record: &Record) {
    out.extend_from_slice(b",\"seq\":");
    json::write_number(out, record.seq.0);
    out.extend_from_slice(b",\"timestamp_ms\":");
    json::write_number(out, record.timestamp_ms);
    out.push(b'}');
}

/// `GET /api/v1/records/{seq}`
///
/// # Errors
/// The problem to answer with.
pub async fn record(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        let seq = seq_in_path(&parts, "/api/v1/records/")?;
        let query = Query::parse(parts.uri.query(), &["consistency"])?;
        let (record, senders) = sent_record_at(&app, &scope, seq, query.consistency()?).await?;
        Ok(record_reply(record, senders))
    };
    app.timed(Operation::Record, read).await
}

fn record_reply(record: Record, senders: SenderRuns) -> Response<Body> {
    // Two hashes and a look at every byte: long for a large value.
    let (leaf_hex, hash_hex, is_text) = without_blocking_others(record.value.len(), || {
        let bytes = leaf(record.op, record.seq, record.timestamp_ms, &record.key, &record.value);
        (json::to_hex(&bytes), leaf_hash(&bytes).to_string(), is_utf8(&record.value))
    });
    let bytes_guess = record.value.len() + record.key.len() + 512;
    let mut begun = false;
    let document = move |out: &mut Vec<u8>| {
        if !std::mem::replace(&mut begun, true) {
            out.push(b'{');
            json::write_key(out, &record.key);
            if record.op == Op::Put {
                return document::value(out, record.value.clone(), is_text);
            }
            out.extend_from_slice(b",\"value\":null");
        }
        out.extend_from_slice(b",\"op\":\"");
        out.extend_from_slice(record.op.name().as_bytes());
        out.extend_from_slice(b"\",\"seq\":");
        json::write_number(out, record.seq.0);
        out.extend_from_slice(b",\"timestamp_ms\":");
        json::write_number(out, record.timestamp_ms);
        for (name, hex) in [("leaf", &leaf_hex), ("leaf_hash", &hash_hex)] {
            out.extend_from_slice(format!(",\"{name}\":\"{hex}\"").as_bytes());
        }
        senders.of(record.seq).write_field(out);
        out.push(b'}');
        Next::End
    };
    document::reply(document, bytes_guess)
}

#[cfg(test)]
mod tests {
    use input::decode::testing::seen;

    use super::*;

    #[test]
    fn put_bodies() {
        let parse = |text: &str| parse_put(text.as_bytes(), b"k", &mut |_| Ok(()));
        for hi in [
            r#"{"value":"aGk="}"#,
            r#"{"key":"k","key_b64":"aw==","value_b64":"aGk"}"#,
            r#"{"value_text":"hi"}"#,
            r#"{"value_text":"\u0068i","value":null}"#,
        ] {
            let (draft, value_bytes) = parse(hi).unwrap();
            assert_eq!(seen(draft), [(Op::Put, b"k".to_vec(), b"hi".to_vec())]);
            assert_eq!(value_bytes, 2);
        }
        for (bad, says) in [
            (r#"{"value":"a*"}"#, "\"value\" is not base64"),
            (r#"{"value_b64":"a*"}"#, "\"value_b64\" is not base64"),
            (r#"{"key":"other","value":""}"#, "key in the path"),
            (r#"{"key_b64":"***","value":""}"#, "\"key_b64\" is not base64"),
            (r#"{"value":"","value_b64":""}"#, "not both"),
            (r#"{"value":"","value_text":""}"#, "not both"),
            (r#"{"value":"hello world"}"#, "value_text"),
            (r#"{"key":"k"}"#, "missing"),
            (r#"{"value":"","ttl":1}"#, "ttl"),
            (r#"{"op":"delete","value":""}"#, "op"),
            (r#"{"value":""#, "EOF"),
            ("", "not an object"),
            (r#"["k",null,"aGk=",null]"#, "not an object"),
        ] {
            let problem = parse(bad).unwrap_err();
            assert!(problem.detail().contains(says), "{bad}: {}", problem.detail());
            assert_eq!(problem.status(), StatusCode::BAD_REQUEST);
        }
    }

    #[test]
    fn keys_are_one_segment() {
        assert_eq!(key_part("/api/v1/kv/a%2Fb", ""), "a%2Fb");
        assert_eq!(key_part("/api/v1/kv/history/history", "/history"), "history");
    }
}
