//! What a monitor does where a log refuses a tile because events in it have expired: it asks for proofs instead, and passes no
//! position that they do not account for.

use bytes::Bytes;
use client::ClientError;
use proof::{
    Hash, checkpoint::Checkpoint, consistency::verify_consistency, frontier::Frontier,
    inclusion::verify_inclusion, leaf::Leaf, retention::Excused, stream::check::Place, tile::TILE_WIDTH,
};
use serde_json::Value as Json;
use verify::{ConsistencyAnswer, Distrust, InclusionAnswer, Tiles};

use super::{Monitor, Trouble};
use crate::{
    Failure,
    print::Hit,
    verify::removals::{Removals, SPAN_POSITIONS, Unexcused},
};

pub(super) fn is_removed(trouble: &Trouble) -> bool {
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
                    "cannot tell whether the log continues the {from} entries of the last run: the server reports that \
                     the events needed for this check have expired. Start over with a new --state, and run the monitor \
                     more often than events expire"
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

    /// The entries of a refused tile from position `from` up to the first that is refused, too. Fails if there are none.
    pub(super) async fn kept_entries(
        &self,
        now: &Checkpoint,
        from: u64,
    ) -> Result<Vec<(u64, Bytes)>, Trouble> {
        let mut entries = Vec::new();
        for seq in from..(from + 1).next_multiple_of(TILE_WIDTH.into()).min(now.size()) {
            match self.inclusion(now, seq).await {
                Err(trouble) if is_removed(&trouble) && seq > from => break,
                proof => entries.push((seq, Bytes::copy_from_slice(&proof?.leaf.encode()))),
            }
        }
        Ok(entries)
    }

    /// Moves `edge` from a refused position behind the span around that, if nothing is missing there but lawfully expired events.
    /// Gives what was watched for among the new entries, and the excuse for the others. `last` is the last entry that was seen, and moves too.
    pub(super) async fn pass_expired(
        &self,
        now: &Checkpoint,
        edge: &mut Frontier,
        last: &mut Option<Place>,
    ) -> Result<(Vec<Hit>, Excused), Trouble> {
        let removals = Removals::new(now, async |path: &str| self.source.get(path).await);
        let (from, mut hits, mut kept) = (edge.size(), Vec::new(), 0);
        let seen = *last;
        // A span may begin before the edge. Its earlier entries count again, but were printed then.
        let look_at = |leaf: &Leaf| {
            if from <= leaf.seq.0 {
                kept += 1;
                *last = Some(Place::of(leaf));
                hits.extend(self.hits(leaf.seq.0, &leaf.encode()));
            }
        };
        let accounted = async {
            let positions = removals.span_around(from, SPAN_POSITIONS).await?;
            removals.account(positions, seen, &mut { u64::MAX }, look_at).await
        };
        let accounted = accounted.await.map_err(|why| match why {
            Unexcused::False(why) => why.into(),
            why => Trouble::Failure(Failure::Undecided(format!(
                "cannot tell what entry {from} is: the log reports it as expired, but {why}. The monitor cannot pass \
                 this entry. To skip all existing entries, start over with --from-now and a new --state"
            ))),
        })?;
        *edge = accounted.edge;
        let excused = match edge.size() - from - kept {
            0 => Excused::default(),
            expired_records => Excused { expired_records, ..accounted.excused },
        };
        Ok((hits, excused))
    }
}
