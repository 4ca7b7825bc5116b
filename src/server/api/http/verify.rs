//! `/verify/{key}`: the key's newest record under a checkpoint, and all that the caller needs to check it.

use std::sync::Arc;

use axum::extract::State;
use base::access::Act;
use engine::read::Record;
use hyper::{StatusCode, http::request::Parts};
use serde_json::{Value, json as json_value};

use super::proofs::hexes;
use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::{
            keys::newest,
            proofs::{CONTRADICTION, Proven, not_covered, prove},
        },
        request::query::{Query, key_in_path},
        response::json,
    },
    metrics::Operation,
};

/// `GET /verify/{key}`
///
/// # Errors
/// 404 for a key that was never written, and the barrier's refusals.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        let key = key_in_path(parts.uri.path().strip_prefix("/verify/").unwrap_or_default())?.into_owned();
        scope.allow(Act::Read, &key)?;
        let query = Query::parse(parts.uri.query(), &["consistency"])?;
        let record = newest(&app, &scope, &key, query.consistency()?).await?;
        let Some(Proven { of_tree, checkpoint, fits }) = prove(&app, scope.holder(), record.clone()).await?
        else {
            return Ok(reply(&record, &[("error", not_covered(&record).into())]));
        };
        let why = (!fits).then_some(CONTRADICTION);
        Ok(reply(
            &record,
            &[
                ("verified", fits.into()),
                (
                    "proof",
                    json_value!({
                        "root_hash": of_tree.root.to_string(),
                        "siblings": hexes(&of_tree.siblings),
                    }),
                ),
                ("tree_size", of_tree.tree_size.0.into()),
                ("leaf", json::to_hex(&of_tree.leaf.encode()).into()),
                ("checkpoint", checkpoint.note.as_str().into()),
                ("error", why.into()),
            ],
        ))
    };
    app.timed(Operation::Proof, read).await
}

/// The answer, with what is known beyond the record.
fn reply(record: &Record, known: &[(&str, Value)]) -> hyper::Response<axum::body::Body> {
    let mut fields = json_value!({
        "op": record.op.name(),
        "verified": false,
        "proof": null,
        "leaf_index": record.seq.0,
        "tree_size": null,
        "leaf": null,
        "checkpoint": null,
        "error": null,
    });
    for (name, value) in known {
        fields[*name] = value.clone();
    }
    let mut body = b"{".to_vec();
    json::write_key(&mut body, &record.key);
    body.push(b',');
    // The key may not be text, and is written by hand before the rest.
    body.extend_from_slice(&fields.to_string().as_bytes()[1..]);
    json::reply(StatusCode::OK, body)
}
