//! The positions of one key's records, oldest first. All other reads of a key go backwards from its newest version.

use types::{Seq, error::Result};

use super::State;
use crate::sealed::Lookup;

impl State {
    /// The first `limit` positions of a key from `from` on. Reads no value, and looks only at the segments from `from` to the
    /// last position that it gives.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn positions_from(&self, key: &[u8], from: Seq, limit: usize) -> Result<Vec<Seq>> {
        let applied = self.applied();
        let (mut unsealed, mut sealed_end) = (Vec::new(), applied);
        for table in self.view.load().memtables() {
            unsealed.extend(table.positions_below(key, applied).take_while(|seq| *seq >= from));
            sealed_end = table.first_seq().min(applied);
        }
        let mut positions = Vec::new();
        if from < sealed_end
            && let Some((newest, _)) = self.sealed.newest(key)?
        {
            let (end, segments) = (sealed_end.min(newest.plus(1)), self.sealed.segments());
            let lookup = Lookup::of(key);
            let first = segments.partition_point(|segment| segment.summary().end_seq <= from);
            for segment in
                segments[first..].iter().take_while(|segment| segment.summary().head.first_seq < end)
            {
                if !segment.may_hold(&lookup)? {
                    continue;
                }
                let (segment, older) = (segment.open()?, positions.len());
                for version in segment.versions(key, end) {
                    match version?.seq {
                        seq if seq < from => break,
                        seq => positions.push(seq),
                    }
                }
                positions[older..].reverse();
                if positions.len() >= limit {
                    break;
                }
            }
        }
        positions.extend(unsealed.into_iter().rev());
        positions.truncate(limit);
        Ok(positions)
    }
}
