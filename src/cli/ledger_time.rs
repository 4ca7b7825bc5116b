//! Whether a ledger's times can be taken for the time of day, for every command that selects records by time.

use base::env::real::real_env;
use client::{Client, RecordFilter};
use types::{
    TimestampMs,
    time::{APART_MS_MAX, LedgerTime, ahead_ms, apart_in_words},
};

use super::{Failure, bar, patience::until_answered};

/// Warns if ledger time differs from the server's clock or from this machine's, and returns how.
///
/// # Errors
/// What a server answers. `filter` has to be within the caller's grants.
pub(super) async fn warn_if_off(client: &Client, filter: &RecordFilter) -> Result<Option<String>, Failure> {
    let time = until_answered(async || client.ledger_time(filter).await).await?;
    let difference = time.and_then(|time| difference(time, real_env().clock.now_ms()));
    if let Some(difference) = &difference {
        bar::say(&format!(
            "warning: {difference}. Records are stamped with ledger time, so a time range may select the wrong records. \
             Use positions for an exact range"
        ));
    }
    Ok(difference)
}

fn difference(time: LedgerTime, own_ms: TimestampMs) -> Option<String> {
    let apart = ahead_ms(time.now_ms, own_ms);
    let (apart, whose) = match time.offset_ms {
        Some(offset) => (offset, "the server's"),
        None if apart.unsigned_abs() > APART_MS_MAX => (apart, "this machine's"),
        None => return None,
    };
    Some(format!("ledger time is {} {whose} clock", apart_in_words(apart)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_does_not_know_of_its_wrong_clock_is_noticed() {
        let says = |now_ms, offset_ms| difference(LedgerTime { now_ms, offset_ms }, 1_000_000);
        assert_eq!(says(1_000_000 + APART_MS_MAX, None), None);
        assert_eq!(says(400_000, None).unwrap(), "ledger time is 10 min 0 s behind this machine's clock");
        assert_eq!(says(1_009_000, Some(9_000)).unwrap(), "ledger time is 9 s ahead of the server's clock");
    }
}
