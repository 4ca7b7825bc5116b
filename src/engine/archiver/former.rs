//! The places to which this member has archived before, as retention uses them: what they still hold, and whether it may be deleted.
//!
//! The archive's thread does none of this work, so that a former mount that hangs stops no archiving.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base::{
    config::Config,
    data_dir::{files::STAGING_FILE, identity::Identity},
    env::Env,
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use bytes::Bytes;
use parking_lot::Mutex;
use store::{
    archive::{
        DirectoryStore, Epoch, LedgerId, Manifest, Marker, Store, Trouble,
        dir_store::is_unfinished,
        fence::{self, Claim},
        layout,
        marker::StoreId,
        name::Name,
        running,
    },
    sealed::ListedSegment,
    segment::remove,
    state::State,
};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use super::{
    editions::{ArchivedEditions, check_no_fork},
    last_store::LastStore,
    ledger::Ledger,
    leftovers::{Leftovers, Search, folders, is_rewritten},
    open,
    places::{Place, Places},
};

/// So many files are named in a message.
const NAMED_MAX: usize = 4;

/// A member's former archives.
#[derive(Debug)]
pub struct FormerPlaces {
    env: Env,
    config: Config,
    identity: Identity,
    state: Arc<State>,
    places: Places,
    /// By the name of the place.
    seen: Mutex<BTreeMap<String, Seen>>,
}

/// What earlier looks at a place have found.
#[derive(Debug, Default)]
struct Seen {
    /// Whether the place is the current archive under another name.
    is_current: Option<bool>,
    search: Search,
}

/// A former archive with removed records.
pub(crate) struct Former {
    place: Place,
    manifest: Manifest,
    claim: Claim,
    /// Whether its marker says that it is this ledger's.
    is_marked: bool,
    pub leftovers: Leftovers,
    /// What interrupted uploads have left.
    unfinished: Vec<PathBuf>,
}

impl FormerPlaces {
    /// Of the node with this configuration. Touches no disk.
    #[must_use]
    pub fn new(env: &Env, config: &Config, identity: &Identity, state: Arc<State>) -> Self {
        Self {
            places: Places(LastStore { io: env.io.clone(), data_dir: config.node.data_dir.clone() }),
            env: env.clone(),
            config: config.clone(),
            identity: identity.clone(),
            state,
            seen: Mutex::default(),
        }
    }

    /// Looks at every place. Gives those that hold removed records, and an error for each that cannot be looked at.
    pub(crate) async fn look(&self, current: Option<&ArchivedEditions>) -> Result<Vec<Result<Former>>> {
        if !self.state.sealed().segments().iter().any(|segment| is_rewritten(segment)) {
            return Ok(Vec::new());
        }
        let current = match current {
            Some(archive) => {
                let unmounted =
                    || conflict(format!("{} is not an archive: is it mounted?", archive.store.place()));
                Some((&*archive.store, archive.store_id().await?.ok_or_else(unmounted)?))
            }
            None => None,
        };
        let mut found = Vec::new();
        for place in without_blocking_others(HEAVY_BYTES, || self.list(current.map(|(_, id)| id)))? {
            let mut seen = self.seen.lock().remove(&place.name).unwrap_or_default();
            let former = self.look_at(&place, current, &mut seen).await;
            found.extend(former.map_err(|error| self.unreadable(&place, &error)).transpose());
            self.seen.lock().insert(place.name, seen);
        }
        Ok(found)
    }

    /// All places but the configured archive. The staging file is one, too, and is gone for good afterwards. Blocks.
    fn list(&self, current: Option<StoreId>) -> Result<Vec<Place>> {
        let (archives, data_dir) =
            (self.config.storage.tiering.enable_auto_archival, &self.config.node.data_dir);
        if !archives {
            // No archive stage runs that would remove this file.
            remove(&*self.env.io, &data_dir.join(STAGING_FILE))?;
            if self.state.archived().end > 0 {
                self.places.remember_that_there_was_one()?;
            }
        }
        // Or a crash brings back the last segment that was packed.
        self.env
            .io
            .sync_dir(data_dir)
            .map_err(|error| Error::io(format!("syncing {}", data_dir.display()), &error))?;
        let (mut places, configured) = (self.places.read(current)?, open::place(&self.config));
        places.push(Place { name: self.places.default_dir().display().to_string(), store: None });
        let is_replaced = |place: &Place| place.store.zip(current).is_some_and(|(then, now)| then != now);
        places.retain(|place| !archives || place.name != configured || is_replaced(place));
        Ok(places)
    }

