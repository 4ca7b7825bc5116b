//! The state file: every request that imports have sent to a stream, one JSON line each.
//!
//! ```text
//! {"scribe_imports":1}
//! {"send":{"id":7,"parent":6,…,"marks":[…]}}      synced before the request is sent
//! {"stored":{"id":7,"last_seq":4711}}
//! {"finished":ROUND}                              a run with --again is complete
//! ```
//!
//! One file serves all ledgers. A batch names the one before it in its ledger, so the batches form a tree, and a restored
//! ledger is a branch. `ledger` finds the branch that a server has.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use base::wire::text::{Declared, parse_encoding};
use serde::{Deserialize, Serialize};

use super::fingerprint::{Digest, Prefix, Text};
use crate::{Failure, import::decoder::Rules};

const HEADER: &[u8] = b"{\"scribe_imports\":1}\n";

/// Where an input was read, and how.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Source {
    /// The absolute path of the file.
    pub(super) path: String,
    /// The name within a tar archive.
    pub(super) member: Option<String>,
    /// See [`super::files::identity`].
    pub(super) identity: Digest,
    pub(super) file_bytes: u64,
    /// The flags that decide what an event is.
    pub(super) flags: String,
    /// The name of the encoding that was declared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) encoding: Option<String>,
    /// False for a file that is read as 0.1.4 read it.
    #[serde(default)]
    pub(super) has_current_rules: bool,
    /// False for a file that is read as 0.1.6 or an earlier release read it.
    #[serde(default)]
    pub(super) joins_parts: bool,
    /// Whether the end of `text` is an unfinished event, which `all` lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_waiting: bool,
    pub(super) text: Text,
    pub(super) all: Prefix,
    /// Prefixes without the last events, which may turn out to be incomplete when the file grows. Ascending.
    pub(super) complete: Vec<Prefix>,
    /// The prefixes of [`super::copies::SAMPLE_EVENTS`]. Ascending.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) samples: Vec<Prefix>,
    /// See `overlap`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) runs: Vec<super::overlap::Run>,
}

impl Source {
    pub(super) fn read_by(rules: Rules) -> Self {
        Self {
            has_current_rules: rules != Rules::Of0_1_4,
            joins_parts: rules == Rules::Current,
            ..Self::default()
        }
    }

    pub(super) fn encoding(&self) -> Declared {
        parse_encoding(self.encoding.as_ref()?).ok()
    }

    pub(super) fn rules(&self) -> Rules {
        match (self.has_current_rules, self.joins_parts) {
            (false, _) => Rules::Of0_1_4,
            (_, false) => Rules::Of0_1_6,
            _ => Rules::Current,
        }
    }
}

/// How much of an input is in the ledger once a batch is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    /// The same in all marks of a file, however the file grows or is renamed.
    pub(super) file: u64,
    pub(super) stored: Prefix,
    /// The number of events that follow in the batch.
    pub(super) followed_by: u64,
    pub(super) source: Source,
}

/// What identifies the events of a batch in a ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Content {
    pub(super) events: u64,
    /// The sum of the events' digests, which a search can update as its window moves.
    pub(super) sum: Digest,
    pub(super) last: Digest,
}

impl Content {
    pub(super) fn add(&mut self, event: Digest) {
        *self = Self { events: self.events + 1, sum: Digest(self.sum.0.wrapping_add(event.0)), last: event };
    }
}

/// One request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Batch {
    pub(super) id: u64,
    pub(super) parent: Option<u64>,
    pub(super) stream: String,
    pub(super) server: String,
    /// New with each ledger and each restore. An older server does not tell it.
    pub(super) cluster: Option<String>,
    pub(super) idempotency_key: String,
    /// The run with `--again` that the batch belongs to.
    pub(super) round: Option<u64>,
    /// No event of the batch is before this position.
    pub(super) from_seq: u64,
    pub(super) content: Content,
    pub(super) marks: Vec<Mark>,
    /// Only in the file: see [`State::each_remembered`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ids: Option<RememberedIds>,
}

/// Ids that a ledger has once it has a batch, and that no earlier batch names.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RememberedIds {
    /// The paths of `--id-field`.
    pub(super) fields: Vec<String>,
    /// Base64 of 16 bytes for each id.
    pub(super) hashes: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "lines are read and written one at a time")]
pub(super) enum Line {
    Send(Batch),
    /// An API key that may only append can learn that a batch is stored without learning where.
    Stored {
        id: u64,
        last_seq: Option<u64>,
    },
    Finished(u64),
}

#[derive(Debug)]
pub(super) struct State {
    file: File,
    path: PathBuf,
    pub(super) batches: BTreeMap<u64, Batch>,
    /// The batches that are known to be stored, with the positions of their last events.
    pub(super) stored: BTreeMap<u64, Option<u64>>,
    pub(super) finished_rounds: BTreeSet<u64>,
}

impl State {
    /// Opens and locks the file; `None` while another import has it.
    pub(super) fn open(path: &Path) -> Result<Option<Self>, Failure> {
        Self::try_open(path).map_err(|error| {
            Failure::Usage(format!(
                "{}: {error}. The import needs this file to track its progress: choose another path with --state FILE. \
                 Nothing was written",
                path.display()
            ))
        })
    }

