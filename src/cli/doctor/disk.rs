//! The disk under the data directory: what kind it is, how much room it has, and how long it takes to make a write durable.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    time::Duration,
};

use base::{
    config::{Config, WalIo},
    data_dir::files::LOCK_FILE,
    env::{AlignedBuffer, BLOCK_BYTES, real::is_in_memory},
};
use store::wal;
use tokio::time::Instant;

use super::{Finding, size};

/// How long writes are timed.
const TIMED_FOR: Duration = Duration::from_millis(500);

/// The file that is written over and over; so much room is needed for a moment.
const FILE_BYTES: usize = 4 << 20;

/// No disk keeps a block in less; a memory or a disk that says so too early does.
const DURABLE_MIN: Duration = Duration::from_micros(8);

/// From here on a lone writer is served less than a hundred times a second.
const SLOW: Duration = Duration::from_millis(10);

/// File systems by the numbers of linux/magic.h, with what somebody should know who keeps a ledger there.
const KINDS: [(u32, &str, &str); 6] = [
    (0x6969, "NFS", "its server decides what is durable, and a node waits for the network with each write"),
    (0xff53_4d42, "CIFS", "its server decides what is durable"),
    (0xfe53_4d42, "SMB", "its server decides what is durable"),
    (0x794c_7630, "a container's own layer", "what is there is gone with the container"),
    (0x0102_1997, "9P", "a virtual machine's shared folder makes no promise of durability"),
    (0x6573_5546, "FUSE", "the program behind it decides what is durable"),
];

/// Whether a node runs on this directory. Its lock is not touched: a node that starts in this moment would give up.
pub(super) fn is_in_use(data_dir: &Path) -> bool {
    let Ok(lock) = fs::metadata(data_dir.join(LOCK_FILE)) else { return false };
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    let inode = format!(":{}", lock.ino());
    locks.lines().any(|line| line.split_whitespace().any(|word| word.ends_with(&inode)))
}

/// The directory, or where it is going to be made.
fn existing(data_dir: &Path) -> PathBuf {
    let dirs = data_dir.ancestors().filter(|dir| !dir.as_os_str().is_empty());
    dirs.into_iter().find(|dir| dir.is_dir()).unwrap_or(Path::new(".")).to_owned()
}

pub(super) fn examine(config: &Config, runs: bool) -> Vec<Finding> {
    let (data_dir, dir) = (&config.node.data_dir, existing(&config.node.data_dir));
    let mut findings = vec![match (runs, data_dir.is_dir()) {
        (true, _) => Finding::good(
            "data",
            format!("a node runs on {}: it shares what is measured here", data_dir.display()),
        ),
        (_, true) => {
            Finding::good("data", format!("{} is there, and no node runs on it", data_dir.display()))
        }
        _ => {
            Finding::good("data", format!("{} is going to be made in {}", data_dir.display(), dir.display()))
        }
    }];
    findings.extend(kind(&dir));
    let (room, has_room) = room(config, &dir);
    findings.push(room);
    if has_room {
        findings.extend(writes(config, &dir));
    }
    findings
}

fn kind(dir: &Path) -> Option<Finding> {
    const WHAT: &str = "file system";
    let place = "put node.data_dir on a disk of this machine";
    if is_in_memory(dir) {
        return Some(Finding::bad(
            WHAT,
            "it is in memory: all of the ledger is gone when the machine stops",
            place,
        ));
    }
    let magic = rustix::fs::statfs(dir).ok()?.f_type as u32;
    let (_, name, means) = KINDS.iter().find(|(kind, ..)| *kind == magic)?;
    Some(Finding::doubtful(WHAT, format!("{name}: {means}"), place))
}

fn room(config: &Config, dir: &Path) -> (Finding, bool) {
    const WHAT: &str = "room";
    let stat = match rustix::fs::statvfs(dir) {
        Ok(stat) => stat,
        Err(error) => return (Finding::bad(WHAT, format!("unknown: {error}"), "look at the disk"), false),
    };
    let free = stat.f_bavail.saturating_mul(stat.f_frsize);
    let (stop, start) = (config.wal.disk_free_bytes_min, config.wal.free_bytes_to_start());
    let advice =
        "make room, or take a larger disk: a ledger only grows (about 1.7 bytes for each byte of records)";
    if free < start.max(stop) {
        let found = format!("{} are free: below {} writes are refused", size(free), size(start.max(stop)));
        return (Finding::bad(WHAT, found, advice), free > start);
    }
    let records = (free - stop) as f64 / 1.7;
    let found = format!(
        "{} are free: room for about {} of records that do not compress, with an archive on this disk",
        size(free),
        size(records as u64)
    );
    match free < 8 * stop.max(1 << 30) {
        true => (Finding::doubtful(WHAT, found, advice), true),
        false => (Finding::good(WHAT, found), true),
    }
}

/// A file without a name, which nobody sees and which is gone with the process; and whether its writes are durable by
/// themselves.
#[cfg(target_os = "linux")]
fn open_unnamed(dir: &Path, is_direct: bool) -> io::Result<(File, bool)> {
    use std::{fs::OpenOptions, os::unix::fs::OpenOptionsExt};

    use rustix::fs::{OFlags, fcntl_setfl};

    let flags = if is_direct { libc::O_DIRECT | libc::O_DSYNC } else { 0 };
    let opened = OpenOptions::new().read(true).write(true).custom_flags(libc::O_TMPFILE | flags).open(dir);
    let (file, writes_through) = match opened {
        // Some file systems have no such files: there it loses its name at once.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EISDIR)) => {
            let file = tempfile::tempfile_in(dir)?;
            if is_direct {
                fcntl_setfl(&file, OFlags::DIRECT)?;
            }
            (file, false)
        }
        opened => (opened?, is_direct),
    };
    fill(&file)?;
    Ok((file, writes_through))
}

