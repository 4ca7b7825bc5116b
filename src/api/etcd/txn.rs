//! `Txn`, and `Put` and `DeleteRange` as transactions of one operation.
//!
//! ```text
//! compares at one position ─► the branch ─┬─ writes nothing ─► answered at that position, behind a barrier
//!            ▲                            └─ writes one key ─► a record, if the key is still as it was seen
//!            └──────────────────── it is not ◄──────────────────────────┘
//! ```
//!
//! A record's condition is about its own key only. So a branch that writes several keys, or one key after comparing
//! another, cannot be made atomic and is refused.

use std::{future::ready, time::Duration};

use bytes::Bytes;

use super::{
    Backend, Result, header,
    keys::Keys,
    pb::{
        self,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
        response_op::Response,
    },
    position_of,
    range::{self, Snapshot, require_key},
};
use crate::{
    access::Act,
    api::{
        grpc::{Call, known, malformed, messages::Room},
        headers::WriteOptions,
        problem::Problem,
        write,
    },
    error::Code,
    read::{Consistency, retry_after_repair},
    state::batch::{Condition, Draft},
    types::{Op, Seq},
};

/// etcd's default for the compares, and for the operations of each branch.
const OPS_MAX: usize = 128;
/// How often a transaction is evaluated while others keep changing its key.
const ATTEMPTS_MAX: usize = 16;
/// How long a follower may take to apply a write that the leader has answered.
const APPLY_PATIENCE: Duration = Duration::from_secs(10);

pub(in crate::api) async fn put(call: &Call, request: pb::PutRequest, room: Room) -> Result<pb::PutResponse> {
    match alone(call, Request::RequestPut(request), room).await? {
        Some(Response::ResponsePut(response)) => Ok(response),
        _ => Err(Problem::new(Code::Internal, "a put has no answer")),
    }
}

pub(in crate::api) async fn delete(
    call: &Call,
    request: pb::DeleteRangeRequest,
    room: Room,
) -> Result<pb::DeleteRangeResponse> {
    match alone(call, Request::RequestDeleteRange(request), room).await? {
        Some(Response::ResponseDeleteRange(response)) => Ok(response),
        _ => Err(Problem::new(Code::Internal, "a delete has no answer")),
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
    check(call, &request, OPS_MAX)?;
    for attempt in 0..ATTEMPTS_MAX {
        // The first attempt saves the barrier. It counts only if it writes: the condition then vouches for what it saw.
        let is_fresh = attempt > 0;
        if is_fresh {
            call.app.backend.barrier(Consistency::Linearizable).await?;
        }
        let mut snapshot = Snapshot::now(call);
        let mut plan = Plan::default();
        let planned = async {
            plan.choose(&snapshot, &request).await?;
            let write = plan.write(&snapshot).await?;
            position_of(plan.revision_max, snapshot.position).map(|_| write)
        };
        let (draft, condition) = match planned.await {
            Ok(Some(write)) => write,
            _ if !is_fresh => continue,
            Ok(None) => return respond(&mut snapshot, &request, &mut plan.branches.iter(), false).await,
            Err(problem) => return Err(problem),
        };
        let (permit, options) =
            (room.take_permit(draft.bytes()).await?, WriteOptions { condition, ..Default::default() });
        snapshot.position = match write::submit(&call.app, &call.scope, permit, draft, options).await {
            Ok(done) => done.written.first_seq,
            Err(problem) if problem.slug() != Code::PreconditionFailed.slug() => return Err(problem),
            Err(_) if condition.is_some() => continue,
            // The guard has added the condition, for a caller that may only create.
            Err(_) => return Err(Problem::new(Code::Forbidden, "append creates keys and changes none")),
        };
        // From here on the write stands, and no error may say otherwise.
        let written = |why: &str| {
            Problem::new(Code::Internal, format!("the write is made, but its answer cannot be read: {why}"))
        };
        let applied =
            tokio::time::timeout(APPLY_PATIENCE, call.app.backend.written_beyond(snapshot.position));
        applied.await.map_err(|_| Problem::new(Code::OutcomeUnknown, "this member is behind the leader"))?;
        let response = respond(&mut snapshot, &request, &mut plan.branches.iter(), true).await;
        return response.map_err(|problem| written(problem.detail()));
    }
    Err(Problem::new(Code::Overloaded, "other writes kept changing the key; nothing was written"))
}

fn operations(txn: &pb::TxnRequest, succeeded: bool) -> impl Iterator<Item = &Request> {
    let branch = if succeeded { &txn.success } else { &txn.failure };
    branch.iter().filter_map(|op| op.request.as_ref())
}

/// Checks the form of both branches, and the caller's grants for both.
fn check(call: &Call, txn: &pb::TxnRequest, ops_max: usize) -> Result<()> {
    let ops = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    let ops_left = ops_max.checked_sub(ops).ok_or_else(|| malformed("too many operations in txn request"))?;
    for compare in &txn.compare {
        require_key(&compare.key)?;
        known::<CompareResult>("result", compare.result)?;
        known::<CompareTarget>("target", compare.target)?;
        Keys::new(&compare.key, &compare.range_end).allow_reading(&call.scope)?;
    }
    let allow = |act, key: &[u8], reads: bool| -> Result<()> {
        require_key(key)?;
        if reads {
            call.scope.allow(Act::Read, key)?;
        }
        Ok(call.scope.allow(act, key)?)
    };
    for op in txn.success.iter().chain(&txn.failure) {
        match op.request.as_ref().ok_or_else(|| malformed("key not found"))? {
            Request::RequestRange(request) => range::check(call, request)?,
            Request::RequestPut(put) if put.ignore_value && !put.value.is_empty() => {
                return Err(malformed("value is provided"));
            }
            Request::RequestPut(put) if put.ignore_lease && put.lease != 0 => {
                return Err(malformed("lease is provided"));
            }
            Request::RequestPut(put) => allow(Act::Create, &put.key, put.prev_kv)?,
            Request::RequestDeleteRange(delete) => allow(Act::Delete, &delete.key, delete.prev_kv)?,
            Request::RequestTxn(nested) => check(call, nested, ops_left)?,
        }
    }
    for succeeded in [true, false] {
        for op in operations(txn, succeeded) {
            let Request::RequestPut(put) = op else { continue };
            let writes_the_key = |other: &&Request| match other {
                Request::RequestPut(other) => other.key == put.key,
                Request::RequestDeleteRange(delete) => {
                    Keys::new(&delete.key, &delete.range_end).contains(&put.key)
                }
                _ => false,
            };
            if operations(txn, succeeded).filter(writes_the_key).count() > 1 {
                return Err(malformed("duplicate key given in txn request"));
            }
        }
    }
    Ok(())
}

/// The way that a transaction takes at one position.
#[derive(Default)]
struct Plan<'a> {
    /// Whether the compares hold, for each transaction on the way, depth first.
    branches: Vec<bool>,
    /// The newest revision that a range asks for.
    revision_max: i64,
    compares: Vec<&'a pb::Compare>,
    puts: Vec<&'a pb::PutRequest>,
    deletes: Vec<&'a pb::DeleteRangeRequest>,
}

