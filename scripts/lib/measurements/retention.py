"""What expiry leaves behind, and what it costs."""

from __future__ import annotations

import ctypes
import itertools
import json
import os
import struct
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from statistics import mean

from cold_ledger import TIERED, lines_of
from journeys.promises import with_notice
from local_nodes import SAMPLE, Connection, Node, background, bytes_in, cpu_seconds, running, wait_until

from measurements.comparing import Figures, compare, judge, load_events, running_copy

SETTINGS = with_notice(0)
# The events of a request, the expiring events for each kept one, and the share of --count.
MIXES = {
    "100 a request": (100, None, 1.0),
    "the same, one in 1,000 kept": (100, 1_000, 1.0),
    "single events, one in 10 kept": (1, 9, 0.18),
}
# The events of a segment, its streams, and the events of a request.
SEGMENTS = [(1_000, 1, 100), (160_000, 1, 100), (160_000, 50, 100), (36_000, 50, 10)]
DONE_SECS = 1_800
IN_CLOSE, IN_OPEN = 0x18, 0x20
EVENT = struct.Struct("iIII")


@contextmanager
def new_node() -> Iterator[tuple[Node, Connection]]:
    with tempfile.TemporaryDirectory() as place, running(node := Node(Path(place), 1), SETTINGS) as connection:
        yield node, connection


def prepare(node: Node, connection: Connection, stream: str = "logs") -> None:
    """Make the stream's events old enough, with a digest, sealed and archived."""
    connection.json("POST", f"/api/v1/proofs/streams/{stream}", b"{}")
    node.archive_all(DONE_SECS)
    time.sleep(1)


def begin_expiry(connection: Connection, streams: str = "logs*") -> None:
    """Add a rule to the policy."""
    call = partial(connection.json, path="/api/v1/retention")
    policy = call("GET")["policy"] or {"rules": []}
    rules = [{"streams": rule["streams"], "keep_secs": 1} for rule in [*policy["rules"], {"streams": streams}]]
    call("PUT", body=json.dumps({"rules": rules, "holds": [], "reason": "measurement"}).encode())
    wait_until("events expire", lambda: streams in call("GET")["expired"], DONE_SECS, pause_secs=0.25)


def is_done(connection: Connection) -> bool:
    status = connection.json("GET", "/api/v1/retention")
    return bool(status["state"] == "done" and not status["next"])


def expire(connection: Connection, streams: str = "logs*") -> None:
    begin_expiry(connection, streams)
    wait_until(f"{streams} has expired", partial(is_done, connection), DONE_SECS, pause_secs=0.25)


def cost_of_mix(events: Path, mix: str, count: int) -> None:
    (batch, kept_every, share), lines = MIXES[mix], itertools.cycle(lines_of(events))
    count = int(count * share) // batch * batch
    with new_node() as (node, connection):
        for sent in range(batch, count + 1, batch):
            connection.json("POST", "/api/v1/events/logs", b"\n".join(itertools.islice(lines, batch)))
            if kept_every and sent % kept_every == 0:
                connection.json("POST", "/api/v1/events/audit", next(lines))
        prepare(node, connection)
        stored, cpu = bytes_in(node.data, "segments/*.seg"), cpu_seconds(node)
        expire(connection)
        left, cpu = bytes_in(node.data, "segments/*.seg"), cpu_seconds(node) - cpu
    print(f"{mix:<32}{stored / count:8.2f}{left / count:8.2f}{cpu * 1e6 / count:8.2f}", flush=True)


