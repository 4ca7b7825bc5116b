//! What an operator changes: the policy, and requests to erase.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use base::{memory::Meter, options::Consistency};
use proof::{
    retention::{Change, Origin, POSITIONS_MAX, Policy, Request, Retention},
    stream_name::StreamName,
};
use store::state::Values;
use tokio::time::{Instant, sleep};
use types::{
    Op, RESERVED_KEY_PREFIX, Seq,
    error::{Code, Error, Result},
    time::Iso,
};

use super::{Retainer, blocking::on_one_thread, status::released_holds};

/// How long a change waits for members that have just started to name their archives.
const REPORTS_TIMEOUT: Duration = Duration::from_secs(3);

fn conflict(why: impl Into<String>) -> Error {
    Error::new(Code::Conflict, why)
}

/// Refuses the erasure of records that a hold covers, and says what would end the hold.
fn check_not_held(now: &Retention, streams: &BTreeSet<String>) -> Result<()> {
    let unreleased = streams.iter().find_map(|stream| now.policy()?.policy.hold_on(stream));
    let Some(hold) = unreleased.or_else(|| streams.iter().find_map(|stream| now.hold_on(stream))) else {
        return Ok(());
    };
    let advice = match released_holds(now).iter().find(|(released, _)| released == hold) {
        Some((_, until_ms)) => format!("it is released, but in force until {}", Iso(*until_ms)),
        None => "release it, and wait for the notice period to end".to_owned(),
    };
    let is_held = |stream: &String| {
        now.hold_on(stream).is_some()
            || now.policy().is_some_and(|newest| newest.policy.hold_on(stream).is_some())
    };
    let hold = format!("the hold {} on {}", hold.name, hold.streams);
    Err(conflict(match streams.iter().all(is_held) {
        false => format!(
            "{hold} covers some of these records: {advice}. Records without a hold can be erased by a separate request"
        ),
        true => format!("{hold} covers these records: {advice}"),
    }))
}

/// Whether a policy only adds to the protection of the newest one. A stream that is on hold can get another hold and a longer age,
/// which count once the first hold is released.
fn protects(policy: &Policy, state: &Retention) -> bool {
    let newest = state.policy().map(|binding| binding.policy.clone()).unwrap_or_default();
    let rules_of = |policy: &Policy| Policy { rules: policy.rules.clone(), ..Policy::default() };
    policy.keeps_more_than(&newest)
        || !policy.holds.is_empty()
            && newest.holds.iter().all(|hold| policy.holds.contains(hold))
            && rules_of(policy).keeps_as_long_as(&rules_of(&newest))
}

fn retention_is_off(state: &Retention) -> Error {
    let caution = match state.seq {
        None => "",
        Some(_) => {
            ". Records that are due are then removed at once, so first check scribe retention show and scribe erase --list"
        }
    };
    conflict(format!(
        "retention is off, so only holds, longer ages and cancellations are accepted. For other changes, read \
         docs/retention.md, set ledger.retention = true on all members, and restart them{caution}"
    ))
}

impl Retainer {
    /// Who asks for a change, with this member's notice.
    #[must_use]
    pub fn origin(&self, by: Option<&str>, reason: String) -> Origin {
        Origin { by: by.map(Into::into), reason, notice_secs: self.shared().settings.retention_notice_secs }
    }

    /// Replaces the policy, if its position is the `expected` one. 0 also stands for no policy.
    pub async fn set_policy(&self, policy: Policy, expected: Option<u64>) -> Result<u64> {
        policy.check()?;
        loop {
            let state = self.state_to_change(|state| protects(&policy, state)).await?;
            let current = state.policy().cloned().unwrap_or_default();
            if expected.is_some_and(|expected| expected != current.seq.unwrap_or(0)) {
                return Err(Error::new(Code::PreconditionFailed, "the policy has changed: read it again"));
            }
            if !policy.keeps_as_long_as(&current.policy) {
                self.check_can_expire()?;
                self.check_archives_soon().await?;
            }
            if let Some(seq) = self.write_unless_overtaken(&state, Change::Policy(policy.clone())).await? {
                return Ok(seq);
            }
        }
    }

    /// Opens a request, and gives its id.
    pub async fn request_erasure(&self, seqs: BTreeSet<u64>, origin: Origin) -> Result<u64> {
        origin.check()?;
        if !(1..=POSITIONS_MAX).contains(&seqs.len()) {
            return Err(Error::new(
                Code::Malformed,
                format!("a request must list 1 to {POSITIONS_MAX} positions"),
            ));
        }
        self.state_to_change(|_| false).await?;
        let streams = on_one_thread(async {
            let mut streams = BTreeSet::new();
            for seq in &seqs {
                streams.insert(self.read(|| self.stream_to_erase_from(Seq(*seq))).await?);
            }
            Ok::<_, Error>(streams)
        })
        .await?;
        self.check_archives_soon().await?;
        let request = Request { seqs, streams, origin };
        loop {
            let state = self.state_to_change(|_| false).await?;
            let now = state.at(self.node.ledger_now_ms());
            check_not_held(&now, &request.streams)?;
            if let Some(id) = self.write_unless_overtaken(&state, Change::Request(request.clone())).await? {
                return Ok(id);
            }
        }
    }