fn unsupported(what: &str) -> Problem {
    Problem::unimplemented(format!("{what} is not implemented by Scribe Ledger; nothing was written"))
}

impl<'a> Plan<'a> {
    async fn choose(&mut self, snapshot: &Snapshot<'_>, txn: &'a pb::TxnRequest) -> Result<()> {
        let mut succeeded = true;
        for compare in &txn.compare {
            succeeded = succeeded && holds_for_all(snapshot, compare).await?;
        }
        self.compares.extend(&txn.compare);
        self.branches.push(succeeded);
        for op in operations(txn, succeeded) {
            match op {
                Request::RequestRange(range) => self.revision_max = self.revision_max.max(range.revision),
                Request::RequestPut(put) => self.puts.push(put),
                Request::RequestDeleteRange(delete) => self.deletes.push(delete),
                Request::RequestTxn(nested) => Box::pin(self.choose(snapshot, nested)).await?,
            }
        }
        Ok(())
    }

    /// The record to write, and the condition under which the plan still holds then.
    async fn write(&self, snapshot: &Snapshot<'_>) -> Result<Option<(Draft, Option<Condition>)>> {
        let (key, put) = match (&self.puts[..], &self.deletes[..]) {
            ([], []) => return Ok(None),
            ([put], []) if put.lease != 0 => {
                return Err(Problem::new(Code::NotFound, "requested lease not found"));
            }
            ([put], []) => (&put.key, Some(*put)),
            ([], [delete]) if Keys::new(&delete.key, &delete.range_end).is_single() => (&delete.key, None),
            ([], [_]) => return Err(unsupported("deleting a range of keys")),
            _ => return Err(unsupported("a transaction with more than one write")),
        };
        if self.compares.iter().any(|compare| compare.key != key || !compare.range_end.is_empty()) {
            return Err(unsupported("a transaction that compares other keys than the one it writes"));
        }
        let mut draft = Draft::new();
        match put {
            Some(put) => draft.put(key, &put.value)?,
            None => draft.delete(key)?,
        }
        let needs_key = put.is_none_or(|put| put.ignore_value || put.ignore_lease);
        if self.compares.is_empty() && !needs_key {
            return Ok(Some((draft, None)));
        }
        // Read without the caller's scope: a delete needs no grant to read, and no value leaves this function.
        let backend = &snapshot.call.app.backend;
        let read = || {
            ready(
                snapshot.position.0.checked_sub(1).map_or(Ok(None), |at| backend.reader.as_of(key, Seq(at))),
            )
        };
        let current =
            retry_after_repair(backend.repairs(), read).await?.filter(|record| record.op == Op::Put);
        let condition = match (current, put) {
            (None, None) => return Ok(None),
            (None, Some(_)) if needs_key => return Err(malformed("key not found")),
            (None, Some(_)) => Condition::Absent,
            (Some(current), Some(put)) if put.ignore_value => {
                draft.extend_value(&current.value)?;
                Condition::At(current.seq.0)
            }
            (Some(_), _) if self.compares.iter().all(|compare| tests_existence(compare)) => {
                Condition::Present
            }
            (Some(current), _) => Condition::At(current.seq.0),
        };
        Ok(Some((draft, Some(condition))))
    }
}

