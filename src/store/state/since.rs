//! Which clients' keys of a range were written since a position. Reads no values.
//!
//! Memtables show every write and key tables only each key's last one, so members that have sealed more or less see different
//! sequences. They agree on which keys are shown, and on what is shown last for each.

use types::{Op, RESERVED_KEY_PREFIX, Seq, error::Result};

use super::{State, records::Records, view::View};
use crate::{index::KeyRange, sealed::Sealed};

fn is_within(range: &KeyRange, key: &[u8]) -> bool {
    range.first() <= key && range.ends_after(key) && !key.starts_with(RESERVED_KEY_PREFIX)
}

impl Records {
    pub(super) fn visit_since(&self, position: Seq, range: &KeyRange, visit: &mut impl FnMut(&[u8], Op)) {
        for seq in position.0.max(self.first_seq())..self.next_seq() {
            let op = self.op(self.slot(seq));
            if is_within(range, op.key) {
                visit(op.key, op.op);
            }
        }
    }
}

impl View {
    /// Goes through all segments but the open one, oldest first.
    pub(super) fn visit_ended_since(
        &self,
        sealed: &Sealed,
        position: Seq,
        range: &KeyRange,
        visit: &mut impl FnMut(&[u8], Op),
    ) -> Result<()> {
        let segments = sealed.segments();
        let first = segments.partition_point(|segment| segment.summary().end_seq <= position);
        // A segment that has a file and still its memtable is visited twice, with the same result.
        for segment in &segments[first..] {
            let segment = segment.open()?;
            for entry in segment.keys_from(range.first())? {
                let entry = entry?;
                if !range.ends_after(&entry.key) {
                    break;
                }
                if entry.newest.seq >= position && is_within(range, &entry.key) {
                    visit(&entry.key, entry.newest.op);
                }
            }
        }
        for segment in self.closed.iter().rev() {
            segment.table.records().visit_since(position, range, visit);
        }
        Ok(())
    }
}

impl State {
    /// Shows `visit` at least the keys of a range that were written from `position` on.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn visit_since(
        &self,
        position: Seq,
        range: &KeyRange,
        mut visit: impl FnMut(&[u8], Op),
    ) -> Result<()> {
        let view = self.view.load_full();
        view.visit_ended_since(&self.sealed, position, range, &mut visit)?;
        view.open.records().visit_since(position, range, &mut visit);
        Ok(())
    }
}
