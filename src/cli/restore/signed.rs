//! What pinned keys mean for a restore. The restored node signs all that it holds, so an unsigned record must not get in.

use std::ops::Range;

use proof::error::{Code, Result};
use verify::{Report, digests::DigestCheck};

use super::{RestoreArgs, failed};
use crate::cli::{
    Failure, bar,
    lost::numbered,
    verify::{Signatures, Unsigned},
};

/// What `--signed-only` leaves out.
pub(super) struct LeftOut {
    pub segments: Range<u64>,
    pub records: Range<u64>,
    pub unsigned: Unsigned,
}

impl LeftOut {
    pub fn describe(&self) -> String {
        let Self { segments, records, .. } = self;
        format!(
            "--signed-only left out the unsigned {}, in {}",
            numbered("record", records.clone()),
            numbered("segment", segments.clone())
        )
    }
}

/// Decides how much of a source is restored, before anything is written. `ends` has the end of each segment. A source that is
/// refused is checked by `verify` first, because a contradiction outweighs a missing signature.
pub(super) fn select(
    args: &RestoreArgs,
    signatures: &mut Signatures<'_>,
    ends: &[u64],
    verify: impl FnOnce(&Signatures<'_>) -> Result<(), Failure>,
) -> Result<Option<LeftOut>, Failure> {
    let (records, segments) = (ends.last().copied().unwrap_or(0), ends.len() as u64);
    let Some(unsigned) = signatures.unsigned_among(records, segments, &[]) else { return Ok(None) };
    let sizes = signatures.signed_sizes(&[]);
    let signed = ends.iter().rfind(|end| signatures.is_pinned() && **end > 0 && sizes.contains(end));
    if let Some(&signed) = signed.filter(|_| args.signed_only) {
        let kept = ends.partition_point(|end| *end < signed) as u64 + 1;
        signatures.notes.retain(|note| note.size() <= signed);
        return Ok(Some(LeftOut { segments: kept..segments, records: signed..records, unsigned }));
    }
    let way_out = signed.map_or_else(String::new, |signed| {
        format!(". To restore only the records before position {signed}, add --signed-only")
    });
    bar::say(
        "warning: not all records are signed by a trusted key, so the source is only checked, not restored",
    );
    verify(signatures)?;
    Err(Failure::Undecided(format!("{}. Nothing was restored{way_out}", unsigned.why)))
}

/// Fails if records are missing that no retention record covers. Anybody can drop records from a segment and keep its signed root.
pub(super) fn check_removals(verify: impl FnOnce(&DigestCheck) -> Result<Report>) -> Result<(), Failure> {
    bar::say(
        "the source has removed records; reading it again to check the removals against its retention records",
    );
    let check = DigestCheck::default();
    let report = verify(&check).map_err(failed)?;
    let doubt = match check.finish(Ok(())) {
        // Whether a removal came too early, or was intended, is left to `scribe verify`.
        Ok(((), tally)) => tally.removed.judge(report.records.0, report.last_timestamp_ms).doubt,
        Err(error) if error.code() == Code::Unavailable => Some(error.to_string()),
        Err(error) => return Err(failed(error)),
    };
    doubt.map_or(Ok(()), |doubt| {
        Err(Failure::Undecided(format!(
            "{doubt}. The restore was not finished. To skip this check, restore without --key or --keys"
        )))
    })
}
