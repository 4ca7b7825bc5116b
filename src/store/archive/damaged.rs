//! Which objects of the archive are missing or damaged, as far as this node knows.
//!
//! ```text
//! a read, the audit, an eviction ─► suspected ─► archiver::mend ─┬─► whole, or uploaded again: forgotten
//!                                                                └─► confirmed: counted, and kept in `archive.damaged`
//! ```
//!
//! The file has a segment's number on each line, so that an alert outlasts a restart. It is advice: a line that cannot be read
//! is skipped, and a full disk only keeps the file from being updated.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use base::{
    data_dir::{SmallFile, files::DAMAGED_OBJECTS_FILE},
    env::Io,
};
use parking_lot::Mutex;
use types::SegmentId;

/// The segments whose objects are suspected or known to be damaged. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct DamagedObjects {
    /// What is wrong with each; none while it is only suspected.
    segments: Arc<Mutex<BTreeMap<SegmentId, Option<String>>>>,
    disk: Option<(Arc<dyn Io>, PathBuf)>,
}

impl DamagedObjects {
    /// Those that the node with this data directory has confirmed before.
    #[must_use]
    pub fn open(io: Arc<dyn Io>, data_dir: &Path) -> Self {
        let file = SmallFile::new(&*io, data_dir, DAMAGED_OBJECTS_FILE).read().ok().flatten();
        let segments = String::from_utf8_lossy(&file.unwrap_or_default())
            .lines()
            .filter_map(|line| line.parse().ok().map(SegmentId))
            .map(|id| (id, Some(format!("the object of segment {id} was damaged when this node last ran"))))
            .collect();
        Self { segments: Arc::new(Mutex::new(segments)), disk: Some((io, data_dir.to_owned())) }
    }

    /// Has a segment's object checked.
    pub fn suspect(&self, id: SegmentId) {
        self.segments.lock().entry(id).or_default();
    }

    /// Records that a segment's object is damaged and cannot be replaced now. True if `why` is news.
    pub fn confirm(&self, id: SegmentId, why: &str) -> bool {
        let before = self.segments.lock().insert(id, Some(why.to_owned())).flatten();
        if before.is_none() {
            self.save();
        }
        before.as_deref() != Some(why)
    }

    /// Records that a segment's object is whole. True if it had been confirmed as damaged.
    pub fn forget(&self, id: SegmentId) -> bool {
        let was_confirmed = self.segments.lock().remove(&id).flatten().is_some();
        if was_confirmed {
            self.save();
        }
        was_confirmed
    }

    /// Whether a segment's object is suspected or confirmed.
    #[must_use]
    pub fn has(&self, id: SegmentId) -> bool {
        self.segments.lock().contains_key(&id)
    }

    /// All that are suspected or confirmed.
    #[must_use]
    pub fn all(&self) -> Vec<SegmentId> {
        self.segments.lock().keys().copied().collect()
    }

    /// Those that are confirmed.
    #[must_use]
    pub fn confirmed(&self) -> Vec<SegmentId> {
        self.segments.lock().iter().filter(|(_, why)| why.is_some()).map(|(id, _)| *id).collect()
    }

    /// What is wrong with the oldest confirmed one.
    #[must_use]
    pub fn first_reason(&self) -> Option<String> {
        self.segments.lock().values().flatten().next().cloned()
    }

    fn save(&self) {
        let Some((io, data_dir)) = &self.disk else { return };
        let file = SmallFile::new(&**io, data_dir, DAMAGED_OBJECTS_FILE);
        let lines: String = self.confirmed().iter().map(|id| format!("{}\n", id.0)).collect();
        if let Err(error) = if lines.is_empty() { file.remove() } else { file.replace(lines.as_bytes()) } {
            base::warn!(%error, "failed to save the list of damaged objects");
        }
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimIo;

    use super::*;

    #[test]
    fn confirmed_damage_outlasts_a_restart_until_it_is_mended() {
        let (io, dir): (Arc<dyn Io>, _) = (Arc::new(SimIo::new(1)), Path::new("/data"));
        io.create_dir_all(dir).unwrap();
        let damaged = DamagedObjects::open(io.clone(), dir);
        damaged.suspect(SegmentId(3));
        assert!(damaged.confirm(SegmentId(7), "gone") && !damaged.confirm(SegmentId(7), "gone"));
        damaged.suspect(SegmentId(7));
        assert_eq!((damaged.all().len(), damaged.first_reason().as_deref()), (2, Some("gone")));
        let restarted = DamagedObjects::open(io.clone(), dir);
        assert_eq!(restarted.confirmed(), [SegmentId(7)]);
        assert!(restarted.forget(SegmentId(7)) && !restarted.forget(SegmentId(3)));
        assert!(DamagedObjects::open(io, dir).all().is_empty());
    }
}
