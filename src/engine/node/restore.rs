//! Making a node's directory out of an archive, or of a copy of a ledger's segments.
//!
//! ```text
//! begin     LOCK ─► restoring, durable: what is restored, who it will be
//! keep      each segment, verified ─► segment-….seg.part, synced ─► segment-….seg       on several threads, in any order
//! finish    signing.key ─► one more segment: the link ─► wal/: goes on behind it ─► identity.json ─► restoring goes
//! ```
//!
//! With a bound on local bytes ([`Restore::within`]) the oldest segments of an archive are kept as stubs.
//!
//! What a directory is restored to is another cluster, which [`NextEpoch`] makes of it. Until its identity is there, no
//! node starts, and a restore that was killed is begun again: what is in place is verified again and stays.
//!
//! Takes an archive that is being verified, which hands each segment over ([`Keeper`]), or a copy, whose segments are
//! put in place first ([`Restore::copy`]) and verified there; gives a directory.

mod origin;

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

use base::{
    config::LedgerConfig,
    data_dir::{
        SmallFile, create,
        files::{IDENTITY_FILE, INCARNATION_FILE, LOCK_FILE, RESTORING_FILE, SEGMENTS_DIR},
        lock, with_checksum,
    },
    env::{Env, OpenMode},
};
use parking_lot::Mutex;
use replication::transfer::{
    install::{Incoming, free_bytes, has_key_under},
    room::{KeyedShare, Need, Room},
};
use store::{
    archive::{Entry, Epoch, fetched, object::unpack},
    sealed::cold::access_records::AccessRecords,
    segment::{BlockCache, Segment, file_name, parse_stub_name, remove, stub_name},
    state::{archived::Archived, boundary::Boundary, link::Link, signers::inherited},
    wal::WalOptions,
};
use types::{
    ACCESS_KEY_PREFIX, NodeId, SegmentId, TimestampMs,
    error::{Code, Error, Result},
};
use verify::{Keeper, Report};

pub use self::origin::Origin;
use super::next_epoch::{NextEpoch, Restored, next_identity, remove_behind, start_ms};

const HEADER: &str = "scribe restoring 1\n";

/// A restore under way: a directory that is nobody's yet.
pub struct Restore {
    env: Env,
    data_dir: PathBuf,
    plan: Plan,
    origin: Origin,
    cache: Arc<BlockCache>,
    revokes_access: bool,
    skips_damage: bool,
    room: Mutex<Room>,
    access_records: AccessRecords,
    _lock: Box<dyn Send + Sync>,
}

/// What the file says: what is restored, and who it will be. A line each, BLAKE3 of them (hex) in the last.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Plan {
    /// What it is restored from, so that another one is not taken for it.
    from: String,
    epoch: u32,
    cluster: String,
    node_id: NodeId,
    incarnation: u64,
}

impl Plan {
    fn encode(&self) -> Vec<u8> {
        let Self { from, epoch, cluster, node_id, incarnation } = self;
        let text = format!("{HEADER}{from}\n{epoch}\n{cluster}\n{node_id}\n{incarnation}\n");
        with_checksum(&text).into_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let mut lines = text.strip_prefix(HEADER)?.lines();
        let mut line = || lines.next();
        let (from, epoch, cluster) = (line()?.to_owned(), line()?.parse().ok()?, line()?.to_owned());
        let (node_id, incarnation) = (line()?.parse().ok()?, line()?.parse().ok()?);
        let plan = Self { from, epoch, cluster, node_id, incarnation };
        (plan.encode() == bytes).then_some(plan)
    }
}

fn list(env: &Env, dir: &Path) -> Result<Vec<String>> {
    env.io.list(dir).map_err(|e| Error::io(format!("listing {}", dir.display()), &e))
}

