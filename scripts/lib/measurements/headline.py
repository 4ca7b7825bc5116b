"""The figures that README quotes."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tempfile
from statistics import median
from typing import Any

from local_nodes import BIN, ROOT
from peer_systems import OURS
from rounds import spread

from measurements.comparing import judge

# The rows of the table of ratios, by their names in the results of scripts/peers.
LOADS = {
    "events": "events/s, 4,096 a request",
    "events-large": "events/s, 48 MiB a request",
    "equal": "events/s, if it also hashes and indexes",
}
COSTS = {
    "cpu_us": "CPU µs to ingest an event",
    "kept": "bytes kept for an event",
    "memory": "peak memory, MiB",
    "id": "CPU ms to find an id",
    "other": "CPU ms to count by an undeclared field",
    "labels": "CPU ms to scan one label set",
}


def peers(flags: str) -> Any:
    with tempfile.NamedTemporaryFile() as file:
        command = [sys.executable, f"{ROOT}/scripts/peers", *flags.split(), "--json", file.name]
        if code := subprocess.call(command):
            sys.exit(code)
        return json.load(file)


def readme(*, rounds: int = 3) -> None:
    """The ratios behind README, and whether each is within its stated range. Builds the programs unless BIN is set.

    Needs the package chdb, and etcd, victoria-logs and loki on PATH. The rows of a missing peer fail.
    """
    page = (ROOT / "docs/internals/performance.md").read_text().partition("### Ratios to repeat")[2]
    table = page.partition("| against |")[2].partition("\n\n")[0]
    stated = re.findall(r"^\| (\w+) \| (.+?) \|.*\(([\d.]+) to ([\d.]+)\) \|$", table, re.M)
    if not stated or len(stated) != len(table.splitlines()[2:]):
        sys.exit("cannot parse the table of ratios: each row must end with a range, such as (0.8 to 1.5)")
    if "BIN" not in os.environ:
        subprocess.run(["cargo", "build", "--release", "--locked", "--target-dir", BIN.parent], cwd=ROOT, check=True)
    rows: dict[tuple[str, str], list[list[float]]] = {}
    for name, sides in peers(f"--file --only {','.join(LOADS)} --rounds {rounds}")["results"].items():
        rows["ClickHouse", LOADS[name]] = [[run["in"] for run in sides.get(side, [])] for side in (OURS, "clickhouse")]
    sides = peers(f"--only single --peers etcd --seconds 2 --rounds {rounds}")["results"]["single"]
    rows["etcd", "single writes/s, 64 connections"] = [sides.get(side, {}).get("rounds", []) for side in (OURS, "etcd")]
    for peer in peers(f"--logs --megabytes 150 --rounds {rounds}")["peers"].values():
        for name, sides in (peer["ingestion"] | peer["cpu_ms"]).items():
            rows[peer["title"], COSTS.get(name, name)] = [sides[OURS], sides["peer"]]
    for peer, figure, low, high in stated:
        ours, theirs = rows.get((peer, figure), [[], []])
        if ratios := [own / other if "/s" in figure else other / own for own, other in zip(ours, theirs)]:
            said = f"{peer}, {figure}: {median(ours):,.1f} against {median(theirs):,.1f}, ratio {spread(ratios, 3)}"
            judge(float(low) <= median(ratios) <= float(high), f"{said}; expected {low} to {high}")
        else:
            judge(False, f"{peer}, {figure}: not measured; --help lists what to install")
