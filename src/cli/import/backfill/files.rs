//! The files that the arguments name, with folders read recursively in order of names, and rotated logs oldest first.

use std::{
    collections::BTreeSet,
    fs::{self, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use input::files::{Pattern, age_order};

use super::{fingerprint::Digest, warnings::Warnings};
use crate::{Failure, import::args::is_pipe};

/// What follows the reason why a file is refused.
pub(super) const EXCLUDE: &str = ". To leave a file out, use --exclude NAME";

/// Tells a file from another that has taken its name. The birth time is there because inodes are reused.
pub(super) fn identity(file: &Metadata) -> Digest {
    Digest::of(format!("{} {} {:?}", file.dev(), file.ino(), file.created().ok()).as_bytes())
}

/// Leaves out `state`, the import's own file.
pub(super) fn list(
    args: &super::ImportArgs,
    state: Option<&Path>,
    warnings: &mut Warnings,
) -> Result<Vec<PathBuf>, Failure> {
    let inode = |file: &Metadata| (file.dev(), file.ino());
    let state = state.and_then(|path| path.metadata().ok()).map(|file| inode(&file));
    let (mut files, mut folders) = (Vec::new(), BTreeSet::new());
    let mut paths = args.file.clone();
    // As the shell expands `auth.log*`.
    for rotations in paths.chunk_by_mut(|a, b| age_order(a).0 == age_order(b).0) {
        rotations.sort_by_cached_key(|path| age_order(path));
    }
    let mut stack: Vec<_> = paths.into_iter().rev().map(|path| (path, true)).collect();
    while let Some((path, is_argument)) = stack.pop() {
        let name = path.display().to_string();
        if Pattern::any_ends(&args.exclude, &name) {
            continue;
        }
        let advice = if is_argument { "" } else { EXCLUDE };
        let unreadable =
            |error: io::Error| Failure::Usage(format!("{name}: {error}{advice}. Nothing was written"));
        if is_argument && is_pipe(&path) {
            files.push(path);
            continue;
        }
        if !is_argument && path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")) {
            warnings.add(&name, "skipped because it is hidden; pass its path to import it");
            continue;
        }
        let file = path.metadata().map_err(unreadable)?;
        if file.is_file() {
            files.extend((Some(inode(&file)) != state).then_some(path));
        } else if !file.is_dir() {
            warnings.add(&name, "not a regular file, so it is skipped");
        } else if folders.insert(inode(&file)) {
            let entries = fs::read_dir(&path).map_err(unreadable)?.map(|entry| Ok(entry?.path()));
            let mut entries = entries.collect::<io::Result<Vec<_>>>().map_err(unreadable)?;
            entries.sort_unstable();
            entries.sort_by_cached_key(|path| age_order(path));
            stack.extend(entries.into_iter().rev().map(|path| (path, false)));
        }
    }
    Ok(files)
}
