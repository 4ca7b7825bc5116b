//! Whose signatures count for a running server: the pinned keys, or else the remembered ones.

use std::time::Duration;

use proof::{
    ProofError,
    checkpoint::Checkpoint,
    evidence::Trust,
    key::VerifierKey,
    note::Note,
    signed_by::{SignedBy, UnknownSigners},
};
use verify::{Distrust, Remembered, Visit};

use super::servers::Servers;
use crate::Failure;

/// How long servers are asked for a checkpoint with a trusted signature.
pub(crate) const SIGNER_PATIENCE: Duration = Duration::from_secs(15);

/// The pause between those requests while the log grows. A member shows the other members' signatures only until its
/// next record, which may be a few milliseconds.
pub(crate) const SIGNER_ASK_EVERY: Duration = Duration::from_millis(5);

/// The trusted keys of one verification.
#[derive(Clone)]
pub(crate) struct Keyring {
    trust: Trust,
    /// With an origin, the keys may have any name, and vouch for that log only.
    origin: Option<String>,
}

/// A checkpoint that has no false signature.
pub(crate) struct Served<'k> {
    pub note: Note,
    pub checkpoint: Checkpoint,
    /// The trusted signers, or why the checkpoint counts as unsigned. Report that only after looking for contradictions.
    pub signers: Result<Vec<&'k VerifierKey>, Failure>,
}

impl Keyring {
    /// Pinned keys replace the remembered ones. `listed` asks the server for its keys, which count on first use only.
    pub async fn new<E: From<ProofError>>(
        pinned: &Trust,
        origin: Option<&str>,
        remembered: Option<&Remembered>,
        listed: impl AsyncFnOnce() -> Result<serde_json::Value, E>,
    ) -> Result<Self, E> {
        let mut trust = pinned.clone();
        if trust.keys.is_empty() {
            match remembered {
                Some(remembered) => trust.keys = remembered.keys().to_vec(),
                None => trust.add_listed_keys(listed().await?)?,
            }
        }
        Ok(Self { trust, origin: origin.map(str::to_owned) })
    }

    pub fn keys(&self) -> &[VerifierKey] {
        &self.trust.keys
    }

    /// Checks the signatures of a checkpoint.
    pub fn read(&self, note: &[u8]) -> Result<Served<'_>, ProofError> {
        let note = Note::parse(note)?;
        let (checkpoint, signed_by) = match self.origin {
            Some(_) => SignedBy::check_any_name(&note, self.keys())?,
            None => SignedBy::check(&note, self.keys())?,
        };
        let signers = match (signed_by, &self.origin) {
            (SignedBy::Unknown(unknown), _) => Err(Failure::Undecided(format!(
                "cannot tell: the server's checkpoint is signed only by {unknown}. {}",
                UnknownSigners::ADVICE
            ))),
            (_, Some(origin)) if origin != checkpoint.origin() => Err(Failure::Undecided(format!(
                "cannot tell: the server shows the log {:?}, not {origin:?}; after a restore, change --origin",
                checkpoint.origin()
            ))),
            (SignedBy::Trusted(keys), _) => {
                let texts: Vec<String> = keys.iter().map(ToString::to_string).collect();
                self.trust.check_current(&texts).map(|()| keys).map_err(Failure::from)
            }
        };
        Ok(Served { note, checkpoint, signers })
    }

    /// Compares a checkpoint with the remembered one, whoever has signed it.
    pub fn compare(&self, served: &Served<'_>, remembered: Option<&Remembered>) -> Result<Visit, Distrust> {
        Visit::compare(&served.note, self.keys(), served.signers.as_deref().unwrap_or_default(), remembered)
    }

    /// What the state file keeps of a visit. Retired keys are left out, because the next run may have no witness.
    pub fn remember(&self, visit: &Visit) -> Remembered {
        let mut unwitnessed = self.trust.clone();
        unwitnessed.quorum = None;
        let retired = self.keys().iter().filter(|key| unwitnessed.check_current(&[key.to_string()]).is_err());
        visit.clone().remember().without(&retired.cloned().collect::<Vec<_>>())
    }
}

/// Adds to a contradiction that the `served` checkpoint has another origin than the remembered one, if it has.
pub(crate) fn name_new_origin(
    why: Distrust,
    served: &[u8],
    remembered: Option<&Remembered>,
    servers: &Servers,
) -> Distrust {
    match (Visit::origin_of(served), remembered.map(|remembered| remembered.checkpoint().origin())) {
        (Ok(now), Some(before)) if now != before => Distrust(format!(
            "{why}; the log {before:?} was replaced by {now:?}. If this is expected, such as after a restore that lost \
             records, {}",
            servers.how_to_accept(&now)
        )),
        _ => why,
    }
}
