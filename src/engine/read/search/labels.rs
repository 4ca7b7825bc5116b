//! The label sets of shippers: which segments a selector can skip by them, and their list.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use base::memory::{Reservation, Share};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use search::{
    piece_filter::{Outline, StreamLabels},
    query::{LabelSet, Selector},
};
use store::sealed::{ListedSegment, Sealed};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{
    Searcher, Source,
    count::{SCAN_BYTES, Tally},
    plan::{Wants, zones::STEP_SEGMENTS},
    scan::{
        Scan,
        driver::Shared,
        sink::{Candidate, Sink},
    },
    stream_name,
};

/// What a set takes beside its bytes, in a list and when it is decoded.
const SET_BYTES: usize = 128;

/// The wanted streams that a segment's outline lists, and whether the outline has all labels that are asked for.
fn listed_labels(
    sealed: &Sealed,
    listed: &Arc<ListedSegment>,
    source: &Source,
    needs_otlp_labels: impl FnOnce(&Outline) -> bool,
) -> Result<(Vec<StreamLabels>, bool)> {
    let head = sealed.search_filters().head(listed).filter(|_| !listed.withholds_any());
    let outline = head.and_then(|head| head.outline()).unwrap_or_default();
    let outline = if needs_otlp_labels(&outline) { outline.for_otlp_labels() } else { outline };
    let mut wanted = Vec::new();
    for stream in outline.streams {
        if source.has_stream(format!("{}/", stream.name).as_bytes())? {
            wanted.push(stream);
        }
    }
    Ok((wanted, outline.has_all_streams))
}

/// Whether a segment has wanted events with labels or metadata; none if its outline cannot tell.
pub(super) fn has_labelled(
    sealed: &Sealed,
    listed: &Arc<ListedSegment>,
    wants: &Wants,
) -> Result<Option<bool>> {
    let (streams, is_all) = listed_labels(sealed, listed, &wants.source, |_| wants.reads_otlp_labels)?;
    Ok(is_all.then_some(!streams.is_empty()))
}

/// Whether a segment certainly has no event with the labels that a selector asks for.
pub(super) fn rules_out(
    sealed: &Sealed,
    listed: &Arc<ListedSegment>,
    source: &Source,
    selector: &Selector,
) -> Result<bool> {
    let (streams, is_all) = listed_labels(sealed, listed, source, |_| selector.has_otlp_labels())?;
    let fails = |stream: &str, set: LabelSet<'_>| selector.matches_series(stream, &set) == Ok(false);
    let has_none = |name: &String| {
        streams.binary_search_by(|stream| stream.name.cmp(name)).is_ok() || fails(name, LabelSet::default())
    };
    let is_ruled_out = is_all
        && streams
            .iter()
            .all(|stream| stream.is_complete && stream.sets().all(|set| fails(&stream.name, set)))
        && (selector.matches_labels(&LabelSet::default()) == Ok(false)
            || listed.flags().has_streams && source.names_in(listed)?.iter().all(has_none));
    selector.end_step();
    Ok(is_ruled_out)
}

/// The label sets that were found.
#[derive(Debug, Default)]
pub struct LabelSets {
    by_stream: BTreeMap<String, BTreeSet<Vec<u8>>>,
    bytes: usize,
    bytes_max: usize,
    /// Events that arrived in an earlier millisecond do not count.
    since_ns: i64,
    lacks_cold: bool,
}

impl LabelSets {
    /// The sets of a stream. If none is known, its events count as plain.
    pub fn of(&self, stream: &str) -> impl Iterator<Item = LabelSet<'_>> {
        let sets = self.by_stream.get(stream);
        sets.into_iter()
            .flatten()
            .map(|set| LabelSet(set.into()))
            .chain(sets.is_none().then(LabelSet::default))
    }

    /// Says if sets may be missing.
    #[must_use]
    pub const fn warning(&self) -> Option<&'static str> {
        let warning = "the list may lack labels of cold segments, because the archive cannot be read now: try again later";
        if self.lacks_cold { Some(warning) } else { None }
    }

    const fn is_recent(&self, timestamp_ms: u64) -> bool {
        self.since_ns < 0 || timestamp_ms >= self.since_ns.unsigned_abs() / 1_000_000
    }

    fn add(&mut self, stream: &str, LabelSet(set): LabelSet<'_>) -> Result<()> {
        if !self.by_stream.get(stream).is_some_and(|sets| sets.contains(&*set)) {
            self.bytes += SET_BYTES + set.len();
            if self.bytes > self.bytes_max {
                return Err(Error::new(
                    Code::Malformed,
                    "too many label sets: specify a stream in the selector, or use a later start time",
                ));
            }
            self.by_stream.entry(stream.to_owned()).or_default().insert(set.into_owned());
        }
        Ok(())
    }

    /// Adds what a segment's outline says. Says whether the segment has to be scanned for more.
    fn add_outlined(
        &mut self,
        sealed: &Sealed,
        listed: &Arc<ListedSegment>,
        source: &Source,
    ) -> Result<bool> {
        let (labelled, is_all) = listed_labels(sealed, listed, source, Outline::suggests_otlp)?;
        let is_complete = is_all && labelled.iter().all(|stream| stream.is_complete);
        let can_scan = listed.flags().has_streams && !listed.flags().is_salvaged;
        let mut plain = if is_complete && can_scan { source.parts(&*listed.open()?)? } else { Vec::new() };
        plain.retain(|part| {
            labelled.binary_search_by(|stream| stream.name.as_str().cmp(stream_name(&part.prefix))).is_err()
        });
        let mut sets = labelled
            .iter()
            .flat_map(|stream| stream.sets().map(|set| (stream.name.as_str(), set)))
            .chain(plain.iter().map(|part| (stream_name(&part.prefix), LabelSet::default())));
        if can_scan && !self.is_recent(listed.summary().first_timestamp_ms) {
            // The outline cannot tell which of its sets are recent. That matters only for those that would change the list.
            let is_listed = |(stream, LabelSet(set)): (&str, LabelSet<'_>)| {
                self.by_stream.get(stream).map_or(set.is_empty(), |sets| sets.contains(&*set))
            };
            return Ok(!(is_complete && sets.all(is_listed)));
        }
        // The sets of an earlier version may lack labels, and would be listed beside the whole ones.
        let is_partial = |set: &LabelSet<'_>| can_scan && !is_all && set.may_be_of_otlp();
        sets.filter(|(_, set)| !is_partial(set)).try_for_each(|(stream, set)| self.add(stream, set))?;
        Ok(can_scan && !is_complete)
    }
}

