//! What a monitor does where a log refuses a tile because events in it have expired: it asks for proofs instead.

use bytes::Bytes;
use client::ClientError;
use proof::proof::{
    Hash,
    checkpoint::Checkpoint,
    consistency::verify_consistency,
    frontier::Frontier,
    growth::Growth,
    inclusion::verify_inclusion,
    tile::{TILE_WIDTH, Tile},
};
use serde_json::Value as Json;
use verify::{ConsistencyAnswer, Distrust, InclusionAnswer, Tiles};

use super::{Monitor, Trouble};
use crate::cli::Failure;

fn is_removed(trouble: &Trouble) -> bool {
    matches!(trouble, Trouble::Failure(Failure::Call(error)) if error.is_removed())
}

impl Monitor<'_> {
    async fn json(&self, path: &str) -> Result<Json, ClientError> {
        Ok(serde_json::from_slice(&self.source.get(path).await?).unwrap_or_default())
    }

    /// Proves that the log has only grown since it had this size and root.
    pub(super) async fn check_growth(
        &self,
        (from, root): (u64, &Hash),
        now: &Checkpoint,
        tiles: &mut Tiles,
    ) -> Result<(), Trouble> {
        match self.prove(now, tiles, |tiles| tiles.check_growth((from, root), now)).await {
            Err(trouble) if is_removed(&trouble) => {}
            proven => return proven,
        }
        let proof = match self
            .json(&format!("/api/v1/proofs/consistency?from={from}&to={}", now.size()))
            .await
        {
            Err(error) if error.is_removed() => {
                return Err(Trouble::Failure(Failure::Undecided(format!(
                    "cannot tell whether the log continues the {from} entries of the last run: it says that the events there have \
                     expired. Begin again with a new --state, and run the monitor more often than events expire"
                ))));
            }
            proof => ConsistencyAnswer::read(proof?)?,
        };
        let changed = |error| Distrust(format!("the log's history has changed: {error}")).into();
        verify_consistency(from, now.size(), root, now.root(), &proof.hashes).map_err(changed)
    }

    /// The frontier of the whole log.
    pub(super) async fn edge(&self, now: &Checkpoint, tiles: &mut Tiles) -> Result<Frontier, Trouble> {
        match self.prove(now, tiles, |tiles| tiles.edge(now)).await {
            Err(trouble) if is_removed(&trouble) => {}
            edge => return edge,
        }
        // The siblings of the last leaf are the frontier before it.
        let (last, mut edge) = (now.size() - 1, Frontier::default());
        let proof = self.inclusion(now, last).await?;
        let levels = (0..u64::BITS as u8).rev().filter(|level| last >> level & 1 == 1);
        levels.zip(proof.siblings.iter().rev()).for_each(|(level, root)| edge.append_subtree(level, *root));
        edge.append(proof.leaf.hash());
        Ok(edge)
    }

    async fn inclusion(&self, now: &Checkpoint, seq: u64) -> Result<InclusionAnswer, Trouble> {
        let proof = InclusionAnswer::read(
            self.json(&format!("/api/v1/proofs/inclusion/{seq}?size={}", now.size())).await?,
        )?;
        verify_inclusion(&proof.leaf.hash(), seq, now.size(), &proof.siblings, now.root())?;
        Ok(proof)
    }

    /// Moves `edge` behind a refused tile, and gives the new entries that follow its last expired event. The caller proves the edge.
    pub(super) async fn pass_expired(
        &self,
        now: &Checkpoint,
        tile: Tile,
        edge: &mut Frontier,
    ) -> Result<Vec<(u64, Bytes)>, Trouble> {
        let (width, mut entries) = (u64::from(TILE_WIDTH), Vec::new());
        for seq in (edge.size()..tile.index() * width + u64::from(tile.width())).rev() {
            match self.inclusion(now, seq).await {
                Err(trouble) if is_removed(&trouble) => break,
                proof => entries.insert(0, (seq, Bytes::copy_from_slice(&proof?.leaf.encode()))),
            }
        }
        *edge = match Tile::of_tree(1, tile.index() / width, now.size()).filter(|_| tile.is_full()) {
            Some(above) => {
                let mut tree = Growth::from_frontier(edge);
                tree.append_tile(
                    above.decode(&self.tile(now, above).await?)?[(tile.index() % width) as usize],
                    |_, _| (),
                );
                tree.frontier()
            }
            None => self.edge(now, &mut Tiles::default()).await?,
        };
        Ok(entries)
    }
}
