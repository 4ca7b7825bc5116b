//! Segments from the archive, for a member that lacks them: what is there need not be asked of the leader, who has other
//! work.
//!
//! ```text
//! marker: whose ─► entry of the segment: is it the one that the leader lists? ─► object ─► the segment's file
//! ```
//!
//! What it writes is verified by whoever asked; an object was compared with its name and its blocks with their sums on
//! the way.

use std::{future::Future, path::Path, sync::Arc, time::Duration};

use base::env::File;
use futures_util::future::join_all;
use store::{
    archive::{
        Cold, Entry, Epoch, LedgerId, Manifest, Marker, ObjectRef, Store, Trouble,
        fence::{self, Claim},
        fetched, layout, marks, object,
    },
    segment::{BlockCache, Segment},
};
use tokio::time::timeout;
use types::{
    NodeId, SegmentId,
    error::{Code, Error, Result},
};

use super::room::KeyedShare;
use crate::cluster::message::Listed;

/// How long a segment may take, besides the time that its bytes need on a narrow link. The leader is asked then.
const PATIENCE: Duration = Duration::from_secs(60);
const BYTES_PER_SEC_MIN: u64 = 128 << 10;

/// The archive of the cluster, as this node reaches it.
#[derive(Clone, Debug)]
pub struct FromArchive {
    store: Arc<dyn Store>,
    epoch: Epoch,
}

impl FromArchive {
    /// What this epoch of the ledger has in a store.
    #[must_use]
    pub fn new(store: Arc<dyn Store>, epoch: Epoch) -> Self {
        Self { store, epoch }
    }

    /// Where the archive is.
    #[must_use]
    pub fn place(&self) -> &str {
        self.store.place()
    }

    /// Writes the file of the segment with this digest, and syncs it.
    ///
    /// # Errors
    /// [`Code::NotFound`] when the archive does not have it, [`Code::Conflict`] when it has another, [`Code::Unavailable`] when that takes too long; others as
    /// the store's and the file's.
    pub async fn fetch(&self, id: SegmentId, digest: &[u8; 32], file: Arc<dyn File>) -> Result<()> {
        self.rebuild(id, Wanted::Digest(digest), file).await
    }

    /// As [`FromArchive::fetch`], for whoever does not know the digest any more: whichever segment this cluster has
    /// archived under that number.
    ///
    /// # Errors
    /// As [`FromArchive::fetch`].
    pub async fn fetch_own(&self, id: SegmentId, cluster: LedgerId, file: Arc<dyn File>) -> Result<()> {
        self.rebuild(id, Wanted::OfCluster(cluster), file).await
    }

    /// Downloads the object of the segment with this digest, and opens it.
    pub(super) async fn object(&self, id: SegmentId, digest: &[u8; 32]) -> Result<(Segment, ObjectRef)> {
        let Entry { object, .. } = self.patiently(self.entry(id, Wanted::Digest(digest))).await?;
        self.download(object.bytes, async {
            let file = fetched::fetch(&*self.store, &object).await?;
            let path = Path::new(self.place()).join(object.name().as_str());
            Ok((Segment::from_file(file, &path, BlockCache::scratch())?, object))
        })
        .await
    }

    /// The entries of the `listed` segments, which begin at `first`.
    pub(super) async fn entries(&self, first: SegmentId, listed: &[Listed]) -> Result<Vec<Result<Entry>>> {
        self.patiently(async {
            let manifest = self.manifest(first).await?;
            let read =
                |(id, listed): (u64, &Listed)| self.entry_in(&manifest, SegmentId(id), Some(listed.digest));
            Ok(join_all((first.0..).zip(listed).map(read)).await)
        })
        .await
    }

    /// Checks that another member's stub is that of the object which `entry` names.
    ///
    /// # Errors
    /// [`Code::Conflict`] if it is not; others as the store's.
    pub(super) async fn check_stub(&self, stub: &Segment, entry: &Entry) -> Result<()> {
        let summary = stub.summary();
        let mut matches = stub.stub() == Some(&entry.object.for_stub())
            && (summary.digest, summary.end_seq, summary.root_after)
                == (entry.digest, entry.end_seq, entry.root_after);
        // An edition only claims its digest, so the object has to confirm the rest.
        if matches && stub.edition() > 0 {
            let (name, trailer) = (entry.object.name(), stub.object_trailer()?);
            let end = entry.object.bytes.saturating_sub(trailer.len() as u64)..entry.object.bytes;
            matches = self.patiently(object::read(&*self.store, &name, end)).await? == trailer[..];
        }
        let (id, place) = (summary.id(), self.place());
        let what = || format!("the leader's stub of segment {id} does not match the entry in {place}");
        matches.then_some(()).ok_or_else(|| Error::new(Code::Conflict, what()))
    }

    /// The entry of the newest of the `listed` segments, which begin at `first`, that the archive has.
    pub(super) async fn newest_of(&self, first: u64, listed: &[Listed]) -> Result<Option<Entry>> {
        self.patiently(async {
            let (mut from, mut to, mut newest) = (0, listed.len(), None);
            while from < to {
                let at = from.midpoint(to);
                match self.entry(SegmentId(first + at as u64), Wanted::Digest(&listed[at].digest)).await {
                    Ok(entry) => (from, newest) = (at + 1, Some(entry)),
                    Err(error) if error.code() == Code::NotFound => to = at,
                    Err(error) if matches!(error.code(), Code::Conflict | Code::Corrupt) => from = at + 1,
                    Err(error) => return Err(error),
                }
            }
            Ok(newest)
        })
        .await
    }

