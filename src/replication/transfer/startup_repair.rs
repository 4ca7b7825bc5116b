//! Brings back segments that a start cannot open: their ends are damaged, or they are gone, so that not even what they
//! were is known any more.
//!
//! ```text
//!  segment n-1 ── its end ──┐                                  what is known of n: it lies between its neighbours
//!                           ├─► segment-n.seg.part ─► verified ─► segment-n.seg ─► the start looks again
//!  segment n+1 ── its begin ┘        ▲
//!                                    └── the archive, as this cluster's, or a member
//! ```
//!
//! What is fetched has to be whole in itself, go on from the tree of the segment before it and end with the tree that
//! the one behind it goes on from; the log tells at the start whether the newest one is the right one. The damaged file
//! stays until then.
//!
//! That the newest segments are gone shows only in the log, which begins behind those that are left.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use base::{
    env::{ANYBODY, Io, Network, OpenMode},
    runtime::{HEAVY_BYTES, without_blocking_others},
};
use store::{
    archive::LedgerId,
    sealed::{ExistingSegments, Sealed, SealedOptions},
    segment::{BlockCache, Segment, SegmentSummary, file_name, parse_name, parse_stub_name, stub_name},
    state::{State, boundary::Boundary},
    tree::Tree,
};
use tokio::time::sleep;
use types::{
    LogIndex, NodeId, SegmentId,
    error::{Code, Error, Result},
};
use verify::Chain;

use super::{
    from_archive::FromArchive,
    from_member::{Download, look_up},
    install::{Incoming, check_space},
};
use crate::{cluster::peer::Peer, raft::members_in};

/// How often members are asked, which may just be starting, too, or an archive that is away; and how long it is waited in between.
const ROUNDS: u32 = 5;
const PAUSE: Duration = Duration::from_secs(1);

/// Where segments are looked for, and for whom.
pub struct StartupRepair<'a> {
    /// The disk.
    pub io: &'a Arc<dyn Io>,
    /// The directory of the segments.
    pub dir: &'a Path,
    /// This node, who is not asked.
    pub me: NodeId,
    /// The cluster whose segments they are; none where its name is none that an archive is known by.
    pub cluster: Option<LedgerId>,
    /// The archive, where there is one.
    pub archive: Option<FromArchive>,
    /// The way to the members.
    pub network: &'a Arc<dyn Network>,
    /// Where members may be, beside where the segments say that they are.
    pub peers: &'a [String],
    /// Free space to leave on the disk.
    pub free_bytes_min: u64,
}

