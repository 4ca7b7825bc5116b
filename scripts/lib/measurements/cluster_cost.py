"""What three members send, write and compute for an event."""

from __future__ import annotations

import tempfile
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from asked_node import AskedNode
from audit_events import STREAM
from cold_ledger import wait_long
from local_nodes import Node, cpu_seconds, kernel_figure, leader_first, start_serving, wait_until

from measurements.comparing import Figures, Plan, Rounds, load
from measurements.ingestion import SAMPLE_SETTINGS

# A new log has a first file of 4 MiB. Once it is past that, its next files are there.
WARM_LOG_BYTES = 5 << 20
# For each sample, the events of a request and of the load.
SHAPES = {"small": (4096, 600_000), "audit": (500, 300_000)}


def written(*nodes: Node) -> int:
    return sum(kernel_figure(node.process.pid, "io", "write_bytes") for node in nodes)


def counters(node: Node) -> Figures:
    now = node.metrics()
    return {
        "sent": now["network"].get("peer_sent_bytes_total", 0),
        "written": written(node),
        "cpu": cpu_seconds(node),
    }


def await_quiet_disks(nodes: list[Node]) -> None:
    """Wait for what is written in the background, such as the zeros of the next log file."""

    def is_quiet() -> bool:
        before = written(*nodes)
        time.sleep(0.5)
        return written(*nodes) - before < 256 << 10

    wait_long("the disks are quiet", is_quiet)


def settle(nodes: list[Node]) -> None:
    """Seal everything, and wait for the filters, the tables and the archive. The leader comes first."""
    applied = nodes[0].status()["records"]["applied"]
    nodes[0].scribe("seal")

    def is_done(node: Node) -> bool:
        now = node.metrics()
        is_archived = node is not nodes[0] or now["archive"]["archived"] >= applied
        waiting = now["search"]["unfiltered_segments"] + now["search"]["unconverted_segments"]
        return bool(is_archived and now["storage"]["sealed"] >= applied and not waiting)

    for node in nodes:
        wait_long("all is sealed, filtered, converted and archived", partial(is_done, node))
    await_quiet_disks(nodes)


def cluster_cost(plan: Plan) -> Rounds:
    """The bytes and CPU time of an event on three members with TLS, whose leader has the archive on its disk."""

    def measure(sample: str) -> Figures:
        batch, count = SHAPES[sample]
        with tempfile.TemporaryDirectory() as place, ExitStack() as stack:
            nodes = [Node(Path(place), number + 1) for number in range(3)]
            start_serving(stack, nodes, {"storage.archive_dir": f"{place}/archive"})
            leader = (nodes := leader_first(nodes))[0]
            wait_until("the feature level", lambda: len(set(leader.metrics()["feature_level"].values())) == 1)
            AskedNode(leader.url, leader.process.pid).set_stream(STREAM, **SAMPLE_SETTINGS[sample])
            flags = ["--stream", STREAM, "--batch", batch, "--file", plan.events(sample)]
            send = partial(load, "events", *flags, "--url", leader.url)
            while leader.metrics()["wal"]["written_bytes_total"] < plan.count(WARM_LOG_BYTES):
                send("--count", plan.count(100_000))
            settle(nodes)
            before = [counters(node) for node in nodes]
            events = send("--count", plan.count(count))["records"]
            settle(nodes)
            after = [counters(node) for node in nodes]
        spent = {name: [(now[name] - then[name]) / events for now, then in zip(after, before)] for name in before[0]}
        return {"sent": spent["sent"][0], "written": max(spent["written"]), "cpu_us": max(spent["cpu"]) * 1e6}

    return plan.compare({sample: sample for sample in SHAPES}, measure)
