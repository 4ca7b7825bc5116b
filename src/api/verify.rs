//! `/verify/{key}`: the key's newest record under a checkpoint, and all that the caller needs to check it.

use std::{future::ready, sync::Arc};

use axum::extract::State;
use hyper::{StatusCode, http::request::Parts};
use serde_json::{Value, json as json_value};

use super::{
    App, Reply,
    backend::Backend,
    blocking::blocking,
    json,
    problem::Problem,
    proofs::{PATIENCE, hexes},
    query::{Query, key_in_path},
};
use crate::{
    access::{Act, Scope},
    error::Code,
    metrics::Operation,
    proof::leaf::Leaf,
    read::{Consistency, Inclusion, Record, retry_after_repair},
    tree::Signed,
};

pub(super) const CONTRADICTION: &str = "the record, the tree and the checkpoint contradict each other";

/// `GET /verify/{key}`
///
/// # Errors
/// 404 for a key that was never written, and the barrier's refusals.
pub async fn get<B: Backend>(State(app): State<Arc<App<B>>>, scope: Scope, parts: Parts) -> Reply {
    let read = async {
        let key = key_in_path(parts.uri.path().strip_prefix("/verify/").unwrap_or_default())?.into_owned();
        scope.allow(Act::Read, &key)?;
        let query = Query::parse(parts.uri.query(), &["consistency"])?;
        let record = newest(&app, &scope, &key, query.consistency()?).await?;
        let Some(Proven { of_tree, checkpoint, fits }) = prove(&app, record.clone()).await? else {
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

/// The newest record of a key, also a tombstone.
pub(super) async fn newest<B: Backend>(
    app: &App<B>,
    scope: &Scope,
    key: &[u8],
    consistency: Consistency,
) -> Result<Record, Problem> {
    app.backend.barrier(consistency).await?;
    let newest = retry_after_repair(app.backend.repairs(), || ready(app.backend.newest(scope, key))).await?;
    newest.ok_or_else(|| Problem::new(Code::NotFound, "this key was never written"))
}

/// A record's place under a checkpoint.
pub(super) struct Proven {
    pub of_tree: Inclusion,
    pub checkpoint: Arc<Signed>,
    /// Whether the tree's leaf is that of the record, and its root that of the checkpoint.
    pub fits: bool,
}

/// None while no checkpoint covers the record.
pub(super) async fn prove<B: Backend>(app: &App<B>, record: Record) -> Result<Option<Proven>, Problem> {
    let proofs = app.backend.proofs()?.clone();
    let Some(checkpoint) = proofs.covering(record.seq.plus(1), PATIENCE).await else { return Ok(None) };
    let check = blocking(&app.backend, move || {
        let of_tree = proofs.inclusion(record.seq, checkpoint.size)?;
        let leaf = Leaf::of(record.op, record.seq, record.timestamp_ms, &record.key, &record.value);
        let fits = of_tree.leaf == leaf && of_tree.root == checkpoint.root;
        Ok(Proven { of_tree, checkpoint: Arc::clone(&checkpoint), fits })
    });
    Ok(Some(check.await?))
}

pub(super) fn not_covered(record: &Record) -> String {
    format!("no checkpoint covers record {} yet: ask again", record.seq)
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
