"""The rates of loads, and what a protocol, a feature or a setting costs."""

from __future__ import annotations

import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from asked_node import AskedNode
from audit_events import STREAM
from cold_ledger import new_ledger, wait_long
from local_nodes import (
    BIN,
    Cluster,
    Node,
    bytes_in,
    cpu_seconds,
    leader_first,
    new_nodes,
    running,
    scribe,
    spawn,
    wait_until,
)

from measurements.comparing import Figures, Plan, Rounds, Settings, load, store_events
from measurements.ingestion import CPU, SAMPLE_SETTINGS, Run, Sent

BULK = "bulk --connections 4 --batch 4096"
# Each load, and what its warm-up does besides.
SECURED_LOADS = {"writes": ("put", ""), "reads": ("get --key-space 20000", "--fill")}
# The sample, the number of events, and how they are sent.
SENT_EVENTS = {
    "small events, 4,096 a request": ("small", 1_200_000, "--batch 4096"),
    "audit events, 500 a request": ("audit", 500_000, "--batch 500"),
    "audit events, 10 a request from 64 senders": ("audit", 300_000, "--batch 10 --connections 64"),
}
ENVIRONMENTS = {
    "defaults": {},
    "memory-limit": {"SCRIBE_NODE_MEMORY_LIMIT": "1GiB"},
    "best": {"SCRIBE_STORAGE_COMPRESSION": "best"},
    "no-huge-pages": {"MIMALLOC_ALLOW_THP": "0"},
}
SMALL_CACHE: Settings = {"storage.max_cache_size": "16MiB"}


def bulk(plan: Plan) -> Rounds:
    """Lasting rates of audit events and keyed records, on one node and on three."""
    events = ("events", "--file", plan.events("audit"), "--batch", 500, "--connections", 16)

    def measure(side: tuple[int, Sequence[object]]) -> Figures:
        members, words = side
        with new_nodes(members) as nodes:
            report = load(*words, "--duration", plan.secs(8), "--lasting", "--url", leader_first(nodes)[0].url)
            return {"rate": report["lasting_records_per_sec"]}

    loads: dict[str, Sequence[object]] = {"events": events, "keyed": BULK.split()}
    return plan.compare({f"{name} {count}": (count, loads[name]) for name in loads for count in (1, 3)}, measure)


def latency(plan: Plan) -> Rounds:
    """Single writes at 64 connections, alone and beside a bulk load."""

    def measure(is_beside: bool) -> Figures:
        with new_nodes(1) as (node,), ExitStack() as stack:
            if is_beside:
                command = [BIN / "scribe-loadgen", *BULK.split(), "--duration", "10m", "--quiet", "--url", node.url]
                neighbour = spawn(stack, [*command, "--prefix=", "--yes"], stdout=subprocess.DEVNULL)
            report = load("put", "--connections", 64, "--warmup", 1, "--duration", plan.secs(3), "--url", node.url)
            if is_beside and neighbour.poll() is not None:
                raise RuntimeError("the bulk load has ended early")
            return {name: report["write_latency_us"][name] / 1000 for name in ("p50", "p99")}

    return plan.compare({"alone": False, "beside": True}, measure)


def cpu(plan: Plan) -> Rounds:
    """The CPU time of an event on one node, by its size, its request and its protocol, with the advised settings."""

    def plain(sample: str, full: int, flags: str) -> Figures:
        with new_ledger() as ledger:
            node, events, count = ledger.node, plan.events(sample), plan.count(full)
            AskedNode(node.url, node.process.pid).set_stream(STREAM, **SAMPLE_SETTINGS[sample])
            store = partial(store_events, node, events, count, "--stream", STREAM, *flags.split())
            return {"cpu_us": cpu_us(node, count, store)}

    def wrapped(sent: Sent) -> Figures:
        return {"cpu_us": sent.cost(BIN)[CPU]}

    run = Run.of(plan)
    protocols = {
        "audit events by Loki's push, 1,000 a request": run.loki(),
        "log lines, 512 a request": run.ndjson(),
        "the same by OTLP, with 8 resource attributes": run.otlp(8),
        "the same with 24": run.otlp(24),
    }
    sides = {name: partial(plain, *how) for name, how in SENT_EVENTS.items()}
    sides |= {name: partial(wrapped, sent) for name, sent in protocols.items()}
    return plan.compare(sides, lambda measure: measure())


