//! `scribe.v1.Kv`, except for batches.

use std::time::Duration;

use base::wire::grpc::scribe::{self as pb, condition::Kind};
use engine::read::{Consistency, OnErased, Record, Scan};
use proof::cosignature::WITNESSES_MAX;
use store::state::batch::{Condition, Draft, check_key};
use tokio::time::{Instant, timeout_at};
use types::{IDEMPOTENCY_KEY_BYTES_MAX, Seq};

use super::{
    Call, Result, known, malformed,
    messages::{Messages, Room, decode},
    response::Answer,
};
use crate::api::{
    ops::{
        cut_off::CutOff,
        keys,
        page::{PageSize, page_limit},
        receipt::Receipts,
        scan::{read_page, write_cursor},
        seen::Seen,
        watch::{PrefixWait, start_of, stretch},
        write::{self, Done},
    },
    request::headers::{WriteOptions, check_numbered},
};

/// A page ends behind this many bytes, well below the 4 MiB that clients accept by default.
pub(crate) const PAGE_BYTES_MAX: usize = 1 << 20;
const HEARTBEAT: Duration = Duration::from_secs(4);

pub(crate) fn consistency(number: i32) -> Result<Consistency> {
    Ok(match known("consistency", number)? {
        pb::Consistency::Linearizable => Consistency::Linearizable,
        pb::Consistency::Lease => Consistency::Lease,
        pb::Consistency::Stale => Consistency::Stale,
    })
}

pub(crate) fn limit(asked: u32) -> Result<usize> {
    page_limit((asked > 0).then_some(asked.into()))
}

/// The options in a write's fields. HTTP's headers count as metadata where a field is not set.
pub(crate) fn write_options(
    call: &Call,
    condition: Option<pb::Condition>,
    idempotency_key: String,
    receipt: Option<pb::ReceiptOptions>,
) -> Result<WriteOptions> {
    let mut options = WriteOptions::from_headers(&call.parts.headers)?;
    if let Some(condition) = condition {
        options.condition = Some(match condition.kind {
            Some(Kind::Exists(true)) => Condition::Present,
            Some(Kind::Exists(false)) => Condition::Absent,
            Some(Kind::Seq(seq)) => Condition::At(seq),
            None => return Err(malformed("a condition must set \"exists\" or \"seq\"")),
        });
    }
    if idempotency_key.len() > IDEMPOTENCY_KEY_BYTES_MAX || idempotency_key.chars().any(char::is_control) {
        return Err(malformed(format!(
            "idempotency_key must be text of at most {IDEMPOTENCY_KEY_BYTES_MAX} bytes"
        )));
    }
    check_numbered(&idempotency_key)?;
    if !idempotency_key.is_empty() {
        options.idempotency_key = Some(idempotency_key);
    }
    options.receipt = receipt.map(|receipt| receipt.witnesses as usize).or(options.receipt);
    if options.receipt > Some(WITNESSES_MAX) {
        return Err(malformed(format!("receipt.witnesses must be at most {WITNESSES_MAX}")));
    }
    Ok(options)
}

async fn submit(call: &Call, mut room: Room, draft: Draft, options: WriteOptions) -> Result<Answer> {
    let permit = room.take_permit(draft.bytes()).await?;
    let Done { written, receipts } = write::submit(&call.app, &call.scope, permit, draft, options).await?;
    let mut response =
        pb::WriteResponse { seq: written.first_seq.0, replayed: written.replayed, ..Default::default() };
    match receipts {
        Some(Receipts::Given([receipt, _])) => response.receipt = receipt,
        Some(Receipts::None(why)) => response.receipt_error = why,
        None => {}
    }
    Ok(Answer::of_write(call, response).await?.of_writer(written.writer))
}

pub(crate) async fn put(call: &Call, request: pb::PutRequest, room: Room) -> Result<Answer> {
    let pb::PutRequest { key, value, condition, idempotency_key, receipt } = request;
    let mut draft = Draft::with_capacity(1, key.len() + value.len());
    draft.put(&key, &value)?;
    // The permit covers one copy of the value.
    drop((key, value));
    submit(call, room, draft, write_options(call, condition, idempotency_key, receipt)?).await
}

pub(crate) async fn delete(call: &Call, request: pb::DeleteRequest, room: Room) -> Result<Answer> {
    let pb::DeleteRequest { key, condition, idempotency_key, receipt } = request;
    let mut draft = Draft::with_capacity(1, key.len());
    draft.delete(&key)?;
    submit(call, room, draft, write_options(call, condition, idempotency_key, receipt)?).await
}

