//! A running node's segments, over HTTP.
//!
//! ```text
//! /api/v1/seal ─► /api/v1/segments, page by page ─► each that is missing: …/file, part by part ─► verified, named ─► the last one's …/checkpoint
//! ```
//!
//! In order, so that a copy is always the beginning of the ledger; a copy that broke off goes on where it was, at any
//! member, because they all send the same uncompressed files. The checkpoint is of all that is copied, and is held against it before it
//! is kept. Takes a client, gives files; nothing that the server says is believed.

use std::{future::Future, sync::Arc, time::Duration};

use base::{
    backoff::Backoff,
    env::{Io, real::RealIo},
};
use client::{Client, ClientError, error::TIMED_OUT};
use engine::node::{BackedUp, Backup};
use proof::{
    Hash,
    key::VerifierKey,
    note::Note,
    signed_by::{SignedBy, UnknownSigners},
};
use scribe_verify::trust_of;
use serde::Deserialize;
use store::{segment::Loss, tree::SealedCheckpoint};
use tokio::time::sleep;
use types::{
    SegmentId, Seq,
    error::{Code, Error},
};
use verify::Plan;

use super::{BackupArgs, check_not_ahead, failed};
use crate::{Failure, bar, lost, patience::within_rate_limit, verify::keys_named_by};

/// Bytes that one request brings.
const PART_BYTES: u64 = 4 << 20;

/// Rows that one request asks for: the most that servers give, about 4 MB.
const PAGE_ROWS: usize = 10_000;

/// How often a request is sent before a copy is given up.
const TRIES: u32 = 6;

/// After the first failure; twice as long after each further one.
const WAIT_MIN: Duration = Duration::from_millis(200);

/// However long the server asks for.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// A segment, as the server lists it.
#[derive(Clone, Debug, Deserialize)]
struct Row {
    id: u64,
    bytes: u64,
    digest: Hash,
    #[serde(default)]
    edition: u32,
}

/// What a server's copy has come to.
pub(super) struct Copied {
    pub(super) done: BackedUp,
    /// How many records a checkpoint beside them covers.
    pub(super) covered: Option<u64>,
    /// Why it may lack what was answered before it began.
    pub(super) lacks: Option<String>,
    /// What `--skip-damaged` has left out.
    pub(super) losses: Vec<Loss>,
}

/// Has the server seal what it holds, unless that is not wanted; how far it has, or why it has not.
async fn seal(client: &Client, args: &BackupArgs) -> Result<Result<Seq, String>, Failure> {
    if args.no_seal {
        return Ok(Ok(Seq(0)));
    }
    let ask = || async {
        match within_rate_limit(|| client.seal()).await {
            // Nobody knows how long that lasts, and what is sealed can be copied meanwhile.
            Err(error) if error.status().is_some() || error.slug() == TIMED_OUT => Ok(Err(error)),
            sealed => sealed.map(Ok),
        }
    };
    Ok(patiently(ask).await?.map_err(|error| error.to_string()))
}

/// The server's segments. The pages are of different moments, but a segment is rewritten only after the record of its removal is
/// sealed. So the last page, which is the newest, reaches that record for every edition on the pages before it.
async fn list(client: &Client) -> Result<Vec<Row>, Failure> {
    let (mut rows, mut page_rows) = (Vec::new(), 1);
    loop {
        let page = rows_of(client, rows.len()).await?;
        // Waiting for an empty page could take for ever where segments are sealed quickly.
        let is_last = page.len() < page_rows;
        page_rows = page.len();
        rows.extend(page);
        if is_last || rows.last().is_some_and(|last| last.id != rows.len() as u64 - 1) {
            return in_order(client, rows);
        }
    }
}

async fn rows_of(client: &Client, from: usize) -> Result<Vec<Row>, Failure> {
    let path = format!("/api/v1/segments?from={from}&limit={PAGE_ROWS}");
    serde_json::from_value(patiently(|| client.get_json(&path)).await?).map_err(|error| {
        Failure::Failed(format!("invalid segment list from {}: {error}", client.authority()))
    })
}

