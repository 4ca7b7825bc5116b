//! The lease that this member grants its leader: for so long after an append, it votes for nobody else.
//!
//! ```text
//! start ─► waits out the stored lease ─► may vote
//!          first append ─► this member's lease is stored ─► answers to appends report the lease
//! ```
//!
//! Members may have different election timeouts, so a leader counts each answer only for the lease that the answer reports
//! (`follower_acks`). A restart forgets when the last lease was granted, and may shorten the timeout. So the length of a lease is
//! on disk before any answer reports it. openraft keeps the lease of a running member; this module covers what openraft cannot know.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use base::{
    backoff::Backoff,
    config::Config,
    data_dir::{SmallFile, files::LEASE_FILE, with_checksum},
    env::Io,
    planted::is_planted,
    threads::behind_others,
};
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};
use types::error::Result;

use super::Sabotage;

const HEADER: &str = "scribe lease 1\n";

/// What this member has granted, and may grant.
#[derive(Debug)]
pub struct Lease {
    /// The lease that openraft keeps on this member.
    pub length: Duration,
    /// The lease that the first releases granted without storing it. A start waits at least so long before it votes.
    pub legacy_length: Duration,
    io: Arc<dyn Io>,
    data_dir: PathBuf,
    /// What the file said at the start.
    stored: Duration,
    is_stored: AtomicBool,
    first_append: Notify,
    /// When all leases that openraft does not know of are over.
    end: Option<Instant>,
}

impl Lease {
    /// Reads the stored lease. A member that `has_log` may have granted a lease just before this start.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn open(io: Arc<dyn Io>, config: &Config, has_log: bool, sabotage: Sabotage) -> Result<Self> {
        let (timeout_ms, data_dir) = (config.consensus.election_timeout_ms, config.node.data_dir.clone());
        let (length, legacy_length) =
            (Duration::from_millis(timeout_ms * 5 / 4), Duration::from_millis(timeout_ms * 2));
        let file = SmallFile::new(&*io, &data_dir, LEASE_FILE).read()?;
        let stored = file.as_deref().and_then(decode).filter(|_| !is_planted(sabotage.forget_granted_lease));
        let end = (has_log || stored.is_some())
            .then(|| Instant::now() + legacy_length.max(stored.unwrap_or_default()));
        Ok(Self {
            length,
            legacy_length,
            io,
            data_dir,
            stored: stored.unwrap_or_default(),
            is_stored: AtomicBool::new(false),
            first_append: Notify::new(),
            end,
        })
    }

    /// When this member may vote again, for itself too.
    pub fn end(&self) -> Option<Instant> {
        self.end
    }

    /// Whether every lease that openraft does not know of is over.
    pub fn may_vote(&self) -> bool {
        self.end().is_none_or(|end| Instant::now() >= end)
    }

    /// The lease to report with the answer to an append; none until it is on disk.
    pub fn grant(&self) -> Option<Duration> {
        let is_stored = self.is_stored.load(SeqCst);
        if !is_stored {
            self.first_append.notify_one();
        }
        is_stored.then_some(self.length)
    }

    /// Stores the lease once a leader is heard. A single node never writes the file.
    pub async fn store(self: Arc<Self>) {
        self.first_append.notified().await;
        if self.stored >= self.length {
            // The last process may have been killed before it synced the directory.
            self.retry(|file| file.sync()).await;
            self.is_stored.store(true, SeqCst);
        }
        if self.stored == self.length {
            return;
        }
        // A longer lease stays on disk until it is over, since the member may restart again before that.
        if let Some(end) = self.end().filter(|_| self.stored > self.length) {
            sleep_until(end).await;
        }
        let text = encode(self.length);
        self.retry(move |file| file.replace(text.as_bytes())).await;
        self.is_stored.store(true, SeqCst);
    }

    async fn retry(&self, write: impl Fn(SmallFile<'_>) -> Result<()> + Clone + Send + 'static) {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
        loop {
            let (io, data_dir, write) = (self.io.clone(), self.data_dir.clone(), write.clone());
            let written = behind_others(move || write(SmallFile::new(&*io, &data_dir, LEASE_FILE))).await;
            let Err(error) = written.flatten() else { return };
            if backoff.failures() == 0 {
                base::warn!(%error, "cannot store the leader lease, so lease reads may need a round trip; retrying");
            }
            backoff.wait().await;
        }
    }
}

fn encode(lease: Duration) -> String {
    with_checksum(&format!("{HEADER}{} ms\n", lease.as_millis()))
}

fn decode(bytes: &[u8]) -> Option<Duration> {
    let (ms, _) = std::str::from_utf8(bytes).ok()?.strip_prefix(HEADER)?.split_once(" ms\n")?;
    let lease = Duration::from_millis(ms.parse::<u32>().ok()?.into());
    (encode(lease).as_bytes() == bytes).then_some(lease)
}

#[cfg(test)]
mod tests {
    use base::sim::{SimIo, runtime};
    use tokio::time::sleep;

    use super::*;

    #[test]
    fn the_file_reads_back_and_any_flip_is_damage() {
        let lease = Duration::from_millis(625);
        let text = encode(lease).into_bytes();
        assert!(text.starts_with(b"scribe lease 1\n625 ms\n"));
        assert_eq!(decode(&text), Some(lease));
        for at in 0..text.len() {
            let mut flipped = text.clone();
            flipped[at] ^= 1;
            assert_eq!(decode(&flipped), None, "byte {at}");
        }
    }

    #[test]
    fn a_lease_is_stored_before_it_is_granted_and_kept_until_it_is_over() {
        runtime(1).block_on(async {
            let (io, mut config) = (SimIo::new(1), Config::default());
            config.node.data_dir = "/ledger".into();
            io.create_dir_all(&config.node.data_dir).unwrap();
            // Runs for so long and loses its power. Gives the milliseconds that its start has waited.
            let mut run = async |timeout_ms, secs| {
                config.consensus.election_timeout_ms = timeout_ms;
                let lease = Lease::open(Arc::new(io.clone()), &config, true, Sabotage::default()).unwrap();
                let (lease, started) = (Arc::new(lease), Instant::now());
                let storing = tokio::spawn(lease.clone().store());
                assert_eq!(lease.grant(), None);
                sleep(Duration::from_secs(secs)).await;
                assert_eq!(lease.grant(), Some(Duration::from_millis(timeout_ms * 5 / 4)));
                storing.abort();
                io.crash();
                io.restart();
                (lease.end().unwrap() - started).as_millis()
            };
            assert_eq!(run(4_000, 1).await, 8_000);
            assert_eq!(run(400, 1).await, 5_000);
            assert_eq!(run(400, 6).await, 5_000, "the last run ended before the long lease did");
            assert_eq!(run(400, 1).await, 800);
        });
    }
}
