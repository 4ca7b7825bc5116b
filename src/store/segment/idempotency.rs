//! A segment's block of idempotency outcomes, and the copies that do without it.
//!
//! The outcomes count for minutes, and would take more of a stub than all else. So a stub of version 3 leaves the block to its
//! object, and an edition may have one byte in its place. The caller says when: [`crate::state::idempotency_window`].

use bytes::Bytes;
use types::error::Result;

use super::Segment;

/// What an edition has in place of its outcomes. An empty block would say that there were none; this one decodes as nothing.
pub(super) const DROPPED_IDEMPOTENCY: &[u8] = &[0];

/// What a new stub or edition does with the idempotency outcomes of its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Idempotency {
    /// A start may still need them.
    Keep,
    /// They have all expired.
    Drop,
}

impl Segment {
    /// Whether the segment was sealed with idempotency outcomes.
    #[must_use]
    pub const fn has_idempotency(&self) -> bool {
        self.directory.has_idempotency
    }

    /// Whether this stub or edition has dropped them.
    #[must_use]
    pub const fn has_dropped_idempotency(&self) -> bool {
        self.directory.has_dropped_idempotency
    }

    /// The idempotency outcomes, as the caller gave them, unless they were [dropped](Self::has_dropped_idempotency). Not kept.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io), [`Code::Corrupt`](types::error::Code::Corrupt).
    pub fn idempotency(&self) -> Result<Bytes> {
        self.load(self.directory.idempotency)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use types::error::Code;

    use super::*;
    use crate::segment::{
        Packing, StubObject, ToRemove,
        events::tests::{draw, open, write_with},
    };

    const NAME: StubObject = StubObject { epoch: 1, bytes: 1, hash: [0; 32] };

    fn written(write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Vec<u8> {
        let mut out = Vec::new();
        write(&mut out).unwrap();
        out
    }

    /// A file with so many bytes of outcomes, and its object.
    fn sealed(seed: u64, records: u64, bytes: usize, packing: Packing) -> (Segment, Vec<u8>) {
        let mut outcomes = vec![0; bytes];
        blake3::Hasher::new().finalize_xof().fill(&mut outcomes);
        let file = open(&write_with(&draw(seed, records, 3, 40), packing, false, &outcomes)).unwrap();
        let object = written(|out| file.pack_object(None, Packing::AsSealed, out));
        (file, object)
    }

    fn stub_of(file: &Segment, object: &[u8], idempotency: Idempotency) -> Vec<u8> {
        written(|out| file.write_stub(&open(object).unwrap(), &NAME, idempotency, out))
    }

    #[test]
    fn a_stub_is_the_same_whether_it_drops_its_outcomes_at_once_or_later() {
        for (seed, records, bytes, packing) in
            [(1, 1, 57, Packing::None), (2, 400, 22_800, Packing::Fast), (3, 3_000, 5_700, Packing::None)]
        {
            let (file, object) = sealed(seed, records, bytes, packing);
            let (kept, dropped) =
                (stub_of(&file, &object, Idempotency::Keep), stub_of(&file, &object, Idempotency::Drop));
            let (old, stub) = (open(&kept).unwrap(), open(&dropped).unwrap());
            assert!(old.idempotency().unwrap().len() == bytes && !old.has_dropped_idempotency());
            for from in [&old, &stub] {
                assert!(written(|out| from.write_stub_without_idempotency(out)) == dropped);
                assert!(object.ends_with(&from.object_trailer().unwrap()));
                assert!(written(|out| from.patch_object(&*open(&object).unwrap().file, out)) == object);
            }
            stub.verify(|_| ()).unwrap();
            stub.release_tables();
            assert!(stub.keys().map(Result::unwrap).eq(file.keys().map(Result::unwrap)));
            assert!(stub.has_idempotency() && stub.has_dropped_idempotency() && stub.idempotency().is_err());
            assert_eq!((stub.summary(), stub.stored_bytes()), (file.summary(), old.stored_bytes()));
        }
    }

    #[test]
    fn a_segment_without_outcomes_has_none_to_drop() {
        let (file, object) = sealed(4, 50, 0, Packing::Fast);
        assert!(stub_of(&file, &object, Idempotency::Drop) == stub_of(&file, &object, Idempotency::Keep));
    }

    #[test]
    fn an_edition_says_that_it_has_dropped_its_outcomes() {
        let expiry =
            |stream: &str| ToRemove { expired: [stream.parse().unwrap()].into(), ..ToRemove::default() };
        let rewrite = |of: &Segment, stream, idempotency| {
            let edition =
                written(|out| of.write_edition(&expiry(stream), &BTreeSet::new(), idempotency, out));
            open(&edition).inspect(|edition| edition.verify(|_| ()).unwrap()).unwrap()
        };
        let (file, _) = sealed(5, 400, 5_700, Packing::Fast);
        let kept = rewrite(&file, "s0", Idempotency::Keep);
        assert!(!kept.has_dropped_idempotency());
        let edition = rewrite(&file, "s0", Idempotency::Drop);
        assert!(edition.has_dropped_idempotency() && edition.local_bytes() + 5_000 < kept.local_bytes());
        assert!(
            rewrite(&edition, "s1", Idempotency::Keep).has_dropped_idempotency(),
            "they do not come back"
        );
        assert!(
            !rewrite(&sealed(5, 400, 0, Packing::Fast).0, "s0", Idempotency::Drop).has_dropped_idempotency()
        );
    }

    #[test]
    fn the_golden_stub_of_version_3_opens_and_any_flip_in_it_is_found() {
        let (file, object) = sealed(6, 140, 5_700, Packing::Fast);
        let path = format!("{}/../../tests/golden/stub-v3.stub", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("GOLDEN_WRITE").is_some() {
            std::fs::write(&path, stub_of(&file, &object, Idempotency::Drop)).unwrap();
        }
        let golden = std::fs::read(path).unwrap();
        let stub = open(&golden).unwrap();
        stub.verify(|_| ()).unwrap();
        assert!(stub.summary() == file.summary() && stub.has_dropped_idempotency());
        for at in (0..golden.len()).step_by(3) {
            let mut bytes = golden.clone();
            bytes[at] ^= 1 << (at % 8);
            let error = open(&bytes).and_then(|stub| stub.verify(|_| ())).unwrap_err();
            assert_eq!(error.code(), Code::Corrupt, "offset {at}: {error}");
        }
    }
}
