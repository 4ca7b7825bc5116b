//! Reads, claims or wipes a data directory before its node starts.
//!
//! The identity is durable before other nodes are told of it, or a crash in between would bring up a different node.

use std::path::Path;

use base::{
    config::Config,
    data_dir::{
        Lock, SmallFile, create,
        files::{
            ABANDONING_FILE, ADMIN_KEY_FILE, CATCHING_UP_FILE, HIGH_WATER_FILE, IDENTITY_FILE, KEY_MAP_DIR,
            LAST_ADDRESS_FILE, LAST_BACKUP_FILE, LEASE_FILE, REMOVALS_CHECKPOINT_FILE, SEARCH_DIR,
            SEGMENTS_DIR, SIGNING_KEY_FILE, STAGING_FILE, WAL_DIR,
        },
        identity, lock,
    },
    env::{Env, Io},
};
use types::error::{Code, Error, Result};

use super::{Bootstrap, Identity};

/// What a data directory says of its node.
#[derive(Clone, Debug)]
pub struct ExistingLedger {
    /// The owner of the directory.
    pub identity: Identity,
    /// Whether it holds a log or segments.
    pub has_log: bool,
}

/// Looks at a data directory, which need not exist; changes nothing.
///
/// # Errors
/// [`Code::Corrupt`] when the identity is damaged,
/// [`Code::Io`] when the disk fails.
pub fn inspect(env: &Env, data_dir: &Path) -> Result<Option<ExistingLedger>> {
    let Some(identity) = identity::find(env, data_dir)? else { return Ok(None) };
    Ok(Some(ExistingLedger { has_log: holds_log(env, data_dir)?, identity }))
}

fn holds_log(env: &Env, data_dir: &Path) -> Result<bool> {
    let holds = |dir: &str| {
        let names = env.io.list(&data_dir.join(dir));
        names.map(|names| !names.is_empty()).map_err(|e| Error::io(format!("listing {dir}"), &e))
    };
    Ok(holds(WAL_DIR)? || holds(SEGMENTS_DIR)?)
}

/// Makes an empty data directory this node's, durably; one that is already stays as it is.
///
/// # Errors
/// As [`Node::start`](super::Node::start).
pub fn claim(env: &Env, config: &Config, bootstrap: &Bootstrap) -> Result<Identity> {
    lock_and_identify(env, config, bootstrap).map(|(_lock, identity)| identity)
}

/// As [`claim`], and keeps the directory locked.
pub(super) fn lock_and_identify(
    env: &Env,
    config: &Config,
    bootstrap: &Bootstrap,
) -> Result<(Lock, Identity)> {
    let data_dir = config.node.data_dir.as_path();
    create(&*env.io, data_dir)?;
    let lock = lock(&*env.io, data_dir)?;
    let (claim, fresh) = bootstrap.claim(config);
    Ok((lock, identity::open(env, data_dir, config.node.id, claim, fresh)?))
}

/// Makes a directory without a log that of a node which comes to this cluster, durably, whatever it was before: it may
/// have been a founder's that never began.
///
/// # Errors
/// As [`Node::start`](super::Node::start); [`Code::Internal`] where there is a log of another ledger, which others may
/// count on.
pub fn claim_to_join(env: &Env, config: &Config, cluster_id: &str, incarnation: u64) -> Result<Identity> {
    let bootstrap = Bootstrap::Join { cluster_id: cluster_id.into(), incarnation: Some(incarnation) };
    let found = claim(env, config, &bootstrap)?;
    if found.joined && found.cluster_id == cluster_id {
        return Ok(found);
    }
    let data_dir = config.node.data_dir.as_path();
    let _lock = lock(&*env.io, data_dir)?;
    if holds_log(env, data_dir)? {
        let why = format!("{} holds a log of cluster {}", data_dir.display(), found.cluster_id);
        return Err(Error::new(Code::Internal, format!("{why}, so it cannot join cluster {cluster_id}")));
    }
    let identity = Identity { cluster_id: cluster_id.into(), incarnation, joined: true, ..found };
    identity::write(env, data_dir, &identity)?;
    Ok(identity)
}

/// Empties the data directory of a node that gives its ledger up. After a crash, [`finish_abandoning`] goes on.
///
/// # Errors
/// [`Code::Io`] when the disk fails or another process uses the directory.
pub fn abandon(env: &Env, data_dir: &Path) -> Result<()> {
    let _lock = lock(&*env.io, data_dir)?;
    let io = &*env.io;
    let failed = |e| Error::io(format!("emptying {}", data_dir.display()), &e);
    let marker = SmallFile::new(io, data_dir, ABANDONING_FILE);
    marker.replace(&SmallFile::new(io, data_dir, IDENTITY_FILE).read()?.unwrap_or_default())?;
    for dir in [WAL_DIR, SEGMENTS_DIR, KEY_MAP_DIR, SEARCH_DIR] {
        remove_files(io, &data_dir.join(dir)).map_err(failed)?;
    }
    for name in [
        ADMIN_KEY_FILE,
        LAST_ADDRESS_FILE,
        LAST_BACKUP_FILE,
        LEASE_FILE,
        HIGH_WATER_FILE,
        CATCHING_UP_FILE,
        REMOVALS_CHECKPOINT_FILE,
        SIGNING_KEY_FILE,
        STAGING_FILE,
    ] {
        remove_file(io, &data_dir.join(name)).map_err(failed)?;
    }
    io.sync_dir(data_dir).map_err(failed)?;
    SmallFile::new(io, data_dir, IDENTITY_FILE).remove()?;
    marker.remove()
}

/// Finishes an interrupted [`abandon`]. The marker is a copy of the identity, so it never applies to a ledger that came later.
///
/// # Errors
/// As [`abandon`].
pub fn finish_abandoning(env: &Env, data_dir: &Path) -> Result<()> {
    let marker = SmallFile::new(&*env.io, data_dir, ABANDONING_FILE);
    match marker.read()? {
        None => Ok(()),
        owner if owner == SmallFile::new(&*env.io, data_dir, IDENTITY_FILE).read()? => abandon(env, data_dir),
        Some(_) => marker.remove(),
    }
}

pub(super) fn remove_files(io: &dyn Io, dir: &Path) -> std::io::Result<()> {
    let names = io.list(dir)?;
    for name in &names {
        io.remove(&dir.join(name))?;
    }
    if names.is_empty() { Ok(()) } else { io.sync_dir(dir) }
}

fn remove_file(io: &dyn Io, path: &Path) -> std::io::Result<()> {
    match io.remove(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