fn in_order(client: &Client, rows: Vec<Row>) -> Result<Vec<Row>, Failure> {
    if rows.iter().zip(0..).any(|(row, id)| row.id != id) {
        return Err(Failure::Failed(format!("{} lists segments out of order", client.authority())));
    }
    Ok(rows)
}

async fn fetch_all(
    client: &Client,
    copy: &mut Backup,
    rows: &[Row],
    args: &BackupArgs,
) -> Result<(), Failure> {
    // A later segment may show that the copy is of another ledger, so all are compared before one is fetched.
    let mut missing = Vec::new();
    for row in rows {
        if !copy.has(SegmentId(row.id), &row.digest.0).map_err(failed)? {
            missing.push(row);
        }
    }
    check_not_ahead(copy, &args.to, client.authority(), rows.len() as u64).map_err(failed)?;
    for row in missing {
        fetch(client, copy, row, args.skip_damaged).await?;
    }
    for row in rows {
        if copy.is_outdated(SegmentId(row.id), row.edition).map_err(failed)? {
            fetch(client, copy, row, args.skip_damaged).await?;
        }
    }
    Ok(())
}

/// Brings a copy up to what the server has, all that was answered before among it.
pub(super) async fn copy(client: &Client, args: &BackupArgs) -> Result<Copied, Failure> {
    let pinned = trust_of(&args.key, args.keys.as_deref(), None)?.keys;
    let sealed = seal(client, args).await?;
    let io: Arc<dyn Io> = Arc::new(RealIo::new());
    let mut rows = list(client).await?;
    let copy = loop {
        let mut copy = Backup::open(&io, &args.to).map_err(failed)?;
        let Err(failure) = fetch_all(client, &mut copy, &rows, args).await else { break copy };
        // Retention may have rewritten a segment meanwhile.
        let is_rewritten = |now: &Vec<Row>| rows.iter().zip(now).any(|(old, new)| old.edition < new.edition);
        rows = list(client).await.ok().filter(is_rewritten).ok_or(failure)?;
    };
    let done = copy.done(client.authority()).map_err(failed)?;
    let covered = match rows.last() {
        Some(last) => cover(client, &copy, last.id, args, &pinned, io).await?,
        None => None,
    };
    if covered.is_none() && rows.iter().any(|row| row.edition > 0) {
        bar::say(
            "warning: the server's checkpoint is signed by a key that is not recorded in the segments. Without a \
             trusted checkpoint, scribe verify may reject the removals made by retention. Run the backup again with \
             --key",
        );
    }
    // The copy is no worse if this key may not tell of it.
    let _ = client.note_backup(done.end_seq).await;
    let lacks = match sealed {
        Ok(sealed) if sealed <= done.end_seq => None,
        Ok(sealed) => Some(format!("{} had sealed {sealed} records", client.authority())),
        Err(why) => Some(why),
    };
    Ok(Copied { done, covered, lacks, losses: copy.losses().to_vec() })
}

/// Copies one segment, from where an earlier run has come to.
async fn fetch(client: &Client, copy: &mut Backup, row: &Row, skips_damage: bool) -> Result<(), Failure> {
    let query = if skips_damage { "?skip_damaged=true" } else { "" };
    let (id, path) = (SegmentId(row.id), format!("/api/v1/segments/{}/file{query}", row.id));
    let mut is_second_copy = false;
    let broken = |error| failed(Error::io(format!("copying segment {id}"), &error));
    let file = copy.partial(id).map_err(failed)?;
    let mut at = file.len().map_err(broken)?;
    loop {
        let goes_on = at > 0;
        if at > row.bytes {
            at = 0;
        }
        file.set_len(at).map_err(broken)?;
        while at < row.bytes {
            let end = row.bytes.min(at + PART_BYTES);
            let part =
                patiently(|| client.get_part(&path, at..end)).await.map_err(|failure| match failure {
                    Failure::Call(error) if may_be_damage(&error) && !skips_damage => {
                        Failure::Call(error.with_advice(&format!(
                            "if this is damage that cannot be repaired: {}",
                            lost::ADVICE
                        )))
                    }
                    other => other,
                })?;
            file.write_at(&part, at).map_err(broken)?;
            at = end;
        }
        match copy.keep(id, &row.digest.0) {
            Ok(()) => return Ok(()),
            // A crash may have left anything in what was there.
            Err(error) if error.code() == Code::Corrupt && goes_on => at = 0,
            Err(error) if error.code() == Code::Corrupt && skips_damage => {
                // The first copy may have been spoiled on its way.
                if std::mem::replace(&mut is_second_copy, true) {
                    return copy.keep_partial_remains(id, &row.digest.0).map_err(failed);
                }
                at = 0;
            }
            Err(error) => {
                file.set_len(0).map_err(broken)?;
                return Err(match error.code() {
                    Code::Corrupt => Failure::Failed(format!(
                        "{} sent a damaged segment {id}: {error}. Retry, or use another node; {}",
                        client.authority(),
                        lost::ADVICE
                    )),
                    _ => failed(error),
                });
            }
        }
    }
}

