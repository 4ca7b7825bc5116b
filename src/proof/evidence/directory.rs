//! A bundle on disk. No other file of this crate does I/O.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader},
    path::PathBuf,
};

use super::Bundle;

/// The directory that `scribe export --evidence` wrote.
#[derive(Clone, Debug)]
pub struct Directory(PathBuf);

impl Directory {
    /// The bundle at `path`. Nothing is read yet.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }
}

impl Bundle for Directory {
    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    }

    fn has(&self, name: &str) -> bool {
        self.0.join(name).exists()
    }

    fn open(&self, name: &str) -> io::Result<Option<Box<dyn BufRead + '_>>> {
        let path = self.0.join(name);
        // Opening a named pipe would block.
        if !path.is_file() {
            return Ok(None);
        }
        Ok(Some(Box::new(BufReader::with_capacity(1 << 18, File::open(path)?))))
    }
}
