//! What a run has cost its servers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{StageTimes, ratio};

/// What one server cost over the run.
#[derive(Clone, Debug, Default)]
pub struct ServerCost {
    pub url: String,
    /// Known in a drill, which speaks of members.
    pub node_id: Option<u64>,
    pub pid: Option<u32>,
    /// It ended during the run, whether or not another one took its place: what it cost is not known.
    pub ended: bool,
    /// Processor cores in use on average.
    pub cpu_cores: Option<f64>,
    pub rss_bytes: Option<u64>,
    /// Since the server's start, and during the run.
    pub peak_rss_bytes: Option<u64>,
    pub run_peak_rss_bytes: Option<u64>,
    /// Bytes that the process sent to its disks.
    pub disk_bytes: Option<u64>,
    /// Bytes of its log, padding included, as it counts them itself: what its records cost. The bytes above
    /// include what the log's next files are filled with in advance.
    pub log_bytes: Option<u64>,
    /// Syncs of its log.
    pub syncs: Option<u64>,
    /// Records it applied.
    pub records: Option<u64>,
    /// `version` and `profile` of its status.
    pub version: Option<String>,
    pub profile: Option<String>,
    /// How each member of its cluster is tuned, as far as the server knows.
    pub members: Vec<MemberSettings>,
    /// The file system that its data is on, such as `ext4 on /dev/vda`.
    pub file_system: Option<String>,
    /// How long things stayed in each stage during the run, in the order of the pipeline, and how long the
    /// log's syncs took, as `wal sync`.
    pub stages: Vec<StageTimes>,
    /// Known only where the run was asked to wait for it.
    pub storage: Option<Storage>,
}

/// A member's profile, and its tuning settings that differ from the defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSettings {
    pub node_id: u64,
    pub profile: String,
    pub settings: BTreeMap<String, String>,
}

impl MemberSettings {
    /// The profile and the settings in one line.
    pub fn text(&self) -> String {
        let settings = self.settings.iter().map(|(name, value)| format!(", {name} = {value}"));
        format!("profile {}{}", self.profile, settings.collect::<String>()).replace(char::is_control, " ")
    }
}

/// Bytes and CPU time for each record, once all records are sealed and archived.
#[derive(Clone, Copy, Debug)]
pub struct Storage {
    pub segments: f64,
    pub index: f64,
    /// 0 unless the archive is in the data directory.
    pub archive: f64,
    /// Everything there, the log included.
    pub data_dir: f64,
    /// What the node sent to its disks, for each record of the run.
    pub written: f64,
    /// The CPU time of all the node's threads, in microseconds for each record of the run.
    pub cpu_us: f64,
    /// The same for the later conversion to tables, which those two leave out.
    pub conversion_written: f64,
    pub conversion_cpu_us: f64,
}

impl Storage {
    /// What the conversion has cost, in words; none if it has not run.
    #[must_use]
    pub fn conversion(&self) -> Option<String> {
        let Self { conversion_cpu_us: cpu_us, conversion_written: bytes, .. } = *self;
        (cpu_us > 0.0).then(|| {
            format!("{cpu_us:.2} µs of CPU and {bytes:.0} bytes written per record, in the background")
        })
    }

    /// What stays for ever: the log is recycled.
    #[must_use]
    pub fn kept(&self) -> f64 {
        self.segments + self.index + self.archive
    }
}

/// A tenth of a load's records, and what the node was like at its end.
#[derive(Clone, Debug, PartialEq)]
pub struct Tenth {
    /// Records in the ledger at its end.
    pub records: u64,
    pub seconds: f64,
    pub records_per_sec: f64,
    /// Processor time of the node's threads, by their names, in microseconds for each record of this tenth. All tenths
    /// of a load have the same names in the same order: what cost most stands first.
    pub cpu_us: Vec<(String, f64)>,
    pub rss_bytes: u64,
    /// The most until then.
    pub peak_rss_bytes: u64,
    /// Records that were not in the archive yet, and for how long the oldest of them had been in the ledger.
    pub archive_behind_records: u64,
    pub archive_behind_secs: f64,
    /// What all files of the node took.
    pub disk_bytes: u64,
    /// What the node wrote to its disk, for each record of this tenth.
    pub written_bytes_per_record: f64,
}

/// A server's URL, behind its id if that is known.
pub fn server_name(node_id: Option<u64>, url: &str) -> String {
    node_id.map_or_else(|| url.to_owned(), |id| format!("member {id} ({url})"))
}

impl ServerCost {
    #[must_use]
    pub fn name(&self) -> String {
        server_name(self.node_id, &self.url)
    }

    /// Bytes sent to disk for each record applied.
    #[must_use]
    pub fn disk_bytes_per_record(&self) -> Option<f64> {
        ratio(self.disk_bytes?, self.records?)
    }

    /// Bytes of the log for each record applied.
    #[must_use]
    pub fn log_bytes_per_record(&self) -> Option<f64> {
        ratio(self.log_bytes?, self.records?)
    }

    /// Records that shared one sync.
    #[must_use]
    pub fn records_per_sync(&self) -> Option<f64> {
        ratio(self.records?, self.syncs?)
    }
}

impl Tenth {
    /// Processor time of all threads, in microseconds for each record.
    #[must_use]
    pub fn all_cpu_us(&self) -> f64 {
        self.cpu_us.iter().map(|(_, us)| us).sum()
    }

    /// What all files of the node took for each record in the ledger.
    #[must_use]
    pub fn disk_bytes_per_record(&self) -> f64 {
        ratio(self.disk_bytes, self.records).unwrap_or(0.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_divided_by_nothing() {
        let idle = ServerCost { disk_bytes: Some(5), records: Some(0), syncs: Some(0), ..Default::default() };
        assert_eq!((idle.disk_bytes_per_record(), idle.records_per_sync()), (None, None));
    }
}
