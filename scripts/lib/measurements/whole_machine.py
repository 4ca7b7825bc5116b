"""Ingestion on machines that this one is not: many cores in slow motion, a cloud volume, and a distant bucket."""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from cold_ledger import Ledger
from journeys.bucket import Bucket
from local_nodes import BIN, Node, cpu_seconds, leader_first, loadgen, old_programs, spawn, wait_until
from simulated_host import SlowDisk, SlowMotion

from measurements.comparing import Figures, Settings, chosen, compare, judge

RATE = "events a second"
AUDIT = ("--shape", "audit", "--batch", 500)
COLUMNS = ("--time-field", "requestReceivedTimestamp", "--columns", "verb,user.username,objectRef.resource,stage")
# The simulated disk does not see io_uring.
DIRECT: Settings = {"wal.io": "direct"}
WIDE: Settings = {"pipeline.inflight_entries_max": 32}
SERIAL_STAGES = ("apply", "prove", "seal", "archive")
WARM_UP_SEGMENTS, TIMED_SEGMENTS = 2, 6


class Setup(NamedTuple):
    """Simulated hosts with disks of 500 MB/s, and their load from 64 senders."""

    members: int
    cores: int
    sync_ms: float
    events: tuple[object, ...] = AUDIT
    stream_settings: tuple[str, ...] = ()
    settings: Settings | None = None


def stage_seconds(node: Node) -> Figures:
    text = node.ask("/metrics/prometheus", timeout=60)[1]
    found = dict(re.findall(r'stage_duration_seconds_sum\{stage="(\w+)"\} (\S+)', text))
    return {stage: float(found.get(stage, 0)) for stage in SERIAL_STAGES}


def keep_normal_priority(node: Node) -> None:
    """A thread of low priority wakes late on the real cores, although a simulated one is free. Needs root."""
    for thread in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, int(thread.name), 0)


def time_seals(nodes: list[Node], slowdown: int) -> Figures:
    """Return the slowest member's sealed rate, and how busy each serial stage is where it is busiest."""
    seals: dict[Node, list[tuple[float, int, Figures]]] = {node: [] for node in nodes}
    while min(map(len, seals.values())) <= WARM_UP_SEGMENTS + TIMED_SEGMENTS:
        for node, seen in seals.items():
            keep_normal_priority(node)
            files = len(list(node.data.glob("segments/*.seg")))
            # The first file is from before the load.
            if files - 1 > len(seen):
                seen.append((time.monotonic() / slowdown, files, stage_seconds(node)))
            assert node.process.poll() is None, f"node {node.id} has ended: {(node.dir / 'log').read_text()[-2000:]}"
        time.sleep(0.05)
    storage = nodes[0].metrics()["storage"]
    events_per_segment = storage["sealed"] / (storage["segments"] - 1)
    figures = {RATE: float("inf")} | dict.fromkeys(SERIAL_STAGES, 0.0)
    for seen in seals.values():
        (began, first, before), (ended, last, after) = seen[WARM_UP_SEGMENTS], seen[-1]
        figures[RATE] = min(figures[RATE], (last - first) * events_per_segment / (ended - began))
        figures |= {stage: max(figures[stage], (after[stage] - before[stage]) / (ended - began)) for stage in after}
    return figures


def simulate(setup: Setup, programs: Path = BIN) -> Figures:
    slowdown = round((4 + min(setup.cores, 16)) * (1 + setup.members) / 2)
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        motion, nodes = SlowMotion(place, setup.cores, slowdown), [Node(place, n + 1) for n in range(setup.members)]
        for node in nodes:
            launcher = [*SlowDisk(place, str(node.id), 500_000_000, setup.sync_ms / 1e3).launcher, *motion.launcher]
            peers, settings = [peer.address for peer in nodes], DIRECT | (setup.settings or {})
            node.start(stack, peers, settings, programs=programs, launcher=launcher)
        wait_until("all nodes serve", lambda: all(node.serves() for node in nodes))
        leader = leader_first(nodes)[0]
        wait_until("the feature level", lambda: len(set(leader.metrics()["feature_level"].values())) == 1)
        if setup.stream_settings:
            leader.scribe("streams", "set", "loadgen", *setup.stream_settings)
        leader.archive_all()
        motion.begin()
        load = ("events", *setup.events, "--connections", 64, "--duration", "60m", "--timeout", "10m", "--stall", "10m")
        spawn(stack, [BIN / "scribe-loadgen", *load, "--quiet", "--url", leader.url], stdout=subprocess.DEVNULL)
        figures = time_seals(nodes, slowdown)
        if (lost := motion.lost_share()) > 0.25:
            judge(False, f"the real machine was too busy: it did {lost:.0%} of the work too late")
        return figures


