//! `scribe verify --url`: checks samples of a server's records, and the excuses for those that it does not give.

use std::collections::BTreeSet;

use client::{Client, RecordFilter};
use proof::{evidence::mark_of_line, inclusion::verify_inclusion, leaf::Leaf, retention::Excused};
use verify::{Distrust, InclusionAnswer, RecordAnswer, Visit};

use super::{
    removals::{ErasedValue, Unexcused, stream_of_record},
    server::{Lacking, removals_of},
    visitor::{Trouble, get},
};
use crate::{export::parse::parse_records, patience::until_answered};

/// To show that a sample was an expired event takes all leaves around it. A visit asks for this many pages of leaves and of streams,
/// and for no longer span, so that its cost does not grow with the ledger.
const PAGES_MAX: u64 = 8;
const SPAN_POSITIONS_MAX: u64 = 1 << 22;

/// The samples that a server does not give.
#[derive(Default)]
struct Withheld {
    erased: Vec<ErasedValue>,
    expired: BTreeSet<u64>,
}

pub(super) async fn check(client: &Client, visit: &Visit, samples: &[u64]) -> Result<Lacking, Trouble> {
    let (size, mut withheld) = (visit.checkpoint().size(), Withheld::default());
    for &seq in samples {
        let proof = match get(client, &format!("/api/v1/proofs/inclusion/{seq}?size={size}")).await {
            Err(error) if error.is_removed() => {
                withheld.expired.insert(seq);
                continue;
            }
            proof => InclusionAnswer::read(proof?)?,
        };
        match get(client, &format!("/api/v1/records/{seq}")).await {
            Err(error) if error.is_removed() => {
                let erased = erased_value(client, visit, seq, &proof).await?;
                withheld.erased.push(erased.ok_or(error)?);
            }
            record => visit.check_sample(seq, &proof, &RecordAnswer::read(record?)?)?,
        }
    }
    let (erased, expired, mut on_trust) = (withheld.erased.len() as u64, withheld.expired.len() as u64, 0);
    let excused = excuse(client, visit, withheld, &mut on_trust).await;
    Lacking::new(excused, erased, expired).map(|lacking| Lacking { on_trust, ..lacking })
}

/// What remains of an erased record, proven; none if the server has no mark for it.
async fn erased_value(
    client: &Client,
    visit: &Visit,
    seq: u64,
    proof: &InclusionAnswer,
) -> Result<Option<ErasedValue>, Trouble> {
    let (filter, checkpoint) = (RecordFilter::default(), visit.checkpoint());
    let mut transfer = client.record_lines(&filter, seq..seq + 1).accepting_removed();
    while let Some(line) = until_answered(async || transfer.next().await).await? {
        let Some((record, mark)) = parse_records(&line)?.0.pop().zip(mark_of_line(&line)) else { continue };
        let leaf = Leaf::of(record.op, record.seq, record.timestamp_ms, &record.key, b"");
        let leaf = Leaf { value_commit: mark.value_sha256, ..leaf };
        verify_inclusion(&leaf.hash(), seq, checkpoint.size(), &proof.siblings, checkpoint.root()).map_err(
            |_| {
                Distrust(format!(
                    "record {seq}: the erasure marker does not match its leaf in the signed tree"
                ))
            },
        )?;
        return Ok(Some(ErasedValue {
            stream: stream_of_record(&record.key, seq),
            seq,
            request: mark.request,
        }));
    }
    Ok(None)
}

/// `on_trust` becomes the number of samples that only the server calls events.
async fn excuse(
    client: &Client,
    visit: &Visit,
    Withheld { erased, mut expired }: Withheld,
    on_trust: &mut u64,
) -> Result<Excused, Unexcused> {
    let removals = removals_of(client, visit.checkpoint());
    let (mut excused, mut pages) = (removals.excuse_erased(&erased).await?, PAGES_MAX);
    while pages > 0
        && let Some(&first) = expired.first()
    {
        let positions = removals.span_around(first, 1).await?;
        if positions.end - positions.start > SPAN_POSITIONS_MAX {
            break;
        }
        let mut kept = None;
        let note = |leaf: &Leaf| kept = kept.or(expired.get(&leaf.seq.0).copied());
        match removals.account(positions.clone(), None, &mut pages, note).await {
            Err(Unexcused::Refused(_)) => break,
            accounted => excused.merge(accounted?.excused),
        }
        if let Some(seq) = kept {
            return Err(Unexcused::Uncovered(format!("the server also lists record {seq} as retained")));
        }
        expired = expired.split_off(&positions.end);
    }
    if let Some(&last) = expired.last() {
        excused.merge(removals.excuse_any_event(last).await?);
        *on_trust = expired.len() as u64;
        excused.unchecked.insert(format!(
            "that the missing samples ({on_trust}) were expired events and not other records; --all checks this"
        ));
    }
    Ok(excused)
}
