//! What a load's records take on a node's disk, and what the node wrote for them, once they are sealed and archived.
//!
//! Sizes come from the data directory and `/proc`, so the node has to run on this machine, as this user.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::{DirEntryExt, MetadataExt},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use client::{Client, ClientError};
use serde_json::Value as Json;

use crate::{
    engine::{credentials, run::Plan},
    measure::{measured::Storage, process::Process},
};

const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The conversion takes seconds, and the node's answers meanwhile count as the load's CPU time.
const LOOK_AT_SEGMENTS_EVERY: Duration = Duration::from_millis(250);
/// Longer than the pause of the conversion after a load.
const EARLIER_STALL: Duration = Duration::from_secs(5);
/// A node indexes its segments once so many wait and it has been quiet for some seconds.
const UNINDEXED_SEGMENTS: f64 = 8.0;

/// The first server of a plan, as it was before the load.
pub struct StorageWatch {
    url: String,
    process: Process,
    dir: PathBuf,
    written_bytes: u64,
    cpu_secs: f64,
    conversion: Converted,
}

/// What a node has spent on converting segments to tables.
#[derive(Clone, Copy, Default)]
struct Converted {
    cpu_secs: f64,
    written_bytes: f64,
}

impl Converted {
    async fn ask(client: &Client) -> Result<Self, ClientError> {
        let metrics = client.get_json("/metrics").await?;
        let total = |name: &str| metrics["search"][name].as_f64().unwrap_or(0.0);
        Ok(Self {
            cpu_secs: total("conversion_cpu_seconds_total"),
            written_bytes: total("conversion_written_bytes_total"),
        })
    }
}

impl StorageWatch {
    /// Finds the node.
    ///
    /// # Errors
    /// Its process or its directory cannot be seen from here.
    pub fn begin(plan: &Plan) -> Result<Self, String> {
        let found = plan.targets.first().and_then(|target| {
            let process = plan.server_pid.map(|pid| Process { pid });
            let process = process.or_else(|| Process::listening_at(target.address))?;
            let dir = process.data_dir().filter(|dir| dir.is_dir())?;
            Some(Self {
                url: target.url(),
                process,
                dir,
                written_bytes: process.disk_bytes()?,
                cpu_secs: process.cpu_secs()?,
                conversion: Converted::default(),
            })
        });
        found.ok_or_else(|| {
            "--storage needs a node that runs on this machine as this user; specify it with --server-pid"
                .to_owned()
        })
    }

    /// Lets the node convert earlier records, which this load must not pay for. The load itself reports a node that does not answer.
    ///
    /// # Errors
    /// The credentials cannot be read.
    pub async fn after_earlier_conversions(self) -> Result<Self, String> {
        let client = credentials::client(&self.url)?;
        let _ = wait_for_segments(&client, EARLIER_STALL).await;
        Ok(Self {
            conversion: Converted::ask(&client).await.unwrap_or_default(),
            written_bytes: self.process.disk_bytes().unwrap_or(self.written_bytes),
            cpu_secs: self.process.cpu_secs().unwrap_or(self.cpu_secs),
            ..self
        })
    }

    /// Seals the load's `records`, waits for archive, index, filters and tables, and measures.
    ///
    /// # Errors
    /// The node does not answer, or makes no progress for `stall`.
    pub async fn finish(self, records: u64, stall: Duration) -> Result<Storage, String> {
        let client = credentials::client(&self.url)?.with_timeout(stall);
        let stored = settle(&client, stall).await.map_err(|why| format!("--storage: {why}"))?;
        let failed = |error: ClientError| format!("--storage: {error}");
        wait_for_segments(&client, stall).await.map_err(failed)?;
        let (converted, each_new) =
            (Converted::ask(&client).await.map_err(failed)?, 1.0 / records.max(1) as f64);
        let conversion_cpu_us = (converted.cpu_secs - self.conversion.cpu_secs) * 1e6 * each_new;
        let conversion_written = (converted.written_bytes - self.conversion.written_bytes) * each_new;
        let each = |dir: &Path| bytes_in(dir) as f64 / stored.max(1) as f64;
        let (written, cpu_secs) =
            self.process.disk_bytes().zip(self.process.cpu_secs()).ok_or("--storage: the node has exited")?;
        // The archive gets the same filters a little later, so the node's stand in for them.
        let (archive, filters) = (self.dir.join("archive"), each(&self.dir.join("search")));
        // The archive's filters are measured once: an upload between two looks would be counted twice.
        let parts = fs::read_dir(&archive).into_iter().flatten().flatten();
        let others: u64 = parts.filter(|part| part.file_name() != "search").map(bytes_of).sum();
        let others = others as f64 / stored.max(1) as f64;
        let archived_filters =
            if archive.exists() { filters.max(each(&archive.join("search"))) } else { 0.0 };
        Ok(Storage {
            segments: each(&self.dir.join("segments")),
            index: each(&self.dir.join("index")) + filters,
            archive: others + archived_filters,
            data_dir: each(&self.dir),
            written: (written.saturating_sub(self.written_bytes) as f64 * each_new - conversion_written)
                .max(0.0),
            cpu_us: ((cpu_secs - self.cpu_secs) * 1e6 * each_new - conversion_cpu_us).max(0.0),
            conversion_written,
            conversion_cpu_us,
        })
    }
}

