//! Which checkpoints vouch for the removals of a directory or an archive, and by which clock.

use base::env::real::real_env;
use proof::retention::Excused;
use types::TimestampMs;
use verify::{Report, removals::Removed};

use super::VerifyArgs;

const OWN_KEYS: &str = "that the keys that signed the removals belong to this ledger; anyone who can edit the files can replace them, so \
     pin them with --key";

/// A `--checkpoint` that a quorum of witnesses has cosigned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Witnessed {
    pub size: u64,
    pub at_ms: TimestampMs,
}

/// Judges the removals under the report's checkpoints. Those agree with the records, and a trusted key has signed them.
pub(super) fn judge(
    removed: &Removed,
    report: &Report,
    args: &VerifyArgs,
    witnessed: &[Witnessed],
) -> Excused {
    let (needed, now_ms) = (removed.size_needed(), real_env().clock.now_ms());
    let mut excused = if args.witness.is_empty() {
        removed.judge(signed_size(report), now_ms)
    } else {
        // The operator can sign a removal for this auditor alone, and with any date.
        let first = witnessed.iter().filter(|it| needed <= it.size).min_by_key(|it| it.at_ms);
        let mut excused =
            first.map_or_else(|| removed.judge(0, now_ms), |it| removed.judge(it.size, it.at_ms.min(now_ms)));
        if let Some(doubt) = &mut excused.doubt {
            doubt.push_str(". With --witness, that checkpoint must also be cosigned, no earlier than the date of the removal");
        }
        excused
    };
    excused
        .unchecked
        .extend((needed > 0 && args.key.is_empty() && args.keys.is_none()).then(|| OWN_KEYS.to_owned()));
    excused
}

/// How many records the report's largest checkpoint covers.
pub(super) fn signed_size(report: &Report) -> u64 {
    report.checkpoints.iter().map(|note| note.size).max().unwrap_or(0)
}
