//! Builds the filter of one segment, in steps of about one block, unless the seal has built it.

use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
};

use base::threads::budget;
use search::{
    piece_filter::{Builder, Outline, Outlined, Outliner, Plan, SegmentTimes, VERSION},
    query::{Needs, SettingsTable},
};
use types::{Seq, error::Result};

use super::{Check, SearchFilters, Stored};
use crate::{
    sealed::ListedSegment,
    segment::{Caching, EventLines, RecordWalk, Segment, format::LEVEL_STREAMS},
};

/// The positions of a version 1 segment that are outlined in one step.
const STEP_POSITIONS: u64 = 4_096;

/// A filter that is being built.
#[derive(Debug)]
pub struct Build {
    segment: Arc<ListedSegment>,
    lines: EventLines,
    builder: Builder,
    outliner: Outliner,
    /// The positions that the outliner has not had.
    unoutlined: Range<Seq>,
    free_bytes_min: u64,
}

impl Build {
    /// Examines a segment's file, and starts a build if one is needed and the events are on this disk. The new file will
    /// leave `free_bytes_min` free.
    ///
    /// # Errors
    /// [`Code::DiskFull`](types::error::Code::DiskFull), and as [`ListedSegment::open`].
    pub fn start(
        filters: &SearchFilters,
        segment: Arc<ListedSegment>,
        check: Check,
        free_bytes_min: u64,
    ) -> Result<Option<Self>> {
        let (summary, is_cold) = (segment.summary(), segment.stub().is_some());
        let offered = filters.known.lock().offered.remove(&summary.id());
        if !filters.can_have(summary.id()) {
            if !segment.flags().is_salvaged {
                filters.times.lock().set(summary.id(), SegmentTimes::NONE);
            }
            return Ok(None);
        }
        match filters.examine(&segment, check) {
            Stored::Whole(_) if !is_cold && filters.is_outdated(&segment)? => {}
            Stored::Whole(_) | Stored::NoEvents => return Ok(None),
            Stored::Head(_) if is_cold => return Ok(None),
            Stored::Missing if is_cold && segment.flags().has_streams => return Ok(None),
            Stored::Head(_) | Stored::Missing => {}
        }
        if let Some(file) = offered {
            filters.store(&segment, &file, free_bytes_min)?;
            filters.note_built();
            if is_cold || !filters.is_outdated(&segment)? {
                return Ok(None);
            }
        }
        let lines = EventLines::new(segment.open()?)?;
        let builder = Builder::new(summary.head.first_seq);
        if lines.is_done() {
            filters.set(summary.id(), Stored::NoEvents);
            // An old ledger has many such segments. An empty filter saves each start from reading their key tables.
            if summary.head.feature_level < LEVEL_STREAMS {
                filters.store(&segment, &builder.finish(&segment.filter_digest()), free_bytes_min)?;
            }
            return Ok(None);
        }
        if is_cold {
            return Ok(None);
        }
        filters.check_room(free_bytes_min)?;
        Ok(Some(Self::with(filters.settings().0, segment, lines, free_bytes_min)))
    }

    fn with(
        settings: Arc<SettingsTable>,
        segment: Arc<ListedSegment>,
        lines: EventLines,
        free_bytes_min: u64,
    ) -> Self {
        let unoutlined = segment.summary().head.first_seq..segment.summary().end_seq;
        let (builder, outliner) = (Builder::new(unoutlined.start), Outliner::new(settings));
        Self { segment, lines, builder, outliner, unoutlined, free_bytes_min }
    }

    /// Builds and stores the filter of a cold segment from its downloaded object.
    ///
    /// # Errors
    /// As [`Build::step`].
    pub fn from_object(
        filters: &SearchFilters,
        segment: Arc<ListedSegment>,
        object: Arc<Segment>,
        free_bytes_min: u64,
    ) -> Result<()> {
        let lines = EventLines::new(object)?;
        let mut build = filters
            .can_have(segment.summary().id())
            .then(|| Self::with(filters.settings().0, segment, lines, free_bytes_min));
        while let Some(unfinished) = build {
            build = unfinished.step(filters)?;
        }
        Ok(())
    }

