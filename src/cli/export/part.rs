//! A file that is being written, and what a later run needs to resume it.
//!
//! ```text
//! FILE.part       what has been written so far; replaces FILE when complete
//! FILE.part.json  how many of these bytes count, and where the export resumes
//! ```

use std::{
    ffi::OsString,
    fs::{self, File, OpenOptions, Permissions},
    io::{self, Seek, SeekFrom, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use scribe_verify::replace;
use serde::{Deserialize, Serialize};

use super::{job::Job, rows::Differences};

/// Progress is saved in steps of this size. A step is synced while the next one is written.
const SAVED_EVERY_BYTES: u64 = 64 << 20;

/// Where an export goes on.
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) cursor: String,
    /// Lets the server check that the ledger still has the history that was exported.
    pub(super) seen: Option<String>,
    /// Those of the rows so far.
    pub(super) differences: Differences,
}

/// Where a later run resumes.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Saved {
    /// The command and its servers.
    asked: String,
    bytes: u64,
    pub(super) records: u64,
    cursor: Option<String>,
    seen: Option<String>,
    #[serde(default)]
    differences: Differences,
}

impl Saved {
    pub(super) fn place(&self) -> Option<Place> {
        Some(Place { cursor: self.cursor.clone()?, seen: self.seen.clone(), differences: self.differences })
    }
}

/// An unfinished file. Dropping it removes the file, unless a later run can resume it.
#[derive(Debug)]
pub(super) struct Part {
    file: File,
    path: PathBuf,
    bytes: u64,
    saved: Saved,
    /// The step that is being synced, and the size of the file at its end.
    saving: Option<(Job<Saved>, u64)>,
    is_finished: bool,
}

fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(ending);
    name.into()
}

fn open_private(path: &Path, truncate: bool) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(truncate).mode(0o600).open(path)
}

impl Part {
    /// Begins `path`, or resumes where a run with the same `asked` has ended.
    pub(super) fn open(path: &Path, asked: &str) -> io::Result<Self> {
        // A link stays, and the file behind it is replaced.
        let path = replace::target(path).ok_or_else(|| io::Error::other("it is not a regular file"))?;
        let mut file = open_private(&beside(&path, ".part"), false)?;
        file.try_lock().map_err(|_| io::Error::other("another export to this file is in progress"))?;
        // A leftover file may have another mode. Not every file system has permissions.
        let _ = file.set_permissions(Permissions::from_mode(0o600));
        let bytes_there = file.metadata()?.len();
        let progress = beside(&path, ".part.json");
        let saved = fs::read(&progress).ok().and_then(|saved| serde_json::from_slice::<Saved>(&saved).ok());
        let saved =
            saved.filter(|saved| saved.asked == asked && saved.bytes <= bytes_there).unwrap_or_else(|| {
                // The progress of another command must not be applied to the new content.
                let _ = fs::remove_file(&progress);
                Saved { asked: asked.to_owned(), ..Saved::default() }
            });
        file.set_len(saved.bytes)?;
        file.seek(SeekFrom::End(0))?;
        Ok(Self { file, path, bytes: saved.bytes, saved, saving: None, is_finished: false })
    }

    /// Where the bytes are until [`Part::finish`].
    pub(super) fn draft(&self) -> PathBuf {
        beside(&self.path, ".part")
    }

    /// Whether the file that this one is going to replace has more bytes.
    pub(super) fn is_shorter(&self) -> bool {
        self.path.metadata().is_ok_and(|older| older.len() > self.bytes)
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    pub(super) const fn saved(&self) -> &Saved {
        &self.saved
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.bytes += bytes.len() as u64;
        self.file.write_all(bytes)
    }

    /// Notes, now and then, that the file holds `records` records and continues at a place.
    pub(super) fn save(
        &mut self,
        records: u64,
        Place { cursor, seen, differences }: Place,
    ) -> io::Result<()> {
        if self.bytes - self.saving.as_ref().map_or(self.saved.bytes, |(_, bytes)| *bytes) < SAVED_EVERY_BYTES
        {
            return Ok(());
        }
        self.wait_until_saved()?;
        let saved = Saved {
            asked: self.saved.asked.clone(),
            bytes: self.bytes,
            records,
            cursor: Some(cursor),
            seen,
            differences,
        };
        let (file, path) = (self.file.try_clone()?, self.path.clone());
        let job = Job::start(move || {
            file.sync_data()?;
            let new = beside(&path, ".part.json.new");
            open_private(&new, true)?.write_all(&serde_json::to_vec(&saved)?)?;
            fs::rename(&new, beside(&path, ".part.json"))?;
            // From here on another run resumes behind what is there.
            Ok(saved)
        })?;
        self.saving = Some((job, self.bytes));
        Ok(())
    }

    pub(super) fn wait_until_saved(&mut self) -> io::Result<()> {
        if let Some((job, _)) = self.saving.take() {
            self.saved = job.wait()?;
        }
        Ok(())
    }

    /// Gives the complete file its name, and the owner and mode of the file that it replaces.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.wait_until_saved()?;
        self.sync()?;
        replace::inherit(&self.file, &self.path);
        fs::rename(self.draft(), &self.path)?;
        self.is_finished = true;
        // The progress file is not there after a short export.
        let _ = fs::remove_file(beside(&self.path, ".part.json"));
        Ok(())
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        let _ = self.wait_until_saved();
        if !self.is_finished && self.saved.cursor.is_none() {
            let _ = fs::remove_file(self.draft());
        }
    }
}
