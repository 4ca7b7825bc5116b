"""The Rust producer from one thread, against the lasting rate that the load generator reaches on the same node."""

from __future__ import annotations

import statistics
import time
from contextlib import ExitStack
from pathlib import Path

from asked_node import AskedNode
from journeys.report import Report, same
from local_nodes import BIN, loadgen, new_nodes, output_of

from applications.ledger import PATIENCE_SECS
from applications.players import DRIVERS, Program

EVENTS = {"app": 1_000_000, "audit": 500_000}
ROUNDS = 3
SHARE_MIN = 0.5


def write_events(shape: str, count: int, place: Path) -> Path:
    file = place / f"generated-{shape}.ndjson"
    file.write_bytes(output_of(BIN / "scribe-loadgen", "events", "--print", "--shape", shape, "--count", count))
    return file


def with_load_generator(file: Path) -> float:
    with new_nodes(1) as (node,):
        flags = ["--batch", 500, "--connections", 16, "--lasting"]
        return float(loadgen("events", "--file", file, *flags, "--url", node.url)["lasting_records_per_sec"])


def with_producer(language: str, file: Path, count: int) -> tuple[float, float]:
    """Return the rate until all is sealed, as a lasting rate counts, and the application's CPU µs for an event."""
    with new_nodes(1) as (node,), ExitStack() as stack:
        # The node has no authentication, and ignores the key.
        driver = Program([*DRIVERS[language], node.url, "speed", PATIENCE_SECS], file.with_suffix(".log"), "x" * 32)
        stack.callback(driver.kill)
        before, application = node.seal(), AskedNode(node.url, driver.process.pid)
        driver.call("producer", spool=str(node.dir / "spool"))
        cpu_before = application.cpu_seconds()
        secs = float(driver.call("replay", path=str(file), secs=PATIENCE_SECS)["secs"])
        began, cpu_secs = time.monotonic(), application.cpu_seconds() - cpu_before
        same(node.seal() - before, count, "the number of sealed events")
        secs += time.monotonic() - began
        driver.call("close")
        return count / secs, 1e6 * cpu_secs / count


class Speed:
    """Takes the median of some rounds, each on a new node."""

    def __init__(self, _: ExitStack, home: Path, report: Report) -> None:
        self._home, self._report = home, report

    def play(self) -> None:
        for shape, count in EVENTS.items():
            file = write_events(shape, count, self._home)
            rounds = [(with_load_generator(file), with_producer("rust", file, count)[0]) for _ in range(ROUNDS)]
            node, producer = map(statistics.median, zip(*rounds))
            about = f"events of {file.stat().st_size // count} bytes, with a spool"
            seen = f"{producer:,.0f} of {node:,.0f} a second, or {producer / node:.2f}"
            self._report.check(producer >= SHARE_MIN * node, f"{about}: at least {SHARE_MIN} of the lasting rate", seen)
