//! `/api/v1/access`: who the server takes a client for, and the API keys that are records of the ledger.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use hyper::{
    StatusCode,
    header::{CACHE_CONTROL, HeaderValue},
    http::request::Parts,
};
use serde_json::{Value, json as json_value};

use super::{App, Reply, admin_body::Object, administer::read, backend::Backend, json, query::no_query};
use crate::{
    access::{KeyRecord, Scope, key::KeyId},
    audit::{AuditEvent, Event},
    error::{Code, Error, Result},
    node::{KeySpec, KeyStore, NewKey},
    types::Seq,
};

/// How long a rotated key goes on working, unless the call says otherwise.
const OVERLAP_SECS_DEFAULT: u64 = 3_600;

/// `GET /api/v1/access/me`
///
/// # Errors
/// The problem to answer with.
pub async fn me<B: Backend>(State(app): State<Arc<App<B>>>, scope: Scope, parts: Parts) -> Reply {
    no_query(&parts)?;
    json::ok(
        &json_value!({ "authentication": app.guard.asks(), "name": scope.name(), "grants": grants_of(&scope) }),
    )
}

pub(super) fn grants_of(scope: &Scope) -> String {
    match scope {
        Scope::Of(identity) => identity.grants.to_string(),
        // Without authentication every client may do everything.
        _ => "admin".to_owned(),
    }
}

/// `GET /api/v1/access/keys`
///
/// # Errors
/// The problem to answer with.
pub async fn list<B: Backend>(State(app): State<Arc<App<B>>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    let keys = app.guard.key_store()?.current().await?.list();
    let keys: Vec<_> = keys.iter().map(|key| describe(key.id, key.seq, &key.record)).collect();
    json::ok(&json_value!({ "keys": keys }))
}

/// `POST /api/v1/access/keys`
///
/// # Errors
/// The problem to answer with.
pub async fn create<B: Backend>(
    State(app): State<Arc<App<B>>>,
    scope: Scope,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    let fields =
        read(&app, &parts, body, |body| Object::read(body, &["name", "grants", "expires_in_secs"])).await?;
    let spec = KeySpec {
        name: fields.text("name")?.into(),
        grants: fields.text("grants")?.into(),
        lifetime_secs: fields.seconds("expires_in_secs", 1)?,
        by: scope.name().unwrap_or_default().into(),
    };
    created(create_key(&app, &scope, spec).await?)
}

/// A new key, and the position of its record.
pub(super) struct Created {
    pub key: NewKey,
    pub seq: Seq,
}

pub(super) async fn create_key<B: Backend>(app: &App<B>, scope: &Scope, spec: KeySpec) -> Result<Created> {
    let store = app.guard.key_store()?;
    let key = store.draw(spec, None)?;
    let event =
        change(scope, "create", key.id).saying(format!("{} with {}", key.record.name, key.record.grants));
    let seq = app.guard.audited(event, store.create(&key)).await?;
    Ok(Created { key, seq })
}

/// `POST /api/v1/access/keys/{id}/rotate`
///
/// # Errors
/// The problem to answer with.
pub async fn rotate<B: Backend>(
    State(app): State<Arc<App<B>>>,
    scope: Scope,
    parts: Parts,
    body: Body,
) -> Reply {
    no_query(&parts)?;
    let parse = |body: &[u8]| match body.trim_ascii().is_empty() {
        true => Ok(None),
        false => Object::read(body, &["overlap_secs"])?.seconds("overlap_secs", 0),
    };
    let overlap_secs = read(&app, &parts, body, parse).await?;
    created(rotate_key(&app, &scope, id_in_path(&parts)?, overlap_secs).await?)
}

pub(super) async fn rotate_key<B: Backend>(
    app: &App<B>,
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

/// `DELETE /api/v1/access/keys/{id}`. It may be repeated, to see whether all members have the revocation by now.
///
/// # Errors
/// The problem to answer with.
pub async fn revoke<B: Backend>(State(app): State<Arc<App<B>>>, scope: Scope, parts: Parts) -> Reply {
    no_query(&parts)?;
    let (id, store) = (id_in_path(&parts)?, app.guard.key_store()?);
    let seq = app.guard.audited(change(&scope, "revoke", id), store.revoke(id)).await?;
    let unconfirmed = store.unconfirmed_members(seq).await;
    let warning = (!unconfirmed.is_empty()).then(|| {
        format!(
            "members {unconfirmed:?} have not confirmed the revocation: one that is running and cut off accepts the key \
             until it has caught up"
        )
    });
    json::ok(
        &json_value!({ "id": id.to_string(), "seq": seq.0, "unconfirmed": unconfirmed, "warning": warning }),
    )
}

fn id_in_path(parts: &Parts) -> Result<KeyId> {
    parse_id(parts.uri.path().trim_start_matches("/api/v1/access/keys/").trim_end_matches("/rotate"))
}

pub(super) fn parse_id(id: &str) -> Result<KeyId> {
    KeyId::parse(id.as_bytes()).ok_or_else(|| {
        Error::new(Code::Malformed, "the id of a key is the 8 letters and digits behind scribe_")
    })
}

pub(super) fn change(scope: &Scope, action: &str, id: KeyId) -> Event {
    Event::new(AuditEvent::KeyChange, action).by(scope.name()).on(id)
}

fn describe(id: KeyId, seq: Seq, KeyRecord { name, grants, expires_ms, by, .. }: &KeyRecord) -> Value {
    json_value!({ "id": id.to_string(), "name": name, "grants": grants, "expires_ms": expires_ms, "by": by, "seq": seq.0 })
}

/// The one answer that holds the key itself.
fn created(Created { key, seq }: Created) -> Reply {
    let mut answer = describe(key.id, seq, &key.record);
    answer["key"] = key.secret.as_str().into();
    let mut response = json::reply(StatusCode::CREATED, answer.to_string());
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}
