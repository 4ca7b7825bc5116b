//! Whether a program may still add to a file. A logger's buffer ends anywhere, so the last event of such a file may be unfinished.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs::{self, File, Metadata},
    io::{self, Seek},
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
};

use base::env::real::real_env;

/// A file that has not changed for so long is finished, unless a program has it open for writing.
const RECENT_SECS: i64 = 3_600;

/// For so long, an open file may get more lines for its last event. Half a line waits for as long as the file is open. This is also
/// how far a file server's clock may be ahead.
const QUIET_SECS: i64 = 86_400;

/// The files that this machine's programs have open for writing: by each file's name, the links to it in `/proc`. Only root sees
/// those of other users.
#[derive(Default)]
pub(super) struct OpenFiles(BTreeMap<OsString, Vec<PathBuf>>);

impl OpenFiles {
    pub(super) fn list() -> Self {
        let entries =
            |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut open = Self::default();
        for link in entries("/proc".into()).flat_map(|process| entries(process.join("fd"))) {
            if let Ok(target) = link.read_link()
                && let Some(name) = target.file_name().filter(|_| target.is_absolute())
                && link.symlink_metadata().is_ok_and(|link| link.mode() & 0o200 != 0)
            {
                open.0.entry(name.to_owned()).or_default().push(link);
            }
        }
        open
    }

    fn has(&self, path: &Path, about: &Metadata) -> bool {
        let is_same = |open: Metadata| (open.dev(), open.ino()) == (about.dev(), about.ino());
        let links = path.canonicalize().ok().and_then(|path| self.0.get(path.file_name()?));
        links.into_iter().flatten().any(|link| link.metadata().is_ok_and(is_same))
    }

    /// Whether the file at `path` may grow. Leaves `file` at its start.
    pub(super) fn may_grow(&self, path: &Path, mut file: &File, about: &Metadata) -> io::Result<bool> {
        // A program can set the time of modification into the future, but not that of the inode's change.
        let changed_secs = about.mtime().min(about.ctime());
        let age_secs = ((real_env().clock.now_ms() / 1_000) as i64).saturating_sub(changed_secs);
        let may_grow = (-QUIET_SECS..RECENT_SECS).contains(&age_secs)
            || self.has(path, about) && (age_secs < QUIET_SECS || !ends_line(file, about)?);
        let is_growing = may_grow && input::files::is_plain(file)?;
        file.rewind().map(|()| is_growing)
    }
}

/// In UTF-8 or UTF-16.
fn ends_line(file: &File, about: &Metadata) -> io::Result<bool> {
    let mut end = [0; 2];
    let count = file.read_at(&mut end, about.len().saturating_sub(2))?;
    Ok(matches!(end[..count], [.., b'\n'] | [b'\n', 0]))
}