def security_cost(plan: Plan) -> Rounds:
    """The node's CPU time for a single request with API keys, and with TLS as well."""
    count = plan.count(150_000)

    def measure(side: tuple[str, str]) -> Figures:
        name, mode = side
        words, first = (each.split() for each in SECURED_LOADS[name])
        with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
            place = Path(directory)
            node, settings, flags = Node(place, 1), Settings(), list[object]()
            if mode in ("keys", "tls"):
                key = scribe("access", "generate", "load", "admin", "--key-file", place / "key")
                settings |= {"security.auth.enabled": True, "security.auth.api_keys": [key]}
                flags += ["--api-key-file", place / "key"]
            if mode == "tls":
                scribe("certs", "init", certs := place / "certs")
                tls = {"enabled": True, "cert_path": f"{certs}/node.pem", "key_path": f"{certs}/node.key"}
                settings |= {f"security.tls.{name}": value for name, value in tls.items()}
                flags += ["--cacert", certs / "ca.pem"]
            Cluster(stack, [node], settings).launch()
            # A probe speaks no TLS, and the load generator waits for a leader.
            wait_until("the node listens", lambda: bool(re.search('[" ]ready[" ]', (node.dir / "log").read_text())))
            url = node.url.replace("http", "https") if mode == "tls" else node.url
            send = partial(load, *words, "--connections", 64, "--url", url, *flags)
            send("--count", count // 5, *first)
            # Another seed, or the writes would repeat the keys of the warm-up.
            return {"cpu_us": cpu_us(node, count, partial(send, "--count", count, "--seed", 2))}

    modes = ("plain", "keys", "tls")
    return plan.compare({f"{name} {mode}": (name, mode) for name in SECURED_LOADS for mode in modes}, measure)


def cpu_us(node: Node, count: int, work: Callable[[], object]) -> float:
    before = cpu_seconds(node)
    work()
    return (cpu_seconds(node) - before) * 1e6 / count


def settings(plan: Plan) -> Rounds:
    """What single settings cost a bulk load of audit events."""
    events, count = plan.events("audit"), plan.count(400_000)

    def measure(env: dict[str, str]) -> Figures:
        with new_ledger(env=env) as ledger:
            node = ledger.node
            return {
                "cpu_us": cpu_us(node, count, partial(store_events, node, events, count, "--batch", 4096)),
                "peak_mib": node.peak_mib(),
                "bytes": bytes_in(node.data, "segments/*.seg") / count,
            }

    return plan.compare(ENVIRONMENTS, measure)


def reads(plan: Plan) -> Rounds:
    """The CPU time of a request for a key, from the cache and without it."""
    count, requests = plan.count(1_000_000), plan.count(40_000)

    def measure(space: int) -> Figures:
        with running(node, SMALL_CACHE):
            read = partial(load, "get", "--key-space", space, "--count", requests, "--url", node.url)
            # Another seed, or this warm-up would put the very keys of the measurement into the cache.
            if read("--seed", 1)["absent"]:
                sys.exit("the reads have missed their keys")
            return {"cpu_us": cpu_us(node, requests, partial(read, "--seed", 2))}

    with new_ledger() as ledger:
        node = ledger.node
        load("bulk", "--count", count, "--storage", "--url", node.url)
        node.kill()
        return plan.compare({"cached": 100, "uncached": count}, measure)


def scrub(plan: Plan) -> Rounds:
    """The CPU time of a pass of the scrub over the segments and a local archive."""
    count = plan.count(400_000)

    def has_passed() -> bool:
        integrity = node.status()["integrity"]
        return all(integrity[part] and integrity[part]["verified_records"] for part in ("local", "archive"))

    def one_pass(_: None) -> Figures:
        for findings in node.data.glob("scrub.*"):
            findings.unlink()
        with running(node, {"storage.scrub_secs": 1}):
            return {"cpu_us": cpu_us(node, count, lambda: wait_long("the scrub ends a pass", has_passed))}

    with new_ledger() as ledger:
        node = ledger.node
        store_events(node, plan.events("audit"), count, "--batch", 4096)
        node.kill()
        return plan.compare({"pass": None}, one_pass)
