//! What a monitor remembers of a log, and how it judges what the log shows next. Pure but for its file.
//!
//! A monitor looks at every entry once: each stretch of entries makes the tree grow that the monitor keeps the edge of,
//! and a proof from the log's tiles leads from there to the signed root. So what is remembered always held, also in the
//! middle of a large log.

use std::{collections::BTreeMap, path::Path};

use base::env::{Io, Rng};
use proof::{
    Hash, ProofError,
    checkpoint::Checkpoint,
    consistency::{consistency_proof, verify_consistency},
    frontier::Frontier,
    tile::Tile,
    tiled::{TileSource, TiledTree},
    tree::frontier,
};
use types::error::Result;

use super::{Distrust, Remembered, state_file};

/// How far a monitor has followed a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Followed {
    remembered: Remembered,
    /// The edge of the tree of all entries that were looked at.
    checked: Frontier,
}

impl Followed {
    /// What to remember once so many entries have held under this checkpoint.
    #[must_use]
    pub const fn new(remembered: Remembered, checked: Frontier) -> Self {
        Self { remembered, checked }
    }

    /// The newest checkpoint that held.
    #[must_use]
    pub const fn remembered(&self) -> &Remembered {
        &self.remembered
    }

    /// The edge of the tree of all entries that were looked at.
    #[must_use]
    pub const fn checked(&self) -> &Frontier {
        &self.checked
    }

    /// Reads a state file; none when there is none.
    ///
    /// # Errors
    /// [`Corrupt`](types::error::Code::Corrupt) when it is not one; [`Io`](types::error::Code::Io).
    pub fn load(io: &dyn Io, path: &Path) -> Result<Option<Self>> {
        state_file::load(io, path, Self::decode, "monitor state file", "start over")
    }

    /// Puts it in the place of what the file has.
    ///
    /// # Errors
    /// [`Io`](types::error::Code::Io).
    pub fn store(&self, io: &dyn Io, rng: &dyn Rng, path: &Path) -> Result<()> {
        state_file::store(io, rng, path, &self.encode())
    }

    fn encode(&self) -> Vec<u8> {
        state_file::encode(&self.remembered, Some(hex::encode(self.checked.encode())))
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        let (remembered, checked) =
            state_file::decode(bytes, |note, keys| note.verify(keys).and_then(|_| note.text().parse()))?;
        let checked = checked.ok_or("missing field `checked`")?;
        let checked = hex::decode(checked).map_err(|_| "the field `checked` is not valid hex")?;
        let checked = Frontier::decode(&checked).map_err(|e| e.to_string())?;
        let checkpoint = remembered.checkpoint();
        let at_end = checked.size() == checkpoint.size();
        if checked.size() > checkpoint.size() || (at_end && checked.root() != *checkpoint.root()) {
            return Err("inconsistent fields".to_owned());
        }
        Ok(Self { remembered, checked })
    }
}

/// Tiles that have come from a log. Nothing in them is believed until a proof leads to a signed root.
#[derive(Debug, Default)]
pub struct Tiles(BTreeMap<Tile, Vec<Hash>>);

/// Why something cannot be told from the tiles that are there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanting {
    /// This one is needed, too: fetch it, and ask again.
    Tile(Tile),
    /// The hashes do not prove what the checkpoint says.
    Proof(Distrust),
}

impl From<ProofError> for Wanting {
    fn from(error: ProofError) -> Self {
        Self::Proof(error.into())
    }
}

impl TileSource for &Tiles {
    type Error = Wanting;

    fn tile(&self, tile: Tile) -> std::result::Result<Vec<Hash>, Wanting> {
        self.0.get(&tile).cloned().ok_or(Wanting::Tile(tile))
    }
}

impl Tiles {
    /// Adds one, as the log has sent it.
    ///
    /// # Errors
    /// [`Distrust`] for another number of bytes than the tile has.
    pub fn add(&mut self, tile: Tile, bytes: &[u8]) -> std::result::Result<(), Distrust> {
        self.0.insert(tile, tile.decode(bytes)?);
        Ok(())
    }

    /// Checks that a signed tree begins with the first `from` leaves, whose root is known.
    ///
    /// # Errors
    /// [`Wanting`] says what is missing, or that the tree has another history.
    pub fn check_growth(
        &self,
        (from, from_root): (u64, &Hash),
        now: &Checkpoint,
    ) -> std::result::Result<(), Wanting> {
        let to = now.size();
        let hashes = consistency_proof(&TiledTree::new(self, to), from, to)?;
        verify_consistency(from, to, from_root, now.root(), &hashes)
            .map_err(|error| Wanting::Proof(Distrust(format!("the log's history has changed: {error}"))))
    }

