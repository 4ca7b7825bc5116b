"""The part of scripts/peers that compares Scribe Ledger with ClickHouse on a file of real records.

Both get the same request bodies from four senders and sync each one. The load generator makes the bodies; ClickHouse
reads them from files in memory. Rates are timed until all records are compressed in synced files: a node's until its
seal, and ClickHouse's until its last answer. CPU time and bytes also include the conversion and the merges.
"""

import importlib.metadata
import importlib.util
import itertools
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from local_nodes import BIN, output_of
from peer_systems import OURS, our_node
from rounds import spread

CLICKHOUSE = "clickhouse"
SENDERS = 4
# Whether the records have keys, and how many a request has.
WORKLOADS = {
    "events": (False, 4096),
    "keyed": (True, 4096),
    "events-large": (False, 60_000),
    "keyed-large": (True, 60_000),
    "equal": (False, 4096),
    "equal-large": (False, 60_000),
}
# ClickHouse also hashes, checks and indexes each event.
WITH_EQUAL_DUTIES = ("equal", "equal-large")
# Bytes on disk and the export hardly depend on the size of a request, and take long to measure.
WITH_STORAGE = ("events", "keyed")
FIGURES = {
    "in": "records/s in, lasting",
    "cpu_us": "µs of CPU a record",
    "out": "records/s out as NDJSON",
    "kept": "bytes kept a record, without the archive",
    "segments": "… in segments",
    "index": "… in the index",
    "archive": "bytes in the archive a record",
    "written": "bytes written a record",
}
# Four requests of this size fit into a node's default memory for requests.
REQUEST_BYTES_MAX = 48 << 20
INPUT_BYTES_DEFAULT = 600 << 20
MEMORY = Path("/dev/shm")

Figures = dict[str, float]


def is_record(line: bytes) -> bool:
    """Whether a line is a keyed record, whose value alone is the event."""
    try:
        record = json.loads(line)
    except ValueError:
        return False
    return isinstance(record, dict) and record.keys() == {"key", "value"}


