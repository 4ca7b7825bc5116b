//! The files of a bundle, its manifest, and how they are read. `docs/evidence-format.md` specifies them.
//!
//! Only the checkpoint is signed. The manifest is a claim that the leaves have to bear out, so a forger can at most
//! replace it by another true claim, such as a shorter range. [`Proven`] says which claim holds.

use std::{
    fmt,
    io::{BufRead, Read},
    ops::Range,
};

use serde::{Deserialize, Serialize};
use types::{
    TimestampMs,
    error::{Code, Error, Result},
    time::Iso,
};

use super::{Bundle, records::Lines};
use crate::{
    Hash,
    checkpoint::Checkpoint,
    key::VerifierKey,
    leaf::Leaf,
    note::{NOTE_BYTES_MAX, Note},
    retention::Deletions,
    stream::check::{Place, Signers},
    stream_name::StreamName,
};

/// The signed checkpoint, in a bundle and beside the segments of a backup.
pub const CHECKPOINT_FILE: &str = "checkpoint";
/// Holds the [`Manifest`].
pub const MANIFEST_FILE: &str = "evidence.json";
/// One canonical line for each record.
pub const RECORDS_FILE: &str = "records.ndjson";
/// The leaves of all positions in the range, and of one on each side.
pub const LEAVES_FILE: &str = "leaves.bin";
/// Without a stream: a line `SEQ BASE64(KEY)` for each API key or audit record in the range.
pub const INTERNAL_FILE: &str = "internal-keys.txt";
/// Only in a bundle that was exported while ledger time and a clock differed: one line that says by how much.
/// Nothing signs it, and it can only weaken the bundle's claim.
pub const CLOCK_WARNING_FILE: &str = "clock-warning.txt";
/// In version 2: the server's answer, a [`StreamProof`](crate::stream::StreamProof).
pub const PROOF_FILE: &str = "proof.json";
/// Only in a bundle that was exported against a kept checkpoint: a [`ConsistencyFile`](super::ConsistencyFile).
pub const CONSISTENCY_FILE: &str = "consistency.json";
/// The SHA-256 of the `README.txt` that an export writes, without and with its part on retention. A new text adds its hashes.
const README_SHA256: [&str; 2] = [
    "3daafc82fafae827b150d2c58314044f582f3a9e3904f9e0923eaa5952c19dc7",
    "a1ef8006a1d86ae6e54349b1f106907676e02400ca27404da8b13adb04d26e76",
];
/// The files that are checked in every bundle of version 1.
pub const FILES: [&str; 5] = [MANIFEST_FILE, RECORDS_FILE, LEAVES_FILE, INTERNAL_FILE, CHECKPOINT_FILE];
/// The version of bundles that hold the leaves of their range.
pub const VERSION: u32 = 1;
/// The version of bundles that rest on a stream's digests.
pub const VERSION_DIGESTS: u32 = 2;
/// The version of bundles that are as those of version 2, and have erased events.
pub const VERSION_ERASED: u32 = 3;
/// The version of bundles that are as those of version 3, but lack the retention records of their erasures.
pub const VERSION_ERASURE_CLAIMED: u32 = 4;

/// Largest proof that is read: the page hashes of more than a billion events.
pub(super) const PROOF_BYTES_MAX: usize = 256 << 20;

/// One end of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Bound {
    /// A position.
    Seq(u64),
    /// A time of arrival.
    TimeMs(TimestampMs),
}

impl Bound {
    /// The position, or else the time.
    #[must_use]
    pub const fn split(self) -> (Option<u64>, Option<TimestampMs>) {
        match self {
            Self::Seq(seq) => (Some(seq), None),
            Self::TimeMs(time) => (None, Some(time)),
        }
    }

    /// Whether this is known to be at or before `other`. A position and a time cannot be compared.
    pub(super) const fn is_at_most(self, other: Self) -> bool {
        match (self, other) {
            (Self::Seq(this), Self::Seq(other)) | (Self::TimeMs(this), Self::TimeMs(other)) => this <= other,
            _ => false,
        }
    }

