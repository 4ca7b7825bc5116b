"""Measures what a producer and a consumer cost: ``python3 bench/producer.py http://127.0.0.1:8001``.

The cost is the CPU time of this whole process until the last acknowledgement, beside that of a logger call through
``logging.FileHandler``. The runs of all ways are interleaved, and each figure is a median of the rounds. Exits with 1
if a bound is missed.
"""

import argparse
import json
import logging
import sys
import uuid
from contextlib import ExitStack
from pathlib import Path
from random import choice, randrange
from statistics import median
from tempfile import TemporaryDirectory
from time import perf_counter, process_time, sleep
from typing import Callable, Dict, List, Optional

from scribe_ledger import Client, LogHandler

#: The most that each way may cost, in logger calls through ``FileHandler``.
BOUNDS = {"send": 0.5, "LogHandler": 1.6}
STEADY_RATE = 5_000
#: Events between two sleeps at the steady rate.
BURST = 5


def payments(count: int) -> List[str]:
    """JSON events of about 200 bytes, with random ids."""
    return [
        json.dumps(
            {
                "time": f"2026-03-01T09:{n // 300_000:02}:{n // 5_000 % 60:02}.{randrange(10**6):06}Z",
                "id": str(uuid.uuid4()),
                "user": f"u{randrange(100_000)}",
                "action": choice(["pay", "refund", "login"]),
                "amount": randrange(100_000),
                "currency": "EUR",
                "trace": uuid.uuid4().hex[:16],
                "status": 200,
            }
        )
        for n in range(count)
    ]


def microseconds(way: str, ledger: Client, stream: str, events: List[str], rate: Optional[int], place: str) -> float:
    """The CPU time of one event."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory(dir=place)))
        logger = logging.Logger("audit")
        call: Callable[[str], object] = len if way == "loop" else logger.info
        producer = stack.enter_context(ledger.producer(stream, spool=directory)) if way in BOUNDS else None
        if producer and way == "send":
            call = producer.send
        handler = LogHandler(producer) if producer else logging.FileHandler(directory / "log")
        stack.callback(handler.close)
        logger.addHandler(handler)
        bursts = [events[at : at + BURST] for at in range(0, len(events), BURST)] if rate else [events]
        began, cpu = perf_counter(), process_time()
        for n, burst in enumerate(bursts):
            if rate:
                sleep(max(began + n * BURST / rate - perf_counter(), 0))
            for event in burst:
                call(event)
        if producer:
            producer.flush()
        return (process_time() - cpu) / len(events) * 1e6


def consume(ledger: Client, stream: str, count: int) -> None:
    """Reads back so many events, and prints a line."""
    began, cpu, read = perf_counter(), process_time(), 0
    for batch in ledger.consumer(stream):
        read += len(batch.events)
        if read >= count:
            break
    seconds, cpu = perf_counter() - began, process_time() - cpu
    print(f"consumer: {read / seconds:,.0f} events a second, with {cpu / read * 1e6:.2f} µs of CPU time for each")


def main() -> int:
    """Measures, and prints a line for each way."""
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("server")
    arguments.add_argument("--events", type=int, default=100_000, help="in a tight run; a steady one has a tenth")
    arguments.add_argument("--runs", type=int, default=7)
    arguments.add_argument("--directory", default=".", help="for the spool and the log file, on a real disk")
    given = arguments.parse_args()
    events, stream, is_met = payments(given.events), f"bench-{uuid.uuid4().hex[:8]}", True
    with Client(given.server) as ledger:
        for title, rate, some in ("tight loop", None, events), ("steady", STEADY_RATE, events[: len(events) // 10]):
            runs: Dict[str, List[float]] = {way: [] for way in ("loop", "FileHandler", *BOUNDS)}
            for _ in range(given.runs):
                for way, costs in runs.items():
                    costs.append(microseconds(way, ledger, stream, some, rate, given.directory))
            # The loop and its sleeps are no cost of any way.
            loop = median(runs["loop"])
            files = [cost - loop for cost in runs["FileHandler"]]
            print(f"{title}: FileHandler {median(files):.2f} µs, after {loop:.2f} µs for the loop")
            for way, bound in BOUNDS.items():
                share = median((cost - loop) / file for cost, file in zip(runs[way], files))
                print(f"{title}: {way} {median(runs[way]) - loop:.2f} µs, {share:.2f} of FileHandler (at most {bound})")
                is_met &= share <= bound
        consume(ledger, stream, len(events) * given.runs)
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
