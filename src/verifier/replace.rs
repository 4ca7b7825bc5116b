//! Writes a file that a user has named, so that a failed or interrupted run leaves the old one as it was.
//!
//! All programs use this module. It is in this crate because the verifier depends on no other that does I/O.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

/// The mode of a new file that only its owner may read.
pub const PRIVATE: u32 = 0o600;
/// The mode of a new file that the umask alone restricts.
pub const SHARED: u32 = 0o666;

/// As many symbolic links as Linux follows.
const LINKS_MAX: usize = 40;

/// The regular file that `path` leads to, which need not exist. `None` for what a rename must not replace: a pipe, a
/// device, or an open descriptor such as `/dev/stdout`, even if the shell has redirected that to a file.
#[must_use]
pub fn target(path: &Path) -> Option<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        let folder = folder_of(&path);
        let is_descriptors = |real: PathBuf| real.starts_with("/proc") || real == Path::new("/dev/fd");
        if folder.canonicalize().is_ok_and(is_descriptors) {
            return None;
        }
        match fs::read_link(&path) {
            Ok(next) => path = folder.join(next),
            Err(_) => return (path.is_file() || !path.exists()).then_some(path),
        }
    }
    None
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Opens what has no [`target`].
///
/// # Errors
/// Those of the system.
pub fn open_in_place(path: &Path) -> io::Result<File> {
    // Appending keeps what a file behind `>>` already has. A disk that is opened so would be written past its end.
    File::options().write(true).append(path.is_file()).open(path)
}

/// Gives `draft` the owner and the mode of the file that it is going to replace, if there is one.
pub fn inherit(draft: &File, replaced: &Path) {
    #[cfg(unix)]
    if let Ok(older) = replaced.metadata() {
        use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
        // Only root can give a file away, and not every file system has permissions.
        let _ = fchown(draft, None, Some(older.gid()));
        let _ = draft.set_permissions(fs::Permissions::from_mode(older.mode() & 0o777));
        let _ = fchown(draft, Some(older.uid()), None);
    }
}

/// Replaces the file at `path` by what `fill` writes, once that is complete and on disk. A new file gets `mode`.
///
/// # Errors
/// Those of `fill` and of the system. A regular file is then as it was.
pub fn write(path: &Path, mode: u32, fill: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
    let Some(target) = target(path) else { return fill(&open_in_place(path)?) };
    let (file, draft) = create_draft(&target, mode)?;
    let written = fill(&file).and_then(|()| {
        inherit(&file, &target);
        file.sync_all()?;
        fs::rename(&draft, &target)
    });
    written.inspect_err(|_| drop(fs::remove_file(&draft)))
}

/// Tells before a long run whether [`write()`] can begin, and changes nothing.
///
/// # Errors
/// Those of the system.
pub fn check(path: &Path) -> io::Result<()> {
    match target(path) {
        Some(target) => fs::remove_file(create_draft(&target, PRIVATE)?.1),
        None if path.is_dir() => Err(ErrorKind::IsADirectory.into()),
        // Opening and closing a pipe would end its reader.
        None => Ok(()),
    }
}

fn create_draft(target: &Path, mode: u32) -> io::Result<(File, PathBuf)> {
    let exists = target.exists();
    if exists {
        // A rename would replace even a file that its owner has made read-only.
        File::options().write(true).open(target)?;
    }
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, if exists { PRIVATE } else { mode });
    let (folder, mut number) = (folder_of(target), 0_u64);
    loop {
        let draft = folder.join(format!(".scribe-{number}.part"));
        match options.write(true).create_new(true).open(&draft) {
            Ok(file) => return Ok((file, draft)),
            // Another run is writing this draft, or was killed.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            Err(error) => {
                let what = format!("cannot create a file in {}: {error}", folder.display());
                return Err(io::Error::new(error.kind(), what));
            }
        }
    }
}
