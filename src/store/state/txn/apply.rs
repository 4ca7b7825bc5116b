//! Applies a transaction: decides everything first, then appends all of its records or none.

use std::collections::BTreeSet;

use bytes::Bytes;
use types::{Op, Seq, error::Result};

use super::{Action, Bounds, Guard, TXN_DELETES_MAX, Txn, Write};
use crate::{
    segment::Note,
    state::{
        Run,
        batch::{Draft, check_client_key},
        memtable::Source,
        outcome::{Skipped, Why},
    },
};

/// The most records that apply goes through for all ranges of one transaction: some milliseconds.
const RECORDS_SINCE_MAX: u64 = 1 << 20;

/// The records that a transaction comes to.
#[derive(Default)]
struct Effects {
    draft: Draft,
    /// The lease of each operation; 0 for none.
    leases: Vec<i64>,
}

impl Effects {
    fn put(&mut self, key: &[u8], value: &[u8], lease: i64) -> Result<()> {
        self.leases.push(lease);
        self.draft.put(key, value)
    }

    fn delete(&mut self, key: &[u8]) -> Result<()> {
        self.leases.push(0);
        self.draft.delete(key)
    }
}

impl Txn {
    fn ranges(&self) -> u64 {
        let writes = if let Action::Write(writes) = &self.action { &writes[..] } else { &[] };
        let deleted = writes.iter().filter(|write| matches!(write, Write::DeleteRange { .. })).count();
        let is_range = |guard: &&Guard| match guard {
            Guard::Recheck(recheck) => !recheck.bounds.is_single(),
            other => matches!(other, Guard::Quiet(_)),
        };
        (deleted + self.guards.iter().filter(is_range).count()) as u64
    }
}

