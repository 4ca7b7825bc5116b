//! The folder of `--partition`. Readers of Parquet skip the names that begin with `_`.
//!
//! ```text
//! date=2026-03-01/part-000007.parquet   the rows of one day in batch 7
//! _state.json                           what the first run has fixed, the number of the last batch, and the cursor behind it
//! _draft-8-2026-03-01                   a file of batch 8 before it has its name
//! _lock
//! ```
//!
//! A batch counts once the state has its number. Its drafts are on disk by then, so a crash neither loses nor doubles a row.

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, ErrorKind, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use chrono::{DateTime, NaiveDate};
use client::{ClientError, StepQuery, error::TIMED_OUT};
use scribe_verify::replace;
use search::query::StreamSettings;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use crate::{
    Failure,
    export::{
        column_types::{NamedType, Written},
        output::{create_private_dir, unwritable},
    },
    guard, runtime,
};

pub(super) const STATE_FILE: &str = "_state.json";
const NEXT_STATE_FILE: &str = "_state.json.new";
const LOCK_FILE: &str = "_lock";
const DRAFT: &str = "_draft-";
const DAY: &str = "date=";

const LOCK_EVERY: Duration = Duration::from_millis(50);

const VERSION: u64 = 1;

/// What all files of a folder have in common, but for their types.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Definition {
    stream: String,
    query: String,
    view: String,
    columns: Vec<String>,
    senders: bool,
    time_field: Option<StreamSettings>,
}

impl Definition {
    pub(super) fn new(query: &StepQuery, senders: bool, time_field: Option<StreamSettings>) -> Self {
        let (stream, view) = (query.stream.to_string(), query.view.name().to_owned());
        Self {
            stream,
            query: query.stages.clone(),
            view,
            columns: query.columns.clone(),
            senders,
            time_field,
        }
    }

    /// Says how `other` differs.
    fn difference(&self, other: &Self) -> Option<String> {
        let (own, other) = (json!(self), json!(other));
        let (name, value) = own.as_object()?.iter().find(|(name, value)| other[name.as_str()] != **value)?;
        Some(format!("the {} {value}, and this run has {}", name.replace('_', " "), other[name.as_str()]))
    }
}

/// The content of [`STATE_FILE`].
#[derive(Debug, Serialize, Deserialize)]
struct State {
    version: u64,
    #[serde(flatten)]
    definition: Definition,
    /// One for each column; none before the first row.
    types: Option<Vec<Written>>,
    /// The number of the last batch that has had rows.
    batch: u64,
    /// None only until the state is first saved.
    cursor: Option<String>,
}

/// A folder, locked until this is dropped.
#[derive(Debug)]
pub(super) struct Folder {
    dir: PathBuf,
    state: State,
    has_drafts: bool,
    _lock: File,
}

fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(replace::PRIVATE).open(path)
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// The batch and the date in a draft's name. None for any other file, which may be the user's.
fn draft_of(name: &str) -> Option<(u64, &str)> {
    let (batch, date) = name.strip_prefix(DRAFT)?.split_once('-')?;
    date.parse::<NaiveDate>().ok().and(batch.parse().ok()).map(|batch| (batch, date))
}

/// Locks a folder. The exit code of a timeout tells a timer that nothing is wrong with the folder or the ledger.
async fn wait_for(lock: &File, dir: &Path, patience: Duration) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        match lock.try_lock() {
            Ok(()) => return Ok(()),
            Err(TryLockError::Error(error)) => return Err(unwritable(&dir.join(LOCK_FILE), &error)),
            Err(TryLockError::WouldBlock) if began.elapsed() < patience => sleep(LOCK_EVERY).await,
            Err(TryLockError::WouldBlock) => {
                let why = format!(
                    "cannot add to {}: another export to it is still in progress; run this one later",
                    dir.display()
                );
                return Err(Failure::Call(ClientError::local(TIMED_OUT, why)));
            }
        }
    }
}

