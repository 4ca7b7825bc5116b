//! Evidence bundles: a range of a stream or of the ledger, checked offline. `docs/evidence-format.md` describes the files.
//! `leaves.rs` checks version 1, and `digests.rs` version 2.
//!
//! Only the checkpoint is signed. The manifest is a claim that the leaves have to bear out, so a forger can at most
//! replace it by another true claim, such as a shorter range. [`Proven`] says which claim holds.

mod consistency;
mod digests;
mod findings;
mod leaves;
mod line;
mod records;

use std::{
    fmt,
    fs::File,
    io::{BufReader, Read},
    ops::Range,
    path::Path,
};

use serde::{Deserialize, Serialize};

pub use self::{
    consistency::{ConsistencyFile, ConsistencyProof, Ties},
    digests::{ProvenByDigests, verify_digests},
    findings::Findings,
    line::{LINE_BYTES_MAX, parse_line, text_fields, write_line, write_line_with_sender},
};
use self::{leaves::verify_leaves, records::Lines};
use super::CHECKPOINT_FILE;
use crate::{
    error::{Code, Error, Result},
    events::StreamName,
    proof::{
        Hash,
        checkpoint::Checkpoint,
        key::VerifierKey,
        leaf::Leaf,
        note::{NOTE_BYTES_MAX, Note},
        stream::check::Place,
    },
    types::TimestampMs,
    wire::time::Iso,
};

/// Holds the [`Manifest`].
pub const MANIFEST_FILE: &str = "evidence.json";
/// One canonical line for each record.
pub const RECORDS_FILE: &str = "records.ndjson";
/// The leaves of all positions in the range, and of one on each side.
pub const LEAVES_FILE: &str = "leaves.bin";
/// Without a stream: a line `SEQ BASE64(KEY)` for each API key or audit record in the range.
pub const INTERNAL_FILE: &str = "internal-keys.txt";
/// Only in a bundle that was selected by time while ledger time and a clock differed: one line that says by how much.
/// Nothing signs it, and it can only weaken the bundle's claim.
pub const CLOCK_WARNING_FILE: &str = "clock-warning.txt";
/// In version 2: the server's answer, a [`StreamProof`](crate::proof::stream::StreamProof).
pub const PROOF_FILE: &str = "proof.json";
/// Only in a bundle that was exported against a kept checkpoint: a [`ConsistencyFile`].
pub const CONSISTENCY_FILE: &str = "consistency.json";
/// The files that are checked in every bundle of version 1.
pub const FILES: [&str; 5] = [MANIFEST_FILE, RECORDS_FILE, LEAVES_FILE, INTERNAL_FILE, CHECKPOINT_FILE];
/// The version of bundles that hold the leaves of their range.
pub const VERSION: u32 = 1;
/// The version of bundles that rest on a stream's digests.
pub const VERSION_DIGESTS: u32 = 2;

/// Largest proof that is read: the page hashes of more than a billion events.
const PROOF_BYTES_MAX: usize = 256 << 20;

/// One end of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Bound {
    /// A position.
    Seq(u64),
    /// A time of arrival.
    TimeMs(TimestampMs),
}

impl Bound {
    const fn is_reached_by(self, leaf: &Leaf) -> bool {
        match self {
            Self::Seq(seq) => leaf.seq.0 >= seq,
            Self::TimeMs(time) => leaf.timestamp_ms >= time,
        }
    }
}

impl From<Bound> for Place {
    fn from(bound: Bound) -> Self {
        match bound {
            Bound::Seq(seq) => Self { seq, ms: 0 },
            Bound::TimeMs(ms) => Self { seq: 0, ms },
        }
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seq(seq) => write!(f, "position {seq}"),
            Self::TimeMs(time) => write!(f, "{}", Iso(*time)),
        }
    }
}

/// What a bundle claims to hold, and the hashes that join its leaves to the root.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// [`VERSION`] or [`VERSION_DIGESTS`].
    pub version: u32,
    /// `None` for all records.
    pub stream: Option<String>,
    /// Inclusive; `None` for the start of the ledger.
    pub since: Option<Bound>,
    /// Exclusive; `None` for the end of the checkpoint.
    pub until: Option<Bound>,
    /// The keys that the server named. A forger would name others.
    pub keys: Vec<String>,
    /// Inclusion proof of the first leaf.
    pub first_proof: Vec<Hash>,
    /// Inclusion proof of the last leaf.
    pub last_proof: Vec<Hash>,
}

/// The leaves at the edges of a verified range.
#[derive(Debug, Default)]
pub struct Edges {
    /// The leaf before the range; `None` at the start of the ledger.
    pub before: Option<Leaf>,
    /// The leaf after the range; `None` at the end of the checkpoint.
    pub after: Option<Leaf>,
    /// The last leaf of the bundle; `None` for an empty ledger.
    pub last: Option<Leaf>,
}

/// What a bundle proves.
#[derive(Debug)]
pub struct Proven {
    /// The claim that holds.
    pub manifest: Manifest,
    /// The signed checkpoint, with any cosignatures.
    pub note: Note,
    /// The content of `note`.
    pub checkpoint: Checkpoint,
    /// The keys whose signatures were checked.
    pub signers: Vec<String>,
    /// What bounds the range.
    pub edges: Edges,
    /// Number of lines.
    pub records: u64,
    /// Number of API key and audit records in the range, which have no line.
    pub internal_records: u64,
}

