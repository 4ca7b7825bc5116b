"""Thousands of senders, a distant bucket, and a load of both that has to last."""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from urllib.parse import quote

from cold_ledger import TIERED, new_ledger
from journeys.bucket import Bucket
from local_nodes import (
    BIN,
    Connection,
    cpu_seconds,
    kernel_figure,
    leader_first,
    loadgen,
    new_nodes,
    old_programs,
    output_of,
    wait_until,
)

from measurements.comparing import Figures, Settings, compare, judge

EVENTS = ("events", "--shape", "audit")
# With this, segments that 0.1.4 has sealed stay as they are.
UNCONVERTED: Settings = {"storage.compression": "off"}


def many_senders(rounds: int = 3) -> None:
    """Peak memory where senders post 500 events each, in turn, and stay connected. OLD_BIN is 0.1.4."""
    body = output_of(BIN / "scribe-loadgen", *EVENTS, "--count", 500, "--print")

    def peak(programs: Path, senders: int = 2000, limit: str | None = None) -> Figures:
        with new_ledger({"node.memory_limit": limit}, programs) as ledger:
            node, stack = ledger.node, ledger.stack
            for _ in range(senders):
                connection = stack.enter_context(closing(Connection(node.host, node.port, 120)))
                connection.json("POST", "/api/v1/events/audit", body, "application/x-ndjson")
            return {"MiB": node.peak_mib()}

    ratio = compare({"old": old_programs(), "new": BIN}, rounds, peak)["new"]["MiB"].ratio
    judge(ratio <= 0.65, f"2,000 senders take {ratio:.2f} of the memory (goal: at most 0.65)")
    mib = peak(BIN, 1500, "512MiB")["MiB"]
    judge(mib <= 512, f"1,500 senders take {mib:.0f} MiB under a limit of 512")


def backlog(programs: Path, writer: Path, segment_mib: int, delay: float, steps: list[Settings]) -> Figures:
    """Seal 24 segments, restart with a bucket and each of the settings in turn, and measure the last of those runs."""
    settings: Settings = {"storage.segment_size": f"{segment_mib}MiB"}
    with new_ledger(settings | {"storage.tiering.enable_auto_archival": False}, writer) as ledger:
        node, stack = ledger.node, ledger.stack
        loadgen(*EVENTS, "--count", 27_000 * segment_mib, "--batch", 100, "--storage", "--url", node.url)
        bucket, segments = Bucket(stack, "127.0.0.1"), node.metrics()["storage"]["segments"]
        bucket.delay = delay

        def stored(folder: str) -> int:
            return sum(folder in name for name in list(bucket.objects))

        for step in steps:
            node.stop()
            node.start(stack, [], settings | bucket.settings | step, programs=programs)
            wait_until("the first upload", lambda: stored("segments/") > 0)
            began, requests = time.monotonic(), bucket.requests
            wait_until("the archive", lambda: stored(".entry") == segments, 300)
            archived = time.monotonic()
            wait_until("the filters", lambda: stored("search/") == segments, 300)
            if TIERED.items() <= step.items():
                wait_until("the eviction", lambda: len(list(node.data.glob("segments/*.seg"))) == 1, 300)
        return {
            "segments archived a second": segments / (archived - began),
            "segments evicted a second": segments / (time.monotonic() - began),
            "requests a segment": (bucket.requests - requests) / segments,
            "CPU seconds": cpu_seconds(node),
        }


def distant_bucket(rounds: int = 3) -> None:
    """Rates of archiving and eviction to a bucket 150 ms away, and the CPU time of eviction. OLD_BIN is 0.1.4."""
    sides, cpu = {"old": old_programs(), "new": BIN}, "CPU seconds"
    far = compare(sides, rounds, lambda programs: backlog(programs, programs, 2, 0.15, [TIERED]))["new"]
    for figure in ("segments archived a second", "segments evicted a second"):
        judge(far[figure].ratio >= 2.2, f"{figure}: {far[figure].ratio:.2f} times (goal: at least 2.2)")
    ratio = far["requests a segment"].ratio
    judge(ratio <= 1.1, f"requests a segment: {ratio:.2f} times (goal: at most 1.1)")
    steps = [UNCONVERTED, UNCONVERTED | TIERED]
    near = compare(sides, rounds, lambda programs: {cpu: backlog(programs, sides["old"], 64, 0, steps)[cpu]})
    ratio = near["new"][cpu].ratio
    judge(ratio <= 0.6, f"CPU time to evict unconverted segments: {ratio:.2f} times (goal: at most 0.6)")


