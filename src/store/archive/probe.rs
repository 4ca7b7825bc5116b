//! What a start asks of a store before it relies on it.
//!
//! ```text
//! list ─► the marker: written, or read and compared ─► put twice ─► replace, then as if it had not been ─► report
//!  credentials, bucket      whose archive it is      If-None-Match?            If-Match?
//! ```
//!
//! Takes a store and whose ledger is to be archived, gives what the store honours and sentences for the operator. It
//! writes three small objects, the same ones at each start. Several nodes may probe one store at once. Where it is not
//! decided yet whose archive it will be, a store that is nobody's is tried out without the marker.

use base::env::Rng;
use bytes::Bytes;
use types::{NodeId, error::StoreCause};

use super::{
    layout,
    marker::{LedgerId, Marker, StoreId},
    marks,
    store::{Condition, Put, Result, Store, StoreError, Swap, Trouble},
};

/// What a store is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Which store it is: nodes that see the same id see the same objects.
    pub store: StoreId,
    /// Whether an object that is there is never written over.
    pub keeps_what_is_there: bool,
    /// Whether a replacement is refused when the object has changed.
    pub compares_before_it_sets: bool,
    /// What an operator should know.
    pub warnings: Vec<String>,
}

/// Tries a store out.
///
/// # Errors
/// [`Trouble::Denied`] when it is not to be used: credentials, bucket, or an archive of another ledger. Others as
/// the store's.
pub async fn probe(store: &dyn Store, ledger: LedgerId, rng: &dyn Rng) -> Result<Report> {
    store.list("", None).await?;
    let store_id = mark(store, ledger, rng).await?;
    let (keeps_what_is_there, compares_before_it_sets) =
        (keeps_what_is_there(store).await?, compares_before_it_sets(store, rng).await?);
    let warnings = warnings(store, keeps_what_is_there, compares_before_it_sets);
    Ok(Report { store: store_id, keeps_what_is_there, compares_before_it_sets, warnings })
}

/// Tries a store out that is nobody's archive yet; of one that is somebody's, only whether it answers. What an operator
/// should know.
///
/// # Errors
/// As [`probe`].
pub async fn try_out(store: &dyn Store, rng: &dyn Rng) -> Result<Vec<String>> {
    store.list("", None).await?;
    match store.get(&layout::marker()).await {
        Ok(_) => Ok(Vec::new()),
        Err(error) if error.trouble() == Trouble::NotFound => {
            let (keeps, compares) =
                (keeps_what_is_there(store).await?, compares_before_it_sets(store, rng).await?);
            Ok(warnings(store, keeps, compares))
        }
        Err(error) => Err(error),
    }
}

/// Proves that this node can write to the store now. A write-once store gets a new small object each time.
///
/// # Errors
/// As the store's.
pub async fn test_write(store: &dyn Store, node: NodeId, rng: &dyn Rng) -> Result<()> {
    let token = hex::encode(random(rng));
    let body = || Bytes::from(format!("{token}\n")).into();
    if !store.is_write_once() {
        match store.put_again(&layout::probe(&format!("member-{node}.txt")), body()).await {
            Err(error) if error.store_cause() == Some(StoreCause::Locked) => {}
            written => return written,
        }
    }
    store.put_once(&layout::probe(&format!("member-{node}-{token}.txt")), body()).await.map(drop)
}

fn warnings(store: &dyn Store, keeps_what_is_there: bool, compares_before_it_sets: bool) -> Vec<String> {
    let place = store.place();
    // The lock does what the conditions would, whatever the store makes of those.
    if store.is_write_once() {
        return vec![format!(
            "{place} is write-once. Archiving works, but while an object is locked, retention cannot remove its records \
             and damage to it cannot be repaired. A restored ledger needs a new prefix"
        )];
    }
    let mut warnings = Vec::new();
    if !keeps_what_is_there {
        warnings.push(format!(
            "{place} does not honour If-None-Match, so two concurrent leaders may overwrite each other's objects. No \
             data is lost, because object names include a hash of the content. Do not let a second ledger write there"
        ));
    }
    if !compares_before_it_sets {
        warnings.push(format!(
            "{place} does not honour If-Match, so ownership of the archive is checked before each segment but not \
             enforced in between. A restored cluster still takes the archive over from the old one. Run one restore at \
             a time, or both restored clusters may briefly write to it"
        ));
    }
    warnings
}

