//! The position and time of the last entry that a monitor has seen. Times never descend, so no later entry can expire as an older one.
//!
//! It is kept beside the state file, in which earlier releases refuse new fields.

use std::path::{Path, PathBuf};

use base::env::{Env, read_small, replace_small};
use proof::{Hash, frontier::Frontier, stream::check::Place};
use serde_json::json;
use types::error::{Error, Result};

const FILE_BYTES_MAX: u64 = 1 << 10;

fn path_beside(state: &Path) -> PathBuf {
    state.with_added_extension("last")
}

/// None unless it was stored with this `edge`: the state file may have been replaced since.
pub(super) fn load(env: &Env, state: &Path, edge: &Frontier) -> Option<Place> {
    let bytes = read_small(&*env.io, &path_beside(state), FILE_BYTES_MAX).ok()?;
    let (root, seq, ms): (Hash, _, _) = serde_json::from_slice(&bytes).ok()?;
    (root == edge.root()).then_some(Place { seq, ms })
}

pub(super) fn store(env: &Env, state: &Path, edge: &Frontier, Place { seq, ms }: Place) -> Result<()> {
    let path = path_beside(state);
    replace_small(&*env.io, &*env.rng, &path, json!([edge.root(), seq, ms]).to_string().as_bytes())
        .map_err(|error| Error::io(format!("writing {}", path.display()), &error))
}
