//! Reads a stream back in pages, and compares each acknowledged event with the one at its position.
//! Where a shipper's answers have no positions, each event has to be there as often as it was acknowledged.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hasher},
    sync::Arc,
    time::{Duration, Instant},
};

use client::{Client, EventPage};
use input::events::StreamName;
use serde_json::{Value as Json, json};
use types::Seq;

use super::{Question, SHOWN_MAX, expected::Writes};
use crate::{
    engine::{
        corpus::Corpus, credentials, journal::Entry, lines::Chunks, run::Plan, shipper::Shipper,
        workload::forms::Form,
    },
    measure::measured::{Latencies, Truth},
};

const PAGE_EVENTS: usize = 10_000;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The events that a run sends, by their numbers.
enum Sent {
    Prepared(Arc<Corpus>),
    Shipped(Arc<Shipper>),
    /// The hash of each line. A run may go through the file several times.
    File(Vec<u64>),
}

impl Sent {
    fn of(plan: &Plan) -> Result<Self, String> {
        if let Some(shipper) = &plan.shipper {
            return Ok(Self::Shipped(Arc::clone(shipper)));
        }
        if let Some(corpus) = &plan.corpus {
            return Ok(Self::Prepared(Arc::clone(corpus)));
        }
        let path = plan.file.as_ref().ok_or("this run sent no events")?;
        let mut hashes = Vec::new();
        for chunk in Chunks::of_events(path, plan.workload.batch())? {
            let chunk = chunk?;
            let lines = chunk.bytes.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
            hashes.extend(lines.map(|line| hash(line.strip_suffix(b"\r").unwrap_or(line))));
        }
        if hashes.is_empty() {
            return Err(format!("{} has no records", path.display()));
        }
        Ok(Self::File(hashes))
    }

    fn hash(&self, number: u64) -> u64 {
        match self {
            Self::File(hashes) => hashes[(number % hashes.len() as u64) as usize],
            Self::Prepared(corpus) => hash(corpus.event(number)),
            Self::Shipped(shipper) => hash(shipper.event(number)),
        }
    }

    fn form(&self) -> Form {
        if let Self::Shipped(shipper) = self { shipper.form } else { Form::Ndjson }
    }
}

fn hash(event: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(event);
    hasher.finish()
}

struct Comparison {
    sent: Sent,
    /// The first event number and the count of each acknowledged request, by its first position.
    acknowledged: BTreeMap<u64, (u64, u64)>,
    /// How many acknowledged events without a position have each hash and have not been seen.
    unplaced: BTreeMap<u64, u64>,
    /// How many events of unknown outcome have each hash and have not been seen.
    unknown: BTreeMap<u64, u64>,
    /// Counts an acknowledged event as lost until it is seen.
    truth: Truth,
}

