//! Keeps the data directory's [checkpoint](SealedCheckpoint) at the end of the newest segment, for the seal stage.

use std::path::PathBuf;

use base::env::Io;
use proof::{Hash, key::Signer};
use store::tree::{Checkpoints, SealedCheckpoint};
use types::Seq;

/// Signs what is sealed. A failure stops nothing: only verifiers need the file.
pub(crate) struct SealSigner {
    signer: Signer,
    data_dir: PathBuf,
    /// Empty until `prove` has checked the recovered tree. Nothing may be signed before that.
    proven: Checkpoints,
    signed: Seq,
    is_failing: bool,
}

impl SealSigner {
    pub(crate) const fn new(signer: Signer, data_dir: PathBuf, proven: Checkpoints) -> Self {
        Self { signer, data_dir, proven, signed: Seq(0), is_failing: false }
    }

    /// Signs the tree of `size` records, unless that is done.
    pub(crate) fn cover(&mut self, io: &dyn Io, size: Seq, root: Hash) {
        if size <= self.signed || self.proven.borrow().is_none() {
            return;
        }
        match SealedCheckpoint::new(io, &self.data_dir).sign(&self.signer, size, root) {
            Ok(()) => (self.signed, self.is_failing) = (size, false),
            Err(error) => {
                if !std::mem::replace(&mut self.is_failing, true) {
                    base::warn!(%error, "failed to write removals.checkpoint, retrying; scribe verify --key needs it for this directory");
                }
            }
        }
    }

    /// Whether the last write failed.
    pub(crate) const fn is_failing(&self) -> bool {
        self.is_failing
    }
}