impl Restore {
    /// Takes a directory, empty or of a restore of the same origin that did not end, for the node with this id.
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] for any other directory; [`Code::Io`], [`Code::DiskFull`].
    pub fn begin(env: &Env, data_dir: &Path, node_id: NodeId, origin: Origin) -> Result<Self> {
        let dir = data_dir.display();
        let refused = |what: String| Err(Error::new(Code::InvalidConfig, what));
        create(&*env.io, data_dir)?;
        let names = list(env, data_dir)?;
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let may_be_there = [LOCK_FILE, "restoring.tmp", INCARNATION_FILE];
        if !has(RESTORING_FILE) && names.iter().any(|name| !may_be_there.contains(&name.as_str())) {
            return refused(format!("{dir} is not empty: restore into an empty directory"));
        }
        let lock = lock(&*env.io, data_dir)?;
        let marker = SmallFile::new(&*env.io, data_dir, RESTORING_FILE);
        if has(RESTORING_FILE) {
            marker.sync()?;
        }
        if has(RESTORING_FILE) && has(IDENTITY_FILE) {
            // The restore was killed after its last step but one.
            marker.remove()?;
            return refused(format!("{dir} is restored already: start a node on it"));
        }
        let plan = if has(RESTORING_FILE) {
            let plan = read(env, data_dir)?;
            if (&plan.from, plan.node_id) != (&origin.from, node_id) {
                return refused(format!(
                    "{dir} is an unfinished restore for node {} of another archive or copy ({}): choose another directory",
                    plan.node_id, plan.from
                ));
            }
            plan
        } else {
            let rng = &env.rng;
            let cluster = format!("{:016x}{:016x}", rng.next_u64(), rng.next_u64());
            let incarnation = rng.next_u64().max(1);
            let plan =
                Plan { from: origin.from.clone(), epoch: origin.next_epoch.0, cluster, node_id, incarnation };
            marker.replace(&plan.encode())?;
            plan
        };
        // From here on the directory is this restore's.
        let cache = BlockCache::scratch();
        let (env, data_dir) = (env.clone(), data_dir.to_path_buf());
        let (room, access_records) = (Mutex::new(Room::new(Vec::new(), None)), AccessRecords::new(&data_dir));
        let restore = Self {
            env,
            data_dir,
            plan,
            origin,
            cache,
            revokes_access: false,
            skips_damage: false,
            room,
            access_records,
            _lock: lock,
        };
        remove_behind(&*restore.env.io, &restore.segments(), restore.origin.last)?;
        Ok(restore)
    }

    /// Sets whether the API keys among the restored records are revoked.
    #[must_use]
    pub fn revoking_access(self, revokes_access: bool) -> Self {
        Self { revokes_access, ..self }
    }

    /// Sets whether a damaged file of a copy is salvaged.
    #[must_use]
    pub fn skipping_damage(self, skips_damage: bool) -> Self {
        Self { skips_damage, ..self }
    }

    /// Keeps the oldest of an archive's segments as stubs, so that all take `local_bytes_max` at most; 0 keeps all files.
    /// Gives the disk that they need then.
    pub fn within(&self, entries: &[Entry], share: KeyedShare, local_bytes_max: u64) -> Need {
        let bound = (local_bytes_max > 0).then_some(local_bytes_max);
        let size = if bound.is_some() { KeyedShare::ample_file_bytes_of } else { KeyedShare::file_bytes_of };
        let room = Room::new(entries.iter().map(|entry| size(share, entry)).collect(), bound);
        let need = room.need(
            entries.len().saturating_sub(1),
            share.stub_bytes_min(entries.last().map_or(0, |last| last.first_seq.0)),
        );
        *self.room.lock() = room;
        need
    }

    /// The disk that its segments can have: what is free, and what an earlier try has filled with them.
    ///
    /// # Errors
    /// [`Code::Io`].
    pub fn available_bytes(&self) -> Result<u64> {
        let (io, dir) = (&*self.env.io, self.segments());
        let mut bytes = free_bytes(io, &dir)?;
        for name in list(&self.env, &dir)? {
            let path = dir.join(name);
            let size = io.open(&path, OpenMode::Read).and_then(|file| file.len());
            bytes = bytes
                .saturating_add(size.map_err(|e| Error::io(format!("measuring {}", path.display()), &e))?);
        }
        Ok(bytes)
    }

    /// How many of its segments are stubs.
    ///
    /// # Errors
    /// [`Code::Io`].
    pub fn stubs(&self) -> Result<usize> {
        Ok(list(&self.env, &self.segments())?.iter().filter_map(|name| parse_stub_name(name)).count())
    }

    /// Where its segments are put.
    #[must_use]
    pub fn segments(&self) -> PathBuf {
        self.data_dir.join(SEGMENTS_DIR)
    }

    /// The time that the new epoch would begin with, once all segments are in place.
    ///
    /// # Errors
    /// [`Code::Corrupt`], [`Code::Io`].
    pub fn start_ms(&self) -> Result<TimestampMs> {
        let last =
            Segment::open_ends_in(&*self.env.io, &self.segments(), self.origin.last, self.cache.clone())?;
        start_ms(&self.env, &self.data_dir, self.origin.last, &Boundary::decode(&last.summary().boundary)?)
    }

    /// Ends it, when all segments are in place: makes the directory a node's. `report` is of their verification,
    /// `ledger` what the node will be told of its ledger.
    ///
    /// # Errors
    /// [`Code::Corrupt`] for a last segment without a state to go on from; [`Code::InvalidConfig`] for an origin that
    /// cannot name a key; [`Code::Io`], [`Code::DiskFull`].
    pub async fn finish(&self, report: &Report, wal: WalOptions, ledger: &LedgerConfig) -> Result<Restored> {
        let dir = self.segments();
        let last = Segment::open(&*self.env.io, &dir.join(file_name(self.origin.last)), self.cache.clone())?;
        let summary = last.summary();
        let is_it = [summary.digest, last.original_digest()?].contains(&self.origin.digest);
        if !is_it || summary.end_seq != report.records {
            return Err(Error::new(Code::Internal, "the last segment is not the one that was verified"));
        }
        let mut boundary = Boundary::decode(&summary.boundary)?;
        boundary.last_time_ms = boundary.last_time_ms.max(report.last_timestamp_ms);
        if let Some(keys) = &self.origin.trusted_signers {
            boundary.signers = inherited(keys);
        }
        let Plan { epoch, cluster, node_id, incarnation, .. } = &self.plan;
        let identity = next_identity(cluster, *epoch, *node_id, *incarnation);
        let link = Link {
            ledger: self.origin.ledger.to_string(),
            epoch: self.plan.epoch,
            origin: self.origin.signed_as.clone().unwrap_or_else(|| self.old_origin(report, &boundary)),
            size: report.records.0,
            root: report.root,
        };
        let next = NextEpoch {
            env: &self.env,
            data_dir: &self.data_dir,
            last: &last,
            boundary,
            identity,
            link,
            revokes_access: self.revokes_access,
            archived: if self.origin.takes_over {
                Archived::of_restore(self.origin.epoch.0)
            } else {
                Archived::default()
            },
        };
        let restored = next.begin(wal, ledger).await?;
        SmallFile::new(&*self.env.io, &self.data_dir, RESTORING_FILE).remove()?;
        Ok(restored)
    }

    /// The name of the log that is gone on from: as it was signed, or else as its keys are called. Either may be of an
    /// epoch before, where the last one has not signed anything that is archived: a default name tells.
    fn old_origin(&self, report: &Report, boundary: &Boundary) -> String {
        let Epoch(epoch) = self.origin.epoch;
        let is_its = |name: &String| !name.starts_with("scribe/") || name.ends_with(&format!("/{epoch}"));
        let signed = report.checkpoints.iter().max_by_key(|note| note.size).map(|note| note.origin.clone());
        let named = || boundary.signers.last().map(|signer| signer.key.name().to_owned());
        let cluster = self.origin.cluster.unwrap_or(self.origin.ledger);
        let by_default = || format!("scribe/{cluster}/{epoch}");
        signed.filter(is_its).or_else(|| named().filter(is_its)).unwrap_or_else(by_default)
    }
}

