//! `Batch` and `Append`.

use std::{pin::pin, time::Duration};

use base::{
    runtime::without_blocking_others,
    wire::{
        IDEMPOTENCY_KEY,
        grpc::{SCRIBE_BATCHES, scribe as pb},
    },
};
use futures_util::future::{Either, select};
use hyper::header::{HeaderName, HeaderValue};
use store::state::batch::Draft;
use tokio::time::Instant;
use types::WriterStatus;

use super::{
    Call, Result,
    batch_decoder::BatchDecoder,
    kv::write_options,
    malformed,
    messages::{Messages, Room},
    response::Answer,
    stopped,
};
use crate::{
    api::{
        app::backend::Permit,
        ops::{
            receipt::Receipts,
            write::{self, Done},
        },
        request::headers::WriteOptions,
        response::problem::Problem,
    },
    metrics::Operation,
};

/// Trailer that sets the pause before a client's automatic retry; a negative one forbids the retry.
const RETRY_PUSHBACK: HeaderName = HeaderName::from_static("grpc-retry-pushback-ms");

/// A decoded batch with its room in the pipeline.
struct Admitted {
    draft: Draft,
    permit: Permit,
    options: WriteOptions,
}

/// Reads the message that has begun to arrive.
async fn admit(call: &Call, messages: &mut Messages, mut room: Room) -> Result<Admitted> {
    let mut pieces = messages.read_in_pieces(&mut room).await?;
    let mut decoder = BatchDecoder::new(pieces.remaining());
    while let Some(piece) = pieces.next().await? {
        without_blocking_others(piece.len(), || decoder.push(&piece))?;
        room.cover(decoder.held_bytes()).await?;
    }
    let (draft, request) = decoder.finish()?;
    let options = write_options(call, None, request.idempotency_key, request.receipt)?;
    if options.condition.is_some() {
        return Err(malformed("conditions are not supported on a batch"));
    }
    Ok(Admitted { permit: room.take_permit(draft.bytes()).await?, draft, options })
}

async fn commit(call: &Call, Admitted { draft, permit, options }: Admitted) -> Result<Done> {
    write::submit(&call.app, &call.scope, permit, draft, options).await
}

pub(crate) fn to_response(Done { written, receipts }: Done) -> pb::BatchResponse {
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
    response
}

pub(crate) async fn batch(call: Call, mut messages: Messages) -> Result<Answer> {
    messages.expect_message().await?;
    let batch = admit(&call, &mut messages, Room::new(&call, Duration::ZERO)).await?;
    messages.expect_end().await?;
    let done = commit(&call, batch).await?;
    let writer = done.written.writer;
    Ok(Answer::one(&to_response(done)).of_writer(writer))
}

/// Says how many batches of a failed stream are durable. A client's retry policy would write those a second time.
fn with_progress(problem: Problem, durable: u64) -> Problem {
    let problem = problem.with_header((SCRIBE_BATCHES, durable.into()));
    if durable == 0 { problem } else { problem.with_header((RETRY_PUSHBACK, HeaderValue::from_static("-1"))) }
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
    let batch = admit(call, messages, Room::new(call, call.app.limits.write_timeout())).await?;
    if batch.options.receipt.is_some() {
        return Err(malformed(
            "Append does not return receipts: use Batch, or call InclusionProof afterwards",
        ));
    }
    Ok(Some(batch))
}

/// Commits one batch while it reads the next. Two are never in the pipeline at once: the second could overtake the first,
/// or be written although the first has failed.
pub(crate) async fn append(mut call: Call, mut messages: Messages) -> Result<Answer> {
    if call.parts.headers.contains_key(IDEMPOTENCY_KEY) {
        return Err(malformed("set idempotency_key on each batch of an Append, not on the call"));
    }
    let mut total = pb::BatchResponse::default();
    let (mut durable, mut writer) = (0_u64, None);
    let mut next = next_batch(&call, &mut messages).await;
    loop {
        let failed = move |problem| with_progress(problem, durable);
        let Some(batch) = next.map_err(failed)? else { return Ok(Answer::one(&total).of_writer(writer)) };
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
        let done = committed.map_err(failed)?;
        // The call has one status for all batches, and `next` must not hide another.
        writer =
            done.written.writer.filter(|it| *it != WriterStatus::Next).or(writer).or(done.written.writer);
        let committed = to_response(done);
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
