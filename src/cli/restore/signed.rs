//! What pinned keys mean for a restore. The restored node signs all that it holds, so an unsigned record must not get in.

use std::ops::Range;

use super::RestoreArgs;
use crate::{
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
