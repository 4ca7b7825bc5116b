//! When somebody last took a backup from this node, and of how much (`data_dir/last-backup`), so that alerts can tell when
//! there has been none for too long.
//!
//! Advice and no promise: whoever takes one says so, and a file that cannot be read is as none.

use std::{path::PathBuf, time::Duration};

use base::{
    data_dir::{SmallFile, files::LAST_BACKUP_FILE},
    env::Env,
};
use parking_lot::Mutex;
use types::{Seq, TimestampMs, error::Result};

/// When the last backup was taken, and how far it reached.
#[derive(Debug)]
pub(super) struct LastBackup {
    env: Env,
    data_dir: PathBuf,
    last: Mutex<Option<(TimestampMs, Seq)>>,
}

impl LastBackup {
    pub(super) fn open(env: &Env, data_dir: PathBuf) -> Self {
        let last = Mutex::new(read(env, &data_dir));
        Self { env: env.clone(), data_dir, last }
    }

    /// How long ago it was taken, and one past the last record in it.
    pub(super) fn get(&self) -> Option<(Duration, Seq)> {
        let (at_ms, end) = (*self.last.lock())?;
        Some((Duration::from_millis(self.env.clock.now_ms().saturating_sub(at_ms)), end))
    }

    /// There is one, as of now, of all records before `end`.
    ///
    /// # Errors
    /// `Io`, `DiskFull`: it is known until the node stops.
    pub(super) fn note(&self, end: Seq) -> Result<()> {
        let mut last = self.last.lock();
        let now_ms = self.env.clock.now_ms();
        *last = Some((now_ms, end));
        SmallFile::new(&*self.env.io, &self.data_dir, LAST_BACKUP_FILE)
            .replace(format!("{now_ms} {end}\n").as_bytes())
    }
}

fn read(env: &Env, data_dir: &std::path::Path) -> Option<(TimestampMs, Seq)> {
    let bytes = SmallFile::new(&*env.io, data_dir, LAST_BACKUP_FILE).read().ok()??;
    let (at_ms, end) = std::str::from_utf8(&bytes).ok()?.trim().split_once(' ')?;
    Some((at_ms.parse().ok()?, Seq(end.parse().ok()?)))
}

#[cfg(test)]
mod tests {
    use base::env::real::real_env;

    use super::*;

    #[test]
    fn the_newest_is_known_after_a_restart() {
        let (home, env) = (tempfile::tempdir().unwrap(), real_env());
        let open = || LastBackup::open(&env, home.path().to_owned());
        assert_eq!(open().get(), None);
        for end in [7, 1_234_567] {
            open().note(Seq(end)).unwrap();
            let (age, known) = open().get().unwrap();
            assert!(known == Seq(end) && age < Duration::from_secs(60), "{age:?} {known}");
        }
        std::fs::write(home.path().join(LAST_BACKUP_FILE), "half a num").unwrap();
        assert_eq!(open().get(), None);
    }
}
