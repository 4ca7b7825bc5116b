//! Transactions in the log: guards, and what happens if all of them hold. From feature level 5 on.
//!
//! A transaction travels as one operation of an ordinary batch: a put of [`TXN_KEY`], whose value is a version byte and an
//! rkyv archive of [`Txn`]. So it is batched, forwarded and recognised as a copy like any write. That put never becomes a
//! record: apply appends the transaction's own records in its place.
//!
//! The proposer reads values and walks ranges. Apply only checks what was written since.
//!
//! An archived enum is as large as its largest variant, so variants that were added later are boxed where they would be larger.

mod apply;
mod recheck;

use rkyv::{Archive, Deserialize, Serialize, rancor};
use types::error::Result;

pub use self::recheck::{Orders, Recheck, Rule};
use super::{
    batch::{Condition, Draft},
    entry,
    leases::KeyLease,
    shares::Owner,
};
use crate::index::KeyRange;

/// The key of the operation that carries a transaction. No client can write it.
pub const TXN_KEY: &[u8] = b"\0scribe\0txn";

/// The most keys that one transaction deletes. Like every bound in apply, it is a part of the format.
pub const TXN_DELETES_MAX: usize = 100_000;

const VERSION: u8 = 1;

/// One transaction.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Txn {
    /// The proposer has seen the records before this position.
    pub position: u64,
    /// If one of these fails, nothing happens.
    pub guards: Vec<Guard>,
    /// What happens otherwise.
    pub action: Action,
}

/// A half-open range of clients' keys.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// Inclusive.
    pub start: Vec<u8>,
    /// Exclusive; none for all keys from `start` on.
    pub end: Option<Vec<u8>>,
}

/// What has to hold when a transaction is applied.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub enum Guard {
    /// The newest version of this key meets the condition.
    Key(Vec<u8>, Condition),
    /// No key of this range was written since the transaction's position.
    Quiet(Bounds),
    /// No key was put under the lease with this id since the transaction's position.
    NoNewKeys(i64),
    /// This very lease exists, and not a later one with its id.
    Granted(KeyLease),
    /// The entry is of this Raft term.
    Term(u64),
    /// What was written since the transaction's position leaves the result of a compare as it was.
    Recheck(Box<Recheck>),
}

/// What a transaction does.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Writes in this order. A key that is put must not be put again or deleted.
    Write(Vec<Write>),
    /// Begins a lease.
    Grant(KeyLease),
    /// Ends the lease with this id and deletes its keys, in key order.
    Revoke(i64),
    /// Begins a lease that counts against an owner's share.
    GrantTo(Box<KeyLease>, Owner),
}

/// One write of a transaction.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Puts a key.
    Put {
        /// The key.
        key: Vec<u8>,
        /// Its value.
        value: Vec<u8>,
        /// The id of its lease; 0 for none.
        lease: i64,
    },
    /// Deletes this key if it has a value.
    Delete(Vec<u8>),
    /// Deletes the keys of a range that have a value, in key order.
    DeleteRange {
        /// The range.
        bounds: Bounds,
        /// Its live keys at the transaction's position. Apply corrects the list by what was written since.
        live: Vec<Vec<u8>>,
    },
    /// Puts a key with the value that it has when the transaction is applied.
    Rewrite {
        /// The key.
        key: Vec<u8>,
        /// Its value at the transaction's position.
        value: Vec<u8>,
        /// The id of its lease; 0 for none.
        lease: i64,
    },
}

impl Write {
    /// None for a delete.
    #[must_use]
    pub fn put_key_and_lease(&self) -> Option<(&[u8], i64)> {
        match self {
            Self::Put { key, lease, .. } | Self::Rewrite { key, lease, .. } => Some((key, *lease)),
            Self::Delete(_) | Self::DeleteRange { .. } => None,
        }
    }
}

impl Bounds {
    fn is_single(&self) -> bool {
        self.end.as_ref().and_then(|end| end.strip_suffix(&[0])) == Some(&self.start[..])
    }

    fn to_range(&self) -> KeyRange {
        self.end.iter().fold(KeyRange::all().from(&self.start), |range, end| range.before(end))
    }
}

impl Draft {
    /// A request that appends nothing, and only takes its writer's next number.
    ///
    /// # Errors
    /// [`Code::Internal`](types::error::Code::Internal) when memory is short.
    pub fn without_records() -> Result<Self> {
        Txn { position: 0, guards: Vec::new(), action: Action::Write(Vec::new()) }.to_draft()
    }
}

impl Txn {
    /// The request that carries the transaction. It is answered with the records that were appended, which may be none, or
    /// with `PreconditionFailed`.
    ///
    /// # Errors
    /// [`Code::TooLarge`](types::error::Code::TooLarge) beyond 1 GiB.
    pub fn to_draft(&self) -> Result<Draft> {
        let mut draft = Draft::new();
        draft.put_reserved(TXN_KEY, &entry::encode(VERSION, self, 256)?)?;
        Ok(draft)
    }

    fn decode(value: &[u8]) -> Option<Self> {
        rkyv::from_bytes::<Self, rancor::Error>(value.strip_prefix(&[VERSION])?).ok()
    }
}

#[cfg(test)]
mod tests;
