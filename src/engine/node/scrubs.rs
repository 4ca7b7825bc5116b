//! The two [scrubs](crate::scrub) of a node: their settings, their start, and their reports.

use std::sync::Arc;

use base::{
    config::Config,
    data_dir::files::{SCRUB_ARCHIVE_FILE, SCRUB_LOCAL_FILE},
    env::Env,
};
use types::SegmentId;

use super::{Node, NodeInfo};
use crate::{
    archiver::reread::Reread,
    scrub::{Place, Report, Scrub},
};

/// Each is none where it is off.
#[derive(Clone, Debug)]
pub(super) struct Scrubs {
    local: Option<Arc<Scrub>>,
    archive: Option<Arc<Scrub>>,
}

impl Scrubs {
    pub(super) fn open(env: &Env, config: &Config, has_archive: bool) -> Self {
        let open = |name, secs| Scrub::open(env, (config.node.data_dir.clone(), name), secs);
        let archive_secs = if config.storage.s3.bucket.is_empty() {
            config.storage.scrub_secs
        } else {
            config.storage.scrub_bucket_secs
        };
        Self {
            local: open(SCRUB_LOCAL_FILE, config.storage.scrub_secs),
            archive: open(SCRUB_ARCHIVE_FILE, archive_secs).filter(|_| has_archive),
        }
    }
}

impl Node {
    pub(super) fn start_scrubs(&mut self, archive: Option<Reread>) {
        let NodeInfo { scrubs, state, repairs, consensus, identity, .. } = &self.info;
        // An embedded ledger signs no tree, and has neither a second copy nor a status.
        let local = (!identity.embedded)
            .then(|| Place::Local(repairs.clone(), Box::new(self.proofs.clone()), archive.clone()));
        let archive = archive.map(|archive| Place::Archive(archive, Box::new(consensus.clone())));
        for (scrub, place) in
            scrubs.local.clone().zip(local).into_iter().chain(scrubs.archive.clone().zip(archive))
        {
            self.tasks.push(self.watch.spawn("scrub", scrub.run(state.clone(), place)));
        }
    }
}

impl NodeInfo {
    /// What the scrub has found in this member's segments; none where it is off.
    #[must_use]
    pub fn local_scrub(&self) -> Option<Report> {
        self.scrubs.local.as_deref().map(Scrub::report)
    }

    /// What the scrub has found in the archive while this member led; none where it is off.
    #[must_use]
    pub fn archive_scrub(&self) -> Option<Report> {
        self.scrubs.archive.as_deref().map(Scrub::report)
    }

    /// The segments that are damaged in the archive, whoever has found that.
    #[must_use]
    pub fn damaged_in_archive(&self) -> Vec<SegmentId> {
        let mut damaged = self.archive.damaged_segments();
        damaged.extend(self.archive_scrub().into_iter().flat_map(|report| report.damaged));
        damaged.sort_unstable();
        damaged.dedup();
        damaged
    }
}
