//! The answer to "is my ledger intact?": in the status, in one sentence, and as metrics.

use engine::{node::NodeInfo, scrub::Report};
use serde::Serialize;
use types::{TimestampMs, plural::counted, time::Iso};

use crate::metrics::Stat;

/// What was verified, and when.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct IntegrityStatus {
    /// `verified`, `unverified` or `damaged`.
    pub state: &'static str,
    /// The same in a sentence, with what was not verified.
    pub summary: String,
    /// The last pass over this member's segments; `null` if none has ended.
    pub local: Option<ScrubStatus>,
    /// This member's last pass over the archive, which only a leader reads; `null` if none has ended.
    pub archive: Option<ScrubStatus>,
    /// The time of the newest cosignature, in RFC 3339.
    pub witnessed_at: Option<String>,
}

impl Default for IntegrityStatus {
    fn default() -> Self {
        let summary = "not verified yet: the node is starting".to_owned();
        Self { state: "unverified", summary, local: None, archive: None, witnessed_at: None }
    }
}

/// One pass of the scrub.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ScrubStatus {
    /// The records that were read there, and lead to the signed tree.
    pub verified_records: u64,
    /// The pass's other records: those of stubs, of a cold storage class, and of segments with a fault.
    pub unverified_records: u64,
    /// When the pass ended, in RFC 3339.
    pub completed_at: String,
    /// How many segments are damaged there now.
    pub damaged: usize,
    /// The newest fault, or why the next pass waits.
    pub error: Option<String>,
}

/// What the sentence is made of.
#[derive(Default)]
struct Facts {
    local: Option<Report>,
    archive: Option<Report>,
    damaged_local: usize,
    damaged_archive: usize,
    has_archive: bool,
    leads: bool,
    records: u64,
    lost: u64,
}

fn iso(time_ms: TimestampMs) -> String {
    Iso(time_ms).to_string()
}

impl Facts {
    /// The state and its sentence.
    fn verdict(&self) -> (&'static str, String) {
        let damaged = [(self.damaged_local, "on this member"), (self.damaged_archive, "in the archive")];
        let damaged = damaged.iter().filter(|(count, _)| *count > 0);
        let damaged: Vec<_> =
            damaged.map(|(count, place)| format!("{} {place}", counted(count, "segment"))).collect();
        if !damaged.is_empty() {
            return (
                "damaged",
                format!("damaged and not repaired: {}; see docs/recovery.md", damaged.join(" and ")),
            );
        }
        let Some((mut as_of_ms, local)) = self.local.as_ref().and_then(|report| report.completed) else {
            let why = if self.local.is_some() {
                "the scrub has not completed its first pass"
            } else {
                "storage.scrub_secs is 0"
            };
            return ("unverified", format!("not verified: {why}"));
        };
        let (mut verified, mut notes) = (local.verified, Vec::new());
        match self.archive.as_ref().map(|report| report.completed) {
            Some(Some((at_ms, archive))) => {
                // Stubs are the oldest segments. Whatever the archive's pass has left out may be among them.
                let unverified = archive.records.saturating_sub(archive.verified);
                let of_stubs = local.elsewhere.min(archive.records).saturating_sub(unverified);
                verified += of_stubs;
                as_of_ms = if of_stubs > 0 { as_of_ms.min(at_ms) } else { as_of_ms };
                if archive.elsewhere > 0 {
                    notes.push(format!(
                        "the archive has {} in a cold storage class",
                        counted(archive.elsewhere, "record")
                    ));
                }
                if archive.records < local.elsewhere {
                    notes.push(
                        "some records were evicted from local disk after this member last verified the archive".to_owned(),
                    );
                }
            }
            Some(None) if self.leads => {
                notes.push("the first pass over the archive is not completed".to_owned())
            }
            Some(None) => notes.push("the leader verifies the archive".to_owned()),
            None if self.has_archive => {
                notes.push("the archive is not verified: set storage.scrub_bucket_secs".to_owned())
            }
            None => {}
        }
        let reports = || self.local.iter().chain(self.archive.iter().filter(|_| self.leads));
        for (place, report) in ["this member", "the archive"].into_iter().zip(reports()) {
            notes.extend(report.error.as_ref().map(|error| format!("cannot verify {place} now: {error}")));
        }
        let is_overdue =
            reports().any(|report| report.age.as_secs() > 2 * report.interval.as_secs() + OVERDUE_SLACK_SECS);
        notes.extend(is_overdue.then(|| "the next pass is overdue".to_owned()));
        if self.lost > 0 {
            notes.push(format!("a restore has left out {}", counted(self.lost, "lost record")));
        }
        if self.records > local.records {
            notes.push(format!("{} not verified yet", counted(self.records - local.records, "newer record")));
        }
        let (state, how_many) = match verified == local.records {
            true if is_overdue || verified == 0 && self.records > 0 => ("unverified", "all".to_owned()),
            true => ("verified", "all".to_owned()),
            false => ("unverified", format!("{verified} of")),
        };
        let records = counted(local.records, "record");
        let found = match local.records {
            0 => "no records to verify".to_owned(),
            _ => format!("{how_many} {records} verified"),
        };
        notes.insert(0, format!("{found} as of {}", iso(as_of_ms)));
        (state, notes.join("; "))
    }
}

