"""Version 1: checkpoint ─► range proof ─► the leaves of all positions ─► which of them need a line ─► each line."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO, Iterator, Optional, Sequence

from ..completeness import HIDDEN_PREFIXES
from ..errors import VerificationError
from ..proof import Leaf, VerifierKey
from ..proof.leaf import LEAF_BYTES
from ..proof.leaf_range import LeafRange
from ..proof.note import from_base64
from ..proof.tree import leaf_hash
from ..removals import RETENTION_KEY
from ..streams import check_name
from .bundle import INTERNAL, LEAVES, RECORDS, Anchor, Manifest, Proven, blaming, open_file, read_checkpoint
from .deletions import Deletions
from .lines import Line, Lines
from .retention import Version

#: Leaves have only the hashes of keys, so restores are found among the first thousand epochs.
_RESTORES = frozenset(sha256(b"\0scribe\0epoch/%010d" % epoch).digest() for epoch in range(2, 1001))


def check(directory: Path, manifest: Manifest, keys: Sequence[VerifierKey], kept_size: int) -> Proven:
    """Checks the files against each other and ``keys``. ``kept_size`` is that of the auditor's largest checkpoint."""
    checkpoint, stream = read_checkpoint(directory, keys), manifest.stream
    proven = Proven(manifest, [Anchor(checkpoint, None)], end=checkpoint.size, files=[LEAVES])
    deletions = Deletions()
    with ExitStack() as stack:
        lines = Lines(stack.enter_context(open_file(directory, RECORDS)), RECORDS)
        internal = None
        if stream is None:
            internal = Lines(stack.enter_context(open_file(directory, INTERNAL)), INTERNAL)
            proven.files.append(INTERNAL)
        leaves = stack.enter_context(open_file(directory, LEAVES))
        # A line is blamed only once the leaves are known to be right.
        fault: Optional[VerificationError] = None
        with blaming(LEAVES):
            for leaf in _leaves_within(leaves, proven):
                if fault or (stream and not leaf.is_event_of(stream)):
                    continue
                try:
                    if internal and _skip_internal(internal, leaf):
                        proven.internal_records += 1
                        continue
                    _note(deletions, _expect(lines, leaf))
                except VerificationError as error:
                    fault = error
                proven.records += 1
                proven.fixed += leaf.seq < kept_size
                proven.first = proven.first or (leaf.seq, leaf.timestamp_ms)
        if fault:
            raise fault
        for rest in (lines, internal):
            if rest and rest.text:
                raise rest.wrong("added after the last record of the range")
    proven.undeleted = deletions.undeleted(lambda seq: proven.start <= seq < proven.end)
    return proven


def _note(deletions: Deletions, line: Line) -> None:
    """A bundle of the whole ledger has the retention records among its lines."""
    leaf, stream = line.leaf, line.key.rpartition(b"/")[0].decode("latin-1")
    if line.key == RETENTION_KEY:
        # No excuse rests on these records, so an invalid one is only a record.
        with suppress(VerificationError):
            deletions.add_version(Version.parse(leaf.seq, leaf.timestamp_ms, line.value or b""))
    elif stream not in deletions.first_events:
        with suppress(ValueError):
            if leaf.is_event_of(check_name(stream)):
                deletions.first_events[stream] = leaf.seq


def _leaves_within(file: BinaryIO, proven: Proven) -> Iterator[Leaf]:
    """Yields the leaves of the range, and notes its edges. They are proven only when the loop has ended."""
    manifest, checkpoint = proven.manifest, proven.anchors[0].checkpoint
    tree: Optional[LeafRange] = None
    last: Optional[Leaf] = None
    while data := file.read(LEAF_BYTES):
        leaf = Leaf.decode(data)
        place = leaf.seq, leaf.timestamp_ms
        is_before = manifest.since is not None and not manifest.since.is_reached_by(place)
        if tree and last:
            if leaf.seq != last.seq + 1 or leaf.timestamp_ms < last.timestamp_ms:
                raise VerificationError(f"the leaf after {last.seq} is out of order by position or time")
            tree.push(leaf_hash(data))
        else:
            tree = LeafRange(checkpoint, leaf.seq, leaf_hash(data), manifest.first_proof)
            if leaf.seq > 0 and not is_before:
                raise VerificationError(f"the range begins too early: leaves before {leaf.seq} are missing")
        if proven.after or (is_before and proven.before):
            raise VerificationError(f"leaf {leaf.seq} is outside the range")
        if leaf.seq == 0:
            proven.ledger_start_ms = leaf.timestamp_ms
        if not is_before and leaf.value_commit and leaf.key_commit in _RESTORES:
            proven.restored_ms = leaf.timestamp_ms
        if is_before:
            proven.before, proven.start = place, leaf.seq + 1
        elif manifest.until and manifest.until.is_reached_by(place):
            proven.after, proven.end = place, leaf.seq
        else:
            yield leaf
        last = leaf
    if not (tree and last):
        if checkpoint.size:
            raise VerificationError("the file is empty")
        return
    tree.finish(manifest.last_proof)
    if not proven.after and last.seq + 1 < checkpoint.size:
        raise VerificationError(f"the stated range ends too late: the records after position {last.seq} are missing")
    proven.anchors, proven.end_ms = [Anchor(checkpoint, last)], last.timestamp_ms


def _skip_internal(lines: Lines, leaf: Leaf) -> bool:
    """Whether the leaf is proven to be an API key or an audit record, which have no line."""
    seq, space, text = lines.text.partition(b" ")
    if not space or seq != b"%d" % leaf.seq:
        return False
    try:
        key = from_base64(text.rstrip().decode("latin-1"))
    except VerificationError:
        key = b""
    if not key.startswith(HIDDEN_PREFIXES) or sha256(key).digest() != leaf.key_commit:
        raise lines.wrong(f"record {leaf.seq} does not match the internal record listed here")
    lines.advance()
    return True


def _expect(lines: Lines, leaf: Leaf) -> Line:
    if not lines.text:
        raise lines.wrong(f"record {leaf.seq} is missing at the end of the file")
    line = lines.record(has_sender=False)
    found = line.leaf
    if found.seq != leaf.seq:
        raise lines.wrong(f"record {leaf.seq} is missing or moved: record {found.seq} is in its place")
    if found != leaf:
        part = "time" if found.timestamp_ms != leaf.timestamp_ms else "key or value"
        raise lines.wrong(f"the {part} of record {leaf.seq} was changed")
    lines.advance()
    return line
