//! Key proofs, and the list of the key map's heads.

use base::{
    memory::{Reservation, Share},
    quota::Holder,
    steps::waiting,
};
use engine::read::Consistency;
use proof::{
    Hash,
    key_map::{HeadAt, KeyProof},
};
use types::{Seq, error::Code};

use super::blocking::blocking;
use crate::api::{app::App, response::problem::Problem};

/// Enough for the JSON of a page of heads, or of a proof of a billion records with a thousand rows.
const ANSWER_BYTES: usize = 256 << 10;

/// Proves which records a key has at positions `from..to`, or from `from` to the ledger's end.
pub(crate) async fn prove_key(
    app: &App,
    holder: Holder,
    key_hash: Hash,
    (from, to): (u64, Option<u64>),
    limit: usize,
    consistency: Consistency,
) -> Result<(KeyProof, Reservation), Problem> {
    let proofs = &app.backend.live()?.key_proofs;
    if super::retention::expired_before(app, &base::access::Scope::Open, None).await > Seq(0) {
        return Err(Problem::new(
            Code::Conflict,
            "key proofs are unavailable on this ledger: events have expired, so a monitor can no longer verify the key \
             map (the index for key proofs)",
        ));
    }
    proofs.mapping()?;
    // What lies before an applied position never changes.
    if to.is_none_or(|to| to > app.backend.next_seq().0) {
        app.backend.barrier(consistency).await?;
    }
    let pending = waiting("key-map", proofs.prepare(from, to, limit)).await?;
    let reservation = app.memory().reserve(holder, Share::Records, ANSWER_BYTES).await?;
    Ok((blocking(app, holder, move |meter| pending.prove(&key_hash, meter)).await?, reservation))
}

/// The first `limit` heads from a position on.
pub(crate) async fn list_heads(
    app: &App,
    holder: Holder,
    from: Seq,
    limit: usize,
    consistency: Consistency,
) -> Result<(Vec<HeadAt>, Reservation), Problem> {
    let proofs = app.backend.live()?.key_proofs.clone();
    // A monitor would take the short list of a member that lags for a head that is withheld.
    app.backend.barrier(consistency).await?;
    let reservation = app.memory().reserve(holder, Share::Records, ANSWER_BYTES).await?;
    let heads = blocking(app, holder, move |meter| proofs.heads(from, limit, meter)).await?;
    Ok((heads.iter().map(|applied| HeadAt::new(applied.seq.0, applied.head.size)).collect(), reservation))
}
