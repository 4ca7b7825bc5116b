"""Senders that all begin at once, time out, and retry."""

from __future__ import annotations

import asyncio
import struct
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from local_nodes import BIN, Node, leader_first, loadgen, output_of, wait_until
from simulated_host import SlowDisk, with_processors

from measurements.comparing import judge

SENDERS, EVENTS_PER_REQUEST = 1_000, 100
TIMEOUT_SECS, SETTLE_SECS, COUNTED_SECS = 5, 40, 15
PATH = "/api/v1/events/herd?dedup=off"
Post = Callable[[Node, bytes], Awaitable[bool]]
AUDIT = ("events", "--shape", "audit", "--batch", EVENTS_PER_REQUEST)


async def post(node: Node, body: bytes) -> bool:
    reader, writer = await asyncio.open_connection(node.host, node.port)
    with closing(writer):
        head = f"POST {PATH} HTTP/1.1\r\nHost: scribe\r\nContent-Length: {len(body)}\r\n\r\n"
        writer.write(head.encode() + body)
        return (await reader.readline()).startswith(b"HTTP/1.1 2")


async def post_by_http2(node: Node, body: bytes) -> bool:
    """Send one request as stream 1 (RFC 9113). A sender that gives up cancels the stream."""
    data, headers, reset, settings, window_update = 0, 1, 3, 4, 8
    reader, writer = await asyncio.open_connection(node.host, node.port)

    def send(kind: int, flags: int, stream: int, payload: bytes = b"") -> None:
        writer.write(len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload)

    writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
    send(settings, 0, 0)
    # In HPACK: POST, http, the path and the host.
    send(headers, 4, 1, b"\x83\x86\x04" + bytes([len(PATH)]) + PATH.encode() + b"\x01\x06scribe")
    windows = [65_535, 65_535]
    try:
        while True:
            while count := max(0, min(len(body), 16_384, *windows)):
                send(data, count == len(body), 1, body[:count])
                body, windows = body[count:], [window - count for window in windows]
            head = await reader.readexactly(9)
            kind, flags, stream = struct.unpack(">BBI", head[3:])
            payload = await reader.readexactly(int.from_bytes(head[:3], "big"))
            if kind in (headers, reset):
                return kind == headers and payload.startswith(b"\x88")
            if kind == window_update:
                windows[stream] += int.from_bytes(payload, "big")
            elif kind == settings and not flags:
                windows[1] += dict(struct.iter_unpack(">HI", payload)).get(4, 65_535) - 65_535
                send(settings, 1, 0)
    except asyncio.CancelledError:
        send(reset, 0, 1, struct.pack(">I", 8))
        raise
    finally:
        writer.close()


async def stampede(post: Post, node: Node, body: bytes, requests_per_sec: float) -> tuple[float, float]:
    """Return the requests that were acknowledged and stored in a second, once the node has had time to settle."""
    counts, began = Counter[str](), time.monotonic()

    async def send() -> None:
        due = began
        while True:
            await asyncio.sleep(due - time.monotonic())
            with suppress(asyncio.TimeoutError, asyncio.IncompleteReadError, OSError):
                if await asyncio.wait_for(post(node, body), TIMEOUT_SECS):
                    counts["acknowledged"] += 1
                    due += SENDERS / requests_per_sec
                    continue
            await asyncio.sleep(1)

    async def totals_after(secs: float) -> tuple[int, int]:
        await asyncio.sleep(secs)
        return counts["acknowledged"], (await asyncio.to_thread(node.status))["records"]["applied"]

    senders = [asyncio.create_task(send()) for _ in range(SENDERS)]
    before, after = await totals_after(SETTLE_SECS), await totals_after(COUNTED_SECS)
    for sender in senders:
        sender.cancel()
    return (after[0] - before[0]) / COUNTED_SECS, (after[1] - before[1]) / EVENTS_PER_REQUEST / COUNTED_SECS


def herd(*, processors: int = 2, follower: bool = False, http2: bool = False) -> None:
    """1,000 senders offer 0.6 of what a slow disk carries, give up after 5 s, and retry. Needs a C compiler.

    --follower sends to a follower of three members.
    """
    body = output_of(BIN / "scribe-loadgen", *AUDIT, "--count", EVENTS_PER_REQUEST, "--print")
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        nodes = [Node(place, number + 1) for number in range(3 if follower else 1)]
        for node in nodes:
            disk = SlowDisk(place, str(node.id), 10_000_000, 0.001)
            settings: dict[str, object] = {"wal.io": "direct", "wal.compression": "off"}
            launcher = [*disk.launcher, *with_processors(place, processors)]
            node.start(stack, [peer.address for peer in nodes], settings, launcher=launcher)
        wait_until("all nodes serve", lambda: all(node.serves() for node in nodes))
        node = leader_first(nodes)[-1]
        capacity = loadgen(*AUDIT, "--connections", 64, "--duration", 5, "--url", node.url)["records_per_sec"]
        offered = 0.6 * capacity / EVENTS_PER_REQUEST
        acknowledged, stored = asyncio.run(stampede(post_by_http2 if http2 else post, node, body, offered))
    said = f"requests a second after {SETTLE_SECS} s: {offered:.0f} offered, {acknowledged:.0f} acknowledged"
    judge(acknowledged >= offered / 2 and stored <= 2 * acknowledged, f"{said}, {stored:.0f} stored")
