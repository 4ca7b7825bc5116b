//! A file that is being written, and what a later run has to know to go on with it.

use std::{
    ffi::OsString,
    fs::{self, File, OpenOptions, Permissions},
    io::{Seek, SeekFrom, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::lines::Lines;
use crate::error::{Code, Error, Result};

/// A run that goes on writes so many bytes again at most.
const SAVED_EVERY_BYTES: u64 = 64 << 20;

/// Up to where the file counts.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Saved {
    /// The command that writes it, and whom it asks.
    asked: String,
    bytes: u64,
    records: u64,
    /// Where the list of keys goes on.
    cursor: Option<String>,
}

#[derive(Debug)]
pub(super) struct Part {
    file: File,
    path: PathBuf,
    lines: Lines,
    now: Saved,
    /// Bytes up to which another run would go on.
    saved_bytes: u64,
}

fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(ending);
    name.into()
}

impl Part {
    /// Begins `path`, or goes on where a run of the same command has ended.
    pub(super) fn open(path: &Path, asked: &str, lines: Lines) -> Result<Self> {
        let failed = |error| Error::io("opening it", &error);
        // A link stays, and the file behind it is replaced.
        let path = &path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let part = beside(path, ".part");
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(false).open(&part).map_err(failed)?;
        file.try_lock().map_err(|_| Error::new(Code::Conflict, "another export to it is under way"))?;
        if let Ok(older) = path.metadata() {
            // As private as the older file, where the file system has permissions; writable, so that a later run can resume.
            let _ = file.set_permissions(Permissions::from_mode(older.permissions().mode() & 0o777 | 0o200));
        }
        let bytes_there = file.metadata().map_err(failed)?.len();
        let saved = fs::read(beside(path, ".part.json")).ok();
        let saved = saved.and_then(|saved| serde_json::from_slice::<Saved>(&saved).ok());
        let now = saved.filter(|saved| saved.asked == asked && saved.bytes <= bytes_there);
        let now = now.unwrap_or_else(|| Saved { asked: asked.to_owned(), ..Saved::default() });
        file.set_len(now.bytes).and_then(|()| file.seek(SeekFrom::End(0))).map_err(failed)?;
        let saved_bytes = now.bytes;
        let mut part = Self { file, path: path.to_owned(), lines, now, saved_bytes };
        if part.now.bytes == 0 {
            part.write(lines.head().to_vec())?;
        }
        Ok(part)
    }

    pub(super) const fn records(&self) -> u64 {
        self.now.records
    }

    pub(super) fn cursor(&self) -> Option<String> {
        self.now.cursor.clone()
    }

    /// Adds the text of some records, behind which the list of keys goes on at `cursor`.
    pub(super) fn add(&mut self, text: Vec<u8>, records: u64, cursor: Option<String>) -> Result<()> {
        self.write(text)?;
        self.now.records += records;
        self.now.cursor = cursor;
        if self.now.cursor.is_some() && self.now.bytes - self.saved_bytes >= SAVED_EVERY_BYTES {
            self.save()?;
        }
        Ok(())
    }

    fn write(&mut self, text: Vec<u8>) -> Result<()> {
        let bytes = self.lines.pack(text).and_then(|bytes| self.file.write_all(&bytes).map(|()| bytes.len()));
        self.now.bytes += bytes.map_err(|error| Error::io("writing on", &error))? as u64;
        Ok(())
    }

    fn save(&mut self) -> Result<()> {
        let failed = |error| Error::io("noting how far it is", &error);
        self.file.sync_data().map_err(failed)?;
        let new = beside(&self.path, ".part.json.new");
        let saved = serde_json::to_vec(&self.now).map_err(|error| failed(error.into()))?;
        fs::write(&new, saved)
            .and_then(|()| fs::rename(&new, beside(&self.path, ".part.json")))
            .map_err(failed)?;
        // From here on another run goes on behind what is there.
        self.saved_bytes = self.now.bytes;
        Ok(())
    }

    /// Ends a run that has failed: whether another one can go on with what there is, which is removed else.
    pub(super) fn leave(self) -> bool {
        let is_kept = self.saved_bytes > 0;
        if !is_kept {
            // The next run begins anew, with or without it.
            let _ = fs::remove_file(beside(&self.path, ".part"));
        }
        is_kept
    }

    /// Gives the whole file its name.
    pub(super) fn finish(self) -> Result<()> {
        let failed = |error| Error::io("giving it its name", &error);
        self.file.sync_all().map_err(failed)?;
        fs::rename(beside(&self.path, ".part"), &self.path).map_err(failed)?;
        // The progress file is not there after a short export.
        let _ = fs::remove_file(beside(&self.path, ".part.json"));
        Ok(())
    }
}
