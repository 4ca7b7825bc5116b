//! A member that is so far behind that the leader no longer has the log for it: it gets sealed segments and starts
//! again behind them. Three real nodes, simulated disks and cables; power cuts, failing disks, leaders that are cut
//! off and bytes that are spoiled on the way, all while segments are fetched.
//!
//! `SIM_SEED=… ./dev.sh system --test faults simulation::catch_up` plays one seed of the group's accidents again.

mod fetching;
mod from_archive;
mod members;
mod real;
mod repairing;

use std::{path::Path, sync::Arc};

use scribe_ledger::{
    env::{Io, OpenMode},
    segment::{BlockCache, Segment, file_name},
    sim::SimIo,
    types::SegmentId,
    verify::Chain,
};

const DATA: &str = "/ledger";

/// The digests of a directory's segments, each of which is verified.
fn sealed(disk: &SimIo) -> Result<Vec<[u8; 32]>, String> {
    let dir = Path::new(DATA).join("segments");
    let (mut chain, mut digests) = (Chain::new(), Vec::new());
    loop {
        let path = dir.join(file_name(SegmentId(chain.segments)));
        if disk.open(&path, OpenMode::Read).is_err() {
            return Ok(digests);
        }
        let cache = Arc::new(BlockCache::new(0));
        let segment = Segment::open(disk, &path, cache).map_err(|error| error.to_string())?;
        segment.verify(|_| ()).map_err(|error| error.to_string())?;
        chain.follow(segment.summary(), &path).map_err(|error| error.to_string())?;
        digests.push(segment.summary().digest);
    }
}
