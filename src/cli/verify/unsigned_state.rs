//! What a copy holds beside its records, and no signature covers. `verify` and `restore` name it in the same words.
//!
//! `tests/system/verify/edits/fields.rs` classifies every stored field, and edits each.

use std::ops::Range;

use base::{config::value::format_size, env::real::real_env};
use store::state::{boundary::Boundary, settings::Settings};
use types::{
    TimestampMs,
    plural::counted,
    time::{Iso, ahead_ms, apart_in_words},
};
use verify::{Report, digests::DigestTally};

use super::vouching::Witnessed;
use crate::lost::numbered;

/// Clocks that are kept in time differ by less.
const SKEW_MS: i64 = 5_000;

/// How far a ledger's own time is ahead of both this machine's clock and the ledger's last record, if by more than clocks differ.
pub(crate) fn lead_ms(ledger_ms: TimestampMs, last_record_ms: TimestampMs) -> Option<i64> {
    Some(ahead_ms(ledger_ms, real_env().clock.now_ms().max(last_record_ms))).filter(|lead| *lead > SKEW_MS)
}

/// The lines for "Not proven" of a copy that ends with `boundary`, and whose time is `ledger_ms`.
pub(crate) fn describe(
    boundary: &Boundary,
    ledger_ms: TimestampMs,
    report: &Report,
    digests: &DigestTally,
) -> Vec<String> {
    let senders = (digests.uncovered_events > 0).then(|| {
        format!(
            "the senders of {} that no digest covers (see ledger.digest_secs)",
            counted(digests.uncovered_events, "event")
        )
    });
    let clock = lead_ms(ledger_ms, report.last_timestamp_ms).map(|lead| {
        format!(
            "the ledger's clock, which this copy puts at {}: {} this machine and the last record",
            Iso(ledger_ms),
            apart_in_words(lead)
        )
    });
    let state = boundary.settings.map(|Settings { feature_level, segment_bytes, idempotency_window_ms, idempotency_keys_max }| {
        format!(
            "the unsigned metadata, which anyone with write access could have edited: ledger ID, Raft position, leases, transaction boundaries, idempotency keys, and the settings as of the last sealed segment \
             (feature level {feature_level}, segments of {}, up to {idempotency_keys_max} idempotency keys for {} s)",
            format_size(segment_bytes),
            idempotency_window_ms / 1_000
        )
    });
    [senders, clock, state].into_iter().flatten().collect()
}

/// As [`describe`], for `verify`. Without pinned keys nothing of a copy is proven, so its metadata needs no mention.
pub(super) fn of_copy(
    boundary: &[u8],
    is_pinned: bool,
    report: &Report,
    digests: &DigestTally,
    witnessed: &[Witnessed],
) -> Vec<String> {
    let mut boundary = Boundary::decode(boundary).unwrap_or_default();
    boundary.settings.take_if(|_| !is_pinned);
    let mut lines = describe(&boundary, boundary.last_time_ms, report, digests);
    if let Some(seen) = witnessed.iter().map(|it| it.size).max().filter(|seen| *seen < report.records.0) {
        lines.push(format!(
            "that witnesses have seen {}: they cosigned only the first {seen}. Pass a newer cosigned checkpoint with --checkpoint",
            numbered("record", seen..report.records.0)
        ));
    }
    lines
}

/// The line for records that no signed root depends on.
pub(super) fn of_unlinked(records: Range<u64>) -> String {
    format!(
        "the contents of {}: the hashes that link them to the checkpoint are only in the archive. Pass a checkpoint of {} with --checkpoint",
        numbered("record", records.clone()),
        counted(records.end, "record")
    )
}
