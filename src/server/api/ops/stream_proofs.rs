//! Writes a stream's digest for a caller, and proves a range of the stream.

use std::{collections::BTreeSet, sync::Arc};

use base::{
    access::{Need, Purpose, ReadKind, Scope},
    memory::{Share, attach},
};
use bytes::Bytes;
use engine::{
    node::ask_for_digest,
    read::{
        Consistency,
        digests::{Digests, ProofRequest, prove_stream},
    },
    retention::Retainer,
};
use proof::{
    error::{Code, Error, Gone, Result},
    proof::stream::Digest,
    stream_name::StreamName,
    types::{Seq, TimestampMs},
};

use super::search;
use crate::api::app::App;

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
) -> Result<engine::read::search::Searcher> {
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
    let searcher = open(app, scope.clone(), &stream, consistency).await?;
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
    let live = app.backend.live()?;
    let digests = Digests::new(searcher).pinning(live.retainer.is_in_use().then(|| live.ingest.clone()));
    let versions = versions_for(&live.retainer, &scope, &request).await?;
    let mut proof = prove_stream(&digests, &live.proofs, request).await?;
    for seq in versions {
        proof.retention.push(digests.proven_record(&live.proofs, Seq(seq)).await?);
    }
    let json = caller.run(move || serde_json::to_vec(&proof)).await?;
    let json =
        json.map_err(|error| Error::new(Code::Internal, format!("building the answer failed: {error}")))?;
    let reservation = app.memory().reserve(Share::Exports, json.capacity()).await?;
    drop(turn);
    Ok(attach(json.into(), reservation))
}

/// The retention records that account for what a range lacks. They name other streams, so only a caller with `proofs` gets them.
async fn versions_for(retainer: &Retainer, scope: &Scope, request: &ProofRequest) -> Result<BTreeSet<u64>> {
    if !retainer.is_in_use() {
        return Ok(BTreeSet::new());
    }
    let of_erasures = retainer.versions_of_erasures(&request.stream, request.positions.clone()).await?;
    if scope.admit(Need::Proofs).is_ok() {
        return Ok(
            &of_erasures | &retainer.versions_of_expiry(&request.stream, request.positions.start).await?
        );
    }
    let why =
        "the range has an erased event, and the record of its erasure is shown only with the grant proofs";
    of_erasures
        .is_empty()
        .then_some(of_erasures)
        .ok_or_else(|| Error::new(Code::Forbidden, why).of_removal(Gone::Erased))
}
