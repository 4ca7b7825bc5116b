//! What a start waits for, told while it lasts: by the start, to whoever is asked meanwhile.

use std::sync::Arc;

use parking_lot::Mutex;
use replication::transfer::fetch::Progress;

/// What a start waits for now. Cheap to clone; all clones are the same.
#[derive(Clone, Debug)]
pub struct StartNote(Arc<Mutex<Note>>);

#[derive(Debug)]
struct Note {
    what: String,
    fetching: Progress,
}

impl Default for StartNote {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Note {
            what: "startup has just begun".into(),
            fetching: Progress::default(),
        })))
    }
}

impl StartNote {
    /// From now on it waits for this: the end of a sentence that begins with "the node does not serve yet".
    pub fn set(&self, what: impl Into<String>) {
        let what = what.into();
        base::debug!("starting: {what}");
        self.0.lock().what = what;
    }

    /// While `fetching` has something to report, the note says that instead: a joining node may still be asking a member that
    /// is away, but does not wait for it.
    pub(super) fn follow(&self, fetching: Progress) {
        self.0.lock().fetching = fetching;
    }

    /// What the start waits for.
    #[must_use]
    pub fn get(&self) -> String {
        let note = self.0.lock();
        note.fetching.get().map_or_else(|| note.what.clone(), |progress| progress.to_string())
    }
}
