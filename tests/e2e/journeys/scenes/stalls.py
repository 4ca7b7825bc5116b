"""Disks that hang, and members that are far apart."""

from __future__ import annotations

import re
import subprocess
import time

from alerting.nodes import Node, Site
from local_nodes import BIN, background, leader_first, new_nodes

from journeys.cluster import Run

ROUND_TRIP_MS = 250


def start(run: Run, count: int) -> list[Node]:
    """The leader comes first."""
    nodes = Site(run.stack, run.home / "site").cluster(count)
    run.report.within(run.bounds.heal, "all nodes serve", lambda: all(node.serves() for node in nodes))
    return nodes


def reports_and_recovers(run: Run, node: Node, since: float) -> None:
    report, left = run.report, since + 10 - time.monotonic()
    report.within(left, "the metric says stalled", lambda: "storage_stalled 1" in node.ask("/metrics/prometheus")[1])
    statuses = node.ask("/readyz")[0], node.ask("/key", b"refused")[0]
    report.check(statuses == (503, 503), "/readyz and a write get 503", statuses)
    report.check("storage is stalled" in (node.dir / "log").read_text(), "the log says why", node.dir / "log")
    report.check((stale := node.ask("/key?consistency=stale")) == (200, "value"), "a stale read is answered", stale)
    node.hang.unlink()
    report.within(10, "the node recovers with its disk", node.serves)


def hung_leader(run: Run, below: str = "") -> None:
    old, other, _ = start(run, 3)
    old.hang.symlink_to(old.data / below)
    since = time.monotonic()
    other.ask("/fills-a-segment", bytes(1 << 20))
    left = since + 10 - time.monotonic()
    run.report.within(
        left, "the lead moves", lambda: other.serves() and other.status()["leader_id"] not in (None, old.id)
    )
    run.report.within(5, "others see it unhealthy", lambda: other.status()["members"][old.id - 1]["healthy"] is False)
    reports_and_recovers(run, old, since)


def hung_single(run: Run) -> None:
    (node,) = start(run, 1)
    for _ in range(200):
        node.ask("/key", b"value")
    node.hang.symlink_to(node.data)
    since, answers = time.monotonic(), list[int]()
    background(lambda: answers.append(node.ask("/key", b"hangs", 20)[0]))
    for path in ("/livez", "/metrics", "/key?consistency=stale"):
        time.sleep(0.1)
        run.report.check((status := node.ask(path, timeout=1)[0]) == 200, f"{path} answers within a second", status)
    run.report.within(10, "the write that hangs gets 504", lambda: answers == [504], lambda: answers)
    reports_and_recovers(run, node, since)


def distant(run: Run) -> None:
    old, other, _ = nodes = leader_first(run.stack.enter_context(new_nodes(3, ROUND_TRIP_MS / 1000)))
    term, report = old.status()["term"], run.report
    time.sleep(8)
    served = [node.ask("/key")[0] == 200 and node.serves() for node in nodes]
    report.check(all(served), "all serve after an idle time", served)
    report.check(old.status()["term"] == term, f"no election since term {term}", old.status()["term"])
    doctor = subprocess.run(
        [BIN / "scribe", "doctor", "--config", old.dir / "node.toml"], capture_output=True, text=True
    )
    measured = [float(ms) for ms in re.findall(r"round trip of ([\d.]+)ms", doctor.stdout)]
    report.check(min(measured, default=0) >= ROUND_TRIP_MS, "scribe doctor measures the round trips", measured)
    old.kill()
    report.within(10, "writes resume after the leader is killed", lambda: other.ask("/key", b"value", 10)[0] == 201)
