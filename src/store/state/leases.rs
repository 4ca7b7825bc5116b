//! The leases of etcd's API, and the keys that end with them. Their deadlines are the leader's (`cluster::leases`).
//!
//! A plain write does not look here, so the table may list a key that was overwritten in the open segment. Users of a lease's
//! keys check them against the open memtable, and the end of a segment takes such keys out.
//!
//! A segment in which the table changed has a block of leases, an rkyv archive: the changes, or the whole table once the
//! changes since the last whole one outnumber its rows. So a start reads about twice the table, however old the ledger is.

use std::{borrow::Borrow, collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use rkyv::{Archive, Deserialize, Serialize, rancor};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{
    State,
    memtable::Memtable,
    shares::{Owner, Shares},
    txn::Write,
};
use crate::{sealed::ListedSegment, segment::Segment};

/// The most leases at one time.
pub const LEASES_MAX: usize = 100_000;
/// The most keys of one lease.
pub const LEASE_KEYS_MAX: usize = 100_000;
/// The most keys of all leases together.
pub const LEASED_KEYS_MAX: usize = 500_000;

/// A lease on keys, which has nothing to do with a leader's lease for reads.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyLease {
    /// Never 0.
    pub id: i64,
    /// For how long the lease lasts after each keepalive.
    pub ttl_secs: u64,
    /// A random number that tells two grants of one id apart.
    pub nonce: u64,
}

/// Why the table refuses a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseRefusal {
    /// No lease has this id.
    NotFound,
    /// A lease has this id already.
    Exists,
    /// [`LEASES_MAX`].
    TooManyLeases,
    /// [`LEASE_KEYS_MAX`] or [`LEASED_KEYS_MAX`].
    TooManyKeys,
    /// The owner holds its [share](super::shares) of the leases or of the leased keys.
    OverShare,
}

#[derive(Archive, Serialize, Deserialize, Debug)]
enum Change {
    Grant(KeyLease),
    Revoke(i64),
    /// Moves a key to a lease, or with id 0 out of the table.
    Attach {
        key: Vec<u8>,
        seq: u64,
        lease: i64,
    },
    /// Follows the grant of the lease with this id.
    Own(i64, Owner),
}

#[derive(Archive, Serialize, Deserialize, Debug, Default)]
struct Block {
    /// Whether the changes begin from an empty table.
    is_whole: bool,
    changes: Vec<Change>,
}

#[derive(Debug)]
struct Row {
    lease: KeyLease,
    owner: Option<Owner>,
    /// Each with the position of its put.
    keys: BTreeMap<Bytes, Seq>,
}

/// The table.
#[derive(Debug, Default)]
pub struct Leases {
    by_id: BTreeMap<i64, Row>,
    by_key: BTreeMap<Bytes, i64>,
    lease_shares: Shares,
    /// A key counts for the owner of its lease.
    key_shares: Shares,
    /// The open segment's block. A whole one is filled when the segment ends.
    block: Block,
    changes_since_whole: usize,
}

impl Leases {
    /// The table at the end of the newest sealed segment.
    pub(crate) fn open(segments: &[Arc<ListedSegment>]) -> Result<Self> {
        Self::behind(
            segments.iter().rev().filter(|segment| segment.flags().has_leases).map(|segment| segment.open()),
        )
    }

    /// The table at the end of these segments, of which the newest comes first. Takes only as many as it needs.
    ///
    /// # Errors
    /// [`Code::Corrupt`], [`Code::Io`].
    pub fn behind(mut segments: impl Iterator<Item = Result<impl Borrow<Segment>>>) -> Result<Self> {
        let mut blocks: Vec<Block> = Vec::new();
        while !blocks.last().is_some_and(|block| block.is_whole)
            && let Some(segment) = segments.next().transpose()?
        {
            let segment = segment.borrow();
            let Some(bytes) = segment.leases()? else { continue };
            blocks.push(rkyv::from_bytes::<Block, rancor::Error>(&bytes).map_err(|error| {
                Error::new(
                    Code::Corrupt,
                    format!("the leases of {} cannot be read: {error}", segment.path().display()),
                )
            })?);
        }
        let mut leases = Self::default();
        for block in blocks.iter().rev() {
            block.changes.iter().for_each(|change| leases.apply(change));
            leases.changes_since_whole += if block.is_whole { 0 } else { block.changes.len() };
        }
        Ok(leases)
    }

