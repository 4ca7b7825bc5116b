//! Counts what the columns of segments and of unsealed zones tell, and says which positions are left to read.
//!
//! Columns only spare reading. Where they are missing, damaged or out of reach, or there is no memory for them, their zones are
//! scanned. `piece_filter` owns their format and what they mean.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::Range,
    sync::Arc,
};

use base::{
    access::ReadKind,
    memory::{Meter, Reservation, Share},
};
use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use search::piece_filter::{ColumnCount, ColumnStreams, ColumnZone, ZoneCount};
use store::sealed::{ListedSegment, search::Stored};
use types::{Seq, error::Result};

use super::{Samples, Tally, reserved_bytes, stretches::Stretch, unsealed::ZoneColumns};
use crate::read::search::{
    Searcher, Source, overlap,
    plan::{shared::Unfiltered, unsealed::FullZone},
    scan::driver::Shared,
    stream_name,
};

/// The most segments whose columns are loaded at once, and the most bytes. Those of a usual segment are a tenth of that.
const LOADS_MAX: usize = 16;
const LOADED_BYTES_MAX: usize = 4 << 20;

/// A step ends with the zone that brings its work to this: a few milliseconds.
const STEP_WORK: u64 = 2_000_000;

/// The estimated download of an event that is too large for a block of events.
const LARGE_EVENT_BYTES: u64 = 64 << 10;

/// Events that have to be read.
pub(in crate::read::search) struct Unread {
    pub stretch: Stretch,
    /// The streams whose events there are counted already.
    pub counted: Option<Arc<ColumnStreams>>,
}

/// Where the columns of a part are.
enum Place {
    Filter(Arc<ListedSegment>),
    Memory(Bytes),
}

/// Zones of one segment whose columns are loaded as one range, or an unsealed zone.
struct Part {
    place: Place,
    zones: Vec<ColumnZone>,
    streams: Arc<ColumnStreams>,
    /// Whether the segment has further wanted streams.
    has_others: bool,
}

fn bytes_of(zones: &[ColumnZone]) -> usize {
    let Range { start, end } = ColumnZone::range_of(zones);
    (end - start) as usize
}

/// What the steps of a pass share.
struct Plan {
    searcher: Searcher,
    source: Source,
    /// All that a scan alone would go through, in ascending order.
    stretches: Vec<Stretch>,
    /// Whether a stretch that has a time is read all the same where events have labels.
    reads_labelled: bool,
    count: Option<Mutex<ColumnCount>>,
}

/// Goes through the positions of a count once, in ascending order.
pub(in crate::read::search) struct ColumnPass {
    plan: Arc<Plan>,
    /// The segments that are in no part yet.
    segments: VecDeque<Arc<ListedSegment>>,
    /// Likewise, and behind all those segments.
    unsealed: VecDeque<FullZone>,
    parts: VecDeque<Part>,
    /// Earlier positions are counted, or were given out to be read.
    next: Seq,
}

impl ColumnPass {
    /// Without a `count`, all stretches are left to read.
    pub async fn new(
        searcher: &Searcher,
        source: Source,
        stretches: Vec<Stretch>,
        count: Option<ColumnCount>,
        reads_labelled: bool,
    ) -> Result<Self> {
        let (settings, _) = searcher.reader.state.sealed().search_filters().settings();
        let has_columns = match &source {
            Source::Stream(stream) => settings.of(stream.as_str()).is_some_and(|(_, own)| own.has_columns()),
            _ => settings.has_columns(),
        };
        let (mut segments, mut unsealed) = (Vec::<Arc<ListedSegment>>::new(), VecDeque::new());
        if has_columns && count.is_some() {
            for stretch in &stretches {
                let last = segments.last().map(|listed| listed.summary().id());
                let within = searcher.segments_within(&stretch.positions).0.into_iter();
                segments.extend(within.filter(|listed| Some(listed.summary().id()) > last));
            }
            segments = searcher.unexpired(&source, segments).await?;
            let (reader, end) = (searcher.reader.clone(), searcher.end);
            if stretches.last().is_some_and(|last| last.positions.end > reader.state.sealed().end_seq()) {
                let full =
                    move || reader.caches.unsealed_zones.lock().full_from(reader.state.sealed().end_seq());
                unsealed = searcher.caller.run(full).await?;
                unsealed.retain(|zone| zone.positions().start < end);
            }
        }
        let plan = Plan {
            searcher: searcher.clone(),
            source,
            stretches,
            reads_labelled,
            count: count.map(Mutex::new),
        };
        Ok(Self {
            plan: Arc::new(plan),
            segments: segments.into(),
            unsealed,
            parts: VecDeque::new(),
            next: Seq(0),
        })
    }