    /// Samples the `listed` segments, which begin at `first`. Those that cannot be read are left out: their download says why.
    pub(super) async fn keyed_share(&self, first: u64, listed: &[Listed]) -> KeyedShare {
        let entry = |at: usize| {
            self.patiently(self.entry(SegmentId(first + at as u64), Wanted::Digest(&listed[at].digest)))
        };
        let entries = join_all(KeyedShare::places(listed.len()).map(entry)).await;
        let entries: Vec<_> = entries.into_iter().flatten().collect();
        sample(&self.store, &entries).await
    }

    /// Checks that `leader` reads cold records from this very store, and marks it for `node`, too: the other members
    /// let no file go until it has.
    pub(super) async fn share(&self, ledger: LedgerId, leader: NodeId, node: NodeId) -> Result<()> {
        self.patiently(async {
            let gone = || Error::new(Code::NotFound, format!("{} is not an archive", self.place()));
            let id = marks::store_id(&*self.store, ledger).await?.ok_or_else(gone)?;
            marks::check(&*self.store, ledger, id, leader).await?;
            marks::mark(&*self.store, ledger, node).await.map(drop)
        })
        .await
    }

    /// Which life of the ledger this node is of.
    pub(super) const fn epoch(&self) -> Epoch {
        self.epoch
    }

    async fn patiently<T>(&self, fetch: impl Future<Output = Result<T>>) -> Result<T> {
        self.download(0, fetch).await
    }

    async fn download<T>(&self, bytes: u64, fetch: impl Future<Output = Result<T>>) -> Result<T> {
        timeout(PATIENCE + Duration::from_secs(bytes / BYTES_PER_SEC_MIN), fetch).await.unwrap_or_else(|_| {
            Err(Error::new(Code::Unavailable, format!("{} timed out", self.store.place())))
        })
    }

    async fn rebuild(&self, id: SegmentId, wanted: Wanted<'_>, file: Arc<dyn File>) -> Result<()> {
        let entry = self.patiently(self.entry(id, wanted)).await?;
        let cold = self.patiently(Cold::open(self.store.clone(), &entry.object, &entry.digest)).await;
        // The manifest names the object, so one that is not there is lost.
        let cold = cold.map_err(|error| match error.code() {
            Code::NotFound => Error::new(Code::Corrupt, error.message()),
            _ => error,
        });
        self.download(entry.object.bytes, cold?.rebuild(file)).await
    }

    async fn entry(&self, id: SegmentId, wanted: Wanted<'_>) -> Result<Entry> {
        let manifest = self.manifest(id).await?;
        let cluster = match wanted {
            Wanted::Digest(digest) => return self.entry_in(&manifest, id, Some(*digest)).await,
            Wanted::OfCluster(cluster) => cluster,
        };
        let is_founders = self.epoch == Epoch::FIRST && manifest.ledger() == cluster;
        if !is_founders && fence::holder(&*self.store).await? != Some(Claim { epoch: self.epoch, cluster }) {
            return Err(self.absent(Code::NotFound, "another cluster has archived", id));
        }
        self.entry_in(&manifest, id, None).await
    }

    /// The manifest in which segment `id` is looked for.
    async fn manifest(&self, id: SegmentId) -> Result<Manifest> {
        let marker = match self.store.get(&layout::marker()).await {
            Ok(object) => Marker::decode(&object.bytes),
            Err(error) if error.trouble() == Trouble::NotFound => None,
            Err(error) => return Err(error.into()),
        };
        let marker = marker.ok_or_else(|| self.absent(Code::NotFound, "there is no archive with", id))?;
        Ok(Manifest::new(self.store.clone(), marker.ledger, self.epoch))
    }

    async fn entry_in(&self, manifest: &Manifest, id: SegmentId, digest: Option<[u8; 32]>) -> Result<Entry> {
        match manifest.entry(id).await? {
            // It may have the later ones all the same: a salvaged segment's original stays in the archive.
            Some(entry) if digest.is_some_and(|digest| digest != entry.digest) => {
                Err(self.absent(Code::Conflict, "there is a different", id))
            }
            Some(entry) => Ok(entry),
            None => Err(self.absent(Code::NotFound, "there is no", id)),
        }
    }

    fn absent(&self, code: Code, what: &str, id: SegmentId) -> Error {
        Error::new(code, format!("{what} segment {id} in {}", self.store.place()))
    }
}

/// The share of keyed records in some of these archived segments, by their footers.
pub async fn sample(store: &Arc<dyn Store>, entries: &[Entry]) -> KeyedShare {
    let mut share = KeyedShare::default();
    let open =
        |at: usize| timeout(PATIENCE, Cold::open(store.clone(), &entries[at].object, &entries[at].digest));
    for cold in join_all(KeyedShare::places(entries.len()).map(open)).await.into_iter().flatten().flatten() {
        share.add(cold.summary().records(), cold.keyless_events());
    }
    share
}

/// By what a segment is known to be the right one.
#[derive(Clone, Copy)]
enum Wanted<'a> {
    Digest(&'a [u8; 32]),
    OfCluster(LedgerId),
}
