//! `/tile/…`: the tree in pieces that never change (C2SP tlog-tiles), for whoever mirrors or monitors it.

use std::sync::Arc;

use axum::{body::Body, extract::State};
use base::memory::{Share, attach};
use hyper::{
    Response,
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue},
    http::request::Parts,
};
use proof::tile::TilePath;
use types::error::Code;

use crate::{
    api::{
        app::{App, Reply},
        extensions::Scoped,
        ops::blocking::blocking,
        request::query::no_query,
        response::problem::Problem,
    },
    metrics::Operation,
};

/// Room for 256 hashes or leaves.
const TILE_BYTES_MAX: usize = 32 << 10;

/// For a full tile: it will be the same for ever.
const FOR_EVER: &str = "public, max-age=31536000, immutable";

/// For a partial one: it stays right, and is soon of no use.
const FOR_A_MINUTE: &str = "public, max-age=60";

/// `GET /tile/<L>/<N>[.p/<W>]`, `GET /tile/entries/<N>[.p/<W>]`
///
/// # Errors
/// 404 for a path that names no tile, or one that the tree does not have yet.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let read = async {
        no_query(&parts)?;
        let proofs = app.backend.proofs()?.clone();
        let path = parts.uri.path().strip_prefix("/tile/").unwrap_or_default();
        let path: TilePath =
            path.parse().map_err(|error| Problem::new(Code::NotFound, format!("{error}")))?;
        let (TilePath::Hashes(tile) | TilePath::Entries(tile)) = path;
        let reservation = app.memory().reserve(scope.holder(), Share::Exports, TILE_BYTES_MAX).await?;
        let bytes = blocking(&app, scope.holder(), move |meter| match path {
            TilePath::Hashes(tile) => proofs.tile(tile),
            TilePath::Entries(tile) => proofs.entries(tile, meter),
        });
        let mut response = Response::new(Body::from(attach(bytes.await?.into(), reservation)));
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        let keep = if tile.is_full() { FOR_EVER } else { FOR_A_MINUTE };
        headers.insert(CACHE_CONTROL, HeaderValue::from_static(keep));
        Ok(response)
    };
    app.timed(Operation::Proof, read).await
}
