"""A cluster from outside, as its users see it: health, replication, metrics, many clients, a killed leader.

    python3 tests/e2e/cluster_e2e_test.py                                       starts three nodes of its own
    SCRIBE_NODES=http://10.0.0.1:8001,http://10.0.0.2:8001 python3 tests/e2e/cluster_e2e_test.py

Needs Python 3.9 and nothing else. Add a name to run one test, as in `ClusterTest.test_stress`, and OPERATIONS=10000 for
more than a glance. What it writes begins with `e2e/`, and is deleted again; the history stays, as a ledger's does.
"""

import os
import random
import statistics
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from http.client import HTTPException
from typing import Callable, List, Optional, Set

from cluster import Client, three_nodes, wait_for
from local_nodes import Cluster, Node

OPERATIONS = int(os.environ.get("OPERATIONS", "300"))
CLIENTS = 50


class ClusterTest(unittest.TestCase):
    """All tests share one cluster, and leave it as they found it."""

    # None with SCRIBE_NODES.
    cluster: Optional[Cluster[Node]] = None
    urls: List[str]

    @classmethod
    def setUpClass(cls) -> None:
        cls.urls = [url.strip() for url in os.environ.get("SCRIBE_NODES", "").split(",") if url.strip()]
        if not cls.urls:
            cls.addClassCleanup((stack := ExitStack()).close)
            cls.cluster = three_nodes(stack)
            cls.urls = [node.url for node in cls.cluster.members]

    def setUp(self) -> None:
        self.prefix = f"e2e/{self._testMethodName}/{time.time_ns()}"
        self.nodes = [self.connect(url) for url in self.urls]
        self.addCleanup(self.delete_what_was_written)

    def connect(self, url: str) -> Client:
        """A connection that ends with the test."""
        node = Client(url)
        self.addCleanup(node.close)
        return node

    def delete_what_was_written(self) -> None:
        with Client(self.urls[0]) as node:
            while True:
                page = node.json(f"/api/v1/kv?prefix={self.prefix}&keys_only=true")["items"]
                for item in page:
                    node.delete(item["key"])
                if not page:
                    return

    def test_health(self) -> None:
        for node in self.nodes:
            self.assertEqual(node.json("/health"), {"status": "ok"})
            # A follower repeats what the leader reported up to a second ago, which may be from before its election.
            wait_for(partial(lambda node: node.json("/api/v1/status")["writes"]["accepted"], node))

    def test_connectivity(self) -> None:
        """Each node hears all others, and all follow the same leader."""

        def healthy(node: Client) -> Optional[Set[int]]:
            members = node.json("/cluster/members")["members"]
            return {member["node_id"] for member in members} if all(m["healthy"] for m in members) else None

        members = [wait_for(partial(healthy, node)) for node in self.nodes]
        self.assertGreaterEqual(len(members[0]), len(self.nodes))
        self.assertEqual(members, members[:1] * len(members))
        leaders = {node.json("/cluster/leader")["leader_id"] for node in self.nodes}
        self.assertEqual(len(leaders), 1)

    def test_replication(self) -> None:
        """What one node has answered, every node gives at once: a write, a change, a delete."""
        for number, writer in enumerate(self.nodes):
            key = f"{self.prefix}/{number}"
            for value in ("first", "second"):
                writer.put(key, value)
                self.assertEqual([node.get(key) for node in self.nodes], [value] * len(self.nodes))
            writer.delete(key)
            self.assertEqual([node.get(key) for node in self.nodes], [None] * len(self.nodes))

    def test_metrics(self) -> None:
        for number, node in enumerate(self.nodes):
            before = node.json("/metrics")
            node.put(f"{self.prefix}/{number}", "counted")
            after = node.json("/metrics")
            self.assertEqual(after["put_requests"], before["put_requests"] + 1)
            self.assertIsNotNone(after["current_leader"])
            text = node.call("GET", "/metrics/prometheus").body.decode()
            for name in ("scribe_requests_total", "scribe_raft_term", "scribe_disk_free_bytes", "scribe_build_info"):
                self.assertIn(f"\n{name}", text)

    def test_many_clients_at_once(self) -> None:
        """Fifty clients write at the same time and read each other's records."""

        def write(number: int) -> None:
            with Client(self.urls[number % len(self.nodes)]) as node:
                node.put(f"{self.prefix}/{number}", f"value {number}")

        def read(number: int) -> Optional[str]:
            with Client(self.urls[(number + 1) % len(self.nodes)]) as node:
                return node.get(f"{self.prefix}/{number}")

        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(write, range(CLIENTS * 2)))
            values = list(pool.map(read, range(CLIENTS * 2)))
        self.assertEqual(values, [f"value {number}" for number in range(CLIENTS * 2)])

    def test_stress(self) -> None:
        """Writes, changes and deletes in any order; then all nodes have the same keys, and the same tree."""

        def work(worker: int) -> None:
            chance, held = random.Random(worker), {}
            nodes = [self.connect(url) for url in self.urls]
            for _ in range(OPERATIONS // 10):
                key, node = f"{self.prefix}/{worker}/{chance.randrange(20)}", chance.choice(nodes)
                what = chance.random()
                if what < 0.5:
                    held[key] = str(chance.random())
                    node.put(key, held[key])
                elif what < 0.6:
                    held.pop(key, None)
                    node.delete(key)
                else:
                    assert node.get(key) == held.get(key), key

        with ThreadPoolExecutor(10) as pool:
            list(pool.map(work, range(10)))
        self.assert_same_trees()

    def assert_same_trees(self) -> None:
        def tree() -> Optional[str]:
            all_statuses = [node.json("/api/v1/status") for node in self.nodes]
            trees = {(status["tree"]["size"], status["tree"]["root"]) for status in all_statuses}
            is_done = all(status["tree"]["size"] == status["records"]["applied"] for status in all_statuses)
            return str(trees) if is_done and len(trees) == 1 else None

        wait_for(tree)

    def test_failover(self) -> None:
        """Kills the leader: the others go on, and it catches up when it is there again."""
        if not self.cluster:
            self.skipTest("nodes that it was given are not killed")
        dead = self.cluster.leader()
        self.nodes[0].put(f"{self.prefix}/before", "kept")
        dead.kill()
        killed = time.monotonic()
        others = [self.connect(url) for url in self.urls if url != dead.url]

        def write() -> bool:
            try:
                others[0].put(f"{self.prefix}/without", "written")
            except (AssertionError, OSError, HTTPException):
                return False
            return True

        wait_for(write)
        say(f"writes go on {time.monotonic() - killed:.1f} s after the leader was killed")
        for node in others:
            self.assertEqual(node.get(f"{self.prefix}/before"), "kept")
            self.assertEqual(node.get(f"{self.prefix}/without"), "written")
        dead.spawn()
        dead.wait_ready()
        self.nodes = [self.connect(url) for url in self.urls]
        self.assertEqual(self.connect(dead.url).get(f"{self.prefix}/without"), "written")
        self.assert_same_trees()

    def test_benchmark(self) -> None:
        """Says how long a lone client waits; judges nothing but that all is answered."""
        node, keys = self.nodes[0], [f"{self.prefix}/{number}" for number in range(OPERATIONS)]
        for name, operation in (("PUT", lambda key: node.put(key, "x" * 100)), ("GET", node.get)):
            times = timed(operation, keys)
            percentiles = statistics.quantiles(times, n=100)
            say(
                f"{name}: {len(times) / sum(times):,.0f} a second, "
                f"p50 {percentiles[49] * 1e3:.2f} ms, p99 {percentiles[98] * 1e3:.2f} ms"
            )


def timed(operation: Callable[[str], object], keys: List[str]) -> List[float]:
    """How long the operation takes with each key, in seconds."""
    times = []
    for key in keys:
        began = time.perf_counter()
        operation(key)
        times.append(time.perf_counter() - began)
    return times


def say(line: str) -> None:
    """Adds a line to what the test runner says."""
    print(line, file=sys.stderr)


if __name__ == "__main__":
    unittest.main(verbosity=2)
