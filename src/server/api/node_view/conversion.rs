//! The conversion of segments to tables, as the status shows it.

use engine::conversion::{Progress, Wait};
use serde::Serialize;

/// How far this node has stored its sealed events as tables.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ConversionStatus {
    /// `off`, `done`, `converting` or `waiting`.
    pub state: &'static str,
    /// While waiting: `upgrade`, `archive`, `members`, `load`, `disk_space` or `retry`.
    pub waiting_for: Option<&'static str>,
    /// The same as a sentence.
    pub detail: Option<String>,
    /// Segments that are yet to be converted.
    pub segments_left: u64,
    /// The uncompressed size of their records.
    pub bytes_left: u64,
    /// The share of the event bytes in local segments that is stored as tables; `null` without such events.
    pub table_share: Option<f64>,
}

impl From<Progress> for ConversionStatus {
    fn from(Progress { is_enabled, backlog, wait, events }: Progress) -> Self {
        let state = match (&wait, backlog.segments) {
            _ if !is_enabled => "off",
            (_, 0) => "done",
            (None, _) => "converting",
            (Some(_), _) => "waiting",
        };
        let wait = wait.map(|wait| match wait {
            Wait::Upgrade => {
                ("upgrade", "the feature level rises as soon as an upgraded member leads".to_owned())
            }
            Wait::Archive => ("archive", "the segments are not archived yet".to_owned()),
            Wait::Members => {
                ("members", "a majority of the members has not confirmed the segments yet".to_owned())
            }
            Wait::Load => (
                "load",
                "other work needs the processors or the disk, so the conversion runs slowly".to_owned(),
            ),
            Wait::DiskSpace(error) => ("disk_space", error.to_string()),
            Wait::Retry(error) => ("retry", format!("a segment will be tried again: {error}")),
        });
        let (waiting_for, detail) = wait.unzip();
        Self {
            state,
            waiting_for,
            detail,
            segments_left: backlog.segments as u64,
            bytes_left: backlog.bytes,
            // Rounded down, so that 1 means all.
            table_share: (events.all > 0)
                .then(|| (events.in_tables as f64 / events.all as f64 * 1e3).floor() / 1e3),
        }
    }
}
