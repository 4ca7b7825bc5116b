//! Writes [stream digests](proof::stream): one when a client asks, and on the leader a round of them now and then.
//!
//! ```text
//! mark ─► a digest for each stream with new events; with witnesses, for idle ones ─► the first cosigned checkpoint above them
//! ```
//!
//! A round is a function of its mark, so a new leader runs the newest round again and writes what is missing. The next mark
//! is written only after that. No write waits for a round, and none of its errors stops the node. On a disk that is full
//! to clients, a round is written only if events cannot expire without it.

use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed, time::Duration};

use base::{access::Scope, backoff::Backoff, memory::Meter};
use proof::{retention::RETENTION_KEY, stream::Digest, stream_name::StreamName};
use replication::pipeline::ingest::Ingest;
use search::query::{LogQuery, Selector};
use serde::{Deserialize, Serialize};
use store::state::batch::{Condition, Draft};
use tokio::time::sleep;
use types::{
    ASKED_KEY, ROUND_KEY, Record, Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::NodeInfo;
use crate::{
    read::{
        Consistency, Proofs, Reader, Values,
        digests::{Chain, Digests, Idle, witnessed_key},
        search::{Filter, Order, Searcher},
    },
    retention::Retainer,
};

/// The time between two rounds where `ledger.digest_secs` is not set.
pub(super) const DIGEST_SECS_DEFAULT: u64 = 3_600;

/// Between two looks at whether a round is due.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The longest wait after errors.
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// After so many failures in a row, a round leaves out the streams that need an unreadable object.
const FAILURES_MAX: u32 = 3;

/// How long a round waits for all witnesses, before it keeps the cosignatures that it has.
const WITNESSES_TIMEOUT: Duration = Duration::from_secs(10);

/// Digests that are written as one batch.
const BATCH_DIGESTS: usize = 1_024;

/// Writes a mark, and gives its record once this member has applied it.
async fn put_mark(
    ingest: &Ingest,
    searcher: &mut Searcher,
    (key, value): (&[u8], &[u8]),
    condition: Option<Condition>,
) -> Result<Record> {
    let seq = ingest.put_reserved(key, value, condition).await?;
    searcher.written_beyond(seq).await;
    searcher.advance(Scope::Open);
    record(searcher, seq).await
}

async fn record(searcher: &Searcher, seq: Seq) -> Result<Record> {
    let record =
        Digests::new(searcher.clone()).read(move |reader, meter| reader.record_with(seq, meter)).await?;
    record.ok_or_else(|| Error::new(Code::Unavailable, format!("record {seq} is not on this node: retry")))
}

/// Seals the segment in which an upgrade ended. Its file will have no pieces, so links begin behind it.
async fn seal_old_segment(ingest: &Ingest, reader: &Reader) -> Result<()> {
    ingest.wait_for_floor().await?;
    if reader.has_unsealed_version_1() {
        ingest.end_segment().await?;
    }
    for _ in 0..100 {
        if !reader.has_unsealed_version_1() {
            return Ok(());
        }
        sleep(LOOK_EVERY / 10).await;
    }
    Err(Error::new(Code::Unavailable, "the last segment from before the upgrade is not sealed yet: retry"))
}

/// Writes a digest of one stream as of now, and gives it with its position. The caller has checked the grants.
///
/// # Errors
/// Those of a write and of a search.
pub async fn ask_for_digest(
    ingest: &Ingest,
    mut searcher: Searcher,
    stream: &StreamName,
) -> Result<(Seq, Digest)> {
    seal_old_segment(ingest, searcher.reader()).await?;
    let mark = put_mark(ingest, &mut searcher, (ASKED_KEY, stream.as_str().as_bytes()), None).await?;
    let digests = Digests::new(searcher);
    let digest = digests.of_stream(stream, digests.template(&mark).await?).await?;
    Ok((ingest.put_reserved(&digest.key(), digest.encode().as_bytes(), None).await?, digest))
}

/// The value of a round's mark.
#[derive(Serialize, Deserialize)]
struct Mark {
    /// The round covers the streams with events from this position on.
    from: u64,
    /// Where links began when the mark was written.
    start: u64,
    /// With witnesses, the round also covers the idle streams whose time has come, so that they are known to have been idle.
    #[serde(default)]
    idle_due_ms: Idle<TimestampMs>,
}

/// The newest round, once all of its digests are written.
#[derive(Clone, Copy)]
struct Finished {
    size: Seq,
    time_ms: TimestampMs,
    /// None if the next round has to go through all segments, because this one has left a stream out.
    covered: Option<Seq>,
    has_streams: bool,
    idle_due_ms: Idle<TimestampMs>,
    /// One past its last digest, while its cosigned checkpoint is not kept yet.
    unwitnessed: Option<Seq>,
}

impl Finished {
    /// A round that has covered nothing.
    fn empty(size: Seq, time_ms: TimestampMs) -> Self {
        Self {
            size,
            time_ms,
            covered: None,
            has_streams: false,
            idle_due_ms: Idle::default(),
            unwitnessed: None,
        }
    }
}

/// When idle streams are due after a round at `round_ms`. Each of them adds a second, which bounds their bytes in a year.
const fn next_due_ms(due_ms: TimestampMs, round_ms: TimestampMs, streams: u64) -> TimestampMs {
    if due_ms <= round_ms { round_ms.saturating_add(streams.saturating_mul(1_000)) } else { due_ms }
}

/// The task that writes rounds while this member leads.
pub(super) struct Rounds {
    node: NodeInfo,
    proofs: Proofs,
    retainer: Retainer,
    searcher: Searcher,
    every_secs: Option<u64>,
    finished: Option<Finished>,
    /// No event that needs a round lies before this position.
    idle_end: Seq,
    /// Why the newest round has left a stream out.
    denied: Option<Error>,
    backoff: Backoff,
}

impl Rounds {
    pub(super) fn new(
        node: NodeInfo,
        reader: Reader,
        proofs: Proofs,
        retainer: Retainer,
        every_secs: Option<u64>,
    ) -> Self {
        let searcher = Searcher::for_digests(reader, node.repairs.clone());
        let backoff = Backoff::new(2 * LOOK_EVERY, BACKOFF_MAX);
        Self {
            node,
            proofs,
            retainer,
            searcher,
            every_secs,
            finished: None,
            idle_end: Seq(0),
            denied: None,
            backoff,
        }
    }

    fn digests(&self) -> Digests {
        let digests = Digests::new(self.searcher.clone()).with_tree(self.node.tree.clone());
        match self.backoff.failures() {
            ..FAILURES_MAX => digests,
            _ => digests.skipping_unreadable(self.node.remote_blocks.clone()),
        }
    }

    pub(super) async fn run(mut self) {
        let mut wait = LOOK_EVERY;
        while self.every_secs != Some(0) {
            sleep(wait).await;
            let error = self.step_within_room().await.err();
            let leads = self.node.consensus.can_commit();
            wait = if error.is_some() && leads {
                self.backoff.fail()
            } else {
                self.backoff.reset();
                LOOK_EVERY
            };
            let error = error.or_else(|| self.denied.clone()).filter(|_| leads);
            let was_failing = self.node.digests_fail.swap(error.is_some(), Relaxed);
            match error {
                Some(error) if !was_failing => {
                    base::warn!(%error, "digest round delayed; writes are not affected")
                }
                None if was_failing => base::info!("digest rounds resumed"),
                _ => {}
            }
        }
    }

    fn newest(&self, key: &[u8]) -> Result<Option<Seq>> {
        let newest = self.node.state.as_of_with(key, self.node.state.applied(), Values::Skip, Meter::NONE)?;
        Ok(newest.map(|record| record.seq))
    }

    /// A step that the disk refuses is taken again with the reserve, if that lets events expire.
    async fn step_within_room(&mut self) -> Result<()> {
        let ingest = self.node.ingest.clone();
        let mut result = self.step(&ingest).await;
        let is_needed = result.as_ref().is_err_and(|error| error.code() == Code::DiskFull)
            && self.retainer.waits_for_digests().await?;
        if is_needed {
            result = self.step(&ingest.with_reserve()).await;
        }
        self.retainer.note_round(result.as_ref().err().filter(|_| is_needed));
        result
    }

    async fn step(&mut self, ingest: &Ingest) -> Result<()> {
        let reader = self.searcher.reader().clone();
        if !self.node.consensus.can_commit() || !self.node.state.has_reached_floor() {
            return Ok(());
        }
        let mark = self.newest(ROUND_KEY)?;
        if mark.is_none()
            && self.every_secs.is_none()
            && self.newest(ASKED_KEY)?.or(self.newest(RETENTION_KEY)?).is_none()
        {
            return Ok(());
        }
        seal_old_segment(ingest, &reader).await?;
        self.searcher.advance(Scope::Open);
        if let Some(mark) = mark.filter(|mark| self.finished.is_none_or(|finished| finished.size != *mark)) {
            // All that an earlier leader has written of this round is applied then.
            reader.barrier(Consistency::Linearizable).await?;
            self.searcher.advance(Scope::Open);
            match record(&self.searcher, mark).await {
                Err(error) if error.loss().is_some() || self.digests().is_refused(&error).await => {
                    self.finished = Some(Finished::empty(mark, 0))
                }
                record => return self.finish(ingest, record?).await,
            }
        }
        self.keep_cosignatures(ingest, Duration::ZERO).await?;
        if let Some(value) = self.next_mark().await? {
            let value =
                serde_json::to_vec(&value).map_err(|error| Error::new(Code::Internal, error.to_string()))?;
            let condition = Some(mark.map_or(Condition::Absent, |mark| Condition::At(mark.0)));
            let mark = put_mark(ingest, &mut self.searcher, (ROUND_KEY, &value), condition).await?;
            self.finish(ingest, mark).await?;
        }
        Ok(())
    }

    /// The mark of the next round, if one is due and has a stream to cover.
    async fn next_mark(&mut self) -> Result<Option<Mark>> {
        let (every_secs, now_ms) =
            (self.every_secs.unwrap_or(DIGEST_SECS_DEFAULT), self.node.ledger_time().now_ms);
        let is_due =
            |last_ms: TimestampMs| last_ms.saturating_add(every_secs.saturating_mul(1_000)) <= now_ms;
        if self.idle_end == self.searcher.end() || self.finished.is_some_and(|last| !is_due(last.time_ms)) {
            return Ok(None);
        }
        let start = Digests::new(self.searcher.clone()).start().await?;
        if self.finished.is_none() && !is_due(start.time_ms) {
            return Ok(None);
        }
        let from = self.finished.and_then(|last| last.covered).unwrap_or(start.seq);
        let covers_all = !self.node.witnesses.is_empty();
        if !(covers_all && self.finished.is_some_and(|last| last.has_streams)) {
            let unchecked = self.idle_end.max(if covers_all { start.seq } else { from })..self.searcher.end();
            let mut events = self.searcher.hits(
                Filter::query(LogQuery::new(Selector::all())),
                unchecked,
                Order::Descending,
            );
            // Lost events need a round, too.
            while self
                .node
                .state
                .sealed()
                .unless_lost(events.next(1).await)?
                .is_some_and(|found| found.is_empty())
            {
                if events.is_done() {
                    self.idle_end = self.searcher.end();
                    return Ok(None);
                }
            }
        }
        let idle_due_ms = self.finished.map(|last| last.idle_due_ms).unwrap_or_default();
        Ok(Some(Mark { from: from.0, start: start.seq.0, idle_due_ms }))
    }

    /// Writes the digests that a round still lacks.
    async fn finish(&mut self, ingest: &Ingest, mark: Record) -> Result<()> {
        let damaged = |error| {
            Error::new(
                Code::Corrupt,
                format!("record {} is not a valid digest round marker: {error}", mark.seq),
            )
        };
        let Mark { from, start, idle_due_ms: due } = serde_json::from_slice(&mark.value).map_err(damaged)?;
        let digests = self.digests();
        let (template, size) = (digests.template(&mark).await?, mark.seq);
        let (mut round, time_ms) = (Finished::empty(size, mark.timestamp_ms), mark.timestamp_ms);
        let mut denied = None;
        if start == template.start {
            let is_witnessed = !self.node.witnesses.is_empty();
            let wanted =
                is_witnessed.then_some(Idle { quiet: due.quiet <= time_ms, dormant: due.dormant <= time_ms });
            let (mut after, mut quiet, mut dormant, mut is_complete) = (None, 0, 0, true);
            loop {
                let pass = digests.of_round(&template, (Seq(from), wanted), after).await?;
                (quiet, dormant) = (quiet + pass.idle.quiet, dormant + pass.idle.dormant);
                round.has_streams |= !pass.links.is_empty() || quiet + dormant > 0;
                denied = denied.or(pass.denied);
                is_complete &=
                    self.put_digests(ingest, &digests, &template, &pass.links, &mut denied).await?;
                after = pass.last;
                if after.is_none() {
                    break;
                }
            }
            round.idle_due_ms = Idle {
                quiet: next_due_ms(due.quiet, time_ms, quiet),
                dormant: next_due_ms(due.dormant, time_ms, dormant),
            };
            round.covered = is_complete.then_some(size);
            if is_witnessed && self.newest(&witnessed_key(size))?.is_none() {
                round.unwitnessed = Some(self.node.state.applied());
            }
        }
        self.finished = Some(round);
        self.denied = denied.map(|(stream, error)| {
            Error::new(error.code(), format!("the stream {stream} gets no digest: {error}"))
        });
        self.keep_cosignatures(ingest, WITNESSES_TIMEOUT).await
    }

    /// False if a stream gets no digest, because the mark's own segment has lost some of its events since, or because the
    /// archive has `denied` an object.
    async fn put_digests(
        &self,
        ingest: &Ingest,
        digests: &Digests,
        template: &Digest,
        links: &BTreeMap<StreamName, Option<Chain>>,
        denied: &mut Option<(StreamName, Error)>,
    ) -> Result<bool> {
        let mut is_complete = true;
        let streams: Vec<_> = links.keys().cloned().collect();
        for some in streams.chunks(BATCH_DIGESTS) {
            let mut draft = Draft::new();
            for stream in digests.without_digest(some.to_vec(), Seq(template.size)).await? {
                let digest = match links[&stream] {
                    Some(chain) => Ok(chain.digest(&stream, template)),
                    None => digests.of_stream(&stream, template.clone()).await,
                };
                // The round was interrupted, and a later digest has let the events before its mark expire.
                if self.searcher.reader().expired_part(&stream, Seq(template.size))?.is_some() {
                    continue;
                }
                let digest = match digest {
                    Err(error) if digests.is_refused(&error).await => {
                        denied.get_or_insert((stream, error));
                        None
                    }
                    digest => self.node.state.sealed().unless_lost(digest)?,
                };
                let Some(digest) = digest else {
                    is_complete = false;
                    continue;
                };
                draft.put_reserved(&digest.key(), digest.encode().as_bytes())?;
            }
            if !self.node.consensus.can_commit() {
                return Err(Error::new(Code::NoQuorum, "this member is no longer the leader"));
            }
            if !draft.is_empty() {
                ingest.write_own(draft).await?;
            }
        }
        Ok(is_complete)
    }

    /// Keeps the first cosigned checkpoint above the newest round, if there is one by now. Waits this long for all witnesses.
    async fn keep_cosignatures(&mut self, ingest: &Ingest, timeout: Duration) -> Result<()> {
        let Some(Finished { size, unwitnessed: Some(end), .. }) = self.finished else { return Ok(()) };
        let (cosigned, key) = (self.proofs.cosigned(), witnessed_key(size));
        let checkpoint = match cosigned.covering(end, self.node.witnesses.len(), timeout).await {
            None => cosigned
                .all()
                .into_iter()
                .filter(|kept| end <= kept.signed.size)
                .max_by_key(|kept| kept.by.len()),
            all => all,
        };
        let Some(checkpoint) = checkpoint else { return Ok(()) };
        if self.newest(&key)?.is_none() {
            ingest.put_reserved(&key, checkpoint.signed.note.as_bytes(), Some(Condition::Absent)).await?;
        }
        self.finished.iter_mut().for_each(|round| round.unwitnessed = None);
        Ok(())
    }
}

impl NodeInfo {
    /// Whether this member leads, and cannot write the round of digests that is due.
    #[must_use]
    pub fn digests_fail(&self) -> bool {
        self.digests_fail.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_streams_wait_a_second_each_whatever_rounds_come_between() {
        let due_ms = next_due_ms(0, 5_000, 10_800);
        assert_eq!(due_ms, 10_805_000);
        assert_eq!(next_due_ms(due_ms, 3_605_000, 20_000), due_ms);
        assert_eq!(next_due_ms(due_ms, due_ms, 1), due_ms + 1_000);
    }

    #[test]
    fn a_mark_of_release_0_1_1_covers_all_idle_streams() {
        let mark: Mark = serde_json::from_str(r#"{"from":7,"start":0}"#).unwrap();
        assert_eq!(mark.idle_due_ms, Idle { quiet: 0, dormant: 0 });
    }
}