/// Waits while the node builds search filters and tables. A segment that is only in the archive may never get a filter.
async fn wait_for_segments(client: &Client, stall: Duration) -> Result<(), ClientError> {
    let (mut seen, mut since) = (0.0, Instant::now());
    while since.elapsed() < stall {
        match waiting_segments(&client.get_json("/metrics").await?) {
            0.0 => break,
            left if left != seen => (seen, since) = (left, Instant::now()),
            _ => {}
        }
        tokio::time::sleep(LOOK_AT_SEGMENTS_EVERY).await;
    }
    Ok(())
}

/// The segments that wait for a search filter, and those that wait for their conversion.
pub fn waiting_segments(metrics: &Json) -> f64 {
    ["unfiltered_segments", "unconverted_segments"]
        .iter()
        .filter_map(|name| metrics["search"][name].as_f64())
        .sum()
}

/// Seals, and waits for archive and index; gives the number of stored records.
///
/// # Errors
/// The node does not answer, or makes no progress for `stall`.
pub async fn settle(client: &Client, stall: Duration) -> Result<u64, String> {
    let failed = |error: ClientError| error.to_string();
    let applied = crate::measure::lasting::seal(client).await.map_err(failed)?;
    let (mut seen, mut since) = (Progress::default(), Instant::now());
    loop {
        let progress = Progress::ask(client).await.map_err(failed)?;
        if progress != seen {
            (seen, since) = (progress, Instant::now());
        }
        if seen.stored >= applied && !seen.index_is_due {
            return Ok(seen.stored);
        }
        if since.elapsed() > stall {
            return Err(format!(
                "{} of {applied} records are archived, and archive and index have not moved for {} s (--stall)",
                seen.stored,
                stall.as_secs_f64()
            ));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// How far a node has come with its records.
#[derive(Clone, Copy, Default, PartialEq)]
struct Progress {
    applied: u64,
    sealed: u64,
    /// Archived records; sealed ones where the archive is off.
    stored: u64,
    index_is_due: bool,
}

impl Progress {
    async fn ask(client: &Client) -> Result<Self, ClientError> {
        let (status, metrics) =
            (client.get_json("/api/v1/status").await?, client.get_json("/metrics").await?);
        let position = |name: &str| status["records"][name].as_u64().unwrap_or(0);
        let unindexed = metrics.pointer("/storage/unindexed_segments").and_then(Json::as_f64);
        Ok(Self {
            applied: position("applied"),
            sealed: position("sealed"),
            stored: position(if status["archive"]["state"] == "off" { "sealed" } else { "archived" }),
            index_is_due: unindexed.is_some_and(|segments| segments >= UNINDEXED_SEGMENTS),
        })
    }
}

/// What the files in a directory take on the disk. Some may go meanwhile.
pub fn bytes_in(dir: &Path) -> u64 {
    // An object that is being archived has two names for a moment.
    let mut inodes = BTreeSet::new();
    fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| inodes.insert(entry.ino()))
        .map(bytes_of)
        .sum()
}

fn bytes_of(entry: fs::DirEntry) -> u64 {
    match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_in(&entry.path()),
        Ok(found) => found.blocks() * 512,
        Err(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_all_that_is_in_it() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("in")).unwrap();
        for name in ["a", "in/b"] {
            fs::write(dir.path().join(name), vec![1; 100_000]).unwrap();
        }
        assert!((200_000..400_000).contains(&bytes_in(dir.path())), "{}", bytes_in(dir.path()));
        assert_eq!(bytes_in(Path::new("/no/such/dir")), 0);
    }

    #[test]
    fn a_file_with_two_names_counts_once() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(".tmp"), [1; 20_000]).unwrap();
        let bytes = bytes_in(dir.path());
        fs::hard_link(dir.path().join(".tmp"), dir.path().join("object")).unwrap();
        assert_eq!(bytes_in(dir.path()), bytes);
    }
}