    pub(super) const fn is_reached_by(self, leaf: &Leaf) -> bool {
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
    /// From [`VERSION`] to [`VERSION_ERASURE_CLAIMED`].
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
    /// Who signed `note`. Without a trusted key, the files only agree with each other.
    pub signers: Signers,
    /// What bounds the range.
    pub edges: Edges,
    /// Number of lines.
    pub records: u64,
    /// Number of API key and audit records in the range, which have no line.
    pub internal_records: u64,
    /// What the retention records among the lines say has been deleted.
    pub deletions: Deletions,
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

/// Whether these files are meant as a bundle, complete or not.
pub fn is_bundle(bundle: &dyn Bundle) -> bool {
    [MANIFEST_FILE, LEAVES_FILE, PROOF_FILE].iter().any(|file| bundle.has(file))
}

/// The version that a bundle names, unless this program cannot judge the bundle.
///
/// # Errors
/// [`Code::Unavailable`] for a later version and for converted line endings, which are no tampering; else as
/// [`verify_leaves`](super::verify_leaves).
pub(super) fn readable_version(bundle: &dyn Bundle) -> Result<u32> {
    #[derive(Deserialize)]
    struct Versioned {
        version: u64,
    }
    let Versioned { version } =
        serde_json::from_slice(&read_small(bundle, MANIFEST_FILE)?).map_err(wrong_in(MANIFEST_FILE))?;
    let Some(version) = u32::try_from(version).ok().filter(|version| *version <= VERSION_ERASURE_CLAIMED)
    else {
        let what = format!("{MANIFEST_FILE}: unknown version {version}: try a newer scribe");
        return Err(Error::new(Code::Unavailable, what));
    };
    for file in [CHECKPOINT_FILE, RECORDS_FILE] {
        if !matches!(bundle.open(file), Ok(None)) && Lines::open(bundle, file)?.text.ends_with(b"\r\n") {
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
/// As [`verify_leaves`](super::verify_leaves).
pub(super) fn clock_warning(bundle: &dyn Bundle) -> Result<Option<String>> {
    if !bundle.has(CLOCK_WARNING_FILE) {
        return Ok(None);
    }
    Ok(Some(String::from_utf8_lossy(&read_small(bundle, CLOCK_WARNING_FILE)?).trim().to_owned()))
}

/// The manifest, its stream, and the keys to check with.
pub(super) fn read_manifest(
    bundle: &dyn Bundle,
    version: u32,
    keys: &[VerifierKey],
) -> Result<(Manifest, Option<StreamName>, Vec<VerifierKey>)> {
    let manifest: Manifest =
        serde_json::from_slice(&read_small(bundle, MANIFEST_FILE)?).map_err(wrong_in(MANIFEST_FILE))?;
    if manifest.version != version
        && !matches!((manifest.version, version), (VERSION_ERASED | VERSION_ERASURE_CLAIMED, VERSION_DIGESTS))
    {
        return Err(wrong(
            MANIFEST_FILE,
            format!("unexpected version {}, expected {version}", manifest.version),
        ));
    }
    let stream = manifest.stream.as_deref().map(str::parse::<StreamName>).transpose();
    let stream = stream.map_err(wrong_in(MANIFEST_FILE))?;
    let own_keys =
        manifest.keys.iter().map(|key| key.parse::<VerifierKey>().map_err(wrong_in(MANIFEST_FILE)));
    let own_keys = own_keys.collect::<Result<Vec<_>>>()?;
    Ok((manifest, stream, if keys.is_empty() { own_keys } else { keys.to_vec() }))
}

pub(super) fn open<'a>(bundle: &'a dyn Bundle, name: &str) -> Result<Box<dyn BufRead + 'a>> {
    let file = bundle.open(name).map_err(|error| Error::io(format!("reading {name}"), &error))?;
    file.ok_or_else(|| wrong(name, "missing, or not a regular file"))
}

pub(super) fn read_small(bundle: &dyn Bundle, name: &str) -> Result<Vec<u8>> {
    read_whole(bundle, name, NOTE_BYTES_MAX)
}

pub(super) fn read_whole(bundle: &dyn Bundle, name: &str, bytes_max: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = open(bundle, name)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes);
    if read.map_err(|error| Error::io(format!("reading {name}"), &error))? > bytes_max {
        return Err(wrong(name, format!("larger than {bytes_max} bytes")));
    }
    Ok(bytes)
}

pub(super) fn wrong(file: &str, what: impl fmt::Display) -> Error {
    Error::new(Code::Corrupt, format!("{file}: {what}"))
}

pub(super) fn wrong_in<E: fmt::Display>(file: &'static str) -> impl Fn(E) -> Error {
    move |error| wrong(file, error)
}

/// Whether a file is the export's own instructions, word for word. Any other text could mislead the auditor.
pub(super) fn is_own_readme(bundle: &dyn Bundle, name: &str) -> bool {
    name == "README.txt"
        && read_small(bundle, name)
            .is_ok_and(|text| README_SHA256.contains(&Hash::of(&text).to_string().as_str()))
}