    /// Counts some more zones into the sink of `scan`, and gives what has to be read up to their end. None after the last position.
    pub async fn advance(
        &mut self,
        scan: &Shared<Samples>,
        memory: &mut Reservation,
    ) -> Result<Option<Vec<Unread>>> {
        let plan = Arc::clone(&self.plan);
        let (searcher, mut unread) = (&plan.searcher, Vec::new());
        while self.parts.is_empty() && !self.segments.is_empty() {
            let some: Vec<_> = self.segments.drain(..LOADS_MAX.min(self.segments.len())).collect();
            let plan = Arc::clone(&plan);
            self.parts = searcher.read(move |_| plan.parts_of_all(&some)).await?;
        }
        while self.parts.is_empty() && !self.unsealed.is_empty() {
            let (plan, zones) = (Arc::clone(&plan), self.unsealed.clone());
            let (passed, parts) = searcher.read(move |meter| plan.unsealed_parts(&zones, meter)).await?;
            self.unsealed.drain(..passed);
            self.parts = parts;
        }
        if self.parts.is_empty() {
            let rest = std::mem::replace(&mut self.next, searcher.end)..searcher.end;
            plan.leave(&rest, None, &mut unread);
            return Ok((!rest.is_empty()).then_some(unread));
        }
        let (parts, _loaded) = self.take_parts();
        let loads = join_all(parts.iter().map(|part| plan.load(part))).await;
        for (part, bytes) in parts.into_iter().zip(loads) {
            let (Some(bytes), part) = (bytes, Arc::new(part)) else { continue };
            let mut first = 0;
            while first < part.zones.len() {
                let step = (Arc::clone(&plan), Arc::clone(&part), bytes.clone(), Arc::clone(scan));
                let count = move || {
                    let (plan, part, bytes, scan) = step;
                    plan.count(&part, first, &bytes, &mut scan.lock().sink)
                };
                for (zone, counted) in part.zones[first..].iter().zip(searcher.caller.run(count).await??) {
                    first += 1;
                    if let Some(counted) = counted {
                        self.pass(&part, zone, &counted, &mut unread);
                    }
                }
                let bytes = scan.lock().sink.memory_bytes();
                memory.cover(reserved_bytes(bytes)).await?;
            }
        }
        Ok(Some(unread))
    }

    /// The next parts that there is memory for. If there is none for the first, it is left to the scan.
    fn take_parts(&mut self) -> (Vec<Part>, Reservation) {
        let mut memory = self.plan.searcher.caller.reservation(Share::Searches);
        let (mut parts, mut bytes) = (Vec::new(), 0);
        while let Some(part) = self.parts.pop_front() {
            bytes += bytes_of(&part.zones);
            if (parts.is_empty() || bytes <= self.plan.loaded_bytes_max()) && memory.try_cover(bytes) {
                parts.push(part);
                continue;
            }
            if !parts.is_empty() {
                self.parts.push_front(part);
            }
            break;
        }
        (parts, memory)
    }

    /// Moves on behind a zone that was counted.
    fn pass(&mut self, part: &Part, zone: &ColumnZone, counted: &ZoneCount, unread: &mut Vec<Unread>) {
        let Searcher { reader, scope, purpose, .. } = &self.plan.searcher;
        self.plan.leave(&(self.next..zone.positions.start), None, unread);
        if part.has_others {
            self.plan.leave(&zone.positions, Some(&part.streams), unread);
        }
        counted.doubtful.iter().for_each(|positions| self.plan.leave(positions, None, unread));
        self.next = zone.positions.end;
        reader.state.sealed().search_filters().note_counted(counted.events);
        if let Some(purpose) = *purpose {
            counted.streams.iter().for_each(|stream| scope.note_stream(ReadKind::Scan, purpose, stream));
        }
    }
}

impl Plan {
    fn loaded_bytes_max(&self) -> usize {
        LOADED_BYTES_MAX.min(self.searcher.caller.budget.size(Share::Searches) / 8)
    }

    /// The stretches that have some of these positions.
    fn stretches_at(&self, positions: &Range<Seq>) -> &[Stretch] {
        let later =
            &self.stretches[self.stretches.partition_point(|it| it.positions.end <= positions.start)..];
        &later[..later.partition_point(|it| it.positions.start < positions.end)]
    }

