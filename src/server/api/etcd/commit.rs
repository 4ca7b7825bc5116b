//! Brings a planned transaction into the log, as a plain write where that means the same.

use std::{iter::repeat_n, ops::Range, time::Duration};

use base::access::Act;
use engine::read::Consistency;
use proof::stream_name::seq_in_key;
use replication::pipeline::message::Written;
use store::state::{
    batch::{Condition, Draft},
    txn::{Action, Guard, Txn, Write},
};
use tokio::time::timeout;
use types::{Op, Seq, error::Code};

use crate::api::{
    grpc::{Call, Result, messages::Room},
    ops::write,
    request::headers::WriteOptions,
    response::problem::Problem,
};

/// How often a request is evaluated while others keep changing what it has read.
const ATTEMPTS_MAX: usize = 16;
/// How long a follower may take to apply a write that the leader has answered.
const APPLY_PATIENCE: Duration = Duration::from_secs(10);

/// Counts the evaluations of one request.
#[derive(Default)]
pub struct Attempts(usize);

impl Attempts {
    /// Begins an attempt, and says whether it reads behind a barrier. The first one saves the barrier, and so counts only if
    /// it writes: the guards then vouch for what it has read.
    pub async fn next(&mut self, call: &Call) -> Result<bool> {
        self.0 += 1;
        match self.0 {
            1 => return Ok(false),
            ..=ATTEMPTS_MAX => call.app.backend.barrier(Consistency::Linearizable).await?,
            _ => {
                return Err(Problem::new(
                    Code::Overloaded,
                    "the transaction conflicted repeatedly with other writes to its keys; nothing was written",
                ));
            }
        }
        Ok(true)
    }
}

/// The positions of the records that were appended, once this member has them; none if the request is to be evaluated again.
pub async fn commit(call: &Call, room: &mut Room, txn: Txn, is_fresh: bool) -> Result<Option<Range<Seq>>> {
    let result = match Plain::of(call, &txn)? {
        Some(plain) => {
            drop(txn);
            plain.submit(call, room).await
        }
        None => submit(call, room, txn).await,
    };
    let Written { first_seq, count, .. } = match result {
        Err(problem) if problem.slug() == Code::PreconditionFailed.slug() => return Ok(None),
        // A stale read may have chosen a branch that the caller cannot take.
        Err(problem) if problem.slug() == Code::Forbidden.slug() && !is_fresh => return Ok(None),
        result => result?,
    };
    let end = first_seq.plus(count);
    if let Some(last) = end.0.checked_sub(1) {
        let applied = timeout(APPLY_PATIENCE, call.app.backend.written_beyond(Seq(last)));
        applied.await.map_err(|_| Problem::new(Code::OutcomeUnknown, "this member is behind the leader"))?;
    }
    Ok(Some(first_seq..end))
}

/// One record with a condition on its own key.
struct Plain {
    draft: Draft,
    condition: Option<Condition>,
}

impl Plain {
    fn of(call: &Call, txn: &Txn) -> Result<Option<Self>> {
        let Action::Write(writes) = &txn.action else { return Ok(None) };
        let (key, value) = match &writes[..] {
            [Write::Put { key, value, lease: 0 }] => (key, Some(value)),
            // A transaction frees a leased key's room in the table at once.
            [Write::Delete(key)] if !call.app.backend.live()?.with_leases(|leases| leases.lists(key)) => {
                (key, None)
            }
            _ => return Ok(None),
        };
        let condition = match &txn.guards[..] {
            [] => value.is_none().then_some(Condition::Present),
            [Guard::Key(guarded, condition)] if guarded == key => Some(*condition),
            _ => return Ok(None),
        };
        let mut draft = Draft::new();
        match value {
            Some(value) => draft.put(key, value)?,
            None => draft.delete(key)?,
        }
        Ok(Some(Self { draft, condition }))
    }

    async fn submit(self, call: &Call, room: &mut Room) -> Result<Written> {
        let Self { draft, condition } = self;
        let (permit, options) =
            (room.take_permit(draft.bytes()).await?, WriteOptions { condition, ..Default::default() });
        match write::submit(&call.app, &call.scope, permit, draft, options).await {
            // The guard has added a condition, for a caller that may only create.
            Err(problem) if problem.slug() == Code::PreconditionFailed.slug() && condition.is_none() => {
                Err(Problem::new(Code::Forbidden, "the append grant can only create keys, not change them"))
            }
            done => Ok(done?.written),
        }
    }
}

/// The caller has checked the grants for deletes. Puts need more than `append` here, as in a batch of HTTP.
async fn submit(call: &Call, room: &mut Room, txn: Txn) -> Result<Written> {
    let (mut puts, mut deletes) = (0, usize::from(!matches!(txn.action, Action::Write(_))));
    let mut may_have_events = false;
    if let Action::Write(writes) = &txn.action {
        for write in writes {
            match write {
                Write::Put { key, .. } | Write::Rewrite { key, .. } => {
                    call.scope.allow(Act::Write, key)?;
                    puts += 1;
                    may_have_events |= seq_in_key(key).is_some();
                }
                Write::Delete(_) => deletes += 1,
                Write::DeleteRange { live, .. } => deletes += live.len(),
            }
        }
    }
    let mut draft = txn.to_draft()?;
    draft.set_sender(may_have_events.then(|| call.scope.sender()).flatten());
    drop(txn);
    let permit = room.take_permit(draft.bytes()).await?;
    let audit =
        |deletes| call.scope.begin_write(repeat_n(Op::Put, puts).chain(repeat_n(Op::Delete, deletes)));
    // The expected records are audited as unconfirmed unless the outcome becomes known.
    let expected = audit(deletes);
    let outcome = timeout(call.app.limits.write_timeout(), permit.submit(draft)).await;
    let outcome = outcome
        .map_err(|_| Problem::new(Code::OutcomeUnknown, "the write timed out and may still be committed"))?;
    if !outcome.as_ref().is_err_and(|error| error.code() == Code::OutcomeUnknown) {
        expected.cancel();
    }
    let written @ Written { first_seq, count, .. } = outcome?;
    if count > 0 {
        audit((count as usize).saturating_sub(puts)).stored(first_seq.0..first_seq.0 + count);
    }
    Ok(written)
}
