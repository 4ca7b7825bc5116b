//! Asks a server why records are missing, and proves its answers under the checkpoint that was verified. For `scribe monitor` and
//! `scribe verify --url`.
//!
//! `versions` finds and proves retention records, and `spans` shows that missing positions were expired events. The judgement is that of
//! [`RemovalCheck`].

mod spans;
mod versions;

use std::{collections::BTreeSet, fmt};

use base::env::real::real_env;
use bytes::Bytes;
use client::{ClientError, error::BAD_ANSWER};
use proof::{
    ProofError,
    checkpoint::Checkpoint,
    retention::{Change, Excused, Excuses, Horizons, RemovalCheck},
    stream::check::Place,
    stream_name::{NAME_BYTES_MAX, StreamName},
};
use serde::de::DeserializeOwned;
use types::Seq;
use verify::{Distrust, expired::Mismatch};

pub(crate) use self::spans::SPAN_POSITIONS;
use self::versions::Found;

/// Why missing records have no excuse.
#[derive(Debug)]
pub(crate) enum Unexcused {
    /// A proof does not hold.
    False(Distrust),
    /// The server does not give what it takes.
    Refused(ClientError),
    /// What the server gives does not cover them. An honest one may have removed them after it signed the checkpoint.
    Uncovered(String),
    /// What the ledger has signed rules an excuse out, also for later runs.
    Uncountable(String),
}

impl From<Mismatch> for Unexcused {
    fn from(mismatch: Mismatch) -> Self {
        match mismatch {
            Mismatch::Count(why) => Self::Uncovered(why),
            Mismatch::Lasting(why) => Self::Uncountable(why),
        }
    }
}

impl From<Distrust> for Unexcused {
    fn from(why: Distrust) -> Self {
        Self::False(why)
    }
}

impl From<ProofError> for Unexcused {
    fn from(error: ProofError) -> Self {
        Self::False(error.into())
    }
}

impl From<ClientError> for Unexcused {
    fn from(error: ClientError) -> Self {
        Self::Refused(error)
    }
}

impl fmt::Display for Unexcused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::False(why) => why.fmt(f),
            Self::Refused(error) => {
                write!(f, "the proof is unavailable: {error}")?;
                match error.status() {
                    _ if error.is_removed() => Ok(()),
                    Some(401 | 403) => {
                        f.write_str(". Fetching the proof requires an API key with the grant read-only")
                    }
                    _ => Ok(()),
                }
            }
            Self::Uncountable(why) => f.write_str(why),
            Self::Uncovered(why) => {
                write!(f, "{why}. If retention was running during the check, run the command again")
            }
        }
    }
}

/// A value that is missing, with what its mark says.
pub(crate) struct ErasedValue {
    /// Empty for a keyed record.
    pub stream: String,
    pub seq: u64,
    pub request: u64,
}

/// A server's retention records and digests, as far as a checkpoint covers them.
pub(crate) struct Removals<'a, G> {
    get: G,
    checkpoint: &'a Checkpoint,
}

impl<'a, G: AsyncFn(&str) -> Result<Bytes, ClientError>> Removals<'a, G> {
    /// `checkpoint` is signed by a trusted key, and `get` asks its server for a path.
    pub const fn new(checkpoint: &'a Checkpoint, get: G) -> Self {
        Self { get, checkpoint }
    }

