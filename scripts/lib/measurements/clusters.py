"""Clusters whose leader fails, that a node joins, or whose members are far apart."""

from __future__ import annotations

import os
import random
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from local_nodes import BIN, Node, bytes_in, leader_first, loadgen, new_nodes, wait_until
from rounds import spread

from measurements.comparing import RATE, Figures, Settings, chosen, compare, judge, judge_rate, rate

FAILOVER_MS = {signal.SIGKILL: 1_000, signal.SIGSTOP: 1_500}


@contextmanager
def cluster(round_trip_ms: int | None, profile: str = "balanced") -> Iterator[tuple[ExitStack, list[Node]]]:
    """Run three voters, without a relay for None. The leader comes first."""
    with (
        new_nodes(3, None if round_trip_ms is None else round_trip_ms / 1000, BIN, profile) as nodes,
        ExitStack() as stack,
    ):
        if round_trip_ms:
            time.sleep(2.5)  # Members measure their round trips once a second.
        yield stack, leader_first(nodes)


def failover(rounds: int = 10, load: str = "10m", *, profile: str = "balanced") -> None:
    """How long a write waits when the leader dies or stands still, and whether a bulk load causes an election.

    `load` is the length of that load, and 0 leaves it out.
    """

    def settled() -> list[Node]:
        def agree() -> bool:
            return all(node.serves() for node in nodes) and len({node.status()["leader_id"] for node in nodes}) == 1

        wait_until("the nodes agree on a leader", agree, 60)
        # Heartbeats and timeouts find their pace.
        time.sleep(random.uniform(1, 2))
        return leader_first(nodes)

    def wait_ms(fault: signal.Signals) -> float:
        (leader, other, _), began = settled(), time.monotonic()
        leader.process.send_signal(fault)
        status, ms = other.ask("/failover", b"value", 30)[0], (time.monotonic() - began) * 1000
        if status != 201:
            judge(False, f"the write after {fault.name} gets {status}")
        if fault == signal.SIGSTOP:
            leader.process.send_signal(signal.SIGCONT)
        else:
            leader.process.wait()
            leader.start(stack, [node.address for node in nodes], {"profile": profile})
        return ms

    with cluster(None, profile) as (stack, nodes):
        for fault, bound in FAILOVER_MS.items():
            times = [wait_ms(fault) for _ in range(rounds)]
            judge(
                statistics.median(times) <= bound, f"{fault.name}: a write waits {spread(times)} ms (at most {bound:,})"
            )
        if load != "0":
            term = (leader := settled()[0]).status()["term"]
            loaded = rate("bulk", "--url", leader.url, "--duration", load)[RATE]
            judge(leader.status()["term"] == term, f"no election in {load} at {loaded:,.0f} records a second")


def join(rounds: int = 7) -> None:
    """The rate of single writes at a leader while a new node fetches the ledger. Needs two cores and taskset.

    JOINER_DISK is a directory on another disk than TMPDIR. The only voter shares its core with the client.
    """
    first_cpu, second_cpu, *_ = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, [first_cpu])
    # Without an archive, every segment comes from the leader.
    settings: Settings = {"storage.tiering.enable_auto_archival": False}

    def measure(state: signal.Signals) -> Figures:
        joiner.process.send_signal(state)
        return rate("put", "--connections", 64, "--url", leader.url, "--warmup", 0.1, "--duration", 1)

    with ExitStack() as stack:
        disks = [None, os.environ.get("JOINER_DISK") or sys.exit("set JOINER_DISK to a directory on another disk")]
        here, there = (Path(stack.enter_context(tempfile.TemporaryDirectory(dir=disk))) for disk in disks)
        leader, joiner = Node(here, 1), Node(there, 2)
        leader.start(stack, [], settings)
        leader.wait_ready()
        # More than the joining node can fetch in all rounds.
        loadgen("bulk", "--url", leader.url, "--count", rounds * 500_000 + 1_000_000, "--quiet")
        wait_until(
            "the leader rests", lambda: bool(re.search(r'"unindexed_segments":[0-3]\D', leader.ask("/metrics")[1])), 60
        )
        launcher, env = ["taskset", "-c", str(second_cpu)], {"PATH": os.environ["PATH"]}
        joiner.start(stack, [], settings, env, ["--peers", leader.address], launcher=launcher)
        wait_until("the new node fetches segments", lambda: bytes_in(joiner.data, "segments/*.seg") >> 20 > 1)
        judge_rate("joining", compare({"alone": signal.SIGSTOP, "joining": signal.SIGCONT}, rounds, measure), 0.9)
        print(f"the new node has fetched {bytes_in(joiner.data, 'segments/*.seg') >> 20} MiB")


