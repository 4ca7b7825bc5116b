//! How a log is opened.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64},
};

use base::{config::WalConfig, planted::Planted};

use super::{Driver, sink::PIECE_BYTES};

/// How a log is opened.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// What an operator can set.
    pub config: WalConfig,
    /// Who runs the writer.
    pub driver: Driver,
    /// What an entry counts for against `tail_bytes_max`. By default its length.
    pub tail_weight: fn(&[u8]) -> usize,
    /// Size of the pieces in which a large group is written, whole blocks: small ones let a simulation tear
    /// between them. The uring writer has a size of its own.
    #[doc(hidden)]
    pub piece_bytes: usize,
    /// Bugs to plant, to see whether the tests find them. None by default.
    #[doc(hidden)]
    pub sabotage: Sabotage,
    /// While set, [`Driver::Task`] writes nothing. A simulation has one thread, so its disk cannot hang by blocking.
    #[doc(hidden)]
    pub hangs: Arc<AtomicBool>,
    /// Bytes a second that [`Driver::Task`] writes; 0 = no limit.
    #[doc(hidden)]
    pub bytes_per_sec: Arc<AtomicU64>,
    /// Milliseconds that each sync of [`Driver::Task`] takes beside its bytes.
    #[doc(hidden)]
    pub sync_ms: Arc<AtomicU64>,
}

impl WalOptions {
    /// These settings, run by this driver.
    #[must_use]
    pub fn new(config: WalConfig, driver: Driver) -> Self {
        Self {
            config,
            driver,
            tail_weight: <[u8]>::len,
            piece_bytes: PIECE_BYTES,
            sabotage: Sabotage::default(),
            hangs: Arc::default(),
            bytes_per_sec: Arc::default(),
            sync_ms: Arc::default(),
        }
    }
}

/// Bugs that the crash harness must find; empty in a release.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sabotage {
    /// Completes before the group is written.
    pub ack_before_sync: Planted,
    /// Takes files into use without syncing the directory.
    pub skip_dir_sync: Planted,
    /// Tries a failed write or sync again and goes on.
    pub retry_after_error: Planted,
    /// Believes groups and records without checking sums.
    pub skip_sums: Planted,
    /// Moves votes behind appends.
    pub reorder_votes: Planted,
    /// Gives every file the same generation.
    pub reuse_generation: Planted,
    /// Begins files without restating vote and purge point.
    pub skip_opening: Planted,
    /// Frees files when the purge is queued, not when it is durable.
    pub free_early: Planted,
    /// Does not carry the last group over into the next run's file.
    pub skip_carry: Planted,
    /// Takes every bad group for a torn tail.
    pub skip_damage_check: Planted,
}
