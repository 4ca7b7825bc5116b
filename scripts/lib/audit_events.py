"""Many varied Kubernetes audit events from a few real ones, and what is asked of them by the scripts that measure."""

from __future__ import annotations

import itertools
import json
import math
import random
import re
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from pathlib import Path

from local_nodes import BIN, output_of

STREAM = "audit"
SELECTOR = f'{{stream="{STREAM}"}}'
TIME_FIELD = "stageTimestamp"
COLUMNS = ["user.username", "verb", "objectRef.resource", "responseStatus.code"]
CSV_COLUMNS = [TIME_FIELD, *COLUMNS]
GRAFANA_HISTOGRAM = f"sum by (level, detected_level) (count_over_time({SELECTOR} | drop __error__ [1h]))"

HOUR = 3600
START = datetime(2026, 1, 1, tzinfo=timezone.utc)
COPY_HOURS = 6
UUID = rb"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
# Only the times of the events themselves have microseconds.
SECOND = rb'(?<=")\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?=\.\d{6}Z")'


@dataclass
class Events:
    """A file of events, and ids and users that it has. Their own times lie within so many hours from START."""

    file: Path
    count: int
    hours: int
    ids: list[str]
    users: list[str]

    def end_ns(self, hours: int | None = None) -> int:
        """The last nanosecond of the first hours, or of all. A sample at that time counts whole hours."""
        return (int(START.timestamp()) + HOUR * (hours or self.hours)) * 10**9 - 1

    def hourly(self) -> dict[str, object]:
        """The parameters of Loki's query_range for a sample of each hour."""
        return {"start": self.end_ns(1), "end": self.end_ns(), "step": "1h"}


def events_in(file: Path) -> list[bytes]:
    """As the load generator reads them."""
    return output_of(BIN / "scribe-loadgen", "events", "--file", file, "--print").splitlines()


def stretched(seconds: set[bytes], span: timedelta) -> dict[bytes, timedelta]:
    """Where in the span of a copy each of these times lies."""
    times = {second: datetime.fromisoformat(second.decode()) for second in seconds}
    first, last = min(times.values()), max(times.values())
    factor = span / (last - first + timedelta(seconds=1))
    return {second: (time - first) * factor for second, time in times.items()}


def copies(lines: list[bytes], span: timedelta, chance: random.Random) -> Iterator[bytes]:
    """Endless copies of the lines, with fresh UUIDs and names of users. The times of each fill the next `span`."""
    original = b"\n".join(lines) + b"\n"
    try:
        names = {json.loads(line)["user"].get("username", "system:") for line in lines}
        offsets = stretched(set(re.findall(SECOND, original)), span)
    except (ValueError, KeyError, TypeError) as error:
        raise RuntimeError(f"the file has to have Kubernetes audit events, one on each line: {error!r}") from None
    people = sorted(re.escape(name).encode() for name in names if not name.startswith("system:"))
    varying = re.compile(b"(" + b"|".join([UUID, SECOND, *(rb'(?<=")%s(?=\\?")' % name for name in people)]) + b")")
    parts = varying.split(original)

    def vary(old: bytes, start: datetime) -> bytes:
        if old in offsets:
            return f"{start + offsets[old]:%Y-%m-%dT%H:%M:%S}".encode()
        if re.fullmatch(UUID, old):
            return str(uuid.UUID(int=chance.getrandbits(128), version=4)).encode()
        return b"%s-%06x" % (old, chance.getrandbits(24))

    for number in itertools.count():
        fresh = {old: vary(old, START + number * span) for old in dict.fromkeys(parts[1::2])}
        copy = parts.copy()
        copy[1::2] = [fresh[old] for old in parts[1::2]]
        yield b"".join(copy)


def copy_events(lines: list[bytes], size: int, file: Path, chance: random.Random, hours: int | None = None) -> Events:
    """Writes about `size` bytes of copies. All lie within `hours`; without those, each copy has COPY_HOURS."""
    copies_max = math.ceil(size / sum(len(line) + 1 for line in lines))
    span = timedelta(hours=hours / copies_max if hours else COPY_HOURS)
    ids, users, count, copied = [], set(), 0, 0
    with file.open("wb") as out:
        for whole in copies(lines, span, chance):
            text = whole[: whole.index(b"\n", min(size - out.tell(), len(whole)) - 1) + 1]
            out.write(text)
            written = text.splitlines()
            count += len(written)
            copied += 1
            for event in map(json.loads, chance.choices(written, k=200)):
                ids.append(event["auditID"])
                users.add(event["user"].get("username", "system:"))
            if out.tell() >= size:
                break
    # Without people, the controllers stand in.
    asked_for = sorted({name for name in users if not name.startswith("system:")} or users)
    return Events(file, count, hours or copied * COPY_HOURS, ids, asked_for)
