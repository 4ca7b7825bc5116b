"""Ranges of a stream against its digests, with a prover that shares no code with the verifier."""

import json
import struct
from base64 import b64encode
from bisect import bisect_left, bisect_right
from hashlib import sha256
from itertools import combinations_with_replacement
from typing import Any, Dict, List, Sequence, Tuple

import pytest

from scribe_ledger import VerificationError
from scribe_ledger.proof import Leaf
from scribe_ledger.proof.stream import StreamProof
from scribe_ledger.proof.stream_range import Bounds, StreamRange

Event = Tuple[Leaf, str]

EVENTS = [
    (Leaf.of(n, 1000 + n, b"audit/%016x" % n, b"%d" % n), "alice" if n < 100 else "") for n in range(300 + 256 + 10)
]
#: The stream's events at the end of each segment.
ENDS = [0, 290, 300, 556]
EDGES = [0, 1, 256, 257, 290, 300, 555, 556, 566]


def _b64(data: bytes) -> str:
    return b64encode(data).decode()


def _link_hash(link: bytes) -> bytes:
    return sha256(b"\x12" + link).digest() if link else bytes(32)


def _page(events: Sequence[Event]) -> bytes:
    data, last = b"\x10", None
    for leaf, sender in events:
        if sender != last:
            data += b"\2" + struct.pack(">H", len(sender)) + sender.encode()
        data, last = data + b"\1" + leaf.hash(), sender
    return sha256(data).digest()


def _chain(events: Sequence[Event]) -> Tuple[List[int], List[bytes], List[bytes]]:
    """The count, pages and link of each piece, after those of the empty stream."""
    counts, pages, links = sorted({min(end, len(events)) for end in [*ENDS, len(events)]}), [b""], [b""]
    for low, high in zip(counts, counts[1:]):
        pages.append(b"".join(_page(events[at : min(at + 256, high)]) for at in range(low, high, 256)))
        last = events[high - 1][0]
        head = struct.pack(">QQQ", high, last.seq, last.timestamp_ms)
        links.append(head + sha256(b"\x11" + pages[-1]).digest() + _link_hash(links[-1]))
    return counts, pages, links


def _digest(events: Sequence[Event], size: int) -> Dict[str, str]:
    link = _b64(_chain(events)[2][-1]) or None
    fields = {"stream": "audit", "size": size, "time_ms": 1000 + size, "start": 0, "start_ms": 1000, "link": link}
    value = json.dumps(fields)
    leaf = Leaf.of(9000, 9000, b"\0scribe\0digest/audit/%020d" % size, value.encode())
    return {"value": value, "receipt": f"c2sp.org/tlog-proof@v1\nextra {_b64(leaf.encode())}\nindex 9000\n\n"}


def _prove(start: int, end: int) -> Dict[str, Any]:
    counts, pages, links = _chain(EVENTS)
    base = bisect_right(counts, start) - 1
    first = start if start == counts[base] else counts[base] + (start - 1 - counts[base]) // 256 * 256
    begun = counts[bisect_right(counts, end) - 1]
    stop = min([begun + ((end - begun) // 256 + 1) * 256, *counts[bisect_left(counts, end + 1) :], len(EVENTS)])
    pieces = [
        dict(zip(("count", "last_seq", "last_ms"), struct.unpack(">QQQ", links[at][:24])))
        | ({"pages": _b64(pages[at])} if counts[at - 1] < stop else {"root": _b64(links[at][24:56])})
        for at in range(base + 1, len(links))
    ]
    before, after = (
        [[_b64(leaf.encode()), by] for leaf, by in side] for side in (EVENTS[first:start], EVENTS[end:stop])
    )
    proof = {"base": _b64(links[base]) or None, "pieces": pieces, "before": before, "after": after, "first": first}
    return {**proof, "digests": [_digest(EVENTS, len(EVENTS))]}


def _check(proof: Dict[str, Any], start: int, end: int, events: Sequence[Event]) -> StreamRange:
    check = StreamRange(StreamProof.parse(proof), "audit", Bounds(start=start, until_ms=1000 + end))
    for event in events:
        check.push(*event)
    check.finish()
    assert check.pending == 0
    return check


def test_the_link_is_that_of_the_format_page() -> None:
    ends = _check(_prove(0, 300), 0, 300, EVENTS[:300]).ends
    assert ends.hex() == "4c1d705691e639abf351869799d4d27ee6d64a000ca581dae7b9ac2c5b8682e4"


def test_each_range_holds_only_with_exactly_its_events() -> None:
    for start, end in combinations_with_replacement(EDGES, 2):
        proof, events = _prove(start, end), EVENTS[start:end]
        check = _check(proof, start, end, events)
        assert [check.begins, check.ends] == [_link_hash(_chain(EVENTS[:at])[2][-1]) for at in (start, end)]
        if not events:
            continue
        for false in (events[1:], events[:-1], [*events[:-1], (events[-1][0], "other")], [*events, events[-1]]):
            with pytest.raises(VerificationError):
                _check(proof, start, end, false)
        for smaller in ((start + 1, end), (start, end - 1)):
            with pytest.raises(VerificationError, match=r"starts too late|ends too early"):
                _check(_prove(*smaller), start, end, EVENTS[slice(*smaller)])


@pytest.mark.parametrize("count", EDGES[:-1])
def test_an_older_digest_has_to_be_the_cut_at_its_count(count: int) -> None:
    proof = _prove(0, 556)

    def check(older: Dict[str, str]) -> None:
        _check({**proof, "digests": [older, *proof["digests"]]}, 0, 556, EVENTS[:556])

    check(_digest(EVENTS[:count], count))
    with pytest.raises(VerificationError, match="added after the digest"):
        check(_digest(EVENTS[:count], count + 1))
    with pytest.raises(VerificationError, match="other events"):
        check(_digest([*EVENTS[:count], (EVENTS[count][0], "other")], count + 1))
