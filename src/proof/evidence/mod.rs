//! Evidence bundles: a range of a stream or of the ledger, checked offline. [`verify`] gives the whole verdict.
//!
//! ```text
//! Bundle ─► leaves (version 1) ──┬─► Findings ─► expected ─► trust ─► times ─► Verdict
//!           digests (version 2) ─┘   what the    stream,     whose    clocks,
//!                                    files prove range       keys     witnesses
//! ```
//!
//! ```no_run
//! # mod scribe_ledger { pub use scribe_ledger_proof as verify; }
//! use scribe_ledger::verify::evidence::{self, Bound, Directory, Expected, Trust};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let now_ms = 0;
//! let mut trust = Trust::default();
//! trust.add_saved_keys(&std::fs::read("keys.json")?)?;
//! let mut expected = Expected::default();
//! expected.stream = Some("audit".parse()?);
//! (expected.since, expected.until) = (Some(Bound::Seq(0)), Some(Bound::Seq(1_000)));
//! let verdict = evidence::verify(&Directory::new("march"), &trust, &expected, now_ms)?;
//! println!("{} events; not covered: {:?}", verdict.records, verdict.not_covered);
//! # Ok(())
//! # }
//! ```

mod bundle;
mod closing;
mod consistency;
mod digests;
mod directory;
mod expected;
mod findings;
mod format;
mod leaves;
mod line;
mod records;
mod rejection;
mod removals;
mod statement;
mod times;
mod trust;
mod verdict;
mod versions;

pub use self::{
    bundle::Bundle,
    directory::Directory,
    expected::{Expected, KeptCheckpoint},
    format::Bound,
    rejection::Rejection,
    trust::{Trust, keys},
    verdict::Verdict,
};
// For the programs that write and read bundles; these may change in any release.
#[doc(hidden)]
pub use self::{
    closing::Closing,
    consistency::ConsistencyFile,
    digests::{ProvenByDigests, verify_digests},
    format::{
        CHECKPOINT_FILE, CLOCK_WARNING_FILE, CONSISTENCY_FILE, Edges, FILES, INTERNAL_FILE, LEAVES_FILE,
        MANIFEST_FILE, Manifest, PROOF_FILE, Proven, RECORDS_FILE, VERSION, VERSION_DIGESTS, VERSION_ERASED,
        VERSION_ERASURE_CLAIMED, is_bundle,
    },
    leaves::verify_leaves,
    line::{
        LINE_BYTES_MAX, mark_of_line, parse_line, parse_line_with_sender, text_fields, write_erased_line,
        write_line, write_line_with_sender,
    },
    statement::{Statement, Topic},
    trust::{Cosigned, cosigned},
    verdict::Extent,
};
use types::TimestampMs;

use self::{
    findings::Findings,
    removals::{Expiry, Removals},
    times::Times,
    verdict::Grounds,
};

/// Checks that `bundle` is unchanged, complete and what the auditor expects. `now_ms` is the auditor's clock, in
/// milliseconds since 1970. Reads nothing but `bundle`, and holds one record in memory at a time.
///
/// Everything that can show the evidence wrong runs before anything that can only leave it undecided, so that a forger
/// cannot hide a contradiction behind a doubt.
///
/// # Errors
/// The first reason not to believe the evidence.
pub fn verify(
    bundle: &dyn Bundle,
    trust: &Trust,
    expected: &Expected,
    now_ms: TimestampMs,
) -> Result<Verdict, Rejection> {
    expected.check_order()?;
    let has_digests = format::readable_version(bundle)? >= VERSION_DIGESTS;
    if expected.needs_digests() && !has_digests {
        return Err(Rejection::Usage(
            "--after and --within need evidence of version 2: ask for an export with --digests".to_owned(),
        ));
    }
    // Without keys, the bundle is checked against its own. That can show it wrong, but never right.
    let found = match has_digests {
        true => Findings::of_digests(bundle, &trust.keys, expected.kept_size(), expected.until)?,
        false => Findings::of_leaves(bundle, &trust.keys, expected.kept_size())?,
    };
    let times = Times::of(&found, expected, trust.quorum.as_ref(), now_ms)?;
    let removed = Removals::judge(&found, trust, expected, now_ms)?;
    expected.check_same(&found)?;
    let untied = expected.check_kept(bundle, &found)?;

    trust.check_signed(&found)?;
    untied.map_or(Ok(()), Err)?;
    expected.check_covered(&found)?;
    expected.check_closed(&found)?;
    trust.check_current(&found.signers.trusted)?;
    // Without the records of an expiry, it would look like a time in which no witness saw the stream.
    if !(expected.begins_earlier(&found)
        && found.removals.expiry.as_ref().is_some_and(Expiry::is_only_claimed))
    {
        times.check(bundle)?;
    }
    let grounds = Grounds {
        bundle,
        found: &found,
        times: &times,
        removed: &removed,
        expected,
        retired: trust.retired_among(&found.signers.trusted),
        fixed: (!expected.checkpoints.is_empty()).then_some(found.fixed),
        is_closed_by_kept: (!expected.checkpoints.is_empty())
            .then(|| found.is_closed_under(expected.kept_size())),
    };
    grounds.verdict()
}