impl Sink for LabelSets {
    fn take(&mut self, Candidate { event, timestamp_ms, .. }: &Candidate<'_>) -> Result<()> {
        if !self.is_recent(*timestamp_ms) {
            return Ok(());
        }
        self.add(event.stream, LabelSet::of(event.line).unwrap_or_default())
    }
}

impl Tally for LabelSets {
    fn memory_bytes(&self) -> usize {
        self.bytes
    }
}

impl Searcher {
    /// The label sets of the selector's streams, of the events that arrived at `since_ns` or later. A segment is read where its
    /// outline cannot tell. If the archive fails then, a caller who may read everything gets a [warning](LabelSets::warning).
    ///
    /// # Errors
    /// [`Code::Malformed`] for too many sets; else as [`Hits::next`](super::Hits::next).
    pub fn label_sets<'a>(
        &'a self,
        selector: &'a Selector,
        since_ns: i64,
    ) -> BoxFuture<'a, Result<(LabelSets, Reservation)>> {
        Box::pin(async move {
            let (source, (mut segments, unsealed)) =
                (Source::of(selector, &self.scope), self.segments_within(&(Seq(0)..self.end)));
            let bytes_max = self.caller.budget.size(Share::Searches) / 2;
            let sink = LabelSets { bytes_max, since_ns, ..LabelSets::default() };
            segments.retain(|listed| sink.is_recent(listed.summary().last_timestamp_ms));
            let segments = self.unexpired(&source, segments).await?;
            let earlier =
                segments.partition_point(|listed| !sink.is_recent(listed.summary().first_timestamp_ms));
            let scan = Arc::new(Mutex::new(Scan::new(self, Wants::of(source.clone()), None, sink)));
            let mut memory = self.caller.reserve(Share::Searches, SCAN_BYTES).await?;
            self.tally(&scan, unsealed, &mut memory).await?;
            // The segment that began earlier comes last, when all other sets are known.
            let (earlier, recent) = segments.split_at(earlier);
            for some in recent.chunks(STEP_SEGMENTS).chain([earlier]).map(<[_]>::to_vec) {
                let (sealed, source, shared) =
                    (Arc::clone(self.reader.state.sealed()), source.clone(), Arc::clone(&scan));
                let to_scan = self.read(move |_| {
                    let (sets, mut to_scan) = (&mut shared.lock().sink, Vec::new());
                    for listed in &some {
                        let has_more = sets.add_outlined(&sealed, listed, &source);
                        source.end_step();
                        to_scan.extend(has_more?.then(|| Arc::clone(listed)));
                    }
                    Ok(to_scan)
                });
                let to_scan = to_scan.await?;
                let bytes = scan.lock().sink.bytes;
                memory.cover(bytes).await?;
                for listed in to_scan {
                    self.scan_labels(&scan, &listed, &mut memory).await?;
                }
            }
            let sets = std::mem::take(&mut scan.lock().sink);
            Ok((sets, memory))
        })
    }

    async fn scan_labels(
        &self,
        scan: &Shared<LabelSets>,
        listed: &ListedSegment,
        memory: &mut Reservation,
    ) -> Result<()> {
        // What an outline has room for depends on all streams, so only who may read those gets a part of the list.
        let may_lack = listed.stub().is_some() && self.scope.reads_all();
        if may_lack && scan.lock().sink.lacks_cold {
            return Ok(());
        }
        match self.tally(scan, listed.summary().head.first_seq..listed.summary().end_seq, memory).await {
            Err(error) if may_lack && error.code() == Code::Unavailable => scan.lock().sink.lacks_cold = true,
            scanned => scanned?,
        }
        Ok(())
    }
}
