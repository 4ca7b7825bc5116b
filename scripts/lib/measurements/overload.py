"""Senders that begin at once, and offer a node less than it can take."""

from __future__ import annotations

import asyncio
import gzip
import random
import struct
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from journeys.wires import GRPC, Call, Caller, Http1, Http2, Tally, grpc
from local_nodes import Node, leader_first, start_serving
from simulated_host import SlowDisk

from measurements.comparing import chosen, judge

LOAD = 0.6
ACKNOWLEDGED_MIN = 0.75
LINE_BYTES = 1_000
CHUNK_BYTES = 16 << 10
PATH = "/api/v1/events/sent?dedup=off"
WAYS = ["http1", "chunked", "gzip", "http2", "grpc"]
PLACES = ["alone", "follower"]
# A small request waits for the entries in flight, but not for the eight seconds of a large one.
SMALL_SECS_MAX = 6
SHEDDING_SECS_MAX = 25


@dataclass(frozen=True)
class Scene:
    """Who sends what, and the budget of the node, if that is not the default."""

    senders: int
    request_bytes: int
    timeout_secs: float = 120
    budget: str | None = None
    # The offer is counted from here on.
    settle_secs: int = 0


SCENES = {
    "many": Scene(12_000, 100_000),
    "small-budget": Scene(700, 200_000, budget="16MiB"),
    "impatient": Scene(1_500, 100_000, timeout_secs=5, settle_secs=30),
}


