"""What key proofs cost a bulk load, and what a proof takes."""

from __future__ import annotations

import json
import math
import os
import random
import shutil
import statistics
import sys
import tempfile
import time
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from key_proof_nodes import ON, Member, proof_path
from local_nodes import bytes_in

from measurements.comparing import TEMPORARY, Figures, compare, judge, judge_rate, rate

PROBE_SECONDS = 0.5
PROOFS = 1000
#: Segment, index, archived object and map of a record, rounded up; and room for the log and for merges.
RECORD_BYTES, RESERVE_BYTES = 330, 3 << 30


def spread(name: str, samples: list[float]) -> Figures:
    ordered = sorted(samples)
    return {f"{name}, median": statistics.median(ordered), f"{name}, p99": ordered[math.ceil(len(ordered) * 0.99) - 1]}


def probe(node: Member, is_on: bool, load: Future[Figures]) -> Figures:
    """Times from a write's answer to the end of its verified read, until the load ends."""
    writer, reader, waits_ms = node.client(verify=False), node.client(complete=is_on), []
    while True:
        seq = writer.put("probe", "value").seq
        answered = time.perf_counter()
        record = reader.get("probe")
        waits_ms.append((time.perf_counter() - answered) * 1000)
        assert record and record.seq == seq, f"the probe wrote record {seq} and read {record}"
        if wait([load], PROBE_SECONDS).done:
            return spread("ms until a write is proven", waits_ms)


def proofs(node: Member, kind: str, keys: list[bytes]) -> Figures:
    sizes_kb, times_ms = [], []
    for key in keys:
        began = time.perf_counter()
        sizes_kb.append(len(node.get(proof_path(key))) / 1000)
        times_ms.append((time.perf_counter() - began) * 1000)
    sizes = spread(f"{kind} key: KB", sizes_kb) | {f"{kind} key: KB, largest": max(sizes_kb)}
    return sizes | spread(f"{kind} key: ms", times_ms)


def measure(parent: Path, records: int, is_on: bool) -> Figures:
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="key-proofs-cost-", dir=parent)))
        # The pool outlives the node, so that a failure ends the load instead of waiting for it.
        pool = stack.enter_context(ThreadPoolExecutor())
        node = Member(stack, place, settings=ON if is_on else {}).run()
        load = pool.submit(rate, "bulk", "--url", node.url, "--count", records)
        waits = probe(node, is_on, load)
        figures = load.result()
        if is_on:
            # A map that falls behind would leave its work out of the rate.
            began = time.perf_counter()
            node.get(proof_path(b"probe"))
            figures["ms until the load's end is mapped"] = (time.perf_counter() - began) * 1000
        figures |= {"peak MiB": node.peak_mib()} | waits
        if is_on:
            seqs = random.Random(1).choices(range(records), k=PROOFS)
            present = [json.loads(node.get(f"/api/v1/records/{seq}"))["key"].encode() for seq in seqs]
            figures |= proofs(node, "absent", [b"absent/%d" % number for number in range(PROOFS)])
            figures |= proofs(node, "present", present)
            figures["bytes a record in keymap/"] = bytes_in(node.data, "keymap/*") / records
    os.sync()
    return figures


def key_proofs_cost(parent: Path = TEMPORARY, *, records: int = 100_000_000, rounds: int = 3) -> None:
    """A bulk load with key proofs off and on, in a new directory below `parent`. Needs the package `cryptography`.

    Beside the load, a probe writes one key twice a second and reads it back with the Python client: proven newest with
    the setting on, and proven included with it off. After the load, the node proves absent and present keys.
    """
    if shutil.disk_usage(parent).free < (needed := records * RECORD_BYTES + RESERVE_BYTES):
        sys.exit(f"{records:,} records need {needed / 1e9:.0f} GB in {parent}: lower --records")
    results = compare({"off": False, "on": True}, rounds, partial(measure, parent, records))
    judge_rate("on", results, 0.8)
    judge((more := results["on"]["peak MiB"].more) <= 64, f"peak memory changes by {more:+.0f} MiB (at most +64)")
    bounds = {"ms until a write is proven, p99": 1_000}
    for kind in ("absent", "present"):
        bounds |= {f"{kind} key: KB, largest": 64, f"{kind} key: ms, p99": 10}
    for figure, bound in bounds.items():
        judge((value := results["on"][figure].value) <= bound, f"{figure}: {value:.1f} (at most {bound:,})")