/// Whether a compare has the same result for every version of a key, as `version > 0` has.
fn tests_existence(compare: &pb::Compare) -> bool {
    use TargetUnion::{CreateRevision, ModRevision, Version};
    compare.target() != CompareTarget::Value
        && matches!(compare.target_union, Some(Version(0) | CreateRevision(0) | ModRevision(0)))
}

/// Without any key, the numbers compare as 0 and no compare of a value holds.
async fn holds_for_all(snapshot: &Snapshot<'_>, compare: &pb::Compare) -> Result<bool> {
    let mut pages = snapshot.pages(Keys::new(&compare.key, &compare.range_end));
    let mut has_keys = false;
    while let Some(page) = pages.next(usize::MAX).await? {
        if !page.iter().all(|kv| holds(compare, kv)) {
            return Ok(false);
        }
        has_keys |= !page.is_empty();
    }
    Ok(has_keys || (compare.target() != CompareTarget::Value && holds(compare, &pb::KeyValue::default())))
}

/// An operand of another kind than the target counts as zero, as in etcd.
fn holds(compare: &pb::Compare, kv: &pb::KeyValue) -> bool {
    let number = match (compare.target(), &compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(number)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => *number,
        _ => 0,
    };
    let order = match (compare.target(), &compare.target_union) {
        (CompareTarget::Version, _) => kv.version.cmp(&number),
        (CompareTarget::Create, _) => kv.create_revision.cmp(&number),
        (CompareTarget::Mod, _) => kv.mod_revision.cmp(&number),
        (CompareTarget::Lease, _) => kv.lease.cmp(&number),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => kv.value.cmp(value),
        (CompareTarget::Value, _) => kv.value.cmp(&Bytes::new()),
    };
    match compare.result() {
        CompareResult::Equal => order.is_eq(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
        CompareResult::NotEqual => order.is_ne(),
    }
}

/// Answers the operations on a plan's way. The snapshot begins just before the record, if one was written, and passes it.
async fn respond(
    snapshot: &mut Snapshot<'_>,
    txn: &pb::TxnRequest,
    branches: &mut std::slice::Iter<'_, bool>,
    has_written: bool,
) -> Result<pb::TxnResponse> {
    let (app, succeeded) = (&snapshot.call.app, branches.next() == Some(&true));
    let mut responses = Vec::new();
    for op in operations(txn, succeeded) {
        let response = match op {
            Request::RequestRange(range) => Response::ResponseRange(snapshot.range(range).await?),
            Request::RequestPut(put) => {
                let prev_kv = if put.prev_kv { snapshot.get(&put.key).await? } else { None };
                snapshot.position = snapshot.position.plus(1);
                Response::ResponsePut(pb::PutResponse { header: header(app, snapshot.position), prev_kv })
            }
            Request::RequestDeleteRange(delete) => {
                let prev_kv = if delete.prev_kv { snapshot.get(&delete.key).await? } else { None };
                snapshot.position = snapshot.position.plus(has_written.into());
                Response::ResponseDeleteRange(pb::DeleteRangeResponse {
                    header: header(app, snapshot.position),
                    deleted: has_written.into(),
                    prev_kvs: Vec::from_iter(prev_kv),
                })
            }
            Request::RequestTxn(nested) => {
                Response::ResponseTxn(Box::pin(respond(snapshot, nested, branches, has_written)).await?)
            }
        };
        responses.push(pb::ResponseOp { response: Some(response) });
    }
    Ok(pb::TxnResponse { header: header(app, snapshot.position), succeeded, responses })
}
