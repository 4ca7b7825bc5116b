"""Key proofs: that the records of a key at positions ``[start, end)`` are exactly these.

::

    row    first 10 bytes of SHA-256(key) ‖ position, 6 bytes      one for every record
    run    the sorted rows of a range of positions                 an RFC 6962 tree of pages, 32 rows each
    head   a record, {"size":N,"map":SHA-256 of the runs' roots}   it maps the first N records
    tail   the fewer than 256 records behind N                     their leaves are read

:func:`check_key_proof` turns a response into a :class:`Claim`, which holds once the leaves that it names are proven.
That the head is true is not shown here: monitors compute it again.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from hashlib import sha256
from itertools import islice
from typing import Any, Iterator, List, Mapping, Optional, Tuple

from ..errors import VerificationError
from .leaf import Leaf
from .note import from_base64
from .tree import leaf_hash, verify_inclusion

#: The key of heads.
HEAD_KEY = b"\0scribe\0keymap/1"

#: A head's size is a multiple of this.
HEAD_STEP = 256

_MERGED_RUNS = (2**27, 2**24, 2**21, 2**18)
_SMALL_RUN = 2**15
_PREFIX_BYTES, _POSITION_BYTES = 10, 6
_ROW_BYTES = _PREFIX_BYTES + _POSITION_BYTES
_PAGE_ROWS = 32


@dataclass(frozen=True)
class KeyQuery:
    """What a server was asked."""

    #: SHA-256 of the key.
    key_hash: bytes
    #: The request's ``from``.
    start: int = 0
    #: The request's ``to``; None for the ledger's end.
    end: Optional[int] = None
    #: Without ``end``: the size of the newest checkpoint that was known before asking.
    known_size: int = 0


@dataclass(frozen=True)
class Claim:
    """What a key proof says, as far as it can be checked without leaves."""

    query: KeyQuery
    #: Above the query's where the server has more records than it gives at once.
    start: int
    end: int
    #: The position of the head, and the value that it has to have.
    head: Optional[Tuple[int, bytes]]
    #: Positions of the rows that begin as the key's hash does, ascending.
    rows: Tuple[int, ...]
    tail: range

    def positions(self) -> List[int]:
        """The leaves that the caller has to fetch and prove, ascending."""
        return sorted({*self.rows, *self.tail, *(self.head[:1] if self.head else ())})

    def records(self, proven: Mapping[int, Leaf]) -> List[Leaf]:
        """All leaves of the key in ``[start, end)``, newest first. ``proven`` has the leaves of :meth:`positions`."""
        for seq in self.positions():
            if seq not in proven or proven[seq].seq != seq:
                raise VerificationError(f"the key proof needs the leaf of record {seq}")
        if self.head and not proven[self.head[0]].commits_to(HEAD_KEY, self.head[1]):
            raise VerificationError(f"record {self.head[0]} is not the head of the key map that the proof shows")
        prefix = self.query.key_hash[:_PREFIX_BYTES]
        for seq in self.rows:
            if not proven[seq].key_commit.startswith(prefix):
                raise VerificationError(f"the key map has a row for record {seq}, which belongs to another key")
        matching = [proven[seq] for seq in (*self.rows, *self.tail) if proven[seq].key_commit.startswith(prefix)]
        if self.start > self.query.start and not matching:
            raise VerificationError(f"the key proof skips the records before {self.start}, and has none of the key")
        return [leaf for leaf in reversed(matching) if leaf.key_commit == self.query.key_hash]


def cover(size: int) -> Iterator[range]:
    """The positions of each run of the map of ``size`` records."""
    at = 0
    for length in _MERGED_RUNS:
        # The quarter is the time that a server has for the merge.
        while at + length + length // 4 <= size:
            yield range(at, at + length)
            at += length
    for first in range(at, size, _SMALL_RUN):
        yield range(first, min(first + _SMALL_RUN, size))


def check_key_proof(proof: Mapping[str, Any], query: KeyQuery) -> Claim:
    """Checks the response of ``GET /api/v1/proofs/key/…`` against what was asked."""
    start, end = _number(proof, "from"), _number(proof, "to")
    if query.end not in (None, end):
        raise VerificationError(f"the key proof ends at {end}, and {query.end} was asked for")
    if query.end is None and end < query.known_size:
        raise VerificationError(f"the key proof is as of {end} records, and the ledger had {query.known_size} before")
    if not query.start <= start <= end:
        raise VerificationError(f"the key proof starts at {start}, outside {query.start} to {end}")
    head, size = proof.get("head"), 0
    if head is not None:
        size = _number(head, "size")
        if size == 0 or size % HEAD_STEP or size > _number(head, "seq"):
            raise VerificationError(f"record {head.get('seq')} cannot be a head of {size} records")
    if size + HEAD_STEP <= end:
        raise VerificationError(f"the key proof maps only {size} of {end} records")

    runs = _list(proof, "runs")
    # A forged size may have millions of runs.
    spans = list(islice(cover(size), len(runs) + 1))
    if len(spans) != len(runs):
        raise VerificationError(f"the map of {size} records does not have {len(runs)} runs")
    roots = [_hash(_field(run, "root")) for run in runs]
    rows: List[int] = []
    for run, span, root in zip(runs, spans, roots):
        pages = _list(run, "pages") if "pages" in run else []
        if max(start, span.start) < min(end, span.stop):
            rows += _matching(_rows(pages, span, root), span, query.key_hash, range(start, end))
        elif pages:
            raise VerificationError(f"the run from {span.start} is outside the key proof's range, and has pages")
    value = f'{{"size":{size},"map":"{sha256(b"".join(roots)).hexdigest()}"}}'.encode()
    return Claim(query, start, end, (head["seq"], value) if head else None, tuple(rows), range(max(start, size), end))


def _rows(pages: List[Any], span: range, root: bytes) -> Tuple[int, List[bytes]]:
    """The rows of consecutive pages that lead to a run's root, and how many rows the run has before them."""
    if not pages:
        raise VerificationError(f"the key proof has no page of the run from {span.start}")
    first = _number(pages[0], "index")
    rows: List[bytes] = []
    for index, page in enumerate(pages, first):
        text = _field(page, "rows")
        data = from_base64(text) if isinstance(text, str) else b""
        if _number(page, "index") != index or len(data) != _PAGE_ROWS * _ROW_BYTES:
            raise VerificationError(f"the key proof lacks page {index} of the run from {span.start}")
        siblings = [_hash(each) for each in _list(page, "siblings")]
        try:
            verify_inclusion(leaf_hash(data), index, len(span) // _PAGE_ROWS, siblings, root)
        except VerificationError as error:
            raise VerificationError(f"page {index} is not in the run from {span.start}: {error.why}") from error
        rows += [data[at : at + _ROW_BYTES] for at in range(0, len(data), _ROW_BYTES)]
    return first * _PAGE_ROWS, rows


def _matching(shown: Tuple[int, List[bytes]], span: range, key_hash: bytes, wanted: range) -> List[int]:
    """The positions of a key's rows, if no other row of the run can be one of them."""
    skipped, rows = shown
    low, high = (key_hash[:_PREFIX_BYTES] + at.to_bytes(_POSITION_BYTES, "big") for at in (wanted.start, wanted.stop))
    if any(one >= other for one, other in zip(rows, rows[1:])):
        raise VerificationError(f"the rows of the run from {span.start} are not sorted")
    if (skipped > 0 and rows[0] >= low) or (skipped + len(rows) < len(span) and rows[-1] < high):
        raise VerificationError(f"the pages of the run from {span.start} may omit records of the key")
    positions = [int.from_bytes(row[_PREFIX_BYTES:], "big") for row in rows if low <= row < high]
    if not all(seq in span for seq in positions):
        raise VerificationError(f"the run from {span.start} has a row of another run")
    return positions


def _field(document: Any, name: str) -> Any:
    if not isinstance(document, Mapping) or name not in document:
        raise VerificationError(f"the key proof has no {name}")
    return document[name]


def _number(document: Any, name: str) -> int:
    value = _field(document, name)
    if type(value) is not int or not 0 <= value < 256**_POSITION_BYTES:
        raise VerificationError(f"the key proof has no valid {name}")
    return value


def _list(document: Any, name: str) -> List[Any]:
    value = _field(document, name)
    if not isinstance(value, list):
        raise VerificationError(f"the key proof has no list of {name}")
    return value


def _hash(text: Any) -> bytes:
    if not (isinstance(text, str) and re.fullmatch("[0-9a-f]{64}", text)):
        raise VerificationError("the key proof has a hash that is not 64 hex digits")
    return bytes.fromhex(text)
