//! How far an import is, kept in a file beside it, so that a run after a crash goes on where the last one was.
//!
//! ```text
//! {"done":5000,"digest":HEX,"after":12345,"sending":HEX,"name":TEXT}      a line before each chunk is sent
//! ```
//!
//! The last whole line counts. What it says of the chunk being sent leaves open whether that was written: the import asks the
//! ledger. The file is locked while an import runs, and removed when it is done.
//!
//! For pipes and events each line also has `cut`, and a line with an empty `sending` follows each acknowledgement.

use std::{
    collections::BTreeSet,
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

/// The state of an import before it sends a chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    /// Records that are in the ledger.
    pub(super) done: u64,
    /// The [`digest`] of what has been imported.
    pub(super) digest: String,
    /// No record of the chunk being sent is at or before this position: that of the last one that is in, or the newest
    /// that the first key had before the import.
    pub(super) after: Option<u64>,
    /// What all of them are with the chunk being sent.
    pub(super) sending: String,
    /// Names this import in the ledger's table of writes that may be repeated.
    pub(super) name: String,
    /// What `done` will be after the chunk being sent. A line that has this is synced before its chunk is sent, so no
    /// later chunk can be in the ledger.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cut: Option<u64>,
    /// False for events that are read as 0.1.6 read them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) joins_parts: bool,
}

/// What has been read so far, by what it was before and the chunk that has come.
pub(super) fn digest(before: &str, frames: &[u8]) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(before.as_bytes()).update(frames);
    hasher.finalize().to_hex()[..32].to_owned()
}

#[derive(Debug)]
pub(super) struct Journal {
    file: File,
    path: PathBuf,
    /// Every [`Progress::cut`] of earlier runs.
    pub(super) cuts: BTreeSet<u64>,
    is_kept: bool,
}

impl Journal {
    /// Opens a journal and reads how far its import was; none where none was under way.
    ///
    /// # Errors
    /// The file cannot be had, or another import has it.
    pub(super) fn open(path: &Path) -> io::Result<(Self, Option<Progress>)> {
        if let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        }
        let mut file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another import of this file is in progress"),
            TryLockError::Error(error) => error,
        })?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        let last = text.lines().rev().find_map(|line| serde_json::from_str(line).ok());
        if last.is_none() && !text.is_empty() {
            return Err(io::Error::other("not an import state file"));
        }
        // What follows a line that was cut by a crash begins on a line of its own.
        if !text.is_empty() && !text.ends_with('\n') {
            file.write_all(b"\n")?;
        }
        let cuts = text.lines().filter_map(|line| serde_json::from_str::<Progress>(line).ok()?.cut).collect();
        Ok((Self { file, path: path.to_owned(), cuts, is_kept: false }, last))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Notes what is about to be sent.
    pub(super) fn note(&mut self, progress: &Progress) -> io::Result<()> {
        let mut line = serde_json::to_vec(progress)?;
        line.push(b'\n');
        self.file.write_all(&line)?;
        if progress.cut > Some(progress.done) {
            self.file.sync_data()?;
        }
        Ok(())
    }

    /// Leaves it to the caller to remove the file.
    pub(super) fn keep(&mut self) {
        self.is_kept = true;
    }

    /// Removes the journal of a finished import.
    pub(super) fn remove(self) -> io::Result<()> {
        if self.is_kept { Ok(()) } else { fs::remove_file(&self.path) }
    }
}

impl Drop for Journal {
    /// Leaves nothing of an import that has not begun.
    fn drop(&mut self) {
        if self.file.metadata().is_ok_and(|about| about.len() == 0) {
            // Another run takes an empty one for none.
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_whole_line_counts() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("state").join("journal");
        let progress = |done| Progress { done, name: "n".into(), ..Progress::default() };
        let (mut journal, none) = Journal::open(&path).unwrap();
        assert_eq!(none, None);
        assert!(Journal::open(&path).unwrap_err().to_string().contains("in progress"));
        journal.note(&progress(1)).unwrap();
        journal.note(&progress(2)).unwrap();
        journal.file.write_all(b"{\"done\":3,").unwrap();
        drop(journal);
        let (mut journal, last) = Journal::open(&path).unwrap();
        assert_eq!(last, Some(progress(2)));
        journal.note(&progress(4)).unwrap();
        drop(journal);
        let (journal, last) = Journal::open(&path).unwrap();
        assert_eq!(last, Some(progress(4)));
        journal.remove().unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn another_file_is_left_as_it_is() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), "my notes").unwrap();
        assert!(Journal::open(file.path()).is_err());
        assert_eq!(fs::read_to_string(file.path()).unwrap(), "my notes");
    }
}
