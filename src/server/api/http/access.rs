//! `/api/v1/access`: who the server takes a client for, and the API keys that are records of the ledger.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use base::access::{KeyRecord, key::KeyId};
use engine::node::KeySpec;
use hyper::{
    StatusCode,
    header::{CACHE_CONTROL, HeaderValue},
    http::request::Parts,
};
use serde_json::{Value, json as json_value};
use types::{Seq, error::Result};

use super::administer::read;
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::access::{Created, create_key, grants_of, parse_id, revoke_key, rotate_key},
    request::{admin_body::Object, query::no_query},
    response::json,
};

/// `GET /api/v1/access/me`
///
/// # Errors
/// The problem to answer with.
pub async fn me(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    no_query(&parts)?;
    json::ok(
        &json_value!({ "authentication": app.guard.asks(), "name": scope.name(), "grants": grants_of(&scope) }),
    )
}

/// `GET /api/v1/access/keys`
///
/// # Errors
/// The problem to answer with.
pub async fn list(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    let keys = app.guard.key_store()?.current().await?.list();
    let keys: Vec<_> = keys.iter().map(|key| describe(key.id, key.seq, &key.record)).collect();
    json::ok(&json_value!({ "keys": keys }))
}

/// `POST /api/v1/access/keys`
///
/// # Errors
/// The problem to answer with.
pub async fn create(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts, body: Body) -> Reply {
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

/// `POST /api/v1/access/keys/{id}/rotate`
///
/// # Errors
/// The problem to answer with.
pub async fn rotate(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts, body: Body) -> Reply {
    no_query(&parts)?;
    let parse = |body: &[u8]| match body.trim_ascii().is_empty() {
        true => Ok(None),
        false => Object::read(body, &["overlap_secs"])?.seconds("overlap_secs", 0),
    };
    let overlap_secs = read(&app, &parts, body, parse).await?;
    created(rotate_key(&app, &scope, id_in_path(&parts)?, overlap_secs).await?)
}

/// `DELETE /api/v1/access/keys/{id}`. It may be repeated, to see whether all members have the revocation by now.
///
/// # Errors
/// The problem to answer with.
pub async fn revoke(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    no_query(&parts)?;
    let id = id_in_path(&parts)?;
    let admin_warning = app.guard.is_last_admin(id).await?.then(|| match app.guard.policy().needs_first_admin() {
        true => "this was the last admin key: the leader writes a new one to admin.key in its data directory",
        false => "this was the last admin key: to get another, add one to security.auth.api_keys and restart the node",
    });
    let (seq, unconfirmed) = revoke_key(&app, &scope, id).await?;
    let warning = (!unconfirmed.is_empty()).then(|| {
        format!(
            "members {unconfirmed:?} have not confirmed the revocation: a disconnected member still accepts the key \
             until it catches up"
        )
    });
    json::ok(&json_value!({
        "id": id.to_string(), "seq": seq.0, "unconfirmed": unconfirmed, "warning": warning, "admin_warning": admin_warning,
    }))
}

fn id_in_path(parts: &Parts) -> Result<KeyId> {
    parse_id(parts.uri.path().trim_start_matches("/api/v1/access/keys/").trim_end_matches("/rotate"))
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
