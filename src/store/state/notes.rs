//! The notes of one memtable's records. Plain writes never touch them.

use parking_lot::RwLock;
use types::Seq;

use crate::segment::Note;

/// In the order of their records.
#[derive(Debug, Default)]
pub struct Notes(RwLock<Vec<Note>>);

impl Notes {
    /// Adds the note of the newest record, unless it says nothing.
    pub fn push(&self, note: Note) {
        if note != Note::plain(note.seq) {
            self.0.write().push(note);
        }
    }

    pub fn get(&self, seq: Seq) -> Note {
        let notes = self.0.read();
        notes.binary_search_by_key(&seq, |note| note.seq).map_or(Note::plain(seq), |at| notes[at])
    }

    pub fn to_vec(&self) -> Vec<Note> {
        self.0.read().clone()
    }
}