impl Restore {
    /// Puts the segments of a copy in place that are not there yet, each block checked on the way. All of them are to be
    /// verified where they are then.
    ///
    /// # Errors
    /// [`Code::Corrupt`] with the first file of the copy that is damaged; [`Code::Io`], [`Code::DiskFull`].
    pub fn copy(&self, copy: &verify::Plan) -> Result<()> {
        for number in 0..copy.segments() {
            let original = copy.segment(number)?;
            let (id, digest) = (original.summary().id(), original.summary().digest);
            if self.in_place(id, false)?.is_none_or(|there| there.summary().digest != digest) {
                match self.put(id, &original) {
                    Err(error) if self.skips_damage && error.code() == Code::Corrupt => {
                        let file = fetched::spool(|mut out| original.salvage(None, &mut out).map(drop))?;
                        self.put(id, &Segment::from_file(file, original.path(), self.cache.clone())?)?
                    }
                    put => put?,
                };
            }
        }
        Ok(())
    }

    /// The file or the stub of a segment that an earlier try has put in place; none where its ends are damaged.
    fn in_place(&self, id: SegmentId, as_stub: bool) -> Result<Option<Segment>> {
        let path = self.segments().join(if as_stub { stub_name(id) } else { file_name(id) });
        let file = match self.env.io.open(&path, OpenMode::Read) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::io(format!("opening {}", path.display()), &error)),
            Ok(file) => file,
        };
        let open = if as_stub { Segment::from_stub } else { Segment::from_file };
        match open(file, &path, self.cache.clone()) {
            Err(error) if error.code() == Code::Corrupt => {
                base::warn!(%error, "previously restored segment is damaged; writing it again");
                Ok(None)
            }
            opened => opened.map(Some),
        }
    }

    /// Writes a segment's file; how large that is.
    fn put(&self, id: SegmentId, segment: &Segment) -> Result<u64> {
        let incoming = Incoming::create(&self.env.io, &self.segments(), id)?;
        // Unpacking checks every block.
        unpack(segment, incoming.file.clone())?;
        let written = incoming.open()?;
        if written.summary().digest != segment.summary().digest {
            return Err(Error::new(
                Code::Internal,
                format!("{} does not match its source segment after writing", incoming.path.display()),
            ));
        }
        incoming.install().map(|()| written.local_bytes())
    }

    /// Writes the stub of a verified object; how large that is.
    fn put_stub(&self, entry: &Entry, packed: &Segment) -> Result<u64> {
        self.access_records.keep_those_of(&*self.env.io, packed)?;
        let idempotency = self.origin.window.of(packed.summary())?;
        let (incoming, bytes) =
            Incoming::stub(&self.env.io, &self.segments(), packed, &entry.object, idempotency)?;
        incoming.install().map(|()| bytes)
    }

    fn wants_stub(&self, entry: &Entry) -> bool {
        entry.end_seq > entry.first_seq && self.room.lock().wants_stub(entry.object.segment.0 as usize)
    }

    fn arrived(&self, entry: &Entry, bytes: u64) {
        self.room.lock().arrived(entry.object.segment.0 as usize, bytes);
    }

    /// Removes what an earlier try, with another bound, has put in a segment's place. The next file that is created there
    /// makes that durable.
    fn remove_other(&self, id: SegmentId, wants_stub: bool) -> Result<()> {
        remove(&*self.env.io, &self.segments().join(if wants_stub { file_name(id) } else { stub_name(id) }))
    }
}