    /// Cancels a request that is not carried out yet. One that is cancelled already stays so.
    pub async fn cancel_erasure(&self, id: u64) -> Result<()> {
        loop {
            let state = self.state_to_change(|_| true).await?;
            if self.erasure(id).await?.state == "cancelled"
                || self.write_unless_overtaken(&state, Change::Cancel(id)).await?.is_some()
            {
                return Ok(());
            }
        }
    }

    /// While retention is off, a change that only `protects` records is still taken, so that a bad one can be undone in peace.
    async fn state_to_change(&self, protects: impl FnOnce(&Retention) -> bool) -> Result<Arc<Retention>> {
        // Before the refusal, because a member that lags would compare the change with an old policy.
        self.reader.barrier(Consistency::Linearizable).await?;
        let state = self.state().await?;
        if !self.shared().settings.retention && !protects(&state) {
            return Err(retention_is_off(&state));
        }
        Ok(state)
    }

    pub(super) async fn write_unless_overtaken(
        &self,
        before: &Retention,
        change: Change,
    ) -> Result<Option<u64>> {
        match self.write(before, change).await {
            Err(error) if error.code() == Code::PreconditionFailed => Ok(None),
            written => written.map(Some),
        }
    }

    /// The stream of a record that may be erased; empty for a keyed record.
    fn stream_to_erase_from(&self, seq: Seq) -> Result<String> {
        let (ledger, refused) =
            (&self.node.state, |why| Error::new(Code::Malformed, format!("position {seq} {why}")));
        let record = match ledger.sealed().open_at(seq)? {
            Some(segment) if segment.is_salvaged() => {
                return Err(conflict(format!(
                    "position {seq} is in a salvaged segment, which cannot be rewritten"
                )));
            }
            Some(segment) => segment.remains_of(seq, Meter::NONE)?.record,
            None => ledger.record(seq)?.ok_or_else(|| refused("is not written yet"))?,
        };
        if record.op == Op::Delete {
            return Err(refused("is a delete, which has no value"));
        }
        if record.key.starts_with(RESERVED_KEY_PREFIX) {
            return Err(refused("is one of the ledger's own records"));
        }
        if let Some(stream) =
            StreamName::of_key(&record.key).filter(|stream| stream.has_event(&record.key, seq))
        {
            return Ok(stream.to_string());
        }
        match ledger.as_of_with(&record.key, ledger.applied(), Values::Skip, Meter::NONE)? {
            Some(newest) if newest.seq > seq => Ok(String::new()),
            _ => Err(conflict(format!(
                "position {seq} is its key's current value: overwrite or delete the key first"
            ))),
        }
    }

    pub(super) fn check_can_expire(&self) -> Result<()> {
        match &self.shared().settings {
            settings if settings.key_proofs => Err(conflict(
                "events cannot expire while ledger.key_proofs is on, because monitors need every leaf",
            )),
            settings if settings.digest_secs == Some(0) => Err(conflict(
                "events cannot expire while ledger.digest_secs is 0, because a digest has to cover them",
            )),
            _ => Ok(()),
        }
    }

    /// Only the leader rewrites objects, so an archive that it cannot reach would keep what is removed.
    pub(super) fn check_archives(&self) -> Result<()> {
        let archives: BTreeSet<_> =
            self.reports().into_iter().filter_map(|(_, report)| report?.archive).collect();
        if archives.len() > 1 {
            return Err(conflict(
                "the members do not share one archive: give all of them the same storage.s3 or storage.archive_dir",
            ));
        }
        Ok(())
    }

    async fn check_archives_soon(&self) -> Result<()> {
        let deadline = Instant::now() + REPORTS_TIMEOUT;
        let is_unknown = |reports: Vec<_>| {
            reports.len() > 1
                && reports.into_iter().any(|(id, report): (_, Option<super::RetentionReport>)| {
                    report.is_none_or(|report| report.archive.is_none())
                        && self.node.others.last_contact(id) < Some(REPORTS_TIMEOUT)
                })
        };
        while is_unknown(self.reports()) && Instant::now() < deadline {
            sleep(self.pause()).await;
        }
        self.check_archives()
    }
}
