//! Which file remembers how far a log was followed, and that one monitor at a time uses it.

use std::{
    collections::BTreeSet,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use base::env::{Env, read_small, replace_small};
use verify::file_stem;

use super::MonitorArgs;
use crate::cli::{Failure, home};

const ORIGIN_BYTES_MAX: u64 = 1 << 20;

/// A state file, locked until this is dropped.
pub(super) struct StateFile {
    pub path: PathBuf,
    /// The log's file for no watched keys. Its keys and checkpoint hold for a new list of watched keys, too.
    pub unwatched: Option<PathBuf>,
    _lock: Box<dyn Send + Sync>,
}

impl StateFile {
    /// The file of the log that calls itself `origin`.
    pub fn lock(env: &Env, args: &MonitorArgs, origin: &str) -> Result<Self, Failure> {
        let default = |suffix: &str| {
            home::directory("monitors").map(|dir| dir.join(format!("{}{suffix}.json", file_stem(origin))))
        };
        let (path, unwatched) = match &args.state {
            Some(path) => (path.clone(), None),
            None if args.watch.is_empty() => (default("")?, None),
            // With a shared position, each monitor would skip the entries that another has looked at.
            None => (default(&format!(".{}", digest(&args.watch)))?, Some(default("")?)),
        };
        let made = path.parent().map_or(Ok(()), |dir| env.io.create_dir_all(dir));
        match made.and_then(|()| env.io.lock(&path.with_added_extension("lock"))) {
            Ok(lock) => Ok(Self { path, unwatched, _lock: lock }),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                Err(failed(&path, "another monitor is using it"))
            }
            Err(error) => Err(failed(&path, error)),
        }
    }
}

/// Refuses a log with another name than these URLs showed first. Default state files go by the log's name, so a replaced log
/// would otherwise pass as a first visit.
pub(super) fn pin_origin(env: &Env, urls: &[String], origin: &str) -> Result<(), Failure> {
    let path = home::directory("monitors")?.join(digest(urls) + ".origin");
    match read_small(&*env.io, &path, ORIGIN_BYTES_MAX) {
        Ok(pinned) if pinned == origin.as_bytes() => Ok(()),
        Ok(pinned) => Err(Failure::Failed(format!(
            "another log has taken the place of {:?}: {origin:?}; if that is intended, as after a restore, remove {}",
            String::from_utf8_lossy(&pinned),
            path.display()
        ))),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            replace_small(&*env.io, &*env.rng, &path, origin.as_bytes()).map_err(|error| failed(&path, error))
        }
        Err(error) => Err(failed(&path, error)),
    }
}

/// A short name for a set of texts.
fn digest(texts: &[String]) -> String {
    let mut hasher = blake3::Hasher::new();
    for text in BTreeSet::from_iter(texts) {
        hasher.update(text.as_bytes()).update(b"\0");
    }
    hasher.finalize().to_hex()[..16].to_owned()
}

fn failed(path: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::Undecided(format!("{}: {why}", path.display()))
}