    /// The edge of a signed tree, for whoever begins behind all that is in it.
    ///
    /// # Errors
    /// As [`Tiles::check_growth`].
    pub fn edge(&self, now: &Checkpoint) -> std::result::Result<Frontier, Wanting> {
        let edge = frontier(&TiledTree::new(self, now.size()), now.size())?;
        match edge.root() == *now.root() {
            true => Ok(edge),
            false => {
                Err(Wanting::Proof(Distrust("the log's tiles do not match its signed root hash".to_owned())))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use base::{env::real::OsRng, sim::SimIo};
    use proof::{hash::leaf_hash, key::Signer, memory::MemoryTree, tile::encode_tile, tree::root};

    use super::*;

    fn tree(fork: u64) -> MemoryTree {
        (0..70_000u64).map(|n| leaf_hash(&[&n.to_be_bytes()[..], &[u8::from(n >= fork)]].concat())).collect()
    }

    fn checkpoint(tree: &MemoryTree, size: u64) -> Checkpoint {
        Checkpoint::new("log", size, root(tree, size).unwrap()).unwrap()
    }

    /// Asks until no tile is missing; how many were.
    fn with_tiles<T>(
        of: &MemoryTree,
        mut ask: impl FnMut(&Tiles) -> std::result::Result<T, Wanting>,
    ) -> (std::result::Result<T, Distrust>, usize) {
        let (mut tiles, mut fetched) = (Tiles::default(), 0);
        loop {
            match ask(&tiles) {
                Err(Wanting::Tile(tile)) => tiles.add(tile, &encode_tile(&tile.hashes(of).unwrap())).unwrap(),
                Err(Wanting::Proof(why)) => return (Err(why), fetched),
                Ok(found) => return (Ok(found), fetched),
            }
            fetched += 1;
        }
    }

    #[test]
    fn growth_is_shown_by_a_few_tiles() {
        let (log, other) = (tree(u64::MAX), tree(300));
        for (from, to) in
            [(0, 1), (1, 2), (200, 300), (256, 257), (300, 300), (299, 70_000), (65_536, 70_000)]
        {
            let before = root(&log, from).unwrap();
            let (held, fetched) =
                with_tiles(&log, |tiles| tiles.check_growth((from, &before), &checkpoint(&log, to)));
            held.unwrap();
            assert!(fetched <= 6, "{fetched} tiles from {from} to {to}");
            let (edge, _) = with_tiles(&log, |tiles| tiles.edge(&checkpoint(&log, to)));
            assert_eq!(edge.unwrap().root(), root(&log, to).unwrap());
        }
        let before = root(&log, 400).unwrap();
        let (held, _) =
            with_tiles(&other, |tiles| tiles.check_growth((400, &before), &checkpoint(&other, 70_000)));
        assert!(held.unwrap_err().0.contains("history has changed"));
        let (edge, _) = with_tiles(&other, |tiles| tiles.edge(&checkpoint(&log, 70_000)));
        assert!(edge.is_err());
    }

    #[test]
    fn what_is_stored_is_remembered_and_damage_is_not_believed() {
        let (io, path, log) = (SimIo::new(1), Path::new("/home/monitor.json"), tree(u64::MAX));
        let signer = Signer::from_seed("log", &[1; 32]).unwrap();
        assert_eq!(Followed::load(&io, path).unwrap(), None);
        let now = checkpoint(&log, 700);
        let note = now.sign(&signer).unwrap().to_string();
        for checked in [0, 256, 700] {
            let remembered = Remembered::new(vec![signer.verifier_key().clone()], note.clone(), now.clone());
            let followed = Followed::new(remembered, frontier(&log, checked).unwrap());
            followed.store(&io, &OsRng, path).unwrap();
            assert_eq!(Followed::load(&io, path).unwrap(), Some(followed.clone()));
            assert!(Remembered::load(&io, path).is_err(), "a verifier would overwrite the frontier");
            followed.remembered().store(&io, &OsRng, path).unwrap();
            assert!(Followed::load(&io, path).is_err(), "a verifier's file has no frontier");
            let bytes = followed.encode();
            // Within the log the edge is this monitor's own word; at its end it is what the log has signed.
            for at in (0..bytes.len() - 1).filter(|_| checked == 700) {
                let mut bytes = bytes.clone();
                bytes[at] ^= 1;
                assert!(Followed::decode(&bytes).is_err(), "byte {at}");
            }
        }
    }
}