/// Writes the marker, or reads the one that is there.
async fn mark(store: &dyn Store, ledger: LedgerId, rng: &dyn Rng) -> Result<StoreId> {
    let name = layout::marker();
    // A store that does not honour If-None-Match would write over it: so look first.
    let there = match store.get(&name).await {
        Ok(object) => object,
        Err(error) if error.trouble() == Trouble::NotFound => {
            if let Some(other) = marks::ledger_of_entries(store).await?.filter(|other| *other != ledger) {
                return Err(of_another_ledger(store, other, ledger));
            }
            let own = Marker { ledger, store: StoreId(random(rng)) };
            store.put_once(&name, Bytes::from(own.encode()).into()).await?;
            // Several nodes may have written a marker at once: all read the winner's.
            store.get(&name).await?
        }
        Err(error) => return Err(error),
    };
    let place = store.place();
    match Marker::decode(&there.bytes) {
        Some(marker) if marker.ledger == ledger => Ok(marker.store),
        Some(marker) => Err(of_another_ledger(store, marker.ledger, ledger)),
        None => {
            let what = format!(
                "{name} in {place} is not a valid archive marker: repair the file, or use another bucket, prefix or \
                     directory"
            );
            Err(StoreError::new(Trouble::Broken, what))
        }
    }
}

fn of_another_ledger(store: &dyn Store, other: LedgerId, own: LedgerId) -> StoreError {
    let what = format!(
        "{} is the archive of the ledger {other}, not of {own}: use another bucket, prefix or directory. If this node has \
         lost its data directory, stop it and restore that ledger with scribe restore",
        store.place()
    );
    StoreError::new(Trouble::Denied, what)
}

async fn keeps_what_is_there(store: &dyn Store) -> Result<bool> {
    let name = layout::probe("once.txt");
    let first = store.put_once(&name, Bytes::from_static(b"first\n").into()).await?;
    // Conflict: an earlier start has found the store not to, and it does now.
    let second = store.put_once(&name, Bytes::from_static(b"second\n").into()).await?;
    let keeps = match (first, second) {
        (Put::Conflict, Put::AlreadyThereSame) => true,
        (_, second) => second == Put::Conflict,
    };
    Ok(keeps && !store.has_refused(Condition::IfNoneMatch))
}

/// How often another node may be faster.
const TRIES: usize = 10;

async fn compares_before_it_sets(store: &dyn Store, rng: &dyn Rng) -> Result<bool> {
    let name = layout::probe("swap.txt");
    let own = || Bytes::from(format!("{:032x}\n", u128::from_be_bytes(random(rng))));
    for _ in 0..TRIES {
        let before = match store.get(&name).await {
            Ok(object) => object.version,
            Err(error) if error.trouble() == Trouble::NotFound => {
                // With another condition than the one that is tried out, and looked at again.
                store.put_once(&name, own().into()).await?;
                continue;
            }
            Err(error) => return Err(error),
        };
        match store.compare_and_set(&name, Some(&before), own()).await {
            Ok(Swap::Done(_)) => {}
            Ok(Swap::Changed(_)) => continue,
            Err(error) if error.trouble() == Trouble::Denied => return Ok(false),
            Err(error) => return Err(error),
        }
        // The object has changed since `before`, so the store must refuse this write.
        return match store.compare_and_set(&name, Some(&before), own()).await {
            Ok(swap) => Ok(matches!(swap, Swap::Changed(_)) && !store.has_refused(Condition::IfMatch)),
            Err(error) if error.trouble() == Trouble::Denied => Ok(false),
            Err(error) => Err(error),
        };
    }
    let what = format!("{name} in {} keeps being modified by another writer: try again later", store.place());
    Err(StoreError::new(Trouble::Away, what))
}

fn random(rng: &dyn Rng) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&rng.next_u64().to_le_bytes());
    bytes[8..].copy_from_slice(&rng.next_u64().to_le_bytes());
    bytes
}
