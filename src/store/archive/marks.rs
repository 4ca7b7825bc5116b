//! Members' marks: each member with tiered storage says in its store that it reads from there.
//!
//! A directory that each node has for itself holds only that node's mark, and so nothing becomes cold in it.

use bytes::Bytes;
use types::{
    NodeId,
    error::{Code, Error, Result},
};

use super::{
    Entry, Epoch, LedgerId, Marker, Store, StoreError, Trouble, layout,
    marker::StoreId,
    store::{Body, Put},
};

/// Which store it is; none where nobody archives yet.
///
/// # Errors
/// As the store's; [`Code::Io`] for another ledger's archive or a damaged marker.
pub async fn store_id(store: &dyn Store, ledger: LedgerId) -> Result<Option<StoreId>> {
    let place = store.place();
    let bytes = match store.get(&layout::marker()).await {
        Ok(object) => object.bytes,
        Err(error) if error.trouble() == Trouble::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    match Marker::decode(&bytes) {
        Some(marker) if marker.ledger == ledger => Ok(Some(marker.store)),
        Some(_) => Err(Error::new(Code::Io, format!("{place} is the archive of another ledger"))),
        None => Err(Error::new(Code::Io, format!("the archive's marker in {place} is damaged"))),
    }
}

/// Whose archive a store without a marker is, by an entry of the first epoch; none if no such entry can be read.
///
/// # Errors
/// As the store's.
pub async fn ledger_of_entries(store: &dyn Store) -> Result<Option<LedgerId>, StoreError> {
    let page = store.list(&layout::entries(Epoch::FIRST), None).await?;
    // The oldest entries are the next to expire.
    let Some(name) = page.names.iter().rfind(|name| layout::parse_entry(name).is_some()) else {
        return Ok(None);
    };
    match store.get(name).await {
        Ok(object) => Ok(Entry::decode(&object.bytes).ok().map(|entry| entry.ledger)),
        Err(error) if matches!(error.trouble(), Trouble::NotFound | Trouble::Broken) => Ok(None),
        Err(error) => Err(error),
    }
}

/// What to do about an archive that has lost its marker, as sentences to append. A directory that is not known to have
/// been one is more likely the wrong path.
#[must_use]
pub fn why_marker_is_lost(store: &dyn Store, was_archive: bool) -> &'static str {
    match store.place().starts_with("s3://") {
        true => {
            " A lifecycle rule that expires objects deletes this file first, and the oldest records next. If the bucket has \
             such a rule, remove it now, and recover the deleted objects from their earlier versions or from a copy."
        }
        false if was_archive => {
            " If only this file was deleted, write it again as \"Expired objects\" in docs/archive.md says."
        }
        false => "",
    }
}

fn mark_of(ledger: LedgerId, store: StoreId, node: NodeId) -> String {
    let store = u128::from_be_bytes(store.0);
    format!("scribe-ledger member 1\nledger {ledger}\nstore {store:032x}\nmember {node}\n")
}

/// Puts a member's mark into the store; false where nobody archives yet.
///
/// # Errors
/// As [`store_id`]; [`Code::Io`] where something else has the mark's name.
pub async fn mark(store: &dyn Store, ledger: LedgerId, node: NodeId) -> Result<bool> {
    let Some(id) = store_id(store, ledger).await? else { return Ok(false) };
    let body = Body::from(Bytes::from(mark_of(ledger, id, node)));
    let name = layout::member(node);
    match store.put_once(&name, body).await? {
        Put::Created | Put::AlreadyThereSame => Ok(true),
        Put::Conflict => {
            let what = format!("{name} in {} is not this member's marker file: remove it", store.place());
            Err(Error::new(Code::Io, what))
        }
    }
}

/// Checks that `member` has marked the store whose id is `id`.
///
/// # Errors
/// [`Code::NotFound`] if it has not; others as the store's.
pub async fn check(store: &dyn Store, ledger: LedgerId, id: StoreId, member: NodeId) -> Result<()> {
    match store.get(&layout::member(member)).await {
        Ok(object) if object.bytes == mark_of(ledger, id, member).as_bytes() => Ok(()),
        Err(error) if error.trouble() != Trouble::NotFound => Err(error.into()),
        _ => {
            let what = format!(
                "member {member} does not use {}, or has not set storage.tiering.local_bytes_max. Segments stay on \
                 local disk until every member can read them from the archive",
                store.place()
            );
            Err(Error::new(Code::NotFound, what))
        }
    }
}
