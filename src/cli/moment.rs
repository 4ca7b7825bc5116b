//! Times as people write them, and what they mean in a ledger.
//!
//! Records have the leader's time, and it never goes back from one to the next: so a time stands for a position, which the
//! server finds. Times are shown in UTC.

use std::{fmt, str::FromStr};

use base::env::real::real_env;
use client::{Client, ClientError, RecordFilter};
use proof::evidence::Bound;
use scribe_verify::parse_bound;
pub(super) use scribe_verify::started_ms;
pub(super) use types::time::Iso;
use types::{Seq, TimestampMs};

use super::{Failure, bar, ledger_time::warn_if_off, patience::within_rate_limit};

/// A place in the history of a ledger, as somebody has typed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moment {
    /// A position.
    Seq(Seq),
    /// A time.
    Time(TimestampMs),
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (seq, time) = parse_bound(text)?.split();
        Ok(time.map_or(Self::Seq(Seq(seq.unwrap_or_default())), Self::Time))
    }
}

/// A moment with the text that it was read from. `Debug` shows the text, so that a command with a relative time is
/// recognized when it is run again.
#[derive(Clone)]
pub(super) struct Typed {
    pub moment: Moment,
    text: String,
}

impl FromStr for Typed {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(Self { moment: text.parse()?, text: text.to_owned() })
    }
}

impl fmt::Debug for Typed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl From<Moment> for Bound {
    fn from(moment: Moment) -> Self {
        match moment {
            Moment::Seq(seq) => Self::Seq(seq.0),
            Moment::Time(time) => Self::TimeMs(time),
        }
    }
}

impl Moment {
    /// The position, or else the time.
    pub(super) const fn split(self) -> (Option<Seq>, Option<TimestampMs>) {
        match self {
            Self::Seq(seq) => (Some(seq), None),
            Self::Time(time) => (None, Some(time)),
        }
    }

    /// Fails with [`Failure::Usage`] for a time that is still to come.
    pub(super) fn refuse_future(self) -> Result<(), Failure> {
        match self {
            Self::Time(time) if time > real_env().clock.now_ms() => {
                Err(Failure::Usage(format!("{} is in the future: use a past time or a position", Iso(time))))
            }
            _ => Ok(()),
        }
    }

    /// The last position at or before this moment. `prefix` is any that the caller may read.
    ///
    /// # Errors
    /// [`Failure::Failed`] where nothing was written by then, [`Failure::Usage`] for a time that is still to come; otherwise
    /// what a server answers.
    pub(super) async fn last_by(self, client: &Client, prefix: &[u8]) -> Result<Seq, Failure> {
        self.refuse_future()?;
        match self {
            Self::Seq(seq) => Ok(seq),
            Self::Time(time) => {
                let next = first_from(client, prefix, time + 1).await?;
                warn_if_off(client, &under(prefix)).await?;
                let last = next.0.checked_sub(1).map(Seq);
                last.ok_or_else(|| {
                    Failure::Failed(format!("the ledger has no record from before {}", Iso(time)))
                })
            }
        }
    }

    /// The first position at or after this moment; one past the last record where there is none yet. `prefix` as
    /// in [`Moment::last_by`].
    ///
    /// # Errors
    /// What a server answers.
    pub(super) async fn first_from(self, client: &Client, prefix: &[u8]) -> Result<Seq, Failure> {
        match self {
            Self::Seq(seq) => Ok(seq),
            Self::Time(time) => {
                let first = first_from(client, prefix, time).await?;
                warn_if_off(client, &under(prefix)).await?;
                Ok(first)
            }
        }
    }
}

/// Warns of positions that the ledger has not reached, which are often meant as Unix times. `filter` has to be within the
/// caller's grants. True if it has warned.
pub(super) async fn warn_if_beyond_end<const N: usize>(
    client: &Client,
    filter: &RecordFilter,
    moments: [Option<Moment>; N],
) -> bool {
    let Some(seq) = moments.into_iter().filter_map(|moment| moment?.split().0).max() else { return false };
    // The command's own request reports a failure.
    let Some(end) = client.ledger_end(filter).await.ok().filter(|end| seq > *end) else { return false };
    let time = match seq.0 {
        1_000_000_000..10_000_000_000 => Iso(seq.0 * 1_000).to_string(),
        1_000_000_000_000..10_000_000_000_000 => Iso(seq.0).to_string(),
        _ => "2026-03-01T12:00Z or 1h".to_owned(),
    };
    bar::say(&format!(
        "warning: {seq} is read as a position, and is beyond the end of the ledger at {end}; for a time, write {time}"
    ));
    true
}

pub(super) fn under(prefix: &[u8]) -> RecordFilter {
    RecordFilter { prefix: prefix.to_vec(), ..RecordFilter::default() }
}

async fn first_from(client: &Client, prefix: &[u8], time: TimestampMs) -> Result<Seq, ClientError> {
    let filter = under(prefix);
    // An empty range, so that the server reads no records.
    let bound = Some(Bound::TimeMs(time));
    Ok(Seq(within_rate_limit(|| client.record_range(&filter, bound, bound)).await?.start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_and_times_are_told_apart() {
        let noon = Moment::Time(1_772_366_400_000);
        for (text, moment) in [
            ("4711", Moment::Seq(Seq(4711))),
            ("2026-03-01T12:00:00Z", noon),
            ("2026-03-01T12:00Z", noon),
            ("2026-03-01 12:00:00Z", noon),
            ("2026-03-01T13:00:00+01:00", noon),
            ("2026-03-01T12:00:00.000Z", noon),
            ("2026-03-01t12:00:00z", noon),
            ("2026-03-01", Moment::Time(1_772_323_200_000)),
            ("now", Moment::Time(started_ms())),
            ("1h30m", Moment::Time(started_ms() - 5_400_000)),
            ("1.5h ago", Moment::Time(started_ms() - 5_400_000)),
            ("-1w", Moment::Time(started_ms() - 604_800_000)),
            ("99999d", Moment::Time(0)),
            ("2026-03-01T12:00:00.250Z", Moment::Time(1_772_366_400_250)),
        ] {
            assert_eq!(text.parse(), Ok(moment), "{text}");
        }
        assert_eq!(Iso(1_772_366_400_250).to_string(), "2026-03-01T12:00:00.250Z");
        assert_eq!(Iso(1_772_366_400_250).to_string().parse(), Ok(Moment::Time(1_772_366_400_250)));
    }

    #[test]
    fn what_is_no_moment_says_what_is() {
        for (text, says) in [
            ("", "expected a position"),
            ("yesterday", "expected a position"),
            ("-1", "expected a position"),
            ("99999999999999999999999", "the position is too large"),
            ("1960-01-01T00:00:00Z", "after 1970"),
            ("2026-03-01T12:00:00", "write 2026-03-01T12:00:00Z for UTC"),
            ("2026-03-01 12:00", "write 2026-03-01T12:00Z for UTC"),
            ("2026-02-30", "expected a position"),
        ] {
            let error = text.parse::<Moment>().unwrap_err();
            assert!(error.contains(says), "{text}: {error}");
        }
    }
}
