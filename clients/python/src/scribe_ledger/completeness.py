"""Proves that a read of a stream omits no event, and a watch of all keys no record.

Leaf ``n`` is an event of a stream exactly if it is a put of the key ``{stream}/{n}``, so the leaves of a range tell
which events the range has. Time never decreases along positions, so one leaf on each side bounds a time range.
"""

from __future__ import annotations

import warnings
from hashlib import sha256
from typing import Optional, Sequence

from .errors import Expired, OpenRangeWarning, Undecided
from .proof import Leaf
from .records import Record, leaf_of
from .streams import Selection, event_key
from .verifying import Verifier

#: Records of API keys and audit events, which watches skip. No client can write such a key.
HIDDEN_PREFIXES = (b"\0scribe\0access/", b"\0scribe\0audit/")


async def check_gaps(verifier: Verifier, positions: Sequence[int]) -> None:
    """Checks that only the ledger's own hidden records lie between these ascending positions."""
    for before, after in zip(positions, positions[1:]):
        for seq in range(before + 1, after):
            record = await verifier.fetch_record(seq)
            is_hidden = record.seq == seq and record.key.startswith(HIDDEN_PREFIXES)
            if not is_hidden:
                why = f"the watched records do not match the ledger: record {seq} is omitted"
                await verifier.reject(why, {"positions": positions})
            await verifier.check_records([record], True)


async def check_bounds(verifier: Verifier, wanted: Selection, start: int, end: int, size: int) -> bool:
    """Checks that none of the first ``size`` records is wanted and outside the positions ``[start, end)``.

    Returns whether the range is closed: no later record can be wanted either.
    """

    def fault_before(leaf: Leaf) -> Optional[str]:
        is_outside = wanted.since_ms is not None and leaf.timestamp_ms < wanted.since_ms
        return None if is_outside else f"the range starts too late: record {leaf.seq} is omitted"

    def fault_after(leaf: Leaf) -> Optional[str]:
        is_outside = wanted.until_ms is not None and leaf.timestamp_ms >= wanted.until_ms
        return None if is_outside else f"the range ends too early: record {leaf.seq} is omitted"

    if start > wanted.start:
        await verifier.check_range(start - 1, start, fault_before)
    if wanted.end is not None and end >= wanted.end:
        return True
    if end < size:
        await verifier.check_range(end, end + 1, fault_after)
    return end < size


def report_open(wanted: Selection, closed: Optional[bool]) -> None:
    """Tells the caller that nothing closes the range, in the way that its ``closed`` asks for."""
    why = f"the range of stream {wanted.stream} is still open: more events may arrive, or may be withheld"
    if closed:
        raise Undecided(f"{why}. Read again once the ledger has a later record")
    if closed is None and wanted.has_end:
        warnings.warn(
            f"{why}. Pass closed=True to make this an error, or closed=False to accept it", OpenRangeWarning, 2
        )


async def check_events(
    verifier: Verifier, wanted: Selection, start: int, end: int, events: Sequence[Record], expired_before: int = 0
) -> None:
    """Checks that these are all of the stream's events at positions ``[start, end)``, unchanged and in order.

    The server has said that it leaves out events before ``expired_before``.
    """
    seqs = [start - 1, *(event.seq for event in events), end]
    if any(one >= other for one, other in zip(seqs, seqs[1:])) or not all(map(wanted.includes, events)):
        await verifier.reject("the events are out of order, or outside the requested range", {"positions": seqs})
    given = {event.seq: event for event in events}

    def fault(leaf: Leaf) -> Optional[str]:
        if event := given.get(leaf.seq):
            is_same = leaf == leaf_of(event)
            return None if is_same else f"event {leaf.seq} differs from the ledger's record"
        if leaf.value_commit and leaf.key_commit == sha256(event_key(wanted.stream, leaf.seq)).digest():
            # This client may still have the tile of an event that has expired since.
            if leaf.seq < expired_before:
                raise wanted.expired(expired_before)
            return f"event {leaf.seq} of stream {wanted.stream} is omitted"
        return None

    try:
        await verifier.check_range(start, end, fault, events)
    except Expired as error:
        advice = "start after the expired events, or read a kept stream with digests=True"
        raise Expired(error.status, error.type, f"{error.detail}: {advice}") from error
    await verifier.check_erasures(events)
