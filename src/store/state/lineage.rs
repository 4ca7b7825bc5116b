//! A record's note, and the versions of its key before it. No value is read, so nothing is fetched from the archive.

use std::ops::ControlFlow;

use types::{Op, Seq, error::Result};

use super::{State, record::Record, records::NO_SEQ};
use crate::segment::Note;

impl State {
    /// The note of an applied record.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn note(&self, seq: Seq) -> Result<Note> {
        match self.view.load().memtables().find(|table| table.first_seq() <= seq) {
            Some(table) => Ok(table.notes.get(seq)),
            None => self.sealed.open_at(seq)?.map_or(Ok(Note::plain(seq)), |segment| segment.note(seq)),
        }
    }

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
                let records = table.records();
                let slot = records.slot(seq);
                if visit(Seq(seq), records.op(slot).op).is_break() {
                    return Ok(());
                }
                seq = slot.prev;
            }
            below = table.first_seq();
        }
        self.sealed.visit_versions(&record.key, below, |_, version| Ok(visit(version.seq, version.op)))
    }
}