def median_ms(node: Node, *load: object) -> float:
    report = loadgen(*load, "--url", node.url, "--connections", 64, "--warmup", "500ms", "--duration", "2s")
    return float((report["write_latency_us"] or report["read_latency_us"])["p50"]) / 1000


def latency() -> None:
    with cluster(30) as (_, (leader, follower, _)):
        for name, node, bound in (("the leader", leader, 1.3), ("a follower", follower, 2.5)):
            ms = statistics.median(median_ms(node, "put") for _ in range(3))
            judge(ms <= bound * 30, f"a write at {name}: {ms:.1f} ms, {ms / 30:.2f} round trips")


def bulk() -> None:
    def measure(round_trip_ms: int | None) -> Figures:
        with cluster(round_trip_ms) as (_, (leader, _, _)):
            return rate("bulk", "--url", leader.url, "--connections", 32, "--warmup", "500ms", "--duration", "3s")

    judge_rate("30 ms apart", compare({"through the relay": 0, "without it": None, "30 ms apart": 30}, 3, measure), 0.7)


def has_journal(node: Node, journal: Path) -> bool:
    verify = [str(BIN / "scribe-loadgen"), "verify", "--journal", str(journal), "--url", node.url]
    return subprocess.run(verify, check=False).returncode == 0


def lose() -> None:
    with cluster(80) as (stack, voters):
        leader, follower, _ = voters
        replica = Node(leader.dir.parent, 4, 0.080)
        replica.start(stack, [])
        replica.wait_ready()
        leader.scribe("member", "add", 4, replica.address, "--learner")
        wait_until("the replica serves", lambda: replica.ask("/key")[0] == 200)
        loadgen("bulk", "--url", leader.url, "--count", 1000)
        time.sleep(2.5)
        print(f"{'median ms':<10}{'write':>8}{'linearizable':>14}{'stale':>8}")
        for name, node in (("leader", leader), ("follower", follower), ("replica", replica)):
            write = median_ms(node, "put")
            fresh, stale = (
                median_ms(node, "get", "--key-space", 1000, "--consistency", level)
                for level in ("linearizable", "stale")
            )
            print(f"{name:<10}{write:>8.1f}{fresh:>14.1f}{stale:>8.1f}", flush=True)

        journal = leader.dir.parent / "journal"
        urls = ",".join(node.url for node in (*voters, replica))
        with ThreadPoolExecutor() as pool:
            # Reading a write back takes several round trips, so the rate decides how long this runs.
            load = ("put", "--url", urls, "--seed", 2, "--rate", 60, "--duration", "8s", "--timeout", "5s")
            running = pool.submit(loadgen, *load, "--journal", journal)
            time.sleep(3)
            # A lost region closes no connections.
            leader.process.send_signal(signal.SIGSTOP)
            lost_at = time.monotonic()
            wait_until("writes resume", lambda: follower.ask("/key", b"value", 10)[0] == 201)
            print(f"writes resume {time.monotonic() - lost_at:.1f} s after the leader's region is lost", flush=True)
            running.result()
            at_voter, at_replica = pool.map(has_journal, (follower, replica), (journal, journal))
        judge(at_voter and at_replica, "a voter and the replica have every acknowledged write")


def too_far() -> None:
    with tempfile.TemporaryDirectory() as place, ExitStack() as stack:
        nodes = [Node(Path(place), number + 1, 0.4) for number in range(3)]
        for node in nodes:
            node.start(stack, [peer.address for peer in nodes])

        def all_advise() -> bool:
            said = [(node.ask("/readyz?verbose")[1], (node.dir / "log").read_text()) for node in nodes]
            return all("election_timeout_ms to" in text for texts in said for text in texts)

        wait_until("each node's log and readiness name the setting", all_advise, 60, 0.5)
        judge(True, "400 ms apart, each node with the defaults says what to set")


def regions(*parts: str) -> None:
    """The latency and rate of members that a delaying relay puts far apart, and the loss of a region.

    latency  64 writers at the leader and at a follower, 30 ms apart: at most 1.3 and 2.5 round trips
    bulk     32 bulk connections 30 ms apart: at least 70 % of the rate through the same relay without delay
    lose     three voters and a read replica 80 ms apart: latencies, then the leader's region falls silent under load
    too-far  three new nodes 400 ms apart say why they elect nobody
    """
    known = {"latency": latency, "bulk": bulk, "lose": lose, "too-far": too_far}
    for name in chosen(parts, known):
        known[name]()