    /// The filter that a segment's `records` give under these settings. Stores nothing.
    ///
    /// # Errors
    /// Those of reading the segment.
    pub fn in_memory(
        segment: Arc<ListedSegment>,
        records: Arc<Segment>,
        settings: Arc<SettingsTable>,
    ) -> Result<Vec<u8>> {
        Self::again(segment, records, settings, &Outline::default())
    }

    /// As [`Build::in_memory`], to compare the result with the file that has the `earlier` outline.
    pub(super) fn again(
        segment: Arc<ListedSegment>,
        records: Arc<Segment>,
        settings: Arc<SettingsTable>,
        earlier: &Outline,
    ) -> Result<Vec<u8>> {
        let mut build = Self::with(settings, segment, EventLines::new(records)?, 0);
        while build.add_next()? {}
        Ok(build.finish(earlier))
    }

    /// Adds the next events, or stores the file and returns `None`.
    ///
    /// # Errors
    /// Those of reading the segment, and of [`SearchFilters::store`].
    pub fn step(mut self, filters: &SearchFilters) -> Result<Option<Self>> {
        // What it has collected of an earlier edition goes with it.
        if filters.is_replaced(&self.segment) {
            return Ok(None);
        }
        if self.add_next()? {
            return Ok(Some(self));
        }
        let (segment, free_bytes_min) = (self.segment.clone(), self.free_bytes_min);
        let id = segment.summary().id();
        let replaces = matches!(filters.stored(id), Some(Stored::Whole(_)));
        filters.store(&segment, &self.finish(&Outline::default()), free_bytes_min)?;
        filters.known.lock().replaced.extend(replaces.then_some(id));
        filters.note_built();
        Ok(None)
    }

    /// False if no event was left.
    fn add_next(&mut self) -> Result<bool> {
        budget::pause();
        if !self.unoutlined.is_empty() {
            return self.outline_next().map(|()| true);
        }
        if self.lines.is_done() {
            return Ok(false);
        }
        if !self.lines.next_block(|first, lines| self.builder.add_block(first, lines))? {
            self.lines.next_keyed(|seq, line| self.builder.add_keyed(seq, line))?;
        }
        Ok(true)
    }

    fn finish(mut self, earlier: &Outline) -> Vec<u8> {
        self.builder.outline = self.outliner.finish();
        self.builder.outline.name_rules_as(earlier);
        self.builder.finish(&self.segment.filter_digest())
    }

    fn outline_next(&mut self) -> Result<()> {
        let (segment, first) = (self.lines.segment(), self.unoutlined.start);
        let end = if segment.has_streams() {
            segment.stripe_around(first)?.end
        } else {
            first.plus(STEP_POSITIONS)
        };
        self.unoutlined.start = end;
        RecordWalk::new(segment, Caching::Bypass).lend_removed().lend_withheld().visit(first..end, |record| {
            if record.removed.is_some() {
                return ControlFlow::Continue(());
            }
            self.outliner.add(
                Outlined::of(record.op, record.seq, record.timestamp_ms, record.key, record.value).as_slice(),
            );
            ControlFlow::Continue(())
        })
    }
}

impl SearchFilters {
    /// Whether a segment's file is of version 1, or lacks the times, columns or labels of a stream.
    fn is_outdated(&self, segment: &Arc<ListedSegment>) -> Result<bool> {
        let Some((outline, head)) = self.head(segment).and_then(|head| Some((head.outline()?, head))) else {
            return Ok(true);
        };
        let may_have_otlp = || Plan::new(&Needs::otlp()).is_none_or(|plan| self.may_match(segment, &plan));
        let lacks_fields = match head.version() {
            VERSION => false,
            4 => head.has_columns() && may_have_otlp(),
            _ => head.has_columns() || may_have_otlp(),
        };
        if lacks_fields {
            return Ok(true);
        }
        let (settings, _) = self.settings();
        if settings.has_columns() {
            let segment = segment.open()?;
            for part in segment.stream_parts() {
                let part = part?;
                if !segment.has_expired(&part)?
                    && !outline.is_current_for(
                        String::from_utf8_lossy(&part.prefix).trim_end_matches('/'),
                        &settings,
                    )
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
