//! Whether everything that a data directory is known to have held is there.
//!
//! ```text
//! wal/ ── read ──┐
//! segments/ ─────┼─► does one go on where the other ends, is it as long as `proven` says? ─► both may be opened
//! proven ────────┘
//! ```
//!
//! Takes a directory whose lock is held, gives its log and its segments, read and not changed, but for segments that
//! are gone or cannot be opened, and are brought back from elsewhere. A start that refuses here leaves the disk as it was, so that
//! whoever brings back what is missing finds the node as it was, too.

use std::path::Path;

use base::{
    config::Config,
    data_dir::files::{SEGMENTS_DIR, SIGNING_KEY_FILE, WAL_DIR},
    env::{Env, Io},
};
use replication::{
    raft::check_continues,
    transfer::{from_archive::FromArchive, log_reset::LogReset, startup_repair::StartupRepair},
};
use store::{
    archive::LedgerId,
    sealed::ExistingSegments,
    tree::HighWater,
    wal::{RecoveredWal, Wal, WalOptions},
};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{Identity, options::sealed_options};

/// The files of a data directory, read and found complete.
pub struct CheckedFiles {
    pub segments: ExistingSegments,
    /// How many segments had to be fetched again.
    pub repaired: u64,
    pub log: RecoveredWal,
    pub high_water: Option<HighWater>,
}

/// Reads the segments and the log. A segment that is gone or cannot be opened comes from the `archive` or a member.
///
/// # Errors
/// [`Code::Corrupt`] when something is missing or damaged, [`Code::Io`] when the disk fails.
pub async fn check_files(
    env: &Env,
    config: &Config,
    identity: &Identity,
    archive: Option<FromArchive>,
    wal_options: WalOptions,
) -> Result<CheckedFiles> {
    let data_dir = config.node.data_dir.as_path();
    let repair = StartupRepair {
        io: &env.io,
        dir: &data_dir.join(SEGMENTS_DIR),
        me: identity.node_id,
        cluster: LedgerId::parse(identity.cluster()),
        archive,
        network: &env.network,
        peers: &config.cluster.peers,
        free_bytes_min: config.wal.disk_free_bytes_min,
    };
    let options = sealed_options(config, env);
    let (mut segments, mut repaired) = repair.find_segments(data_dir, options).await?;
    let (log, high_water) = read_log(env, data_dir, &segments, wal_options)?;
    let fetched = repair.fetch_up_to_log(segments.newest(), log.state().first).await?;
    if fetched > 0 {
        drop(segments);
        let (found, also_repaired) = repair.find_segments(data_dir, options).await?;
        (segments, repaired) = (found, repaired + fetched + also_repaired);
    }
    let newest = segments.newest().map(|newest| newest.last_log);
    // The log does not yet reach segments that a catch-up has fetched.
    if !LogReset::new(env.io.clone(), data_dir).has_announced(newest)? {
        check_continues(&log.state(), newest)?;
    }
    if let Some(expected) = high_water {
        check_log(data_dir, &log, expected)?;
    }
    Ok(CheckedFiles { segments, repaired, log, high_water })
}

/// Reads the log and what is known of it and of the `segments`.
///
/// # Errors
/// [`Code::Corrupt`] when something is missing or damaged, [`Code::Io`] when the disk fails.
fn read_log(
    env: &Env,
    data_dir: &Path,
    segments: &ExistingSegments,
    wal_options: WalOptions,
) -> Result<(RecoveredWal, Option<HighWater>)> {
    let expected = HighWater::read(&*env.io, data_dir)?;
    let wal_dir = data_dir.join(WAL_DIR);
    let names = env.io.list(&wal_dir);
    let names = names.map_err(|e| Error::io(format!("listing {}", wal_dir.display()), &e))?;
    // Votes are in the log alone: no segment that was fetched excuses that it is gone.
    if !names.iter().any(|name| name.starts_with("wal-")) {
        // A key is drawn after the log has begun.
        let names = env.io.list(data_dir);
        let names = names.map_err(|e| Error::io(format!("listing {}", data_dir.display()), &e))?;
        let had_begun = names.iter().any(|name| name == SIGNING_KEY_FILE);
        check_first_start(data_dir, had_begun, segments, expected)?;
    }
    Ok((Wal::recover(env, &wal_dir, wal_options)?, expected))
}

/// Whether a directory without a log may begin one: a node's first start may have been cut off.
fn check_first_start(
    data_dir: &Path,
    had_begun: bool,
    segments: &ExistingSegments,
    expected: Option<HighWater>,
) -> Result<()> {
    let sealed = segments.newest().map_or(Seq(0), |newest| newest.end_seq);
    let held = expected.map_or(Seq(0), |expected| expected.size).max(sealed);
    if held > Seq(0) {
        return Err(Error::new(
            Code::Corrupt,
            format!(
                "{} held {held} records but has no write-ahead log: restore wal/ from a backup, or mount its volume; \
                 nothing was changed",
                data_dir.display()
            ),
        ));
    }
    if had_begun {
        base::warn!(
            data_dir = %data_dir.display(),
            "the data directory was used before but holds no log; any records that it had are lost"
        );
    }
    Ok(())
}

/// Whether the log reaches as far as it is known to have been on this disk.
fn check_log(data_dir: &Path, log: &RecoveredWal, expected: HighWater) -> Result<()> {
    let last = log.state().last.map(|last| last.index);
    // Without records nothing is lost: a node may have been cut off as it gave its empty ledger up.
    if expected.log <= last || expected.size == Seq(0) {
        return Ok(());
    }
    let (reached, ends) = (expected.log.unwrap_or_default(), last.map(|last| last.to_string()));
    Err(end_is_missing(
        data_dir,
        expected.size,
        &format!(
            "its log, which had reached entry {reached}, now ends with entry {}",
            ends.as_deref().unwrap_or("none")
        ),
        "; nothing was changed",
    ))
}

/// Whether a sole voter has all the records that it is known to have proven: for what a log does not tell before it
/// is replayed.
///
/// # Errors
/// [`Code::Corrupt`] when it has fewer.
pub fn check_records(data_dir: &Path, known: Seq, applied: Seq) -> Result<()> {
    if known <= applied {
        return Ok(());
    }
    Err(end_is_missing(data_dir, known, &format!("its log has only {applied}"), ""))
}

/// Why a node does not start on a full disk, and what to do.
pub fn no_room_to_start(io: &dyn Io, config: &Config, error: &Error) -> Error {
    let (data_dir, needed) = (config.node.data_dir.as_path(), config.wal.free_bytes_to_start());
    let are = io.free_bytes(data_dir).map_or_else(|_| String::new(), |free| format!(" and has {free}"));
    let message = format!(
        "{}: the disk of {} is full and the node cannot start, not even for reads. It needs {needed} bytes free{are}: \
         free some space and start it again; nothing is lost",
        error.message(),
        data_dir.display()
    );
    Error::new(Code::DiskFull, message)
}

fn end_is_missing(data_dir: &Path, known: Seq, what: &str, unchanged: &str) -> Error {
    Error::new(
        Code::Corrupt,
        format!(
            "{} held {known} records, but {what}: the end of the write-ahead log is missing. Restore wal/ from a \
             backup{unchanged}. To accept the loss instead, remove the file `proven`; verifiers will see that records \
             are gone",
            data_dir.display()
        ),
    )
}
