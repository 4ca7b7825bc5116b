//! The marker of a cluster that has lost the archive to another and still runs: its stubs name objects there.
//!
//! ```text
//! scribe-ledger running 1\n
//! cluster 32 hex digits\n
//! time milliseconds since 1970\n
//! BLAKE3 of the lines before, 64 hex digits\n
//! ```
//!
//! The marker lies beside the folders of its cluster's epoch, where no verifier and no restore looks.

use std::time::Duration;

use base::data_dir::with_checksum;
use bytes::Bytes;
use types::{
    TimestampMs,
    error::{Code, Error, Result},
    time::Iso,
};

use super::{
    LedgerId, Store, Trouble,
    fence::{self, Claim},
    layout, marks,
};

const FIRST_LINE: &str = "scribe-ledger running 1";

fn encode(cluster: LedgerId, time_ms: TimestampMs) -> String {
    with_checksum(&format!("{FIRST_LINE}\ncluster {cluster}\ntime {time_ms}\n"))
}

fn decode(bytes: &[u8]) -> Option<(LedgerId, TimestampMs)> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (cluster, rest) = text.strip_prefix(FIRST_LINE)?.strip_prefix("\ncluster ")?.split_once("\ntime ")?;
    let (cluster, time_ms) = (LedgerId::parse(cluster)?, rest.split_once('\n')?.0.parse().ok()?);
    (encode(cluster, time_ms) == text).then_some((cluster, time_ms))
}

/// Renews the marker, if another cluster of this ledger has taken the archive over.
///
/// # Errors
/// As the store's; [`Code::Io`] for another ledger's archive.
pub async fn renew_if_fenced(
    store: &dyn Store,
    ledger: LedgerId,
    own: Claim,
    now_ms: TimestampMs,
) -> Result<()> {
    let is_fenced = fence::holder(store).await?.is_some_and(|holder| holder.excludes(own));
    if is_fenced && marks::store_id(store, ledger).await?.is_some() {
        store.put_again(&layout::running(own.epoch), Bytes::from(encode(own.cluster, now_ms)).into()).await?;
    }
    Ok(())
}

/// Checks that no other cluster has renewed a marker within `notice`. Two restores may have the same epoch, so that of `own` counts, too.
///
/// # Errors
/// [`Code::Conflict`] for such a marker, or a damaged one; others as the store's.
pub async fn check_none_runs(
    store: &dyn Store,
    own: Claim,
    notice: Duration,
    now_ms: TimestampMs,
) -> Result<()> {
    let notice_ms = u64::try_from(notice.as_millis()).unwrap_or(u64::MAX);
    for epoch in own.epoch.and_earlier() {
        let (name, place) = (layout::running(epoch), store.place());
        let marker = match store.get(&name).await {
            Ok(object) => decode(&object.bytes),
            Err(error) if error.trouble() == Trouble::NotFound => continue,
            Err(error) => return Err(error.into()),
        };
        let why = match marker {
            Some((cluster, _)) if cluster == own.cluster => continue,
            Some((cluster, _)) if store.is_write_once() => format!(
                "the cluster {cluster} of epoch {} may still be running, because it cannot renew {name} in the write-once \
                 bucket {place}, so old objects are kept. Retire that cluster, and delete the file when its lock has ended",
                epoch.0
            ),
            Some((_, time_ms)) if time_ms.saturating_add(notice_ms) <= now_ms => continue,
            Some((cluster, time_ms)) => format!(
                "the cluster {cluster} of epoch {} was still running at {}, so old objects are kept until {}. If this \
                 ledger is a test restore, stop it. Otherwise retire that cluster, then either wait or delete {name} in \
                 {place}",
                epoch.0,
                Iso(time_ms),
                Iso(time_ms.saturating_add(notice_ms))
            ),
            None => format!(
                "{name} in {place} is damaged, so old objects are kept. Delete it once no other cluster of epoch {} runs",
                epoch.0
            ),
        };
        return Err(Error::new(Code::Conflict, why));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{path::Path, sync::Arc};

    use base::sim::{SimIo, SimRng, runtime};

    use super::*;
    use crate::archive::{DirectoryStore, Epoch, probe::probe};

    const LEDGER: LedgerId = LedgerId([1; 16]);
    const NOTICE: Duration = Duration::from_secs(10);

    fn of(epoch: u32, cluster: u8) -> Claim {
        Claim { epoch: Epoch(epoch), cluster: LedgerId([cluster; 16]) }
    }

    async fn claimed_by(holder: Claim) -> DirectoryStore {
        let store = DirectoryStore::new(Arc::new(SimIo::new(1)), Path::new("/archive"), 1);
        probe(&store, LEDGER, &SimRng::new(1)).await.unwrap();
        fence::claim(&store, holder).await.unwrap();
        store
    }

    #[test]
    fn a_marker_reads_back_and_no_flip_does() {
        let text = encode(LEDGER, 77);
        assert!(text.starts_with(&format!("scribe-ledger running 1\ncluster {LEDGER}\ntime 77\n")), "{text}");
        assert_eq!(decode(text.as_bytes()), Some((LEDGER, 77)));
        for at in 0..text.len() {
            let mut flipped = text.clone().into_bytes();
            flipped[at] ^= 1;
            assert_eq!(decode(&flipped), None, "byte {at}");
        }
    }

    #[test]
    fn a_fenced_cluster_holds_back_the_holder_for_one_notice() {
        runtime(1).block_on(async {
            for fenced in [of(1, 1), of(2, 2), of(3, 9)] {
                let (holder, store) = (of(3, 3), claimed_by(of(3, 3)).await);
                renew_if_fenced(&store, LEDGER, holder, 5_000).await.unwrap();
                check_none_runs(&store, fenced, NOTICE, 5_000).await.unwrap();
                renew_if_fenced(&store, LEDGER, fenced, 5_000).await.unwrap();
                for now_ms in [0, 14_999] {
                    let error = check_none_runs(&store, holder, NOTICE, now_ms).await.unwrap_err();
                    assert!(error.message().contains(layout::running(fenced.epoch).as_str()), "{error}");
                }
                check_none_runs(&store, holder, NOTICE, 15_000).await.unwrap();
                check_none_runs(&store, fenced, NOTICE, 5_000).await.unwrap();
            }
        });
    }

    #[test]
    fn a_damaged_marker_holds_back_and_another_ledger_leaves_none() {
        runtime(1).block_on(async {
            let (holder, store) = (of(2, 2), claimed_by(of(2, 2)).await);
            renew_if_fenced(&store, LedgerId([7; 16]), of(1, 7), 0).await.unwrap_err();
            check_none_runs(&store, holder, NOTICE, 0).await.unwrap();
            store.put_again(&layout::running(Epoch::FIRST), Bytes::from_static(b"x").into()).await.unwrap();
            let error = check_none_runs(&store, holder, NOTICE, u64::MAX).await.unwrap_err();
            assert!(error.message().contains("is damaged"), "{error}");
        });
    }
}
