"""A node in a small control group, under many senders and readers."""

from __future__ import annotations

import http.client
import random
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.parse import quote

from cold_ledger import TIERED, Ledger, key_lines, lines_of
from journeys.machine import control_group
from local_nodes import SAMPLE

from measurements.comparing import chosen, judge

STREAMS = 4
LARGE_VALUES = 40
READS = ["pages", "exports", "keys", "values"]


class Load:
    """Clients of one node, and what they were answered."""

    def __init__(self, ledger: Ledger, events: list[bytes], keys: list[bytes], batch: int) -> None:
        """Prepare the requests. Readers stay within what is stored now."""
        self.ledger = ledger
        self.body = b"\n".join((events * (batch // len(events) + 1))[:batch])
        self.starts = [quote(line.split(b'"')[3]) for line in keys[:: len(keys) // 1_000 + 1]]
        self.stored = ledger.node.status()["records"]["sealed"]
        self.answers: Counter[tuple[str, int]] = Counter()
        self.lock, self.is_over = threading.Lock(), threading.Event()

    def path(self, kind: str, draw: random.Random) -> str:
        stream = draw.choice(["", f"&stream=stored-{draw.randrange(STREAMS)}"])
        records = f"/api/v1/records?from={draw.randrange(self.stored)}&to={self.stored}{stream}"
        return {
            "senders": f"/api/v1/events/sent-{draw.randrange(STREAMS)}?dedup=off",
            "pages": f"{records}&limit=10000",
            "exports": f"{records}&format=ndjson&limit=50000",
            "keys": f"/api/v1/kv?start={draw.choice(self.starts)}&limit=10000",
            "values": f"/~large-{draw.randrange(LARGE_VALUES)}",
        }[kind]

    def client(self, kind: str, seed: int) -> None:
        draw, body = random.Random(seed), self.body if kind == "senders" else None
        headers = {"Content-Type": "text/plain", "Accept-Encoding": draw.choice(["identity", "zstd"])}
        while not self.is_over.is_set():
            with closing(http.client.HTTPConnection("127.0.0.1", self.ledger.node.port, 120)) as connection:
                try:
                    connection.request("POST" if body else "GET", self.path(kind, draw), body, headers)
                    answer = connection.getresponse()
                    # A client that takes its time keeps the answer in the node.
                    while answer.read(1 << 20):
                        time.sleep(0.02)
                    status = answer.status
                except (OSError, http.client.HTTPException):
                    status = 0
            with self.lock:
                self.answers[kind, status] += 1
            if status != 200:
                self.is_over.wait(1)

    def run(self, what: str, kinds: list[str], secs: int) -> None:
        """Run a client of each kind in the list."""
        node = self.ledger.node
        threads = [threading.Thread(target=self.client, args=(kind, seed)) for seed, kind in enumerate(kinds)]
        for thread in threads:
            thread.start()
        end, peak_mib, slowest = time.monotonic() + secs, 0.0, 0.0
        while (began := time.monotonic()) < end and node.process.poll() is None:
            status = node.ask("/~small", b"write", 10)[0]
            slowest = max(slowest, time.monotonic() - began)
            with self.lock:
                self.answers["small writes", 200 if status == 201 else status] += 1
            peak_mib = max(peak_mib, node.peak_mib())
            time.sleep(0.2)
        self.is_over.set()
        for thread in threads:
            thread.join()
        answers = ", ".join(f"{kind} {count} x {status}" for (kind, status), count in sorted(self.answers.items()))
        are_answered = all(status == 200 or (status == 503 and kind in kinds) for kind, status in self.answers)
        holds = node.process.poll() is None and are_answered and all(self.answers[kind, 200] for kind in kinds)
        judge(holds, f"{what}: at most {peak_mib:.0f} MiB, small writes within {slowest:.2f} s; {answers}")


def small_container(
    events: Path = SAMPLE,
    keys: str = "",
    *,
    limit_mib: int = 512,
    senders: int = 64,
    readers: int = 64,
    batch: int = 5_000,
    secs: int = 20,
    segments: str = "",
    reads: str = "",
) -> None:
    """The memory of a node in a control group, under senders and readers of local and of cold segments.

    The node has to live, take small writes, answer all else with 200 or 503, and serve each kind of client. Needs the
    right to make a group: root with cgroup v1, or a delegated controller. `keys` is a file with the lines of a batch.
    --segments takes local or cold, and --reads some of pages,exports,keys,values,mixed.
    """
    batch_lines = key_lines(Path(keys) if keys else None, lines := lines_of(events))
    for place in chosen(segments.split(), ["local", "cold"]):
        with ExitStack() as stack:
            launcher = control_group(stack, "small", limit_mib) or sys.exit("failed to create a control group")
            ledger = Ledger(stack, launcher=list(launcher))
            ledger.start(settings := TIERED if place == "cold" else {})
            ledger.put_all(batch_lines)
            for request in range(3_000):
                first = request * 100 % (len(lines) - 100)
                ledger.json(f"/api/v1/events/stored-{request % STREAMS}", b"\n".join(lines[first : first + 100]))
            for number in range(LARGE_VALUES):
                ledger.node.ask(f"/~large-{number}", b"\n".join(lines)[number : number + (4 << 20)], 30)
            ledger.make_cold() if place == "cold" else ledger.archive()
            names = chosen(reads.split(",") if reads else [], [*READS, "mixed"])
            for name, load in {name: Load(ledger, lines, batch_lines, batch) for name in names}.items():
                ledger.start(settings)
                kinds = ((READS if name == "mixed" else [name]) * readers)[:readers]
                load.run(f"{place} segments, {name}", ["senders"] * senders + kinds, secs)
