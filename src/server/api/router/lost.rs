//! Marks the answers that lost records may have changed.
//!
//! A read by position fails where it meets a lost record. A read by name cannot know whether such a record had that name.

use axum::body::Body;
use base::wire::{SCRIBE_LOST_RECORDS, SCRIBE_SEQ};
use hyper::{Response, StatusCode};
use store::sealed::LostRecords;

fn reads_by_name(route: &str, is_get: bool) -> bool {
    match route {
        "/{key}"
        | "/api/v1/kv"
        | "/api/v1/kv/{key}"
        | "/api/v1/kv/{key}/history"
        | "/api/v1/events"
        | "/api/v1/events/"
        | "/get/{*key}"
        | "/verify/{*key}" => is_get,
        "/read"
        | "/api/loki/api/v1/labels"
        | "/api/loki/api/v1/series"
        | "/api/loki/api/v1/label/{name}/values"
        | "/scribe.v1.Kv/Get"
        | "/scribe.v1.Kv/Scan"
        | "/scribe.v1.Kv/History"
        | "/etcdserverpb.KV/Range" => true,
        _ => false,
    }
}

/// Adds the header, unless the answer is a record that is newer than all that is lost.
pub(super) fn mark(lost: LostRecords, route: &str, is_get: bool, response: &mut Response<Body>) {
    if lost.keyed_end.0 == 0 || !reads_by_name(route, is_get) {
        return;
    }
    let is_answer = response.status().as_u16() < 400 || response.status() == StatusCode::NOT_FOUND;
    let seq = response.headers().get(SCRIBE_SEQ).and_then(|seq| seq.to_str().ok()?.parse::<u64>().ok());
    if is_answer && seq.is_none_or(|seq| seq < lost.keyed_end.0) {
        response.headers_mut().insert(SCRIBE_LOST_RECORDS, lost.count.into());
    }
}