def segment_sizes(events: Path, count: int, streams: int, batch: int) -> list[int]:
    """Return the bytes of the first segment before expiry, and of its file, its stub and its object afterwards."""
    lines = itertools.cycle(lines_of(events))
    names = ["logs", *(f"logs-{number}" for number in range(1, streams))]
    with tempfile.TemporaryDirectory() as place:
        node = Node(Path(place), 1)
        files = node.data / "segments"
        with running(node, SETTINGS) as connection:
            for stream in itertools.islice(itertools.cycle(names), count // batch):
                connection.json("POST", f"/api/v1/events/{stream}", b"\n".join(itertools.islice(lines, batch)))
            prepare(node, connection)
        first = min(files.glob("*.seg"))
        before = first.stat().st_size
        # The other streams need their digests too.
        with running(node, SETTINGS | {"ledger.digest_secs": 1}) as connection:
            expire(connection)
            after = first.stat().st_size
            archived = min((node.data / "archive").rglob("*.seg")).stat().st_size
        with running(node, SETTINGS | TIERED):
            wait_until("the segment leaves", lambda: not first.exists(), 120)
            return [before, after, min(files.glob("*.stub")).stat().st_size, archived]


def retention_cost(events: Path = SAMPLE, *, count: int = 1_000_000, pairs: int = 5, sizes: bool = False) -> None:
    """What an expired event leaves behind, the CPU time of expiry, and the rate of ingestion beside it.

    Bytes are those of all segments afterwards, including the events that are kept. With --sizes, it measures instead
    what is left of a segment whose events have all expired.
    """

    def measure(expires: bool) -> Figures:
        with running_copy(node, SETTINGS) as connection:
            if expires:
                begin_expiry(connection)
            figures = load_events(node, events, 2 * count, "--stream", "audit")
            if expires and is_done(connection):
                sys.exit("the expiry has ended before the load")
            return figures

    if sizes:
        print("".join(f"{name:>12}" for name in ("events", "streams", "a request", "before", "file", "stub", "object")))
        for segment in SEGMENTS:
            print("".join(f"{figure:12,}" for figure in (*segment, *segment_sizes(events, *segment))), flush=True)
        return
    print(f"{'for an expired event':<32}{'bytes':>8}{'left':>8}{'CPU µs':>8}")
    for mix in MIXES:
        cost_of_mix(events, mix, count)
    with new_node() as (node, connection):
        load_events(node, events, 6 * count, "--stream", "logs")
        prepare(node, connection)
        node.kill()
        compare({"alone": False, "beside expiry": True}, pairs, measure)


class Openings:
    """Counts how often anything in a folder's subfolders is opened, by inotify."""

    def __init__(self, archive: Path) -> None:
        libc, self.count = ctypes.CDLL(None), 0
        self._queue = libc.inotify_init()
        # The kernel merges equal events that follow each other. The closings keep them apart.
        for folder in archive.glob("*/**/"):
            if libc.inotify_add_watch(self._queue, bytes(folder), IN_OPEN | IN_CLOSE) < 0:
                sys.exit(f"inotify cannot watch {folder}")
        background(self._read)

    def _read(self) -> None:
        while events := os.read(self._queue, 1 << 20):
            at = 0
            while at < len(events):
                _, mask, _, name_bytes = EVENT.unpack_from(events, at)
                self.count += bool(mask & IN_OPEN)
                at += EVENT.size + name_bytes


def retention_growth(*, few: int = 500, many: int = 4_000, rules: int = 5) -> None:
    """What a rule for one new stream costs after few and after many segments have expired.

    A request is the opening of a file or a folder in the archive's directory. The figures are means over the rules,
    from each rule until `done`.
    """

    def add_segments(stream: str, count: int) -> None:
        for _ in range(count):
            connection.json("POST", f"/api/v1/events/{stream}", b'{"message":"one of many"}')
            connection.json("POST", "/api/v1/seal", b"{}")
        prepare(node, connection, stream)

    costs, openings = [], None
    with new_node() as (node, connection):
        for before, count in [(0, few), (few, many)]:
            add_segments(f"old-{count}", count - before)
            expire(connection, f"old-{count}")
            openings, cpu, requests = openings or Openings(node.data / "archive"), [], []
            for stream in (f"new-{count}-{rule}" for rule in range(rules)):
                add_segments(stream, 1)
                began = cpu_seconds(node), openings.count
                expire(connection, stream)
                cpu.append((cpu_seconds(node) - began[0]) * 1000)
                requests.append(openings.count - began[1])
            costs.append((mean(cpu), mean(requests)))
    for what, first, last in zip(["CPU ms", "requests"], *costs):
        judge(
            last <= 2 * first,
            f"{what}: {first:,.0f} after {few:,} segments, {last:,.0f} after {many:,} (at most twice)",
        )
