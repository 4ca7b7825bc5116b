"""The comparisons with other systems, which scripts/peers runs. The run repeats each, so a load has one round."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from local_nodes import ROOT
from peer_log_stores import LOG_STORES, VICTORIA_LOGS
from peer_records import INPUT_BYTES_DEFAULT
from peer_systems import OURS

from measurements.comparing import AUDIT_BYTES, Plan, Rounds, by_figure

AUDIT_EVENT_BYTES = 930
WRITES = ("--only", "single,single-1")


def peers(plan: Plan, *flags: object, rounds: int = 1) -> Any:
    file = plan.scratch / "peers.json"
    command = [sys.executable, ROOT / "scripts/peers", *flags, "--rounds", rounds, "--turn", plan.turn, "--json", file]
    with subprocess.Popen([str(word) for word in command], stdout=subprocess.DEVNULL) as process:
        try:
            code = process.wait()
        finally:
            # Unlike a kill, this lets the script stop the servers that it has started.
            process.terminate()
    if code:
        raise RuntimeError(f"scripts/peers exits with {code}")
    document = json.loads(file.read_text())
    if document.get("missing"):
        raise RuntimeError(" ".join(document["missing"]))
    return document


def clickhouse(plan: Plan) -> Rounds:
    """Lasting rates, CPU time, bytes and the export of audit events, against ClickHouse."""
    count = plan.count(INPUT_BYTES_DEFAULT // AUDIT_EVENT_BYTES)
    document = peers(plan, "--file", plan.events("audit"), "--count", count, "--only", "events,events-large,equal")
    plan.peer_versions["ClickHouse"] = f"in chdb {document['chdb'] or sys.exit('this Python has no package chdb')}"
    return {
        f"{workload} {system}": by_figure(runs)
        for workload, systems in document["results"].items()
        for system, runs in systems.items()
    }


def searches(plan: Plan) -> Rounds:
    """The CPU time of searches and counts, against ClickHouse."""
    document = peers(plan, "--search", "--megabytes", plan.count(AUDIT_BYTES // 10**6), rounds=plan.rounds)
    plan.peer_versions["ClickHouse"] = f"in chdb {document['chdb']}"
    return dict(document["cpu_ms"])


def victorialogs(plan: Plan) -> Rounds:
    """Ingestion, searches and counts, against VictoriaLogs."""
    document = peers(plan, "--logs", "--peers", VICTORIA_LOGS, "--megabytes", plan.count(AUDIT_BYTES // 10**6))
    peer, program = document["peers"][VICTORIA_LOGS], Path(shutil.which(LOG_STORES[VICTORIA_LOGS].program) or "")
    # Go records its build settings in the program.
    handicap = " (built without cgo, so with a slower zstd)" if b"CGO_ENABLED=0" in program.read_bytes() else ""
    plan.peer_versions[peer["title"]] = peer["version"] + handicap
    plan.conditions = "Written bytes are the lasting ones of a second load, since a new node fills a log file ahead."
    return dict(peer["ingestion"] | peer["cpu_ms"])


def single_requests(plan: Plan, *flags: object) -> Rounds:
    document = peers(plan, "--seconds", plan.secs(3), *flags)
    others = [system for name, system in document["systems"].items() if name != OURS]
    plan.peer_versions |= {system["title"]: system["version"] for system in others}
    return {
        workload: {system: result["rounds"] for system, result in systems.items()}
        for workload, systems in document["results"].items()
    }


def keys(plan: Plan) -> Rounds:
    """Single writes on one node against etcd and Redis, and reads against Redis."""
    # etcd's rate of reads varies fourfold with how its keys were written, and our way of filling it is its worst.
    writes = single_requests(plan, *WRITES, "--peers", "etcd,redis")
    return writes | single_requests(plan, "--only", "read", "--peers", "redis")


def cluster_keys(plan: Plan) -> Rounds:
    """Single writes on three members, against etcd."""
    return single_requests(plan, *WRITES, "--peers", "etcd", "--nodes", 3)
