//! What is left of an archive's damaged objects, for a restore that goes on without the rest.

use std::{path::Path, sync::Arc, time::Duration};

use base::env::File;
use store::{
    archive::{Cold, Entry, Store, fetched, object::check_archive_is_there},
    segment::{BlockCache, Loss, Segment, SegmentHead, SegmentSummary, format::LEVEL_COMPRESSED},
};
use tokio::time::sleep;
use types::error::{Code, Error, Result};

use super::Archived;

/// How long a store may hide an object before its records are given up.
const SECOND_LOOK_AFTER: Duration = Duration::from_secs(1);

/// Fetches an entry's object. [`Code::Corrupt`] means that the archive is there, and that two looks have found the damage.
pub(super) async fn fetch(store: &dyn Store, entry: &Entry, skips_damage: bool) -> Result<Arc<dyn File>> {
    if let Some(file) = unless_damaged(fetched::fetch(store, &entry.object).await)? {
        return Ok(file);
    }
    if skips_damage {
        sleep(SECOND_LOOK_AFTER).await;
    }
    let fetched = fetched::fetch(store, &entry.object).await;
    if let Err(error) = &fetched {
        check_archive_is_there(store, error).await?;
    }
    fetched.map_err(|error| error.of_damage(Some(entry.object.segment)))
}

/// None where the error means that an object is damaged or gone.
pub(super) fn unless_damaged<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if matches!(error.code(), Code::Corrupt | Code::NotFound) => Ok(None),
        read => read.map(Some),
    }
}

/// Salvages an entry's object; none if its footer is lost.
async fn salvage(store: &dyn Store, entry: &Entry, path: &Path) -> Result<Option<Segment>> {
    let Some(object) = fetched::fetch_remains(store, &entry.object).await? else { return Ok(None) };
    let damaged = unless_damaged(Segment::from_ends(object, path, BlockCache::scratch()))?;
    let Some(damaged) = damaged.filter(|damaged| damaged.summary().digest == entry.digest) else {
        return Ok(None);
    };
    let file = fetched::spool(|mut out| damaged.salvage(None, &mut out).map(drop))?;
    Segment::from_file(file, path, BlockCache::scratch()).map(Some)
}

/// Takes the last entries off, up to one that a new epoch can go on from: that needs the state and the tree at its end.
pub(super) async fn cut_lost_end(store: &dyn Store, entries: &mut Vec<Entry>) -> Result<Vec<Loss>> {
    let mut lost = Vec::new();
    while let Some(last) = entries.last() {
        if unless_damaged(fetch(store, last, true).await)?.is_some() {
            break;
        }
        let salvaged = salvage(store, last, Path::new(last.object.name().as_str())).await?;
        if salvaged.is_some_and(|segment| segment.frontier_after().is_ok()) {
            break;
        }
        lost.insert(0, Loss::of_all(last.object.segment, last.digest, last.first_seq..last.end_seq));
        entries.pop();
    }
    Ok(lost)
}

impl Archived {
    /// The salvaged segment of an entry whose object is damaged or gone.
    pub(super) async fn salvage(&self, entry: &Entry) -> Result<Segment> {
        let path = self.path(entry);
        if let Some(segment) = salvage(&*self.store, entry, &path).await? {
            return Ok(segment);
        }
        let summary = self.summary_of_lost(entry).await?;
        let file = fetched::spool(|mut out| Segment::write_lost(&summary, &mut out).map(drop))?;
        Segment::from_file(file, &path, Arc::clone(&self.cache))
    }

    /// What the manifest and the segments around it say of one whose footer is lost.
    async fn summary_of_lost(&self, entry: &Entry) -> Result<SegmentSummary> {
        let (before, after) = self.entries.split_at(entry.object.segment.0 as usize);
        let has_records = |entry: &&Entry| entry.first_seq < entry.end_seq;
        let previous = self.first_readable(before.iter().rev().filter(has_records)).await?;
        let next = self.first_readable(after.iter().skip(1)).await?;
        let next =
            next.ok_or_else(|| Error::new(Code::Corrupt, "the archive's last object is damaged, too"))?;
        // The records' times lie between those of their neighbours. Of several lost segments, the last has that span.
        let first_timestamp_ms = previous.map_or(0, |previous| previous.last_timestamp_ms);
        let is_last = next.head.first_seq == entry.end_seq;
        let last_timestamp_ms = first_timestamp_ms.max(if is_last { next.first_timestamp_ms } else { 0 });
        // No lower level is needed for this file, and no higher one is known.
        let feature_level = next.head.feature_level.min(LEVEL_COMPRESSED);
        Ok(SegmentSummary {
            head: SegmentHead {
                id: entry.object.segment,
                first_seq: entry.first_seq,
                feature_level,
                ..next.head
            },
            end_seq: entry.end_seq,
            first_log: entry.last_log,
            last_log: entry.last_log,
            first_timestamp_ms,
            last_timestamp_ms,
            keys: 0,
            deletes: 0,
            raw_bytes: 0,
            file_bytes: 0,
            frontier_before: Vec::new(),
            root_after: entry.root_after,
            high_subtrees: Vec::new(),
            // No node begins from it: the link comes behind.
            boundary: next.boundary,
            digest: entry.digest,
        })
    }

    async fn first_readable(&self, entries: impl Iterator<Item = &Entry>) -> Result<Option<SegmentSummary>> {
        for Entry { object, digest, .. } in entries {
            if let Some(cold) = unless_damaged(Cold::open(self.store.clone(), object, digest).await)? {
                return Ok(Some(cold.summary().clone()));
            }
        }
        Ok(None)
    }
}
