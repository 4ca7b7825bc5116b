//! Lets a long scan use several threads, and wait for several downloads at once.
//!
//! ```text
//!  scan ─► has read enough alone ─► round: lane │ lane │ lane │ lane ─► windows, in order ─► scan ─► next round
//! ```
//!
//! A lane is a scan of its own, which reads one piece of the positions that come next. It keeps its counts or its few matches, and
//! the search's own scan takes those as a window. So order, pages and limits stay with that one scan.
//!
//! Lanes only spare it reading. A lane that fails, or gets no turn or memory, leaves its piece to the scan, which meets any error in
//! its turn. The scan never runs beside its lanes, and nothing waits for a lane's memory while it holds some.

use std::{
    mem::take,
    ops::{ControlFlow, Range},
    sync::Arc,
};

use base::{
    memory::{Reservation, Share},
    planted::is_planted,
    quota::{Quota, Resource},
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use search::query::{Event, Matcher};
use types::{
    Record, Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::{
    Progress, Scan,
    driver::{Fetched, Shared},
    sink::{Candidate, Sink},
};
use crate::read::{
    OnRemoved, Reader,
    search::{
        Order, Searcher, Stats,
        count::{Samples, Tally, reserved_bytes},
        overlap,
        plan::{Unit, Window, segment::open_at},
        pool,
    },
};

/// Even on few threads, this many lanes overlap their downloads.
const LANES_MIN: usize = 4;

/// A lane ends with the window that brings its matches to this size. It fails at twice the size.
const FOUND_BYTES: usize = 256 << 10;

/// Matches are rare if they are at most one part in this many of what is read. Those of a piece then fit into a lane.
const RARITY: u64 = 256;

/// A lane ends early at this many times the work of a piece.
const OVERRUN: u64 = 4;

/// After lanes have read in vain, the scan reads this many times as much alone.
const BACKOFF: u64 = 4;

fn lanes_max() -> usize {
    pool::threads().max(LANES_MIN)
}

/// The lanes of all searches of a node. One key gets half of them.
#[derive(Debug)]
pub(in crate::read) struct LaneTurns(Quota);

impl Default for LaneTurns {
    fn default() -> Self {
        Self(Quota::new(Resource::SearchLanes, 2 * lanes_max()))
    }
}

/// When a scan uses lanes, and how it cuts their pieces. Work is counted as [`Scan::work_bytes`].
#[derive(Debug)]
pub(in crate::read::search) struct Pace {
    /// The scan reads alone until it has done this much work.
    alone_until: u64,
    /// The work of a piece: at least, and at most.
    piece: (u64, u64),
    /// The positions of the last round and their work, if that round was all of use.
    last_round: Option<(u64, u64)>,
    /// In a test: lanes read frequent matches too, and pieces end within stripes.
    is_tiny: bool,
    /// The positions that the scan has passed before its current range.
    pub passed: u64,
}

impl Pace {
    pub const ALONE: Self = Self {
        alone_until: u64::MAX,
        piece: (4 << 20, 32 << 20),
        last_round: None,
        is_tiny: false,
        passed: 0,
    };

    pub fn of(reader: &Reader) -> Self {
        if reader.on_removed != OnRemoved::SEARCH {
            // Digests have one thread.
            Self::ALONE
        } else if is_planted(reader.sabotage.tiny_lanes) {
            Self { alone_until: 0, piece: (1, 128 << 10), is_tiny: true, ..Self::ALONE }
        } else {
            Self { alone_until: 16 << 20, ..Self::ALONE }
        }
    }

    /// The lanes for these positions, and the positions of each. None where the scan does better alone.
    ///
    /// The scan has `passed` some positions of its range, has done `work` in all, and expects to need `expected` more.
    pub fn round(&self, left: &Range<Seq>, passed: u64, work: u64, expected: u64) -> Option<(usize, u64)> {
        let (positions, their_work) = self.last_round.unwrap_or((self.passed + passed, work));
        if work < self.alone_until || left.is_empty() {
            return None;
        }
        let (positions, their_work, all) = (positions.max(1), their_work.max(1), left.end.0 - left.start.0);
        let all_work = scale(all, their_work, positions);
        let wanted = if self.is_tiny { all_work } else { all_work.min(expected) };
        let lanes = (wanted / self.piece.0).min(all).min(lanes_max() as u64);
        if lanes < 2 {
            return None;
        }
        // Rounds of equal size leave no small one for the end.
        let rounds = (wanted / (lanes * self.piece.1)).max(1);
        let of_round =
            if wanted == all_work { all } else { scale(wanted, positions, their_work) }.div_ceil(rounds);
        Some((lanes as usize, of_round.div_ceil(lanes).max(1)))
    }

    fn back_off(&mut self, work: u64, wasted: u64) {
        self.alone_until = work.saturating_add(BACKOFF.saturating_mul(wasted.max(self.piece.0)));
        self.last_round = None;
    }

    /// No further round begins.
    pub const fn stop(&mut self) {
        self.alone_until = u64::MAX;
    }
}

/// `value` × `times` ÷ `by`.
fn scale(value: u64, times: u64, by: u64) -> u64 {
    u64::try_from(u128::from(value) * u128::from(times) / u128::from(by)).unwrap_or(u64::MAX)
}

/// The work that a search expects for `lacking` more matches, after `work` has given it those that are `matched`. Zero unless
/// they are rare.
pub(in crate::read::search) fn work_for_matches(lacking: usize, matched: Stats, work: u64) -> u64 {
    let bytes = matched.bytes + matched.lines * size_of::<Found>() as u64;
    if bytes > work / RARITY { 0 } else { scale(work.max(1), lacking as u64, matched.lines.max(1)) }
}

/// A match that a lane has found.
#[derive(Debug)]
pub(in crate::read::search) struct Found {
    stream: String,
    pub seq: Seq,
    sender: Vec<u8>,
    line: Vec<u8>,
    timestamp_ms: TimestampMs,
    time_ns: i64,
    record: Option<Record>,
}

impl Found {
    pub fn candidate(&self) -> Candidate<'_> {
        let Self { ref stream, seq, ref sender, ref line, timestamp_ms, time_ns, ref record } = *self;
        Candidate {
            event: Event { stream, seq: seq.0, sender, line },
            timestamp_ms,
            time_ns,
            record: record.as_ref(),
        }
    }
}

/// Keeps the matches of a piece.
pub(in crate::read::search) struct Matches {
    matcher: Matcher,
    /// The search needs no more than these.
    limit: usize,
    found: Vec<Found>,
    bytes: usize,
}

/// The sink of a lane.
pub(in crate::read::search) enum LaneSink {
    Matches(Box<Matches>),
    Counts(Box<Samples>),
}

impl LaneSink {
    /// For a sink on which an event has no effect unless `matcher` passes it, or finds an unreadable number.
    pub fn matches(matcher: &Matcher, limit: usize) -> Self {
        Self::Matches(Box::new(Matches { matcher: matcher.clone(), limit, found: Vec::new(), bytes: 0 }))
    }

    /// What the lane has read, as the units of a window.
    fn take_units(&mut self, order: Order) -> Vec<Unit> {
        match self {
            Self::Counts(samples) => vec![Unit::Counted(Box::new(samples.take_counts()))],
            Self::Matches(matches) => {
                matches.found.sort_unstable_by_key(|found| found.seq);
                if order == Order::Ascending {
                    matches.found.reverse();
                }
                take(&mut matches.found).into_iter().map(|found| Unit::Found(Box::new(found))).collect()
            }
        }
    }
}

impl Sink for LaneSink {
    fn take(&mut self, candidate: &Candidate<'_>) -> Result<()> {
        let Matches { matcher, found, bytes, .. } = match self {
            Self::Counts(samples) => return samples.take(candidate),
            Self::Matches(matches) => &mut **matches,
        };
        let Candidate {
            event: ref event @ Event { stream, seq, sender, line },
            timestamp_ms,
            time_ns,
            record,
        } = *candidate;
        if !matcher.matches(event)? && matcher.take_unreadable().is_none() {
            return Ok(());
        }
        let record_bytes = record.map_or(0, |record| record.key.len() + record.value.len());
        *bytes += size_of::<Found>() + stream.len() + sender.len() + line.len() + record_bytes;
        // The scan takes a match without reserving memory for its fields, which only a large event needs.
        if *bytes > 2 * FOUND_BYTES || line.len() > FOUND_BYTES / 2 {
            return Err(Error::new(Code::Overloaded, "the matches do not fit into a lane"));
        }
        let (stream, sender, line, record) = (stream.into(), sender.into(), line.into(), record.cloned());
        found.push(Found { stream, seq: Seq(seq), sender, line, timestamp_ms, time_ns, record });
        Ok(())
    }

    fn matcher(&mut self) -> Option<&mut Matcher> {
        match self {
            Self::Counts(samples) => samples.matcher(),
            Self::Matches(matches) => Some(&mut matches.matcher),
        }
    }

    fn samples(&mut self) -> Option<&mut Samples> {
        if let Self::Counts(samples) = self { Some(samples) } else { None }
    }

    fn count(&mut self, stream: &str, events: u64, bytes: u64) -> Result<()> {
        if let Self::Counts(samples) = self { samples.count(stream, events, bytes) } else { Ok(()) }
    }

    fn close(&mut self, _window: &Range<Seq>) -> ControlFlow<()> {
        match self {
            Self::Matches(own) if own.bytes >= FOUND_BYTES || own.found.len() >= own.limit => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

impl Tally for LaneSink {
    fn memory_bytes(&self) -> usize {
        match self {
            Self::Counts(samples) => samples.memory_bytes(),
            Self::Matches(matches) => matches.bytes,
        }
    }
}

/// A lane, and the positions that it is to read.
struct Lane {
    scan: Shared<LaneSink>,
    piece: Range<Seq>,
    memory: Reservation,
}

impl Searcher {
    /// Has lanes read the next positions of a scan that is between two windows, and queues what they give.
    pub(in crate::read::search) async fn run_round(&self, scan: &Shared<dyn Sink>) {
        let (searcher, shared) = (self.clone(), Arc::clone(scan));
        let turns = &self.reader.caches.lane_turns.0;
        let wanted = scan.lock().round().map_or(0, |(lanes, _)| lanes);
        let turns: Vec<_> = (0..wanted).map_while(|_| turns.try_take(self.caller.holder, 1)).collect();
        let count = turns.len();
        let lanes = self.caller.run(move || searcher.lanes(&shared.lock(), count)).await.unwrap_or_default();
        let expected = {
            let scan = scan.lock();
            scan.stats.bytes + lanes.len() as u64 * scan.pace.piece.0
        };
        let read = join_all(lanes.into_iter().map(|lane| self.read_piece(lane, expected))).await;
        drop(turns);

        let scan = &mut *scan.lock();
        let (order, mut is_whole) = (scan.wants.order, !read.is_empty());
        let (mut positions, mut work, mut wasted) = (0, 0, 0);
        let skips_rest = is_planted(self.reader.sabotage.skip_rest_of_lane);
        for (Lane { scan: lane, piece, memory }, has_succeeded) in read {
            let lane = &mut *lane.lock();
            scan.stats.add(lane.stats);
            let done = if skips_rest { piece.clone() } else { order.before(&piece, &lane.left()) };
            if !is_whole || !has_succeeded && !skips_rest || done.is_empty() {
                (is_whole, wasted) = (false, wasted + lane.work_bytes);
                continue;
            }
            (is_whole, positions, work) =
                (done == piece, positions + done.end.0 - done.start.0, work + lane.work_bytes);
            scan.queue(Window {
                lane_memory: Some(memory),
                ..Window::new(done, lane.sink.take_units(order))
            });
        }
        scan.work_bytes += work;
        match is_whole {
            true => scan.pace.last_round = Some((positions, work)),
            false => scan.pace.back_off(scan.work_bytes, wasted),
        }
    }

    /// At most `count` lanes for the next positions of a scan, as far as there is memory. None rather than one. Blocks.
    fn lanes(&self, scan: &Scan<dyn Sink>, count: usize) -> Vec<Lane> {
        let (order, mut left, mut lanes) = (scan.wants.order, scan.planner.left.clone(), Vec::new());
        let Some((_, positions)) = scan.round() else { return lanes };
        let memory_max = self.caller.budget.size(Share::Searches) / 32;
        while lanes.len() < count
            && !left.is_empty()
            && let Some(sink) = scan.sink.lane(memory_max)
        {
            let mut memory = self.caller.reservation(Share::Searches);
            if !memory.try_cover(reserved_bytes(sink.memory_bytes())) {
                break;
            }
            let piece = order.head(&left, positions);
            let piece = if scan.pace.is_tiny { piece } else { self.extend_to_stripe(piece, &left, order) };
            left = order.after(&left, &piece);
            let lane = scan.lane(self, sink, piece.clone(), OVERRUN * scan.pace.piece.1);
            lanes.push(Lane { scan: Arc::new(Mutex::new(lane)), piece, memory });
        }
        lanes.truncate(if lanes.len() < 2 { 0 } else { count });
        lanes
    }

    /// Extends the first piece of `left` to the end of its last stripe, so that no block is read twice. Blocks.
    fn extend_to_stripe(&self, piece: Range<Seq>, left: &Range<Seq>, order: Order) -> Range<Seq> {
        let last = order.reversed().first(&piece);
        let segment = open_at(self.reader.state.sealed(), last).ok().filter(|segment| segment.has_streams());
        match segment.and_then(|segment| segment.stripe_around(last).ok()) {
            Some(stripe) => order.ending_at(left, order.reversed().first(&overlap(&stripe, left))),
            None => piece,
        }
    }

    /// Says whether the lane has ended without an error. Its search has read at least `read_bytes` by the end of the round.
    async fn read_piece(&self, mut lane: Lane, read_bytes: u64) -> (Lane, bool) {
        let mut fetched = Fetched::after(read_bytes);
        loop {
            let is_done = match self.step_alone(&(Arc::clone(&lane.scan) as Shared<dyn Sink>)).await {
                Ok(progress) => matches!(progress, Progress::Done),
                Err(error) => match self.recover(&lane.scan, &mut fetched, error).await {
                    Ok(()) => false,
                    Err(_) => return (lane, false),
                },
            };
            let bytes = lane.scan.lock().sink.memory_bytes();
            let has_memory = lane.memory.try_cover(reserved_bytes(bytes));
            if is_done || !has_memory {
                return (lane, has_memory);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The lanes and their MiB, where a position is a KiB of work.
    fn round(read_mib: u64, left_mib: u64, expected: u64) -> Option<(usize, u64)> {
        let pace = Pace { alone_until: 16 * MIB, ..Pace::ALONE };
        let round = pace.round(&(Seq(0)..Seq(left_mib << 10)), read_mib << 10, read_mib * MIB, expected);
        round.map(|(lanes, positions)| (lanes, positions >> 10))
    }

    #[test]
    fn lanes_begin_once_a_scan_is_long_and_share_what_is_left() {
        let all = lanes_max() as u64;
        assert_eq!(round(15, 10_000, u64::MAX), None);
        assert_eq!(round(16, 7, u64::MAX), None);
        assert_eq!(round(16, 12, u64::MAX), Some((3, 4)));
        assert_eq!(round(16, 50 * all, u64::MAX), Some((lanes_max(), 50)));
        assert_eq!(round(16, 3_200 * all, u64::MAX), Some((lanes_max(), 32)));
    }

    #[test]
    fn a_page_that_is_nearly_full_or_has_frequent_matches_gets_no_lanes() {
        let matched = |lines| Stats { lines, bytes: 100 * lines };
        let lanes = |lacking, lines| round(16, 10_000, work_for_matches(lacking, matched(lines), 16 * MIB));
        assert_eq!(lanes(20, 80), None);
        assert_eq!(lanes(50, 50), Some((4, 4)));
        assert_eq!(lanes(100_000, 1_000), None);
        assert!(lanes(100, 0).is_some());
    }
}
