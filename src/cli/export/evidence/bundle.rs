//! The files of a bundle while they are written. An older bundle in the directory stays until all of them are complete
//! and checked.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufRead, BufReader},
    path::{Path, PathBuf},
};

use proof::evidence::{self, CLOCK_WARNING_FILE, CONSISTENCY_FILE, FILES, PROOF_FILE};
use serde::Serialize;

use crate::{
    Failure,
    export::{
        output::{create_private_dir, open_part, unwritable},
        part::Part,
    },
};

const README_FILE: &str = "README.txt";
const README: &str = include_str!("README.txt");
const README_RETENTION: &str = include_str!("README-retention.txt");

pub(super) struct Bundle<'a> {
    dir: &'a Path,
    complete: Vec<(&'static str, Part)>,
}

/// The complete files of a new bundle, by the names that they are going to have.
pub(super) struct Drafts(BTreeMap<&'static str, PathBuf>);

impl evidence::Bundle for Drafts {
    fn names(&self) -> Vec<String> {
        self.0.keys().map(ToString::to_string).collect()
    }

    fn open(&self, name: &str) -> io::Result<Option<Box<dyn BufRead + '_>>> {
        let Some(path) = self.0.get(name) else { return Ok(None) };
        Ok(Some(Box::new(BufReader::with_capacity(1 << 18, File::open(path)?))))
    }
}

/// The files that a bundle of either version can have, the clock warning last.
fn all_files() -> impl Iterator<Item = &'static str> {
    FILES.into_iter().chain([PROOF_FILE, CONSISTENCY_FILE, CLOCK_WARNING_FILE])
}

impl<'a> Bundle<'a> {
    /// Refuses a directory in which a file of something else would be replaced. A backup, for one, has a checkpoint.
    pub(super) fn new(dir: &'a Path) -> Result<Self, Failure> {
        match all_files().find(|file| dir.join(file).exists()) {
            Some(file) if !evidence::is_bundle(&evidence::Directory::new(dir)) => {
                Err(Failure::Usage(format!(
                    "{} is not evidence, but already contains a file named {file}: choose another directory",
                    dir.display()
                )))
            }
            _ => Ok(Self { dir, complete: Vec::new() }),
        }
    }

    /// Begins a file, which the caller gives to [`Bundle::keep`] once it is complete.
    pub(super) fn open(&self, name: &str) -> Result<Part, Failure> {
        create_private_dir(self.dir)?;
        open_part(&self.dir.join(name), "")
    }

    pub(super) fn keep(&mut self, name: &'static str, file: Part) {
        self.complete.push((name, file));
    }

    pub(super) fn add(&mut self, name: &'static str, content: &[u8]) -> Result<(), Failure> {
        let mut file = self.open(name)?;
        file.write(content)?;
        self.keep(name, file);
        Ok(())
    }

    pub(super) fn add_json(&mut self, name: &'static str, content: &impl Serialize) -> Result<(), Failure> {
        self.add(name, &serde_json::to_vec_pretty(content).map_err(io::Error::from)?)
    }

    /// Keeps a file of this name, which may be the user's own. In that of an older bundle, only the part on retention changes.
    pub(super) fn add_readme(&mut self, has_retention: bool) -> Result<(), Failure> {
        let path = self.dir.join(README_FILE);
        let text =
            if path.exists() { fs::read_to_string(path).unwrap_or_default() } else { README.to_owned() };
        if text.lines().next() != README.lines().next() {
            return Ok(());
        }
        let text = text.replace(README_RETENTION, "") + if has_retention { README_RETENTION } else { "" };
        self.add(README_FILE, text.as_bytes())
    }

    pub(super) fn drafts(&self) -> Drafts {
        Drafts(self.complete.iter().map(|(name, file)| (*name, file.draft())).collect())
    }

    /// Replaces an older bundle. The clock warning, which is added last, comes first and goes last, so that a bundle that
    /// needs it is never without it.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        self.complete.iter().try_for_each(|(_, file)| file.sync())?;
        // From here on the older bundle changes, by renames that need no room on the disk.
        self.complete.iter_mut().rev().try_for_each(|(_, file)| file.finish())?;
        for stale in all_files().filter(|file| self.complete.iter().all(|(name, _)| name != file)) {
            let path = self.dir.join(stale);
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(unwritable(&path, &error));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