def lasting_load(minutes: float = 10.0) -> None:
    """2,000 senders at 0.9 of the lasting rate, on a tiered node with 1 GiB and a bucket 30 ms away.

    The bucket is in this program's memory, and takes up to 1 GiB a minute.
    """
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        bucket = Bucket(stack, "127.0.0.1")
        bucket.delay = 0.03
        settings = TIERED | bucket.settings | {"storage.tiering.local_bytes_max": "256MiB", "node.memory_limit": "1GiB"}
        node = stack.enter_context(new_ledger(settings)).node
        load = (*EVENTS, "--connections", 2000, "--batch", 100, "--url", node.url)
        probe = loadgen(*load, "--duration", 60, "--lasting", "--stream", "probe")
        rate = probe["lasting_records_per_sec"]
        print(f"events a second: {probe['records_per_sec']:,.0f} acknowledged, {rate:,.0f} lasting", flush=True)
        run = pool.submit(loadgen, *load, "--duration", 60 * minutes, "--rate", round(0.9 * rate / 100), "--warmup", 0)
        samples, end = [], time.monotonic() + 60 * minutes
        while time.monotonic() < end:
            now = node.metrics()
            waiting = now["archive"]["lag_segments"] + now["archive"]["eviction_lag_segments"]
            memory = kernel_figure(node.process.pid, "status", "VmRSS") >> 10
            samples.append((memory, int(now["storage"]["local_bytes"]) >> 20, waiting))
            time.sleep(2)
        figures = {"MiB of memory": 128, "MiB of segments": 64, "waiting segments": 2}
        for (name, growth_max), values in zip(figures.items(), zip(*samples)):
            early, late = median(values[: len(values) // 3]), median(values[-len(values) // 3 :])
            judge(
                late <= early + growth_max, f"{name}: {early:.0f} at first, {late:.0f} at last, {max(values)} at most"
            )
        judge(node.peak_mib() <= 1024, f"peak memory: {node.peak_mib():.0f} MiB")
        report = run.result()
        p99_ms = report["write_latency_us"]["p99"] / 1000
        judge(
            not report["errors"], f"{report['records_per_sec']:,.0f} a second, p99 {p99_ms:.0f} ms {report['errors']}"
        )
        # Reading every event back would take longer than the load. Eviction has compared each object with its segment.
        query = "sum(count_over_time({stream=`loadgen`}[1d]))"
        counted = json.loads(node.ask(f"/api/loki/api/v1/query?query={quote(query)}&by=arrival", timeout=300)[1])
        events = int(counted["data"]["result"][0]["value"][1])
        unanswered = 100 * report["errors"].get("no answer before the end", 0)
        judge(
            0 <= events - report["records"] <= unanswered,
            f"the stream has {events:,} events, of {report['records']:,} acknowledged and {unanswered:,} unanswered",
        )


def lasting_cluster(minutes: float = 10.0) -> None:
    """2,000 senders at 0.9 of the lasting rate of three members, whose leader is killed halfway and started again.

    The members write up to 2 GB a minute.
    """
    with new_nodes(3) as nodes, ExitStack() as stack, ThreadPoolExecutor() as pool:
        urls = ",".join(node.url for node in nodes)
        load = (*EVENTS, "--connections", 2000, "--batch", 100, "--url", urls)
        rate = loadgen(*load, "--duration", 20, "--lasting", "--stream", "probe")["lasting_records_per_sec"]
        print(f"{rate:,.0f} events a second last", flush=True)
        steady = ("--duration", 60 * minutes, "--rate", round(0.9 * rate / 100), "--warmup", 0)
        # The load generator fails if an acknowledged event is missing or wrong.
        run = pool.submit(loadgen, *load, *steady, "--verify")
        memory, end = list[list[int]](), time.monotonic() + 60 * minutes
        killed = None
        while time.monotonic() < end:
            memory.append([kernel_figure(node.process.pid, "status", "VmRSS") >> 10 for node in nodes])
            if not killed and end - time.monotonic() < 30 * minutes:
                (killed := leader_first(nodes)[0]).kill()
                time.sleep(5)
                killed.start(stack, [peer.address for peer in nodes])
            time.sleep(2)
        for node, values in zip(nodes, zip(*memory)):
            early, late = median(values[: len(values) // 3]), median(values[-len(values) // 3 :])
            said = f"MiB of memory on node {node.id}: {early:.0f} at first, {late:.0f} at last, {max(values)} at most"
            judge(late <= early + 128, said)
        report = run.result()
        said = f"{report['records']:,} events acknowledged and read back, {report['records_per_sec']:,.0f} a second"
        judge(report["records_per_sec"] >= 0.85 * rate, f"{said}; failed requests: {report['errors']}")
