"""What stored events cost on a single node."""

from __future__ import annotations

import base64
import json
import os
import random
import re
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import quote

import cold_ledger
from cold_ledger import TIERED, lines_of
from local_nodes import BIN, SAMPLE, Connection, kernel_figure, old_programs, wait_until
from rounds import medians

from measurements.comparing import RATE, Figures, compare


class Ledger(cold_ledger.Ledger):
    """A single node, and one connection to it."""

    def __init__(self, stack: ExitStack, programs: Path, settings: dict[str, object]) -> None:
        """Start the node in a new directory."""
        super().__init__(stack)
        self.programs, self.connection = programs, Connection("127.0.0.1", self.node.port, 120)
        self.start(settings, programs)

    def restart(self, settings: dict[str, object]) -> float:
        """Return the seconds until the node is ready."""
        self.connection.close()
        self.node.kill()
        began = time.monotonic()
        self.start(settings, self.programs)
        return time.monotonic() - began

    def send(self, stream: str, lines: list[bytes]) -> None:
        self.connection.json("POST", f"/api/v1/events/{stream}", b"\n".join(lines), "text/plain")

    def disk_bytes(self, *parts: str) -> int:
        files = (file for part in parts for file in (self.node.data / part).rglob("*"))
        # The index has a journal that is never written.
        return sum(
            min(stat.st_size, stat.st_blocks * 512) for stat in (file.stat() for file in files if file.is_file())
        )

    def resident_mb(self) -> float:
        return kernel_figure(self.node.process.pid, "status", "VmRSS") * 1024 / 1e6


def event_bytes(events: Path = SAMPLE) -> None:
    """The bytes of an event on a member, in the archive and after tiering. Each is sent once, 100 a request."""
    lines = lines_of(events)
    with ExitStack() as stack:
        ledger = Ledger(stack, BIN, {})
        empty = ledger.disk_bytes("segments", "index")
        for first in range(0, len(lines), 100):
            ledger.send("events", lines[first : first + 100])
        ledger.archive()
        member, archive = ledger.disk_bytes("segments", "index") - empty, ledger.disk_bytes("archive")
        ledger.restart(TIERED)
        ledger.make_cold()
        sizes = {"raw": sum(map(len, lines)), "on a member": member, "in the archive": archive}
        sizes["tiered"] = ledger.disk_bytes("segments", "index") - empty
    print(f"{len(lines):,} events:", ", ".join(f"{size / len(lines):.2f} {name}" for name, size in sizes.items()))


