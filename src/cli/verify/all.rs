//! `scribe verify --url … --all`: computes the signed root from every record that a server gives.

use std::collections::{BTreeSet, VecDeque};

use client::{Client, ClientError, RecordFilter};
use futures_util::{StreamExt, stream};
use proof::{
    checkpoint::Checkpoint,
    evidence::mark_of_line,
    frontier::Frontier,
    leaf::Leaf,
    retention::{Deletions, Erased, Excused, RETENTION_KEY, RemovalCheck, Version},
    stream::check::Place,
};
use types::{
    Record,
    error::{Code, Error},
};
use verify::{
    Distrust, RecordAnswer,
    expired::{DIGESTS_ARE_TRUE, Mismatch, Remnant, Span},
};

use super::{
    removals::{SPAN_POSITIONS, Unexcused, judge, stream_of_record},
    server::{Lacking, removals_of},
    visitor::{Trouble, get},
};
use crate::{
    Failure,
    export::parse::{parse_records, split_lines},
    patience::until_answered,
};

/// Single records that are asked for at once.
const REQUESTS: usize = 16;

pub(super) async fn check(client: &Client, checkpoint: &Checkpoint) -> Result<Lacking, Trouble> {
    let (filter, size) = (RecordFilter::default(), checkpoint.size());
    let mut transfer = client.record_lines(&filter, 0..size).accepting_removed();
    let (mut reading, mut expired_before) = (Reading::new(client, checkpoint), None);
    while let Some(lines) = until_answered(async || transfer.next().await).await.map_err(unread)? {
        // The first answer counts: spans have to be followed from position 0 on.
        reading.expired_before = *expired_before.get_or_insert(transfer.expired_before().unwrap_or(0));
        for (record, line) in parse_records(&lines)?.0.into_iter().zip(split_lines(&lines)) {
            if reading.tree.size() < record.seq.0 {
                reading.add_left_out(record.seq.0.min(size)).await?;
            }
            reading.enter_span().await?;
            reading.add(&record, mark_of_line(line));
        }
    }
    reading.add_left_out(size).await?;
    let root = reading.tree.root();
    if root != *checkpoint.root() {
        let signed = checkpoint.root();
        return Err(Distrust(format!(
            "root hash mismatch: the server's {size} records have the root {root}, but it signed {signed}"
        ))
        .into());
    }
    check_reported_damage(client).await?;
    reading.finish()
}

/// The records so far, in order. Nothing of it is proven before the root is.
struct Reading<'a> {
    client: &'a Client,
    checkpoint: &'a Checkpoint,
    tree: Frontier,
    /// It sees every retention record, and so would notice a hold that was left out.
    removals: RemovalCheck,
    /// The first retention record that breaks the rules.
    invalid: Option<Error>,
    deletions: Deletions,
    erased: BTreeSet<u64>,
    /// The position before which the server says that events have expired.
    expired_before: u64,
    /// The span of the next position, where events have expired.
    span: Option<Span>,
    /// The span that has ended, until the next one is entered.
    left: Option<Span>,
    /// The leaves and gaps that were fetched ahead, each with its position.
    remnants: VecDeque<(u64, Remnant)>,
    /// Of the spans that are over: their gaps, and the first that digests do not account for.
    expired: u64,
    mismatch: Option<Mismatch>,
}

impl<'a> Reading<'a> {
    fn new(client: &'a Client, checkpoint: &'a Checkpoint) -> Self {
        let (tree, invalid, span, remnants, mismatch) = Default::default();
        let removals = RemovalCheck::of_ledger();
        Self {
            client,
            checkpoint,
            tree,
            removals,
            invalid,
            deletions: Deletions::default(),
            erased: BTreeSet::new(),
            expired_before: 0,
            span,
            left: None,
            remnants,
            expired: 0,
            mismatch,
        }
    }

    fn add(&mut self, Record { seq, op, timestamp_ms, key, value }: &Record, mark: Option<Erased>) {
        let mut leaf = Leaf::of(*op, *seq, *timestamp_ms, key, value);
        if let Some(mark) = mark {
            leaf.value_commit = mark.value_sha256;
            self.erased.insert(seq.0);
            self.removals.add_erased(&stream_of_record(key, seq.0), seq.0, mark.request);
        } else if key == RETENTION_KEY && self.invalid.is_none() {
            let version = Version::decode(seq.0, *timestamp_ms, value);
            let added = version.and_then(|version| {
                self.deletions.add_version(Place::of(&leaf), &version);
                self.removals.add_version(Place::of(&leaf), &version)
            });
            self.invalid = added.err();
        }
        if let Some(span) = &mut self.span {
            span.add_record(&leaf, key);
        }
        self.tree.append(leaf.hash());
    }

    fn leave_span(&mut self) {
        if let Some(span) = self.span.take_if(|span| span.positions().end <= self.tree.size()) {
            self.expired += span.missing();
            self.mismatch = self.mismatch.take().or_else(|| span.mismatch());
            self.left = Some(span);
        }
    }

