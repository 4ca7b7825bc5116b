"""Ingestion on many cores, simulated in slow motion."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from statistics import median

from local_nodes import BIN, Node, leader_first, spawn, start_serving, wait_until
from simulated_host import SlowDisk, SlowMotion

from measurements.comparing import Figures, Plan, Rounds, Settings, judge

AUDIT = ("--shape", "audit", "--batch", 500)
# The simulated disk does not see io_uring.
DIRECT: Settings = {"wal.io": "direct"}
PATIENT = ("--timeout", "10m", "--stall", "10m", "--quiet")
CORES = (2, 4, 8, 16, 32)
DISK_BYTES_PER_SEC, SYNC_MS = 500_000_000, 1.0
SERIAL_STAGES = ("apply", "prove", "seal", "archive")
LOST_SHARE_MAX = 0.25
WARM_UP_SEGMENTS, TIMED_SEGMENTS, TIMED_UPLOADS = 2, 6, 4


def keep_normal_priority(node: Node) -> None:
    """A thread of low priority wakes late on the real cores, although a simulated one is free. Needs root."""
    for thread in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, int(thread.name), 0)


def stage_seconds(node: Node) -> Figures:
    """The time that each serial stage has taken, and as `seals` and `uploads` the segments done in that time."""
    text = node.ask("/metrics/prometheus", timeout=60)[1]
    found = dict(re.findall(r'stage_duration_seconds_sum\{stage="(\w+)"\} (\S+)', text))
    counts = dict(re.findall(r'stage_duration_seconds_count\{stage="(\w+)"\} (\S+)', text))
    segments = {"seals": float(counts["seal"]), "uploads": float(counts.get("archive", 0))}
    return {stage: float(found.get(stage, 0)) for stage in SERIAL_STAGES} | segments


def seconds_per_upload(nodes: list[Node], before: Figures) -> float:
    """Wait for the leader's uploads. In a cluster they may begin only after the timed seals."""

    def has_uploaded() -> bool:
        for node in nodes:
            keep_normal_priority(node)
        return stage_seconds(nodes[0])["uploads"] >= before["uploads"] + TIMED_UPLOADS

    wait_until("the leader archives segments", has_uploaded, 300, 0.5)
    after = stage_seconds(nodes[0])
    return (after["archive"] - before["archive"]) / (after["uploads"] - before["uploads"])


def time_seals(nodes: list[Node], slowdown: int) -> Figures:
    """Return the slowest member's sealed events in a simulated second, and each serial stage's highest busy share."""
    seals: dict[Node, list[tuple[float, int, Figures]]] = {node: [] for node in nodes}
    while not all(seen and seen[-1][1] > 1 + WARM_UP_SEGMENTS + TIMED_SEGMENTS for seen in seals.values()):
        for node, seen in seals.items():
            keep_normal_priority(node)
            files = len(list(node.data.glob("segments/*.seg")))
            # The first file is from before the load.
            if files > (seen[-1][1] if seen else 1 + WARM_UP_SEGMENTS):
                seen.append((time.monotonic() / slowdown, files, stage_seconds(node)))
            assert node.process.poll() is None, f"node {node.id} has ended: {(node.dir / 'log').read_text()[-2000:]}"
        time.sleep(0.05)
    storage = nodes[0].metrics()["storage"]
    events_per_segment = storage["sealed"] / (storage["segments"] - 1)
    figures = {"rate": float("inf")} | dict.fromkeys(SERIAL_STAGES, 0.0)
    for (began, first, before), *_, (ended, last, after) in seals.values():
        figures["rate"] = min(figures["rate"], (last - first) * events_per_segment / (ended - began))
        grown = {name: after[name] - before[name] for name in after}
        # A seal is counted some time after its file appears, so each new file gets the mean time.
        grown["seal"] *= (last - first) / max(grown["seals"], 1)
        figures |= {stage: max(figures[stage], grown[stage] / (ended - began)) for stage in SERIAL_STAGES}
    figures["archive"] = seconds_per_upload(nodes, seals[nodes[0]][0][2]) * figures["rate"] / events_per_segment
    return figures


def simulate(members: int, cores: int, sync_secs: float, settings: Settings) -> Figures:
    """Load the members from 64 senders. `lost_share` is the share of the work that the real machine did too late."""
    slowdown = round((4 + min(cores, 16)) * (1 + members) / 2)
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        motion, nodes = SlowMotion(place, cores, slowdown), [Node(place, number + 1) for number in range(members)]
        for node in nodes:
            disk = SlowDisk(place, str(node.id), DISK_BYTES_PER_SEC, sync_secs)
            node.launcher = [*disk.launcher, *motion.launcher]
        start_serving(stack, nodes, settings)
        leader = (nodes := leader_first(nodes))[0]
        wait_until("the feature level", lambda: len(set(leader.metrics()["feature_level"].values())) == 1)
        leader.archive_all()
        motion.begin()
        load = ("events", *AUDIT, "--connections", 64, "--duration", "60m", *PATIENT, "--url", leader.url)
        spawn(stack, [BIN / "scribe-loadgen", *load, "--yes"], stdout=subprocess.DEVNULL)
        return time_seals(nodes, slowdown) | {"lost_share": motion.lost_share()}


def many_cores(plan: Plan) -> Rounds:
    """The sealed rate of one node on 2 to 32 simulated cores, with 64 senders. Needs a C compiler, and root."""
    settings = DIRECT | ({"storage.segment_size": "2MiB"} if plan.is_quick else {})
    sides = {str(cores): cores for cores in CORES}
    results = plan.compare(sides, lambda cores: simulate(1, cores, SYNC_MS / 1e3, settings))
    lost = max(median(figures["lost_share"]) for figures in results.values())
    if lost > LOST_SHARE_MAX and not plan.is_quick:
        raise RuntimeError(f"the real machine was too busy: it did {lost:.0%} of the work too late")
    return results


def stages(*cores: str, members: int = 1, sync_ms: float = SYNC_MS) -> None:
    """Report the sealed rate on 2 to 32 simulated cores, and the serial stages, the busiest first.

    Name numbers of cores to run only those. A stage's figure is the share of the time that it needs at that rate, on
    the member where it is busiest. Needs a C compiler, and root.
    """
    if not all(count.isdecimal() and int(count) > 0 for count in cores):
        sys.exit(f"not numbers of cores: {' '.join(cores)}")
    for count in map(int, cores or CORES):
        figures = simulate(members, count, sync_ms / 1e3, DIRECT)
        # From four cores on, two segments are sealed at once.
        figures["seal"] /= 2 if count >= 4 else 1
        shares = ", ".join(
            f"{stage} {figures[stage]:.0%}" for stage in sorted(SERIAL_STAGES, key=lambda s: -figures[s])
        )
        print(f"{count:2} cores, simulated: {figures['rate']:9,.0f} events a second; {shares}", flush=True)
        if (lost := figures["lost_share"]) > LOST_SHARE_MAX:
            judge(False, f"the real machine was too busy: it did {lost:.0%} of the work too late")
