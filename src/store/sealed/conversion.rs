//! Which files await their [conversion](Segment::convert), and putting a converted one in place. The catalog remembers which
//! files are done, so that no start reads old text logs again. An edition or a repaired file is due anew.

use std::{path::Path, sync::Arc};

use base::env::OpenMode;
use proof::{
    error::{Error, Result},
    types::SegmentId,
};

use super::{ListedSegment, Row, Sealed};
use crate::segment::{Segment, file_name};

impl Sealed {
    /// The newest segment before `end` that awaits its conversion.
    #[must_use]
    pub fn unconverted_before(&self, end: SegmentId) -> Option<SegmentId> {
        self.unconverted.lock().range(..end).next_back().copied()
    }

    /// How many segments from `first` on await their conversion.
    #[must_use]
    pub fn unconverted_from(&self, first: SegmentId) -> usize {
        self.unconverted.lock().range(first..).count()
    }

    /// Notes that a file stays as it is. The caller holds [`Sealed::lock_file`].
    pub fn skip_conversion(&self, listed: &ListedSegment) {
        self.catalog.append(&Row { is_converted: true, ..listed.row.clone() });
        self.unconverted.lock().remove(&listed.summary().id());
    }

    /// Gives a segment's name to its converted file, which is synced and checked. The caller holds [`Sealed::lock_file`]. Blocks.
    ///
    /// # Errors
    /// [`Code::Io`](proof::error::Code::Io). The segment can be read all the same, since both files are right.
    pub fn install_converted(&self, listed: &ListedSegment, converted: &Path) -> Result<()> {
        let (id, path) = (listed.summary().id(), self.dir.join(file_name(listed.summary().id())));
        let failed = |error| Error::io(format!("replacing {}", path.display()), &error);
        let file = self.io.open(converted, OpenMode::Read).map_err(failed)?;
        let segment = Segment::from_file(file, &path, Arc::clone(&self.cache))?;
        // Readers finish with the old file if it is open. Otherwise they fail as for damage, and read again after a needless check.
        listed.opened().inspect(|old| old.touch());
        self.expect_rewrite(id);
        self.io.rename(converted, &path).map_err(failed)?;
        let mut row = None;
        self.swap_with(segment, &path, |new| row = Some(new.clone()))?;
        // The catalog must not say that a file is converted which a crash can still take back.
        self.io.sync_dir(&self.dir).map_err(failed)?;
        row.inspect(|row| self.catalog.append(row));
        Ok(())
    }
}
