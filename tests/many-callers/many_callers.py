"""The cases of scripts/many-callers."""

import argparse
import dataclasses
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster import wait_for
from watched_node import CREDENTIALS, Node

PEAK_MB_MAX = 1_000
GRPC = {"content-type": "application/grpc"}
NDJSON = {"content-type": "application/x-ndjson"}
# The keys that begin with "k".
RANGE = {"key": "aw==", "range_end": "bA=="}

Case = tuple[str, Callable[[Node], object]]


def field(number: int, value: bytes) -> bytes:
    """A length-delimited field of protobuf."""
    head, length = [number << 3 | 2], len(value)
    while length > 127:
        head.append(length & 127 | 128)
        length >>= 7
    return bytes([*head, length]) + value


def frame(message: bytes) -> bytes:
    return len(message).to_bytes(5, "big") + message


@dataclasses.dataclass
class Crowd:
    """Many equal requests; crowd.mjs describes the fields."""

    path: str
    connections: int
    streams: int = 0
    manner: str = "fast"
    body: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    has_key: bool = True
    # The status of every answer. Without it some may be refused.
    all_get: str = ""

    def __call__(self, node: Node) -> object:
        stalls = self.manner in ("unread", "unfinished")
        crowd = {
            **vars(self),
            "body": None,
            "origin": node.url,
            "method": "POST" if self.body or self.headers == GRPC else "GET",
            "headers": {**self.headers, **(CREDENTIALS if self.has_key else {})},
            "seconds": 3 if stalls else 90,
        }
        command = ["node", str(Path(__file__).with_name("crowd.mjs")), json.dumps(crowd)]
        outcomes = json.loads(subprocess.check_output(command, input=self.body, env={"PATH": os.environ["PATH"]}))
        allowed = {self.all_get} if self.all_get else {"200", "429", "503", *(("open", "reset") if stalls else ())}
        assert set(outcomes) <= allowed, outcomes
        assert stalls or (self.all_get or "200") in outcomes, outcomes
        return outcomes


def small_batches(node: Node) -> object:
    batch = field(3, field(2, b"a") + field(3, bytes(20)))
    before = node.metrics()["batch_requests"]
    node.grpc("stream_unary", "/scribe.v1.Kv/Append", iter([batch] * 1_000))
    assert node.metrics()["batch_requests"] == before + 1_000
    return "1,000 written"


def keepalives(node: Node) -> object:
    node.http("POST", "/v3/lease/grant", b'{"ID":7,"TTL":600}')
    answers = node.grpc("stream_stream", "/etcdserverpb.Lease/LeaseKeepAlive", iter([b"\x08\x07"] * 3_000))
    assert len(list(answers)) == 3_000
    return "3,000 answered"


def unread_watch(node: Node) -> object:
    quiet = node.grpc("unary_stream", "/scribe.v1.Kv/Watch", field(2, b"quiet"))
    next(quiet)
    unread = node.grpc("unary_stream", "/scribe.v1.Kv/Watch", b"\x08\x00" + field(2, b"k"))
    wait_for(lambda: node.metrics()["network"]["connections_timed_out_total"])
    node.http("PUT", "/quiet", b"still here")
    assert any(b"still here" in message for message in quiet)
    quiet.cancel()
    unread.cancel()
    return "the other watch goes on"


def main_cases() -> Iterator[Case]:
    reflection = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
    yield "anonymous reflection", Crowd(reflection, 20, 1_000, "unfinished", b"", GRPC, has_key=False)
    yield "one large value, unread", Crowd("/large0", 100, 0, "unread")
    yield "one large value, fast", Crowd("/large0", 40, all_get="200")
    empty_operations = b'{"success":[' + b"{}," * 1_000_000 + b"{}]}"
    yield "empty operations, JSON", Crowd("/v3/kv/txn", 16, body=empty_operations, all_get="400")
    empty_operations = frame(field(2, b"") * 1_000_000)
    yield "empty operations, gRPC", Crowd("/etcdserverpb.KV/Txn", 1, 16, "fast", empty_operations, GRPC, all_get="400")
    lines = b'{"key":"a","value":"b"}\n' * 5_000
    yield "small frames, NDJSON", Crowd("/api/v1/batch", 1, 4, "by-line", lines, NDJSON, all_get="200")
    yield "small frames, Append", small_batches
    yield "small frames, keepalives", keepalives


