//! A member's signature over its removals. A verifier excuses a missing record only under a checkpoint, and a data directory has no other.

use std::path::PathBuf;

use base::data_dir::{SmallFile, files::REMOVALS_CHECKPOINT_FILE};
use proof::{
    error::Result,
    proof::{Hash, checkpoint::Checkpoint, key::Signer, note::Note},
    types::{SegmentId, Seq},
};
use store::state::boundary::Boundary;

use super::Retainer;

/// The file with that checkpoint.
pub(crate) struct Signature {
    signer: Signer,
    data_dir: PathBuf,
    /// The removal that this run has signed.
    signed: Option<u64>,
    /// The removal for which an earlier file stays, and the segment that was to be sealed next then.
    kept: Option<(u64, SegmentId)>,
}

impl Signature {
    pub(crate) const fn new(signer: Signer, data_dir: PathBuf) -> Self {
        Self { signer, data_dir, signed: None, kept: None }
    }

    /// Signs the end of the sealed segment that has the record of this `removal`, unless that is done.
    pub(super) async fn cover(&mut self, retainer: &Retainer, removal: Option<u64>) -> Result<()> {
        let sealed = retainer.node.state.sealed();
        let Some(seq) = removal.filter(|_| self.signed < removal) else { return Ok(()) };
        let now = Some((seq, sealed.next_id()));
        let Some(segment) = sealed.segment_of(Seq(seq)).filter(|_| self.kept != now) else { return Ok(()) };
        let (size, root) = (segment.summary().end_seq.0, Hash(segment.summary().root_after));
        let note = Checkpoint::new(self.signer.name(), size, root)?.sign(&self.signer)?.to_string();
        let write = || {
            // Without `--key`, a verifier trusts only the keys that the segments name.
            if self.is_covered(retainer, seq) && !self.is_named(retainer)? {
                return Ok(false);
            }
            SmallFile::new(&**sealed.io(), &self.data_dir, REMOVALS_CHECKPOINT_FILE)
                .replace(note.as_bytes())?;
            Ok(true)
        };
        if retainer.read(write).await? {
            self.signed = removal;
        } else {
            self.kept = now;
        }
        Ok(())
    }

    /// Whether the file is of these segments, and covers the record at `seq`.
    fn is_covered(&self, retainer: &Retainer, seq: u64) -> bool {
        let sealed = retainer.node.state.sealed();
        let bytes =
            SmallFile::new(&**sealed.io(), &self.data_dir, REMOVALS_CHECKPOINT_FILE).read().ok().flatten();
        let checkpoint = bytes.and_then(|bytes| Note::parse(&bytes).ok()?.text().parse::<Checkpoint>().ok());
        checkpoint.filter(|checkpoint| seq < checkpoint.size()).is_some_and(|checkpoint| {
            let last = sealed.segment_of(Seq(checkpoint.size() - 1));
            last.is_some_and(|last| Hash(last.summary().root_after) == *checkpoint.root())
        })
    }

    /// Whether the newest sealed segment names this member's key.
    fn is_named(&self, retainer: &Retainer) -> Result<bool> {
        let segments = retainer.node.state.sealed().segments();
        let Some(newest) = segments.last() else { return Ok(false) };
        let named = Boundary::decode(&newest.open()?.summary().boundary)?.signers;
        Ok(named.iter().any(|enrolment| enrolment.key == *self.signer.verifier_key()))
    }
}
