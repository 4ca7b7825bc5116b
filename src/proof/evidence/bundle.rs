//! Where the files of a bundle come from.

use std::{
    collections::BTreeMap,
    io::{self, BufRead},
};

/// The files of an evidence bundle, by name. [`Directory`](super::Directory) reads them from disk, and a
/// `BTreeMap<String, Vec<u8>>` holds them in memory.
pub trait Bundle {
    /// The names of all entries, in any order. The verdict lists those that it does not cover.
    fn names(&self) -> Vec<String>;

    /// Whether there is an entry with this name.
    fn has(&self, name: &str) -> bool {
        self.names().iter().any(|other| other == name)
    }

    /// Reads a file from its start; `None` if it is missing, or is not a regular file.
    ///
    /// # Errors
    /// If the file cannot be read, which leaves the verdict undecided.
    fn open(&self, name: &str) -> io::Result<Option<Box<dyn BufRead + '_>>>;
}

impl Bundle for BTreeMap<String, Vec<u8>> {
    fn names(&self) -> Vec<String> {
        self.keys().cloned().collect()
    }

    fn open(&self, name: &str) -> io::Result<Option<Box<dyn BufRead + '_>>> {
        Ok(self.get(name).map(|bytes| Box::new(&bytes[..]) as _))
    }
}
