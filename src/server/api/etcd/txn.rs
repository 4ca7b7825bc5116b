//! `Txn`, and `Put` and `DeleteRange` as transactions of one operation.
//!
//! ```text
//! check ─► plan, at one position ─┬─ writes nothing ─► answered at that position, behind a barrier
//!            ▲                    └─ commit ─► its guards hold ─► answered from the records that it appended
//!            └──────────── one does not ◄─┘
//! ```

use std::ops::Range;

use types::{Seq, error::Code};

use super::{
    check::check,
    commit::{Attempts, commit},
    header,
    keys::Keys,
    pb::{self, request_op::Request, response_op::Response},
    plan::{Plan, operations, previous},
    range::Snapshot,
    read,
};
use crate::api::{
    grpc::{Call, Result, messages::Room},
    guard::UnknownHost,
    response::problem::Problem,
};

pub(in crate::api) async fn put(call: &Call, request: pb::PutRequest, room: Room) -> Result<pb::PutResponse> {
    match alone(call, Request::RequestPut(request), room).await? {
        Some(Response::ResponsePut(response)) => Ok(response),
        _ => Err(Problem::new(Code::Internal, "internal error: missing response to a put")),
    }
}

pub(in crate::api) async fn delete(
    call: &Call,
    request: pb::DeleteRangeRequest,
    room: Room,
) -> Result<pb::DeleteRangeResponse> {
    match alone(call, Request::RequestDeleteRange(request), room).await? {
        Some(Response::ResponseDeleteRange(response)) => Ok(response),
        _ => Err(Problem::new(Code::Internal, "internal error: missing response to a delete")),
    }
}

async fn alone(call: &Call, request: Request, room: Room) -> Result<Option<Response>> {
    let request =
        pb::TxnRequest { success: vec![pb::RequestOp { request: Some(request) }], ..Default::default() };
    Ok(txn(call, request, room).await?.responses.pop().and_then(|op| op.response))
}

pub(in crate::api) async fn txn(
    call: &Call,
    request: pb::TxnRequest,
    mut room: Room,
) -> Result<pb::TxnResponse> {
    check(call, &request)?;
    if only_reads(&request) {
        UnknownHost::check(&call.parts.extensions)?;
    }
    let mut attempts = Attempts::default();
    loop {
        let is_fresh = attempts.next(call).await?;
        let mut snapshot = Snapshot::now(call);
        let Plan { branches, txn } = match Plan::make(&snapshot, &request).await {
            Ok(Plan { txn: None, .. }) | Err(_) if !is_fresh => continue,
            plan => plan?,
        };
        let branches = branches.into_iter();
        let Some(txn) = txn else {
            let written = snapshot.position..snapshot.position;
            return Replay { snapshot, branches, written }.txn(&request).await;
        };
        let Some(written) = commit(call, &mut room, txn, is_fresh).await? else { continue };
        snapshot.position = written.start;
        // From here on the write stands, and no error may say otherwise.
        return Replay { snapshot, branches, written }.txn(&request).await.map_err(|problem| {
            let why = problem.detail();
            Problem::new(Code::Internal, format!("the write succeeded, but reading its result failed: {why}"))
        });
    }
}

/// Whether no branch of a transaction writes.
fn only_reads(txn: &pb::TxnRequest) -> bool {
    operations(txn, true).chain(operations(txn, false)).all(|op| match op {
        Request::RequestRange(_) => true,
        Request::RequestTxn(inner) => only_reads(inner),
        Request::RequestPut(_) | Request::RequestDeleteRange(_) => false,
    })
}

/// Answers the operations on a plan's way. The snapshot passes the written records, so that reads see earlier writes.
struct Replay<'a> {
    snapshot: Snapshot<'a>,
    branches: std::vec::IntoIter<bool>,
    written: Range<Seq>,
}

impl Replay<'_> {
    /// Has the transaction's revision from its first record on.
    fn header(&self) -> Option<pb::ResponseHeader> {
        let Range { start, end } = self.written;
        header(&self.snapshot.call.app, if self.snapshot.position > start { end } else { start })
    }

    async fn txn(&mut self, txn: &pb::TxnRequest) -> Result<pb::TxnResponse> {
        let succeeded = self.branches.next() == Some(true);
        let mut responses = Vec::new();
        for op in operations(txn, succeeded) {
            let response = match op {
                Request::RequestRange(range) => Response::ResponseRange(pb::RangeResponse {
                    header: self.header(),
                    ..self.snapshot.range(range).await?
                }),
                Request::RequestPut(put) => {
                    let prev_kv = if put.prev_kv {
                        self.snapshot.range(&previous(&put.key, &Default::default())).await?.kvs.pop()
                    } else {
                        None
                    };
                    self.snapshot.position = self.snapshot.position.plus(1);
                    Response::ResponsePut(pb::PutResponse { header: self.header(), prev_kv })
                }
                Request::RequestDeleteRange(delete) => {
                    Response::ResponseDeleteRange(self.delete(delete).await?)
                }
                Request::RequestTxn(nested) => Response::ResponseTxn(Box::pin(self.txn(nested)).await?),
            };
            responses.push(pb::ResponseOp { response: Some(response) });
        }
        Ok(pb::TxnResponse { header: self.header(), succeeded, responses })
    }

    async fn delete(&mut self, delete: &pb::DeleteRangeRequest) -> Result<pb::DeleteRangeResponse> {
        let prev_kvs = if delete.prev_kv {
            self.snapshot.range(&previous(&delete.key, &delete.range_end)).await?.kvs
        } else {
            Vec::new()
        };
        // The next tombstones within the range are this operation's: it leaves none of those keys to a later one.
        let (keys, first, end) =
            (Keys::new(&delete.key, &delete.range_end), self.snapshot.position, self.written.end);
        let passed = read(self.snapshot.call, move |reader, meter| {
            let mut next = first;
            while next < end && reader.deleted_key(next, meter)?.is_some_and(|key| keys.contains(&key)) {
                next = next.plus(1);
            }
            Ok(next)
        });
        self.snapshot.position = passed.await?;
        let deleted = (self.snapshot.position.0 - first.0).cast_signed();
        Ok(pb::DeleteRangeResponse { header: self.header(), deleted, prev_kvs })
    }
}
