//! Small files that are read at once, and replaced as a whole or not at all: a crash leaves what was there before.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use super::{Io, OpenMode, Rng};

/// All bytes of a file that has no more than `bytes_max`.
///
/// # Errors
/// What the disk says; `InvalidData` for a larger one.
pub fn read_small(io: &dyn Io, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = io.open(path, OpenMode::Read)?;
    let bytes = file.len()?;
    if bytes > bytes_max {
        return Err(io::Error::new(ErrorKind::InvalidData, "the file is too large to be valid"));
    }
    let mut out = vec![0; bytes as usize];
    file.read_at(&mut out, 0)?;
    Ok(out)
}

/// Puts these bytes in the place of what a file has, and returns when they are on disk. Creates its directory.
///
/// # Errors
/// What the disk says; the file is as it was, or has all of the new bytes and may lose them in a crash.
pub fn replace_small(io: &dyn Io, rng: &dyn Rng, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(io, rng, path, bytes, false)
}

/// As [`replace_small`], and nobody but the file's owner can read it at any time.
///
/// # Errors
/// As [`replace_small`].
pub fn replace_secret(io: &dyn Io, rng: &dyn Rng, path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(io, rng, path, bytes, true)
}

fn replace(io: &dyn Io, rng: &dyn Rng, path: &Path, bytes: &[u8], is_secret: bool) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    io.create_dir_all(dir)?;
    // Two that write at once do not write the same draft.
    let mut draft = path.as_os_str().to_owned();
    draft.push(format!(".{:016x}.tmp", rng.next_u64()));
    let draft = PathBuf::from(draft);
    let write = || {
        let file = io.open(&draft, OpenMode::Buffered)?;
        if is_secret {
            make_private(io, &draft)?;
        } else {
            keep_mode(io, path, &draft);
        }
        file.write_at(bytes, 0)?;
        file.sync()?;
        io.rename(&draft, path)
        // From here on readers find the new bytes.
    };
    if let Err(error) = write() {
        // The draft may not be there; nothing reads it either way.
        let _ = io.remove(&draft);
        return Err(error);
    }
    io.sync_dir(dir)
}

/// Gives `draft` the permissions of the file that it is going to replace, if there is one.
pub fn keep_mode(io: &dyn Io, replaced: &Path, draft: &Path) {
    if let Some((replaced, draft)) = io.native_path(replaced).zip(io.native_path(draft)) {
        // On failure the draft stays private. Some file systems have no permissions.
        let _ = replaced.metadata().and_then(|old| std::fs::set_permissions(draft, old.permissions()));
    }
}

/// Lets only its owner read a file. Call it before anything is written to the file.
///
/// # Errors
/// What the disk says.
pub fn make_private(io: &dyn Io, path: &Path) -> io::Result<()> {
    if let Some(native) = io.native_path(path) {
        use std::os::unix::fs::PermissionsExt;
        std::fs::set_permissions(native, std::fs::Permissions::from_mode(0o600))?;
    }
    Ok(())
}
