//! `Batch` and `Append`.

use std::{pin::pin, time::Duration};

use bytes::Bytes;
use futures_util::future::{Either, select};
use prost::{
    DecodeError, Message,
    encoding::{DecodeContext, decode_key},
};
use tokio::time::Instant;

use super::{
    Call, Problem, Result, known,
    kv::write_options,
    malformed,
    messages::{Messages, Room},
    response::Answer,
    stopped,
};
use crate::{
    api::{
        decode::frames::Frames,
        headers::WriteOptions,
        receipt::Receipts,
        write::{self, Done},
    },
    error::Error,
    metrics::Operation,
    pipeline::ingest::Permit,
    runtime::without_blocking_others,
    state::batch::Draft,
    wire::{
        IDEMPOTENCY_KEY,
        grpc::{SCRIBE_BATCHES, scribe as pb},
    },
};

/// What a record is guessed to take, to make room for the heads of all at once.
const RECORD_BYTES_GUESS: usize = 100;

/// A decoded batch with its room in the pipeline.
struct Admitted {
    draft: Draft,
    permit: Permit,
    options: WriteOptions,
}

/// Moves the operations of a `BatchRequest` into a draft, and gives its other fields. It goes field by field, because a
/// decoded list of tiny operations would take many times the size of the message.
fn decode_into(mut message: Bytes, draft: &mut Draft) -> Result<pb::BatchRequest> {
    let bad = |error: DecodeError| malformed(error.to_string());
    let mut request = pb::BatchRequest::default();
    while !message.is_empty() {
        let (tag, wire_type) = decode_key(&mut message).map_err(bad)?;
        request.merge_field(tag, wire_type, &mut message, DecodeContext::default()).map_err(bad)?;
        let Some(pb::Operation { op, key, value }) = request.operations.pop() else { continue };
        let number = draft.len();
        let pushed = match known("op", op)? {
            pb::Op::Put => draft.put(&key, &value),
            pb::Op::Delete if value.is_empty() => draft.delete(&key),
            pb::Op::Delete => return Err(malformed(format!("operation {number}: a delete has no value"))),
        };
        pushed.map_err(|error| Error::new(error.code(), format!("operation {number}: {error}")))?;
    }
    if draft.is_empty() == request.frames.is_empty() {
        return Err(malformed("a batch has either frames or operations"));
    }
    let mut frames = Frames::default();
    frames.push(&std::mem::take(&mut request.frames), draft)?;
    frames.finish()?;
    Ok(request)
}

async fn admit(call: &Call, message: Bytes, mut room: Room) -> Result<Admitted> {
    let mut draft = Draft::with_capacity(message.len() / RECORD_BYTES_GUESS, message.len());
    let request = without_blocking_others(message.len(), || decode_into(message, &mut draft))?;
    let options = write_options(call, None, request.idempotency_key, request.receipt)?;
    if options.condition.is_some() {
        return Err(malformed("a batch takes no condition"));
    }
    Ok(Admitted { permit: room.take_permit(draft.bytes()).await?, draft, options })
}

async fn commit(call: &Call, Admitted { draft, permit, options }: Admitted) -> Result<pb::BatchResponse> {
    let Done { written, receipts } = write::submit(&call.app, &call.scope, permit, draft, options).await?;
    let mut response = pb::BatchResponse {
        first_seq: written.first_seq.0,
        last_seq: written.first_seq.0 + written.count.saturating_sub(1),
        count: written.count,
        replayed: written.replayed,
        ..Default::default()
    };
    match receipts {
        Some(Receipts::Given(both)) => response.receipt = both.into(),
        Some(Receipts::None(why)) => response.receipt_error = why,
        None => {}
    }
    Ok(response)
}

pub(super) async fn batch(call: Call, messages: Messages) -> Result<Answer> {
    let mut room = Room::new(&call.app, Duration::ZERO);
    let message = messages.only(&mut room).await?;
    Ok(Answer::one(&commit(&call, admit(&call, message, room).await?).await?))
}

/// The next batch of a stream. While the pipeline is full nothing more is read, which slows the client down.
async fn next_batch(call: &Call, messages: &mut Messages) -> Result<Option<Admitted>> {
    let has_more = tokio::select! {
        biased;
        () = call.stopping() => return Err(stopped()),
        has_more = messages.has_more() => has_more?,
    };
    if !has_more {
        return Ok(None);
    }
    let mut room = Room::new(&call.app, call.app.limits.write_timeout());
    let message = messages.read(&mut room).await?;
    let batch = admit(call, message, room).await?;
    if batch.options.receipt.is_some() {
        return Err(malformed("Append gives no receipts: use Batch, or InclusionProof afterwards"));
    }
    Ok(Some(batch))
}

/// Commits one batch while it reads the next. Two are never in the pipeline at once: the second could overtake the first,
/// or be written although the first has failed.
pub(super) async fn append(mut call: Call, mut messages: Messages) -> Result<Answer> {
    if call.parts.headers.contains_key(IDEMPOTENCY_KEY) {
        return Err(malformed("each batch of an Append has its own idempotency_key; the call takes none"));
    }
    let mut total = pb::BatchResponse::default();
    let mut durable = 0_u64;
    let mut next = next_batch(&call, &mut messages).await;
    loop {
        let failed = move |problem: Problem| problem.with_header((SCRIBE_BATCHES, durable.into()));
        let Some(batch) = next.map_err(failed)? else { return Ok(Answer::one(&total)) };
        call.renew();
        if durable > 0 {
            call.charge().map_err(failed)?;
        }
        let began = Instant::now();
        let (committing, reading) = (pin!(commit(&call, batch)), pin!(next_batch(&call, &mut messages)));
        let (committed, reading) = match select(committing, reading).await {
            Either::Left((committed, reading)) => (committed, Either::Left(reading)),
            Either::Right((read, committing)) => (committing.await, Either::Right(std::future::ready(read))),
        };
        call.app.metrics.observe(Operation::Batch, began.elapsed());
        let committed = committed.map_err(failed)?;
        if durable == 0 {
            total = committed;
        } else {
            total.last_seq = committed.last_seq;
            total.count += committed.count;
            total.replayed &= committed.replayed;
        }
        durable += 1;
        next = reading.await;
    }
}
