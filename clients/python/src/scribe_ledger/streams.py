"""Event streams: their names and keys, the body of an append, and what a read selects. No I/O."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Iterable, List, Mapping, Optional, Sequence, Union

from .errors import Expired, ScribeError
from .records import _FRAME, _PUT, _VALUE_BYTES_MAX, Bytes, Record, as_bytes, read_number, with_query
from .times import format_ms, parse_time

_NAME = re.compile(r"[A-Za-z0-9._-]{1,128}")


@dataclass(frozen=True)
class StreamInfo:
    """A stream, with the position and arrival time of its first and last event."""

    name: str
    first_seq: int
    last_seq: int
    first_time: datetime
    last_time: datetime
    #: Its events before this position have expired; 0 if none has.
    expired_before: int = 0


def read_stream_info(item: Any) -> StreamInfo:
    """Parses one item of ``GET /api/v1/events``."""
    try:
        first, last = parse_time(item["first_time"]), parse_time(item["last_time"])
        seqs = read_number(item, "first_seq"), read_number(item, "last_seq")
        expired_before = read_number(item, "expired_before") if "expired_before" in item else 0
        return StreamInfo(check_name(item["stream"]), *seqs, first, last, expired_before)
    except (KeyError, TypeError, ValueError) as error:
        raise ScribeError(f"the response has an invalid stream: {error!r}") from error


@dataclass(frozen=True)
class Selection:
    """The events of a stream at positions ``[start, end)`` and times ``[since_ms, until_ms)``."""

    stream: str
    start: int = 0
    end: Optional[int] = None
    since_ms: Optional[int] = None
    until_ms: Optional[int] = None

    def __post_init__(self) -> None:
        check_name(self.stream)
        for position in (self.start, self.end):
            if position is not None and not (isinstance(position, int) and position >= 0):
                raise ValueError(f"start and end are positions, not {position!r}: for times, use since and until")

    @property
    def has_end(self) -> bool:
        """Whether a position or a time ends the range."""
        return self.end is not None or self.until_ms is not None

    def path(self, **query: Union[str, int, None]) -> str:
        """The request for the first page."""
        since, until = format_ms(self.since_ms), format_ms(self.until_ms)
        query = {"from": self.start or None, "to": self.end, "since": since, "until": until, **query}
        return with_query("/api/v1/records", stream=self.stream, **query)

    def includes(self, event: Record) -> bool:
        """Whether the event is within all bounds."""
        return (
            event.seq >= self.start
            and (self.end is None or event.seq < self.end)
            and (self.since_ms is None or event.timestamp_ms >= self.since_ms)
            and (self.until_ms is None or event.timestamp_ms < self.until_ms)
        )

    def events_among(self, records: Iterable[Record]) -> List[Record]:
        """Drops ordinary writes under the stream's prefix: an event is a put whose key names its own position."""
        puts = (each for each in records if each.value is not None or each.erased)
        return [each for each in puts if each.key == event_key(self.stream, each.seq)]

    def expired(self, before: int) -> Expired:
        """The error of a verified read whose events the server has left out as expired."""
        why = f"the server says that events of stream {self.stream} before position {before} have expired"
        return Expired(410, "expired", why)


def check_name(stream: str) -> str:
    """Returns a valid stream name, or raises ValueError."""
    if not (isinstance(stream, str) and _NAME.fullmatch(stream)):
        raise ValueError(f"a stream name must be 1 to 128 letters, digits, '.', '_' or '-', not {stream!r}")
    return stream


def event_key(stream: str, seq: int) -> bytes:
    """The key that the ledger gives to an event at this position."""
    return f"{stream}/{seq:016x}".encode()


def event_values(events: Iterable[Bytes]) -> List[bytes]:
    """The bytes of each event to append."""
    # Iterating would append each character of a string, or each key of a dict.
    if isinstance(events, (str, bytes, bytearray, Mapping)):
        raise ValueError("events must be a list of text or bytes: pass [event] for a single one")
    values = [as_bytes(event, "an event") for event in events]
    if not values:
        raise ValueError("an append needs at least one event")
    if max(map(len, values)) > _VALUE_BYTES_MAX:
        raise ValueError("an event exceeds 64 MiB")
    return values


def event_frames(values: Sequence[bytes]) -> bytes:
    """The body of an append: batch frames with empty keys."""
    # No step of Python for each event: this is a part of what a producer costs.
    lengths = list(map(len, values))
    heads = {length: _FRAME.pack(_PUT, 0, 0, length) for length in set(lengths)}
    parts = [b""] * (2 * len(values))
    parts[::2], parts[1::2] = map(heads.__getitem__, lengths), values
    return b"".join(parts)


def stream_of(record: Record) -> str:
    """The stream of an event; empty for any other record."""
    name = record.key.rpartition(b"/")[0].decode(errors="replace")
    return name if _NAME.fullmatch(name) and record.key == event_key(name, record.seq) else ""