/// The log uses direct I/O on Linux only.
#[cfg(not(target_os = "linux"))]
fn open_unnamed(dir: &Path, is_direct: bool) -> io::Result<(File, bool)> {
    if is_direct {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let file = tempfile::tempfile_in(dir)?;
    fill(&file)?;
    Ok((file, false))
}

fn writes(config: &Config, dir: &Path) -> Vec<Finding> {
    const WHAT: &str = "direct I/O";
    let mut findings = Vec::new();
    let (file, writes_through) = match open_unnamed(dir, true) {
        Ok(opened) => {
            findings.push(Finding::good(WHAT, "it works: the log is written past the page cache"));
            opened
        }
        Err(why) => {
            let found = format!("it does not work here ({why})");
            findings.push(match config.wal.io {
                WalIo::Direct => Finding::bad(
                    WHAT,
                    format!("{found}, and wal.io = \"direct\" insists on it"),
                    "set wal.io = \"auto\", or take another file system",
                ),
                WalIo::Buffered => {
                    Finding::good(WHAT, format!("{found}, and wal.io = \"buffered\" does without"))
                }
                _ => Finding::doubtful(
                    WHAT,
                    format!("{found}: each write takes a sync of its own"),
                    "ext4 and XFS on a disk of this machine have it",
                ),
            });
            match open_unnamed(dir, false) {
                Ok(opened) => opened,
                Err(error) => {
                    let found = format!("no file can be written in {}: {error}", dir.display());
                    let advice = "give the user that the node runs as the right to write there, and run this as that user";
                    findings.push(Finding::bad("writes", found, advice));
                    return findings;
                }
            }
        }
    };
    findings.push(match time_writes(&file, writes_through) {
        Ok(times) => durable(config, &times),
        Err(error) => {
            Finding::bad("writes", format!("the disk fails: {error}"), "replace it before a ledger is there")
        }
    });
    findings.push(uring(config));
    findings
}

/// Blocks that were never written are slower, and the log's are not such.
fn fill(file: &File) -> io::Result<()> {
    let zeros = AlignedBuffer::zeros(FILE_BYTES);
    file.write_all_at(zeros.bytes(), 0)?;
    file.sync_data()
}

/// How long it takes each time until a block is durable, in order.
fn time_writes(file: &File, writes_through: bool) -> io::Result<Vec<Duration>> {
    let (block, begun) = (AlignedBuffer::zeros(BLOCK_BYTES), Instant::now());
    let mut times = Vec::new();
    while begun.elapsed() < TIMED_FOR || times.len() < 3 {
        let before = Instant::now();
        let offset = times.len() * BLOCK_BYTES % FILE_BYTES;
        file.write_all_at(block.bytes(), offset as u64)?;
        if !writes_through {
            file.sync_data()?;
        }
        times.push(before.elapsed());
    }
    times.sort_unstable();
    Ok(times)
}

fn durable(config: &Config, times: &[Duration]) -> Finding {
    const WHAT: &str = "writes";
    let (middle, high) = (times[times.len() / 2], times[times.len() * 99 / 100]);
    let a_second = (1.0 / middle.as_secs_f64()) as u64;
    let found = format!(
        "4 KiB are durable after {middle:.0?}, 99 % of them within {high:.0?}: one client that waits for each answer writes \
         less than {a_second} records a second; many at once share a write"
    );
    if middle < DURABLE_MIN {
        let advice =
            "find out whether the disk, or the hypervisor under it, keeps what it says when the power fails";
        return Finding::doubtful(WHAT, format!("{found}. No disk is that fast"), advice);
    }
    // A leader that waits for its disk for so long sends no heartbeat that counts.
    if high > Duration::from_millis(config.consensus.election_timeout_ms) {
        let advice = "take a faster disk, or raise consensus.election_timeout_ms: leaders would be replaced for their disk";
        return Finding::bad(WHAT, found, advice);
    }
    match middle > SLOW {
        true => Finding::doubtful(
            WHAT,
            found,
            "take a disk with a protected cache (most NVMe disks for servers have one)",
        ),
        false => Finding::good(WHAT, found),
    }
}

fn uring(config: &Config) -> Finding {
    const WHAT: &str = "io_uring";
    match (wal::try_uring(), config.wal.io) {
        (Ok(()), WalIo::Uring) => Finding::good(WHAT, "it works, and large groups of the log go through it"),
        (Ok(()), _) => {
            Finding::good(WHAT, "it works; wal.io = \"uring\" would use it, which gains in bulk loads only")
        }
        (Err(why), WalIo::Uring) => Finding::doubtful(
            WHAT,
            format!("it cannot be used ({why}): ordinary writes take its place"),
            "allow it (kernel.io_uring_disabled, the container's seccomp profile, LimitMEMLOCK), or set wal.io = \"auto\"",
        ),
        (Err(why), _) => {
            Finding::good(WHAT, format!("it cannot be used ({why}), and wal.io does not ask for it"))
        }
    }
}
