//! What a node tells of the archive. Every position is one that the named place has, whatever the log says.

use std::time::Duration;

use replication::cluster::{archives::Archives, vitals::Trouble};
use store::archive::{
    Progress,
    progress::{Condition, Failure},
};
use types::{SegmentId, Seq, duration::spelled, plural::counted};

use super::NodeInfo;

/// An archive is far behind at twice the age at which segments are sealed, but no sooner than this.
const FAR_BEHIND_MIN: Duration = Duration::from_secs(30);

impl NodeInfo {
    /// One past the newest record that is in the archive which this node reports, and sealed here.
    #[must_use]
    pub fn archived(&self) -> Seq {
        Seq(self.archives.holding().extent.records).min(self.sealed())
    }

    /// Whether this node archives, or some member ever has.
    #[must_use]
    pub fn has_archive(&self) -> bool {
        self.archive.is_on() || self.state.archived().end_seq > 0
    }

    /// How its archive fares.
    #[must_use]
    pub fn archive(&self) -> &Progress {
        &self.archive
    }

    /// The archives of all members.
    #[must_use]
    pub const fn archives(&self) -> &Archives {
        &self.archives
    }

    /// Whether what is sealed can be archived, read back from there, and why not: here, or where the leader does it.
    #[must_use]
    pub fn archive_condition(&self) -> (&'static str, Option<String>) {
        let (name, why) = self.own_archive_condition();
        let leader = self
            .consensus
            .leader()
            .filter(|(leader, _)| name == Condition::Ok.name() && *leader != self.identity.node_id);
        let said = leader.and_then(|(leader, _)| Some((leader, self.others.newest(leader)?.no_archive?)));
        match said {
            None => (name, why),
            Some((leader, Trouble { what, why })) => {
                let known = Failure::ALL.into_iter().map(Failure::name).find(|name| *name == what);
                (
                    known.unwrap_or(Failure::Refused.name()),
                    Some(format!("member {leader} (the leader): {why}")),
                )
            }
        }
    }

    /// The archive's condition as this node itself finds it.
    #[must_use]
    pub fn own_archive_condition(&self) -> (&'static str, Option<String>) {
        let (condition, why) = match (self.archive.now(), self.cold_trouble()) {
            // Copying may have nothing to do meanwhile.
            ((Condition::Ok, _), Some((failure, why))) => (Condition::Failing(failure), Some(why)),
            (now, _) => now,
        };
        (condition.name(), why)
    }

    /// What needs an operator although no request to the store may fail: members with another archive, and a long backlog.
    #[must_use]
    pub fn archive_warning(&self) -> Option<String> {
        let far = self.segment_age.saturating_mul(2).max(FAR_BEHIND_MIN);
        let behind = self.unarchived().filter(|unarchived| unarchived.oldest > far).map(
            |Unarchived { records, oldest }| {
                let (records, oldest) = (counted(records, "record"), spelled(oldest.as_secs()));
                format!("the archive is far behind: it lacks {records}, the oldest written {oldest} ago")
            },
        );
        [self.archives.differing().why, behind]
            .into_iter()
            .flatten()
            .reduce(|first, second| format!("{first}; {second}"))
    }

    /// What is sealed and not archived; nothing where nothing is to be.
    #[must_use]
    pub fn archive_lag(&self) -> ArchiveLag {
        let segments = self.state.sealed().segments();
        let archived = usize::try_from(self.archives.holding().extent.segments).unwrap_or(usize::MAX);
        let behind = segments.get(archived..).filter(|_| self.archive.is_on()).unwrap_or_default();
        let with_records = behind.iter().map(|segment| segment.summary()).find(|of| of.records() > 0);
        let now_ms = self.clock.now_ms().max(self.state.last_time_ms());
        let age_ms = with_records.map_or(0, |of| now_ms.saturating_sub(of.first_timestamp_ms));
        ArchiveLag {
            segments: behind.len() as u64,
            bytes: behind.iter().map(|segment| segment.stored_bytes()).sum(),
            oldest: Duration::from_millis(age_ms),
        }
    }

    /// What is applied and not archived, sealed or not; none where nothing is to be archived.
    #[must_use]
    pub fn unarchived(&self) -> Option<Unarchived> {
        self.archive.is_on().then(|| {
            let archived = self.archives.holding().extent;
            let records = self.applied().0.saturating_sub(archived.records);
            let first_ms =
                self.state.first_time_ms_from(SegmentId(archived.segments)).filter(|_| records > 0);
            let now_ms = self.ledger_time().now_ms;
            let age_ms = first_ms.map_or(0, |first_ms| now_ms.saturating_sub(first_ms));
            Unarchived { records, oldest: Duration::from_millis(age_ms) }
        })
    }
}

/// What is sealed and not archived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ArchiveLag {
    /// Segments.
    pub segments: u64,
    /// Bytes of their files.
    pub bytes: u64,
    /// Age of the oldest record in them.
    pub oldest: Duration,
}

/// What the loss of all members would cost: the recovery point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unarchived {
    /// Records.
    pub records: u64,
    /// Age of the oldest of them.
    pub oldest: Duration,
}
