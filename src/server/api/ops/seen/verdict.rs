//! Decides whether a ledger still has the history that a cursor has seen, and if not, how much of it.
//!
//! A restore or a recovery leaves a link, so its place is exact. A volume's rollback leaves no trace. The first record that is
//! later than the cursor would show its place only if all clocks were right, so the newest mark that still holds is taken instead.
//! One case can put the parting too late: a backup of the records that a rollback has given up, if no mark lies among them.

use std::ops::RangeInclusive;

use types::{Seq, TimestampMs, error::Result};

use super::cursor::{Issuer, Seen};
use crate::api::app::cursors::{Epoch, Mark};

/// A ledger's history, as far as a member has applied it.
pub(super) trait History {
    fn issuer(&self) -> Issuer;
    /// Its epochs, the oldest first.
    fn epochs(&self) -> &[Epoch];
    fn end(&self) -> Seq;
    /// What is known of a record's time without a read.
    fn known_time(&self, seq: Seq) -> RangeInclusive<TimestampMs>;
    /// A record's time, for which the archive may be needed; none for a lost record.
    fn time(&self, seq: Seq) -> Result<Option<TimestampMs>>;
    /// The hash of a record, if the caller can read it here and now.
    fn content(&self, seq: Seq) -> Option<u32>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Kept,
    /// The records before this position are the ones that the cursor has seen, and some later one is not.
    PartsAt(Seq),
    OtherLedger,
}

/// The last record before a position that is not 0.
const fn last(end: Seq) -> Seq {
    Seq(end.0 - 1)
}

pub(super) fn judge(seen: &Seen, history: &impl History) -> Result<Verdict> {
    let (theirs, ours) = (seen.issuer, history.issuer());
    if is_other_ledger(theirs, ours) {
        return Ok(Verdict::OtherLedger);
    }
    let (position, (bound, is_link)) = (seen.position(), shared_at_most(theirs, history));
    let mut marks = seen.marks.clone();
    marks.extend(Some(theirs.epoch.before).filter(|before| Seq(0) < before.end && before.end < position));
    marks.sort_by_key(|mark| mark.end);
    let within = marks.partition_point(|mark| mark.end <= bound);

    // One mark can hold by chance, so all are compared that cost nothing.
    let may_hold = |mark: &&Mark| history.known_time(last(mark.end)).contains(&mark.time_ms);
    let mut held = marks[..within].iter().take_while(may_hold).count();
    while held > 0 && !holds(seen, marks[held - 1], history)? {
        held -= 1;
    }
    let shared = held.checked_sub(1).map_or(Seq(0), |newest| marks[newest].end);
    if shared == position {
        return Ok(Verdict::Kept);
    }
    // A backup that is later than the next mark was made of another history than the cursor's.
    if let Some(next) = marks.get(held).filter(|_| is_link && held == within && shared < bound)
        && history.time(last(bound))?.is_some_and(|time| time <= next.time_ms)
    {
        return Ok(Verdict::PartsAt(bound));
    }
    Ok(Verdict::PartsAt(shared))
}

fn is_other_ledger(theirs: Issuer, ours: Issuer) -> bool {
    let are_founders = theirs.epoch.number == 1 && ours.epoch.number == 1;
    // Only a restore can have lost record 0 to damage.
    let are_known = theirs.founded_ms != 0 && (ours.founded_ms != 0 || ours.epoch.number == 1);
    let began_apart = are_known && theirs.founded_ms != ours.founded_ms;
    theirs.cluster != ours.cluster && (are_founders || began_apart)
}

/// How far the history can be the issuer's by the epochs, and whether a link there goes on from the issuer's epoch.
fn shared_at_most(theirs: Issuer, history: &impl History) -> (Seq, bool) {
    if theirs.cluster == history.issuer().cluster {
        return (history.end(), false);
    }
    let (epochs, link) = (history.epochs(), |epoch: &Epoch| (epoch.number, epoch.before.end, epoch.link_ms));
    let ours = match &epochs[epochs.partition_point(|epoch| epoch.number < theirs.epoch.number)..] {
        [same, next, ..] if link(same) == link(&theirs.epoch) => return (next.before.end, true),
        [other, ..] => other.before.end,
        [] => history.end(),
    };
    (ours.min(theirs.epoch.before.end), false)
}

fn holds(seen: &Seen, Mark { end, time_ms }: Mark, history: &impl History) -> Result<bool> {
    let content = seen.content.filter(|_| end == seen.position());
    Ok(history.time(last(end))?.is_none_or(|time| time == time_ms)
        && content.is_none_or(|content| history.content(last(end)).is_none_or(|own| own == content)))
}
