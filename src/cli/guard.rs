//! Refuses a file that the user has named for a command to write, if it belongs to evidence or to a ledger.

use std::path::Path;

use base::data_dir::files::{
    ADMIN_KEY_FILE, ARCHIVE_DIR, CATALOG_FILE, HIGH_WATER_FILE, IDENTITY_FILE, INCARNATION_FILE, INDEX_DIR,
    KEY_MAP_DIR, LOCK_FILE, SEARCH_DIR, SEGMENTS_DIR, SIGNING_KEY_FILE, WAL_DIR,
};
use scribe_verify::guard::{of_evidence, of_output, real_path};
use store::segment::parse_name;

use crate::Failure;

/// What a node needs in its data directory. Users may keep files of their own beside these.
const NODE_NAMES: [&str; 13] = [
    ADMIN_KEY_FILE,
    ARCHIVE_DIR,
    CATALOG_FILE,
    HIGH_WATER_FILE,
    IDENTITY_FILE,
    INCARNATION_FILE,
    INDEX_DIR,
    KEY_MAP_DIR,
    LOCK_FILE,
    SEARCH_DIR,
    SEGMENTS_DIR,
    SIGNING_KEY_FILE,
    WAL_DIR,
];

pub(crate) fn check_output(path: &Path) -> Result<(), Failure> {
    refuse(path, of_output(path))
}

/// A state file may hold keys and a checkpoint, so only its place counts.
pub(crate) fn check_state(path: &Path) -> Result<(), Failure> {
    refuse(path, of_evidence(path))
}

fn refuse(path: &Path, why: Option<&str>) -> Result<(), Failure> {
    why.or_else(|| of_ledger(path)).map_or(Ok(()), |why| {
        Err(Failure::Usage(format!("cannot write {}: {why}; choose another file", path.display())))
    })
}

fn of_ledger(path: &Path) -> Option<&'static str> {
    let real = real_path(path).filter(|real| real.exists())?;
    let is_of_node = |entry: &Path| {
        NODE_NAMES.iter().any(|name| entry.ends_with(name))
            && entry.with_file_name(IDENTITY_FILE).exists()
            && entry.with_file_name(SEGMENTS_DIR).is_dir()
    };
    if real.ancestors().any(is_of_node) {
        return Some("it would replace a file of a node's data directory");
    }
    parse_name(real.file_name()?.to_str()?).map(|_| "it would replace a segment of a ledger")
}
