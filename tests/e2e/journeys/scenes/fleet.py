"""A fleet of senders, and one part that could hold all of them back: the leader's disk or link, or slow uploads."""

from __future__ import annotations

import json
import random
import subprocess
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import Any

from local_nodes import BIN

from journeys.cluster import Cluster, Member, Run
from journeys.crew import Crew
from journeys.log_shippers import LogShippers
from journeys.report import expect
from journeys.scenes.slow import KIB, MIB, check_served, write
from journeys.shippers import TEXT, random_text
from journeys.web import BROKEN, Answer

# When the slow leader's successor is killed, and when the fleet ends.
KILL_SECS, FLEET_SECS = 46, 75
HAND_OVER_SECS_MAX = 40
FLEET_REQUESTS_PER_SEC = 60
STALL_SECS = 30


def start_loadgen(cluster: Cluster, name: str, members: Sequence[Member], words: str) -> subprocess.Popen[bytes]:
    urls = ",".join(f"https://{member.address}" for member in members)
    command = [str(BIN / "scribe-loadgen"), *words.split(), "--json", f"--url={urls}", f"--cacert={cluster.ca}"]
    return cluster.spawn(name, [*command, "--yes"], cluster.admin, subprocess.PIPE)


def report_of(loadgen: subprocess.Popen[bytes]) -> Any:
    printed = loadgen.communicate()[0]
    expect(bool(printed), "a report of the load generator", f"the exit code {loadgen.returncode}")
    return json.loads(printed)


def slow_leader(run: Run) -> None:
    cluster, report = Cluster(run, 3, {}, has_slow_disks=True), run.report
    slow = cluster.leader()
    assert slow.slow_disk
    shippers, crew = LogShippers(cluster), Crew(report)
    crew.repeat("the application", shippers.log_line, 0.02)
    words = f"events --fleet --rate {FLEET_REQUESTS_PER_SEC} --duration {FLEET_SECS} --verify"
    fleet = start_loadgen(cluster, "fleet", cluster.members, words)
    check = start_loadgen(cluster, "check", [slow], "check --events-per-sec 1000 --p99-max 10s")
    # The fleet's log and segments take about three times as much.
    slow.slow_disk.limit(400 * KIB)
    began = time.monotonic()

    report.within(HAND_OVER_SECS_MAX, f"the slow {slow} hands over", lambda: cluster.leader() is not slow)
    said = report_of(check)
    warnings = " / ".join(said["warnings"])
    is_named = any(str(slow) in warning and "does not keep up" in warning for warning in said["warnings"])
    report.check(is_named and "the leader changed" in warnings, f"check --url names {slow} and the change", warnings)

    time.sleep(max(0, began + KILL_SECS - time.monotonic()))
    (killed := cluster.leader()).kill()
    time.sleep(3)
    killed.run()
    slow.slow_disk.limit(None)
    slow.await_ready()
    crew.finish()

    ran = report_of(fleet)
    ticks = [tick for tick in ran["timeline"] if HAND_OVER_SECS_MAX < tick["at_seconds"] < KILL_SECS - 2]
    rate = sum(tick["requests"] for tick in ticks) / sum(tick["length_seconds"] for tick in ticks)
    failed, slowest = sum(tick["failed"] for tick in ticks), max(tick["max_us"] for tick in ticks) / 1e6
    report.check(
        not failed and rate > 0.9 * FLEET_REQUESTS_PER_SEC and slowest < run.bounds.write,
        f"after {HAND_OVER_SECS_MAX} s, all three members take the fleet's load",
        f"{rate:.0f} requests a second, {failed} failed, and the slowest took {slowest:.2f} s",
    )
    report.check(
        ran["truth"]["good"], "all that the fleet got acknowledged is there", f"{ran['truth']} {ran['errors']}"
    )
    shippers.check()
    cluster.check_memory()


def wrong_mtu(run: Run) -> None:
    cluster, report = Cluster(run, 3, {}), run.report
    leader, follower, _ = cluster.by_role()
    cluster.network.drop_large_packets(leader.id)
    # On a narrow link, an entry of this size would be allowed another minute.
    report.note(f"a write of 1 MiB: {write(leader, random_text(random.Random(0), MIB))}")
    report.within(
        STALL_SECS, "the leader's alert has its cause", lambda: leader.gauge("scribe_raft_replication_stalled") == 1
    )
    time.sleep(2)
    # A follower is healthy itself, and says that its leader takes no writes.
    for member, code in ((leader, 1), (follower, 0)):
        health = member.scribe("health")
        said = " ".join((health.stdout + health.stderr).split())
        is_right = health.returncode == code and "MTU" in said
        report.check(is_right, f"scribe health at {member} exits with {code}, and names the cause", said)
    cluster.network.widen(leader.id)
    cluster.await_ready()
    report.within(run.bounds.heal, "writes go on", lambda: write(leader, b"afterwards").is_ok)


def upload_slowly(member: Member, body: bytes, bytes_per_sec: int) -> int:
    """Return the status; 0 if the node has refused the request and closed the connection."""

    def pieces() -> Iterator[bytes]:
        began = time.monotonic()
        for at in range(0, len(body), 16 * KIB):
            time.sleep(max(0, began + at / bytes_per_sec - time.monotonic()))
            yield body[at : at + 16 * KIB]

    door = member.door()
    headers = TEXT | {"Authorization": f"Bearer {door.key}", "Content-Length": str(len(body))}
    with closing(door.line(member.cluster.run.bounds.command)) as line:
        try:
            line.connection.request("POST", "/api/v1/events/uploads", pieces(), headers)
            return line.connection.getresponse().status
        except BROKEN:
            return 0


def slow_uploads(run: Run) -> None:
    """The uploads are nearly twice the pipeline's room together, so some have to be refused."""
    cluster, report = Cluster(run, 1, {}), run.report
    (node,), body = cluster.members, random_text(random.Random(0), 4 * MIB)
    statuses: list[int] = []
    writes: list[Answer] = []
    uploaders, sender = Crew(report), Crew(report)
    for number in range(40):
        uploaders.once(f"upload {number}", lambda: statuses.append(upload_slowly(node, body, 125_000)))
    for size in (100, MIB):
        sender.repeat("a quick sender", partial(lambda size: writes.append(write(node, body[:size])), size), 0.5)
    uploaders.finish()
    sender.finish()

    check_served(run, "quick senders are served", writes, run.bounds.write)
    seen = Counter(statuses)
    report.check(set(seen) <= {0, 200, 503} and seen[200] >= 8, "at least 8 uploads finish", dict(seen))
    stored = len(node.door().records(query=f'{{stream="uploads"}} |= "{body[:40].decode()}"'))
    report.check(stored == seen[200], "those are stored, and no others", stored)
    cluster.check_memory()
