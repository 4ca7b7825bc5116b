//! A member's signature over its removals. A verifier excuses a missing record only under a checkpoint, and a data directory has no other.

use std::path::PathBuf;

use base::data_dir::{SmallFile, files::REMOVALS_CHECKPOINT_FILE};
use proof::{
    error::Result,
    proof::{Hash, checkpoint::Checkpoint, key::Signer},
    types::Seq,
};

use super::Retainer;

/// The file with that checkpoint.
pub(crate) struct Signature {
    signer: Signer,
    data_dir: PathBuf,
    /// The removal that this run has signed.
    signed: Option<u64>,
}

impl Signature {
    pub(crate) const fn new(signer: Signer, data_dir: PathBuf) -> Self {
        Self { signer, data_dir, signed: None }
    }

    /// Signs the end of the sealed segment that has the record of this `removal`, unless that is done.
    pub(super) async fn cover(&mut self, retainer: &Retainer, removal: Option<u64>) -> Result<()> {
        let sealed = retainer.node.state.sealed();
        let unsigned = removal.filter(|_| self.signed < removal);
        let Some(segment) = unsigned.and_then(|seq| sealed.segment_of(Seq(seq))) else { return Ok(()) };
        let (size, root) = (segment.summary().end_seq.0, Hash(segment.summary().root_after));
        let note = Checkpoint::new(self.signer.name(), size, root)?.sign(&self.signer)?.to_string();
        let write = || {
            SmallFile::new(&**sealed.io(), &self.data_dir, REMOVALS_CHECKPOINT_FILE).replace(note.as_bytes())
        };
        retainer.read(write).await?;
        self.signed = removal;
        Ok(())
    }
}
