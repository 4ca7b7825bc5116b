//! How far the ledger had come, kept apart from the files that hold it.
//!
//! ```text
//! data_dir/proven     "scribe proven 1\n", then size, root (hex), the newest entry of the log that was on disk for good
//!                     ("log 17"; none of a build that did not say), and BLAKE3 of the lines before (hex), a line each
//! ```
//!
//! What is proven is durable, so a start that finds less has lost files: the end of a log, which no other file names,
//! or all of it. It is written now and then and at a stop, and it is only a lower bound: losing it loses nothing else.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use base::{
    data_dir::{SmallFile, files::HIGH_WATER_FILE, with_checksum},
    env::Io,
};
use proof::Hash;
use types::{LogIndex, Seq, error::Result};

use crate::wal::Wal;

const HEADER: &str = "scribe proven 1\n";

const LOG: &str = "log ";

/// How far the tree and the log had come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HighWater {
    /// Size of the tree.
    pub size: Seq,
    /// Its root.
    pub root: Hash,
    /// An entry that the log held, or had given up: never less is there.
    pub log: Option<LogIndex>,
}

impl HighWater {
    /// What the file of a data directory says; none if it was never written, or is damaged.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io).
    pub fn read(io: &dyn Io, data_dir: &Path) -> Result<Option<Self>> {
        let file = SmallFile::new(io, data_dir, HIGH_WATER_FILE);
        let Some(bytes) = file.read()? else { return Ok(None) };
        let high_water = Self::decode(&bytes);
        if high_water.is_none() {
            // A crash may leave it so where names and contents are not kept in order.
            base::warn!(path = %file.path().display(), "the file `proven`, which stores the last known record count, is damaged; skipping the check for lost \
                 records on this start");
        }
        Ok(high_water)
    }

    fn encode(&self) -> Vec<u8> {
        let Self { size, root, log } = self;
        let log = log.map(|log| format!("{LOG}{log}\n")).unwrap_or_default();
        let text = format!("{HEADER}{size}\n{root}\n{log}");
        with_checksum(&text).into_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let mut lines = text.strip_prefix(HEADER)?.lines();
        let (size, root) = (Seq(lines.next()?.parse().ok()?), lines.next()?.parse().ok()?);
        let log = lines.next()?.strip_prefix(LOG).map(|log| log.parse().map(LogIndex)).transpose().ok()?;
        let high_water = Self { size, root, log };
        (high_water.encode() == bytes).then_some(high_water)
    }
}

/// Writes the high-water mark of a data directory.
#[derive(Clone, Debug)]
pub struct HighWaterMark {
    io: Arc<dyn Io>,
    data_dir: PathBuf,
    wal: Wal,
    failures: Arc<Failures>,
}

#[derive(Debug, Default)]
struct Failures {
    count: AtomicU64,
    /// Whether the last try was one.
    goes_on: AtomicBool,
}

impl HighWaterMark {
    /// The mark of a data directory and the log in it.
    #[must_use]
    pub fn new(io: Arc<dyn Io>, data_dir: PathBuf, wal: Wal) -> Self {
        Self { io, data_dir, wal, failures: Arc::default() }
    }

    /// How often nothing could be written.
    #[must_use]
    pub fn failures(&self) -> u64 {
        self.failures.count.load(Relaxed)
    }

    /// Writes size and root of the tree, and how far the log has come. A failure is counted, and said once until it works
    /// again.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io), [`Code::DiskFull`](types::error::Code::DiskFull): what was there before
    /// is still there.
    pub fn write(&self, size: Seq, root: &Hash) -> Result<()> {
        let high_water = HighWater { size, root: *root, log: self.wal.settled() };
        // An older mark that a crash brings back says less, and nothing wrong.
        let written =
            SmallFile::new(&*self.io, &self.data_dir, HIGH_WATER_FILE).replace_lazily(&high_water.encode());
        match &written {
            Ok(()) if self.failures.goes_on.swap(false, Relaxed) => {
                base::info!(
                    "the record count is being saved to the file `proven` again; client writes do not depend on this file"
                );
            }
            Ok(()) => {}
            Err(error) => {
                self.failures.count.fetch_add(1, Relaxed);
                if !self.failures.goes_on.swap(true, Relaxed) {
                    base::warn!(
                        %error,
                        "failed to save the record count to the file `proven`, which a restart uses to detect lost \
                         records; retrying without blocking client writes"
                    );
                }
            }
        }
        written
    }
}

#[cfg(test)]
mod tests {
    use base::{
        config::WalConfig,
        sim::{SimIo, sim_env},
    };
    use types::LogId;

    use super::*;
    use crate::wal::{Driver, LogEntry, WalOptions};

    #[test]
    fn the_high_water_mark_reads_back_and_any_flip_is_damage() {
        let (env, data_dir) = (sim_env(&SimIo::new(1), 1), Path::new("/data"));
        let options = WalOptions::new(WalConfig::default(), Driver::Step);
        let wal = Wal::open(&env, &data_dir.join("wal"), options).unwrap();
        let mark = HighWaterMark::new(env.io.clone(), data_dir.to_path_buf(), wal.clone());
        let read = || HighWater::read(&*env.io, data_dir).unwrap();
        let root = Hash([9; 32]);
        assert_eq!(read(), None);
        mark.write(Seq(7), &root).unwrap();
        assert_eq!(read(), Some(HighWater { size: Seq(7), root, log: None }));
        let id = |index| LogId { term: 1, index: LogIndex(index) };
        let entries = (0..3).map(|index| LogEntry { id: id(index), payload: Default::default() });
        wal.append(entries.collect(), Box::new(|_| ())).unwrap();
        wal.save_committed(id(1)).unwrap();
        mark.write(Seq(8), &root).unwrap();
        assert_eq!(read().unwrap().log, None, "nothing of it is on disk");
        assert!(wal.step());
        mark.write(Seq(8), &root).unwrap();
        assert_eq!(read(), Some(HighWater { size: Seq(8), root, log: Some(LogIndex(1)) }));

        for log in [None, Some(LogIndex(1))] {
            let bytes = HighWater { size: Seq(7), root, log }.encode();
            for at in 0..bytes.len() {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1;
                assert_eq!(HighWater::decode(&flipped), None, "byte {at}");
                assert_eq!(HighWater::decode(&bytes[..at]), None);
            }
        }
    }
}