def more_cases() -> Iterator[Case]:
    health, message = "/grpc.health.v1.Health/Check", frame(bytes(65_000))[:-1]
    yield "anonymous health checks", Crowd(health, 20, 1_000, "unfinished", message, GRPC, has_key=False)
    yield "unfinished messages", Crowd("/scribe.v1.Kv/Get", 20, 1_000, "unfinished", message, GRPC)
    keys = field(1, b"k") + field(2, b"l")
    for manner in ("fast", "unread"):
        yield f"gateway ranges, {manner}", Crowd("/v3/kv/range", 32, 0, manner, json.dumps(RANGE).encode())
        yield f"scans, {manner}", Crowd("/api/v1/kv?prefix=k&limit=10000", 500, 0, manner)
    yield "ten large values", Crowd("/api/v1/kv/large{n}", 100, 0, "unread")
    yield "large values, gRPC", Crowd("/scribe.v1.Kv/Get", 1, 100, "unread", frame(field(1, b"large0")), GRPC)
    yield "proofs of large values", Crowd("/verify/large{n}", 50)
    yield "etcd ranges", Crowd("/etcdserverpb.KV/Range", 1, 100, "unread", frame(keys), GRPC)
    yield "pages of records", Crowd("/api/v1/records?from=0&limit=10000", 1, 500, "unread")
    yield "HTTP watches", Crowd("/api/v1/watch?from=0", 5, 1_000, "unread")
    yield "gRPC watches", Crowd("/scribe.v1.Kv/Watch", 5, 1_000, "unread", frame(b"\x08\x00"), GRPC)
    yield (
        "etcd watches",
        Crowd("/etcdserverpb.Watch/Watch", 5, 1_000, "unread", frame(field(1, keys + b"\x18\x01")), GRPC),
    )
    yield "exports", Crowd("/api/v1/records?format=ndjson", 2, 1_000, "unread", b"", {"accept-encoding": "zstd"})
    yield "segment files", Crowd("/api/v1/segments/0/file", 5, 1_000, "unread")
    yield "tiles", Crowd("/tile/entries/000", 5, 1_000)
    # The head of an lz4 frame with blocks of 4 MiB, and most of one block.
    block = bytes.fromhex("04224d18607073 00004080") + bytes(4_000_000)
    yield "decompressors", Crowd("/api/v1/batch", 300, 0, "unfinished", block, {**NDJSON, "content-encoding": "lz4"})


def event_cases() -> Iterator[Case]:
    escapes = field(1, field(2, field(2, field(5, field(1, bytes(30_000_000))))))
    protobuf = {"content-type": "application/x-protobuf"}
    yield "events that expand", Crowd("/api/v1/events/e/v1/logs", 6, 0, "fast", escapes, protobuf, all_get="413")
    events = (b"x" * 999 + b"\n") * 10_000
    yield "events, HTTP/1.1", Crowd("/api/v1/events/e", 48, 0, "fast", events, NDJSON, all_get="200")
    yield "events, HTTP/2", Crowd("/api/v1/events/e", 1, 48, "fast", events, NDJSON, all_get="200")


def fill(node: Node, is_short: bool) -> None:
    """Seals up to 50 MB of small records, and values of 32 MB."""
    for batch in range(3 if is_short else 5):
        lines = (json.dumps({"key": f"k{batch}/{number}", "value": os.urandom(500).hex()}) for number in range(10_000))
        node.http("POST", "/api/v1/batch", "\n".join(lines).encode())
    for number in range(1 if is_short else 10):
        node.http("PUT", f"/large{number}", bytes([number]) * 32_000_000)
    node.http("POST", "/api/v1/seal")


def small_requests(node: Node) -> float:
    """Writes, reads and probes; returns the seconds that all of that took."""
    began = time.monotonic()
    node.http("PUT", "/small", b"v")
    assert node.http("GET", "/small") == b"v"
    node.http("GET", "/livez")
    node.grpc("unary_unary", "/etcdserverpb.KV/Put", field(1, b"small") + field(2, b"v"))
    assert b"small" in node.grpc("unary_unary", "/etcdserverpb.KV/Range", field(1, b"small"))
    return time.monotonic() - began


def passes(node: Node, name: str, case: Callable[[Node], object]) -> bool:
    began, slowest = time.monotonic(), 0.0
    try:
        with ThreadPoolExecutor() as pool:
            running = pool.submit(case, node)
            while wait([running], 0.2).not_done:
                slowest = max(slowest, small_requests(node))
        outcome = running.result()
        # Whatever was reserved is given back.
        wait_for(lambda: not any(share["bytes"] for share in node.metrics()["request_memory"].values()))
    except Exception as error:
        outcome = error
    peak_mb = node.take_peak_mb()
    is_good = peak_mb <= PEAK_MB_MAX and not isinstance(outcome, Exception)
    figures = f"{peak_mb} MB, {time.monotonic() - began:.0f} s, small requests {slowest:.2f} s"
    print(f"{'PASS' if is_good else 'FAIL'} {name}: {figures}, {outcome!r}", flush=True)
    return is_good


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/many-callers")
    parser.add_argument("--short", action="store_true")
    parser.add_argument("words", nargs="*", default=[""])
    arguments = parser.parse_args()
    # Each group has a node that was just started, so that sealed values are read from the disk.
    groups: list[tuple[list[Case], dict[str, object]]] = [
        (list(main_cases()), {}),
        ([("unread watch", unread_watch)], {"limits.read_timeout": "2s"}),
    ]
    if not arguments.short:
        groups += [(list(more_cases()), {}), (list(event_cases()), {})]
    results = []
    with TemporaryDirectory() as home:
        node = Node(Path(home), 1)
        with ExitStack() as cleanup:
            node.run(cleanup, {})
            fill(node, arguments.short)
        for cases, settings in groups:
            with ExitStack() as cleanup:
                node.run(cleanup, settings)
                results += [passes(node, *case) for case in cases if any(word in case[0] for word in arguments.words)]
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
