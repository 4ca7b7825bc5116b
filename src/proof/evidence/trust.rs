//! Whose signatures count for evidence and receipts.

use serde_json::Value as Json;
use types::TimestampMs;

use super::{Rejection, findings::Findings, verdict::claim};
use crate::{ProofError, cosignature::Quorum, key::VerifierKey, note::Note, signed_by::UnknownSigners};

/// Most keys that a log is believed to have.
const KEYS_MAX: usize = 1_000;

/// The keys and witnesses that an auditor believes. Without a key, evidence is at best undecided.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Trust {
    /// The ledger's keys, from a source that the operator cannot change.
    pub keys: Vec<VerifierKey>,
    /// The witnesses whose cosignatures are required.
    pub quorum: Option<Quorum>,
    /// `None` if nothing says which keys are retired.
    retired: Option<Vec<String>>,
}

/// The cosignatures of trusted witnesses on one checkpoint.
#[derive(Default)]
pub struct Cosigned {
    pub names: Vec<String>,
    /// When the quorum was reached; `None` if it was not.
    pub at_ms: Option<TimestampMs>,
}

impl Trust {
    /// Trusts the keys in a saved answer of `/api/v1/keys`; the retired ones only together with a quorum.
    ///
    /// # Errors
    /// [`ProofError::Malformed`] if `answer` is something else, or lists no key.
    pub fn add_saved_keys(&mut self, answer: &[u8]) -> Result<(), ProofError> {
        let document: Json =
            serde_json::from_slice(answer).map_err(|error| ProofError::Malformed(error.to_string()))?;
        let list = |name: &str| {
            keys(document[name].clone()).map_err(|error| ProofError::Malformed(format!("{name}: {error}")))
        };
        let listed = list("keys")?;
        if listed.is_empty() {
            return Err(ProofError::Malformed("the list of keys is empty".to_owned()));
        }
        if !document["retired"].is_null() {
            self.retired.get_or_insert_default().extend(list("retired")?.iter().map(ToString::to_string));
        }
        self.keys.extend(listed);
        Ok(())
    }

    /// As [`Trust::add_saved_keys`], for what a server lists on first use. That may be a bare list, or an empty one.
    #[doc(hidden)]
    pub fn add_listed_keys(&mut self, answer: Json) -> Result<(), ProofError> {
        if !answer["retired"].is_null() {
            self.retired
                .get_or_insert_default()
                .extend(keys(answer["retired"].clone())?.iter().map(ToString::to_string));
        }
        self.keys.extend(keys(answer)?);
        Ok(())
    }

    /// Fails unless a trusted key has signed the bundle's checkpoint.
    pub(super) fn check_signed(&self, found: &Findings) -> Result<(), Rejection> {
        let signed_by = match &found.signers.unknown {
            Some(unknown) => format!("only by {unknown}. {}", UnknownSigners::ADVICE),
            None if self.keys.is_empty() => format!(
                "by {}, but that key comes from the evidence itself. Get the ledger's keys from a source you trust, and \
                 pass them with --key or --keys",
                found.signers.trusted.join(", ")
            ),
            None => return Ok(()),
        };
        Err(Rejection::Undecided(format!(
            "cannot tell who made this evidence ({}). Its checkpoint is signed {signed_by}",
            claim(found)
        )))
    }

    /// Those of `signers` that are retired; `None` if that is not known.
    pub(super) fn retired_among(&self, signers: &[String]) -> Option<Vec<String>> {
        let retired = self.retired.as_ref()?;
        Some(signers.iter().filter(|signer| retired.contains(signer)).cloned().collect())
    }

    /// A removed member still has its key, and can sign anything at any time. A witness cosigns only what
    /// continues the history that it has seen, so a forgery would set it against the real ledger.
    #[doc(hidden)]
    pub fn check_current(&self, signers: &[String]) -> Result<(), Rejection> {
        if self.quorum.is_some() || self.retired_among(signers).is_none_or(|retired| retired != signers) {
            return Ok(());
        }
        Err(Rejection::Undecided(format!(
            "cannot tell whether the ledger made this: only retired keys signed it ({}), and anyone who has a retired \
             key can still sign. Ask for new evidence, or require a cosignature with --witness. If you still trust that \
             key, pin it with --key instead of --keys",
            signers.join(", ")
        )))
    }
}

/// Checks the cosignatures that `note` has. A forged one is an error, and a missing one is not.
pub fn cosigned(note: &Note, quorum: Option<&Quorum>) -> Result<Cosigned, Rejection> {
    let Some(quorum) = quorum else { return Ok(Cosigned::default()) };
    let found = quorum.cosigners(note).map_err(|error| Rejection::Wrong(format!("checkpoint: {error}")))?;
    let mut times: Vec<_> = found.iter().map(|(_, secs)| secs.saturating_mul(1_000)).collect();
    times.sort_unstable();
    Ok(Cosigned {
        names: found.iter().map(|(witness, _)| witness.name().to_owned()).collect(),
        at_ms: times.get(quorum.count_min() - 1).copied(),
    })
}

impl Cosigned {
    pub fn require(&self, quorum: Option<&Quorum>) -> Result<(), Rejection> {
        let Some(quorum) = quorum.filter(|_| self.at_ms.is_none()) else { return Ok(()) };
        Err(Rejection::Undecided(format!(
            "cannot tell whether others saw the same ledger: {} of {} witnesses have cosigned the checkpoint ({} \
             required). A witness may have been down or late: ask for new evidence or a new receipt",
            self.names.len(),
            quorum.witnesses().len(),
            quorum.count_min()
        )))
    }
}

/// The verifier keys of `GET /api/v1/keys`: an array of vkeys, alone or under `keys`.
///
/// # Errors
/// [`ProofError::Malformed`] for anything else, and for a key that is not one.
pub fn keys(document: Json) -> Result<Vec<VerifierKey>, ProofError> {
    let listed = match document {
        Json::Object(mut fields) => fields.remove("keys").unwrap_or(Json::Null),
        other => other,
    };
    let keys: Vec<String> = serde_json::from_value(listed)
        .map_err(|error| ProofError::Malformed(format!("the response is not a list of keys: {error}")))?;
    if keys.len() > KEYS_MAX {
        return Err(ProofError::Malformed(format!(
            "too many keys: expected at most {KEYS_MAX}, got {}",
            keys.len()
        )));
    }
    keys.iter().map(|key| key.parse()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::key::Signer;

    #[test]
    fn keys_are_listed_alone_or_by_name() {
        let key = Signer::from_seed("log", &[1; 32]).unwrap().verifier_key().clone();
        let text = key.to_string();
        assert_eq!(keys(json!([text])).unwrap(), std::slice::from_ref(&key));
        assert_eq!(keys(json!({"keys":[text, text]})).unwrap(), [key.clone(), key]);
        for bad in [json!({}), json!("x"), json!(["x"]), json!([1]), json!(vec![text; KEYS_MAX + 1])] {
            assert!(keys(bad).is_err());
        }
    }
}
