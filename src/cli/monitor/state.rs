//! Which file remembers how far a log was followed, and that one monitor at a time uses it.

use std::{
    collections::BTreeSet,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use base::env::{read_small, replace_small};
use verify::{Followed, file_stem};

use super::Monitor;
use crate::cli::{Failure, home};

const ORIGIN_BYTES_MAX: u64 = 1 << 20;

/// A state file, locked until this is dropped.
pub(super) struct StateFile {
    pub path: PathBuf,
    /// The log's file for no watched keys. Its keys and checkpoint hold for a new list of watched keys, too.
    pub unwatched: Option<PathBuf>,
    /// Why the log is not trusted on first use: the URLs showed another one before.
    replaced: Option<String>,
    _lock: Box<dyn Send + Sync>,
}

impl StateFile {
    /// The file of the log that calls itself `origin`.
    ///
    /// Default files go by the origin that the URLs showed first. A restored or replaced log would otherwise pass as a
    /// first visit.
    pub fn lock(monitor: &Monitor<'_>, origin: &str) -> Result<Self, Failure> {
        let Monitor { env, args, .. } = monitor;
        let (mut name, mut replaced) = (origin.to_owned(), None);
        if args.state.is_none() && args.origin.is_none() {
            let pin = home::directory("monitors")?.join(digest(monitor.urls) + ".origin");
            let first = pin_origin(monitor, &pin, origin)?;
            if first != origin && is_meant(monitor, &first)? {
                replaced = Some(format!(
                    "cannot tell: the log {first:?} was replaced by {origin:?}. If this is expected, such as after a \
                     restore, pin the new keys with --keys, or remove {}",
                    pin.display()
                ));
                name = first;
            }
        }
        let (path, unwatched) = paths(monitor, &name)?;
        let made = path.parent().map_or(Ok(()), |dir| env.io.create_dir_all(dir));
        match made.and_then(|()| env.io.lock(&path.with_added_extension("lock"))) {
            Ok(lock) => Ok(Self { path, unwatched, replaced, _lock: lock }),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                Err(failed(&path, "another monitor is using it"))
            }
            Err(error) => Err(failed(&path, error)),
        }
    }

    /// Fails if the log's own list of keys must not be trusted.
    pub fn check_first_use(&self) -> Result<(), Failure> {
        self.replaced.clone().map_or(Ok(()), |why| Err(Failure::Undecided(why)))
    }
}

/// [`StateFile::path`] and [`StateFile::unwatched`] for an origin.
fn paths(Monitor { args, .. }: &Monitor<'_>, origin: &str) -> Result<(PathBuf, Option<PathBuf>), Failure> {
    let default = |suffix: &str| {
        home::directory("monitors").map(|dir| dir.join(format!("{}{suffix}.json", file_stem(origin))))
    };
    Ok(match &args.state {
        Some(path) => (path.clone(), None),
        None if args.watch.is_empty() => (default("")?, None),
        // With a shared position, each monitor would skip the entries that another has looked at.
        None => (default(&format!(".{}", digest(&args.watch)))?, Some(default("")?)),
    })
}

/// Whether the user still means the log that began as `first`. Whoever pins only another log's keys means that one.
fn is_meant(monitor: &Monitor<'_>, first: &str) -> Result<bool, Failure> {
    let keys = &monitor.pinned.keys;
    let has_key_of = |origin: &str| keys.iter().any(|key| key.name() == origin);
    if keys.is_empty() || has_key_of(first) {
        return Ok(true);
    }
    let followed = Followed::load(&*monitor.env.io, &paths(monitor, first)?.0);
    let followed = followed.map_err(|error| Failure::Undecided(error.to_string()))?;
    Ok(followed.is_some_and(|followed| has_key_of(followed.remembered().checkpoint().origin())))
}

/// The origin in the file at `path`, which gets `origin` if it is new.
fn pin_origin(Monitor { env, .. }: &Monitor<'_>, path: &Path, origin: &str) -> Result<String, Failure> {
    let pinned = match read_small(&*env.io, path, ORIGIN_BYTES_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            replace_small(&*env.io, &*env.rng, path, origin.as_bytes()).map(|()| origin.to_owned())
        }
        read => read.map(|pinned| String::from_utf8_lossy(&pinned).into_owned()),
    };
    pinned.map_err(|error| failed(path, error))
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
