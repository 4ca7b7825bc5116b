//! What a start does with the log that it finds: it has to go on where the newest segment ends, and what it knows to be
//! committed is applied again.

use base::planted::is_planted;
use store::wal::{self, Wal, WalState};
use types::error::{Code, Error, Result};

use super::{Sabotage, log_store::LogStore, state_machine::StateMachine};

/// Checks that a log goes on where the newest sealed segment ends, whose last entry is `newest`.
///
/// # Errors
/// [`Code::Corrupt`] when entries are missing between them.
pub fn check_continues(log: &WalState, newest: Option<wal::LogId>) -> Result<()> {
    let WalState { first, last, .. } = *log;
    let lost = |what: String| {
        Err(Error::new(
            Code::Corrupt,
            format!(
                "{what}: files of the write-ahead log or of segments are missing; restore them from a backup; nothing \
                 was changed"
            ),
        ))
    };
    match newest {
        None if first.0 > 0 => {
            lost(format!("the log begins at entry {first}, but no segment holds the earlier entries"))
        }
        Some(log) if first.0 > log.index.0 + 1 => lost(format!(
            "the log begins at entry {first}, but the newest segment ends with entry {}",
            log.index
        )),
        Some(log) if last.is_none_or(|last| last < log) => {
            lost(format!("the log ends before entry {}, the last entry of the newest segment", log.index))
        }
        _ => Ok(()),
    }
}

/// Applies what the log knows to be committed, a few megabytes at a time: openraft's own replay reads 64
/// entries whatever their size.
pub(super) fn replay(
    wal: &Wal,
    log: &LogStore,
    state_machine: &mut StateMachine,
    sabotage: Sabotage,
) -> Result<()> {
    let WalState { committed, last, .. } = wal.state();
    // A member may know that more is committed than it has on disk itself: the rest comes from its peers.
    apply_before(committed.min(last).map_or(0, |id| id.index.0 + 1), log, state_machine, sabotage)
}

/// Applies the log's entries before the one at `end`, from where the state machine is.
pub(super) fn apply_before(
    end: u64,
    log: &LogStore,
    state_machine: &mut StateMachine,
    sabotage: Sabotage,
) -> Result<()> {
    const CHUNK_BYTES: usize = 8 << 20;
    let mut next = state_machine.applied().map_or(0, |id| id.index + 1);

    while next < end {
        let entries =
            log.entries(next, end, CHUNK_BYTES).map_err(|e| Error::io("reading the log for replay", &e))?;
        if entries.is_empty() {
            return Err(Error::new(
                Code::Corrupt,
                format!("cannot replay the log up to index {end}: entry {next} is missing"),
            ));
        }
        for entry in entries {
            next = entry.log_id.index + 1;
            if is_planted(sabotage.replay_twice) && next == end {
                state_machine.apply_entry(entry.clone())?;
            }
            state_machine.apply_entry(entry)?;
        }
    }
    Ok(())
}
