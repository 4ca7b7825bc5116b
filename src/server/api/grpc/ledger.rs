//! `scribe.v1.Ledger`: records by position, proofs and segments.

use base::{access::Act, wire::grpc::scribe as pb};
use bytes::Bytes;
use engine::read::Inclusion;
use proof::Hash;
use store::state::batch::check_key;
use types::{Seq, error::Code};

use super::{Call, Result, kv};
use crate::api::{
    ops::{
        cursor::{Cursor, Selection},
        keys::{self, record_at},
        proofs::{self, Proven, newest_checkpoint, prove_consistency, prove_inclusion},
        segments::{Row, rows},
    },
    response::problem::Problem,
};

fn bytes_of(hash: &Hash) -> Bytes {
    Bytes::copy_from_slice(&hash.0)
}

pub(crate) async fn record(call: &Call, request: pb::GetRecordRequest) -> Result<pb::Record> {
    Ok(record_at(&call.app, &call.scope, Seq(request.seq), kv::consistency(request.consistency)?)
        .await?
        .into())
}

pub(crate) async fn records(call: &Call, request: pb::RecordsRequest) -> Result<pb::RecordsResponse> {
    let (from, limit) = (request.from.map(Seq), kv::limit(request.limit)?);
    let selection = Selection { from, prefix: request.prefix, newest: Some(limit), ..Selection::default() };
    let mut cursor =
        Cursor::open(&call.app, call.scope.clone(), selection, kv::consistency(request.consistency)?).await?;
    let records = cursor.page(limit, kv::PAGE_BYTES_MAX).await?;
    Ok(pb::RecordsResponse {
        records: kv::to_messages(records, request.keys_only),
        next: cursor.left.start.0,
    })
}

pub(crate) async fn verify(call: &Call, request: pb::VerifyRequest) -> Result<pb::VerifyResponse> {
    check_key(&request.key)?;
    call.scope.allow(Act::Read, &request.key)?;
    let record =
        keys::newest(&call.app, &call.scope, &request.key, kv::consistency(request.consistency)?).await?;
    match proofs::prove(&call.app, call.scope.holder(), record.clone()).await? {
        None => Err(Problem::new(Code::Unavailable, proofs::not_covered(&record))),
        Some(Proven { fits: false, .. }) => Err(Problem::new(Code::Corrupt, proofs::CONTRADICTION)),
        Some(Proven { of_tree, checkpoint, .. }) => Ok(pb::VerifyResponse {
            record: Some(record.into()),
            proof: Some(inclusion_message(&of_tree)),
            checkpoint: checkpoint.note.clone(),
        }),
    }
}

pub(crate) async fn checkpoint(call: &Call, _: pb::CheckpointRequest) -> Result<pb::CheckpointResponse> {
    let signed = newest_checkpoint(&call.app).await?;
    let proofs = call.app.backend.proofs()?;
    Ok(pb::CheckpointResponse {
        checkpoint: signed.note.clone(),
        tree_size: signed.size.0,
        keys: proofs.keys().iter().map(ToString::to_string).collect(),
        origin: proofs.origin().unwrap_or_default().into(),
        cosigned: proofs.cosigned().all().iter().map(|each| each.signed.note.clone()).collect(),
    })
}

pub(crate) async fn inclusion(
    call: &Call,
    request: pb::InclusionProofRequest,
) -> Result<pb::InclusionProofResponse> {
    let proof =
        prove_inclusion(&call.app, call.scope.holder(), Seq(request.seq), request.size.map(Seq)).await?;
    Ok(inclusion_message(&proof))
}

fn inclusion_message(proof: &Inclusion) -> pb::InclusionProofResponse {
    pb::InclusionProofResponse {
        leaf_index: proof.leaf.seq.0,
        tree_size: proof.tree_size.0,
        leaf: Bytes::copy_from_slice(&proof.leaf.encode()),
        leaf_hash: bytes_of(&proof.leaf.hash()),
        root_hash: bytes_of(&proof.root),
        siblings: proof.siblings.iter().map(bytes_of).collect(),
    }
}

pub(crate) async fn consistency(
    call: &Call,
    request: pb::ConsistencyProofRequest,
) -> Result<pb::ConsistencyProofResponse> {
    let (to, proof) =
        prove_consistency(&call.app, call.scope.holder(), Seq(request.from), request.to.map(Seq)).await?;
    Ok(pb::ConsistencyProofResponse {
        from: request.from,
        to: to.0,
        from_root: bytes_of(&proof.from_root),
        to_root: bytes_of(&proof.to_root),
        hashes: proof.hashes.iter().map(bytes_of).collect(),
    })
}

pub(crate) async fn segments(call: &Call, _: pb::SegmentsRequest) -> Result<pb::SegmentsResponse> {
    let segment = |Row { id, first_seq, end_seq, bytes, root, digest, attested, state, object, .. }| {
        pb::Segment { id, first_seq, end_seq, bytes, root, digest, attested, state: state.into(), object }
    };
    Ok(pb::SegmentsResponse {
        segments: rows(call.app.backend.proofs()?, 0, usize::MAX).into_iter().map(segment).collect(),
    })
}

pub(crate) async fn seal(call: &Call, _: pb::SealRequest) -> Result<pb::SealResponse> {
    Ok(pb::SealResponse { sealed: call.app.backend.end_segment().await?.0 })
}
