"""Times as evidence writes them. A broken clock can put a record past the year 9999, where ``datetime`` ends."""

from __future__ import annotations

import re
from datetime import datetime
from functools import lru_cache

from ..times import EPOCH, MILLISECOND

#: The Gregorian calendar repeats every 400 years.
_CYCLE_MS = 146_097 * 86_400_000
_YEAR_MAX = 262_142
_TIME = re.compile(r"(\d{4}|\+\d{5,6})(-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3})Z", re.ASCII)


@lru_cache(maxsize=1)
def format_time(ms: int) -> str:
    """``2026-03-01T12:00:00.000Z``."""
    cycles, rest = divmod(ms, _CYCLE_MS)
    time = EPOCH + rest * MILLISECOND
    year = time.year + 400 * cycles
    if year > _YEAR_MAX:
        return str(ms)
    return f"{'+' if year > 9999 else ''}{year}{time.isoformat(timespec='milliseconds')[4:23]}Z"


@lru_cache(maxsize=1)
def parse_time(text: str) -> int:
    """Reads what :func:`format_time` writes, or raises ValueError."""
    match = _TIME.fullmatch(text)
    if not match or int(match[1]) < EPOCH.year:
        raise ValueError("invalid time")
    cycles, years = divmod(int(match[1]) - EPOCH.year, 400)
    time = datetime.fromisoformat(f"{EPOCH.year + years}{match[2]}+00:00")
    return cycles * _CYCLE_MS + (time - EPOCH) // MILLISECOND
