//! `scribe.v1.Access`: API keys and the audit trail.

use base::{
    access::{KeyRecord, key::KeyId},
    wire::grpc::scribe as pb,
};
use engine::node::KeySpec;
use types::Seq;

use super::{Call, Result, kv, malformed};
use crate::api::{
    ops::{
        access::{self, Created, parse_id},
        audit::{Events, Wanted, read_events},
    },
    request::admin_body::SECONDS_MAX,
};

fn seconds(field: &str, secs: Option<u64>, min: u64) -> Result<Option<u64>> {
    if secs.is_some_and(|secs| !(min..=SECONDS_MAX).contains(&secs)) {
        return Err(malformed(format!("{field} must be from {min} to {SECONDS_MAX}")));
    }
    Ok(secs)
}

fn describe(id: KeyId, seq: Seq, record: &KeyRecord) -> pb::ApiKey {
    let KeyRecord { name, grants, expires_ms, by, .. } = record.clone();
    pb::ApiKey { id: id.to_string(), name, grants, expires_ms, by, seq: seq.0, key: String::new() }
}

fn with_secret(Created { key, seq }: Created) -> pb::ApiKey {
    pb::ApiKey { key: key.secret.as_str().into(), ..describe(key.id, seq, &key.record) }
}

pub(crate) async fn me(call: &Call, _: pb::MeRequest) -> Result<pb::MeResponse> {
    Ok(pb::MeResponse {
        authentication: call.app.guard.asks(),
        name: call.scope.name().map(Into::into),
        grants: access::grants_of(&call.scope),
    })
}

pub(crate) async fn list_keys(call: &Call, _: pb::ListKeysRequest) -> Result<pb::ListKeysResponse> {
    let keys = call.app.guard.key_store()?.current().await?.list();
    Ok(pb::ListKeysResponse { keys: keys.iter().map(|key| describe(key.id, key.seq, &key.record)).collect() })
}

pub(crate) async fn create_key(call: &Call, request: pb::CreateKeyRequest) -> Result<pb::ApiKey> {
    let spec = KeySpec {
        name: request.name,
        grants: request.grants,
        lifetime_secs: seconds("expires_in_secs", request.expires_in_secs, 1)?,
        by: call.scope.name().unwrap_or_default().into(),
    };
    Ok(with_secret(access::create_key(&call.app, &call.scope, spec).await?))
}

pub(crate) async fn rotate_key(call: &Call, request: pb::RotateKeyRequest) -> Result<pb::ApiKey> {
    let overlap_secs = seconds("overlap_secs", request.overlap_secs, 0)?;
    Ok(with_secret(access::rotate_key(&call.app, &call.scope, parse_id(&request.id)?, overlap_secs).await?))
}

pub(crate) async fn revoke_key(call: &Call, request: pb::RevokeKeyRequest) -> Result<pb::RevokeKeyResponse> {
    let (seq, unconfirmed) = access::revoke_key(&call.app, &call.scope, parse_id(&request.id)?).await?;
    Ok(pb::RevokeKeyResponse { seq: seq.0, unconfirmed })
}

pub(crate) async fn audit(call: &Call, request: pb::AuditRequest) -> Result<pb::AuditResponse> {
    let wanted = Wanted {
        since_ms: request.since_ms,
        who: request.who.as_deref().map(str::as_bytes),
        kind: request.event.as_deref().map(str::as_bytes),
        cursor: Some(request.cursor.as_bytes()),
        consistency: kv::consistency(request.consistency)?,
    };
    let Events { events, next_cursor, more, recording, .. } =
        read_events(&call.app, call.scope.clone(), wanted).await?;
    Ok(pb::AuditResponse {
        events: events.iter().map(ToString::to_string).collect(),
        next_cursor,
        more,
        recording,
    })
}
