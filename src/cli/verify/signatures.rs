//! Whether trusted keys have signed all records of a copy: one rule for directories, backups, archives and restores.
//!
//! Every checkpoint has to agree with the records, whoever signed it. Only those of trusted keys vouch for the records.

use std::{
    collections::BTreeSet,
    fs,
    io::Read,
    path::{Path, PathBuf},
};

use base::{data_dir::files::REMOVALS_CHECKPOINT_FILE, env::real::RealIo};
use proof::{evidence::Trust, key::VerifierKey, note::NOTE_BYTES_MAX, signed_by::UnknownSigners};
use scribe_verify::read_checkpoint;
use store::{state::boundary::Boundary, tree::SealedCheckpoint};
use tokio::runtime::Runtime;
use verify::{Archived, Note, Report};

use super::{failure, vouching::Witnessed};
use crate::Failure;

/// The checkpoints that a copy is checked against.
#[derive(Clone)]
pub(crate) struct Signatures<'a> {
    trust: &'a Trust,
    /// The keys that the copy names itself. Empty if any key is pinned.
    pub named: Vec<VerifierKey>,
    pub notes: Vec<Note>,
}

/// Why the signatures do not prove a copy.
#[derive(Debug)]
pub(crate) struct Unsigned {
    /// The first record that no trusted key has signed.
    pub from: u64,
    /// `name+id` of the unknown keys that claim to have signed more.
    pub unknown_keys: BTreeSet<String>,
    pub why: String,
}

impl<'a> Signatures<'a> {
    /// `boundary` is the state at the copy's end.
    pub fn new(trust: &'a Trust, boundary: &[u8]) -> Self {
        let named = if trust.keys.is_empty() { keys_named_by(boundary) } else { Vec::new() };
        Self { trust, named, notes: Vec::new() }
    }

    pub const fn is_pinned(&self) -> bool {
        !self.trust.keys.is_empty()
    }

    /// The keys whose signatures count.
    pub fn keys(&self) -> &[VerifierKey] {
        if self.is_pinned() { &self.trust.keys } else { &self.named }
    }

    /// The pinned keys that belong to this ledger: those that `boundary` lists, and last those that have signed a checkpoint.
    pub fn pinned_signers(&self, boundary: &[u8]) -> Vec<VerifierKey> {
        let has_signed = |key: &&VerifierKey| self.notes.iter().any(|note| note.is_signed_by(key));
        let mut keys = keys_named_by(boundary);
        keys.retain(|key| self.trust.keys.contains(key) && !has_signed(&key));
        keys.extend(self.trust.keys.iter().filter(has_signed).cloned());
        keys
    }

    pub fn read(&self, name: &str, bytes: &[u8]) -> Result<Note, Failure> {
        Note::read_any(name, bytes, self.keys()).map_err(|error| Failure::Failed(format!("{name}: {error}")))
    }

