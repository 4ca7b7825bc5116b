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
    env::{
        AlignedBuffer, BLOCK_BYTES, Inodes, Io,
        real::{RealIo, is_in_memory},
    },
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
    (0x6969, "NFS", "durability depends on the file server, and every write waits for the network"),
    (0xff53_4d42, "CIFS", "durability depends on the file server"),
    (0xfe53_4d42, "SMB", "durability depends on the file server"),
    (0x794c_7630, "container overlay", "the data is lost when the container is removed"),
    (0x0102_1997, "9P", "a virtual machine's shared folder does not guarantee durability"),
    (0x6573_5546, "FUSE", "durability depends on the FUSE driver"),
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
            format!("a node is running on {}, which may affect these measurements", data_dir.display()),
        ),
        (_, true) => Finding::good("data", format!("{} exists and is not in use", data_dir.display())),
        _ => Finding::good("data", format!("{} will be created in {}", data_dir.display(), dir.display())),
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
    let place = "put node.data_dir on a local disk";
    if is_in_memory(dir) {
        return Some(Finding::bad(
            WHAT,
            "the data directory is in memory: the ledger is lost when the machine stops",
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
        Err(error) => return (Finding::bad(WHAT, format!("unknown: {error}"), "check the disk"), false),
    };
    if RealIo::new().inodes(dir).are_used_up() {
        let advice = "remove other files from that disk, or grow it";
        return (Finding::bad(WHAT, Inodes::USED_UP, advice), false);
    }
    let free = stat.f_bavail.saturating_mul(stat.f_frsize);
    let (stop, start) = (config.wal.disk_free_bytes_min, config.wal.free_bytes_to_start());
    let advice =
        "free up space, or use a larger disk: the ledger grows by about 1.7 bytes per byte of records";
    if free < start.max(stop) {
        let found = format!("{} free: writes are refused below {}", size(free), size(start.max(stop)));
        return (Finding::bad(WHAT, found, advice), free > start);
    }
    let records = (free - stop) as f64 / 1.7;
    let found = format!(
        "{} free: enough for about {} of incompressible records, including an archive on this disk",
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
            findings.push(Finding::good(WHAT, "supported: log writes bypass the page cache"));
            opened
        }
        Err(why) => {
            let found = format!("not supported here ({why})");
            findings.push(match config.wal.io {
                WalIo::Direct => Finding::bad(
                    WHAT,
                    format!("{found}, but wal.io = \"direct\" requires it"),
                    "set wal.io = \"auto\", or use another file system",
                ),
                WalIo::Buffered => {
                    Finding::good(WHAT, format!("{found}, but wal.io = \"buffered\" does not need it"))
                }
                _ => Finding::doubtful(
                    WHAT,
                    format!("{found}: each write needs a separate sync"),
                    "use ext4 or XFS on a local disk",
                ),
            });
            match open_unnamed(dir, false) {
                Ok(opened) => opened,
                Err(error) => {
                    let found = format!("{} is not writable: {error}", dir.display());
                    let advice = "grant the node's user write access, and run scribe doctor as that user";
                    findings.push(Finding::bad("writes", found, advice));
                    return findings;
                }
            }
        }
    };
    findings.push(match time_writes(&file, writes_through) {
        Ok(times) => durable(config, &times),
        Err(error) => Finding::bad(
            "writes",
            format!("disk write failed: {error}"),
            "replace the disk before you store a ledger on it",
        ),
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
        "a durable 4 KiB write takes {middle:.0?} (p99 {high:.0?}). A single sequential client can write at most \
         {a_second} records per second; concurrent clients share disk writes"
    );
    if middle < DURABLE_MIN {
        let advice = "check that the disk and any hypervisor preserve synced writes on power failure";
        return Finding::doubtful(WHAT, format!("{found}. This is too fast for a real sync"), advice);
    }
    // A leader that waits for its disk for so long sends no heartbeat that counts.
    if high > Duration::from_millis(config.consensus.election_timeout_ms) {
        let advice = "use a faster disk, or raise consensus.election_timeout_ms: writes this slow would trigger leader elections";
        return Finding::bad(WHAT, found, advice);
    }
    match middle > SLOW {
        true => Finding::doubtful(
            WHAT,
            found,
            "use a disk with power-loss protection (most NVMe disks for servers have it)",
        ),
        false => Finding::good(WHAT, found),
    }
}

fn uring(config: &Config) -> Finding {
    const WHAT: &str = "io_uring";
    match (wal::try_uring(), config.wal.io) {
        (Ok(()), WalIo::Uring) => Finding::good(WHAT, "available, and used for large log writes"),
        (Ok(()), _) => Finding::good(
            WHAT,
            "available but unused; wal.io = \"uring\" enables it, which only speeds up bulk loads",
        ),
        (Err(why), WalIo::Uring) => Finding::doubtful(
            WHAT,
            format!("unavailable ({why}): falling back to ordinary writes"),
            "allow io_uring (kernel.io_uring_disabled, the container's seccomp profile, LimitMEMLOCK), or set wal.io = \"auto\"",
        ),
        (Err(why), _) => Finding::good(WHAT, format!("unavailable ({why}), and not required by wal.io")),
    }
}