    async fn look_at(
        &self,
        place: &Place,
        current: Option<(&dyn Store, StoreId)>,
        seen: &mut Seen,
    ) -> Result<Option<Former>> {
        // A cluster with another kind of id has never had an archive.
        let Some(cluster) = LedgerId::parse(self.identity.cluster()) else { return Ok(None) };
        let (store, claim) = (self.open(place)?, Claim { epoch: Epoch(self.identity.epoch()), cluster });
        let manifest = Ledger::new(self.state.clone(), cluster, claim.epoch).manifest(&store)?;
        let manifest = manifest.ok_or_else(|| conflict("the ledger's id is not known yet"))?;
        let marker = match store.get(&layout::marker()).await {
            Err(error) if error.trouble() == Trouble::NotFound => None,
            object => Marker::decode(&object?.bytes),
        };
        match marker {
            None if place.store.is_some() && !self.is_in_data_dir(place) => {
                return Err(conflict(format!("{} is missing or damaged there", layout::marker())));
            }
            Some(marker) if place.store.is_some_and(|store| store != marker.store) => {
                return Err(conflict("a different archive is now at that location"));
            }
            Some(marker) if marker.ledger != manifest.ledger() => return Ok(None),
            _ => {}
        }
        if let Some((current, id)) = current
            && marker.is_some_and(|marker| marker.store == id)
        {
            if seen.is_current.is_none() {
                seen.is_current = Some(self.is_same_place(current, &*store).await?);
            }
            if seen.is_current == Some(true) {
                return Ok(None);
            }
        }
        let mut leftovers = seen.search.find(&manifest, self.state.sealed()).await?;
        if leftovers.is_empty() && place.bucket().is_some() {
            leftovers = seen.search.find_with_versions(&manifest, self.state.sealed()).await?;
        }
        let unfinished = without_blocking_others(HEAVY_BYTES, || self.unfinished(place, claim.epoch))?;
        let is_clear = leftovers.is_empty() && unfinished.is_empty();
        let is_marked = marker.is_some();
        Ok((!is_clear).then(|| Former {
            place: place.clone(),
            manifest,
            claim,
            is_marked,
            leftovers,
            unfinished,
        }))
    }

    /// A former bucket is asked for only at the store that is configured now, so credentials go nowhere else.
    fn open(&self, place: &Place) -> Result<Arc<dyn Store>> {
        let path = Path::new(&place.name);
        if place.store.is_none() && path != self.places.default_dir() {
            return Err(conflict("this member does not know its location"));
        }
        let Some((bucket, prefix)) = place.bucket() else {
            return Ok(Arc::new(DirectoryStore::new(self.env.io.clone(), path, self.identity.node_id)));
        };
        let mut config = self.config.clone();
        if config.storage.s3.bucket.is_empty() {
            return Err(conflict("storage.s3 is no longer set"));
        }
        (config.storage.s3.bucket, config.storage.s3.prefix) = (bucket.to_owned(), prefix.to_owned());
        Ok(open::bucket(&config)?)
    }

    /// A copy of an archive has the same marker as a link to it. Only the link shows what is written now.
    async fn is_same_place(&self, current: &dyn Store, former: &dyn Store) -> Result<bool> {
        let (node, nonce) = (self.identity.node_id, format!("{:016x}", self.env.rng.next_u64()));
        // A write-once bucket keeps the file of an earlier start.
        let name = match current.is_write_once() {
            true => layout::probe(&format!("place-{node}-{nonce}.txt")),
            false => layout::probe(&format!("place-{node}.txt")),
        };
        let bytes = Bytes::from(nonce + "\n");
        current.put_again(&name, bytes.clone().into()).await?;
        match former.get(&name).await {
            Err(error) if error.trouble() == Trouble::NotFound => Ok(false),
            object => Ok(object?.bytes == bytes),
        }
    }

