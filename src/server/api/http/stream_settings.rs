//! `/api/v1/streams`: the time field, the line field and the columns of streams.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use base::access::Act;
use hyper::http::request::Parts;
use search::query::{SettingsTable, StreamSettings};
use serde_json::{Value, json};
use types::error::Result;

use super::administer::read;
use crate::api::{
    app::{App, Reply},
    extensions::Scoped,
    ops::stream_settings::{change, not_found, readable},
    request::{
        admin_body::Object,
        query::{Query, form_decode, no_query},
    },
    response::json::ok,
};

/// `GET /api/v1/streams`
pub async fn list(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let table =
        readable(&app, &scope, Query::parse(parts.uri.query(), &["consistency"])?.consistency()?).await?;
    ok(
        &json!({ "settings": Vec::from_iter(table.0.iter().map(|(pattern, settings)| describe(pattern, settings))) }),
    )
}

/// `GET /api/v1/streams/{pattern}`. A name gets the settings that count for that stream.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let pattern = pattern_in_path(&parts)?;
    if !scope.reads_some_of(&pattern) {
        scope.allow(Act::Read, format!("{pattern}/").as_bytes())?;
    }
    let table =
        readable(&app, &scope, Query::parse(parts.uri.query(), &["consistency"])?.consistency()?).await?;
    let found = if pattern.ends_with('*') { table.0.get_key_value(&pattern) } else { table.of(&pattern) };
    let (pattern, settings) = found.ok_or_else(|| not_found(&pattern))?;
    ok(&describe(pattern, settings))
}

/// `PUT /api/v1/streams/{pattern}`
pub async fn put(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts, body: Body) -> Reply {
    let fields = read(&app, &parts, body, |body| {
        Object::read(body, &["time_field", "time_zone", "date_order", "infer_year", "line_field", "columns"])
    })
    .await?;
    no_query(&parts)?;
    let (pattern, mut settings) = (pattern_in_path(&parts)?, StreamSettings::default());
    settings.time_field = fields.optional_text("time_field")?.map(Into::into);
    settings.time_zone = fields.optional_text("time_zone")?.map(Into::into);
    settings.date_order = fields.optional_text("date_order")?.map(str::parse).transpose()?;
    settings.infer_year = fields.flag("infer_year")?;
    settings.line_field = fields.optional_text("line_field")?.map(Into::into);
    settings.columns = fields.texts("columns")?;
    SettingsTable::default().with(&pattern, settings.clone())?;
    let mut answer = describe(&pattern, &settings);
    answer["seq"] = change(&app, &scope, &pattern, Some(settings)).await?.0.into();
    ok(&answer)
}

/// `DELETE /api/v1/streams/{pattern}`
pub async fn delete(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    no_query(&parts)?;
    let pattern = pattern_in_path(&parts)?;
    let seq = change(&app, &scope, &pattern, None).await?;
    ok(&json!({ "pattern": pattern, "seq": seq.0 }))
}

fn pattern_in_path(parts: &Parts) -> Result<String> {
    let pattern = form_decode(parts.uri.path().rsplit('/').next().unwrap_or_default())?;
    let pattern = String::from_utf8_lossy(&pattern).into_owned();
    SettingsTable::check_pattern(&pattern).map(|()| pattern)
}

fn describe(pattern: &str, settings: &StreamSettings) -> Value {
    let mut document = json!(settings);
    document["pattern"] = pattern.into();
    document["line_field"] = json!(settings.line_field);
    document
}