impl Proven {
    /// The positions of which no record is left out.
    pub fn positions(&self) -> Range<u64> {
        let Edges { before, after, .. } = self.edges;
        before.map_or(0, |leaf| leaf.seq.0 + 1)..after.map_or(self.checkpoint.size(), |leaf| leaf.seq.0)
    }

    /// Whether all records after the range, future ones too, are at or after `until`.
    pub fn covers_until(&self, until: Bound) -> bool {
        match until {
            Bound::Seq(seq) => seq <= self.positions().end,
            Bound::TimeMs(_) => self.edges.last.is_some_and(|leaf| until.is_reached_by(&leaf)),
        }
    }
}

/// Whether `dir` is meant as a bundle, complete or not.
pub fn is_bundle(dir: &Path) -> bool {
    [MANIFEST_FILE, LEAVES_FILE, PROOF_FILE].iter().any(|file| dir.join(file).exists())
}

/// The version that a bundle names, unless this program cannot judge the bundle.
///
/// # Errors
/// [`Code::Unavailable`] for a later version and for converted line endings, which are no tampering; else as [`verify`].
pub fn readable_version(dir: &Path) -> Result<u32> {
    #[derive(Deserialize)]
    struct Versioned {
        version: u64,
    }
    let Versioned { version } =
        serde_json::from_slice(&read_small(dir, MANIFEST_FILE)?).map_err(wrong_in(MANIFEST_FILE))?;
    let Some(version) = u32::try_from(version).ok().filter(|version| *version <= VERSION_DIGESTS) else {
        let what = format!("{MANIFEST_FILE}: unknown version {version}: try a newer scribe");
        return Err(Error::new(Code::Unavailable, what));
    };
    for file in [CHECKPOINT_FILE, RECORDS_FILE] {
        if dir.join(file).is_file() && Lines::open(dir, file)?.text.ends_with(b"\r\n") {
            let what = format!(
                "the lines of {file} end in CRLF, as after a transfer in text mode or a checkout on Windows: get an \
                 exact copy, or convert the text files back with dos2unix"
            );
            return Err(Error::new(Code::Unavailable, what));
        }
    }
    Ok(version)
}

/// What the bundle's [`CLOCK_WARNING_FILE`] says, if it has one.
///
/// # Errors
/// As [`verify`].
pub fn clock_warning(dir: &Path) -> Result<Option<String>> {
    if !dir.join(CLOCK_WARNING_FILE).exists() {
        return Ok(None);
    }
    Ok(Some(String::from_utf8_lossy(&read_small(dir, CLOCK_WARNING_FILE)?).trim().to_owned()))
}

/// Checks a bundle against `keys`, or against its own if there are none. Memory is that of the longest line.
///
/// # Errors
/// [`Code::Corrupt`] names the first thing that is wrong; [`Code::Io`] says nothing about the bundle.
pub fn verify(dir: &Path, keys: &[VerifierKey]) -> Result<Proven> {
    verify_leaves(dir, keys, |_, _| {})
}

/// The manifest, its stream, and the keys to check with.
fn read_manifest(
    dir: &Path,
    version: u32,
    keys: &[VerifierKey],
) -> Result<(Manifest, Option<StreamName>, Vec<VerifierKey>)> {
    let manifest: Manifest =
        serde_json::from_slice(&read_small(dir, MANIFEST_FILE)?).map_err(wrong_in(MANIFEST_FILE))?;
    if manifest.version != version {
        return Err(wrong(MANIFEST_FILE, format!("version {}, not {version}", manifest.version)));
    }
    let stream = manifest.stream.as_deref().map(str::parse::<StreamName>).transpose();
    let stream = stream.map_err(wrong_in(MANIFEST_FILE))?;
    let own_keys =
        manifest.keys.iter().map(|key| key.parse::<VerifierKey>().map_err(wrong_in(MANIFEST_FILE)));
    let own_keys = own_keys.collect::<Result<Vec<_>>>()?;
    Ok((manifest, stream, if keys.is_empty() { own_keys } else { keys.to_vec() }))
}

fn open(dir: &Path, name: &str) -> Result<BufReader<File>> {
    let path = dir.join(name);
    // Opening a named pipe would block.
    if !path.is_file() {
        return Err(wrong(name, "missing, or not a regular file"));
    }
    let file = File::open(path).map_err(|error| Error::io(name, &error))?;
    Ok(BufReader::with_capacity(1 << 18, file))
}

fn read_small(dir: &Path, name: &str) -> Result<Vec<u8>> {
    read_whole(dir, name, NOTE_BYTES_MAX)
}

fn read_whole(dir: &Path, name: &str, bytes_max: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = open(dir, name)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes);
    if read.map_err(|error| Error::io(name, &error))? > bytes_max {
        return Err(wrong(name, format!("larger than {bytes_max} bytes")));
    }
    Ok(bytes)
}

fn wrong(file: &str, what: impl fmt::Display) -> Error {
    Error::new(Code::Corrupt, format!("{file}: {what}"))
}

fn wrong_in<E: fmt::Display>(file: &'static str) -> impl Fn(E) -> Error {
    move |error| wrong(file, error)
}
