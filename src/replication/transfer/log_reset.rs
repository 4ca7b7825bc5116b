//! Lets the log continue behind segments that were fetched: a marker before, a restart after.
//!
//! ```text
//! data_dir/catching-up    "scribe catching up 1\n", then term and index of the boundary and BLAKE3 of the lines
//!                         before (hex), a line each
//!
//! fetched:  marker durable ─► segment named ─► … ─► the node stops
//! start:    segments open ─► log goes on behind the newest ─► consensus runs ─► marker removed
//! ```
//!
//! A log that ends before the newest segment has lost entries that this member has acknowledged, and the node does not
//! start; but for the marker, which says that the segments up to its boundary came from another member, who had them
//! from a quorum. Whatever step a crash undoes, the next start does again.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use base::{
    data_dir::{SmallFile, files::CATCHING_UP_FILE, with_checksum},
    env::Io,
};
use store::wal::Wal;
use tokio::sync::oneshot;
use types::{
    LogId, LogIndex,
    error::{Error, Result},
};

const HEADER: &str = "scribe catching up 1\n";

/// The log reset of a data directory.
#[derive(Clone, Debug)]
pub struct LogReset {
    io: Arc<dyn Io>,
    data_dir: PathBuf,
}

impl LogReset {
    /// The log reset of this data directory.
    #[must_use]
    pub fn new(io: Arc<dyn Io>, data_dir: &Path) -> Self {
        Self { io, data_dir: data_dir.to_path_buf() }
    }

    /// Says, durably, that segments up to this boundary are about to be put in place.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io), [`Code::DiskFull`](types::error::Code::DiskFull): none may be put in
    /// place then.
    pub fn announce(&self, boundary: LogId) -> Result<()> {
        self.marker().replace(&encode(boundary))
    }

    /// Whether the newest segment came from another member, so that the log need not reach it.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io).
    pub fn has_announced(&self, newest: Option<LogId>) -> Result<bool> {
        let announced = self.announced()?;
        // Segments beyond the announced ones were sealed here, from a log that should still be there.
        Ok(announced.zip(newest).is_some_and(|(announced, newest)| newest.index <= announced.index))
    }

    /// At a start: lets the log go on behind the newest segment, if that was fetched and the log does not reach it.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io); a log that takes no changes.
    pub async fn finish(&self, wal: &Wal, segments_dir: &Path, newest: Option<LogId>) -> Result<()> {
        if !self.has_announced(newest)? {
            return Ok(());
        }
        let Some(newest) = newest.filter(|newest| !wal.has_reached(*newest)) else { return Ok(()) };
        base::info!(entry = newest.index.0, "the log continues after the fetched segments");
        let failed =
            |e| Error::io("resetting the write-ahead log to continue after the fetched segments", &e);
        // The segments take the log's place: from now on their names have to last.
        self.io.sync_dir(segments_dir).map_err(failed)?;
        let (done, durable) = oneshot::channel();
        wal.restart_behind(newest, Box::new(move |result| drop(done.send(result)))).map_err(failed)?;
        durable
            .await
            .unwrap_or_else(|_| Err(std::io::Error::other("the log writer has stopped")))
            .map_err(failed)
    }

    /// Ends it: the log is what it is without the marker.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io).
    pub fn end(&self) -> Result<()> {
        self.marker().remove()
    }

    fn marker(&self) -> SmallFile<'_> {
        SmallFile::new(&*self.io, &self.data_dir, CATCHING_UP_FILE)
    }

    fn announced(&self) -> Result<Option<LogId>> {
        let Some(bytes) = self.marker().read()? else { return Ok(None) };
        let announced = decode(&bytes);
        if announced.is_none() {
            base::warn!(path = %self.marker().path().display(), "ignoring corrupt catch-up marker");
        }
        Ok(announced)
    }
}

fn encode(boundary: LogId) -> Vec<u8> {
    let text = format!("{HEADER}{}\n{}\n", boundary.term, boundary.index);
    with_checksum(&text).into_bytes()
}

fn decode(bytes: &[u8]) -> Option<LogId> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut lines = text.strip_prefix(HEADER)?.lines();
    let mut number = || lines.next()?.parse().ok();
    let boundary = LogId { term: number()?, index: LogIndex(number()?) };
    (encode(boundary) == bytes).then_some(boundary)
}

