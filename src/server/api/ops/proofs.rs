//! Checkpoints, inclusion proofs and consistency proofs.

use std::{sync::Arc, time::Duration};

use base::quota::Holder;
use engine::read::{ConsistencyProof, Inclusion, Proofs, Record};
use proof::leaf::Leaf;
use store::tree::Signed;
use types::{Seq, error::Code};

use super::blocking::blocking;
use crate::api::{app::App, response::problem::Problem};

/// How long a proof waits for the checkpoint it is to be under.
pub(crate) const PATIENCE: Duration = Duration::from_secs(1);

/// How long `/checkpoint` waits for one that covers all that is written, before it gives the newest there is.
const CHECKPOINT_PATIENCE: Duration = Duration::from_millis(100);

/// The newest checkpoint, after a short wait for one that covers all records.
pub(crate) async fn newest_checkpoint(app: &App) -> Result<Arc<Signed>, Problem> {
    let proofs = app.backend.proofs()?;
    let covering = proofs.covering(app.backend.next_seq(), CHECKPOINT_PATIENCE).await;
    let newest = covering.or_else(|| proofs.checkpoint());
    newest.ok_or_else(|| Problem::new(Code::Unavailable, "no checkpoint is signed yet: retry"))
}

/// Proves a record in the tree of `size`, or else of the newest checkpoint.
pub(crate) async fn prove_inclusion(
    app: &App,
    holder: Holder,
    seq: Seq,
    size: Option<Seq>,
) -> Result<Inclusion, Problem> {
    let proofs = app.backend.proofs()?.clone();
    if seq >= app.backend.next_seq() {
        return Err(Problem::new(Code::NotFound, format!("record {seq} not found")));
    }
    let checkpoint = covering(app, &proofs, size.unwrap_or(seq.plus(1))).await?;
    let size = size.unwrap_or(checkpoint.size);
    if seq >= size {
        let detail = format!("record {seq} is not in the tree of size {size}: use a larger size");
        return Err(Problem::new(Code::Malformed, detail));
    }
    Ok(blocking(app, holder, move |meter| proofs.inclusion(seq, size, meter)).await?)
}

/// Proves that the tree of `to`, or else of the newest checkpoint, extends that of `from`; gives the later size too.
pub(crate) async fn prove_consistency(
    app: &App,
    holder: Holder,
    from: Seq,
    to: Option<Seq>,
) -> Result<(Seq, ConsistencyProof), Problem> {
    if to.is_some_and(|to| from > to) {
        return Err(Problem::new(
            Code::Malformed,
            "\"from\" is the earlier size and cannot be more than \"to\"",
        ));
    }
    let proofs = app.backend.proofs()?.clone();
    let checkpoint = covering(app, &proofs, to.unwrap_or(from)).await?;
    let to = to.unwrap_or(checkpoint.size);
    Ok((to, blocking(app, holder, move |_| proofs.consistency(from, to)).await?))
}

/// The newest checkpoint, which covers `size` records.
pub(crate) async fn covering(app: &App, proofs: &Proofs, size: Seq) -> Result<Arc<Signed>, Problem> {
    let written = app.backend.next_seq();
    if size > written {
        let detail =
            format!("size {size} exceeds the ledger's size of {written}: use a smaller size, or retry later");
        return Err(Problem::new(Code::Malformed, detail));
    }
    proofs.covering(size, PATIENCE).await.ok_or_else(|| {
        let detail = format!("no checkpoint covers size {size} yet: retry");
        Problem::new(Code::Unavailable, detail)
    })
}

pub(crate) const CONTRADICTION: &str =
    "the stored record, the Merkle tree and the signed checkpoint contradict each other";

/// A record's place under a checkpoint.
pub(crate) struct Proven {
    pub of_tree: Inclusion,
    pub checkpoint: Arc<Signed>,
    /// Whether the tree's leaf is that of the record, and its root that of the checkpoint.
    pub fits: bool,
}

/// None while no checkpoint covers the record.
pub(crate) async fn prove(app: &App, holder: Holder, record: Record) -> Result<Option<Proven>, Problem> {
    let proofs = app.backend.proofs()?.clone();
    let Some(checkpoint) = proofs.covering(record.seq.plus(1), PATIENCE).await else { return Ok(None) };
    let check = blocking(app, holder, move |meter| {
        let of_tree = proofs.inclusion(record.seq, checkpoint.size, meter)?;
        let leaf = Leaf::of(record.op, record.seq, record.timestamp_ms, &record.key, &record.value);
        let fits = of_tree.leaf == leaf && of_tree.root == checkpoint.root;
        Ok(Proven { of_tree, checkpoint: Arc::clone(&checkpoint), fits })
    });
    Ok(Some(check.await?))
}

pub(crate) fn not_covered(record: &Record) -> String {
    format!("no checkpoint covers record {} yet: retry", record.seq)
}
