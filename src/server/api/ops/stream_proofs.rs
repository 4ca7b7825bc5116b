//! Writes a stream's digest for a caller, and proves a range of the stream.

use std::sync::Arc;

use bytes::Bytes;

use super::search;
use crate::{
    access::{Purpose, ReadKind, Scope},
    api::app::App,
    error::{Code, Error, Result},
    memory::{Share, attach},
    node::ask_for_digest,
    proof::stream::Digest,
    read::{
        Consistency,
        digests::{Digests, ProofRequest, prove_stream},
    },
    stream_name::StreamName,
    types::{Seq, TimestampMs},
};

/// The parameters of a proof.
pub struct Asked {
    pub since: Option<TimestampMs>,
    pub until: Option<TimestampMs>,
    pub from: Option<Seq>,
    pub to: Option<Seq>,
    pub every_secs: u64,
    pub under: Option<Seq>,
}

async fn open(
    app: &Arc<App>,
    scope: Scope,
    stream: &StreamName,
    consistency: Consistency,
) -> Result<crate::read::search::Searcher> {
    scope.note_stream(ReadKind::Scan, Purpose::Evidence, stream.as_str());
    search::open(app, scope, consistency, Purpose::Evidence).await
}

/// Writes a digest of the stream as of now; gives it with its position.
pub async fn ask(app: &Arc<App>, scope: Scope, stream: &StreamName) -> Result<(Seq, Digest)> {
    scope.allow_evidence(stream.prefix())?;
    let live = app.backend.live()?;
    live.asked_digests.admit(&scope)?;
    ask_for_digest(&live.ingest, open(app, scope, stream, Consistency::Linearizable).await?, stream).await
}

/// The proof of a range, as JSON that keeps its memory reserved.
pub async fn prove(
    app: &Arc<App>,
    scope: Scope,
    stream: StreamName,
    asked: Asked,
    consistency: Consistency,
) -> Result<Bytes> {
    scope.allow_evidence(stream.prefix())?;
    let searcher = open(app, scope, &stream, consistency).await?;
    let ns = |ms: TimestampMs| i64::try_from(ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX);
    let by_time = searcher.positions(asked.since.map_or(0, ns)..asked.until.map_or(i64::MAX, ns)).await?;
    let start = by_time.start.max(asked.from.unwrap_or_default());
    let request = ProofRequest {
        stream,
        positions: start..by_time.end.min(asked.to.unwrap_or(searcher.end())).max(start),
        since_ms: asked.since,
        every_ms: asked.every_secs.saturating_mul(1_000),
        under: asked.under,
        bytes_max: app.memory().size(Share::Exports) / 2,
    };
    // The size of a proof is known only once it is made, so few are made at a time.
    let turn = app.memory().long_page_turns.acquire().await.ok();
    let caller = searcher.caller().clone();
    let proof = prove_stream(&Digests::new(searcher), app.backend.proofs()?, request).await?;
    let json = caller.run(move || serde_json::to_vec(&proof)).await?;
    let json =
        json.map_err(|error| Error::new(Code::Internal, format!("building the answer failed: {error}")))?;
    let reservation = app.memory().reserve(Share::Exports, json.capacity()).await?;
    drop(turn);
    Ok(attach(json.into(), reservation))
}
