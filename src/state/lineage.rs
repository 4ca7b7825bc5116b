//! Walks back through the versions of a key without reading their values, so nothing is fetched from the archive.

use std::ops::ControlFlow;

use super::{State, record::Record, records::NO_SEQ};
use crate::{
    error::Result,
    segment::KeyHash,
    types::{Op, Seq},
};

impl State {
    /// Shows `visit` the versions of an applied record's key before that record, newest first, until it breaks.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn visit_older(
        &self,
        record: &Record,
        mut visit: impl FnMut(Seq, Op) -> ControlFlow<()>,
    ) -> Result<()> {
        let view = self.view.load_full();
        let mut below = record.seq;
        for (depth, table) in view.memtables().filter(|table| table.first_seq() <= record.seq).enumerate() {
            let mut seq = match depth {
                0 => table.records().slot(record.seq.0).prev,
                _ => table.version_below(&record.key, below).map_or(NO_SEQ, |version| version.seq.0),
            };
            while seq != NO_SEQ {
                // One lock for each version: a long history must not hold up apply.
                let records = table.records();
                let slot = records.slot(seq);
                if visit(Seq(seq), records.op(slot).op).is_break() {
                    return Ok(());
                }
                seq = slot.prev;
            }
            below = table.first_seq();
        }
        let (segments, hash) = (self.sealed.segments(), KeyHash::of(&record.key));
        let older = segments.partition_point(|segment| segment.summary().head.first_seq < below);
        for segment in segments[..older].iter().rev().filter(|segment| segment.may_contain(hash)) {
            for version in segment.versions(&record.key, below) {
                let version = version?;
                if visit(version.seq, version.op).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
