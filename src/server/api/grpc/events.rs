//! `scribe.v1.Events`.

use base::{
    runtime::without_blocking_others,
    wire::grpc::{Message, scribe as pb},
};
use bytes::Bytes;
use input::events::json::is_json;
use prost::encoding::{DecodeContext, decode_key};
use replication::pipeline::{ingest::waiting_room::Patience, message::WAIT_MAX};
use types::{
    Seq,
    error::{Code, Error},
};

use super::{
    Call, Result, bulk, kv,
    messages::{Messages, Room},
    response::Answer,
};
use crate::api::ops::{
    append::Append,
    cursor::{Cursor, Selection},
    retries::Dedup,
    streams,
};

/// Decodes a request and hands its events over one by one: a list of tiny events takes many times its size.
fn decode(
    mut message: Bytes,
    mut take: impl FnMut(&[u8]) -> Result<(), Error>,
) -> Result<pb::AppendEventsRequest, Error> {
    let mut request = pb::AppendEventsRequest::default();
    while !message.is_empty() {
        decode_key(&mut message)
            .and_then(|(tag, wire_type)| {
                request.merge_field(tag, wire_type, &mut message, DecodeContext::default())
            })
            .map_err(|error| Error::new(Code::Malformed, error.to_string()))?;
        request.events.drain(..).try_for_each(|event| take(&event))?;
    }
    Ok(request)
}

pub(crate) async fn append(call: Call, messages: Messages) -> Result<Answer> {
    // The message is held apart from the pipeline's budget while it waits, or it would keep others from finishing.
    let mut room = Room::new(&call, WAIT_MAX);
    let message = messages.only(&mut room).await?;
    let request = without_blocking_others(message.len(), || decode(message.clone(), |_| Ok(())))?;
    let options = kv::write_options(&call, None, request.idempotency_key, request.receipt)?;
    let mut append =
        Append::begin(&call.app, &call.scope, &request.stream.parse()?, Patience::default()).await?;
    let len = message.len();
    append.cover(len).await?;
    drop(room);
    append
        .push_measured(len, move |emit| {
            decode(message.clone(), |event| emit(event, is_json(event))).map(drop)
        })
        .await?;
    let (done, _) = append.commit("grpc", options, Dedup::Off).await?;
    let writer = done.as_ref().and_then(|done| done.written.writer);
    let response = done.filter(|done| done.written.count > 0).map(bulk::to_response);
    Ok(Answer::one(&response.unwrap_or_default()).of_writer(writer))
}

pub(crate) async fn read(call: &Call, request: pb::ReadEventsRequest) -> Result<pb::ReadEventsResponse> {
    let selection = Selection {
        stream: Some(request.stream.parse()?),
        from: request.from.map(Seq),
        to: request.to.map(Seq),
        since: request.since_ms,
        until: request.until_ms,
        contains: request.contains,
        ..Selection::default()
    };
    let mut cursor =
        Cursor::open(&call.app, call.scope.clone(), selection, kv::consistency(request.consistency)?).await?;
    let records = kv::to_messages(cursor.page(kv::limit(request.limit)?, kv::PAGE_BYTES_MAX).await?, false);
    Ok(pb::ReadEventsResponse { records, next: cursor.left.start.0, end: cursor.left.end.0 })
}

pub(crate) async fn list_streams(
    call: &Call,
    request: pb::ListStreamsRequest,
) -> Result<pb::ListStreamsResponse> {
    let after = (!request.after.is_empty()).then(|| request.after.parse()).transpose()?;
    let (limit, consistency) = (kv::limit(request.limit)?, kv::consistency(request.consistency)?);
    let (streams, next) = streams::list(&call.app, call.scope.clone(), after, limit, consistency).await?;
    let streams = streams.into_iter().map(|summary| pb::StreamSummary {
        stream: summary.stream.to_string(),
        first_seq: summary.first_seq.0,
        last_seq: summary.last_seq.0,
        first_timestamp_ms: summary.first_timestamp_ms,
        last_timestamp_ms: summary.last_timestamp_ms,
    });
    Ok(pb::ListStreamsResponse { streams: streams.collect(), next: next.unwrap_or_default() })
}
