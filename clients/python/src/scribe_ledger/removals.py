"""What reads need beside erased records: asking for their marks."""

from __future__ import annotations

from typing import Awaitable, Callable, TypeVar

from .errors import Erased

T = TypeVar("T")

#: The key whose versions hold the policies and the requests to erase.
RETENTION_KEY = b"\0scribe\0retention"


async def with_marks(get: Callable[[str], Awaitable[T]], path: str) -> T:
    """Older servers refuse the parameter ``erased``, so marks are asked for only where an erased value was met."""
    try:
        return await get(path)
    except Erased:
        return await get(marked(path))


def marked(path: str) -> str:
    """The same request, with marks in place of erased values."""
    return f"{path}{'&' if '?' in path else '?'}erased=mark"