impl Folder {
    /// Opens or begins a folder, and finishes the batch that an earlier run was interrupted in.
    ///
    /// # Errors
    /// [`Failure::Usage`] if the folder has another definition or other types, or files of another export. A timeout if
    /// another run holds it for longer than `patience`.
    pub(super) fn open(
        dir: &Path,
        definition: Definition,
        named: &[NamedType],
        patience: Duration,
    ) -> Result<Self, Failure> {
        let refuse = |why: &str| Failure::Usage(format!("cannot add to {}: {why}", dir.display()));
        guard::check_state(dir)?;
        guard::check_state(&dir.join(STATE_FILE))?;
        if dir.exists() && !dir.is_dir() {
            return Err(refuse("it is not a folder"));
        }
        create_private_dir(dir)?;
        // A folder that is refused gets no lock file.
        read_state(dir).map_err(|why| refuse(&why))?;
        let lock = create_private(&dir.join(LOCK_FILE)).map_err(|error| unwritable(dir, &error))?;
        replace::inherit(&lock, &dir.join(STATE_FILE));
        runtime()?.block_on(wait_for(&lock, dir, patience))?;
        let state = match read_state(dir).map_err(|why| refuse(&why))? {
            Some(state) => state,
            None => State {
                version: VERSION,
                definition: definition.clone(),
                types: None,
                batch: 0,
                cursor: None,
            },
        };
        let other_type = state.definition.columns.iter().zip(state.types.iter().flatten()).find_map(
            |(name, Written { fixed, .. })| {
                let named = named.iter().find(|named| named.column == *name && named.of != fixed.of)?;
                Some(format!("the type {} for the column {name}, and this run has {}", fixed.of, named.of))
            },
        );
        if let Some(difference) = state.definition.difference(&definition).or(other_type) {
            return Err(refuse(&format!(
                "its first run has fixed {difference}. Repeat that run, or export to a new folder"
            )));
        }
        let folder = Self { dir: dir.to_owned(), state, has_drafts: false, _lock: lock };
        folder.settle_drafts()?;
        Ok(folder)
    }

    /// Where the next batch begins; none in a new folder.
    pub(super) fn cursor(&self) -> Option<String> {
        self.state.cursor.clone()
    }

    /// The types of the columns, once a file has them.
    pub(super) fn types(&self) -> Option<&[Written]> {
        self.state.types.as_deref()
    }

    fn path_of(&self, batch: u64, date: &str) -> PathBuf {
        self.dir.join(format!("{DAY}{date}/part-{batch:06}.parquet"))
    }

    /// Writes the next batch's file for a day since 1970.
    pub(super) fn write_draft(&mut self, day: i64, bytes: &[u8]) -> Result<(), Failure> {
        let time = DateTime::from_timestamp(day.saturating_mul(86_400), 0).unwrap_or_default();
        let (batch, date) = (self.state.batch + 1, time.date_naive().to_string());
        let path = self.path_of(batch, &date);
        if path.exists() {
            return Err(Failure::Usage(format!(
                "{} is newer than {STATE_FILE}, so rows would be doubled: put the newest {STATE_FILE} back, or export to a new \
                 folder",
                path.display()
            )));
        }
        let draft = self.dir.join(format!("{DRAFT}{batch}-{date}"));
        self.has_drafts = true;
        let written =
            create_private(&draft).and_then(|mut file| file.write_all(bytes).and_then(|()| self.sync(&file)));
        written.map_err(|error| unwritable(&draft, &error))
    }

    /// Gives a new file the owner and the mode of the state, through which a user shares the folder.
    fn sync(&self, file: &File) -> io::Result<()> {
        replace::inherit(file, &self.dir.join(STATE_FILE));
        file.sync_all()
    }

    /// Adds the drafts to the folder, and saves the cursor behind their rows.
    pub(super) fn commit(&mut self, cursor: &str, types: Option<Vec<Written>>) -> Result<(), Failure> {
        self.state.batch += u64::from(std::mem::take(&mut self.has_drafts));
        (self.state.cursor, self.state.types) = (Some(cursor.to_owned()), types.or(self.state.types.take()));
        let (next, path) = (self.dir.join(NEXT_STATE_FILE), self.dir.join(STATE_FILE));
        let save = || -> io::Result<()> {
            let mut file = create_private(&next)?;
            file.write_all((serde_json::to_string_pretty(&self.state)? + "\n").as_bytes())?;
            self.sync(&file)?;
            sync_dir(&self.dir)?;
            fs::rename(&next, &path)?;
            // From here on, the next run finishes this batch.
            sync_dir(&self.dir)
        };
        save().map_err(|error| unwritable(&path, &error))?;
        self.settle_drafts()
    }

    /// Gives the drafts of the state's batch their names, and removes those of a batch that has never counted.
    fn settle_drafts(&self) -> Result<(), Failure> {
        let settle = || -> io::Result<()> {
            for name in names_in(&self.dir)? {
                let Some((batch, date)) = draft_of(&name) else { continue };
                if batch != self.state.batch {
                    fs::remove_file(self.dir.join(&name))?;
                    continue;
                }
                let (day, path) =
                    (self.dir.join(format!("{DAY}{date}")), self.path_of(self.state.batch, date));
                if !day.exists() {
                    fs::create_dir(&day)?;
                    // After a run as root, the folder's owner can still add to this day.
                    replace::inherit(&File::open(&day)?, &self.dir);
                    sync_dir(&self.dir)?;
                }
                fs::rename(self.dir.join(&name), path)?;
                sync_dir(&day)?;
            }
            sync_dir(&self.dir)
        };
        settle().map_err(|error| unwritable(&self.dir, &error))
    }
}

