"""Reads of a few live keys among many deleted ones."""

from __future__ import annotations

import contextlib
import json
import statistics
import struct
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from journeys.flood_cases import b64
from journeys.report import same
from local_nodes import Connection, Node, running, scribe

from measurements.comparing import judge

SIZES = (100_000, 1_000_000)
LIVE = 10
PUT, DELETE = 1, 2
BOUND_MS = 5.0
# Below this, a ratio says more about the machine than about the node.
NOISE_MS = 0.5
FIRST = "first read"


def _key(number: int) -> bytes:
    return b"q/%09d" % number


class _Node:
    """One connection to a node whose live keys are `live`."""

    def __init__(self, connection: Connection, live: list[int]) -> None:
        self.connection = connection
        self.live = live
        self.ms = 0.0

    def call(self, path: str, body: bytes | None = None, kind: str = "application/json") -> dict[str, Any]:
        began = time.perf_counter()
        answer: dict[str, Any] = self.connection.json("GET" if body is None else "POST", path, body, kind)
        self.ms += (time.perf_counter() - began) * 1000
        return answer

    def write(self, op: int, numbers: Sequence[int]) -> None:
        """Writes without counting the time."""
        ms, head = self.ms, struct.pack("<BBHI", op, 0, len(_key(0)), 0)
        for at in range(0, len(numbers), 10_000):
            frames = b"".join(head + _key(number) for number in numbers[at : at + 10_000])
            self.call("/api/v1/batch", frames, "application/vnd.scribe.batch")
        self.ms = ms

    def etcd(self, method: str, **fields: object) -> dict[str, Any]:
        request = {"key": b64(b"q/"), "range_end": b64(b"q0"), **fields}
        return self.call(f"/v3/kv/{method}", json.dumps(request).encode())

    def first_key(self) -> None:
        same(self.etcd("range", limit=1)["kvs"][0]["key"], b64(_key(self.live[0])))

    def count(self) -> None:
        same(int(self.etcd("range", count_only=True)["count"]), LIVE)

    def pinned_page(self) -> None:
        """The page behind the first key, after a key of it was deleted."""
        revision = self.etcd("range", key=b64(b"other"), range_end="")["header"]["revision"]
        self.write(DELETE, self.live[2:3])
        self.ms = 0
        page = self.etcd("range", key=b64(_key(self.live[0]) + b"\0"), limit=5, revision=revision)
        same([kv["key"] for kv in page["kvs"]], [b64(_key(number)) for number in self.live[1:6]])
        self.write(PUT, self.live[2:3])

    def http_list(self) -> None:
        page = self.call("/api/v1/kv?prefix=q/")
        items = page["items"]
        while page["next_cursor"]:
            page = self.call(f"/api/v1/kv?prefix=q/&cursor={page['next_cursor']}")
            items += page["items"]
        same([item["key"].encode() for item in items], [_key(number) for number in self.live])

    def range_delete(self) -> None:
        same(int(self.etcd("deleterange")["deleted"]), LIVE)
        self.write(PUT, self.live)

    def queue(self) -> None:
        """The head, after a key was written at one end and one deleted at the other."""
        self.live.append(self.live[-1] + 1)
        self.write(PUT, self.live[-1:])
        self.write(DELETE, [self.live.pop(0)])
        self.first_key()

    def timed(self, read: Callable[[], None]) -> float:
        self.ms = 0
        read()
        return self.ms

    def median_ms(self, read: Callable[[], None], times_max: int) -> float:
        """Slow reads are repeated less often."""
        deadline = time.monotonic() + 0.1
        times = [self.timed(read)]
        while len(times) < times_max and time.monotonic() < deadline:
            times.append(self.timed(read))
        return statistics.median(times)


@contextlib.contextmanager
def _running(server: Node, live: list[int]) -> Iterator[_Node]:
    with running(server, {"storage.segment_size": "128MiB"}) as connection:
        node = _Node(connection, live)
        # The first timed read shall not pay for the connection.
        node.etcd("range", key=b64(b"other"), range_end="")
        yield node
        node.connection.close()
        server.stop()


def _measure(layout: str, dead: int) -> Iterator[tuple[tuple[str, str, str], float]]:
    step = dead // LIVE
    live = list(range(dead, dead + LIVE) if layout == "behind" else range(step // 2, dead, step))
    with tempfile.TemporaryDirectory(prefix="deleted-keys-") as name:
        server = Node(Path(name), 1)
        for place in ("memory", "segment", "index"):
            if place == "index":
                scribe("reindex", "--data-dir", server.data)
            with _running(server, live) as node:
                if place == "memory":
                    node.write(DELETE, range(dead))
                    node.write(PUT, live)
                yield (layout, place, FIRST), node.timed(node.first_key)
                reads = [node.first_key, node.count, node.pinned_page, node.http_list, node.range_delete]
                for read in [*reads, node.queue] if layout == "behind" else reads:
                    yield (layout, place, read.__name__.replace("_", " ")), node.median_ms(read, 21)
                node.call("/api/v1/seal", b"")


def deleted_keys() -> None:
    """Reads of 10 live keys among 100,000 and 1,000,000 deleted ones.

    The live keys lie behind the deleted ones, or scattered among them. The tombstones are in memory, then in a sealed
    segment, then in the index. The first read after each start passes all tombstones. The median of the later ones has
    to stay below 5 ms, and may at most double with ten times the tombstones.
    """
    rows: dict[tuple[str, str, str], list[float]] = {}
    for layout in ("behind", "scattered"):
        for dead in SIZES:
            for case, ms in _measure(layout, dead):
                rows.setdefault(case, []).append(ms)
    for (layout, place, read), (few, many) in rows.items():
        holds = read == FIRST or (max(few, many) < BOUND_MS and many <= 2 * max(few, NOISE_MS))
        judge(holds, f"{layout}, in {place}, {read}: {few:.2f} ms at {SIZES[0]:,}, {many:.2f} ms at {SIZES[1]:,}")
