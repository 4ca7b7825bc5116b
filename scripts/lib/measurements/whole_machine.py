"""Ingestion on machines that this one is not: many cores in slow motion, a cloud volume, and a distant bucket."""

from __future__ import annotations

import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from cold_ledger import Ledger
from journeys.bucket import Bucket
from local_nodes import BIN, Node, cpu_seconds, leader_first, loadgen, new_nodes, old_programs, spawn, wait_until
from simulated_host import SlowDisk, SlowMotion

from measurements.comparing import Figures, Settings, chosen, compare, judge

RATE = "events a second"
AUDIT = ("--shape", "audit", "--batch", 500)
COLUMNS = ("--time-field", "requestReceivedTimestamp", "--columns", "verb,user.username,objectRef.resource,stage")
# The simulated disk does not see io_uring.
DIRECT: Settings = {"wal.io": "direct"}
PATIENT = ("--timeout", "10m", "--stall", "10m", "--quiet")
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


@contextmanager
def simulated(setup: Setup, programs: Path, profile: str) -> Iterator[tuple[list[Node], int]]:
    """Run the nodes in slow motion. Yields them with the leader first, and the factor."""
    slowdown = round((4 + min(setup.cores, 16)) * (1 + setup.members) / 2)
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        motion, nodes = SlowMotion(place, setup.cores, slowdown), [Node(place, n + 1) for n in range(setup.members)]
        for node in nodes:
            launcher = [*SlowDisk(place, str(node.id), 500_000_000, setup.sync_ms / 1e3).launcher, *motion.launcher]
            peers, settings = [peer.address for peer in nodes], DIRECT | {"profile": profile} | (setup.settings or {})
            node.start(stack, peers, settings, programs=programs, launcher=launcher)
        wait_until("all nodes serve", lambda: all(node.serves() for node in nodes))
        leader = (nodes := leader_first(nodes))[0]
        wait_until("the feature level", lambda: len(set(leader.metrics()["feature_level"].values())) == 1)
        if setup.stream_settings:
            leader.scribe("streams", "set", "loadgen", *setup.stream_settings)
        leader.archive_all()
        motion.begin()
        yield nodes, slowdown
        if (lost := motion.lost_share()) > 0.25:
            judge(False, f"the real machine was too busy: it did {lost:.0%} of the work too late")


def simulate(setup: Setup, programs: Path = BIN, profile: str = "balanced") -> Figures:
    with simulated(setup, programs, profile) as (nodes, slowdown), ExitStack() as stack:
        load = ("events", *setup.events, "--connections", 64, "--duration", "60m", *PATIENT, "--url", nodes[0].url)
        spawn(stack, [BIN / "scribe-loadgen", *load], stdout=subprocess.DEVNULL)
        return time_seals(nodes, slowdown)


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


def on_real_cores(bytes_per_sec: int, programs: Path, profile: str) -> Figures:
    """0 is the machine's own disk."""
    with ExitStack() as stack:
        ledger = Ledger(stack)
        if bytes_per_sec:
            ledger.launcher = list(SlowDisk(ledger.node.dir, "disk", bytes_per_sec, 0.001).launcher)
        ledger.start(DIRECT | {"profile": profile}, programs)
        ran = loadgen("events", *AUDIT, "--connections", 16, "--duration", 5, "--lasting", "--url", ledger.node.url)
        cpu_us = 1e6 * cpu_seconds(ledger.node) / ran["records"]
        return {RATE: ran["lasting_records_per_sec"], "µs of CPU time an event": cpu_us}


def into_bucket(programs: Path, profile: str) -> Figures:
    """Archive a backlog into a bucket 30 ms away, at 80 MB/s a connection."""
    settings: Settings = {"profile": profile, "storage.unsealed_bytes_max": "1GiB"}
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


# The least ratios to 0.1.5's defaults: with the defaults, and with the profile high-throughput. None is not measured.
GOALS: dict[str, tuple[float, float | None, Callable[[Path, str], Figures]]] = {
    "one-node": (2.0, 2.5, partial(simulate, Setup(1, 16, 3))),
    "three-members": (1.5, 1.7, partial(simulate, Setup(3, 16, 1))),
    "columns": (1.4, None, partial(simulate, Setup(1, 32, 1, AUDIT, COLUMNS, WIDE))),
    "small-events": (1.4, None, partial(simulate, Setup(1, 32, 1, ("--shape", "text", "--batch", 4000), (), WIDE))),
    "volume": (1.7, None, partial(on_real_cores, 125_000_000)),
    "own-disk": (0.9, 0.9, partial(on_real_cores, 0)),
    "bucket": (0.9, 2.0, into_bucket),
}