/// None for a folder that no run has added to. The error says why the folder cannot be used.
fn read_state(dir: &Path) -> Result<Option<State>, String> {
    let bytes = match fs::read(dir.join(STATE_FILE)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let names = names_in(dir).map_err(|error| error.to_string())?;
            return match names.iter().find(|name| !name.starts_with(['_', '.']) && *name != "lost+found") {
                Some(name) => {
                    Err(format!("it has {name}, but no {STATE_FILE}: export to a new or empty folder"))
                }
                None => Ok(None),
            };
        }
        Err(error) => return Err(format!("{STATE_FILE} cannot be read: {error}")),
    };
    let json: Json = serde_json::from_slice(&bytes).unwrap_or_default();
    if json["version"].as_u64() > Some(VERSION) {
        return Err(format!("{STATE_FILE} is from a newer version of scribe: upgrade scribe"));
    }
    let is_whole = |state: &State| {
        state.cursor.is_some()
            && state.types.as_ref().is_none_or(|types| types.len() == state.definition.columns.len())
    };
    let state = serde_json::from_value(json).ok().filter(is_whole);
    state.map(Some).ok_or_else(|| format!("{STATE_FILE} is damaged: export to a new folder"))
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    const FIRST_VERSION: &str = r#"{"version":1,"stream":"s","query":"","view":"stored","columns":["a"],"senders":false,
        "time_field":null,"types":[{"type":"integer","converts":false,"held":"values"}],"batch":2,"cursor":"c"}"#;

    fn definition() -> Definition {
        serde_json::from_str(FIRST_VERSION).unwrap()
    }

    fn open(dir: &Path) -> Folder {
        Folder::open(dir, definition(), &[], Duration::from_secs(10)).unwrap()
    }

    /// The contents of all files that a reader sees, sorted.
    fn rows(dir: &Path) -> Vec<u8> {
        let days = names_in(dir).unwrap().into_iter().filter(|name| !name.starts_with('_'));
        let files = days.flat_map(|day| fs::read_dir(dir.join(day)).unwrap());
        let mut rows = Vec::from_iter(files.flat_map(|file| fs::read(file.unwrap().path()).unwrap()));
        rows.sort_unstable();
        rows
    }

    #[test]
    fn version_1_is_read_and_only_one_run_with_its_definition_has_the_folder() {
        let home = tempfile::tempdir().unwrap();
        fs::write(home.path().join(STATE_FILE), FIRST_VERSION).unwrap();
        let refusal = |definition, named: &[NamedType]| {
            Folder::open(home.path(), definition, named, Duration::ZERO).unwrap_err().message().unwrap()
        };
        assert!(refusal(Definition { senders: true, ..definition() }, &[]).contains("the senders false"));
        assert!(refusal(definition(), &["a=float".parse().unwrap()]).contains("the type integer"));
        let folder = open(home.path());
        assert_eq!(folder.cursor().as_deref(), Some("c"));
        assert!(refusal(definition(), &[]).contains("in progress"));
    }

    #[test]
    fn a_file_that_only_begins_like_a_draft_stays() {
        let home = tempfile::tempdir().unwrap();
        let files = ["_draft-report-v2.md", "_draft-7-notes"].map(|name| home.path().join(name));
        files.iter().for_each(|file| fs::write(file, "mine").unwrap());
        open(home.path());
        assert!(files.iter().all(|file| file.exists()));
    }

    #[test]
    fn a_day_is_shared_like_its_folder() {
        use std::os::unix::fs::PermissionsExt;
        let home = tempfile::tempdir().unwrap();
        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o770)).unwrap();
        let mut folder = open(home.path());
        folder.write_draft(0, b"x").unwrap();
        folder.commit("c", None).unwrap();
        assert_eq!(
            home.path().join("date=1970-01-01").metadata().unwrap().permissions().mode() & 0o777,
            0o770
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        /// A row is one byte, and the cursor is the next such byte.
        #[test]
        fn a_run_that_ends_anywhere_loses_and_doubles_no_row(ends in vec(0..4, 1..5)) {
            let home = tempfile::tempdir().unwrap();
            for end in ends {
                let mut folder = open(home.path());
                let next: u8 = folder.cursor().map_or(0, |cursor| cursor.parse().unwrap());
                prop_assert_eq!(rows(home.path()), Vec::from_iter(0..next));
                for day in 0..2.min(end + 1) {
                    folder.write_draft(i64::from(day + end), &[next + day as u8]).unwrap();
                }
                if end >= 2 {
                    folder.commit(&(next + 2).to_string(), None).unwrap();
                }
                if end == 2 {
                    // As if the run had ended before its last rename.
                    let (batch, date) = (folder.state.batch, "1970-01-04");
                    fs::rename(folder.path_of(batch, date), home.path().join(format!("{DRAFT}{batch}-{date}"))).unwrap();
                }
            }
            let next: u8 = open(home.path()).cursor().map_or(0, |cursor| cursor.parse().unwrap());
            prop_assert_eq!(rows(home.path()), Vec::from_iter(0..next));
        }
    }
}
