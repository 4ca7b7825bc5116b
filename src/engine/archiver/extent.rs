//! Finds out how far this member's own archive holds the ledger. The log only says how far some leader's archive does.
//!
//! The stage notes what it uploads. Every other member reads one entry of the manifest when the log has moved. A small file
//! keeps the result for a start at which the archive is away:
//!
//! ```text
//! scribe-ledger archive extent 1\n
//! place PATH-OR-URL\n
//! epoch N\n
//! segments N records N\n
//! BLAKE3 of the lines before, 64 hex digits\n
//! ```
//!
//! The file is advice and no promise: a file that cannot be read, or is of another place or epoch, is as none.

use std::{path::PathBuf, sync::Arc, time::Duration};

use base::{
    backoff::Backoff,
    data_dir::{SmallFile, files::EXTENT_FILE, with_checksum},
    env::Io,
};
use replication::cluster::archives::Archives;
use store::archive::{Epoch, Store, Tip, progress::Extent};
use tokio::time::{Instant, sleep};
use types::error::Result;

use super::{executor::ArchiveExecutor, ledger::Ledger, resume::newest, room::Room};

/// Between two looks at the log.
const PAUSE: Duration = Duration::from_millis(100);

/// After the first failure, and the longest pause after further ones.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(8);

/// The task.
#[derive(Debug)]
pub struct ExtentCheck {
    pub(super) ledger: Ledger,
    pub(super) store: Arc<dyn Store>,
    pub(super) archives: Archives,
    pub(super) executor: Arc<ArchiveExecutor>,
    pub(super) file: ExtentFile,
    pub(super) room: Room,
    /// Between two looks at an archive that stays behind the log.
    pub(super) look_every: Duration,
}

impl ExtentCheck {
    /// Goes on until its task is ended.
    pub async fn run(mut self) {
        let progress = self.archives.own.clone();
        let (mut backoff, mut saved) = (Backoff::new(RETRY_MIN, RETRY_MAX), progress.extent());
        // What was known at the last look, and when that was.
        let mut last: Option<((u64, Extent, Extent), Instant)> = None;
        loop {
            let (state, extent) = (&self.ledger.state, progress.extent());
            let wanted = state.archived().end.min(state.sealed().next_id().0);
            let is_due = match last {
                None => wanted > 0,
                // A store at which the stage fails may have been emptied.
                Some((_, at)) if extent.segments >= wanted => {
                    progress.failure().is_some() && at.elapsed() >= self.look_every
                }
                Some((known, at)) => {
                    known != (wanted, self.archives.seen_by_others(), extent)
                        || at.elapsed() >= self.look_every
                }
            };
            if is_due && backoff.is_due() {
                let seen_by_others = self.archives.seen_by_others();
                match self.look(wanted).await {
                    Ok(Some(found)) => {
                        progress.note_extent_since(extent, found);
                        last = Some(((wanted, seen_by_others, found), Instant::now()));
                        backoff.reset();
                    }
                    Ok(None) => {}
                    // The archive stage reports a store that fails.
                    Err(error) => {
                        base::debug!(%error, "failed to find out how far the archive holds the ledger");
                        backoff.fail();
                        last = None;
                    }
                }
            }
            // A member that cannot look goes by those whose store has the same id, and looks again when it can.
            if backoff.failures() > 0 && progress.store().is_some() {
                progress.note_extent_since(extent, extent.max(self.archives.seen_by_others()));
            }
            if progress.extent() != saved && !self.room.is_short() {
                saved = progress.extent();
                self.save(saved).await;
            }
            sleep(PAUSE).await;
        }
    }

    /// None until a new member knows its ledger's id.
    async fn look(&mut self, wanted: u64) -> Result<Option<Extent>> {
        let Some(manifest) = self.ledger.manifest(&self.store)? else { return Ok(None) };
        let segments = self.ledger.state.sealed().segments();
        let look = async move {
            let entry = newest(&manifest, wanted, segments.len() as u64).await?;
            let is_ours = |at: u64, digest| {
                segments.get(at as usize).is_some_and(|segment| segment.is_known_as(&digest))
            };
            let entry = entry.filter(|entry| is_ours(entry.object.segment.0, entry.digest));
            Ok(Some(entry.map_or_else(Extent::default, |entry| Tip::behind(&entry).into())))
        };
        self.executor.run(look).await
    }

    async fn save(&self, extent: Extent) {
        let file = self.file.clone();
        if let Err(error) = self.executor.run(async move { file.write(extent) }).await {
            base::debug!(%error, "failed to note how far the archive holds the ledger");
        }
    }
}

/// The file, for one place and epoch.
#[derive(Clone, Debug)]
pub(super) struct ExtentFile {
    pub(super) io: Arc<dyn Io>,
    pub(super) data_dir: PathBuf,
    pub(super) place: String,
    pub(super) epoch: Epoch,
}

impl ExtentFile {
    pub(super) fn read(&self) -> Option<Extent> {
        let text = String::from_utf8(self.file().read().ok()??).ok()?;
        let (segments, records) =
            text.lines().nth_back(1)?.strip_prefix("segments ")?.split_once(" records ")?;
        let extent = Extent { segments: segments.parse().ok()?, records: records.parse().ok()? };
        (self.encode(extent) == text).then_some(extent)
    }

    fn write(&self, extent: Extent) -> Result<()> {
        self.file().replace_lazily(self.encode(extent).as_bytes())
    }

    fn encode(&self, Extent { segments, records }: Extent) -> String {
        let Self { place, epoch: Epoch(epoch), .. } = self;
        with_checksum(&format!(
            "scribe-ledger archive extent 1\nplace {place}\nepoch {epoch}\nsegments {segments} records {records}\n"
        ))
    }

    fn file(&self) -> SmallFile<'_> {
        SmallFile::new(&*self.io, &self.data_dir, EXTENT_FILE)
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimIo;

    use super::*;

    #[test]
    fn the_extent_is_remembered_for_one_place_and_epoch() {
        let file = ExtentFile {
            io: Arc::new(SimIo::new(1)),
            data_dir: "/data".into(),
            place: "/a".into(),
            epoch: Epoch(1),
        };
        file.io.create_dir_all(&file.data_dir).unwrap();
        assert_eq!(file.read(), None);
        let extent = Extent { segments: 7, records: 4_711 };
        file.write(extent).unwrap();
        assert_eq!(file.read(), Some(extent));
        assert_eq!(ExtentFile { place: "/b".into(), ..file.clone() }.read(), None);
        assert_eq!(ExtentFile { epoch: Epoch(2), ..file.clone() }.read(), None);
        file.file().replace(file.encode(extent).replace("segments 7", "segments 8").as_bytes()).unwrap();
        assert_eq!(file.read(), None);
    }
}
