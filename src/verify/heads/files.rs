//! A directory of small files that end with a checksum of their name and contents.

use std::{
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use base::env::{Env, read_small, replace_small};
use types::error::{Code, Error, Result};

const FILE_BYTES_MAX: u64 = 8 << 20;

pub(super) struct Files {
    env: Env,
    dir: PathBuf,
}

impl Files {
    pub(super) fn new(env: &Env, dir: &Path) -> Self {
        Self { env: env.clone(), dir: dir.to_owned() }
    }

    /// Replaces a file durably.
    pub(super) fn write(&self, name: &str, contents: &[u8]) -> Result<()> {
        let bytes = [contents, &checksum(name, contents)].concat();
        replace_small(&*self.env.io, &*self.env.rng, &self.dir.join(name), &bytes)
            .map_err(|error| self.failed("writing", name, &error))
    }

    /// A file's contents; [`Code::Corrupt`] when it is missing or damaged.
    pub(super) fn read(&self, name: &str) -> Result<Vec<u8>> {
        let bytes = read_small(&*self.env.io, &self.dir.join(name), FILE_BYTES_MAX);
        let bytes = bytes.map_err(|error| match error.kind() {
            ErrorKind::NotFound | ErrorKind::InvalidData => self.damaged(name),
            _ => self.failed("reading", name, &error),
        })?;
        match bytes.split_last_chunk() {
            Some((contents, sum)) if *sum == checksum(name, contents) => Ok(contents.to_vec()),
            _ => Err(self.damaged(name)),
        }
    }

    /// Removes a file, if it is there.
    pub(super) fn remove(&self, name: &str) -> Result<()> {
        match self.env.io.remove(&self.dir.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.failed("removing", name, &error)),
            _ => Ok(()),
        }
    }

    pub(super) fn names(&self) -> Result<Vec<String>> {
        match self.env.io.list(&self.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            names => names.map_err(|error| self.failed("listing", "", &error)),
        }
    }

    pub(super) fn damaged(&self, name: &str) -> Error {
        Error::new(Code::Corrupt, format!("{} is missing or damaged", self.dir.join(name).display()))
    }

    fn failed(&self, doing: &str, name: &str, error: &io::Error) -> Error {
        Error::io(format!("{doing} {}", self.dir.join(name).display()), error)
    }
}

fn checksum(name: &str, contents: &[u8]) -> [u8; blake3::OUT_LEN] {
    blake3::Hasher::new().update(name.as_bytes()).update(b"\0").update(contents).finalize().into()
}