    /// Adds the wanted ones of these positions to `unread`. Neighbours are joined, so that their blocks are fetched ahead.
    fn leave(&self, positions: &Range<Seq>, counted: Option<&Arc<ColumnStreams>>, unread: &mut Vec<Unread>) {
        for Stretch { positions: wanted, time_ns } in self.stretches_at(positions) {
            let positions = overlap(wanted, positions);
            match unread.last_mut() {
                _ if positions.is_empty() => {}
                Some(Unread { stretch, counted: last })
                    if (stretch.positions.end, stretch.time_ns) == (positions.start, *time_ns)
                        && last.as_ref().map(Arc::as_ptr) == counted.map(Arc::as_ptr) =>
                {
                    stretch.positions.end = positions.end;
                }
                _ => unread.push(Unread {
                    stretch: Stretch { positions, time_ns: *time_ns },
                    counted: counted.cloned(),
                }),
            }
        }
    }

    fn parts_of_all(&self, segments: &[Arc<ListedSegment>]) -> Result<VecDeque<Part>> {
        let parts: Result<Vec<_>> = segments.iter().map(|listed| self.parts_of(listed)).collect();
        self.source.end_step();
        Ok(parts?.into_iter().flatten().collect())
    }

    /// The parts of the first few zones, and how many zones those are. Ends with the first whose columns it had to make. Blocks.
    fn unsealed_parts(
        &self,
        zones: &VecDeque<FullZone>,
        meter: Meter<'_>,
    ) -> Result<(usize, VecDeque<Part>)> {
        let Some(count) = &self.count else { return Ok((zones.len(), VecDeque::new())) };
        let (reader, mut passed, mut parts) = (&self.searcher.reader, 0, VecDeque::new());
        for zone in zones {
            passed += 1;
            let (positions, wanted) = (zone.positions(), zone.streams_of(&self.source));
            self.source.end_step();
            let wanted = wanted?;
            if wanted.is_empty() || self.stretches_at(positions).iter().all(|it| it.time_ns.is_some()) {
                continue;
            }
            let (kept, has_room) = {
                let known = reader.caches.unsealed_zones.lock();
                (known.columns.get(positions, &wanted), known.columns.has_room())
            };
            let makes = kept.is_none()
                && has_room
                && wanted.iter().all(|stream| count.lock().may_serve(stream, &zone.settings));
            let mut columns = kept.flatten();
            if makes {
                let settings = Arc::clone(&zone.settings);
                columns = ZoneColumns::make(reader, settings, (positions, &wanted[..]), meter)?.map(Arc::new);
                let mut known = reader.caches.unsealed_zones.lock();
                if known.is_current(zone) {
                    known.columns.keep(positions, &wanted, columns.clone());
                }
            }
            if let Some(ZoneColumns { outline, zone, bytes }) = columns.as_deref() {
                let streams = Arc::new(count.lock().streams(outline, &wanted));
                // A walk cannot leave out streams that are counted already.
                if streams.names().len() == wanted.len() {
                    let (place, zones) = (Place::Memory(bytes.clone()), vec![zone.clone()]);
                    parts.push_back(Part { place, zones, streams, has_others: false });
                }
            }
            if makes {
                break;
            }
        }
        Ok((passed, parts))
    }

