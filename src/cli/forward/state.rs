//! The forwarder's state file: a cluster's id, the first position that the receiver may lack, and a cursor for the history before it.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::mpsc::Receiver,
    time::Duration,
};

use base::env::{Env, read_small, real::real_env, replace_small};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{Failure, bar, guard};

const VERSION: u32 = 1;
const BYTES_MAX: u64 = 4 << 10;

/// A save takes two syncs. Without a pause, the saves of a backlog would take a quarter of the forwarder's CPU time.
const SAVE_PAUSE: Duration = Duration::from_millis(100);

/// Advice for a state that cannot be used.
pub(super) const START_OVER: &str = "use a new --state file, and choose where to begin with --since";

/// Where forwarding resumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub cluster_id: String,
    pub next: u64,
    /// Lets the server notice a rollback, which keeps the cluster's id. A server of 0.1.6 gives none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seen: Option<String>,
}

/// The content of the file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Saved {
    version: u32,
    #[serde(flatten)]
    position: Position,
    /// Of the query, which may name what is secret.
    #[serde(default)]
    query_digest: String,
}

/// A state file, locked until this is dropped.
pub(super) struct StateFile {
    env: Env,
    path: PathBuf,
    query_digest: String,
    saved: Option<Position>,
    _lock: Box<dyn Send + Sync>,
}

impl StateFile {
    /// Locks the file, and reads it if it exists.
    pub fn open(path: &Path, query: &str) -> Result<(Self, Option<Position>), Failure> {
        let env = real_env();
        let refused = |why: String| Failure::Usage(format!("the state file {} {why}", path.display()));
        let read = || match read_small(&*env.io, path, BYTES_MAX) {
            Ok(bytes) => decode(&bytes).map(Some).map_err(refused),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(refused(format!("cannot be read: {error}"))),
        };
        // A file that is refused gets no lock file beside it.
        guard::check_state(path)?;
        read()?;
        let made = path
            .parent()
            .filter(|dir| !dir.as_os_str().is_empty())
            .map_or(Ok(()), |dir| env.io.create_dir_all(dir));
        let lock =
            made.and_then(|()| env.io.lock(&path.with_added_extension("lock"))).map_err(
                |error| match error.kind() {
                    ErrorKind::WouldBlock => refused("is in use by another forwarder".to_owned()),
                    _ => refused(format!("cannot be locked: {error}")),
                },
            )?;
        let saved = read()?;
        let query_digest = blake3::hash(query.as_bytes()).to_hex()[..16].to_owned();
        if let Some(saved) = saved.as_ref().filter(|saved| saved.query_digest != query_digest) {
            let next = saved.position.next;
            bar::say(&format!(
                "warning: the query has changed, and applies only from position {next} on. For older events, {START_OVER}"
            ));
        }
        let file = Self { env, path: path.to_owned(), query_digest, saved: None, _lock: lock };
        Ok((file, saved.map(|saved| saved.position)))
    }

    /// Saves positions until their sender is dropped. Of those that came during a save and its pause only the last is saved, so the
    /// disk never slows the requests. Dropping the sender ends the pause. Returns the last position that it has saved.
    pub fn keep_saving(mut self, positions: Receiver<Position>) -> Result<Option<Position>, Failure> {
        let mut due = Instant::now();
        while let Ok(mut newest) = positions.recv() {
            while let Ok(next) = positions.recv_timeout(due.saturating_duration_since(Instant::now())) {
                newest = next;
            }
            if self.saved.as_ref() == Some(&newest) {
                continue;
            }
            let saved = Saved { version: VERSION, position: newest, query_digest: self.query_digest.clone() };
            let text = serde_json::to_string(&saved).unwrap_or_default() + "\n";
            replace_small(&*self.env.io, &*self.env.rng, &self.path, text.as_bytes()).map_err(|error| {
                let path = self.path.display();
                Failure::Undecided(format!(
                    "cannot save the state file {path}: {error}; the next run repeats some events"
                ))
            })?;
            (self.saved, due) = (Some(saved.position), Instant::now() + SAVE_PAUSE);
        }
        Ok(self.saved)
    }
}

fn decode(bytes: &[u8]) -> Result<Saved, String> {
    match serde_json::from_slice::<Saved>(bytes) {
        Ok(saved) if saved.version == VERSION => Ok(saved),
        Ok(_) => Err("is from a newer version of scribe: upgrade scribe".to_owned()),
        Err(_) => Err(format!("is damaged, or not a forwarder's: {START_OVER}")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    #[test]
    fn the_last_position_is_kept_and_only_one_forwarder_has_the_file() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("new/siem.state");
        let (file, saved) = StateFile::open(&path, "{}").unwrap();
        assert_eq!(saved, None);
        assert!(StateFile::open(&path, "{}").err().unwrap().message().unwrap().contains("in use"));
        let (positions, to_save) = channel();
        let position = |next| Position { cluster_id: "c".into(), next, seen: Some("s".into()) };
        (1..=3).for_each(|next| positions.send(position(next)).unwrap());
        drop(positions);
        file.keep_saving(to_save).unwrap();
        assert_eq!(StateFile::open(&path, "{}").unwrap().1, Some(position(3)));
    }

    #[test]
    fn version_1_is_read_and_no_part_of_it() {
        let text = br#"{"version":1,"cluster_id":"c","next":32,"query_digest":"00"}"#;
        assert_eq!(decode(text).unwrap().position, Position { cluster_id: "c".into(), next: 32, seen: None });
        assert!((0..text.len()).all(|end| decode(&text[..end]).is_err()));
    }
}
