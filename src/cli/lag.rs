//! Tells a cluster member that lags from a log that has lost records. Both serve a smaller checkpoint than the remembered one.

use bytes::Bytes;
use client::ClientError;
use proof::{
    key::{KeyId, VerifierKey},
    note::{Note, NoteSignature},
};
use serde_json::Value as Json;
use verify::Remembered;

use super::Failure;
use crate::verify::visitor::keyring::Served;

/// Fails with "cannot tell" if lag explains why `served` is smaller than the remembered checkpoint. `get` asks the server.
///
/// The server's unproven claims count here: they only choose between two failures.
pub(super) async fn rule_out(
    served: &Served<'_>,
    keys: &[VerifierKey],
    remembered: &Remembered,
    get: impl AsyncFn(&str) -> Result<Bytes, ClientError>,
) -> Result<(), Failure> {
    let (origin, size) = (served.checkpoint.origin(), served.checkpoint.size());
    let known = remembered.checkpoint().size();
    if size >= known {
        return Ok(());
    }
    let earlier = Note::parse(remembered.note().as_bytes());
    let earlier_signers = earlier.map(|note| signers(&note, origin)).unwrap_or_default();
    let has_new_signer = signers(&served.note, origin).iter().any(|id| !earlier_signers.contains(id));
    // A restored ledger has a new signer too, but begins with all the records that it will ever get back.
    let mut may_lag = has_new_signer
        && origin == remembered.checkpoint().origin()
        && !get("/api/v1/keys").await.is_ok_and(|answer| is_sole_successor(&answer));
    let is_cluster = earlier_signers.len() > 1 || keys.iter().filter(|key| key.name() == origin).count() > 1;
    if (is_cluster || has_new_signer) && !may_lag {
        // A member that has just joined or restarted is behind until the leader has told it what is committed.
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

/// Whether an answer of `/api/v1/keys` says that one key has replaced all others, so that no member can be ahead.
fn is_sole_successor(answer: &[u8]) -> bool {
    let answer: Json = serde_json::from_slice(answer).unwrap_or_default();
    let [keys, retired] = ["keys", "retired"].map(|list| answer[list].as_array().map_or(0, Vec::len));
    retired > 0 && keys == retired + 1
}

/// The log's own keys that have a line in `note`.
fn signers(note: &Note, origin: &str) -> Vec<KeyId> {
    note.signatures().iter().filter(|line| line.name() == origin).map(NoteSignature::key_id).collect()
}