pub(crate) async fn get(call: &Call, request: pb::GetRequest) -> Result<pb::Record> {
    check_key(&request.key)?;
    let consistency = consistency(request.consistency)?;
    Ok(keys::find(&call.app, &call.scope, &request.key, consistency, request.at.map(Seq)).await?.into())
}

pub(crate) fn to_messages(records: Vec<Record>, keys_only: bool) -> Vec<pb::Record> {
    let to_message = |mut record: Record| {
        if keys_only {
            record.value.clear();
        }
        record.into()
    };
    records.into_iter().map(to_message).collect()
}

/// Checks a request's field `seen`. None if the request does not ask for cursors.
async fn check_seen(call: &Call, cursor: Option<String>) -> Result<Option<Seen>> {
    let Some(cursor) = cursor else { return Ok(None) };
    Box::pin(Seen::resume(&call.app, &call.scope, cursor.as_bytes())).await.map(Some)
}

/// The field `seen` of a page that rests on the ledger before `end`.
async fn issue_seen(call: &Call, seen: Option<Seen>, end: Seq) -> Result<String> {
    let Some(mut seen) = seen else { return Ok(String::new()) };
    Box::pin(seen.advance(&call.app, &call.scope, end)).await?;
    Ok(seen.issue(&call.app))
}

pub(crate) async fn scan(call: &Call, request: pb::ScanRequest) -> Result<pb::ScanResponse> {
    let pb::ScanRequest { prefix, start, end, cursor, at, .. } = request;
    let scan = Scan {
        prefix,
        start,
        end,
        limit: limit(request.limit)?,
        bytes_max: PAGE_BYTES_MAX,
        ..Scan::default()
    };
    let (scope, consistency) = (call.scope.clone(), consistency(request.consistency)?);
    let seen = check_seen(call, request.seen).await?;
    let page = read_page(&call.app, scope, scan.clone(), cursor.as_bytes(), at.map(Seq), consistency).await?;
    Ok(pb::ScanResponse {
        seen: issue_seen(call, seen, page.position).await?,
        next_cursor: page.next.map(|key| write_cursor(page.position, &key, &scan)).unwrap_or_default(),
        items: to_messages(page.records, request.keys_only),
    })
}

pub(crate) async fn history(call: &Call, request: pb::HistoryRequest) -> Result<pb::HistoryResponse> {
    let (key, before) = (request.key, request.before.map(Seq));
    check_key(&key)?;
    // Each version repeats the key.
    let limit = limit(request.limit)?.min(PAGE_BYTES_MAX / key.len());
    let size = PageSize { limit, bytes_max: PAGE_BYTES_MAX };
    let seen = check_seen(call, request.seen).await?;
    let (versions, next_before) = keys::history(
        &call.app,
        call.scope.clone(),
        key,
        before,
        size,
        OnErased::Fail,
        consistency(request.consistency)?,
    )
    .await?;
    let next_before = next_before.map(|seq| seq.0);
    let seen = issue_seen(call, seen, versions.first().map_or(Seq(0), |newest| newest.seq.plus(1))).await?;
    Ok(pb::HistoryResponse { versions: to_messages(versions, request.keys_only), next_before, seen })
}

pub(crate) async fn watch(mut call: Call, messages: Messages) -> Result<Answer> {
    let request: pb::WatchRequest = decode(messages.only(&mut Room::default()).await?)?;
    let prefix = request.prefix;
    call.scope.allow_below(&prefix)?;
    let consistency = consistency(request.consistency)?;
    let mut seen = check_seen(&call, request.seen).await?;
    let mut next = start_of(&call.app, request.from.map(Seq), consistency).await?;
    let mut cut_off = CutOff::new(&call.app, consistency);
    Ok(Answer::stream(|client| async move {
        let (mut records, mut wait) = (Vec::new(), PrefixWait::new(&call.app, &prefix));
        loop {
            if let Some(seen) = &mut seen {
                seen.pass_page(&call.app, &call.scope, &records, next).await?;
            }
            let message = pb::WatchResponse {
                records: to_messages(std::mem::take(&mut records), false),
                next: next.0,
                seen: seen.as_ref().map(Seen::encode).unwrap_or_default(),
            };
            client.send_reserved(&call, message).await;
            let heartbeat = Instant::now() + HEARTBEAT;
            while records.is_empty() && Instant::now() < heartbeat {
                // A long run of other keys must not keep the thread.
                tokio::task::yield_now().await;
                tokio::select! {
                    biased;
                    why = &mut cut_off => return Err(why.into()),
                    _ = timeout_at(heartbeat, wait.until_due(&call.app, &mut next)) => {}
                }
                wait.skip(&mut next);
                call.renew();
                let read = stretch(&call.app, &call.scope, next, &prefix).await?;
                (records, next) = (read.records, read.next);
            }
        }
    }))
}
