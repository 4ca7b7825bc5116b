//! Bundles of version 2: reads their files and feeds the checks of `proof::stream::check`.

use std::collections::{BTreeMap, BTreeSet};

use types::{Op, error::Result};

use super::{
    Bound, Bundle, CHECKPOINT_FILE, Closing, MANIFEST_FILE, Manifest, PROOF_FILE, RECORDS_FILE,
    VERSION_DIGESTS, VERSION_ERASED, VERSION_ERASURE_CLAIMED,
    format::{PROOF_BYTES_MAX, read_manifest, read_small, read_whole, wrong, wrong_in},
    line::{parse_line_with_sender, write_line_with_sender},
    mark_of_line,
    records::Lines,
    removals::Removals,
    versions::Versions,
    write_erased_line,
};
use crate::{
    Hash,
    key::VerifierKey,
    leaf::Leaf,
    retention::{Erased, RemovalCheck},
    stream::{
        StreamProof,
        check::{Digests, EventsCheck, Place, ProvenRange, Signers},
    },
    stream_name::StreamName,
};

/// What a bundle of version 2 proves.
#[derive(Debug)]
pub struct ProvenByDigests {
    /// The claim that holds, as far as `is_closed` and the last digest's `start` allow.
    pub manifest: Manifest,
    /// Who signed the last receipt. Without a trusted key, the files only agree with each other.
    pub signers: Signers,
    /// Number of lines.
    pub records: u64,
    /// The hash of the stream's link before the range.
    pub begins: Hash,
    /// The hash of its link after the range, with which the next range begins.
    pub ends: Hash,
    /// Whether the last digest has reached the manifest's `until`, if there is one.
    pub is_closed: bool,
    /// Lines by sender; the name is empty for those without.
    pub senders: BTreeMap<String, u64>,
    /// Where the range lies in the stream.
    pub range: ProvenRange,
    /// The digests that count.
    pub digests: Digests,
    /// Which of them close the range.
    pub closing: Closing,
    /// What retention has removed before and within the range.
    pub(super) removals: Removals,
}

/// Checks a bundle against `keys`, or against its own if there are none. Memory is that of the proof, the senders' names,
/// the positions of erased events and the longest line.
///
/// # Errors
/// As [`verify_leaves`](super::verify_leaves).
pub fn verify_digests(bundle: &dyn Bundle, keys: &[VerifierKey]) -> Result<ProvenByDigests> {
    verify_digests_until(bundle, keys, None)
}

/// As [`verify_digests`], and also locates the end that the auditor asks for.
pub(super) fn verify_digests_until(
    bundle: &dyn Bundle,
    keys: &[VerifierKey],
    asked: Option<Bound>,
) -> Result<ProvenByDigests> {
    let (manifest, stream, keys) = read_manifest(bundle, VERSION_DIGESTS, keys)?;
    let Some(stream) = stream.filter(|_| manifest.first_proof.is_empty() && manifest.last_proof.is_empty())
    else {
        return Err(wrong(
            MANIFEST_FILE,
            "a version 2 manifest must specify a stream and must not contain inclusion proofs",
        ));
    };
    let proof: StreamProof = serde_json::from_slice(&read_whole(bundle, PROOF_FILE, PROOF_BYTES_MAX)?)
        .map_err(wrong_in(PROOF_FILE))?;
    let digests = Digests::open(&stream, &proof.digests, &keys).map_err(wrong_in(PROOF_FILE))?;
    // The auditor keeps this file for next time.
    if read_small(bundle, CHECKPOINT_FILE)? != digests.last.note.to_string().as_bytes() {
        return Err(wrong(
            CHECKPOINT_FILE,
            format!("does not match the checkpoint of the last receipt in {PROOF_FILE}"),
        ));
    }

    let (since, until) = (manifest.since.map(Place::from), manifest.until.map(Place::from));
    let mut check =
        EventsCheck::begin(&stream, &proof, &digests, since, until).map_err(wrong_in(PROOF_FILE))?;
    let versions = Versions::open(&proof, &digests, &keys).map_err(wrong_in(PROOF_FILE))?;
    let (mut erased, mut claimed_erasures) = (RemovalCheck::of_selection(), 0);
    let mut deletions = versions.deletions();
    let requests = deletions.erasures(true).chain(deletions.erasures(false));
    let named: BTreeSet<u64> = requests.flat_map(|(_, request)| &request.seqs).copied().collect();
    let mut with_values = BTreeSet::new();
    let mut lines = Lines::open(bundle, RECORDS_FILE)?;
    let (mut senders, mut canonical) = (BTreeMap::new(), Vec::new());
    let mut closing = Closing::new(&digests, manifest.until, asked);
    while !lines.text.is_empty() {
        let mark = mark_of_line(&lines.text).filter(|_| manifest.version >= VERSION_ERASED);
        let (leaf, sender) = event(&lines, &stream, mark, &mut canonical)?;
        match mark {
            Some(_) if manifest.version == VERSION_ERASURE_CLAIMED => claimed_erasures += 1,
            Some(mark) => erased.add_erased(stream.as_str(), leaf.seq.0, mark.request),
            None => with_values.extend(named.get(&leaf.seq.0).copied()),
        }
        check.push(&leaf, sender.as_bytes()).map_err(|error| lines.wrong(&error.to_string()))?;
        closing.push(Place::of(&leaf));
        *senders.entry(sender).or_default() += 1;
        lines.advance()?;
    }
    let range = check
        .finish()
        .map_err(|error| wrong(RECORDS_FILE, format!("does not match {PROOF_FILE}: {error}")))?;
    if let Some(after) = range.after {
        closing.push(after);
    }
    if let Some(first) = range.first {
        deletions.add_event(&stream, first.seq);
    }
    let removals = Removals::check(versions, erased, claimed_erasures, &stream, (&proof, &range))
        .map_err(wrong_in(PROOF_FILE))?
        .with_deletions(&deletions, |seq| with_values.contains(&seq));
    Ok(ProvenByDigests {
        removals,
        manifest,
        signers: digests.last.signers.clone(),
        records: range.counts.end - range.counts.start,
        begins: range.begins,
        ends: range.ends,
        is_closed: until.is_none_or(|until| digests.last.place().reaches(until)),
        senders,
        range,
        digests,
        closing,
    })
}

/// The leaf and the sender of the current line.
fn event(
    lines: &Lines<'_>,
    stream: &StreamName,
    mark: Option<Erased>,
    canonical: &mut Vec<u8>,
) -> Result<(Leaf, String)> {
    let (record, sender) = parse_line_with_sender(&lines.text).map_err(|why| {
        lines.wrong(&format!("the line was added or changed, and is not a valid event: {why}"))
    })?;
    let seq = record.seq;
    if record.op != Op::Put || !stream.has_event(&record.key, seq) {
        return Err(lines.wrong(&format!("record {seq} is not an event of stream {stream}")));
    }
    canonical.clear();
    match &mark {
        Some(mark) => write_erased_line(&record, sender.as_bytes(), mark, canonical),
        None => write_line_with_sender(&record, sender.as_bytes(), canonical),
    }
    if *canonical != lines.text {
        return Err(lines
            .wrong(&format!("the formatting (fields, escapes or line ending) of record {seq} was changed")));
    }
    let leaf = Leaf::of(Op::Put, seq, record.timestamp_ms, &record.key, &record.value);
    Ok((mark.map_or(leaf, |mark| Leaf { value_commit: mark.value_sha256, ..leaf }), sender))
}
