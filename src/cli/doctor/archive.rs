//! The archive that the node will fill: whether it is there, whose it is, and whether it is a second copy at all.

use std::{path::Path, sync::Arc, time::Duration};

use base::{config::Config, env::real::real_env};
#[cfg(feature = "s3")]
use store::archive::s3::{S3Options, S3Store};
use store::archive::{DirectoryStore, Marker, Store, StoreError, Trouble, layout};

use super::Finding;

const WHAT: &str = "archive";

pub(super) async fn examine(config: &Config, timeout: Duration) -> Vec<Finding> {
    let storage = &config.storage;
    if !storage.tiering.enable_auto_archival {
        let found = "nothing is archived: the members' disks have the only copies";
        return vec![Finding::doubtful(
            WHAT,
            found,
            "set storage.tiering.enable_auto_archival, or run scribe backup",
        )];
    }
    if !storage.s3.bucket.is_empty() {
        let place = format!("s3://{}/{}", storage.s3.bucket, storage.s3.prefix);
        return vec![match bucket(config, timeout) {
            Ok(store) => asked(&*store).await,
            Err(error) => Finding::bad(WHAT, format!("{place} cannot be used: {error}"), "see [storage.s3]"),
        }];
    }
    if storage.archive_dir.as_os_str().is_empty() {
        let found = "the archive is in the data directory, so a disk failure would lose both";
        return vec![Finding::doubtful(
            WHAT,
            found,
            "set storage.s3.bucket, or set storage.archive_dir to a directory on another disk",
        )];
    }
    vec![directory(&storage.archive_dir, config.node.id).await]
}

async fn directory(dir: &Path, node: u64) -> Finding {
    if !dir.is_dir() {
        let found = format!("directory {} not found", dir.display());
        return Finding::doubtful(WHAT, found, "mount it; otherwise the node creates it on the local disk");
    }
    // A file without a name: whether one can be written, and nothing is left.
    if let Err(error) = tempfile::tempfile_in(dir) {
        let found = format!("{} is not writable: {error}", dir.display());
        return Finding::bad(
            WHAT,
            found,
            "grant the node's user write access, and run scribe doctor as that user",
        );
    }
    asked(&DirectoryStore::new(real_env().io, dir, node)).await
}

#[cfg(feature = "s3")]
fn bucket(config: &Config, timeout: Duration) -> Result<Arc<dyn Store>, StoreError> {
    let options = S3Options::of(config.storage.s3.clone(), |name| std::env::var(name).ok())?;
    Ok(Arc::new(S3Store::new(options.within(timeout))?))
}

#[cfg(not(feature = "s3"))]
fn bucket(_: &Config, _: Duration) -> Result<Arc<dyn Store>, StoreError> {
    Err(StoreError::new(
        Trouble::Denied,
        "this build does not support object stores: it was built without the feature s3",
    ))
}

/// Asks for the file that says whose archive this is. Whether the store takes writes, only a write can tell.
async fn asked(store: &dyn Store) -> Finding {
    let place = store.place();
    match store.get(&layout::marker()).await {
        Ok(marker) => match Marker::decode(&marker.bytes) {
            Some(marker) => {
                Finding::good(WHAT, format!("{place} is reachable and contains ledger {}", marker.ledger))
            }
            None => Finding::bad(
                WHAT,
                format!("{place} has an invalid ledger.id"),
                "use a different archive location",
            ),
        },
        Err(error) if error.trouble() == Trouble::NotFound => {
            Finding::good(WHAT, format!("{place} is reachable and has no ledger yet"))
        }
        Err(error) => {
            Finding::bad(WHAT, format!("{place}: {error}"), "archiving is blocked until this is fixed")
        }
    }
}
