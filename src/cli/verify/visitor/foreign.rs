//! Tells a log's responses from those of a proxy in front of it: a sign-in page, a maintenance page, or the proxy's own 404.
//!
//! Such a response decides nothing. A log that hides behind one gains nothing either: it could as well not respond.

use bytes::Bytes;
use client::{ClientError, error::BAD_ANSWER};
use proof::{
    bundle::decode_entries,
    tile::{TILE_WIDTH, Tile, TilePath},
};
use serde_json::Value as Json;
use verify::Visit;

use crate::print::printable;

/// The start of a path, and fields of which its response has at least one.
const FIELDS: [(&str, &[&str]); 4] = [
    ("/api/v1/keys", &["keys"]),
    ("/api/v1/proofs/consistency", &["hashes", "to_root"]),
    ("/api/v1/proofs/inclusion/", &["siblings", "leaf"]),
    ("/api/v1/records/", &["seq", "op"]),
];

/// Passes the body of a successful response on, unless it is not even the kind of thing that `path` has.
pub(crate) fn check(path: &str, body: Bytes) -> Result<Bytes, ClientError> {
    if is_of_log(path, &body) { Ok(body) } else { Err(not_of_log(path, &body)) }
}

/// As [`check`], for a body that is JSON.
pub(super) fn check_document(path: &str, document: &Json) -> Result<(), ClientError> {
    if has_fields(path, document) { Ok(()) } else { Err(not_of_log(path, document.to_string().as_bytes())) }
}

fn not_of_log(path: &str, body: &[u8]) -> ClientError {
    let start = printable(body.trim_ascii(), 60);
    let why = format!("the response to {path} is not from a log: \"{start}\"");
    ClientError::local(BAD_ANSWER, why)
}

/// Whether a failure lacks a node's problem document. A refusal of credentials or a timeout means the same from anybody.
pub(crate) fn is_foreign(error: &ClientError) -> bool {
    error.slug() == BAD_ANSWER
        || error.slug().starts_with("http-")
            && !error.is_retryable()
            && !matches!(error.status(), Some(401 | 403))
}

/// What a verifier says of a failure that decides nothing.
pub(crate) fn cannot_tell(error: &ClientError) -> String {
    let hint = if is_foreign(error) {
        "; a proxy may have answered instead of the server, with a sign-in or maintenance page"
    } else {
        ""
    };
    format!("cannot tell: {error}{hint}")
}

fn is_of_log(path: &str, body: &[u8]) -> bool {
    if path == "/checkpoint" {
        return Visit::origin_of(body).is_ok();
    }
    if let Some(tile) = path.strip_prefix("/tile/").and_then(|tile| tile.parse().ok()) {
        return body.iter().any(|byte| *byte < b' ' && !byte.is_ascii_whitespace()) || is_tile(tile, body);
    }
    has_fields(path, &serde_json::from_slice(body).unwrap_or_default())
}

fn has_fields(path: &str, document: &Json) -> bool {
    FIELDS.iter().find(|(start, _)| path.starts_with(start)).is_none_or(|(_, fields)| {
        document.is_array() || fields.iter().any(|field| document.get(field).is_some())
    })
}

/// Whether bytes that could be text are a tile all the same. A full one may stand for a partial one.
fn is_tile(path: TilePath, body: &[u8]) -> bool {
    match path {
        TilePath::Hashes(tile) => str::from_utf8(body).is_err() && tile.decode(body).is_ok(),
        TilePath::Entries(tile) => [Ok(tile), Tile::new(0, tile.index(), TILE_WIDTH)]
            .into_iter()
            .flatten()
            .any(|tile| decode_entries(tile, body).is_ok()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_page_is_no_checkpoint_tile_or_proof() {
        let paths = ["/checkpoint", "/tile/0/000.p/1", "/tile/entries/000"]
            .into_iter()
            .chain(FIELDS.map(|(path, _)| path));
        for path in paths {
            for page in [
                &b"<!doctype html>\n\n<p>Sign in"[..],
                b"",
                br#"{"status":"maintenance"}"#,
                b"Gleich zur\xfcck",
                &[b'.'; 32],
            ] {
                assert!(is_foreign(&check(path, Bytes::from_static(page)).unwrap_err()), "{path}");
            }
        }
        assert!(is_foreign(&ClientError::from_answer(404, None, b"<h1>Not Found</h1>")));
        assert!(!is_foreign(&ClientError::from_answer(404, None, br#"{"type":"not-found"}"#)));
    }

    proptest! {
        #[test]
        fn a_hash_is_a_tile(bytes: Vec<u8>) {
            prop_assert!(is_of_log("/tile/0/000.p/1", &proof::Hash::of(&bytes).0));
        }
    }
}