    /// Readies the span of the next position, if it needs one.
    async fn enter_span(&mut self) -> Result<(), Trouble> {
        self.leave_span();
        let at = self.tree.size();
        if self.span.is_some() || self.expired_before <= at {
            return Ok(());
        }
        let removals = removals_of(self.client, self.checkpoint);
        let positions = removals.span_around(at, SPAN_POSITIONS).await.map_err(unproven)?;
        if positions.start != at {
            return Err(unproven(Unexcused::Uncovered(format!(
                "no retention record shows that a segment begins at {at}"
            ))));
        }
        let mut span = Box::pin(removals.open_span(positions, &mut { u64::MAX })).await.map_err(unproven)?;
        if let Some(left) = self.left.take() {
            span.follow(left);
        }
        span.demand(&mut self.removals);
        self.span = Some(span);
        Ok(())
    }

    /// Adds the positions up to `end`. A range leaves out expired events, and the ledger's own records.
    async fn add_left_out(&mut self, end: u64) -> Result<(), Trouble> {
        while self.tree.size() < end {
            self.enter_span().await?;
            let at = self.tree.size();
            let Some(span) = &mut self.span else { return self.add_one_by_one(end).await };
            let span_end = span.positions().end;
            while self.remnants.pop_front_if(|(seq, _)| *seq < at).is_some() {}
            if self.remnants.is_empty() {
                let page = removals_of(self.client, self.checkpoint).leaves(at..span_end).await;
                let mut next = at;
                for remnant in page.map_err(|error| unproven(error.into()))?.leaves {
                    self.remnants.push_back((next, remnant));
                    next = next.saturating_add(remnant.positions());
                }
            }
            let end = end.min(span_end);
            let is_kept = |(_, remnant): &&(u64, Remnant)| matches!(remnant, Remnant::Leaf(_));
            match (
                self.remnants.iter().take((end - at) as usize).take_while(is_kept).count(),
                self.remnants.front(),
            ) {
                (0, Some((seq, gap))) if *seq == at && gap.append_to(&mut self.tree, end) => {
                    span.add_gap(gap.positions())
                }
                (0, _) => {
                    let why = format!("the server's records do not match its leaves at position {at}");
                    return Err(unproven(Unexcused::Uncovered(why)));
                }
                (kept, _) => self.add_one_by_one(at + kept as u64).await?,
            }
        }
        self.leave_span();
        Ok(())
    }

    async fn add_one_by_one(&mut self, end: u64) -> Result<(), Trouble> {
        let client = self.client;
        let ask = |seq| async move { get(client, &format!("/api/v1/records/{seq}")).await };
        let mut answers = stream::iter(self.tree.size()..end).map(ask).buffered(REQUESTS);
        while let Some(answer) = answers.next().await {
            let RecordAnswer { seq, op, timestamp_ms, key, value } =
                RecordAnswer::read(answer.map_err(unread)?)?;
            self.add(
                &Record { seq, op, timestamp_ms, key: key.into(), value: value.unwrap_or_default().into() },
                None,
            );
        }
        Ok(())
    }

    /// Judges what was missing, once the records have led to the signed root.
    fn finish(self) -> Result<Lacking, Trouble> {
        let erased = self.erased.len() as u64;
        // Among expired events, a position without a mark may be a gap.
        let undeleted =
            self.deletions.undeleted(|seq| self.expired_before <= seq && !self.erased.contains(&seq));
        let excused = match (self.invalid, self.mismatch) {
            _ if erased + self.expired == 0 => Ok(Excused::default()),
            (Some(invalid), _) => Err(Distrust(invalid.message().to_owned()).into()),
            (None, Some(why)) => Err(why.into()),
            (None, None) => judge(self.removals, self.checkpoint).map(|mut excused| {
                excused.unchecked.extend((self.expired > 0).then(|| DIGESTS_ARE_TRUE.to_owned()));
                excused
            }),
        };
        let mut lacking = Lacking::new(excused, erased, self.expired)?;
        lacking.excused.undeleted = undeleted;
        Ok(lacking)
    }
}

/// Without the hashes of expired events there is no root to compare.
fn unproven(why: Unexcused) -> Trouble {
    match why {
        Unexcused::False(why) => why.into(),
        why => {
            Failure::Undecided(format!("cannot tell: the server says that events have expired, but {why}"))
                .into()
        }
    }
}

/// A server may give good records from its cache while their stored copies are damaged. Not every key may read the status.
async fn check_reported_damage(client: &Client) -> Result<(), Trouble> {
    let status = client.get_json("/api/v1/status").await.unwrap_or_default();
    let integrity = &status["integrity"];
    if integrity["state"] != "damaged" {
        return Ok(());
    }
    let summary = integrity["summary"].as_str().unwrap_or_default().escape_debug();
    Err(Failure::Failed(format!(
        "all records match the signed root, but the server reports that a stored copy is damaged ({summary})"
    ))
    .into())
}

/// A server that reports damage has answered the question.
fn unread(error: ClientError) -> Trouble {
    if error.slug() == Code::Corrupt.slug() {
        return Failure::Failed(format!("the server failed to return all records: {error}")).into();
    }
    error.into()
}
