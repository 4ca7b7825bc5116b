"""What stored events cost on a single node, and whether the last release gives the same answers about them."""

from __future__ import annotations

import base64
import json
import random
import re
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import quote

import cold_ledger
from cold_ledger import TIERED, lines_of
from local_nodes import BIN, Connection, kernel_figure, old_programs, wait_until

from measurements.comparing import Figures, Plan, Rounds
from measurements.ingestion import SAMPLE_SETTINGS, Run, Sent

FEW_SEGMENTS, MANY_SEGMENTS = 20, 10_000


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


def sizes(plan: Plan) -> Rounds:
    """The bytes of an event on a member, in the archive and after tiering, with the advised settings."""
    kept, run = ("segments", "index", "search"), Run.of(plan)

    def plain(sample: str) -> Sent:
        lines = lines_of(plan.events(sample))[: plan.count(400_000)]
        bodies = [b"\n".join(lines[first : first + 100]) for first in range(0, len(lines), 100)]
        return Sent(bodies, len(lines), SAMPLE_SETTINGS[sample], "text/plain")

    def measure(sent: Sent) -> Figures:
        with ExitStack() as stack:
            ledger = Ledger(stack, BIN, {})
            empty = ledger.disk_bytes(*kept)
            sent.store(ledger.node)
            total = {"raw": sum(map(len, sent.bodies)), "member": ledger.disk_bytes(*kept) - empty}
            ledger.restart(TIERED)
            ledger.make_cold()
            total |= {"archive": ledger.disk_bytes("archive"), "tiered": ledger.disk_bytes(*kept) - empty}
        return {name: size / sent.events for name, size in total.items()}

    plan.conditions = (
        "Each stream has a time field, and what [its sender's recipe](senders.md) adds: five declared columns for "
        "plain audit events, and a line field and four columns for OTLP, which OpenTelemetry's Python SDK has encoded. "
        "Plain log lines have four columns, too."
    )
    sides = {f"{sample} events, 100 a request": plain(sample) for sample in SAMPLE_SETTINGS}
    return plan.once(sides | {"audit events by Loki's push": run.loki(), "log lines by OTLP": run.otlp(8)}, measure)


def age(plan: Plan) -> Rounds:
    """The time and memory of a start with few and with many tiered segments."""

    def fill(ledger: Ledger, segments: int) -> None:
        for number in range(1, segments + 1):
            ledger.send(f"stream-{number % 5}", [b"an event"] * 3)
            ledger.connection.json("POST", "/api/v1/seal", b"{}")
            if number % 500 == 0:
                ledger.archive()
        ledger.make_cold()
        ledger.node.stop()

    def measure(side: tuple[Ledger, int]) -> Figures:
        ledger, segments = side
        figures = {"segments": segments, "ms": 1000 * ledger.restart(TIERED), "mb": ledger.resident_mb()}
        ledger.node.kill()
        return figures

    with ExitStack() as stack:
        counts = {"few": FEW_SEGMENTS, "many": plan.count(MANY_SEGMENTS)}
        sides = {name: (Ledger(stack, BIN, TIERED), segments) for name, segments in counts.items()}
        for side in sides.values():
            fill(*side)
        return plan.compare(sides, measure)


def write_drawn(ledger: Ledger, draw: random.Random, streams: list[str], keys: list[str]) -> list[object]:
    """Write events, and puts and deletes of their keys before and after them. Return the answers."""
    said: list[object] = []
    for _ in range(1_500):
        stream = draw.choice(streams[: draw.choice([3, len(streams)])])
        near = f"{stream}/{max(0, len(keys) + draw.randint(-2, 4)):016x}"
        key, kind = draw.choice(keys) if keys and draw.random() < 0.5 else near, draw.randrange(10)
        # Up to 0.1.6, a put of a key that names its own position became an event.
        if kind < 3 and not key.endswith(f"/{len(keys):016x}"):
            method, headers = [("PUT", {}), ("DELETE", {}), ("PUT", {"If_None_Match": "*"})][kind]
            status, _ = ledger.connection.call(method, f"/{key}", b"put" if method == "PUT" else None, **headers)
            said.append(status)
            keys += [key] * (status < 300)
        else:
            sizes = [
                draw.choice([1, 50, 900, 16_384, 16_385][: draw.choice([3] * 9 + [5])]) for _ in range(kind * 2 or 1)
            ]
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


def answers(*, rounds: int = 3) -> None:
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
        said = play(BIN, seed)
        for new, old in zip(said, play(old_programs(), seed)):
            if new != old:
                sys.exit(f"seed {seed}: {str(new)[:2000]}\nolder: {str(old)[:2000]}")
        print(f"seed {seed}: {len(said):,} answers are the same")