def many_cores(*cores: str, members: int = 1, sync_ms: float = 1.0) -> None:
    """The sealed rate and the busiest serial stages on 2 to 32 simulated cores. Needs a C compiler, and root.

    A stage's figure is the time that it was at work. The seal has 200 % for two segments from four cores on.
    """
    for count in map(int, cores or (2, 4, 8, 16, 32)):
        figures = simulate(Setup(members, count, sync_ms))
        capacity = dict.fromkeys(SERIAL_STAGES, 1) | {"seal": 2 if count >= 4 else 1}
        busiest = sorted(SERIAL_STAGES, key=lambda stage: -figures[stage] / capacity[stage])
        stages = ", ".join(f"{stage} {figures[stage]:.0%}" for stage in busiest)
        print(f"{count:2} cores, simulated: {figures[RATE]:9,.0f} {RATE}; {stages}", flush=True)


def on_real_cores(bytes_per_sec: int, programs: Path) -> Figures:
    """0 is the machine's own disk."""
    with ExitStack() as stack:
        ledger = Ledger(stack)
        if bytes_per_sec:
            ledger.launcher = list(SlowDisk(ledger.node.dir, "disk", bytes_per_sec, 0.001).launcher)
        ledger.start(DIRECT, programs)
        ran = loadgen("events", *AUDIT, "--connections", 16, "--duration", 5, "--lasting", "--url", ledger.node.url)
        cpu_us = 1e6 * cpu_seconds(ledger.node) / ran["records"]
        return {RATE: ran["lasting_records_per_sec"], "µs of CPU time an event": cpu_us}


def into_bucket(programs: Path) -> Figures:
    """Archive a backlog into a bucket 30 ms away, at 80 MB/s a connection. OLD_BIN has segments of 64 MiB."""
    settings: Settings = {"storage.segment_size": "256MiB" if programs == BIN else "64MiB"}
    settings["storage.unsealed_bytes_max"] = "1GiB"
    with ExitStack() as stack:
        ledger, bucket = Ledger(stack), Bucket(stack, "127.0.0.1")
        bucket.delay, bucket.bytes_per_sec = 0.03, 80_000_000
        ledger.start(settings | {"storage.tiering.enable_auto_archival": False}, programs)
        events = loadgen("events", *AUDIT, "--count", 2_400_000, "--lasting", "--url", ledger.node.url)["records"]
        ledger.node.stop()
        ledger.start(settings | bucket.settings, programs)
        wait_until("the first segment", lambda: ledger.node.status()["records"]["archived"] > 0)
        began, before = time.monotonic(), ledger.node.status()["records"]["archived"]
        wait_until("the archive", lambda: ledger.node.status()["records"]["archived"] >= events, 300)
        return {RATE: (events - before) / (time.monotonic() - began)}


GOALS: dict[str, tuple[float, Callable[[Path], Figures]]] = {
    "one-node": (2.0, partial(simulate, Setup(1, 16, 3))),
    "three-members": (1.5, partial(simulate, Setup(3, 16, 1))),
    "columns": (1.4, partial(simulate, Setup(1, 32, 1, AUDIT, COLUMNS, WIDE))),
    "small-events": (1.4, partial(simulate, Setup(1, 32, 1, ("--shape", "text", "--batch", 4000), (), WIDE))),
    "volume": (1.7, partial(on_real_cores, 125_000_000)),
    "own-disk": (0.9, partial(on_real_cores, 0)),
    "bucket": (2.0, into_bucket),
}


def whole_machine(*setups: str, rounds: int = 3) -> None:
    """Rates of ingestion against OLD_BIN, which is 0.1.5. Needs a C compiler, and root.

    one-node and three-members have 16 simulated cores, and columns and small-events 32. volume, own-disk and bucket run
    on the real cores.
    """
    for name in chosen(setups, GOALS):
        print(name, flush=True)
        goal, measure = GOALS[name]
        ratio = compare({"old": old_programs(), "new": BIN}, rounds, measure)["new"][RATE].ratio
        judge(ratio >= goal, f"{name}: {ratio:.2f} times the rate (goal: at least {goal})")
