//! `/checkpoint`, `/api/v1/proofs/…`, `/api/v1/keys`: what the ledger vouches for, and how that is checked.
//!
//! All of it is about the newest checkpoint and what is before it. A record that has just been written is a few
//! milliseconds away from its checkpoint, and whoever asks for its proof at once waits for that, up to a second.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use base::{access::Need, wire::SCRIBE_CHECKPOINTS};
use base64::{Engine, prelude::BASE64_STANDARD};
use engine::read::{ConsistencyProof, Inclusion};
use hyper::{
    Response,
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue},
    http::request::Parts,
};
use proof::{Hash, checkpoint::Checkpoint, note::Note};
use serde_json::json as json_value;
use types::{Seq, error::Code};

use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::proofs::{newest_checkpoint, prove_consistency, prove_inclusion},
        request::query::{Query, no_query, parse_digits},
        response::{json, problem::Problem},
    },
    metrics::Operation,
};

/// `GET /checkpoint`: the signed note, as C2SP tlog-checkpoint has it.
///
/// # Errors
/// 503 before the first one is signed.
pub async fn checkpoint(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    let read = async {
        no_query(&parts)?;
        let newest = newest_checkpoint(&app).await?;
        let mut response = Response::new(Body::from(newest.note.clone()));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("max-age=1"));
        Ok(response)
    };
    app.timed(Operation::Proof, read).await
}

/// `GET /api/v1/checkpoints/cosigned`: `{"checkpoints":[NOTE,…],"witnesses":[NAME,…]}`, the newest checkpoints that
/// witnesses have cosigned. Each has a witness that no newer one has.
///
/// # Errors
/// The problem to answer with.
pub async fn cosigned(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    let cosigned = app.backend.proofs()?.cosigned().all();
    let notes: Vec<&str> = cosigned.iter().map(|each| each.signed.note.as_str()).collect();
    let witnesses: Vec<_> = app.node.status().witnesses.into_iter().map(|witness| witness.name).collect();
    json::ok(&json_value!({ "checkpoints": notes, "witnesses": witnesses }))
}

/// `GET /api/v1/keys`: `{"origin","keys":[VKEY,…],"retired":[VKEY,…]}`
///
/// # Errors
/// The problem to answer with.
pub async fn keys(State(app): State<Arc<App>>, parts: Parts) -> Reply {
    no_query(&parts)?;
    let proofs = app.backend.proofs()?;
    let keys = proofs.keys();
    let members: Vec<_> = app.node.members().iter().map(|member| member.node_id).collect();
    json::ok(&json_value!({
        "origin": proofs.origin(),
        "keys": keys.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "retired": proofs.retired_keys(&members).iter().map(ToString::to_string).collect::<Vec<_>>(),
    }))
}

/// `GET /api/v1/proofs/inclusion/{seq}`
///
/// # Errors
/// 404 for a record that is not written, 400 for a size that does not cover it or is not reached.
pub async fn inclusion(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        let seq = seq_in_path(&parts, "/api/v1/proofs/inclusion/")?;
        let size = Query::parse(parts.uri.query(), &["size"])?.number("size")?.map(Seq);
        let Inclusion { leaf, tree_size, root, siblings } =
            prove_inclusion(&app, scope.holder(), seq, size).await?;
        json::ok(&json_value!({
            "leaf_index": leaf.seq.0,
            "tree_size": tree_size.0,
            "leaf": json::to_hex(&leaf.encode()),
            "leaf_hash": leaf.hash().to_string(),
            "root_hash": root.to_string(),
            "siblings": hexes(&siblings),
        }))
    };
    app.timed(Operation::Proof, read).await
}

/// `GET /api/v1/proofs/consistency`
///
/// # Errors
/// 400 without `from`, when `from` is beyond `to`, or when `to` is beyond the newest checkpoint.
pub async fn consistency(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        let query = Query::parse(parts.uri.query(), &["from", "to"])?;
        let malformed = |detail: &str| Problem::new(Code::Malformed, detail);
        let from = query.number("from")?.map(Seq);
        let from = from.ok_or_else(|| {
            malformed("query parameter \"from\" is missing: set it to the earlier tree size")
        })?;
        let to = query.number("to")?.map(Seq);
        if scope.admit(Need::Proofs).is_err() {
            check_signed(&app, &parts, [Some(from), to].into_iter().flatten())?;
        }
        let (to, ConsistencyProof { from_root, to_root, hashes }) =
            prove_consistency(&app, scope.holder(), from, to).await?;
        json::ok(&json_value!({
            "from": from.0,
            "to": to.0,
            "from_root": from_root.to_string(),
            "to_root": to_root.to_string(),
            "hashes": hexes(&hashes),
        }))
    };
    app.timed(Operation::Proof, read).await
}

/// Refuses a size without a signed checkpoint: proofs between any two sizes would show every leaf hash. A node keeps only its
/// newest checkpoints, so the caller shows older ones.
fn check_signed(app: &App, parts: &Parts, mut sizes: impl Iterator<Item = Seq>) -> Result<(), Problem> {
    let proofs = app.backend.proofs()?;
    let (keys, shown) =
        (proofs.keys(), parts.headers.get(SCRIBE_CHECKPOINTS).map_or(&[][..], HeaderValue::as_bytes));
    let shown = shown.split(|byte| *byte == b',').take(2).filter_map(|text| {
        let note = Note::parse(&BASE64_STANDARD.decode(text.trim_ascii()).ok()?).ok()?;
        Some(Seq(Checkpoint::open(&note, &keys).ok()?.0.size()))
    });
    let kept = proofs.cosigned().all().into_iter().map(|cosigned| cosigned.signed.size);
    let signed: Vec<_> = shown.chain(kept).chain(proofs.checkpoint().map(|newest| newest.size)).collect();
    let Some(size) = sizes.find(|size| !signed.contains(size)) else { return Ok(()) };
    let detail = format!(
        "no signed checkpoint of size {size} found: send that checkpoint in the Scribe-Checkpoints header. The evidence \
         grant only allows proofs between checkpoints signed since the ledger's last restore"
    );
    Err(Problem::new(Code::Forbidden, detail))
}

/// The seq that is the rest of a path.
///
/// # Errors
/// 400 when it is none.
pub(crate) fn seq_in_path(parts: &Parts, before: &str) -> Result<Seq, Problem> {
    let part = parts.uri.path().strip_prefix(before).unwrap_or_default();
    parse_digits(part.as_bytes()).map(Seq).ok_or_else(|| {
        let detail = format!("invalid record seq {part:?}: expected a whole number");
        Problem::new(Code::Malformed, detail)
    })
}

/// Hashes in hex.
pub(crate) fn hexes(hashes: &[Hash]) -> Vec<String> {
    hashes.iter().map(ToString::to_string).collect()
}
