//! The reserve: the room below `wal.disk_free_bytes_min`. Retention may use it, because retention frees the disk.
//!
//! ```text
//!  0 ◄── kept for a restart ──► ◄── retention's ──► wal.disk_free_bytes_min ◄── clients' ──►  free bytes
//! ```

use std::{path::Path, time::Duration};

use base::{config::WalConfig, env::Io};
use types::error::{Code, Error, Result};

/// What retention may take of a disk.
#[derive(Clone, Copy, Debug)]
pub struct Reserve {
    kept_bytes: u64,
}

impl Reserve {
    /// Of a node with these settings. One that writes until nothing is left keeps nothing for a restart either.
    #[must_use]
    pub fn new(config: &WalConfig) -> Self {
        Self { kept_bytes: config.free_bytes_to_start().min(config.disk_free_bytes_min) }
    }

    /// The free space that retention leaves.
    #[must_use]
    pub const fn kept_bytes(self) -> u64 {
        self.kept_bytes
    }

    /// Whether retention may write `bytes` to the disk of `dir`. It may if the disk does not say how much is free.
    ///
    /// # Errors
    /// [`Code::DiskFull`] if that would take the room for a restart.
    pub fn check(self, io: &dyn Io, dir: &Path, bytes: u64) -> Result<()> {
        let (kept, needed) = (self.kept_bytes, self.kept_bytes.saturating_add(bytes));
        let Some(free) = io.free_bytes(dir).ok().filter(|free| *free < needed) else { return Ok(()) };
        let why = format!(
            "the disk of {} has {free} bytes free, but retention needs {needed}, including {kept} reserved for a restart. \
             Retention resumes automatically once you free some space or grow the disk",
            dir.display()
        );
        Err(Error::new(Code::DiskFull, why).retry_after(Duration::from_secs(5)))
    }
}

#[cfg(test)]
mod tests {
    use base::sim::SimIo;

    use super::*;

    #[test]
    fn one_log_file_and_8_mib_stay_free() {
        // The watermark, what is free, what is to be written, all in MiB; and whether it may be.
        for (watermark, free, bytes, may) in [
            (512, 511, 439, true),
            (512, 511, 440, false),
            (512, 72, 0, true),
            (512, 71, 0, false),
            (72, 73, 1, true),
            (0, 1, 1, true),
            (0, 1, 2, false),
        ] {
            let mut config = WalConfig::default();
            config.disk_free_bytes_min = watermark << 20;
            let disk = SimIo::new(1);
            disk.set_capacity(Some(free << 20));
            let checked = Reserve::new(&config).check(&disk, Path::new("/"), bytes << 20);
            assert_eq!(checked.map_err(|error| error.code()), may.then_some(()).ok_or(Code::DiskFull));
        }
    }
}
