//! Small files of a locked directory: read at once, and replaced whole or not at all.
//!
//! ```text
//! NAME.tmp removed ─► created ─► directory synced ─► written, synced ─► renamed to NAME ─► directory synced
//! ```
//!
//! An older draft is never written over: after a failed sync its pages may look clean without being on disk. The first sync of
//! the directory keeps a crash from giving that older draft the final name. The draft's name is fixed, so that crashes leave
//! one at most; files that several processes may write at once use [`replace_small`](crate::env::replace_small).

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use types::error::{Error, Result};

use crate::env::{File, Io, OpenMode, keep_mode, make_private, read_small};

/// No such file is larger, unless it is damaged.
const BYTES_MAX: u64 = 64 << 10;

/// A small file that may or may not exist. Every call fails with `Code::Io` or `Code::DiskFull` when the disk does.
#[derive(Clone, Copy, Debug)]
pub struct SmallFile<'a> {
    io: &'a dyn Io,
    dir: &'a Path,
    name: &'a str,
}

impl<'a> SmallFile<'a> {
    /// The file `name` in `dir`.
    #[must_use]
    pub fn new(io: &'a dyn Io, dir: &'a Path, name: &'a str) -> Self {
        Self { io, dir, name }
    }

    /// Where the file is.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.dir.join(self.name)
    }

    /// Whether the directory lists the file.
    pub fn exists(&self) -> Result<bool> {
        let names = self.io.list(self.dir).map_err(|e| self.failed("looking for", &e))?;
        Ok(names.iter().any(|name| name == self.name))
    }

    /// The file's bytes, if it exists. An oversized file reads as empty, which every format takes for damage.
    pub fn read(&self) -> Result<Option<Vec<u8>>> {
        if !self.exists()? {
            return Ok(None);
        }
        match read_small(self.io, &self.path(), BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::InvalidData => Ok(Some(Vec::new())),
            read => read.map(Some).map_err(|e| self.failed("reading", &e)),
        }
    }

    /// Makes the file durable as it reads now. A process that was killed may have replaced it without the last sync, so call
    /// this before continuing that process's work.
    pub fn sync(&self) -> Result<()> {
        self.io.sync_dir(self.dir).map_err(|e| self.failed("syncing", &e))
    }

    /// Replaces the file, durably.
    pub fn replace(&self, bytes: &[u8]) -> Result<()> {
        self.through_draft(|file, draft| self.fill_durably(file, draft, bytes))
    }

    /// As [`SmallFile::replace`]; only the owner can read the file, at any time.
    pub fn replace_secret(&self, bytes: &[u8]) -> Result<()> {
        self.through_draft(|file, draft| {
            make_private(self.io, draft)?;
            self.fill_durably(file, draft, bytes)
        })
    }

    /// Replaces the file without syncing the directory: a crash may leave an older version, or a damaged one.
    pub fn replace_lazily(&self, bytes: &[u8]) -> Result<()> {
        self.through_draft(|file, draft| self.fill(file, draft, bytes))
    }

    /// Removes the file, durably, if it exists.
    pub fn remove(&self) -> Result<()> {
        if !self.exists()? {
            return Ok(());
        }
        let removed = self.io.remove(&self.path()).and_then(|()| self.io.sync_dir(self.dir));
        removed.map_err(|e| self.failed("removing", &e))
    }

    fn through_draft(&self, fill: impl FnOnce(&dyn File, &Path) -> io::Result<()>) -> Result<()> {
        let draft = self.dir.join(format!("{}.tmp", self.name));
        let written = match self.io.remove(&draft) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => self.io.open(&draft, OpenMode::Buffered).and_then(|file| {
                keep_mode(self.io, &self.path(), &draft);
                fill(&*file, &draft)
            }),
        };
        written.map_err(|e| self.failed("writing", &e))
    }

    fn fill_durably(&self, file: &dyn File, draft: &Path, bytes: &[u8]) -> io::Result<()> {
        self.io.sync_dir(self.dir)?;
        self.fill(file, draft, bytes)?;
        // From here on readers find the new bytes; after the next line, also after a crash.
        self.io.sync_dir(self.dir)
    }

    fn fill(&self, file: &dyn File, draft: &Path, bytes: &[u8]) -> io::Result<()> {
        file.write_at(bytes, 0)?;
        file.sync()?;
        self.io.rename(draft, &self.path())
    }

    fn failed(&self, doing: &str, error: &io::Error) -> Error {
        Error::io(format!("{doing} {}", self.path().display()), error)
    }
}

/// `lines`, and one more with their BLAKE3 in hex. A reader encodes what it has parsed and compares that with the file.
#[must_use]
pub fn with_checksum(lines: &str) -> String {
    format!("{lines}{}\n", blake3::hash(lines.as_bytes()).to_hex())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{Failure, Fault, Op, SimIo};

    #[test]
    fn a_file_is_the_old_one_or_the_new_one_whatever_step_fails() {
        for (seed, nth) in (0..20).flat_map(|seed| (0..10).map(move |nth| (seed, nth))) {
            for failure in [Failure::NotDone, Failure::Done, Failure::Crash] {
                let (io, dir) = (SimIo::new(seed), Path::new("/data"));
                io.create_dir_all(dir).unwrap();
                let file = SmallFile::new(&io, dir, "note");
                file.replace(b"the old one").unwrap();
                io.arm(Fault { op: Op::Any, nth, failure });
                let replaced = file.replace(b"new");
                io.disarm();
                io.crash();
                io.restart();
                let found = file.read().unwrap().unwrap();
                assert!(
                    found == b"new" || (replaced.is_err() && found == b"the old one"),
                    "{failure:?} at {nth}"
                );
                file.replace(b"next").unwrap();
                assert_eq!(file.read().unwrap().unwrap(), b"next");
            }
        }
    }

    #[test]
    fn the_checksum_line_is_blake3_in_hex() {
        assert_eq!(with_checksum(""), "af1349b9f5f9a1a6a0404dea36dcc9499bcb25c9adc112b7cc9a93cae41f3262\n");
    }
}
