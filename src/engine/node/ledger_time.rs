//! Ledger time, the time that a record would get now, and what a node says when it differs from the clock.
//!
//! `pipeline::replicate::entry_clock` decides that time, and `raft::clocks` whose clock is right.

use std::time::Duration;

use base::env::Clock;
use replication::raft::clocks::{Clocks, STEP_MS_MAX};
use types::{
    TimestampMs,
    time::{Iso, LedgerTime, ahead_ms, apart_in_words},
};

use super::NodeInfo;

impl NodeInfo {
    /// How far the ledger's last record is ahead of the time that this node goes by; none where it is not.
    #[must_use]
    pub fn ledger_ahead_of_clock(&self) -> Duration {
        Duration::from_millis(self.state.last_time_ms().saturating_sub(self.clock.now_ms()))
    }

    /// How far ledger time is ahead of the clock; negative where it is behind.
    #[must_use]
    pub fn ledger_offset_ms(&self) -> i64 {
        let last_ms = self.state.last_time_ms();
        if self.consensus.is_leader() {
            return self.entry_clock.offset_ms(last_ms);
        }
        // An old last record may just mean that nobody writes: only the leader knows that ledger time is behind.
        let leader = self.consensus.positions().leader_id.and_then(|id| self.others.newest(id));
        match ahead_ms(last_ms, self.clock.now_ms()) {
            ahead @ 1.. => ahead,
            _ => leader.and_then(|vitals| vitals.ledger_offset_ms).unwrap_or(0),
        }
    }

    /// Ledger time, as readers by time are told it.
    #[must_use]
    pub fn ledger_time(&self) -> LedgerTime {
        let offset_ms = self.ledger_offset_ms();
        LedgerTime {
            now_ms: self.clock.now_ms().saturating_add_signed(offset_ms),
            offset_ms: self.consensus.clocks().is_far(offset_ms).then_some(offset_ms),
        }
    }

    /// What is wrong with the clocks of the node, the members or the ledger, if anything is. It stops no write.
    #[must_use]
    pub fn clock_trouble(&self) -> Option<String> {
        self.consensus.clocks().trouble(self.ledger_offset_ms())
    }
}

/// Warns at a start whose clock is far ahead of the last record. The ledger may just have been idle, so the node starts.
pub(super) fn warn_of_long_gap(clocks: &Clocks, last_ms: TimestampMs) {
    let now_ms = clocks.now_ms();
    if last_ms > 0 && now_ms.saturating_sub(last_ms) > STEP_MS_MAX {
        base::warn!(
            clock = %Iso(now_ms),
            last_record = %Iso(last_ms),
            "the clock is {} the ledger's last record. If the clock is wrong, stop the node and set the clock before \
             anything is written. Otherwise the next record gets the wrong time, and record timestamps never go back",
            apart_in_words(ahead_ms(now_ms, last_ms))
        );
    }
}