impl Comparison {
    fn new(sent: Sent, entries: &[Entry], writes_end: u64) -> Result<Self, String> {
        let writes = Writes::new(entries, writes_end)?;
        let mut truth =
            Truth { acknowledged: writes.acknowledged(), lost: writes.acknowledged(), ..Truth::default() };
        let (mut acknowledged, mut unplaced, mut unknown) =
            (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for entry in entries {
            let Entry::Acked { first, count, seq } = *entry else { continue };
            if sent.form().tells_positions() {
                acknowledged.insert(seq, (first, count.into()));
            } else {
                for number in first..first + u64::from(count) {
                    *unplaced.entry(sent.hash(number)).or_default() += 1;
                }
            }
        }
        for number in writes.unknown() {
            *unknown.entry(sent.hash(number)).or_default() += 1;
            truth.unknown += 1;
        }
        Ok(Self { sent, acknowledged, unplaced, unknown, truth })
    }

    fn see(&mut self, seq: u64, stored: &[u8]) {
        let Some(event) = &self.sent.form().sent_event(stored) else { return };
        if let Some((start, (first, count))) = self.acknowledged.range(..=seq).next_back()
            && seq - start < *count
        {
            let number = first + (seq - start);
            self.truth.lost = self.truth.lost.saturating_sub(1);
            if hash(event) != self.sent.hash(number) {
                self.truth.wrong += 1;
                if self.truth.shown.len() < SHOWN_MAX {
                    self.truth.shown.push(format!("event {number} at seq {seq} differs from what was sent"));
                }
            }
        } else if let Some(left @ 1..) = self.unplaced.get_mut(&hash(event)) {
            *left -= 1;
            self.truth.lost -= 1;
        } else if let Some(left @ 1..) = self.unknown.get_mut(&hash(event)) {
            *left -= 1;
            self.truth.unknown_present += 1;
        }
    }
}

/// Reads the stream from where the run began. Returns the verdict, and the rate and page latency of the reads.
///
/// # Errors
/// The servers or the file cannot be read.
pub async fn check(plan: &Plan, stream: &StreamName, question: Question) -> Result<(Truth, Json), String> {
    let mut comparison = Comparison::new(Sent::of(plan)?, &question.entries, question.writes_end)?;
    let clients =
        plan.targets.iter().map(|target| Ok(credentials::client(&target.url())?.with_timeout(plan.timeout)));
    let mut clients = clients.collect::<Result<Vec<_>, String>>()?;
    let (mut from, mut end) = (Seq(question.spec.first_seq), Seq(u64::MAX));
    let (mut count, mut reading, mut latencies) = (0, Duration::ZERO, Latencies::default());
    while from < end {
        let begun = Instant::now();
        let page = read_page(&mut clients, stream, from, plan.stall).await?;
        reading += begun.elapsed();
        latencies.record(begun.elapsed());
        count += page.events.len();
        page.events.iter().for_each(|event| comparison.see(event.seq.0, &event.value));
        (from, end) = (page.next, end.min(page.end));
    }
    let rate = (count as f64 / reading.as_secs_f64().max(1e-9)) as u64;
    Ok((
        comparison.truth,
        json!({"events": count, "events_per_sec": rate, "page_latency_us": latencies.json()}),
    ))
}

/// Asks one server after the other until one answers or `stall` has passed.
async fn read_page(
    clients: &mut [Client],
    stream: &StreamName,
    from: Seq,
    stall: Duration,
) -> Result<EventPage, String> {
    let begun = Instant::now();
    loop {
        match clients[0].read_events(stream, from, PAGE_EVENTS).await {
            Err(error) if error.is_retryable() && begun.elapsed() < stall => clients.rotate_left(1),
            page => return page.map_err(|error| format!("failed to read the stream {stream}: {error}")),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_changed_and_unacknowledged_events_are_counted() {
        let sent = Sent::File([b"a", b"b", b"c", b"d", b"e"].map(|event| hash(event)).into());
        let mut comparison =
            Comparison::new(sent, &[Entry::Acked { first: 0, count: 3, seq: 10 }], 5).unwrap();
        for (seq, event) in [(9, b"z"), (10, b"a"), (12, b"x"), (13, b"d"), (14, b"d")] {
            comparison.see(seq, event);
        }
        let Truth { acknowledged, lost, wrong, unknown, unknown_present, .. } = comparison.truth;
        assert_eq!((acknowledged, lost, wrong, unknown, unknown_present), (3, 1, 1, 2, 1));
    }

    #[test]
    fn without_positions_a_duplicate_does_not_stand_in_for_a_lost_event() {
        let corpus =
            Arc::new(Corpus::prepare(&crate::engine::corpus::Input::default(), 1, 3).unwrap().unwrap());
        let shipper = Shipper::prepare(Form::Loki, &"s".parse().unwrap(), corpus.clone(), 3).unwrap();
        let acknowledged = [Entry::Acked { first: 0, count: 3, seq: 0 }];
        let mut comparison = Comparison::new(Sent::Shipped(Arc::new(shipper)), &acknowledged, 3).unwrap();
        for (seq, number) in [(5, 2), (6, 0), (7, 0)] {
            let stored = json!({"line": str::from_utf8(corpus.event(number)).unwrap()});
            comparison.see(seq, stored.to_string().as_bytes());
        }
        assert_eq!((comparison.truth.acknowledged, comparison.truth.lost), (3, 1));
    }
}