impl StartupRepair<'_> {
    /// Reads the segments of a data directory, after replacing those that cannot be opened; gives their number, too.
    ///
    /// # Errors
    /// As [`Sealed::find`] and [`StartupRepair::segment`].
    pub async fn find_segments(
        &self,
        data_dir: &Path,
        options: SealedOptions,
    ) -> Result<(ExistingSegments, u64)> {
        self.fall_back_to_stubs()?;
        let mut tried = BTreeSet::new();
        loop {
            let found = Sealed::find(self.io.clone(), data_dir, options).and_then(|found| {
                State::check_blocks(found.all())?;
                Tree::check_blocks(found.all())?;
                Ok(found)
            });
            match found {
                Ok(found) => return Ok((found, tried.len() as u64)),
                Err(damage) => match damage.damaged_segment() {
                    Some(id) if tried.insert(id) => self.segment(id, &damage).await?,
                    _ => return Err(damage),
                },
            }
        }
    }

    /// Sets aside each unreadable file that has a good stub. A power cut can bring back the name of an evicted file without its
    /// blocks. The file is kept, because an operator may have put it there from a backup.
    fn fall_back_to_stubs(&self) -> Result<()> {
        let (io, names) = (&**self.io, self.io.list(self.dir).unwrap_or_default());
        for id in names.iter().filter_map(|name| parse_stub_name(name)) {
            if names.binary_search(&file_name(id)).is_err() {
                continue;
            }
            let (file, stub) = (self.dir.join(file_name(id)), self.dir.join(stub_name(id)));
            let Err(damage) =
                Segment::open(io, &file, BlockCache::scratch()).and_then(|file| file.check_blocks())
            else {
                continue;
            };
            let verify = |opened| Segment::from_stub(opened, &stub, BlockCache::scratch())?.verify(|_| ());
            if io.open(&stub, OpenMode::Read).is_ok_and(|opened| verify(opened).is_ok()) {
                let aside = file.with_added_extension("damaged");
                let moved = io.rename(&file, &aside).and_then(|()| io.sync_dir(self.dir));
                moved.map_err(|error| Error::io(format!("renaming {}", file.display()), &error))?;
                base::warn!(%damage, moved_to = %aside.display(), "the leftover local file of an archived segment is unreadable; using the archive's copy, so no action is needed");
            }
        }
        Ok(())
    }

    /// Fetches the segments between the `newest` that is there and a log that begins at `first`; gives their number.
    ///
    /// # Errors
    /// As [`StartupRepair::segment`]. What was fetched until then stays.
    pub async fn fetch_up_to_log(&self, newest: Option<&SegmentSummary>, first: LogIndex) -> Result<u64> {
        let behind = |segment: &SegmentSummary| (SegmentId(segment.id().0 + 1), segment.last_log.index.0 + 1);
        let (mut id, mut next_entry) = newest.map_or((SegmentId(0), 0), behind);
        let mut fetched = 0;
        while next_entry < first.0 {
            let what = format!(
                "the log begins at entry {first}, and there is no segment {id} with the entries from {next_entry} on: files \
                 of the write-ahead log or of segments are missing"
            );
            self.segment(id, &Error::new(Code::Corrupt, what)).await?;
            (id, next_entry) = behind(self.open(id)?.summary());
            fetched += 1;
        }
        Ok(fetched)
    }

    /// Fetches a segment that cannot be opened, which is what `damage` says.
    ///
    /// # Errors
    /// [`Code::Corrupt`] with the damage, why it is not repaired, and what the operator can do.
    pub async fn segment(&self, id: SegmentId, damage: &Error) -> Result<()> {
        base::warn!(segment = %id, %damage, "a sealed segment cannot be opened; repairing from a peer or the archive");
        let members = self.members();
        let mut failures = BTreeMap::new();
        for round in 0..ROUNDS {
            if let Some(archive) = &self.archive {
                let place = format!("the archive in {}", archive.place());
                match self.ask_archive(id, archive).await {
                    Ok(()) => return self.log_repaired(id, &place),
                    Err(error) => drop(failures.insert(place, error)),
                }
            }
            for (member, address) in &members {
                let place = format!("the member at {address:?}");
                match self.ask_member(id, *member, address).await {
                    Ok(()) => return self.log_repaired(id, &place),
                    Err(error) => drop(failures.insert(place, error)),
                }
            }
            // An archive may need a moment, too: for its first credentials, say.
            if members.is_empty() && failures.values().all(|error| error.code() != Code::Unavailable) {
                break;
            }
            if round + 1 < ROUNDS {
                sleep(PAUSE).await;
            }
        }
        let path = self.dir.join(file_name(id));
        let why = match failures.is_empty() {
            true => "there is no archive, and no other member is known".to_owned(),
            false => {
                let failures = failures.iter().map(|(place, error)| format!("{place}: {error}"));
                failures.collect::<Vec<_>>().join("; ")
            }
        };
        let what = format!(
            "{damage}; fetching a replacement failed ({why}). Start the node again when its archive or another member \
             is reachable. Or copy the file from a backup, or from a member with `curl -fo {} \
             http://MEMBER/api/v1/segments/{id}/file`",
            path.display()
        );
        Err(Error::new(Code::Corrupt, what))
    }

    fn log_repaired(&self, id: SegmentId, from: &str) -> Result<()> {
        base::info!(segment = %id, from, "a damaged segment was repaired");
        Ok(())
    }

    async fn ask_archive(&self, id: SegmentId, archive: &FromArchive) -> Result<()> {
        let Some(cluster) = self.cluster else {
            return Err(Error::new(Code::NotFound, "the cluster ID is not valid for an archive"));
        };
        let incoming = self.incoming(id, self.bytes_there(id))?;
        incoming.discard_on_error(archive.fetch_own(id, cluster, incoming.file.clone()).await)?;
        self.install(id, incoming)
    }

    async fn ask_member(&self, id: SegmentId, member: NodeId, address: &str) -> Result<()> {
        let member = Peer { network: &**self.network, id: member, address };
        let file_bytes = look_up(member, id).await?.file_bytes;
        let incoming = self.incoming(id, file_bytes)?;
        let download = Download::urgent(member, id, file_bytes);
        incoming.discard_on_error(download.write_to(&*incoming.file, &incoming.path).await)?;
        self.install(id, incoming)
    }

    fn incoming(&self, id: SegmentId, bytes: u64) -> Result<Incoming> {
        self.io
            .create_dir_all(self.dir)
            .map_err(|e| Error::io(format!("creating {}", self.dir.display()), &e))?;
        check_space(&**self.io, self.dir, id, bytes, self.free_bytes_min)?;
        Incoming::create(self.io, self.dir, id)
    }

    fn install(&self, id: SegmentId, incoming: Incoming) -> Result<()> {
        let verified = without_blocking_others(HEAVY_BYTES, || incoming.verify(|found| self.fits(id, found)));
        incoming.discard_on_error(verified)?;
        incoming.install()
    }

    /// Whether a segment lies between the neighbours of this one; one of them that is damaged, too, is brought back
    /// later, and has to fit then.
    fn fits(&self, id: SegmentId, found: &SegmentSummary) -> Result<()> {
        let path = self.dir.join(file_name(id));
        let mut chain = Chain::new();
        if let Some(before) = id.0.checked_sub(1).map(SegmentId) {
            chain = Chain::behind([self.open(before)?.summary()]);
        }
        chain.follow(found, &path)?;
        // A start may have to begin from it.
        Boundary::decode(&found.boundary)?;
        let behind = SegmentId(id.0.saturating_add(1));
        match self.open(behind) {
            Ok(behind) => chain.follow(behind.summary(), &path),
            Err(_) => Ok(()),
        }
    }

    fn open(&self, id: SegmentId) -> Result<Segment> {
        Segment::open_ends_in(&**self.io, self.dir, id, BlockCache::scratch())
    }

    /// How large its file is: what is fetched will be about as large.
    fn bytes_there(&self, id: SegmentId) -> u64 {
        let file = self.io.open(&self.dir.join(file_name(id)), OpenMode::Read);
        file.and_then(|file| file.len()).unwrap_or(0)
    }

    /// The other members: where the newest segment that can be opened says that they are, and where the configuration
    /// does.
    fn members(&self) -> Vec<(NodeId, String)> {
        let names = self.io.list(self.dir).unwrap_or_default();
        let ids = names.iter().rev().filter_map(|name| parse_name(name).or_else(|| parse_stub_name(name)));
        let members = ids.take(NEWEST_LOOKED_AT).find_map(|id| {
            let segment = self.open(id).ok()?;
            members_in(&Boundary::decode(&segment.summary().boundary).ok()?).ok()
        });
        let members = members.unwrap_or_default();
        let own = members.get(&self.me).map(|me| me.raft_addr.clone());
        let others =
            members.into_iter().filter(|(id, member)| *id != self.me && !member.raft_addr.is_empty());
        let mut others: Vec<(NodeId, String)> = others.map(|(id, member)| (id, member.raft_addr)).collect();
        for peer in self.peers {
            if own.as_ref() != Some(peer) && !others.iter().any(|(_, address)| address == peer) {
                others.push((ANYBODY, peer.clone()));
            }
        }
        others
    }
}

/// Segments that are looked into for the members, from the newest on.
const NEWEST_LOOKED_AT: usize = 8;