/// A pass is overdue this long after two intervals, as in the alert.
const OVERDUE_SLACK_SECS: u64 = 3_600;

pub(super) fn status(node: &NodeInfo) -> IntegrityStatus {
    let facts = Facts {
        local: node.local_scrub(),
        archive: node.archive_scrub(),
        damaged_local: node.unrepaired_segments(),
        damaged_archive: node.damaged_in_archive().len(),
        has_archive: node.has_archive(),
        leads: node.consensus().is_leader(),
        records: node.applied().0,
        lost: node.lost_records().count,
    };
    let (state, summary) = facts.verdict();
    let pass = |report: Option<Report>, damaged| {
        let Report { completed, error, .. } = report?;
        completed.map(|(at_ms, tally)| ScrubStatus {
            verified_records: tally.verified,
            unverified_records: tally.records.saturating_sub(tally.verified),
            completed_at: iso(at_ms),
            damaged,
            error,
        })
    };
    IntegrityStatus {
        state,
        summary,
        local: pass(facts.local, facts.damaged_local),
        archive: pass(facts.archive, facts.damaged_archive),
        witnessed_at: node.witnessed_at_ms().map(iso),
    }
}

pub(super) fn stats(node: &NodeInfo) -> Vec<Stat> {
    type Row = (&'static str, &'static str, fn(&Report) -> f64);
    const ROWS: [Row; 4] = [
        ("age_seconds", "Time since the scrub last completed a pass, in seconds.", |report| {
            report.age.as_secs_f64()
        }),
        ("interval_seconds", "Configured time between scrub passes, in seconds.", |report| {
            report.interval.as_secs_f64()
        }),
        ("verified_records", "Records verified by the last scrub pass.", |report| {
            report.completed.map_or(0, |(_, tally)| tally.verified) as f64
        }),
        ("unreadable_segments", "Segments that the scrub failed to read.", |report| report.unreadable as f64),
    ];
    let places = [
        ("local", node.local_scrub()),
        ("archive", node.archive_scrub().filter(|_| node.consensus().is_leader())),
    ];
    let mut stats = Vec::new();
    if let Some((age, interval)) = node.witnessed_round_age() {
        let rows = [
            ("witnessed_age_seconds", "Time since a round of digests was last cosigned, in seconds.", age),
            ("interval_seconds", "Configured time between two rounds of digests, in seconds.", interval),
        ];
        stats.extend(rows.map(|(name, help, time)| Stat {
            group: "digests",
            name,
            help,
            label: None,
            value: time.as_secs_f64(),
        }));
    }
    if let Some(times) = node.retention_times() {
        let rows = [
            (
                "notice_seconds",
                "Time until the notice period of the latest policy or erasure request ends, in seconds.",
                times.notice,
            ),
            (
                "overdue_seconds",
                "Time by which the oldest pending expiry or erasure is overdue, in seconds.",
                times.overdue,
            ),
            (
                "pending_seconds",
                "Time that removed records have been waiting to be deleted from all files, in seconds.",
                times.pending,
            ),
        ];
        stats.extend(rows.map(|(name, help, time)| Stat {
            group: "retention",
            name,
            help,
            label: None,
            value: time.as_secs_f64(),
        }));
    }
    for (name, help, value) in ROWS {
        stats.extend(places.iter().filter_map(|(place, report)| {
            let label = Some(("place", (*place).to_owned()));
            Some(Stat { group: "scrub", name, help, label, value: value(report.as_ref()?) })
        }));
    }
    stats
}

#[cfg(test)]
mod tests {
    use engine::scrub::Tally;

    use super::*;

    fn pass(at_secs: u64, records: u64, verified: u64, elsewhere: u64) -> Option<Report> {
        Some(Report {
            completed: Some((at_secs * 1_000, Tally { records, verified, elsewhere })),
            ..Report::default()
        })
    }

    #[test]
    fn all_is_said_only_of_records_that_were_read_somewhere() {
        let tiered = |archive| Facts {
            local: pass(9, 100, 30, 70),
            archive,
            has_archive: true,
            records: 100,
            ..Facts::default()
        };
        assert_eq!(
            tiered(pass(5, 90, 90, 0)).verdict(),
            ("verified", format!("all 100 records verified as of {}", iso(5_000)))
        );
        for (archive, begins, names) in [
            (None, "30 of 100", "scrub_bucket_secs"),
            (Some(Report::default()), "30 of 100", "the leader"),
            (pass(5, 50, 50, 0), "80 of 100", "evicted"),
            (pass(5, 90, 80, 10), "90 of 100", "10 records in a cold storage class"),
        ] {
            let (state, said) = tiered(archive).verdict();
            assert!(state == "unverified" && said.starts_with(begins) && said.contains(names), "{said}");
        }
        let (state, said) = Facts { damaged_archive: 1, ..tiered(pass(5, 90, 90, 0)) }.verdict();
        assert!(state == "damaged" && !said.contains("verified"), "{said}");
    }
}
