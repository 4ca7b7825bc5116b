//! A member's signed checkpoint of its sealed segments. Without it, nothing in a data directory could be checked against a pinned key.
//!
//! The file is called `removals.checkpoint`, because 0.1.3 wrote it only for removals, and its tools know that name.

use std::path::Path;

use base::{
    data_dir::{SmallFile, files::REMOVALS_CHECKPOINT_FILE},
    env::Io,
};
use proof::{Hash, checkpoint::Checkpoint, key::Signer, note::Note};
use types::{Seq, error::Result};

/// Most signatures of the member's earlier keys that are kept.
const EARLIER_SIGNATURES_MAX: usize = 8;

/// That file, in a data directory or a backup.
#[derive(Clone, Copy, Debug)]
pub struct SealedCheckpoint<'a>(SmallFile<'a>);

impl<'a> SealedCheckpoint<'a> {
    /// The file in `dir`.
    #[must_use]
    pub fn new(io: &'a dyn Io, dir: &'a Path) -> Self {
        Self(SmallFile::new(io, dir, REMOVALS_CHECKPOINT_FILE))
    }

    /// The note, unverified, and how many records it covers. A damaged file counts as missing, since a crash can leave one.
    #[must_use]
    pub fn read(&self) -> Option<(Note, Seq)> {
        let note = Note::parse(&self.0.read().ok()??).ok()?;
        let size = note.text().parse::<Checkpoint>().ok()?.size();
        Some((note, Seq(size)))
    }

    /// Signs the tree of `size` records. An earlier key's signature over the same tree stays, because the segments do not name a
    /// new key before the next seal.
    ///
    /// # Errors
    /// `Code::Io`, `Code::DiskFull`.
    pub fn sign(&self, signer: &Signer, size: Seq, root: Hash) -> Result<()> {
        let mut note = Checkpoint::new(signer.name(), size.0, root)?.sign(signer)?;
        if let Some((old, _)) = self.read().filter(|(old, _)| old.text() == note.text()) {
            let own = note.signatures()[0].clone();
            if old.signatures().contains(&own) {
                return Ok(());
            }
            old.signatures().iter().take(EARLIER_SIGNATURES_MAX).for_each(|line| note.add(line.clone()));
            note.add(own);
        }
        // One sync instead of three: after a crash, the next start signs again.
        self.0.replace_lazily(note.to_string().as_bytes())
    }

    /// Stores a member's note in a backup.
    ///
    /// # Errors
    /// `Code::Io`, `Code::DiskFull`.
    pub fn store(&self, note: &Note) -> Result<()> {
        self.0.replace(note.to_string().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimIo;

    use super::*;

    #[test]
    fn an_earlier_keys_signature_stays_until_the_next_seal() {
        let (io, dir) = (SimIo::new(1), Path::new("/data"));
        io.create_dir_all(dir).unwrap();
        let file = SealedCheckpoint::new(&io, dir);
        let signers = [1, 2].map(|seed| Signer::from_seed("log", &[seed; 32]).unwrap());
        let keys = signers.each_ref().map(|signer| signer.verifier_key().clone());
        for (signer, size, signatures) in [(0, 5, 1), (1, 5, 2), (1, 5, 2), (1, 9, 1)] {
            file.sign(&signers[signer], Seq(size), Hash::of(b"root")).unwrap();
            let (note, covered) = file.read().unwrap();
            assert_eq!((note.verify(&keys).unwrap().len(), covered), (signatures, Seq(size)));
        }
    }
}
