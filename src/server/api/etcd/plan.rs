//! Evaluates a transaction at one position: which way it takes, what it writes, and the guards under which that stays true.

use std::{cmp::Ordering, collections::BTreeMap};

use base::access::Act;
use bytes::Bytes;
use engine::read::{RangeAt, Record, Values};
use store::state::{
    batch::{Condition, check_client_key},
    leases::LeaseRefusal,
    txn::{Action, Bounds, Guard, Orders, Recheck, Rule, TXN_DELETES_MAX, Txn, Write},
};

use super::{
    compare::{Compared, Tolerance, evaluate},
    errors::over_limit,
    keys::{Keys, successor},
    lease::allow_use,
    pb::{self, request_op::Request},
    position_of,
    range::Snapshot,
    read,
};
use crate::api::{
    grpc::{Result, malformed},
    ops::blocking::in_place,
};

pub struct Plan {
    /// Whether the compares hold, for each transaction on the way, depth first.
    pub branches: Vec<bool>,
    /// None if nothing would be written.
    pub txn: Option<Txn>,
}

impl Plan {
    pub async fn make(snapshot: &Snapshot<'_>, request: &pb::TxnRequest) -> Result<Self> {
        let mut way = Way::default();
        way.choose(snapshot, request).await?;
        let mut planner = Planner {
            snapshot: snapshot.clone(),
            conditions: BTreeMap::new(),
            guards: Vec::new(),
            deletes: 0,
            bytes_read: 0,
        };
        let mut writes = Vec::new();
        for op in &way.ops {
            match op {
                Request::RequestPut(put) => writes.push(planner.put(put).await?),
                Request::RequestDeleteRange(delete) => writes.extend(planner.delete(delete).await?),
                Request::RequestRange(_) | Request::RequestTxn(_) => {}
            }
        }
        position_of(way.revision_max, snapshot.position)?;
        if planner.deletes == 0 && !writes.iter().any(|write| write.put_key_and_lease().is_some()) {
            return Ok(Self { branches: way.branches, txn: None });
        }
        if writes.iter().filter_map(Write::put_key_and_lease).any(|(_, lease)| lease != 0) {
            snapshot.call.app.backend.live()?.with_leases(|leases| leases.admit_writes(&writes))?;
        }
        try_reads(snapshot.clone(), &way.ops).await?;
        let guards = planner.guards(way.decisive).await?;
        let txn = Txn { position: snapshot.position.0, guards, action: Action::Write(writes) };
        Ok(Self { branches: way.branches, txn: Some(txn) })
    }
}

pub fn operations(txn: &pb::TxnRequest, succeeded: bool) -> impl Iterator<Item = &Request> {
    let branch = if succeeded { &txn.success } else { &txn.failure };
    branch.iter().filter_map(|op| op.request.as_ref())
}

/// The read that answers `prev_kv`.
pub fn previous(key: &Bytes, range_end: &Bytes) -> pb::RangeRequest {
    pb::RangeRequest { key: key.clone(), range_end: range_end.clone(), ..Default::default() }
}

/// Reads what the answer will need, so that one which is too large or in an unreachable archive is refused before the write.
async fn try_reads(mut snapshot: Snapshot<'_>, ops: &[&Request]) -> Result<()> {
    let mut written: Vec<Keys> = Vec::new();
    for op in ops {
        let (range, is_read) = match op {
            Request::RequestRange(range) => (range.clone(), true),
            Request::RequestPut(put) => (previous(&put.key, &Bytes::new()), put.prev_kv),
            Request::RequestDeleteRange(delete) => (previous(&delete.key, &delete.range_end), delete.prev_kv),
            Request::RequestTxn(_) => continue,
        };
        let keys = Keys::new(&range.key, &range.range_end);
        if is_read && (range.revision > 0 || !written.iter().any(|earlier| earlier.covers(&keys))) {
            snapshot.range(&range).await?;
        }
        if !matches!(op, Request::RequestRange(_)) {
            written.push(keys);
        }
    }
    Ok(())
}

/// The way through a request. As in etcd, nested compares do not see the writes before them.
#[derive(Default)]
struct Way<'a> {
    branches: Vec<bool>,
    /// The newest revision that a range asks for.
    revision_max: i64,
    /// The compares that the way depends on: all that hold, or the first that fails.
    decisive: Vec<Compared>,
    ops: Vec<&'a Request>,
}

impl<'a> Way<'a> {
    async fn choose(&mut self, snapshot: &Snapshot<'_>, txn: &'a pb::TxnRequest) -> Result<()> {
        let (earlier, mut holds) = (self.decisive.len(), true);
        for compare in &txn.compare {
            let compared = evaluate(snapshot, compare).await?;
            holds = compared.holds;
            if !holds {
                self.decisive.truncate(earlier);
                self.decisive.push(compared);
                break;
            }
            self.decisive.push(compared);
        }
        self.branches.push(holds);
        for op in operations(txn, holds) {
            self.ops.push(op);
            match op {
                Request::RequestRange(range) => self.revision_max = self.revision_max.max(range.revision),
                Request::RequestPut(_) | Request::RequestDeleteRange(_) => {}
                Request::RequestTxn(nested) => Box::pin(self.choose(snapshot, nested)).await?,
            }
        }
        Ok(())
    }
}