@dataclass
class Comparison:
    """The records, and where the systems keep their data."""

    file: Path
    data: Path
    scratch: Path
    count: int

    def __post_init__(self) -> None:
        self._events = [str(BIN / "scribe-loadgen"), "events", "--file", str(self.file), "--prefix=", "--yes"]
        sample = output_of(*self._events, "--print", "--count", 20_000).splitlines()
        self._has_keys = is_record(sample[0])
        self.line_bytes = sum(map(len, sample)) // len(sample) + 1
        self.count = self.count or INPUT_BYTES_DEFAULT // self.line_bytes

    def batch(self, workload: str) -> int:
        """Records of a request: fewer than the workload's where they are large."""
        return max(1, min(WORKLOADS[workload][1], REQUEST_BYTES_MAX // self.line_bytes))

    def load(self, workload: str) -> list[str]:
        form = ["--keyed"] if WORKLOADS[workload][0] else ["--values"] if self._has_keys else []
        return [*self._events, *form, "--count", str(self.count), "--batch", str(self.batch(workload))]

    def ours(self, workload: str) -> Figures:
        """One measurement on a new node."""
        with our_node(self.data) as ((url, _, _),):
            storage = ["--storage"] if workload in WITH_STORAGE else []
            report = json.loads(
                output_of(*self.load(workload), *storage, "--lasting", "--connections", SENDERS, "--url", url, "--json")
            )
            if report["records"] != self.count:
                raise RuntimeError(f"{report['records']} of {self.count} records were taken: {report['errors']}")
            figures: Figures = {"in": report["lasting_records_per_sec"]}
            if storage:
                server, conversion = report["server"], report["server"]["conversion_per_record"]
                figures |= server["bytes_per_record"]
                figures["kept"] = figures["segments"] + figures["index"]
                figures["written"] += conversion["written"]
                figures["cpu_us"] = server["cpu_us_per_record"] + conversion["cpu_us"]
                out, began = self.scratch / "out.ndjson", time.perf_counter()
                output_of(BIN / "scribe", "--server", url, "export", "--records", out)
                figures["out"] = self.count / (time.perf_counter() - began)
                out.unlink()
            return figures

    def write_bodies(self, workload: str) -> None:
        """Replaces the files that ClickHouse reads."""
        bodies = self.scratch / "bodies"
        shutil.rmtree(bodies, ignore_errors=True)
        bodies.mkdir()
        with subprocess.Popen([*self.load(workload), "--print"], stdout=subprocess.PIPE, bufsize=1 << 20) as printer:
            assert printer.stdout
            for first in range(0, self.count, self.batch(workload)):
                (bodies / f"{first:012}").write_bytes(b"".join(itertools.islice(printer.stdout, self.batch(workload))))
        if printer.returncode != 0:
            raise RuntimeError(f"the load generator cannot send {self.file}")

    def clickhouse(self, workload: str) -> Figures:
        """One measurement on a new table."""
        out = self.scratch / "out.ndjson"
        with tempfile.TemporaryDirectory(prefix="scribe-peers-", dir=self.data) as data:
            plan = {
                "data": data,
                "bodies": str(self.scratch / "bodies"),
                "keyed": WORKLOADS[workload][0],
                "equal": workload in WITH_EQUAL_DUTIES,
                "count": self.count,
                "senders": SENDERS,
                "out": str(out) if workload in WITH_STORAGE else None,
            }
            script = Path(__file__).with_name("peer_clickhouse.py")
            figures: Figures = json.loads(output_of(sys.executable, script, json.dumps(plan)))
        out.unlink(missing_ok=True)
        return figures


def compare(file: Path, workloads: list[str], rounds: int, count: int, data: Path, turn: int) -> dict[str, Any]:
    """Measures each workload in rounds, in which the systems take turns at being first."""
    has_clickhouse = importlib.util.find_spec("chdb") is not None
    results: dict[str, dict[str, list[Figures]]] = {}
    with tempfile.TemporaryDirectory(prefix="scribe-peers-", dir=MEMORY if MEMORY.is_dir() else data) as scratch:
        comparison = Comparison(file, data, Path(scratch), count)
        systems = [(OURS, comparison.ours)] + ([(CLICKHOUSE, comparison.clickhouse)] if has_clickhouse else [])
        for workload in workloads:
            if has_clickhouse:
                comparison.write_bodies(workload)
            for number in range(rounds):
                for name, measure in systems[:: -1 if (turn + number) % 2 else 1]:
                    # What the one before has left to be written must not slow this one down.
                    os.sync()
                    figures = measure(workload)
                    results.setdefault(workload, {}).setdefault(name, []).append(figures)
                    print(f"round {number + 1}, {workload}: {name} {figures['in']:,.0f}/s", file=sys.stderr, flush=True)
    return {
        "file": file.name,
        "records": comparison.count,
        "line_bytes": comparison.line_bytes,
        "batches": {workload: comparison.batch(workload) for workload in workloads},
        "rounds": rounds,
        "chdb": importlib.metadata.version("chdb") if has_clickhouse else None,
        "results": results,
    }


def table(document: dict[str, Any]) -> str:
    """All that was measured, in Markdown."""
    peer = f"ClickHouse ran embedded (chdb {document['chdb']})."
    lines = [
        f"{document['records']:,} records from {document['file']}, whose lines have {document['line_bytes']} bytes; "
        f"{SENDERS} senders on {os.cpu_count()} cores; medians and ranges of {document['rounds']} rounds.",
        peer if document["chdb"] else "ClickHouse is missing: this Python has no package chdb.",
        "",
        "| workload | figure | Scribe Ledger | ClickHouse | ratio |",
        "|---|---|--:|--:|--:|",
    ]
    for workload, systems in document["results"].items():
        title = f"{workload}, {document['batches'][workload]:,} a request"
        for figure, heading in FIGURES.items():
            ours, theirs = (
                [run[figure] for run in systems.get(name, []) if figure in run] for name in (OURS, CLICKHOUSE)
            )
            if ours:
                ratios = [own / other for own, other in zip(ours, theirs) if other]
                lines.append(f"| {title} | {heading} | {spread(ours)} | {spread(theirs)} | {spread(ratios)} |")
                title = ""
    return "\n".join(lines)
