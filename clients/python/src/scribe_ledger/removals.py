"""What reads need beside erased records: asking for their marks, and reading the request that a mark names."""

from __future__ import annotations

from typing import Awaitable, Callable, FrozenSet, TypeVar

from .errors import Erased, VerificationError
from .proof.stream import field, parse_object
from .records import Record

T = TypeVar("T")

#: The key whose versions hold the policies and the requests to erase.
RETENTION_KEY = b"\0scribe\0retention"


async def with_marks(get: Callable[[str], Awaitable[T]], path: str) -> T:
    """Older servers refuse the parameter ``erased``, so marks are asked for only where an erased value was met."""
    try:
        return await get(path)
    except Erased:
        return await get(f"{path}{'&' if '?' in path else '?'}erased=mark")


def requested_positions(record: Record) -> FrozenSet[int]:
    """The positions that a request to erase names."""
    try:
        if record.key != RETENTION_KEY:
            raise VerificationError("it has another key")
        request = field(field(parse_object(record.value or b""), "change", dict), "request", dict)
        return frozenset(seq for seq in field(request, "seqs", list) if type(seq) is int)
    except VerificationError as error:
        raise VerificationError(f"record {record.seq} is no request to erase: {error.why}") from error
