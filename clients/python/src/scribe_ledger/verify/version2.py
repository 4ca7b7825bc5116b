"""Versions 2 to 4: checkpoints ─► receipts ─► digests ─► links ─► pages ─► each line, with its sender."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import List, Optional, Sequence

from ..errors import VerificationError
from ..proof import Checkpoint, VerifierKey
from ..proof.stream import Digest, StreamProof
from ..proof.stream_range import Bounds, StreamRange
from .bundle import (
    CHECKPOINT,
    MANIFEST,
    PROOF,
    PROOF_BYTES_MAX,
    RECORDS,
    Anchor,
    Bound,
    Manifest,
    Proven,
    blaming,
    open_file,
    read_checkpoint,
    read_object,
)
from .closing import End
from .deletions import Deletions
from .lines import Lines
from .removals import Removals
from .signers import open_receipt, signers_of


def check(
    directory: Path, manifest: Manifest, keys: Sequence[VerifierKey], kept_size: int, until: Optional[Bound] = None
) -> Proven:
    """As :func:`.version1.check`. ``until`` is the end that the auditor asks for."""
    stream = manifest.stream
    if stream is None or manifest.first_proof or manifest.last_proof:
        raise VerificationError(f"{MANIFEST}: version 2 must specify a stream and have empty proofs")
    checkpoint = read_checkpoint(directory, keys)
    document = read_object(directory, PROOF, PROOF_BYTES_MAX)
    with blaming(PROOF):
        proof = StreamProof.parse(document)
        last = proof.digests[-1]
        if last.receipt.note != checkpoint.note:
            raise VerificationError(f"the last receipt does not match the file {CHECKPOINT}")
        # An older receipt may be signed by the keys of an earlier epoch. It does not count, and is no tampering.
        # If the last signer is unknown too, all digests are kept: they prove nothing, but can show a contradiction.
        is_last_unknown = not signers_of(checkpoint.note, keys)
        digests = [digest for digest in proof.digests if is_last_unknown or signers_of(digest.receipt.note, keys)]
        proof = replace(proof, digests=digests)
        anchors = [Anchor(_open(digest, keys), digest.receipt.leaf, digest) for digest in digests]
        events = StreamRange(proof, stream, _bounds(manifest.since, manifest.until))
        removals = Removals(stream, proof, keys)

    proven = Proven(manifest, anchors, before=events.before, files=[PROOF], removals=removals)
    claimed = manifest.until or Bound(last.size, is_time=False)
    proven.range_ends = [End(bound, digests) for bound in {claimed, until or claimed}]
    senders: Counter[str] = Counter()
    deletions = Deletions()
    for version in removals.versions.all:
        deletions.add_version(version)
    named, with_values = deletions.positions(), set()
    with open_file(directory, RECORDS) as file:
        lines = Lines(file, RECORDS)
        while lines.text:
            leaf, sender, erased_by, _, _ = lines.record(has_sender=True, may_be_erased=manifest.version >= 3)
            if not leaf.is_event_of(stream):
                raise lines.wrong(f"record {leaf.seq} is not an event of stream {stream}")
            try:
                if erased_by is not None and manifest.version == 4:
                    removals.claimed_erasures += 1
                elif erased_by is not None:
                    removals.add_erased(leaf.seq, erased_by)
                elif leaf.seq in named:
                    with_values.add(leaf.seq)
                events.push(leaf, sender)
            except VerificationError as error:
                raise lines.wrong(error.why) from error
            proven.first = proven.first or (leaf.seq, leaf.timestamp_ms)
            for end in proven.range_ends:
                end.push((leaf.seq, leaf.timestamp_ms))
            senders[sender] += 1
            lines.advance()
    with blaming(f"{RECORDS} does not match {PROOF}"):
        proven.after = events.finish()
    if proven.after:
        for end in proven.range_ends:
            end.push(proven.after)
    if proven.first:
        deletions.first_events[stream] = proven.first[0]
    proven.undeleted = deletions.undeleted(with_values.__contains__)
    proven.earlier_events = events.first
    if events.before:
        removals.add_earlier(events.before, events.first)

    # A false last digest must not hide what the true ones before it say of a late start or a restore.
    start, start_ms = max(digest.start for digest in digests), max(digest.start_ms for digest in digests)
    proven.restored_ms = max((each.restored_ms for each in digests if each.restored_ms is not None), default=None)
    proven.records, proven.senders = lines.number - 1, dict(sorted(senders.items()))
    proven.start = events.before[0] + 1 if events.before else start
    proven.end, proven.end_ms = proven.after or (last.size, last.time_ms)
    proven.begins, proven.ends = events.begins.hex(), events.ends.hex()
    proven.ledger_start_ms = None if start else start_ms
    proven.digests_start = (start, start_ms) if start else None
    kept: List[int] = [digest.events - events.first for digest in digests if digest.receipt.leaf.seq < kept_size]
    proven.fixed = min(max(kept, default=0), proven.records)
    return proven


def _open(digest: Digest, keys: Sequence[VerifierKey]) -> Checkpoint:
    with blaming(f"the digest at ledger size {digest.size}"):
        checkpoint, _ = open_receipt(digest.receipt, keys)
        if not digest.receipt.leaf.commits_to(digest.key, digest.value):
            raise VerificationError("invalid proof: the receipt is for another record")
        return checkpoint


def _bounds(since: Optional[Bound], until: Optional[Bound]) -> Bounds:
    seqs = [bound.value if bound and not bound.is_time else None for bound in (since, until)]
    times = [bound.value if bound and bound.is_time else None for bound in (since, until)]
    return Bounds(*seqs, *times)
