//! Checks the form of both branches of a transaction, and the caller's grants for both.

use std::collections::BTreeSet;

use base::access::{Act, Scope};
use bytes::Bytes;
use store::state::batch::check_client_key;
use types::{VALUE_BYTES_MAX, error::Code};

use super::{
    keys::Keys,
    pb::{
        self,
        compare::{CompareResult, CompareTarget},
        request_op::Request,
    },
    range::{self, require_key},
};
use crate::api::{
    grpc::{Call, Result, known, malformed},
    response::problem::Problem,
};

/// etcd's default for the compares, and for the operations of each branch. A nested transaction gets what is left.
const OPS_MAX: usize = 128;
/// Compares and operations of all branches and depths together, which the rule above hardly bounds.
const ALL_OPS_MAX: usize = 4_096;

pub fn check(call: &Call, txn: &pb::TxnRequest) -> Result<()> {
    Checker { call, ops: 0 }.txn(txn, OPS_MAX).map(drop)
}

struct Checker<'a> {
    call: &'a Call,
    ops: usize,
}

/// What some operations may write, whichever branches they take.
#[derive(Default)]
struct Footprint {
    puts: BTreeSet<Bytes>,
    deletes: Vec<Keys>,
}

impl Footprint {
    fn deletes_a_put_of(&self, other: &Self) -> bool {
        self.deletes
            .iter()
            .any(|keys| other.puts.range(keys.start.clone()..).next().is_some_and(|key| keys.ends_after(key)))
    }

    fn add(&mut self, other: Self) {
        self.puts.extend(other.puts);
        self.deletes.extend(other.deletes);
    }
}

impl Checker<'_> {
    fn txn(&mut self, txn: &pb::TxnRequest, ops_max: usize) -> Result<Footprint> {
        let ops = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
        self.ops += txn.compare.len() + txn.success.len() + txn.failure.len();
        if ops > ops_max || self.ops > ALL_OPS_MAX {
            return Err(malformed("too many operations in txn request"));
        }
        for compare in &txn.compare {
            require_key(&compare.key)?;
            known::<CompareResult>("result", compare.result)?;
            known::<CompareTarget>("target", compare.target)?;
            Keys::new(&compare.key, &compare.range_end).allow_reading(&self.call.scope)?;
        }
        let mut either = self.branch(&txn.success, ops_max - ops)?;
        either.add(self.branch(&txn.failure, ops_max - ops)?);
        Ok(either)
    }

    fn branch(&mut self, ops: &[pb::RequestOp], ops_max: usize) -> Result<Footprint> {
        let mut all = Footprint::default();
        for op in ops {
            let mut one = Footprint::default();
            match op.request.as_ref().ok_or_else(|| malformed("key not found"))? {
                Request::RequestRange(request) => range::check(self.call, request)?,
                Request::RequestPut(put) => {
                    check_put(&self.call.scope, put)?;
                    one.puts.insert(put.key.clone());
                }
                Request::RequestDeleteRange(delete) => {
                    one.deletes.push(check_delete(&self.call.scope, delete)?)
                }
                Request::RequestTxn(nested) => one = self.txn(nested, ops_max)?,
            }
            if !all.puts.is_disjoint(&one.puts) || all.deletes_a_put_of(&one) || one.deletes_a_put_of(&all) {
                return Err(malformed("duplicate key given in txn request"));
            }
            all.add(one);
        }
        Ok(all)
    }
}

fn check_put(scope: &Scope, put: &pb::PutRequest) -> Result<()> {
    require_key(&put.key)?;
    if put.ignore_value && !put.value.is_empty() {
        return Err(malformed("value is provided"));
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(malformed("lease is provided"));
    }
    if put.value.len() > VALUE_BYTES_MAX {
        return Err(Problem::new(
            Code::TooLarge,
            format!("the value exceeds the limit of {VALUE_BYTES_MAX} bytes"),
        ));
    }
    check_client_key(&put.key)?;
    if put.prev_kv {
        scope.allow(Act::Read, &put.key)?;
    }
    // The end of the lease deletes the key on the caller's behalf.
    if put.lease != 0 {
        scope.allow(Act::Delete, &put.key)?;
    }
    Ok(scope.allow(Act::Create, &put.key)?)
}

fn check_delete(scope: &Scope, delete: &pb::DeleteRangeRequest) -> Result<Keys> {
    require_key(&delete.key)?;
    let keys = Keys::new(&delete.key, &delete.range_end);
    if keys.is_single() {
        check_client_key(&delete.key)?;
    }
    if delete.prev_kv {
        keys.allow_reading(scope)?;
    }
    scope.allow(Act::Delete, &keys.prefix())?;
    Ok(keys)
}
