//! Bundles of version 1: the leaves of all positions in the range say which lines must exist.
//!
//! ```text
//! key ─► checkpoint ─► range proof ─► leaves ─► which positions must have a line ─► each line
//! ```

use std::{
    io::{BufRead, ErrorKind},
    mem,
};

use types::{
    Op,
    error::{Error, Result},
};

use super::{
    Bundle, CHECKPOINT_FILE, Edges, LEAVES_FILE, MANIFEST_FILE, Manifest, Proven, VERSION,
    format::{open, read_manifest, read_small, wrong, wrong_in},
    records::RecordsCheck,
};
use crate::{
    Hash,
    checkpoint::Checkpoint,
    key::VerifierKey,
    leaf::{LEAF_BYTES, Leaf},
    note::Note,
    range::RangeCheck,
    stream::check::Signers,
};

/// Checks a bundle against `keys`, or against its own if there are none. `visit` gets each leaf within the range, and
/// whether it has a line. Memory is that of the longest line.
///
/// # Errors
/// [`Code::Corrupt`](types::error::Code::Corrupt) names the first thing that is wrong; an I/O error says nothing about
/// the bundle.
pub fn verify_leaves(
    bundle: &dyn Bundle,
    keys: &[VerifierKey],
    mut visit: impl FnMut(&Leaf, bool),
) -> Result<Proven> {
    let (manifest, stream, keys) = read_manifest(bundle, VERSION, keys)?;
    let note = Note::parse(&read_small(bundle, CHECKPOINT_FILE)?).map_err(wrong_in(CHECKPOINT_FILE))?;
    let (checkpoint, signers) = Signers::of_note(&note, &keys).map_err(wrong_in(CHECKPOINT_FILE))?;

    let mut lines = RecordsCheck::open(bundle, stream.is_none())?;
    let mut compared = Ok(());
    let edges = check_leaves(open(bundle, LEAVES_FILE)?, &manifest, &checkpoint, |leaf| {
        let needs_line = stream
            .as_ref()
            .is_none_or(|stream| leaf.op == Op::Put && Hash::of(&stream.key(leaf.seq)) == leaf.key_commit);
        if !needs_line {
            visit(leaf, false);
        } else if compared.is_ok() {
            compared = lines.expect(leaf).map(|has_line| visit(leaf, has_line));
        }
    })?;
    // A line is blamed only once the leaves are known to be right.
    compared?;
    let deletions = mem::take(&mut lines.deletions);
    let (records, internal_records) = lines.finish()?;
    Ok(Proven { manifest, note, checkpoint, signers, edges, records, internal_records, deletions })
}

/// Checks that the leaves are in the tree and span the claimed range. `visit` gets those within the range.
fn check_leaves(
    mut file: impl BufRead,
    manifest: &Manifest,
    checkpoint: &Checkpoint,
    mut visit: impl FnMut(&Leaf),
) -> Result<Edges> {
    let mut edges = Edges::default();
    let Some(first) = read_leaf(&mut file)? else {
        return if checkpoint.size() == 0 { Ok(edges) } else { Err(wrong(LEAVES_FILE, "the file is empty")) };
    };
    let mut range = RangeCheck::begin(checkpoint, first.seq.0, first.hash(), &manifest.first_proof)
        .map_err(wrong_in(LEAVES_FILE))?;
    let mut leaf = first;
    loop {
        let is_before = manifest.since.is_some_and(|since| !since.is_reached_by(&leaf));
        if edges.after.is_some() || (is_before && edges.before.is_some()) {
            return Err(wrong(
                LEAVES_FILE,
                format!("leaf {} is outside the range in {MANIFEST_FILE}", leaf.seq),
            ));
        } else if is_before {
            edges.before = Some(leaf);
        } else if manifest.until.is_some_and(|until| until.is_reached_by(&leaf)) {
            edges.after = Some(leaf);
        } else {
            visit(&leaf);
        }
        let Some(next) = read_leaf(&mut file)? else { break };
        if next.seq != leaf.seq.plus(1) || next.timestamp_ms < leaf.timestamp_ms {
            return Err(wrong(
                LEAVES_FILE,
                format!("the leaf after {} is out of order by position or time", leaf.seq),
            ));
        }
        range.push(next.hash());
        leaf = next;
    }
    range.finish(&manifest.last_proof).map_err(wrong_in(LEAVES_FILE))?;
    if edges.before.is_none() && first.seq.0 > 0 {
        return Err(wrong(
            MANIFEST_FILE,
            format!("the range begins too early: leaves before {} are missing", first.seq),
        ));
    }
    if edges.after.is_none() && leaf.seq.0 + 1 < checkpoint.size() {
        return Err(wrong(
            MANIFEST_FILE,
            format!("the stated range ends too late: the records after position {} are missing", leaf.seq),
        ));
    }
    Ok(Edges { last: Some(leaf), ..edges })
}

fn read_leaf(file: &mut impl BufRead) -> Result<Option<Leaf>> {
    if file.fill_buf().map_err(|error| Error::io(format!("reading {LEAVES_FILE}"), &error))?.is_empty() {
        return Ok(None);
    }
    let mut bytes = [0; LEAF_BYTES];
    file.read_exact(&mut bytes).map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => wrong(LEAVES_FILE, "the last leaf is truncated"),
        _ => Error::io(format!("reading {LEAVES_FILE}"), &error),
    })?;
    Leaf::decode(&bytes).map(Some).map_err(wrong_in(LEAVES_FILE))
}
