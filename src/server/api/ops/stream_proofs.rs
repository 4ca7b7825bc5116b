//! Writes a stream's digest for a caller, and proves a range of the stream.

use std::{collections::BTreeSet, fmt::Display, io, sync::Arc};

use base::{
    access::{Need, Purpose, Scope},
    memory::{Share, attach},
};
use bytes::Bytes;
use engine::{
    node::ask_for_digest,
    read::{
        Consistency,
        digests::{Digests, ProofRequest, event_before, prove_stream},
        search::Searcher,
    },
};
use proof::{
    retention::Horizon,
    stream::{Digest, ExpiryClaim},
    stream_name::StreamName,
};
use types::{
    Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::search::{self, Admission};
use crate::api::app::App;

/// The most that the last digest's consistency proof takes in an answer.
const HISTORY_BYTES: usize = 4 << 10;

/// The parameters of a proof.
pub struct Asked {
    pub since: Option<TimestampMs>,
    pub until: Option<TimestampMs>,
    pub from: Option<Seq>,
    pub to: Option<Seq>,
    pub every_secs: u64,
    pub under: Option<Seq>,
    /// Whether a caller who may not see retention records takes a proof without those of erasures.
    pub accepts_erased: bool,
}

async fn open(
    app: &Arc<App>,
    scope: Scope,
    stream: &StreamName,
    consistency: Consistency,
) -> Result<(Admission, Searcher)> {
    let admission = search::admit(app, &scope).await?;
    let searcher = admission.open(consistency, Purpose::Evidence).await?;
    search::audit_named(app, &scope, &searcher, [stream.clone()].into()).await?;
    Ok((admission, searcher))
}

/// Writes a digest of the stream as of now; gives it with its position.
pub async fn ask(app: &Arc<App>, scope: Scope, stream: &StreamName) -> Result<(Seq, Digest)> {
    scope.allow_evidence(stream.prefix())?;
    let live = app.backend.live()?;
    live.asked_digests.admit(&scope)?;
    let (_admission, searcher) = open(app, scope, stream, Consistency::Linearizable).await?;
    ask_for_digest(&live.ingest, searcher, stream).await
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
    let (_admission, searcher) = open(app, scope.clone(), &stream, consistency).await?;
    let ns = |ms: TimestampMs| i64::try_from(ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX);
    let by_time = searcher.positions(asked.since.map_or(0, ns)..asked.until.map_or(i64::MAX, ns)).await?;
    let start = by_time.start.max(asked.from.unwrap_or_default());
    let positions = start..by_time.end.min(asked.to.unwrap_or(searcher.end())).max(start);
    // The size of a proof is known only once it is made, so few are made at a time.
    let turn = app.memory().long_page_turns.take(scope.holder(), 1).await;
    let (caller, live) = (searcher.caller().clone(), app.backend.live()?);
    let (retainer, is_in_use) = (&live.retainer, live.retainer.is_in_use());
    let digests = Digests::new(searcher).pinning(is_in_use.then(|| live.ingest.clone()));

    // Retention records name other streams, so only a caller with `proofs` gets them.
    let sees_versions = scope.admit(Need::Proofs).is_ok();
    let mut versions = BTreeSet::new();
    if is_in_use && (sees_versions || !asked.accepts_erased) {
        versions = retainer.versions_of_erasures(&stream, positions.clone()).await?;
    }
    if !sees_versions && !versions.is_empty() {
        let why = "the range contains an erased event, and these credentials may not read its erasure record. For a proof \
             without that record, add erased=mark, or export with a newer scribe";
        return Err(Error::new(Code::Erased, why).for_verifiers());
    }
    let state = if is_in_use { retainer.state().await? } else { Arc::default() };
    let Horizon { before, time_ms } = state.expired.of(stream.as_str());
    let follows_expiry = start.0.max(1) <= before;

    // A proof is in memory twice while it is written out. Verifiers take four times the largest share.
    let bytes_max = app.memory().size(Share::Exports) / 2;
    let request = ProofRequest {
        stream: stream.clone(),
        positions,
        follows_expiry,
        since_ms: asked.since,
        every_ms: asked.every_secs.saturating_mul(1_000),
        under: asked.under,
        bytes_max,
    };
    let mut proof = prove_stream(&digests, &live.proofs, request).await?;
    if let Some(last) = event_before(&proof).filter(|_| follows_expiry) {
        let of_expiry =
            if sees_versions { retainer.versions_of_expiry(&state, &stream, last).await? } else { None };
        proof.expired = of_expiry.is_none().then_some(ExpiryClaim::new(before, time_ms));
        versions.extend(of_expiry.into_iter().flatten());
    }

    let measure = move || {
        let mut length = Length(0);
        serde_json::to_writer(&mut length, &proof).map(|()| (proof, length.0))
    };
    let (mut proof, own_bytes) = caller.run(measure).await?.map_err(unwritable)?;
    let version_bytes = digests.bytes_of_versions(&versions, bytes_max.saturating_sub(own_bytes)).await?;
    let bytes = own_bytes + version_bytes + HISTORY_BYTES;
    let mut reservation = app.memory().reserve(scope.holder(), Share::Exports, bytes + version_bytes).await?;
    digests.add_versions(&live.proofs, &mut proof, &versions).await?;
    let write = move || {
        let mut json = Vec::with_capacity(bytes);
        serde_json::to_writer(&mut json, &proof).map(|()| json)
    };
    let json = caller.run(write).await?.map_err(unwritable)?;
    drop(turn);
    Ok(attach(json.into(), reservation.split(bytes)))
}

fn unwritable(error: impl Display) -> Error {
    Error::new(Code::Internal, format!("failed to build the response: {error}"))
}

/// Counts what is written to it.
struct Length(usize);

impl io::Write for Length {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
