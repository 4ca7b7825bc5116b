//! Which file remembers how far a log was followed, and that one monitor at a time uses it.

use std::{
    collections::BTreeSet,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use verify::{Followed, file_stem};

use super::Monitor;
use crate::{Failure, guard, home, verify::visitor::servers::Servers};

/// A state file, locked until this is dropped.
pub(super) struct StateFile {
    pub path: PathBuf,
    /// The log's file for no watched keys. Its keys and checkpoint hold for a new list of watched keys, too.
    pub unwatched: Option<PathBuf>,
    /// The origin that names the default files.
    pub name: String,
    _lock: Box<dyn Send + Sync>,
}

/// Which logs the monitor's URLs showed, unless the user names the log or the state file.
pub(super) fn servers(Monitor { env, args, urls, .. }: &Monitor<'_>) -> Result<Servers, Failure> {
    if args.state.is_some() || args.origin.is_some() {
        return Ok(Servers::default());
    }
    let directory = home::directory("monitors")?;
    let mut servers = Servers::load(env, &directory, &urls.join(","))?;
    // Up to 0.1.6, the list of URLs had one file.
    servers.add_shared(env, directory.join(digest(urls) + ".origin"))?;
    Ok(servers)
}

impl StateFile {
    /// The file of the log that calls itself `origin`. Fails if `servers` showed another log before.
    ///
    /// Default files go by the origin that the URLs showed first. A restored log would otherwise pass as a first visit.
    pub fn lock(monitor: &Monitor<'_>, servers: &Servers, origin: &str) -> Result<Self, Failure> {
        let env = &monitor.env;
        let mut name = origin.to_owned();
        if let Some(&first) = servers.earlier_origins(origin).first()
            && is_meant(monitor, first, origin)?
        {
            if followed_origin(monitor, first)?.as_deref() != Some(origin) {
                servers.check(origin)?;
            }
            first.clone_into(&mut name);
        }
        let (path, unwatched) = paths(monitor, &name)?;
        // A file that is refused gets no lock file beside it.
        guard::check_state(&path)?;
        Followed::load(&*env.io, &path).map_err(|error| Failure::Undecided(error.to_string()))?;
        let made = path.parent().map_or(Ok(()), |dir| env.io.create_dir_all(dir));
        match made.and_then(|()| env.io.lock(&path.with_added_extension("lock"))) {
            Ok(lock) => Ok(Self { path, unwatched, name, _lock: lock }),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                Err(failed(&path, "another monitor is using it"))
            }
            Err(error) => Err(failed(&path, error)),
        }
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

/// Whether the user still means the log that began as `first`, and not `origin`. A user who has followed `origin` before,
/// and pins no key of the first log, has moved on.
fn is_meant(monitor: &Monitor<'_>, first: &str, origin: &str) -> Result<bool, Failure> {
    let keys = &monitor.pinned.keys;
    let has_key_of = |origin: &str| keys.iter().any(|key| key.name() == origin);
    Ok(keys.is_empty()
        || has_key_of(first)
        || followed_origin(monitor, first)?.is_some_and(|followed| has_key_of(&followed))
        || followed_origin(monitor, origin)?.is_none())
}

/// The origin of the checkpoint in the state file that is named after `name`. They differ after a restore.
fn followed_origin(monitor: &Monitor<'_>, name: &str) -> Result<Option<String>, Failure> {
    let followed = Followed::load(&*monitor.env.io, &paths(monitor, name)?.0);
    let followed = followed.map_err(|error| Failure::Undecided(error.to_string()))?;
    Ok(followed.map(|followed| followed.remembered().checkpoint().origin().to_owned()))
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