/// Whether a node's refusal can mean a damaged segment. Overload cannot, nor can what a proxy says.
fn may_be_damage(error: &ClientError) -> bool {
    [Code::Corrupt, Code::Io, Code::Unavailable].iter().any(|code| code.slug() == error.slug())
}

/// Gets a checkpoint of all that is copied, and puts it beside it if it holds.
async fn cover(
    client: &Client,
    copy: &Backup,
    last: u64,
    args: &BackupArgs,
    pinned: &[VerifierKey],
    io: Arc<dyn Io>,
) -> Result<Option<u64>, Failure> {
    let plan = Plan::open(io.clone(), &args.to).map_err(failed)?;
    let keys = if pinned.is_empty() { keys_named_by(plan.boundary()) } else { pinned.to_vec() };
    if plan.records() == 0 && keys.is_empty() {
        return Ok(None);
    }
    let path = format!("/api/v1/segments/{last}/checkpoint");
    let bytes = patiently(|| client.get_bytes(&path)).await?;
    let invalid = |error| Failure::Failed(format!("invalid checkpoint from {}: {error}", client.authority()));
    let note = Note::parse(&bytes).map_err(invalid)?;
    let (checkpoint, signed_by) = SignedBy::check(&note, &keys).map_err(invalid)?;
    if checkpoint.size() != plan.records() || checkpoint.root() != plan.root() {
        return Err(Failure::Failed(format!(
            "root hash mismatch: {} signed {} records with root {}, but sent {} records with root {}",
            client.authority(),
            checkpoint.size(),
            checkpoint.root(),
            plan.records(),
            plan.root()
        )));
    }
    if let SignedBy::Unknown(unknown) = signed_by {
        // The segments do not name a member that joined after their last record. Released verifiers would take its signature in
        // the file `checkpoint` for tampering, and ignore it in this one.
        SealedCheckpoint::new(&*io, &args.to).store(&note).map_err(failed)?;
        if pinned.is_empty() {
            return Ok(None);
        }
        return Err(Failure::Undecided(format!(
            "cannot tell whose records were copied to {}: they are signed by {unknown}. {}",
            args.to.display(),
            UnknownSigners::ADVICE
        )));
    }
    copy.put_checkpoint(&bytes).map_err(failed)?;
    Ok(Some(checkpoint.size()))
}

/// Asks again after what may pass.
async fn patiently<T, F>(ask: impl Fn() -> F) -> Result<T, Failure>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let mut backoff = Backoff::new(WAIT_MIN, WAIT_MAX);
    for _ in 1..TRIES {
        match ask().await {
            Err(error) if error.is_retryable() => {
                sleep(error.retry_after().unwrap_or(backoff.fail()).min(WAIT_MAX)).await;
            }
            answer => return Ok(answer?),
        }
    }
    let advice = "run the same command again to resume";
    ask().await.map_err(|error| match Failure::from(error) {
        Failure::Call(error) => Failure::Call(error.with_advice(advice)),
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A backup that slow downloads had kept out was told to add `--skip-damaged`.
    #[test]
    fn overload_is_never_called_damage() {
        let is_damage =
            |status, body: &str| may_be_damage(&ClientError::from_answer(status, None, body.as_bytes()));
        assert!(is_damage(500, r#"{"type":"corrupt"}"#));
        assert!(!is_damage(503, r#"{"type":"overloaded"}"#) && !is_damage(502, "Bad Gateway"));
    }
}
