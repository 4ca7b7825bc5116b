"""Times and durations as callers write them, and as servers take them. No I/O."""

from __future__ import annotations

import re
from datetime import date, datetime, timedelta, timezone
from typing import Optional, Union

#: A ``timedelta``, or text such as ``90s``, ``1h30m`` or ``7d``.
Duration = Union[timedelta, str]

#: A ``datetime`` with a time zone, a ``date`` (midnight UTC), or a duration (so long ago). As text: RFC 3339 with or
#: without seconds, a date alone, a duration, or ``now``.
Time = Union[datetime, date, timedelta, str]

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
MILLISECOND = timedelta(milliseconds=1)
_MICROSECOND = timedelta(microseconds=1)

_ABSOLUTE = re.compile(r"(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?::(\d\d)(?:\.(\d+))?)?(Z|[+-]\d\d:\d\d))?", re.ASCII)
_TERM = re.compile(r"(\d{1,15})(ms|[smhdwy])", re.ASCII)
_DURATION = re.compile(f"(?:{_TERM.pattern})+", re.ASCII)
_UNIT_MS = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000, "y": 31_536_000_000}


def duration_ms(duration: Duration) -> int:
    """Whole milliseconds, or ValueError."""
    if isinstance(duration, timedelta) and duration >= timedelta(0):
        return duration // MILLISECOND
    if isinstance(duration, str) and _DURATION.fullmatch(duration):
        return sum(int(number) * _UNIT_MS[unit] for number, unit in _TERM.findall(duration))
    raise ValueError(f"a duration must be a non-negative timedelta, or text like 90s, 1h30m or 7d, not {duration!r}")


def parse_time(time: Time) -> datetime:
    """The moment that ``time`` names, or ValueError. Relative times go by this machine's clock and stop at 1970."""
    if isinstance(time, datetime):
        if time.utcoffset() is not None:
            return time
    elif isinstance(time, date):
        return datetime(time.year, time.month, time.day, tzinfo=timezone.utc)
    elif time == "now":
        return datetime.now(timezone.utc)
    elif isinstance(time, timedelta) or (isinstance(time, str) and _DURATION.fullmatch(time)):
        now = datetime.now(timezone.utc)
        return now - min(duration_ms(time), (now - EPOCH) // MILLISECOND) * MILLISECOND
    elif isinstance(time, str) and (match := _ABSOLUTE.fullmatch(time.upper())):
        day, clock, seconds, fraction, zone = match.groups("")
        # Before Python 3.11, fromisoformat takes neither "Z" nor fractions of any length.
        offset = "+00:00" if zone in ("", "Z") else zone
        return datetime.fromisoformat(f"{day}T{clock or '00:00'}:{seconds or '00'}.{fraction[:6]:0<6}{offset}")
    raise ValueError(
        "a time must be a datetime with a time zone, "
        f"or text like 2026-03-01T12:00Z, 2026-03-01 or 1h (ago), not {time!r}"
    )


def to_ms(time: Optional[Time]) -> Optional[int]:
    """Milliseconds since 1970. Rounding up keeps ``since`` inclusive and ``until`` exclusive."""
    return None if time is None else max(-((EPOCH - parse_time(time)) // MILLISECOND), 0)


def format_ms(ms: Optional[int]) -> Optional[str]:
    """RFC 3339 in UTC."""
    if ms is None:
        return None
    return (EPOCH + ms * MILLISECOND).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def format_time(time: Optional[Time]) -> Optional[str]:
    """RFC 3339 in UTC with microseconds, which an event's own time can have."""
    if time is None:
        return None
    return max(parse_time(time), EPOCH).astimezone(timezone.utc).isoformat().replace("+00:00", "Z")


def format_just_before(time: Time) -> str:
    """RFC 3339 of the last nanosecond before a time."""
    earlier = max(parse_time(time) - _MICROSECOND, EPOCH).astimezone(timezone.utc)
    return earlier.isoformat(timespec="microseconds").replace("+00:00", "999Z")
