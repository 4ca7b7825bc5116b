//! Proposes the end of a segment that has been open for long, so that a ledger with few writes is sealed, too.
//!
//! Only the leader decides when, by the time that it gives entries: the clock may stand behind the records or have
//! jumped. What the entry means is decided by the log (`state`). This module does not own segments that are full, which
//! end by themselves.

use std::{sync::Arc, time::Duration};

use store::state::{State, entry::seal_entry};
use types::TimestampMs;

use crate::{pipeline::replicate::entry_clock::EntryClock, raft::Consensus};

/// How often it looks, as a part of the shortest age: a segment ends that much late at most.
const LOOKS_PER_AGE: u32 = 8;

/// The age of a segment that revokes or rotates an API key, because a restore without that record brings the key back. It is
/// not zero, so that many revocations share a segment.
const WITHDRAWAL_AGE_MAX: Duration = Duration::from_secs(60);

/// Looks now and then, until its task is ended, whether the open segment is old enough to end.
pub async fn end_old_segments(
    consensus: Consensus,
    state: Arc<State>,
    clock: Arc<EntryClock>,
    age_max: Duration,
) {
    loop {
        tokio::time::sleep(age_max.min(WITHDRAWAL_AGE_MAX) / LOOKS_PER_AGE).await;
        if is_old(&state, clock.now_ms(state.last_time_ms()), age_max) && consensus.is_leader() {
            // Whether it was agreed on shows at the next look.
            consensus.propose(seal_entry().into(), drop).await;
        }
    }
}

fn is_old(state: &State, now_ms: TimestampMs, age_max: Duration) -> bool {
    let age_max = match state.ledger_keys().has_withdrawal_from(state.closed_end()) {
        true => age_max.min(WITHDRAWAL_AGE_MAX),
        false => age_max,
    };
    state
        .open_since_ms()
        .is_some_and(|since_ms| Duration::from_millis(now_ms.saturating_sub(since_ms)) >= age_max)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base::sim::SimIo;
    use store::{
        index::IndexOptions,
        sealed::{Sealed, SealedOptions},
        state::{
            StateOptions,
            batch::{Batch, BatchView, Draft},
            settings::Settings,
        },
    };
    use types::{ACCESS_KEY_PREFIX, LogId, LogIndex};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn state() -> State {
        let index = IndexOptions { cache_bytes: 0, hash_seed: 1 };
        let options =
            SealedOptions { block_cache_bytes: 0, hot_cache_bytes: 0, index, cold: Default::default() };
        let sealed = Sealed::open(Arc::new(SimIo::new(1)), Path::new("/data"), options).unwrap();
        let state = State::open(Arc::new(sealed), StateOptions::default()).unwrap();
        state.apply_settings(Settings::BUILT_IN);
        state
    }

    fn end_entry(state: &State, index: u64) {
        state.end_entry(LogId { term: 1, index: LogIndex(index) }, 100, || Ok(Vec::new())).unwrap();
    }

    /// Writes an API key with this expiry, or its tombstone, at second 1.
    fn write_key(state: &State, index: u64, expires_ms: Option<&str>) {
        let (mut batch, mut draft) = (Batch::default(), Draft::new());
        let (key, hash) = ([ACCESS_KEY_PREFIX, b"abcd1234"].concat(), "0".repeat(64));
        match expires_ms {
            Some(ms) => {
                let record = format!(
                    r#"{{"name":"ci","grants":"read-only","sha256":"{hash}","expires_ms":{ms},"by":"ops"}}"#
                );
                draft.put_reserved(&key, record.as_bytes()).unwrap();
            }
            None => draft.delete_reserved(&key).unwrap(),
        }
        batch.append(draft);
        state.apply(&BatchView::open(batch.encode(1_000).unwrap()).unwrap()).unwrap();
        end_entry(state, index);
    }

    /// Otherwise a service that issues short-lived keys would end a segment every minute.
    #[test]
    fn a_new_key_with_an_expiry_does_not_end_its_segment_early() {
        let state = state();
        write_key(&state, 1, Some("5000"));
        assert!(!is_old(&state, 3_600_999, HOUR));
    }

    /// A revocation used to wait an hour for the archive, and a restore meanwhile brought the key back.
    #[test]
    fn a_segment_that_revokes_or_rotates_a_key_ends_after_a_minute_and_the_next_after_an_hour() {
        for withdrawal in [None, Some("5000")] {
            let state = state();
            let is_old_at = |times_ms: [u64; 2]| times_ms.map(|now_ms| is_old(&state, now_ms, HOUR));
            write_key(&state, 1, Some("null"));
            assert_eq!(is_old_at([3_600_999, 3_601_000]), [false, true]);
            write_key(&state, 2, withdrawal);
            assert_eq!(is_old_at([60_999, 61_000]), [false, true]);

            state.apply_seal();
            end_entry(&state, 3);
            write_key(&state, 4, Some("null"));
            assert_eq!(is_old_at([3_600_999, 3_601_000]), [false, true]);
        }
    }
}
