//! Whether a node takes writes, and why not: decided here, once, for all that tell it.
//!
//! ```text
//!  stopping? ─ log? ─ quorum? ─ removed? ─ disk? ─ the leader's own word ─► NodeInfo::writes
//!                                          status, readyz, metrics, `scribe health`, the other members ◄─┤
//!                                                                       one log line when it changes ◄─┘
//! ```
//!
//! This module refuses nothing itself: admission (`pipeline::ingest`) and whoever looks for a leader
//! (`pipeline::replicate::forward`) do, each by the same parts.

use std::time::Duration;

use replication::cluster::{archives::Objection, vitals};
use store::wal::WalHealth;
use tokio::time::sleep;
use types::error::{Code, Error};

use super::NodeInfo;

/// Why a node takes no writes. [`Reason::slug`] is what clients see and match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The node does not serve yet: it recovers, others have to come first, a new ledger's archive has not answered, or an old
    /// ledger is below the floor of feature levels.
    Starting,
    /// The node is about to end.
    Stopping,
    /// Its write-ahead log has failed, or consensus has: it ends, too.
    LogFailed,
    /// No leader is known that a quorum follows.
    NoQuorum,
    /// The node is no member of the cluster any more.
    Removed,
    /// The disk of whoever leads has no room.
    DiskFull,
    /// A write to the disk, or a stage, stands still.
    Stalled,
    /// The ledger has no records yet, and its archive holds another ledger.
    OtherLedger,
    /// The leader refuses writes for a reason that only a newer version knows.
    Leader,
}

impl Reason {
    /// All reasons.
    pub const ALL: [Self; 9] = [
        Self::Starting,
        Self::Stopping,
        Self::LogFailed,
        Self::NoQuorum,
        Self::Removed,
        Self::DiskFull,
        Self::Stalled,
        Self::OtherLedger,
        Self::Leader,
    ];

    /// Its name in JSON and in labels; never changes once published.
    #[must_use]
    pub const fn slug(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Stopping => "stopping",
            Self::LogFailed => "log-failed",
            Self::NoQuorum => "no-quorum",
            Self::Removed => "removed",
            Self::DiskFull => "disk-full",
            Self::Stalled => "stalled",
            Self::OtherLedger => "other-ledger",
            Self::Leader => "leader",
        }
    }

    /// All by name, and which of them is `now`.
    #[must_use]
    pub fn marked(now: Option<Self>) -> Vec<(&'static str, bool)> {
        Self::ALL.into_iter().map(|reason| (reason.slug(), Some(reason) == now)).collect()
    }

    fn of_slug(slug: &str) -> Self {
        Self::ALL.into_iter().find(|reason| reason.slug() == slug).unwrap_or(Self::Leader)
    }
}

/// What keeps a node from taking writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoWrites {
    /// For scripts.
    pub reason: Reason,
    /// For people: a lower-case sentence without a full stop.
    pub why: String,
}

impl NoWrites {
    /// For this reason.
    #[must_use]
    pub fn new(reason: Reason, why: impl Into<String>) -> Self {
        Self { reason, why: why.into() }
    }
}

impl NodeInfo {
    /// Whether the node takes writes now.
    ///
    /// # Errors
    /// Why not.
    pub fn writes(&self) -> Result<(), NoWrites> {
        if self.ingest.is_closed() {
            return Err(NoWrites::new(Reason::Stopping, "the node is stopping"));
        }
        if let Err(error) = self.in_service() {
            let reason = match error.code() {
                Code::NoQuorum => Reason::NoQuorum,
                Code::DiskFull => Reason::DiskFull,
                _ if self.consensus.stall().is_some() => Reason::Stalled,
                _ if self.check_started().is_err() => Reason::Starting,
                _ => Reason::LogFailed,
            };
            return Err(NoWrites::new(reason, error.message()));
        }
        if let Some(why) = self.network.expulsion() {
            return Err(NoWrites::new(Reason::Removed, format!("the cluster refuses this node: {why}")));
        }
        if let Some(Objection::OtherLedger(why)) = self.ingest.first_record_objection() {
            return Err(NoWrites::new(Reason::OtherLedger, why));
        }
        if self.consensus.is_leader() {
            return self.has_room();
        }
        self.leaders_word()
    }

    /// Whether this member's disk has room for more, which counts where it leads.
    fn has_room(&self) -> Result<(), NoWrites> {
        let full = |why: &str| Err(NoWrites::new(Reason::DiskFull, format!("disk full: {why}")));
        match (self.wal.health(), self.ingest.check_disk()) {
            (WalHealth::DiskFull(why), _) => full(&why.to_string()),
            (_, Err(error)) => full(error.message()),
            _ => Ok(()),
        }
    }

    /// What the member that leads has said of itself: its refusals are those of every write that is sent on to it.
    fn leaders_word(&self) -> Result<(), NoWrites> {
        let Some((leader, _)) = self.consensus.leader() else { return Ok(()) };
        match self.others.newest(leader).and_then(|said| said.no_writes) {
            None => Ok(()),
            Some(vitals::Trouble { what, why }) => {
                Err(NoWrites::new(Reason::of_slug(&what), format!("member {leader} (the leader): {why}")))
            }
        }
    }
}

/// Between two looks.
const LOOK: Duration = Duration::from_millis(500);

/// So many looks in a row have to agree: an election is over sooner, and is told by itself.
const LOOKS: u32 = 2;

/// Logs one line when the node takes no writes any more, and one when it does again, until its task is ended.
pub(super) async fn log_changes(node: NodeInfo) {
    let (mut told, mut seen, mut looks) = (None, None, 0);
    loop {
        sleep(LOOK).await;
        let now = node.writes().err();
        let reason = now.as_ref().map(|refused| refused.reason);
        looks = if reason == seen { looks + 1 } else { 1 };
        seen = reason;
        if reason == told || looks < LOOKS {
            continue;
        }
        told = reason;
        match now {
            Some(NoWrites { reason, why }) => {
                base::warn!(reason = reason.slug(), why, "rejecting writes");
            }
            None => base::info!("accepting writes again"),
        }
    }
}

impl From<NoWrites> for Error {
    fn from(NoWrites { reason, why }: NoWrites) -> Self {
        let code = match reason {
            Reason::NoQuorum => Code::NoQuorum,
            Reason::DiskFull => Code::DiskFull,
            _ => Code::Unavailable,
        };
        Self::new(code, why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_known_by_its_slug_and_a_newer_one_is_the_leaders_own() {
        for reason in Reason::ALL {
            assert_eq!(Reason::of_slug(reason.slug()), reason);
        }
        assert_eq!(Reason::of_slug("full-moon"), Reason::Leader);
    }
}