    /// Adds the files of `--checkpoint`, and a backup's `own`.
    pub fn add_files(&mut self, given: &[PathBuf], own: Option<&Path>) -> Result<(), Failure> {
        for path in given {
            self.notes.push(self.read(&path.display().to_string(), &read_checkpoint(path)?)?);
        }
        // A ledger whose segments name no member yet has no key to check its own checkpoint with.
        if let Some(path) = own.filter(|_| !self.keys().is_empty()) {
            let mut bytes = Vec::new();
            fs::File::open(path)
                .and_then(|file| file.take(NOTE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
                .map_err(|error| Failure::Usage(format!("failed to read {}: {error}", path.display())))?;
            self.notes.push(self.read(&path.display().to_string(), &bytes)?);
        }
        Ok(())
    }

    /// The checkpoint that a member has written for the segments in `dir`.
    pub fn sealed_in(&self, dir: &Path) -> Result<Option<Note>, Failure> {
        let name = dir.join(REMOVALS_CHECKPOINT_FILE).display().to_string();
        let note = SealedCheckpoint::new(&RealIo::new(), dir).read();
        note.map(|(note, _)| self.read(&name, note.to_string().as_bytes())).transpose()
    }

    /// Adds all checkpoints of an archive.
    pub fn add_archived(&mut self, runtime: &Runtime, archived: &Archived) -> Result<(), Failure> {
        if !self.keys().is_empty() {
            for (name, bytes) in archived.notes() {
                self.notes.push(self.read(name, bytes)?);
            }
        }
        let earlier = match self.is_pinned() {
            true => runtime.block_on(archived.earlier_notes_under(self.keys())),
            false => runtime.block_on(archived.earlier_notes(self.keys(), keys_named_by)),
        };
        self.notes.extend(earlier.map_err(failure)?);
        Ok(())
    }

    /// The sizes of the checkpoints that vouch for their records. Whoever has a retired key can still sign, so such a key counts
    /// only together with witnesses.
    pub fn signed_sizes(&self, witnessed: &[Witnessed]) -> BTreeSet<u64> {
        let mut unwitnessed = self.trust.clone();
        unwitnessed.quorum = None;
        let is_current = |note: &&Note| {
            let keys = self.trust.keys.iter().filter(|key| note.is_signed_by(key)).map(ToString::to_string);
            witnessed.iter().any(|it| it.size >= note.size())
                || unwitnessed.check_current(&Vec::from_iter(keys)).is_ok()
        };
        self.notes.iter().filter(|note| note.is_trusted()).filter(is_current).map(Note::size).collect()
    }

    /// The verdict on a copy whose records agree with all checkpoints.
    pub fn judge(&self, report: &Report, witnessed: &[Witnessed]) -> Option<Unsigned> {
        self.unsigned_among(report.records.0, report.segments, witnessed)
    }

    /// As [`Signatures::judge`], before the records are read: the checkpoints may still turn out to contradict them.
    pub fn unsigned_among(&self, records: u64, segments: u64, witnessed: &[Witnessed]) -> Option<Unsigned> {
        let from = self.signed_sizes(witnessed).range(..=records).next_back().copied().unwrap_or(0);
        let later = || self.notes.iter().filter(|note| (from + 1..=records).contains(&note.size()));
        let newest_unknown = later().filter(|note| !note.is_trusted()).max_by_key(|note| note.size());
        let unknown = newest_unknown.and_then(Note::unknown_signers);
        let unknown_keys = unknown.iter().flat_map(|unknown| unknown.names()).cloned().collect();
        if !self.is_pinned() {
            let why = format!(
                "cannot tell who signed this copy: its checkpoint is signed by {}. The ledger may have added that key \
                 after the copy's last record. If you trust that key, pass it with --key",
                unknown?
            );
            return Some(Unsigned { from, unknown_keys, why });
        }
        if records == 0 {
            let why = "cannot tell whose ledger this is: no records are sealed yet, so there is no signature to check. Run scribe seal first";
            return Some(Unsigned { from, unknown_keys, why: why.to_owned() });
        }
        let extent = match from {
            _ if from == records => return None,
            0 => "no trusted key has signed any record of this copy".to_owned(),
            _ => format!("trusted keys have signed only the first {from} of {records} records"),
        };
        let fetch = format!(
            "GET /api/v1/segments/{}/checkpoint from a member whose key you trust, and pass that file with --checkpoint",
            segments.saturating_sub(1)
        );
        let advice = match unknown {
            Some(unknown) => {
                format!(
                    "The newest checkpoint is signed by {unknown}. {}. Or save {fetch}",
                    UnknownSigners::ADVICE
                )
            }
            None if later().next().is_some() => format!(
                "The newest checkpoint is signed only by a retired key, whose holder can still sign. Pin that key with --key instead of --keys \
                 if you trust it, or save {fetch}"
            ),
            None => format!("No checkpoint covers the newest records. Save {fetch}"),
        };
        Some(Unsigned { from, unknown_keys, why: format!("cannot tell: {extent}. {advice}") })
    }
}

/// The keys that members of the ledger sign with, by its own word. Nobody has signed this list.
pub(crate) fn keys_named_by(boundary: &[u8]) -> Vec<VerifierKey> {
    let boundary = Boundary::decode(boundary).unwrap_or_default();
    boundary.signers.into_iter().map(|signer| signer.key).collect()
}