    fn try_open(path: &Path) -> io::Result<Option<Self>> {
        let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        let file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        let mut reader = BufReader::new(file.try_clone()?);
        let (batches, stored, finished_rounds) = Default::default();
        let mut state = Self { file, path: path.to_owned(), batches, stored, finished_rounds };
        let mut line = Vec::new();
        reader.by_ref().take(HEADER.len() as u64).read_to_end(&mut line)?;
        if !HEADER.starts_with(&line) {
            return Err(io::Error::other("not an import state file"));
        }
        if line != HEADER {
            state.file.write_all(&HEADER[line.len()..])?;
            state.file.sync_data()?;
            File::open(dir)?.sync_all()?;
            return Ok(Some(state));
        }
        let mut length = HEADER.len() as u64;
        loop {
            line.clear();
            reader.read_until(b'\n', &mut line)?;
            if !line.ends_with(b"\n") {
                // A crash has cut this line, so its request was never sent.
                state.file.set_len(length)?;
                return Ok(Some(state));
            }
            let parsed = serde_json::from_slice(&line).ok().filter(|line| state.can_follow(line));
            state.apply(parsed.ok_or_else(|| io::Error::other(format!("corrupt after byte {length}")))?);
            length += line.len() as u64;
        }
    }

    /// The inputs that the file names. Takes no lock and changes nothing.
    pub(super) fn sources(path: &Path) -> io::Result<Vec<Source>> {
        let mut sources = BTreeMap::new();
        for line in BufReader::new(File::open(path)?).split(b'\n') {
            if let Ok(Line::Send(batch)) = serde_json::from_slice(&line?) {
                sources.extend(batch.marks.into_iter().map(|mark| (mark.file, mark.source)));
            }
        }
        Ok(sources.into_values().collect())
    }

    /// Reads the file again, and gives each batch's id with the ids of its events. They are too many to keep for every import.
    pub(super) fn each_remembered(
        &self,
        mut take: impl FnMut(u64, RememberedIds) -> io::Result<()>,
    ) -> Result<(), Failure> {
        let mut read = || {
            for line in BufReader::new(File::open(&self.path)?).split(b'\n').skip(1) {
                if let Line::Send(Batch { id, ids: Some(ids), .. }) = serde_json::from_slice(&line?)? {
                    take(id, ids)?;
                }
            }
            Ok(())
        };
        read().map_err(|error: io::Error| self.failure(&error))
    }

    fn can_follow(&self, line: &Line) -> bool {
        match line {
            Line::Send(batch) => {
                batch.id == self.next_id()
                    && batch.content.events > 0
                    && batch.parent.is_none_or(|parent| parent < batch.id)
            }
            Line::Stored { id, .. } => *id < self.next_id(),
            Line::Finished(_) => true,
        }
    }

    fn apply(&mut self, line: Line) {
        match line {
            Line::Send(batch) => _ = self.batches.insert(batch.id, Batch { ids: None, ..batch }),
            Line::Stored { id, last_seq } => _ = self.stored.insert(id, last_seq),
            Line::Finished(round) => _ = self.finished_rounds.insert(round),
        }
    }

    pub(super) fn next_id(&self) -> u64 {
        self.batches.len() as u64
    }

    /// Appends a line and syncs it.
    pub(super) fn note(&mut self, line: Line) -> Result<(), Failure> {
        let written = serde_json::to_vec(&line).map_err(io::Error::from).and_then(|mut bytes| {
            bytes.push(b'\n');
            self.file.write_all(&bytes)?;
            self.file.sync_data()
        });
        written.map_err(|error| self.failure(&error))?;
        self.apply(line);
        Ok(())
    }

    /// The size of the file.
    pub(super) fn bytes(&self) -> Result<u64, Failure> {
        Ok(self.file.metadata().map_err(|error| self.failure(&error))?.len())
    }

    /// Takes back the last line, which is a batch that was certainly not stored. The file had `bytes` before it.
    pub(super) fn withdraw(&mut self, bytes: u64) -> Result<(), Failure> {
        self.batches.pop_last();
        self.file.set_len(bytes).and_then(|()| self.file.sync_data()).map_err(|error| self.failure(&error))
    }

    fn failure(&self, error: &io::Error) -> Failure {
        Failure::Undecided(format!("{}: {error}", self.path.display()))
    }

    /// A batch and those before it in its ledger, newest first.
    pub(super) fn branch(&self, newest: Option<u64>) -> impl Iterator<Item = &Batch> {
        let batch = |id: Option<u64>| self.batches.get(&id?);
        std::iter::successors(batch(newest), move |child| batch(child.parent))
    }

    pub(super) fn last_seq(&self, id: u64) -> Option<u64> {
        self.stored.get(&id).copied().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_line_is_dropped_and_other_files_are_left_alone() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("new").join("state");
        let mut state = State::open(&path).unwrap().unwrap();
        assert!(State::open(&path).unwrap().is_none(), "the file is locked");
        state.note(Line::Finished(1)).unwrap();
        state.file.write_all(b"{\"finished\":2").unwrap();
        drop(state);
        State::open(&path).unwrap().unwrap().note(Line::Finished(3)).unwrap();
        assert_eq!(State::open(&path).unwrap().unwrap().finished_rounds, [1, 3].into());

        for text in [&b"my notes"[..], &[HEADER, b"{\"stored\":{\"id\":0}}\n"].concat()] {
            fs::write(&path, text).unwrap();
            assert!(State::open(&path).is_err());
            assert_eq!(fs::read(&path).unwrap(), text);
        }
    }
}