impl Run<'_> {
    /// Applies the transaction that operation `number` carries. Every member refuses an unreadable one alike.
    #[cold]
    pub(in crate::state) fn apply_txn(&mut self, number: u32, value: &[u8]) -> Result<()> {
        // The memtable holds these bytes and the records, so both count towards the end of the segment.
        self.record_bytes += value.len() as u64;
        let effects = match Txn::decode(value) {
            Some(txn) if self.guards_hold(&txn)? => self.act(txn)?,
            _ => None,
        };
        let why = match effects.map(|effects| self.append_effects(effects, number)).transpose()? {
            Some(1) => return Ok(()),
            Some(count) => Why::Expanded { count },
            None => Why::PreconditionFailed { newest: None },
        };
        self.skipped.push(Skipped { first_op: number, op_count: 1, why });
        Ok(())
    }

    fn guards_hold(&mut self, txn: &Txn) -> Result<bool> {
        let since = self.into.next_seq().checked_sub(txn.position);
        if since.is_none_or(|since| since.saturating_mul(txn.ranges()) > RECORDS_SINCE_MAX) {
            return Ok(false);
        }
        for guard in &txn.guards {
            let holds = match guard {
                Guard::Key(key, condition) => condition.holds(self.live_client_version(key)?),
                Guard::Quiet(bounds) => {
                    let mut is_quiet = true;
                    self.visit_since(txn.position, bounds, |_, _| is_quiet = false)?;
                    is_quiet
                }
                Guard::NoNewKeys(id) => self.leases.keys(*id).all(|(_, seq)| seq.0 < txn.position),
                Guard::Granted(lease) => self.leases.get(lease.id) == Some(*lease),
                Guard::Term(term) => self.term == *term,
                Guard::Recheck(recheck) => self.recheck(recheck, txn.position)?,
            };
            if !holds {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Grants or revokes a lease, and gives the records to append; none if the action is refused.
    fn act(&mut self, txn: Txn) -> Result<Option<Effects>> {
        let mut effects = Effects::default();
        match txn.action {
            Action::Write(writes) => return self.expand(writes, txn.position),
            Action::Grant(lease) if self.leases.admit_grant(lease.id, None).is_ok() => {
                self.leases.grant(lease)
            }
            Action::GrantTo(lease, owner) if self.leases.admit_grant(lease.id, Some(owner)).is_ok() => {
                self.leases.grant_to(*lease, owner)
            }
            Action::Revoke(id) if self.leases.get(id).is_some() => {
                for (key, seq) in self.leases.keys(id) {
                    if self.into.newest(key).is_none_or(|(newest, _)| newest == seq) {
                        effects.delete(key)?;
                    }
                }
                self.leases.revoke(id);
            }
            Action::Grant(_) | Action::GrantTo(..) | Action::Revoke(_) => return Ok(None),
        }
        Ok(Some(effects))
    }

    fn expand(&mut self, writes: Vec<Write>, position: u64) -> Result<Option<Effects>> {
        if self.leases.admit_writes(&writes).is_err() {
            return Ok(None);
        }
        let (mut effects, mut deleted) = (Effects::default(), BTreeSet::new());
        for write in writes {
            let keys: BTreeSet<Bytes> = match write {
                Write::Put { key, value, lease } => match effects.put(&key, &value, lease) {
                    Ok(()) => continue,
                    Err(_) => return Ok(None),
                },
                Write::Rewrite { key, value, lease } => match self.value_now(&key, value, position)? {
                    Some(value) if effects.put(&key, &value, lease).is_ok() => continue,
                    _ => return Ok(None),
                },
                Write::Delete(key) => {
                    self.live_client_version(&key)?.map(|_| key.into()).into_iter().collect()
                }
                Write::DeleteRange { bounds, live } => {
                    let mut live: BTreeSet<_> = live.into_iter().map(Bytes::from).collect();
                    self.visit_since(position, &bounds, |key, op| {
                        match op {
                            Op::Put => live.insert(Bytes::copy_from_slice(key)),
                            Op::Delete => live.remove(key),
                        };
                    })?;
                    live
                }
            };
            for key in keys {
                if deleted.insert(key.clone())
                    && (deleted.len() > TXN_DELETES_MAX || effects.delete(&key).is_err())
                {
                    return Ok(None);
                }
            }
        }
        Ok(Some(effects))
    }

    /// Appends the records as a batch of their own, and gives their number.
    fn append_effects(&mut self, Effects { mut draft, leases }: Effects, txn: u32) -> Result<u64> {
        let Some(last) = (draft.len() as u32).checked_sub(1) else { return Ok(0) };
        let sender = str::from_utf8(self.source.batch.sender(txn)).ok().filter(|sender| !sender.is_empty());
        draft.set_sender(sender.map(str::to_owned));
        let batch = self.batch_of(draft)?;
        self.make_way(&batch, 0..last + 1, txn)?;
        let mut source = Source::new(&batch, self.source.timestamp_ms);
        for ((number, op), lease) in (0..).zip(batch.ops()).zip(leases) {
            let seq = Seq(self.into.next_seq());
            self.into.push(&mut source, number, op.key);
            self.view.open.notes.push(Note { seq, before: number, after: last - number, lease });
            self.leases.attach(op.key, seq, lease);
        }
        // Members of an older release have no table of senders, and have to end the segment at the same record.
        self.record_bytes += batch.archive_bytes() as u64;
        Ok(batch.len() as u64)
    }

    pub(super) fn live_client_version(&self, key: &[u8]) -> Result<Option<Seq>> {
        check_client_key(key).map_or(Ok(None), |()| self.live_version(key))
    }

    pub(super) fn visit_since(
        &mut self,
        position: u64,
        bounds: &Bounds,
        mut visit: impl FnMut(&[u8], Op),
    ) -> Result<()> {
        let range = bounds.to_range();
        self.view.visit_ended_since(self.sealed, Seq(position), &range, &mut visit)?;
        self.view.open.records().visit_since(Seq(position), &range, &mut visit);
        Ok(())
    }
}