def whole_machine(*setups: str, rounds: int = 3) -> None:
    """Rates of ingestion against OLD_BIN, which is 0.1.5. Needs a C compiler, and root.

    one-node and three-members have 16 simulated cores, and columns and small-events 32. volume, own-disk and bucket run
    on the real cores.
    """

    def run(name: str) -> None:
        goal, profile_goal, measure = GOALS[name]
        sides = {"old": (old_programs(), "balanced"), "new": (BIN, "balanced")}
        sides |= {"high-throughput": (BIN, "high-throughput")} if profile_goal else {}
        results = compare(sides, rounds, lambda side: measure(*side))
        for side in list(sides)[1:]:
            ratio, least = results[side][RATE].ratio, goal if side == "new" else profile_goal or 0
            judge(ratio >= least, f"{name}, {side}: {ratio:.2f} times the rate (goal: at least {least})")

    for name in chosen(setups, GOALS):
        print(name, flush=True)
        run(name)


def cpu_of_requests(programs: Path) -> Figures:
    loads = {"write": ("put",), "read": ("get", "--key-space", 10_000), "event": ("events", "--batch", 1)}
    figures = Figures()
    with new_nodes(1, programs=programs) as (node,):
        for name, load in loads.items():
            before = cpu_seconds(node)
            ran = loadgen(*load, "--connections", 64, "--count", 80_000, "--quiet", "--url", node.url)
            figures[f"µs of CPU time for a single {name}"] = 1e6 * (cpu_seconds(node) - before) / ran["requests"]
    return figures


def cpu_until_sealed(members: int, programs: Path) -> Figures:
    with tempfile.TemporaryDirectory() as place, ExitStack() as stack:
        nodes = [Node(Path(place), number + 1) for number in range(members)]
        for node in nodes:
            node.start(stack, [peer.address for peer in nodes], {"wal.compression": "on"}, programs=programs)
        wait_until("all nodes serve", lambda: all(node.serves() for node in nodes))
        leader, before, count = leader_first(nodes)[0], cpu_seconds(*nodes), 900_000 // members
        wait_until("the feature level", lambda: len(set(leader.metrics()["feature_level"].values())) == 1)
        loadgen("events", *AUDIT, "--connections", 16, "--count", count, "--lasting", "--quiet", "--url", leader.url)
        wait_until("all is sealed", lambda: all(node.status()["records"]["sealed"] >= count for node in nodes))
        return {f"µs of CPU time until sealed on {members}": 1e6 * (cpu_seconds(*nodes) - before) / count}


def wait_of_single_events(programs: Path) -> Figures:
    with simulated(Setup(1, 16, 3), programs, "balanced") as ((node,), slowdown), ExitStack() as stack:
        load = [BIN / "scribe-loadgen", "events", "--fleet", "--warmup", 4, "--duration", 8, *PATIENT, "--json"]
        running = spawn(stack, [*load, "--url", node.url], stdout=subprocess.PIPE)
        while running.poll() is None:
            keep_normal_priority(node)
            time.sleep(0.05)
        quiet = json.loads(running.communicate()[0])["quiet_senders"]
        return {"ms that a single event waits, simulated": quiet["mean_latency_us"] / 1e3 / slowdown}


def ingestion_costs(rounds: int = 3) -> None:
    """What a wide pipeline may cost against OLD_BIN, which is 0.1.5: CPU time, and the wait of single events.

    Needs a C compiler, and root.
    """
    costs: list[Callable[[Path], Figures]] = [partial(cpu_until_sealed, members) for members in (1, 3)]
    for measure in (cpu_of_requests, *costs, wait_of_single_events):
        most = 2.0 if measure is wait_of_single_events else 1.1
        for figure, result in compare({"old": old_programs(), "new": BIN}, rounds, measure)["new"].items():
            judge(result.ratio <= most, f"{figure}: {result.ratio:.2f} times (goal: at most {most})")
