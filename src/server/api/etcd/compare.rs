//! The compares of a transaction, and which later writes leave their results as they are.

use std::cmp::Ordering;

use engine::read::Values;
use store::state::txn::{Orders, Rule};

use super::{
    keys::Keys,
    pb::{
        self,
        compare::{CompareResult, CompareTarget, TargetUnion},
    },
    range::Snapshot,
};
use crate::api::grpc::Result;

/// The result of one compare.
pub struct Compared {
    pub holds: bool,
    /// The keys that the result depends on: all, or the first for which the compare fails.
    pub keys: Keys,
    pub tolerance: Tolerance,
}

/// Which later puts cannot change a result.
pub enum Tolerance {
    None,
    /// All versions of a key have the same result, as for `version > 0`.
    AnyPut,
    Puts(Rule),
}

/// Without any key, the numbers compare as 0 and no compare of a value holds.
pub async fn evaluate(snapshot: &Snapshot<'_>, compare: &pb::Compare) -> Result<Compared> {
    let keys = Keys::new(&compare.key, &compare.range_end);
    let mut pages = snapshot.pages(keys.clone());
    if compare.target() != CompareTarget::Value {
        pages.values = Values::Skip;
    }
    let mut updates_max = None;
    while let Some(page) = pages.next(usize::MAX).await? {
        for kv in &page {
            let updates = harmless_updates(compare, kv);
            if !holds(compare, kv) {
                let tolerance = tolerance(compare, false, updates);
                return Ok(Compared { holds: false, keys: Keys::new(&kv.key, b""), tolerance });
            }
            updates_max = Some(updates.min(updates_max.unwrap_or(u64::MAX)));
        }
    }
    Ok(match updates_max {
        Some(updates) => Compared { holds: true, keys, tolerance: tolerance(compare, true, updates) },
        None => {
            let holds = compare.target() != CompareTarget::Value && holds(compare, &pb::KeyValue::default());
            Compared { holds, keys, tolerance: Tolerance::None }
        }
    })
}

/// How often a key can be put before its version or revision is bound to change the result.
fn harmless_updates(compare: &pb::Compare, kv: &pb::KeyValue) -> u64 {
    match (compare.target(), order(compare, kv)) {
        (CompareTarget::Version | CompareTarget::Mod, Ordering::Equal) => 0,
        (CompareTarget::Version, Ordering::Less) => number(compare).abs_diff(kv.version) - 1,
        _ => u64::MAX,
    }
}

fn tolerance(compare: &pb::Compare, result: bool, updates_max: u64) -> Tolerance {
    let (orders, number) = (Orders::of(|order| accepts(compare, order) == result), number(compare));
    Tolerance::Puts(match compare.target() {
        CompareTarget::Value => Rule::Value(orders, value(compare).to_vec()),
        CompareTarget::Lease => Rule::Lease(orders, number),
        _ if number <= 0 => return Tolerance::AnyPut,
        _ if updates_max == 0 => return Tolerance::None,
        CompareTarget::Mod => Rule::TxnEnd(orders, number.cast_unsigned() - 1),
        CompareTarget::Version | CompareTarget::Create => Rule::Updates(updates_max),
    })
}

/// An operand of another kind than the target counts as zero, as in etcd.
fn number(compare: &pb::Compare) -> i64 {
    match (compare.target(), &compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(number)))
        | (CompareTarget::Create, Some(TargetUnion::CreateRevision(number)))
        | (CompareTarget::Mod, Some(TargetUnion::ModRevision(number)))
        | (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => *number,
        _ => 0,
    }
}

fn value(compare: &pb::Compare) -> &[u8] {
    if let Some(TargetUnion::Value(value)) = &compare.target_union { value } else { &[] }
}

fn holds(compare: &pb::Compare, kv: &pb::KeyValue) -> bool {
    accepts(compare, order(compare, kv))
}

fn order(compare: &pb::Compare, kv: &pb::KeyValue) -> Ordering {
    match compare.target() {
        CompareTarget::Version => kv.version.cmp(&number(compare)),
        CompareTarget::Create => kv.create_revision.cmp(&number(compare)),
        CompareTarget::Mod => kv.mod_revision.cmp(&number(compare)),
        CompareTarget::Lease => kv.lease.cmp(&number(compare)),
        CompareTarget::Value => kv.value[..].cmp(value(compare)),
    }
}

fn accepts(compare: &pb::Compare, order: Ordering) -> bool {
    match compare.result() {
        CompareResult::Equal => order.is_eq(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
        CompareResult::NotEqual => order.is_ne(),
    }
}
