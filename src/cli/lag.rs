//! Tells a cluster member that lags from a log that has lost records. Both serve a smaller checkpoint than the remembered one.

use bytes::Bytes;
use client::ClientError;
use proof::proof::{
    checkpoint::Checkpoint,
    key::{KeyId, VerifierKey},
    note::{Note, NoteSignature},
};
use verify::Remembered;

use super::Failure;

/// The size of the checkpoint in `note`, if that is a validly signed, smaller checkpoint of the remembered log.
pub(super) fn smaller_size(note: &[u8], keys: &[VerifierKey], remembered: &Remembered) -> Option<u64> {
    let (served, _) = Checkpoint::open(&Note::parse(note).ok()?, keys).ok()?;
    let earlier = remembered.checkpoint();
    (served.origin() == earlier.origin() && served.size() < earlier.size()).then_some(served.size())
}

/// Fails with "cannot tell" if lag explains why `note` is smaller than the remembered checkpoint. `get` asks the server.
///
/// The server's unproven claims count here: they only choose between two failures.
pub(super) async fn rule_out(
    note: &[u8],
    keys: &[VerifierKey],
    remembered: &Remembered,
    get: impl AsyncFn(&str) -> Result<Bytes, ClientError>,
) -> Result<(), Failure> {
    let Some(size) = smaller_size(note, keys, remembered) else { return Ok(()) };
    let (origin, known) = (remembered.checkpoint().origin(), remembered.checkpoint().size());
    let earlier_signers = signers(remembered.note().as_bytes(), origin);
    let mut may_lag = signers(note, origin).iter().any(|id| !earlier_signers.contains(id));
    let is_cluster = earlier_signers.len() > 1 || keys.iter().filter(|key| key.name() == origin).count() > 1;
    if is_cluster && !may_lag {
        // A restarted member is behind its own last checkpoint until the leader has told it what is committed.
        may_lag = get("/readyz").await.is_err_and(|error| error.is_retryable())
            || get(&format!("/api/v1/proofs/consistency?from={size}&to={known}")).await.is_ok();
    }
    if !may_lag {
        return Ok(());
    }
    Err(Failure::Undecided(format!(
        "cannot tell: this member is behind, with {size} of the {known} records seen before; retry, or ask the leader. If no \
         member catches up, records were lost"
    )))
}

/// The log's own keys that have a line in `note`.
fn signers(note: &[u8], origin: &str) -> Vec<KeyId> {
    let Ok(note) = Note::parse(note) else { return Vec::new() };
    note.signatures().iter().filter(|line| line.name() == origin).map(NoteSignature::key_id).collect()
}
