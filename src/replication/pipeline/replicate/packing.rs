//! Decides which entries are [packed](store::state::batch::packed), and spares their author the unpacking.

use std::sync::Arc;

use base::{config::WalCompression, threads::MANY_PROCESSORS};
use bytes::Bytes;
use parking_lot::Mutex;
use store::state::{
    State,
    batch::packed::{LEVEL_PACKED, PLAIN_BYTES},
};

use crate::raft::Consensus;

/// A single node with few processors packs entries from this size on. Smaller ones come from light load or single writes, which
/// no disk's bandwidth limits.
const BULK_BYTES_MIN: usize = 64 << 10;

/// What the setting comes to on a node with so many processors: with many, a single node's disk is the limit sooner than its CPU.
#[must_use]
pub fn in_force(setting: WalCompression, processors: usize) -> WalCompression {
    match setting {
        WalCompression::Auto if processors >= MANY_PROCESSORS => WalCompression::On,
        setting => setting,
    }
}

/// Whether a batch entry of so many bytes is to be packed now.
pub fn is_wanted(setting: WalCompression, bytes: usize, state: &State, consensus: &Consensus) -> bool {
    PLAIN_BYTES.contains(&bytes)
        && state.has_level(LEVEL_PACKED)
        && match setting {
            WalCompression::On => true,
            WalCompression::Auto => bytes >= BULK_BYTES_MIN || consensus.has_other_members(),
            _ => false,
        }
}

/// The plain bytes of the packed entries that this member has proposed and not applied. Cheap to clone; all clones are the same.
///
/// An entry is found by the address of its packed bytes, which the log hands on without a copy. They are kept here, too, so
/// no other entry can have that address.
#[derive(Clone, Debug, Default)]
pub struct OwnEntries(Arc<Mutex<Vec<(Bytes, Bytes)>>>);

/// Keeps an entry in [`OwnEntries`] until it is dropped.
#[derive(Debug)]
pub struct Kept {
    own: OwnEntries,
    packed: Bytes,
}

impl OwnEntries {
    /// Keeps the plain bytes of `packed`.
    #[must_use]
    pub fn keep(&self, packed: &Bytes, plain: Bytes) -> Kept {
        self.0.lock().push((packed.clone(), plain));
        Kept { own: self.clone(), packed: packed.clone() }
    }

    /// Takes out the plain bytes of this very buffer, if they are kept.
    #[must_use]
    pub fn take(&self, packed: &Bytes) -> Option<Bytes> {
        let mut kept = self.0.lock();
        let at = kept.iter().position(|(known, _)| std::ptr::eq::<[u8]>(&**known, &**packed))?;
        Some(kept.swap_remove(at).1)
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        drop(self.own.take(&self.packed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_very_buffer_finds_its_plain_bytes_and_only_while_they_are_kept() {
        let (own, packed) = (OwnEntries::default(), Bytes::from(b"packed".to_vec()));
        let kept = own.keep(&packed, "plain".into());
        assert_eq!((own.take(&packed.to_vec().into()), own.take(&packed.slice(..3))), (None, None));
        assert_eq!(own.take(&packed.clone()), Some("plain".into()));
        drop((kept, own.keep(&packed, "plain".into())));
        assert_eq!(own.take(&packed), None);
    }
}
