//! Which files await their [conversion](Segment::convert), and putting a converted one in place. The catalog remembers which
//! files are done, so that no start reads old text logs again. An edition or a repaired file is due anew, and so is a file that
//! was done before OpenTelemetry records could be cut.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use base::env::OpenMode;
use types::{
    SegmentId,
    error::{Error, Result},
};

use super::{ListedSegment, Row, Sealed, listed::Converted};
use crate::segment::{EventBytes, Segment, file_name};

/// What the conversion has done with the local files.
#[derive(Debug, Default)]
pub(super) struct Conversions {
    /// With the plain size of each segment's records.
    waiting: BTreeMap<SegmentId, u64>,
    done: BTreeMap<SegmentId, EventBytes>,
    sum: EventBytes,
    cuts_records: bool,
    /// Those that are done only until records are cut, as in `waiting`.
    outdated: BTreeMap<SegmentId, u64>,
}

/// The segments that await their conversion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Their number.
    pub segments: usize,
    /// The plain size of their records.
    pub bytes: u64,
}

impl Conversions {
    pub(super) fn note(&mut self, row: &Row) {
        let id = row.summary.id();
        let is_waiting = row.awaits_conversion(self.cuts_records);
        self.set_done(id, row.converted.filter(|_| !is_waiting).map(|converted| converted.bytes));
        self.waiting.remove(&id);
        self.outdated.remove(&id);
        let due = if is_waiting { &mut self.waiting } else { &mut self.outdated };
        due.extend(row.awaits_conversion(true).then_some((id, row.summary.raw_bytes)));
    }

    fn set_done(&mut self, id: SegmentId, bytes: Option<EventBytes>) {
        let (before, after) = (self.done.remove(&id).unwrap_or_default(), bytes.unwrap_or_default());
        self.sum.all = self.sum.all - before.all + after.all;
        self.sum.in_tables = self.sum.in_tables - before.in_tables + after.in_tables;
        self.done.extend(bytes.map(|bytes| (id, bytes)));
    }
}

impl<'a> FromIterator<&'a Row> for Conversions {
    fn from_iter<T: IntoIterator<Item = &'a Row>>(rows: T) -> Self {
        let mut conversions = Self::default();
        rows.into_iter().for_each(|row| conversions.note(row));
        conversions
    }
}

impl Sealed {
    /// From now on, the files that were converted without cutting OpenTelemetry records await another conversion.
    pub fn begin_cutting_records(&self) {
        let mut conversions = self.conversions.lock();
        conversions.cuts_records = true;
        for (id, bytes) in std::mem::take(&mut conversions.outdated) {
            conversions.set_done(id, None);
            conversions.waiting.insert(id, bytes);
        }
    }

    /// The newest segment before `end` that awaits its conversion.
    #[must_use]
    pub fn unconverted_before(&self, end: SegmentId) -> Option<SegmentId> {
        self.conversions.lock().waiting.range(..end).next_back().map(|(id, _)| *id)
    }

    /// The segments from `first` on that await their conversion.
    #[must_use]
    pub fn unconverted_from(&self, first: SegmentId) -> Backlog {
        let add = |sum: Backlog, (_, bytes)| Backlog { segments: sum.segments + 1, bytes: sum.bytes + bytes };
        self.conversions.lock().waiting.range(first..).fold(Backlog::default(), add)
    }

    /// The events of the local files that the conversion is done with.
    #[must_use]
    pub fn converted_bytes(&self) -> EventBytes {
        self.conversions.lock().sum
    }

    /// Notes that a file with these events stays as it is. The caller holds [`Sealed::lock_file`].
    pub fn skip_conversion(&self, listed: &ListedSegment, bytes: EventBytes, cuts_records: bool) {
        self.note_converted(listed.row.clone(), Converted { bytes, cuts_records });
    }

    /// Gives a segment's name to its converted file, which is synced and checked. The caller holds [`Sealed::lock_file`]. Blocks.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io). The segment can be read all the same, since both files are right.
    pub fn install_converted(
        &self,
        listed: &ListedSegment,
        converted: &Path,
        cuts_records: bool,
    ) -> Result<()> {
        let (id, path) = (listed.summary().id(), self.dir.join(file_name(listed.summary().id())));
        let failed = |error| Error::io(format!("replacing {}", path.display()), &error);
        let file = self.io.open(converted, OpenMode::Read).map_err(failed)?;
        let segment = Segment::from_file(file, &path, Arc::clone(&self.cache))?;
        let bytes = segment.event_bytes()?;
        // Readers finish with the old file if it is open. Otherwise they fail as for damage, and read again after a needless check.
        listed.opened().inspect(|old| old.touch());
        self.expect_rewrite(id);
        self.io.rename(converted, &path).map_err(failed)?;
        let mut row = None;
        self.swap_with(segment, &path, |new| row = Some(new.clone()))?;
        // The catalog must not say that a file is converted which a crash can still take back.
        self.io.sync_dir(&self.dir).map_err(failed)?;
        row.into_iter().for_each(|row| self.note_converted(row, Converted { bytes, cuts_records }));
        Ok(())
    }

    fn note_converted(&self, row: Row, converted: Converted) {
        let row = Row { converted: Some(converted), ..row };
        self.catalog.append(&row);
        self.conversions.lock().note(&row);
    }
}