    async fn json<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        serde_json::from_slice(&(self.get)(path).await?)
            .map_err(|error| ClientError::local(BAD_ANSWER, format!("invalid response to {path}: {error}")))
    }

    /// Checks erased values against their requests.
    pub async fn excuse_erased(&self, values: &[ErasedValue]) -> Result<Excused, Unexcused> {
        let (mut check, mut wanted) = (RemovalCheck::of_selection(), BTreeSet::new());
        for ErasedValue { stream, seq, request } in values {
            check.add_erased(stream, *seq, *request);
        }
        for id in BTreeSet::from_iter(values.iter().map(|value| value.request)) {
            let closing =
                self.first_version(|state| state.seq >= Some(id) && !state.requests.contains_key(&id));
            // Without a record that closes the request, the check finds its values uncovered.
            let closing = closing.await?.filter(|closing| closing.version.before.requests.contains_key(&id));
            wanted.extend(closing.into_iter().flat_map(|closing| [id, closing.record.seq]));
        }
        self.excuse(check, wanted).await
    }

    /// Checks that some policy let events expire up to `last`. That says nothing of what the record there was.
    pub async fn excuse_any_event(&self, last: u64) -> Result<Excused, Unexcused> {
        let state = self.newest_state().await?;
        let widest = state.expired.0.iter().max_by_key(|(_, horizon)| horizon.before);
        let widest = widest.filter(|(_, horizon)| last < horizon.before);
        let Some((stream, ms)) =
            widest.and_then(|(pattern, horizon)| Some((stream_of(pattern)?, horizon.time_ms)))
        else {
            return Err(no_expiry(last));
        };
        let mut check = RemovalCheck::of_selection();
        check.add_expired(&stream, Place { seq: last, ms }, 0);
        self.excuse_expired(check, [&stream].into_iter()).await
    }

    /// Ends a check that has the expired events of these streams.
    async fn excuse_expired(
        &self,
        check: RemovalCheck,
        streams: impl Iterator<Item = &StreamName>,
    ) -> Result<Excused, Unexcused> {
        let (state, mut expiries) = (self.newest_state().await?, Vec::<Found>::new());
        // The state's `expired_by` will not do: after a hold it may name a version that did not cover the stream.
        for stream in streams.map(StreamName::as_str) {
            let before = state.expired.of(stream).before;
            let has_reached = |horizons: &Horizons| before <= horizons.of(stream).before;
            let moves = |Found { version, .. }: &Found| {
                matches!(&version.change, Change::Expire(after) if has_reached(after))
                    && !has_reached(&version.before.expired)
            };
            if !expiries.iter().any(moves) {
                expiries.extend(self.first_version(|state| has_reached(&state.expired)).await?);
            }
        }
        let policies = expiries.iter().flat_map(|expiry| &expiry.version.before.policies);
        let expiries = expiries.iter().map(|expiry| expiry.record.seq);
        let wanted = policies.filter_map(|binding| binding.seq).chain(expiries).collect();
        self.excuse(check, wanted).await
    }

    /// Ends a check with the versions at these positions.
    async fn excuse(&self, mut check: RemovalCheck, wanted: BTreeSet<u64>) -> Result<Excused, Unexcused> {
        for seq in wanted {
            let found = self.version_at(seq).await?;
            self.prove(&found).await?;
            check
                .add_version(found.record, &found.version)
                .map_err(|error| Distrust(error.message().to_owned()))?;
        }
        judge(check, self.checkpoint)
    }
}

/// Ends a check whose versions are all proven under `checkpoint`. What is left is for the user to accept.
pub(crate) fn judge(check: RemovalCheck, checkpoint: &Checkpoint) -> Result<Excused, Unexcused> {
    let judge = |excuses: Excuses| excuses.judge(checkpoint.size(), real_env().clock.now_ms());
    let excused =
        check.finish().map(judge).map_err(|error| Unexcused::Uncovered(error.message().to_owned()))?;
    excused.doubt.clone().map_or(Ok(excused), |doubt| Err(Unexcused::Uncovered(doubt)))
}

fn no_expiry(seq: u64) -> Unexcused {
    Unexcused::Uncovered(format!("no retention record allows an event at position {seq} to expire"))
}

/// A stream that has this pattern as its best match.
fn stream_of(pattern: &str) -> Option<StreamName> {
    let longest = pattern.strip_suffix('*').map(|prefix| format!("{prefix:-<NAME_BYTES_MAX$}"));
    longest.as_deref().unwrap_or(pattern).parse().ok()
}

/// The stream of a record, as [`RemovalCheck::add_erased`] wants it.
pub(crate) fn stream_of_record(key: &[u8], seq: u64) -> String {
    let stream = StreamName::of_key(key).filter(|stream| stream.has_event(key, Seq(seq)));
    stream.map(|stream| stream.to_string()).unwrap_or_default()
}
