"""The part of scripts/measure/search-cpu that compares long counts and searches with those of an earlier release."""

from __future__ import annotations

import random
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from asked_node import AskedNode
from audit_events import SELECTOR, START, Events, copy_events
from cold_ledger import TIERED, Ledger
from journeys.bucket import Bucket
from local_nodes import BIN
from rounds import in_turn

from measurements.comparing import judge_ratio
from measurements.count_costs import load

BUCKET_DELAY_SECS = 0.25
BY_VERB = f"sum by (verb) (count_over_time({SELECTOR} | json [6h]))"
COUNT, BY_TIME, BY_ARRIVAL = "a count by a field", "a rare text, by own time", "a rare text, by arrival"
SCAN, NEWEST = "a scan for an absent text", "the newest 100 of a frequent text"


class Side:
    """One release's node with the events, and with a bucket of its own."""

    def __init__(self, stack: ExitStack, programs: Path, events: Events) -> None:
        self.programs, self.events = programs, events
        self.ledger, self.bucket = Ledger(stack), Bucket(stack, "127.0.0.1")
        self.start({})
        load(self.ledger.node, events, [])
        self.asked.wait_for_filters()
        self.ledger.archive()

    def start(self, settings: dict[str, object]) -> None:
        self.ledger.start(self.bucket.settings | settings, self.programs)
        self.asked = AskedNode(self.ledger.node.url, self.ledger.node.process.pid)

    def go_cold(self) -> None:
        self.start(TIERED | {"storage.tiering.cache_disk_size": 0})
        self.ledger.make_cold()
        self.bucket.delay = BUCKET_DELAY_SECS

    def loki(self, query: str, **parameters: object) -> dict[str, object]:
        period = {"start": int(START.timestamp()), "end": self.events.end_ns()}
        return dict(self.asked.get("/api/loki/api/v1/query_range", query=query, **(period | parameters)))

    def count(self) -> dict[str, object]:
        return self.loki(BY_VERB, start=self.events.end_ns(6), step="6h")

    def answer(self, what: str) -> object:
        # Too short for the filters to skip anything.
        rare = f'{SELECTOR} |= "{self.events.ids[len(self.events.ids) // 2][25:35]}"'
        by_arrival: dict[str, Callable[[], object]] = {
            BY_ARRIVAL: lambda: list(self.asked.events(rare, limit=100)),
            SCAN: lambda: list(self.asked.events(f'{SELECTOR} |= "zqzq"')),
        }
        if what in by_arrival:
            return by_arrival[what]()
        query = rare if what == BY_TIME else f'{SELECTOR} |= "get"'
        data = (self.count() if what == COUNT else self.loki(query, limit=100))["data"]
        return data["result"] if isinstance(data, dict) else None

    def measure(self, what: str) -> tuple[float, float, object]:
        """The CPU time and the time of a question, in ms, and its answer."""
        cpu, began, repeats = self.asked.cpu_seconds(), time.monotonic(), 50 if what == NEWEST else 1
        answers = [self.answer(what) for _ in range(repeats)]
        return (self.asked.cpu_seconds() - cpu) * 1e3 / repeats, (time.monotonic() - began) * 1e3 / repeats, answers[0]


def rounds_of(sides: list[Side], what: str, count: int) -> tuple[list[list[float]], list[list[float]]]:
    """The CPU times and the times of each round."""
    rounds = list(in_turn(sides, count, lambda side: side.measure(what)))
    if any(old[2] != new[2] or (what != SCAN and not new[2]) for old, new in rounds):
        raise RuntimeError(f"{what}: the answers differ, or are empty")
    return [[side[0] for side in each] for each in rounds], [[side[1] for side in each] for each in rounds]


def compare(lines: list[bytes], copies: int, rounds: int, old: Path) -> None:
    """Print every row. Raises RuntimeError if a question fails."""
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as stack:
        size = copies * sum(len(line) + 1 for line in lines)
        events = copy_events(lines, size, Path(scratch, "events.ndjson"), random.Random(1))
        sides = [Side(stack, programs, events) for programs in (old, BIN)]
        print(f"{events.count:,} events; ms with {BIN} and with {old}, their ratio, and its bound")
        for what, cpu_bound in {COUNT: 0.83, BY_TIME: 1.15, BY_ARRIVAL: 1.15, SCAN: 1.15, NEWEST: 1.25}.items():
            cpu, times = rounds_of(sides, what, rounds)
            judge_ratio(f"{what}, CPU time", cpu, 1, cpu_bound)
            if what in (COUNT, BY_TIME, BY_ARRIVAL):
                judge_ratio(f"{what}, speed", times, 1, 1.3, is_speed=True)
        for side in sides:
            side.go_cold()
        for what, bound in {COUNT: 2.2, BY_TIME: 2.0, BY_ARRIVAL: 2.0}.items():
            judge_ratio(
                f"{what}, speed from the bucket", rounds_of(sides, what, min(rounds, 3))[1], 1, bound, is_speed=True
            )
