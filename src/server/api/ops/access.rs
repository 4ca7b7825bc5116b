//! Creates, rotates and revokes the API keys in the ledger.

use base::{
    access::{KeyRecord, Scope, key::KeyId},
    audit::{AuditEvent, Event},
};
use engine::node::{KeySpec, KeyStore, NewKey};
use types::{
    NodeId, Seq,
    error::{Code, Error, Result},
};

use crate::api::app::App;

/// How long a rotated key goes on working, unless the call says otherwise.
const OVERLAP_SECS_DEFAULT: u64 = 3_600;

pub(crate) fn grants_of(scope: &Scope) -> String {
    match scope {
        Scope::Of(identity) => identity.grants.to_string(),
        // Without authentication every client may do everything.
        _ => "admin".to_owned(),
    }
}

/// A new key, and the position of its record.
pub(crate) struct Created {
    pub key: NewKey,
    pub seq: Seq,
}

pub(crate) async fn create_key(app: &App, scope: &Scope, spec: KeySpec) -> Result<Created> {
    let store = app.guard.key_store()?;
    let key = store.draw(spec, None)?;
    let event =
        change(scope, "create", key.id).saying(format!("{} with {}", key.record.name, key.record.grants));
    let seq = app.guard.audited(event, store.create(&key)).await?;
    Ok(Created { key, seq })
}

pub(crate) async fn rotate_key(
    app: &App,
    scope: &Scope,
    id: KeyId,
    overlap_secs: Option<u64>,
) -> Result<Created> {
    let overlap_secs = overlap_secs.unwrap_or(OVERLAP_SECS_DEFAULT);
    let store = app.guard.key_store()?;
    let old = store.current().await?.get(id).ok_or_else(|| KeyStore::not_found(id))?;
    let KeyRecord { name, grants, lifetime_secs, .. } = old.record.clone();
    let by = scope.name().unwrap_or_default().into();
    let key = store.draw(KeySpec { name, grants, lifetime_secs, by }, None)?;
    let event =
        change(scope, "rotate", id).saying(format!("to {}, with {overlap_secs} s of overlap", key.id));
    let seq = app.guard.audited(event, store.rotate(&old, &key, overlap_secs)).await?;
    Ok(Created { key, seq })
}

pub(crate) fn parse_id(id: &str) -> Result<KeyId> {
    KeyId::parse(id.as_bytes()).ok_or_else(|| {
        Error::new(Code::Malformed, "invalid API key ID: expected the 8 letters and digits after scribe_")
    })
}

pub(crate) fn change(scope: &Scope, action: &str, id: KeyId) -> Event {
    Event::new(AuditEvent::KeyChange, action).by(scope.name()).on(id)
}

/// Revokes an API key; returns the position of that record, and the members that have not confirmed it.
pub async fn revoke_key(app: &App, scope: &Scope, id: KeyId) -> Result<(Seq, Vec<NodeId>)> {
    let store = app.guard.key_store()?;
    let seq = app.guard.audited(change(scope, "revoke", id), store.revoke(id)).await?;
    Ok((seq, store.unconfirmed_members(seq).await))
}
