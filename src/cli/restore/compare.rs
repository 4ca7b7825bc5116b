//! Compares what is restored with the archive that the node's settings name. The archive is only read, and one that is lost or
//! unreachable blocks no restore: the node compares again before it claims anything.

use std::{fs, time::Duration};

use base::config::{StorageConfig, environment::process_environment};
use engine::node::Origin;
use store::archive::{
    Epoch, Manifest,
    manifest::{Behind, Own},
    marks,
};
use tokio::runtime::Runtime;
use types::{SegmentId, Seq};

use super::{RestoreArgs, config_flag};
use crate::{bar, place};

/// Fits a restore to the configured archive, and warns if the source is behind it. `own` tells the source's segments, which end
/// before record `end`.
pub(super) fn with_archive(
    args: &RestoreArgs,
    runtime: &Runtime,
    origin: Origin,
    own: impl Fn(SegmentId) -> Option<Own>,
    end: Seq,
    timeout: Duration,
) -> (Origin, Option<Behind>) {
    let Some(place) = configured(args).filter(|place| !is_same_place(place, &args.from)) else {
        return (origin, None);
    };
    let compare = async {
        let store = place::open(&place, &args.config, timeout).map_err(|failure| failure.message())?;
        let compared: types::error::Result<_> = async {
            let manifest = Manifest::new(store.clone(), origin.ledger(), Epoch::FIRST);
            if marks::store_id(&*store, origin.ledger()).await?.is_none() {
                return Ok((None, None));
            }
            Ok((manifest.last_epoch().await?, manifest.behind(own, end).await?))
        }
        .await;
        compared.map_err(|error| Some(error.to_string()))
    };
    match runtime.block_on(compare) {
        Ok((_, Some(behind))) => {
            bar::say(&format!("warning: {}", behind.describe(&config_flag(args))));
            (origin.behind_archive(), Some(behind))
        }
        Ok((last_epoch, None)) => (origin.after(last_epoch), None),
        Err(why) => {
            let why = why.unwrap_or_default();
            bar::say(&format!("warning: cannot tell whether the archive {place} has newer records: {why}"));
            (origin, None)
        }
    }
}

/// The node's archive, unless that is a directory which does not exist yet.
fn configured(args: &RestoreArgs) -> Option<String> {
    let storage =
        StorageConfig::load(args.config.file().as_deref(), process_environment().ok()?.into_iter()).ok()?;
    if !storage.tiering.enable_auto_archival {
        return None;
    }
    match storage.s3.bucket.as_str() {
        "" => storage.archive_dir.is_dir().then(|| storage.archive_dir.display().to_string()),
        bucket => Some(format!("s3://{bucket}/{}", storage.s3.prefix).trim_end_matches('/').to_owned()),
    }
}

fn is_same_place(one: &str, other: &str) -> bool {
    let plain = |place: &str| fs::canonicalize(place).unwrap_or_else(|_| place.trim_end_matches('/').into());
    plain(one) == plain(other)
}
