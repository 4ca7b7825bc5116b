"""Times as evidence writes them. A broken clock can put a record past the year 9999, where ``datetime`` ends."""

from __future__ import annotations

import re
from datetime import datetime
from functools import lru_cache

from ..times import EPOCH, MILLISECOND

#: How far a leaf may be ahead of the verifier's clock, or of its cosignatures.
AHEAD_MS_MAX = 300_000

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


def counted(count: int, noun: str) -> str:
    """A number with its noun: "1 day", "2 days"."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def spell_secs(secs: int) -> str:
    """An age in words, exactly: ``1 day 12 hours``."""
    parts = []
    for unit, unit_secs in (("day", 86_400), ("hour", 3_600), ("minute", 60), ("second", 1)):
        count, secs = divmod(secs, unit_secs)
        if count:
            parts.append(counted(count, unit))
    return " ".join(parts)


def spell_distance(ms: int) -> str:
    """A distance between two clocks, roughly: ``2 h 3 min``."""
    secs = (min(ms, 2**63 - 1) + 500) // 1000
    if secs >= 86_400:
        return f"{counted(secs // 86_400, 'day')} {secs // 3_600 % 24} h"
    return f"{secs // 3_600} h {secs // 60 % 60} min" if secs >= 3_600 else f"{secs // 60} min {secs % 60} s"