/// Whether a stub of an earlier try spares the download. Links are checked, and API keys copied, from their records.
fn is_enough(stub: &Segment, entry: &Entry) -> bool {
    let lacks = |prefix: &[u8]| has_key_under(stub, prefix).is_ok_and(|has| !has);
    stub.stub() == Some(&entry.object.for_stub()) && lacks(&Link::key_prefix()) && lacks(ACCESS_KEY_PREFIX)
}

impl Keeper for Restore {
    fn at_hand(&self, entry: &Entry) -> Result<Option<Segment>> {
        let wants_stub = self.wants_stub(entry);
        let there = self.in_place(entry.object.segment, wants_stub)?;
        let there = there.filter(|there| !wants_stub || is_enough(there, entry));
        Ok(there.inspect(|there| self.arrived(entry, there.local_bytes())))
    }

    fn keep(&self, entry: &Entry, segment: &Segment) -> Result<()> {
        if ![segment.summary().digest, segment.original_digest()?].contains(&entry.digest) {
            return Err(Error::new(
                Code::Internal,
                "the segment to be stored is not the one that was verified",
            ));
        }
        let (id, wants_stub) = (entry.object.segment, self.wants_stub(entry) && !segment.is_salvaged());
        self.remove_other(id, wants_stub)?;
        let bytes = if wants_stub { self.put_stub(entry, segment)? } else { self.put(id, segment)? };
        self.arrived(entry, bytes);
        Ok(())
    }
}

fn read(env: &Env, data_dir: &Path) -> Result<Plan> {
    Plan::decode(&SmallFile::new(&*env.io, data_dir, RESTORING_FILE).read()?.unwrap_or_default()).ok_or_else(
        || {
            let path = data_dir.join(RESTORING_FILE);
            let what = format!("{} is damaged: empty the directory and restore again", path.display());
            Error::new(Code::Corrupt, what)
        },
    )
}

impl std::fmt::Debug for Restore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Restore").field("data_dir", &self.data_dir).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_reads_back_and_any_flip_is_damage() {
        let plan = Plan {
            from: "archive".into(),
            epoch: 2,
            cluster: "ab".repeat(16),
            node_id: 1,
            incarnation: u64::MAX,
        };
        let bytes = plan.encode();
        assert_eq!(Plan::decode(&bytes), Some(plan));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert_eq!(Plan::decode(&flipped), None, "byte {at}");
            assert_eq!(Plan::decode(&bytes[..at]), None);
        }
    }
}