/// A write needs no grant to read, and nothing that is read here is shown.
struct Planner<'a> {
    snapshot: Snapshot<'a>,
    conditions: BTreeMap<Bytes, Condition>,
    /// All guards but `conditions`.
    guards: Vec<Guard>,
    /// Live keys that the deletes have found.
    deletes: usize,
    /// Of the keys and values that the transaction takes from the ledger.
    bytes_read: usize,
}

impl Planner<'_> {
    async fn current(&self, act: Act, key: &[u8], values: Values) -> Result<Option<Record>> {
        let (call, position) = (self.snapshot.call, self.snapshot.position);
        let reader = call.app.backend.live()?.reader(&call.scope).with(values);
        Ok(in_place(&call.app, call.scope.holder(), |meter| reader.before_write(act, key, position, meter))
            .await?)
    }

    fn recheck(&mut self, keys: &Keys, rule: Rule) {
        self.guards.push(Guard::Recheck(Box::new(Recheck { bounds: keys.bounds(), rule })));
    }

    fn count(&mut self, deletes: usize, bytes: usize) -> Result<()> {
        self.deletes += deletes;
        self.bytes_read += bytes;
        if self.deletes > TXN_DELETES_MAX {
            return Err(over_limit(format!(
                "a request can delete at most {TXN_DELETES_MAX} keys: delete smaller ranges"
            )));
        }
        if self.bytes_read > self.snapshot.call.app.limits.max_batch_request_bytes() {
            return Err(over_limit(
                "the writes would exceed limits.max_batch_request_bytes: split them".into(),
            ));
        }
        Ok(())
    }

    async fn put(&mut self, put: &pb::PutRequest) -> Result<Write> {
        let (app, mut value, mut lease) = (&self.snapshot.call.app, put.value.clone(), put.lease);
        if put.ignore_value || put.ignore_lease {
            let values = if put.ignore_value { Values::Read } else { Values::Skip };
            let current = self
                .current(Act::Create, &put.key, values)
                .await?
                .ok_or_else(|| malformed("key not found"))?;
            let seq = current.seq;
            if put.ignore_value {
                value = current.value;
                self.count(0, value.len())?;
            }
            if put.ignore_lease {
                lease = read(self.snapshot.call, move |reader, _| reader.note(seq)).await?.lease;
                self.recheck(&Keys::new(&put.key, b""), Rule::Lease(Orders::of(Ordering::is_eq), lease));
            }
        }
        if lease != 0 {
            app.backend.live()?.with_leases(|leases| leases.get(lease)).ok_or(LeaseRefusal::NotFound)?;
        }
        if put.lease != 0 {
            allow_use(self.snapshot.call, put.lease).await?;
        }
        let (key, value) = (put.key.to_vec(), value.to_vec());
        Ok(if put.ignore_value {
            Write::Rewrite { key, value, lease }
        } else {
            Write::Put { key, value, lease }
        })
    }

    async fn delete(&mut self, delete: &pb::DeleteRangeRequest) -> Result<Option<Write>> {
        let keys = Keys::new(&delete.key, &delete.range_end);
        if keys.is_empty() {
            return Ok(None);
        }
        if keys.is_single() {
            let is_live = self.current(Act::Delete, &delete.key, Values::Skip).await?.is_some();
            self.count(is_live.into(), 0)?;
            return Ok(Some(Write::Delete(delete.key.to_vec())));
        }
        let (Bounds { start, end }, mut live) = (keys.bounds(), Vec::new());
        let mut next = Some(start);
        while let Some(start) = next {
            let rest = RangeAt { start, end: end.clone(), position: self.snapshot.position };
            let (some, last) =
                read(self.snapshot.call, move |reader, _| reader.list_to_delete(&rest)).await?;
            self.count(some.len(), some.iter().map(Vec::len).sum())?;
            live.extend(some);
            next = last.as_deref().map(successor);
        }
        Ok(Some(Write::DeleteRange { bounds: keys.bounds(), live }))
    }

    async fn guards(mut self, compares: Vec<Compared>) -> Result<Vec<Guard>> {
        for Compared { keys, tolerance, .. } in compares {
            match tolerance {
                Tolerance::Puts(rule) => self.recheck(&keys, rule),
                Tolerance::AnyPut if keys.is_single() => {
                    self.conditions.entry(keys.start).or_insert(Condition::Present);
                }
                Tolerance::AnyPut => self.recheck(&keys, Rule::TxnEnd(Orders::of(|_| true), 0)),
                _ if !keys.is_single() => self.guards.push(Guard::Quiet(keys.bounds())),
                _ if check_client_key(&keys.start).is_err() => {}
                _ => {
                    let current = self.current(Act::Read, &keys.start, Values::Skip).await?;
                    self.conditions.insert(
                        keys.start,
                        current.map_or(Condition::Absent, |put| Condition::At(put.seq.0)),
                    );
                }
            }
        }
        // The cheap guards come first.
        let of_keys = self.conditions.into_iter().map(|(key, condition)| Guard::Key(key.to_vec(), condition));
        Ok(of_keys.chain(self.guards).collect())
    }
}