    /// The lease with this id.
    #[must_use]
    pub fn get(&self, id: i64) -> Option<KeyLease> {
        self.by_id.get(&id).map(|row| row.lease)
    }

    /// All leases, by id.
    #[must_use]
    pub fn all(&self) -> Vec<KeyLease> {
        self.by_id.values().map(|row| row.lease).collect()
    }

    /// The longest prefix of all keys that are listed for a lease; none if it has no keys.
    #[must_use]
    pub fn common_prefix(&self, id: i64) -> Option<Bytes> {
        let keys = &self.by_id.get(&id)?.keys;
        let (first, last) = (keys.first_key_value()?.0, keys.last_key_value()?.0);
        Some(first.slice(..first.iter().zip(last.iter()).take_while(|(a, b)| a == b).count()))
    }

    /// The keys of all leases, in order.
    pub fn all_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.by_key.keys()
    }

    /// Whether a key takes room in the table.
    #[must_use]
    pub fn lists(&self, key: &[u8]) -> bool {
        self.by_key.contains_key(key)
    }

    /// Checks that a lease with this id can be granted.
    ///
    /// # Errors
    /// Why not.
    pub fn admit_grant(&self, id: i64, owner: Option<Owner>) -> Result<(), LeaseRefusal> {
        if id == 0 || self.by_id.contains_key(&id) {
            return Err(LeaseRefusal::Exists);
        }
        match LEASES_MAX.saturating_sub(self.by_id.len()) {
            0 => Err(LeaseRefusal::TooManyLeases),
            free if self.lease_shares.admits(owner, free) => Ok(()),
            _ => Err(LeaseRefusal::OverShare),
        }
    }

    /// Checks that the leases of all puts exist and have room.
    ///
    /// # Errors
    /// Why not.
    pub fn admit_writes(&self, writes: &[Write]) -> Result<(), LeaseRefusal> {
        let (mut total, mut counts) = (self.by_key.len(), BTreeMap::new());
        for write in writes {
            let Some((key, id @ (..=-1 | 1..))) = write.put_key_and_lease() else { continue };
            let Row { keys, owner, .. } = self.by_id.get(&id).ok_or(LeaseRefusal::NotFound)?;
            let count = counts.entry(id).or_insert(keys.len());
            *count += usize::from(!keys.contains_key(key));
            total += usize::from(!self.lists(key));
            if *count > LEASE_KEYS_MAX || total > LEASED_KEYS_MAX {
                return Err(LeaseRefusal::TooManyKeys);
            }
            // One transaction may exceed the share by its own few keys.
            if !self.lists(key) && !self.key_shares.admits(*owner, LEASED_KEYS_MAX - self.by_key.len()) {
                return Err(LeaseRefusal::OverShare);
            }
        }
        Ok(())
    }

    /// The keys that are listed for a lease, in order.
    pub(super) fn keys(&self, id: i64) -> impl Iterator<Item = (&Bytes, Seq)> {
        self.by_id.get(&id).into_iter().flat_map(|row| &row.keys).map(|(key, seq)| (key, *seq))
    }

    pub(super) fn grant(&mut self, lease: KeyLease) {
        self.change(Change::Grant(lease));
    }

    pub(super) fn grant_to(&mut self, lease: KeyLease, owner: Owner) {
        self.grant(lease);
        self.change(Change::Own(lease.id, owner));
    }

    pub(super) fn revoke(&mut self, id: i64) {
        self.change(Change::Revoke(id));
    }

    /// Notes a key's newest record, which has this lease or, with id 0, none.
    pub(super) fn attach(&mut self, key: &[u8], seq: Seq, lease: i64) {
        if lease != 0 || self.lists(key) {
            self.change(Change::Attach { key: key.to_vec(), seq: seq.0, lease });
        }
    }

    fn change(&mut self, change: Change) {
        self.apply(&change);
        self.changes_since_whole += 1;
        if self.changes_since_whole > self.by_id.len() + self.by_key.len() {
            self.block = Block { is_whole: true, changes: Vec::new() };
        } else if !self.block.is_whole {
            self.block.changes.push(change);
        }
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Grant(lease) => {
                drop(self.by_id.insert(lease.id, Row { lease: *lease, owner: None, keys: BTreeMap::new() }))
            }
            Change::Own(id, owner) => {
                if let Some(row) = self.by_id.get_mut(id) {
                    row.owner = Some(*owner);
                    self.lease_shares.take(row.owner);
                }
            }
            Change::Revoke(id) => {
                let Some(row) = self.by_id.remove(id) else { return };
                self.lease_shares.release(row.owner);
                for key in row.keys.keys() {
                    self.key_shares.release(row.owner);
                    self.by_key.remove(key);
                }
            }
            Change::Attach { key, seq, lease } => {
                if let Some(row) = self.by_key.remove(&key[..]).and_then(|id| self.by_id.get_mut(&id)) {
                    row.keys.remove(&key[..]);
                    self.key_shares.release(row.owner);
                }
                if let Some(row) = self.by_id.get_mut(lease) {
                    let key = Bytes::copy_from_slice(key);
                    row.keys.insert(key.clone(), Seq(*seq));
                    self.by_key.insert(key, *lease);
                    self.key_shares.take(row.owner);
                }
            }
        }
    }

    /// Takes out the keys that the ending segment has overwritten, and gives its block: no bytes if nothing changed.
    pub(super) fn end_segment(&mut self, open: &Memtable) -> Result<Vec<u8>> {
        let listed = self.by_id.values().flat_map(|row| &row.keys);
        let overwritten: Vec<_> = listed
            .filter(|(key, seq)| is_overwritten(open, key, **seq))
            .map(|(key, _)| key.clone())
            .collect();
        overwritten.iter().for_each(|key| self.attach(key, Seq(0), 0));
        let mut block = std::mem::take(&mut self.block);
        if block.is_whole {
            self.changes_since_whole = 0;
            for Row { lease, owner, keys } in self.by_id.values() {
                block.changes.push(Change::Grant(*lease));
                block.changes.extend(owner.map(|owner| Change::Own(lease.id, owner)));
                let attached = keys.iter().map(|(key, seq)| Change::Attach {
                    key: key.to_vec(),
                    seq: seq.0,
                    lease: lease.id,
                });
                block.changes.extend(attached);
            }
        } else if block.changes.is_empty() {
            return Ok(Vec::new());
        }
        rkyv::api::high::to_bytes_in::<_, rancor::Error>(&block, Vec::new()).map_err(|error| {
            Error::new(Code::Internal, format!("building a block of leases failed: {error}"))
        })
    }
}

fn is_overwritten(open: &Memtable, key: &[u8], put: Seq) -> bool {
    open.version_below(key, Seq(u64::MAX)).is_some_and(|newest| newest.seq > put)
}

impl State {
    /// Looks at the leases between two entries. Apply waits meanwhile.
    pub fn with_leases<T>(&self, look: impl FnOnce(&Leases) -> T) -> T {
        look(&self.writer.lock().leases)
    }

    /// The keys that the end of a lease would delete now, in order.
    #[must_use]
    pub fn leased_keys(&self, id: i64) -> Vec<Bytes> {
        let view = self.view.load_full();
        let listed: Vec<_> =
            self.with_leases(|leases| leases.keys(id).map(|(key, seq)| (key.clone(), seq)).collect());
        listed
            .into_iter()
            .filter(|(key, seq)| !is_overwritten(&view.open, key, *seq))
            .map(|(key, _)| key)
            .collect()
    }

    /// The Raft term of the last applied entry.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.writer.lock().term
    }
}
