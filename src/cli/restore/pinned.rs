//! What a restore under pinned keys checks beside the records: senders, removals, the clock and leases.

use base::env::real::real_env;
use engine::node::Restore;
use store::{
    archive::Entry,
    segment::Segment,
    state::{boundary::Boundary, leases::Leases},
};
use types::{
    RESERVED_KEY_PREFIX,
    error::{Code, Result},
    plural::counted,
    time::{Iso, apart_in_words},
};
use verify::{
    Keeper, Plan, Report,
    digests::{DigestCheck, DigestTally},
};

use super::failed;
use crate::{Failure, print::printable, verify::unsigned_state};

/// A clock that the copy puts further ahead stops the restore: the new ledger would sign that time, and never turns back.
const LEAD_MS_MAX: i64 = 60 * 60 * 1_000;

const LEASED_KEYS_SHOWN_MAX: usize = 3;

const WAY_OUT: &str = "the restore was not finished. To skip this check, restore without --key or --keys";

/// Gives each verified segment of an archive to a restore, and to the check of digests if there is one.
pub(super) struct Checking<'a>(pub &'a Restore, pub Option<&'a DigestCheck>);

impl Keeper for Checking<'_> {
    fn at_hand(&self, entry: &Entry) -> Result<Option<Segment>> {
        // The stub of an earlier attempt has no senders to check.
        Ok(self.0.at_hand(entry)?.filter(|segment| self.1.is_none() || segment.stub().is_none()))
    }

    fn keep(&self, entry: &Entry, segment: &Segment) -> Result<()> {
        self.0.keep(entry, segment).and_then(|()| self.reuse(segment))
    }

    fn reuse(&self, segment: &Segment) -> Result<()> {
        self.1.map_or(Ok(()), |digests| digests.push(segment))
    }
}

/// Judges the segments that are in place, and gives the lines for "Not proven". Unless the source `is_whole`, the retention records
/// of its removals may be among what is lost or left out.
pub(super) fn check(
    restore: &Restore,
    report: &Report,
    digests: DigestCheck,
    is_whole: bool,
) -> Result<Vec<String>, Failure> {
    let there = Plan::open(real_env().io, &restore.segments()).map_err(failed)?;
    let digests = match is_whole && there.has_editions() {
        true => check_removals(digests, report),
        false => digests.finish_without_removals().map_err(failed),
    };
    let digests = digests.map_err(|failure| failure.and(WAY_OUT))?;
    let leases = check_leases(&there)?;
    let start_ms = restore.start_ms().map_err(failed)?;
    if let Some(lead) =
        unsigned_state::lead_ms(start_ms, report.last_timestamp_ms).filter(|lead| *lead > LEAD_MS_MAX)
    {
        return Err(Failure::Undecided(format!(
            "cannot tell the ledger's time: the source's unsigned metadata says {}, which is {} this machine and the last record, and \
             new records would get that time. Check this machine's clock; {WAY_OUT}",
            Iso(start_ms),
            apart_in_words(lead)
        )));
    }
    let boundary = Boundary::decode(there.boundary()).map_err(failed)?;
    Ok(unsigned_state::describe(&boundary, start_ms, report, &digests).into_iter().chain(leases).collect())
}

/// Fails if records are missing that no retention record covers. Anybody can drop records from a segment and keep its signed root.
fn check_removals(digests: DigestCheck, report: &Report) -> Result<DigestTally, Failure> {
    let ((), tally) = digests.finish(Ok(())).map_err(|error| match error.code() {
        Code::Unavailable => Failure::Undecided(error.to_string()),
        _ => failed(error),
    })?;
    // Whether a removal came too early, or was intended, is left to `scribe verify`.
    let doubt = tally.removed.judge(report.records.0, report.last_timestamp_ms).doubt;
    doubt.map_or(Ok(tally), |doubt| Err(Failure::Undecided(doubt)))
}

/// Names the keys that the restored ledger will delete. None of the ledger's own keys ever has a lease.
fn check_leases(there: &Plan) -> Result<Option<String>, Failure> {
    let leases =
        Leases::behind((0..there.segments()).rev().map(|number| there.segment(number))).map_err(failed)?;
    let shown = |key: &[u8]| format!("\"{}\"", printable(key, 60));
    if let Some(key) = leases.all_keys().find(|key| key.starts_with(RESERVED_KEY_PREFIX)) {
        return Err(Failure::Failed(format!(
            "the source was edited: a lease would delete the internal key {}; {WAY_OUT}",
            shown(key)
        )));
    }
    let first = Vec::from_iter(leases.all_keys().take(LEASED_KEYS_SHOWN_MAX).map(|key| shown(key)));
    Ok((!first.is_empty()).then(|| {
        let keys = counted(leases.all_keys().count(), "key");
        format!("the leases of {keys}, such as {}: a key is deleted when its lease ends", first.join(", "))
    }))
}
