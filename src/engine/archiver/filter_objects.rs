//! Reads and writes the object of one search filter.
//!
//! A filter holds for every segment with the digest in the object's name. So any member of any epoch may write the object,
//! also over a damaged one. But columns hold values, and are written only where retention will find them.

use std::sync::Arc;

use bytes::Bytes;
use search::piece_filter::{HEAD_PREFIX_BYTES, Head, VERSIONS};
use store::{
    archive::{
        Manifest, Store, layout, marks,
        name::Name,
        object::read,
        store::{Body, Put, Trouble, is_same},
    },
    sealed::ListedSegment,
    state::State,
};
use types::error::{Code, Error, Result};

use super::room::Room;

pub(super) fn name_of(segment: &ListedSegment, version: u32) -> Name {
    layout::search_filter(segment.summary().id(), &segment.filter_digest(), version)
}

/// The start of a segment's filter in the newest version that the archive has: as many bytes as `bytes_of` its prefix.
pub(super) async fn fetch(
    store: &dyn Store,
    segment: &ListedSegment,
    bytes_of: fn(&[u8]) -> Option<usize>,
) -> Result<Bytes> {
    for name in VERSIONS.map(|version| name_of(segment, version)) {
        let prefix = match read(store, &name, 0..HEAD_PREFIX_BYTES as u64).await {
            Err(error) if error.code() == Code::NotFound => continue,
            prefix => prefix?,
        };
        // A head from the archive does not decide by itself what is allocated: no filter is much larger than its events.
        let bytes_max = segment.summary().raw_bytes.saturating_mul(2).saturating_add(1 << 20);
        let end = bytes_of(&prefix).map(|end| end as u64).filter(|end| *end <= bytes_max);
        let damaged = || Error::new(Code::Corrupt, format!("{name} in {} is damaged", store.place()));
        return read(store, &name, 0..end.ok_or_else(damaged)?).await;
    }
    let what = format!("{} has no search filter for segment {}", store.place(), segment.summary().id());
    Err(Error::new(Code::NotFound, what))
}

/// What has become of a filter that was to be archived.
pub(super) enum Upload {
    /// The archive has this filter. If this one lacks times, the archive may have another.
    Done,
    /// The archive may not have it: the segment has been rewritten, or the ledger is below the floor of feature levels.
    NotAllowed,
    /// The archive keeps another filter of the segment: it writes each object only once.
    Refused(Error),
}

/// Makes sure that the archive has a segment's filter, and reads it back.
pub(super) async fn put(
    state: Arc<State>,
    manifest: Manifest,
    room: Room,
    segment: Arc<ListedSegment>,
    file: Bytes,
) -> Result<Upload> {
    let (store, id) = (&**manifest.store(), segment.summary().id());
    // The filter of an earlier edition must not arrive in the archive after retention has deleted it there.
    let _alone = state.sealed().lock_file(id).await;
    let is_current = state.sealed().segment(id).is_some_and(|now| now.edition() == segment.edition());
    let head = Head::decode(&file, &segment.filter_digest());
    let Some(head) = head.filter(|_| is_current && state.has_reached_floor()) else {
        return Ok(Upload::NotAllowed);
    };
    let (name, body) = (name_of(&segment, head.version()), Body::from(file));
    // A directory where nothing is mounted must not be written to.
    let unmounted = || Error::new(Code::Io, format!("{} is not an archive: is it mounted?", store.place()));
    marks::store_id(store, manifest.ledger()).await?.ok_or_else(unmounted)?;
    if !room.has_in_archive(body.len()) {
        let no_room = || Error::new(Code::DiskFull, format!("{} has no room for {name}", store.place()));
        return is_same(store, &name, &body)
            .await
            .unwrap_or(false)
            .then_some(Upload::Done)
            .ok_or_else(no_room);
    }
    if head.has_columns() {
        if is_same(store, &name, &body).await.unwrap_or(false) {
            return Ok(Upload::Done);
        }
        if !has_all_events_of(&manifest, &segment).await? {
            return Ok(Upload::NotAllowed);
        }
    }
    match store.put_once(&name, body.clone()).await? {
        Put::AlreadyThereSame => return Ok(Upload::Done),
        Put::Created => {}
        Put::Conflict => {
            // Right after a start, nobody may have read the settings yet.
            state.stream_settings()?;
            // The leader may have rebuilt the archive's filter, and does so only once.
            if state.sealed().search_filters().lacks_times(&segment, &head)? {
                return Ok(Upload::Done);
            }
            match store.put_again(&name, body.clone()).await {
                Err(error) if error.trouble() == Trouble::Denied => return Ok(Upload::Refused(error.into())),
                replaced => replaced?,
            }
        }
    }
    let differs =
        || Error::new(Code::Corrupt, format!("{name} in {} does not match what was written", store.place()));
    is_same(store, &name, &body).await?.then_some(Upload::Done).ok_or_else(differs)
}

/// Whether the archive still has every event of this edition. Retention waits neither for a member that was removed nor for a
/// fenced cluster that was stopped, so only the archive can tell those that their edition is outdated.
async fn has_all_events_of(manifest: &Manifest, segment: &ListedSegment) -> Result<bool> {
    let entry = manifest.entry_with(segment.summary().id(), &segment.summary().digest).await?;
    let edition = manifest.edition_of(&entry.object.name()).await?;
    Ok(edition.is_some_and(|edition| edition <= segment.edition()))
}