    /// Blocks.
    fn unfinished(&self, place: &Place, epoch: Epoch) -> Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        if place.bucket().is_none() {
            for dir in folders(epoch) {
                let dir = Path::new(&place.name).join(dir);
                let names = self.env.io.list(&dir);
                let names = names.map_err(|error| Error::io(format!("listing {}", dir.display()), &error))?;
                paths.extend(names.iter().filter(|name| is_unfinished(name)).map(|name| dir.join(name)));
            }
        }
        Ok(paths)
    }

    /// A symbolic link that leads out of the data directory does not count.
    fn is_in_data_dir(&self, place: &Place) -> bool {
        let real = |path: &Path| {
            let real = self.env.io.native_path(path).and_then(|path| path.canonicalize().ok());
            real.unwrap_or_else(|| path.to_owned())
        };
        place.bucket().is_none() && real(Path::new(&place.name)).starts_with(real(&self.config.node.data_dir))
    }

    /// Checks that this member may delete in a former archive, and removes what interrupted uploads have left there.
    pub(crate) async fn begin_to_clear(&self, former: &Former, has_archive: bool) -> Result<()> {
        let store = &**former.manifest.store();
        let stays = |why: &str| Err(self.stays(former, &former.paths(), why));
        let holder = fence::holder(store).await;
        let holder = holder.map_err(|error| self.stays(former, &former.paths(), &error.to_string()))?;
        if let Some(holder) = holder.filter(|holder| holder.excludes(former.claim)) {
            let (name, Claim { epoch, cluster }) = (&former.place.name, holder);
            return Err(conflict(format!(
                "the former archive {name} still holds removed records, and the cluster {cluster} of epoch {} has taken \
                 it over. Remove the records in that cluster, too, or retire that cluster and destroy the archive{}",
                epoch.0,
                self.then_forget(&former.place)
            )));
        }
        let notice = Duration::from_secs(self.config.ledger.retention_notice_secs);
        running::check_none_runs(store, former.claim, notice, self.env.clock.now_ms()).await?;
        let segments = self.state.sealed().segments();
        if !has_archive && segments.iter().any(|segment| segment.stub().is_some()) {
            return Err(conflict(format!(
                "{} still holds removed records, and this member reads evicted records from an archive that it does not write to: \
                 check its credentials and storage.tiering.enable_auto_archival",
                former.place.name
            )));
        }
        check_no_fork(&former.manifest, segments).await?;
        if !self.is_in_data_dir(&former.place) {
            return stays("a member deletes nothing outside its data directory and its archive");
        }
        if !former.is_marked {
            return stays("that archive's marker is missing or damaged");
        }
        for dir in folders(former.claim.epoch).filter(|_| !former.unfinished.is_empty()) {
            store.remove_all_unfinished(&dir)?;
        }
        if !has_archive && !former.leftovers.is_empty() {
            return stays("this member does not write to an archive that could replace them");
        }
        Ok(())
    }

    /// Checks that the objects among `names` are editions of this segment.
    pub(crate) async fn check_is_ours(
        &self,
        former: &Former,
        listed: &ListedSegment,
        names: &[Name],
    ) -> Result<()> {
        for name in names {
            let is_object = layout::parse_segment(name).is_some();
            if is_object && !former.manifest.is_object_of(name, &listed.summary().digest).await? {
                let why = "that file is damaged, or its records do not match this ledger's segment";
                return Err(self.stays(former, &[former.path(name)], why));
            }
        }
        Ok(())
    }

    fn stays(&self, former: &Former, paths: &[String], why: &str) -> Error {
        let mut named = paths.iter().take(NAMED_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
        if paths.len() > NAMED_MAX {
            named = format!("{named} and {} more", paths.len() - NAMED_MAX);
        }
        conflict(format!(
            "a former archive still holds removed records in {named}, and {why}. Check with scribe verify that the \
             ledger is complete without {}. Then delete those files with all their versions, or destroy that archive{}",
            former.place.name,
            self.then_forget(&former.place)
        ))
    }

    fn unreadable(&self, place: &Place, error: &Error) -> Error {
        conflict(format!(
            "the former archive {} may hold removed records, and cannot be read: {}. Make it readable, or destroy it with all its \
             versions{}",
            place.name,
            error.message(),
            self.then_forget(place)
        ))
    }

    fn then_forget(&self, place: &Place) -> String {
        match place.store.is_none() && Path::new(&place.name) == self.places.default_dir() {
            true => String::new(),
            false => {
                format!(" and remove the line \"{}\" from {}", place.line(), self.places.path().display())
            }
        }
    }
}

impl Former {
    /// Deletes a segment's leftovers, whose replacement the caller has verified.
    pub async fn delete(&self, id: SegmentId, names: &[Name]) -> Result<()> {
        for name in names {
            self.manifest.store().destroy(name).await?;
        }
        base::info!(archive = self.place.name, segment = %id, "deleted expired or erased records from a previously configured archive location");
        Ok(())
    }

    pub fn path(&self, name: &Name) -> String {
        format!("{}/{name}", self.place.name.trim_end_matches('/'))
    }

    fn paths(&self) -> Vec<String> {
        let objects = self.leftovers.values().flatten().map(|name| self.path(name));
        objects.chain(self.unfinished.iter().map(|path| path.display().to_string())).collect()
    }
}

fn conflict(why: impl Into<String>) -> Error {
    Error::new(Code::Conflict, why.into())
}