def call_of(way: str, size: int) -> Call:
    """Return a request with about so many bytes of events."""
    draw = random.Random(size)
    lines = [draw.randbytes(16).hex().encode().ljust(LINE_BYTES - 1, b"x") for _ in range(size // LINE_BYTES)]
    body, headers = b"\n".join(lines), {"content-type": "text/plain"}
    if way == "grpc":
        # Field 1 is the stream, and field 2 an event, whose length takes two bytes.
        events = (struct.pack("BBB", 0x12, len(line) & 127 | 128, len(line) >> 7) + line for line in lines)
        return grpc("/scribe.v1.Events/Append", b"\x0a\x04sent" + b"".join(events))
    if way == "gzip":
        return Call("POST", PATH, gzip.compress(body), headers | {"content-encoding": "gzip"})
    if way == "chunked":
        chunks = [*(body[at : at + CHUNK_BYTES] for at in range(0, len(body), CHUNK_BYTES)), b""]
        body = b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in chunks)
        headers["Transfer-Encoding"] = "chunked"
    return Call("POST", PATH, body, headers)


class Senders:
    """Senders of one way. Each try has a connection of its own, which senders of HTTP/2 share in groups."""

    def __init__(self, node: Node, way: str, size: int, timeout_secs: float) -> None:
        """Prepare the request."""
        self.node, self.call, self.timeout_secs = node, call_of(way, size), timeout_secs
        self.is_http2 = way == "http2" or self.call.method == GRPC
        # Status 0 is no answer.
        self.answers: Counter[int] = Counter()
        # asyncio.wait_for can swallow a cancellation, so the loops also look here.
        self.is_over = False

    async def exchange(self, count: int, tally: Tally) -> None:
        wire = (Http2 if self.is_http2 else Http1)(Caller([self.call] * count), "none", tally)
        reader, writer = await asyncio.open_connection(self.node.host, self.node.port)
        try:
            while not wire.is_over and sum(tally.statuses.values()) < count:
                while part := wire.output():
                    writer.write(part)
                if not (received := await reader.read(1 << 16)):
                    return
                before = tally.statuses.copy()
                wire.take(received)
                self.answers += tally.statuses - before
        finally:
            writer.transport.abort()

    async def attempt(self, count: int = 1) -> int:
        """Send so many requests once, and return how many were acknowledged."""
        tally = Tally()
        with suppress(OSError, asyncio.TimeoutError):
            await asyncio.wait_for(self.exchange(count, tally), self.timeout_secs)
        self.answers[0] += count - sum(tally.statuses.values())
        return tally.statuses[200]

    async def send(self, count: int, period_secs: float) -> None:
        """Let so many senders have a request due in each period, and repeat it a second after a refusal."""
        due = time.monotonic()
        while not self.is_over:
            left = count
            while (left := left - await self.attempt(left)) and not self.is_over:
                await asyncio.sleep(1)
            due += period_secs
            await asyncio.sleep(0 if self.is_over else due - time.monotonic())

    async def rate(self, senders: int, group: int, period_secs: float, from_secs: float, secs: float) -> float:
        """Return the acknowledgements a second, over `secs` from `from_secs` on."""
        tasks = [asyncio.create_task(self.send(group, period_secs)) for _ in range(senders // group)]
        await asyncio.sleep(from_secs)
        before, began = self.answers[200], time.monotonic()
        await asyncio.sleep(secs)
        rate = (self.answers[200] - before) / (time.monotonic() - began)
        self.is_over = True
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        return rate


async def time_small_requests(small: Senders, times: list[float]) -> None:
    while not small.is_over:
        began = time.monotonic()
        await small.attempt()
        times.append(time.monotonic() - began)
        await asyncio.sleep(0.25)


async def play(name: str, node: Node, scene: Scene, way: str, streams: int, secs: int) -> None:
    capacity = await Senders(node, way, scene.request_bytes, 60).rate(32, 1, 0, 2, 4)
    senders = Senders(node, way, scene.request_bytes, scene.timeout_secs)
    small, times = Senders(node, way, LINE_BYTES, 60), list[float]()
    timing = asyncio.create_task(time_small_requests(small, times))
    offer, group = LOAD * capacity, streams if senders.is_http2 else 1
    rate = await senders.rate(scene.senders, group, scene.senders / offer, scene.settle_secs, secs)
    small.is_over = True
    await timing
    answers = ", ".join(f"{count:,} x {status}" for status, count in sorted(senders.answers.items()) if count)
    what = f"{rate:.0f} of {offer:.0f} requests a second acknowledged, {rate / offer:.0%}"
    judge(rate >= ACKNOWLEDGED_MIN * offer, f"{name}: {what} ({answers}; at most {node.peak_mib():.0f} MiB)")
    if not scene.settle_secs:
        slowest, median = max(times, default=secs), sorted(times or [secs])[len(times) // 2]
        what = f"{small.answers[200]} of {len(times)} small requests acknowledged"
        holds = small.answers[200] >= len(times) and slowest <= SMALL_SECS_MAX
        judge(holds, f"{name}: {what}, half within {median:.2f} s and all within {slowest:.2f} s")


def stops_shedding(node: Node) -> bool:
    end = time.monotonic() + SHEDDING_SECS_MAX
    while (is_shedding := node.status()["writes"].get("shedding")) and time.monotonic() < end:
        time.sleep(0.5)
    return is_shedding is False


def start(stack: ExitStack, count: int, budget: str | None, bytes_per_sec: int) -> Node:
    """Start so many members on slow disks, and return the one to send to: a follower, if there is one."""
    place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    nodes = [Node(place, number + 1) for number in range(count)]
    disks = [SlowDisk(node.dir, "data") for node in nodes]
    settings: dict[str, object] = {"wal.compression": "off"}
    settings |= {"pipeline.ingest_bytes_max": budget, "limits.max_batch_request_bytes": budget}
    for node, disk in zip(nodes, disks):
        node.launcher = disk.launcher
    start_serving(stack, nodes, settings)
    for disk in disks:
        disk.limit(bytes_per_sec)
    return leader_first(nodes)[-1]


def overload(
    *, scenes: str = "", ways: str = "", places: str = "", secs: int = 30, disk_mb: int = 20, streams: int = 50
) -> None:
    """Senders begin at once, offer 0.6 of a node's rate, and retry. Three quarters of that has to be acknowledged.

    --scenes takes some of many,small-budget,impatient: 12,000 patient senders of 100 KB, 700 of 200 KB with a budget of
    16 MiB, and 1,500 that time out after 5 s. Beside the patient ones, no small request may be refused or wait long.
    After the impatient ones, shedding has to end. --ways takes some of http1,chunked,gzip,http2,grpc, and --places
    alone or follower. --streams senders share a connection of HTTP/2. Needs a C compiler and 13,000 open files.
    """

    def some(names: str, known: list[str]) -> list[str]:
        return list(chosen(names.split(",") if names else [], known))

    for place in some(places, PLACES):
        for name in some(scenes, list(SCENES)):
            for way in some(ways, WAYS):
                with ExitStack() as stack:
                    scene, title = SCENES[name], f"{place}, {name}, {way}"
                    node = start(stack, 1 if place == "alone" else 3, scene.budget, disk_mb * 1_000_000)
                    asyncio.run(play(title, node, scene, way, streams, secs))
                    if scene.settle_secs:
                        judge(stops_shedding(node), f"{title}: the status shows that shedding has ended")