#[cfg(test)]
mod tests {
    use base::{
        config::WalConfig,
        sim::{Failure, Fault, Op, SimIo, runtime, sim_env},
    };
    use store::wal::{Driver, LogEntry, WalOptions};

    use super::*;

    const DATA: &str = "/data";

    fn id(term: u64, index: u64) -> LogId {
        LogId { term, index: LogIndex(index) }
    }

    fn open(io: &SimIo) -> Result<Wal> {
        let mut config = WalConfig::default();
        config.file_bytes = 64 << 10;
        config.disk_free_bytes_min = 0;
        // Names of files are drawn anew by each process.
        Wal::open(&sim_env(io, io.ops()), Path::new("/data/wal"), WalOptions::new(config, Driver::Task))
    }

    /// A log of ten entries of term 1 and a vote, closed.
    async fn log(io: &SimIo) {
        let wal = open(io).unwrap();
        let entries = (0..10).map(|index| LogEntry { id: id(1, index), payload: "entry".into() }).collect();
        wal.append(entries, Box::new(drop)).unwrap();
        wal.save_vote("vote".into(), Box::new(drop)).unwrap();
        wal.close().unwrap();
    }

    async fn start(io: &SimIo, newest: LogId) -> Result<Wal> {
        let log_reset = LogReset::new(Arc::new(io.clone()), Path::new(DATA));
        let wal = open(io)?;
        log_reset.finish(&wal, Path::new("/data/segments"), Some(newest)).await?;
        log_reset.end()?;
        Ok(wal)
    }

    #[test]
    fn a_marker_reads_back_and_any_flip_is_damage() {
        let bytes = encode(id(3, 70));
        assert_eq!(decode(&bytes), Some(id(3, 70)));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert_eq!(decode(&flipped), None, "byte {at}");
            assert_eq!(decode(&bytes[..at]), None);
        }
    }

    #[test]
    fn only_an_announced_boundary_that_is_not_reached_moves_the_log() {
        // What was announced, the newest segment, and where the log begins and ends then.
        let cases = [
            (None, id(2, 20), 0, id(1, 9)),
            (Some(id(2, 20)), id(2, 20), 21, id(2, 20)),
            (Some(id(2, 30)), id(2, 20), 21, id(2, 20)),
            (Some(id(2, 10)), id(2, 20), 0, id(1, 9)),
            (Some(id(1, 5)), id(1, 5), 0, id(1, 9)),
            (Some(id(2, 5)), id(2, 5), 6, id(2, 5)),
        ];
        for (announced, newest, first, last) in cases {
            runtime(1).block_on(async {
                let io = SimIo::new(1);
                log(&io).await;
                let log_reset = LogReset::new(Arc::new(io.clone()), Path::new(DATA));
                announced.iter().for_each(|announced| log_reset.announce(*announced).unwrap());
                let state = start(&io, newest).await.unwrap().state();
                assert_eq!((state.first.0, state.last), (first, Some(last)), "{announced:?} {newest:?}");
                assert_eq!(state.vote.as_deref(), Some(&b"vote"[..]));
                assert_eq!(log_reset.announced().unwrap(), None);
            });
        }
    }

    #[test]
    fn whatever_breaks_off_the_next_start_finishes_it() {
        for nth in 0..60 {
            for failure in [Failure::NotDone, Failure::Done, Failure::Crash] {
                let io = SimIo::new(nth);
                runtime(nth).block_on(log(&io));
                LogReset::new(Arc::new(io.clone()), Path::new(DATA)).announce(id(2, 5)).unwrap();
                io.arm(Fault { op: Op::Any, nth, failure });
                // The first start may fail, at any step, and the second one must not.
                let _ = runtime(nth).block_on(start(&io, id(2, 5)));
                io.disarm();
                io.crash();
                io.restart();
                runtime(nth).block_on(async {
                    let state = start(&io, id(2, 5)).await.unwrap().state();
                    assert_eq!((state.first.0, state.last), (6, Some(id(2, 5))), "{failure:?} at {nth}");
                    assert_eq!(state.vote.as_deref(), Some(&b"vote"[..]));
                });
            }
        }
    }
}