    /// The zones of a segment that would be read, and whose columns may serve instead. Blocks.
    fn parts_of(&self, listed: &Arc<ListedSegment>) -> Result<Vec<Part>> {
        let (sealed, summary, flags) =
            (self.searcher.reader.state.sealed(), listed.summary(), listed.flags());
        // Other streams can take a zone's room for columns, and must not decide whether a search fails.
        if !flags.has_streams
            || flags.is_salvaged
            || listed.withholds_any()
            || self.stretches_at(&(summary.head.first_seq..summary.end_seq)).is_empty()
            || Unfiltered::of(&self.searcher).has(listed)
        {
            return Ok(Vec::new());
        }
        if let Source::Stream(stream) = &self.source
            && sealed.skip_to_stream(stream, summary.head.first_seq)? >= summary.end_seq
        {
            return Ok(Vec::new());
        }
        let head = sealed.search_filters().head(listed).filter(|head| head.has_columns());
        let outline = head.as_ref().and_then(|head| head.outline());
        let (Some(head), Some(outline), Some(count)) = (head, outline, &self.count) else {
            return Ok(Vec::new());
        };
        let wanted = self.source.names_in(listed)?;
        let streams = Arc::new(count.lock().streams(&outline, &wanted));
        let is_labelled = self.reads_labelled && streams.names().any(|name| outline.may_have_labels(name));
        let (served, mut parts) = (streams.names().len(), Vec::<Part>::new());
        let events = outline.event_positions().unwrap_or_default();
        for mut zone in head.column_zones(&outline).into_iter().take_while(|_| served > 0) {
            // The records around the events are not left to the scan, which would ask a cold filter's pages for them.
            if zone.positions.start == events.start {
                zone.positions.start = summary.head.first_seq;
            }
            if zone.positions.end == events.end {
                zone.positions.end = summary.end_seq;
            }
            if !self
                .stretches_at(&zone.positions)
                .iter()
                .any(|stretch| stretch.time_ns.is_none() || is_labelled)
            {
                continue;
            }
            let fits = |part: &&mut Part| {
                zone.bytes.end - part.zones[0].bytes.start <= self.loaded_bytes_max() as u64
            };
            match parts.last_mut().filter(fits) {
                Some(part) => part.zones.push(zone),
                None => parts.push(Part {
                    place: Place::Filter(Arc::clone(listed)),
                    zones: vec![zone],
                    streams: Arc::clone(&streams),
                    has_others: served < wanted.len(),
                }),
            }
        }
        let is_here = matches!(sealed.search_filters().stored(summary.id()), Some(Stored::Whole(_)));
        if !is_here && listed.stub().is_some() && self.is_scan_smaller(listed, &streams, &parts)? {
            parts.clear();
        }
        Ok(parts)
    }

    /// Whether the blocks of these streams are a smaller download than the columns of a cold segment, which are those of all its
    /// streams. Blocks.
    fn is_scan_smaller(
        &self,
        listed: &Arc<ListedSegment>,
        streams: &ColumnStreams,
        parts: &[Part],
    ) -> Result<bool> {
        let (segment, mut wanted, mut large_bytes) = (listed.open()?, Vec::new(), 0);
        for part in self.source.parts(&segment)?.iter().filter(|part| streams.has(stream_name(&part.prefix)))
        {
            wanted.push(part.number);
            large_bytes += u64::from(part.events - part.keyless) * LARGE_EVENT_BYTES;
        }
        let columns_bytes: u64 = parts.iter().map(|part| bytes_of(&part.zones) as u64).sum();
        let (mut blocks, mut scan_bytes) = (BTreeSet::new(), large_bytes);
        for zone in parts.iter().flat_map(|part| &part.zones) {
            let mut left = zone.positions.clone();
            while !left.is_empty() && scan_bytes < columns_bytes {
                let positions = overlap(&left, &segment.stripe_around(left.start)?);
                left.start = positions.end;
                for runs in segment.blocks_of(&wanted, positions, None)? {
                    let place =
                        segment.cold_place(runs.block.block).filter(|_| blocks.insert(runs.block.block));
                    scan_bytes += place.map_or(0, |place| place.end - place.start);
                }
            }
        }
        Ok(scan_bytes < columns_bytes)
    }

    /// The checked bytes of a part, from this disk or else from the archive.
    async fn load(&self, Part { place, zones, .. }: &Part) -> Option<Bytes> {
        let listed = match place {
            Place::Filter(listed) => listed,
            Place::Memory(bytes) => return Some(bytes.clone()),
        };
        let Searcher { reader, caller, repairs, .. } = &self.searcher;
        let (sealed, own, own_zones) = (Arc::clone(reader.state.sealed()), Arc::clone(listed), zones.clone());
        match caller.run(move || sealed.search_filters().read_columns(&own, &own_zones)).await.ok()? {
            None if listed.stub().is_some() => repairs.fetch_columns(listed, zones).await,
            local => local,
        }
    }

    /// Counts the zones of a part from `first` on, and at least that one. Gives none for each that has to be scanned.
    fn count(
        &self,
        part: &Part,
        first: usize,
        bytes: &[u8],
        sink: &mut Samples,
    ) -> Result<Vec<Option<ZoneCount>>> {
        let (Some(count), Some(counter)) = (&self.count, &mut sink.counter) else { return Ok(vec![None]) };
        let (mut count, offset) = (count.lock(), ColumnZone::range_of(&part.zones).start);
        let work_max = count.work() + STEP_WORK;
        let count_zone = |zone: &ColumnZone| {
            (count.work() < work_max).then(|| match zone.within(bytes, offset) {
                Some(bytes) => count.count(&part.streams, (zone, bytes), counter),
                None => Ok(None),
            })
        };
        let counted = part.zones[first..].iter().map_while(count_zone).collect();
        count.end_step();
        counted
    }
}
