"""Ingestion on many cores, simulated in slow motion."""

from __future__ import annotations

import os
import subprocess
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from statistics import median

from local_nodes import BIN, Node, spawn, wait_until
from simulated_host import SlowDisk, SlowMotion

from measurements.comparing import Figures, Plan, Rounds, Settings

AUDIT = ("--shape", "audit", "--batch", 500)
# The simulated disk does not see io_uring.
DIRECT: Settings = {"wal.io": "direct"}
PATIENT = ("--timeout", "10m", "--stall", "10m", "--quiet")
CORES = (2, 4, 8, 16, 32)
DISK_BYTES_PER_SEC, SYNC_SECS = 500_000_000, 0.001
WARM_UP_SEGMENTS, TIMED_SEGMENTS = 2, 6


def keep_normal_priority(node: Node) -> None:
    """A thread of low priority wakes late on the real cores, although a simulated one is free. Needs root."""
    for thread in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, int(thread.name), 0)


def time_seals(node: Node, slowdown: int) -> float:
    """Return the events that are sealed in a simulated second."""
    seen: list[tuple[float, int]] = []
    while not seen or seen[-1][1] <= 1 + WARM_UP_SEGMENTS + TIMED_SEGMENTS:
        keep_normal_priority(node)
        files = len(list(node.data.glob("segments/*.seg")))
        # The first file is from before the load.
        if files > (seen[-1][1] if seen else 1 + WARM_UP_SEGMENTS):
            seen.append((time.monotonic() / slowdown, files))
        assert node.process.poll() is None, f"the node has ended: {(node.dir / 'log').read_text()[-2000:]}"
        time.sleep(0.05)
    storage = node.metrics()["storage"]
    events_per_segment = storage["sealed"] / (storage["segments"] - 1)
    (began, first), (ended, last) = seen[0], seen[-1]
    return float((last - first) * events_per_segment / (ended - began))


def many_cores(plan: Plan) -> Rounds:
    """The sealed rate of one node on 2 to 32 simulated cores, with 64 senders. Needs a C compiler, and root."""
    settings = DIRECT | ({"storage.segment_size": "2MiB"} if plan.is_quick else {})

    def simulate(cores: int) -> Figures:
        slowdown = 4 + min(cores, 16)
        with ExitStack() as stack:
            place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            motion, node = SlowMotion(place, cores, slowdown), Node(place, 1)
            disk = SlowDisk(place, "disk", DISK_BYTES_PER_SEC, SYNC_SECS)
            node.start(stack, [], settings, launcher=[*disk.launcher, *motion.launcher])
            wait_until("the node serves", node.serves)
            wait_until("the feature level", lambda: len(set(node.metrics()["feature_level"].values())) == 1)
            node.archive_all()
            motion.begin()
            load = ("events", *AUDIT, "--connections", 64, "--duration", "60m", *PATIENT, "--url", node.url)
            spawn(stack, [BIN / "scribe-loadgen", *load], stdout=subprocess.DEVNULL)
            return {"rate": time_seals(node, slowdown), "lost_share": motion.lost_share()}

    results = plan.compare({str(cores): cores for cores in CORES}, simulate)
    lost = max(median(figures["lost_share"]) for figures in results.values())
    if lost > 0.25 and not plan.is_quick:
        raise RuntimeError(f"the real machine was too busy: it did {lost:.0%} of the work too late")
    return results