def event_export(events: Path = SAMPLE, *, rounds: int = 3, count: int = 3_000_000) -> None:
    """The export rate of 20 streams that take turns, against OLD_BIN. Needs curl."""
    lines = lines_of(events)
    with ExitStack() as stack:
        ledgers = {programs: Ledger(stack, programs, {}) for programs in [BIN, old_programs()]}
        for ledger in ledgers.values():
            for request in range(count // 100):
                ledger.send(
                    f"stream-{request % 20}", lines[(first := request * 100 % (len(lines) - 100)) : first + 100]
                )
            ledger.archive()
            ledger.restart({})

        def measure(programs: Path) -> Figures:
            url, began = f"{ledgers[programs].node.url}/api/v1/records?format=ndjson", time.monotonic()
            subprocess.run(["curl", "-sSf", "-o", os.devnull, url], check=True)
            return {RATE: count / (time.monotonic() - began)}

        compare({"older": old_programs(), "newer": BIN}, rounds, measure)


def measure_one_start(ledger: Ledger) -> tuple[float, float, float]:
    """Return the seconds until the node is ready, its megabytes then, and 10 seconds later."""
    secs, ready = ledger.restart(TIERED), ledger.resident_mb()
    time.sleep(10)
    return secs, ready, ledger.resident_mb()


def event_start(*, rounds: int = 3) -> None:
    """The time and memory of a start with 20 and 20,000 segments, and the time to list 100,000 streams."""
    with ExitStack() as stack:
        ledger = Ledger(stack, BIN, TIERED)
        for segments in range(1, 20_001):
            ledger.send(f"stream-{segments % 5}", [b"an event"] * 3)
            ledger.connection.json("POST", "/api/v1/seal", b"{}")
            if segments % 500 == 0 or segments == 20:
                ledger.archive()
            if segments in (20, 20_000):
                starts = [measure_one_start(ledger) for _ in range(rounds)]
                secs, ready, later = medians(starts)
                # After the first starts, tiering may still catch up, which fills the cache of footers.
                most = max(start[2] for start in starts)
                print(f"{segments:,} segments: {secs:.2f} s, {ready:.1f} MB; {later:.1f} 10 s later, max {most:.1f}")
    with ExitStack() as stack:
        ledger = Ledger(stack, BIN, {})
        for stream in range(100_000):
            ledger.send(f"stream-{stream}", [b"an event"] * 10)
            if stream % 10_000 == 9_999:
                ledger.archive()
        time.sleep(7)
        ledger.restart({})
        began, page, streams = time.monotonic(), ledger.json("/api/v1/events?limit=1000"), 0
        print(f"the first 1,000 streams after a start: {time.monotonic() - began:.3f} s")
        while streams := streams + len(page["streams"]):
            if not page.get("next"):
                break
            page = ledger.json(f"/api/v1/events?limit=1000&after={page['next']}")
        print(f"all {streams:,}: {time.monotonic() - began:.3f} s")
        began = time.monotonic()
        keys = ledger.connection.json("POST", "/v3/kv/range", b'{"key":"AA==","range_end":"AA==","count_only":true}')
        print(f"counting {keys['count']} keys: {time.monotonic() - began:.3f} s")


def write_drawn(ledger: Ledger, draw: random.Random, streams: list[str], keys: list[str]) -> list[object]:
    """Write events, and puts and deletes of their keys before and after them. Return the answers."""
    said: list[object] = []
    for _ in range(1_500):
        stream = draw.choice(streams[: draw.choice([3, len(streams)])])
        near = f"{stream}/{max(0, len(keys) + draw.randint(-2, 4)):016x}"
        key, kind = draw.choice(keys) if keys and draw.random() < 0.5 else near, draw.randrange(10)
        if kind < 3:
            method, headers = [("PUT", {}), ("DELETE", {}), ("PUT", {"If_None_Match": "*"})][kind]
            status, _ = ledger.connection.call(method, f"/{key}", b"put" if method == "PUT" else None, **headers)
            said.append(status)
            keys += [key] * (status < 300)
        else:
            sizes = [draw.choice([1, 50, 900, 16_384, 16_385][: draw.choice([3] * 9 + [5])]) for _ in range(kind * 2)]
            ledger.send(stream, [b"e" * size for size in sizes])
            keys += [f"{stream}/{len(keys) + at:016x}" for at in range(len(sizes))]
    return said


def read_drawn(ledger: Ledger, draw: random.Random, streams: list[str], keys: list[str]) -> list[object]:
    """Return the answers to reads of every kind, without their times."""
    paths = ["/api/v1/events?limit=1000", "/api/v1/records?format=ndjson"]
    ranges = []
    for _ in range(150):
        key, at, stream = draw.choice(keys), draw.randrange(len(keys)), draw.choice(streams[: draw.choice([3, 999])])
        start, end = sorted([key, draw.choice(keys)[: draw.choice([2, 99])]])
        paths += [f"/{key}", f"/{key}?at={at}", f"/api/v1/kv/{quote(key, safe='')}/history"]
        paths += [f"/api/v1/records?stream={stream}&from={at}&format=ndjson&limit=300"]
        paths += [f"/api/v1/kv?start={start}&end={end}&limit=30&at={at}"]
        bounds = {"key": start, "range_end": end}
        request = {name: base64.b64encode(text.encode()).decode() for name, text in bounds.items()}
        ranges.append(json.dumps({**request, "limit": 20, "revision": at + 1}).encode())
    said = [(path, *ledger.connection.call("GET", path)) for path in paths]
    times = re.compile(rb'"(\w*time\w*|cursor|next_cursor|detail)":("(\\.|[^"])*"|\d+)')
    of_etcd = [ledger.connection.json("POST", "/v3/kv/range", request) | {"header": None} for request in ranges]
    return [*((path, status, times.sub(b"", body)) for path, status, body in said), *of_etcd]


def event_answers(*, rounds: int = 3) -> None:
    """Whether OLD_BIN answers alike for the same input: unsealed, sealed and cold. Each round has a seed."""

    def play(programs: Path, seed: int) -> list[object]:
        draw, streams = random.Random(seed), [f"s{number}" for number in range([1, 1_000][seed % 2])]
        keys: list[str] = []
        with ExitStack() as stack:
            ledger, said = Ledger(stack, programs, TIERED), []
            for _ in range(3):
                said += write_drawn(ledger, draw, streams, keys) + read_drawn(ledger, draw, streams, keys)
                for _ in range(3):
                    ledger.send(streams[0], [b"a segment of its own"])
                    keys.append(f"{streams[0]}/{len(keys):016x}")
                    ledger.archive()
                said += read_drawn(ledger, draw, streams, keys)
            ledger.make_cold()
            ledger.restart(TIERED)
            said += read_drawn(ledger, draw, streams, keys)
            # Times differ, and so do hashes: the older verifier checks all tiles and entries, and key proofs.
            ledger.restart(TIERED | {"ledger.key_proofs": True})
            wait_until("the key map has a head", lambda: bool(ledger.json("/api/v1/proofs/heads")["heads"]))
            ledger.node.scribe("monitor", "--key-map", "--state", ledger.node.dir / "state", programs=old_programs())
            for key in draw.sample(keys, 10):
                ledger.node.scribe("history", "--prove", key, programs=old_programs())
        return said

    for seed in range(rounds):
        answers = play(BIN, seed)
        for new, old in zip(answers, play(old_programs(), seed)):
            if new != old:
                sys.exit(f"seed {seed}: {str(new)[:2000]}\nolder: {str(old)[:2000]}")
        print(f"seed {seed}: {len(answers):,} answers are the same")
