"""The part of scripts/peers that compares Scribe Ledger with VictoriaLogs and Loki on Kubernetes audit events.

Each peer has a node of its own beside it, which gets the same request bodies: NDJSON beside VictoriaLogs, and Loki's
push beside Loki. Compares the servers' CPU time, not latency. Answers have to be equal.
"""

from __future__ import annotations

import json
import os
import random
import statistics
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from datetime import datetime, timezone
from functools import partial
from pathlib import Path
from typing import Any

import peer_search
from audit_events import (
    COLUMNS,
    CSV_COLUMNS,
    GRAFANA_HISTOGRAM,
    HOUR,
    SELECTOR,
    STREAM,
    TIME_FIELD,
    Events,
    copy_events,
    events_in,
)
from local_nodes import kernel_figure
from peer_log_stores import (
    HOURS,
    LABEL_SETS,
    LAST_SECOND,
    LINES_MAX,
    LOKI,
    PUSHED_SELECTOR,
    REQUEST_EVENTS,
    Counts,
    LogQlStore,
    Loki,
    ScribeLedger,
    Store,
    VictoriaLogs,
    label_set,
    push_body,
    requests_of,
)
from peer_search import NEWEST, Ask, csv_lines, measure
from peer_systems import OURS, System, our_node, started
from rounds import spread

PEER = "peer"
INGESTION = {
    "cpu_us": "ingestion: µs of CPU an event",
    "kept": "bytes kept an event",
    "archived": "bytes in the archive an event",
    "written": "bytes written an event, lasting",
    "memory": "peak memory of ingestion, MiB",
}
# The questions to ClickHouse, and two that suit the way in which these peers store events.
QUESTIONS = {name: title for name, (title, _, _) in peer_search.QUESTIONS.items()} | {
    "count": "a count by verb",
    "other": "a count by stage",
    "field": "a fragment in one field",
    "labels": f"a fragment in one of {LABEL_SETS} label sets",
}
# A round asks these several times, since their cost is small or depends on what is looked for.
REPEATS = {"id": 10, "user": 5, "denied": 3, "fragment": 3, "histogram": 10, "count": 10, "other": 10}
# The fields that the counts are grouped by.
GROUPS = {"histogram": [], "count": ["verb"], "other": ["stage"]}


def logql(name: str, selector: str, audit_id: str, user: str) -> str:
    """A line filter comes before each parser, as Loki's manual advises."""
    fragment = audit_id[-9:-2]
    if name in ("count", "other"):
        return f"sum by ({GROUPS[name][0]}) (count_over_time({selector} | json [{HOURS}h]))"
    return {
        "id": f'{selector} |= "{audit_id}"',
        "user": f"{selector} |= {user} | json | user_username={user}",
        "denied": f'{selector} |= "forbid" | json | annotations_authorization_k8s_io_decision="forbid"',
        "fragment": f'{selector} |= "{fragment}"',
        "field": f'{selector} |= "{fragment}" | json | auditID=~".*{fragment}.*"',
        # A shorter fragment, so that a hundredth of the events has some matches.
        "labels": f'{label_set(int(fragment, 16) % LABEL_SETS)} |= "{fragment[:3]}"',
        "histogram": GRAFANA_HISTOGRAM.replace(SELECTOR, selector),
        "csv": ",".join(CSV_COLUMNS),
    }[name]


def logsql(name: str, fields: list[str], audit_id: str, user: str) -> str:
    """The same question in the language of VictoriaLogs, where each filter names its field."""
    fragment = audit_id[-9:-2]
    if name in ("count", "other"):
        return f"* | stats by ({GROUPS[name][0]}) count() as events"
    return {
        "id": f'auditID:="{audit_id}"',
        "user": f"user.username:={user} | last {LINES_MAX} by (_time)",
        "denied": f'"annotations.authorization.k8s.io/decision":="forbid" | last {NEWEST} by (_time)',
        "fragment": " or ".join(f'{json.dumps(field)}:~"{fragment}"' for field in fields),
        "field": f'auditID:~"{fragment}"',
        "histogram": "* | stats by (_time:1h) count() as events",
        "csv": f"* | fields _time, {', '.join(COLUMNS)}",
    }[name]


def queries(peer: Store, events: Events, chance: random.Random, name: str) -> dict[str, str]:
    """Ids and users change each time, so that no cache has the answer."""
    audit_id, user = chance.choice(events.ids), json.dumps(chance.choice(events.users), ensure_ascii=False)
    if isinstance(peer, VictoriaLogs):
        return {OURS: logql(name, SELECTOR, audit_id, user), PEER: logsql(name, peer.fields, audit_id, user)}
    return dict.fromkeys((OURS, PEER), logql(name, PUSHED_SELECTOR, audit_id, user))


def count_lines(counts: Counts) -> list[str]:
    return [f"{end} {values} {count}" for (end, values), count in sorted(counts.items())]


def as_fields(value: object, path: str = "") -> dict[str, str]:
    """An event as VictoriaLogs keeps it: flat, with arrays and numbers as text, and without empty fields."""
    if isinstance(value, dict):
        members = (as_fields(inner, f"{path}.{name}" if path else name) for name, inner in value.items())
        return {name: text for fields in members for name, text in fields.items()}
    if value in ("", None):
        return {}
    return {path: value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, separators=(",", ":"))}


def with_own_names(row: dict[str, str]) -> dict[str, str]:
    """A row of VictoriaLogs with the names and the form of time that were sent."""
    fields = {"requestURI" if name == "_msg" else name: text for name, text in row.items() if text}
    second, _, fraction = fields.pop("_time").removesuffix("Z").partition(".")
    fields[TIME_FIELD] = f"{second}.{fraction:0<6}Z"
    return {name: text for name, text in fields.items() if not name.startswith("_stream")}


def field_lines(events: list[dict[str, str]]) -> list[str]:
    return sorted(json.dumps(fields, sort_keys=True) for fields in events)


def logql_answer(store: LogQlStore, name: str, query: str) -> list[str]:
    if name in GROUPS:
        return count_lines(store.counts(query, GROUPS[name], hourly=name == "histogram"))
    return store.lines(query, NEWEST if name == "denied" else LINES_MAX)


def fields_answer(node: ScribeLedger, name: str, query: str) -> list[str]:
    """A node's answer, in the form that VictoriaLogs can give too."""
    if name == "csv":
        return sorted(csv_lines(node.process.export_csv(STREAM, query.split(",")))[1:])
    lines = logql_answer(node, name, query)
    return lines if name in GROUPS else field_lines([as_fields(json.loads(line)) for line in lines])


def logsql_answer(store: VictoriaLogs, name: str, query: str) -> list[str]:
    def end_of(row: dict[str, str]) -> int:
        if "_time" not in row:
            return LAST_SECOND
        return int(datetime.fromisoformat(row["_time"][:19]).replace(tzinfo=timezone.utc).timestamp()) + HOUR

    rows = store.rows(query)
    if name in GROUPS:
        groups = {
            (end_of(row), tuple(row.get(field, "") for field in GROUPS[name])): int(row["events"]) for row in rows
        }
        return count_lines(Counter(groups))
    events = [with_own_names(row) for row in rows]
    if name == "csv":
        return sorted("\t".join(event.get(column, "") for column in CSV_COLUMNS) for event in events)
    return field_lines(events)


def timed(store: Store, answer: Callable[[str, str], list[str]]) -> Ask:
    def ask(name: str, query: str) -> tuple[list[str], float]:
        began = store.process.cpu_seconds()
        lines = answer(name, query)
        return lines, store.process.cpu_seconds() - began

    return ask


def ingest(store: Store, events: Events, *, pushed: bool) -> dict[str, float]:
    """Sends the events in order, and measures until all are in their final files."""
    # What the one before has left to be written must not slow this one down.
    os.sync()
    began, written = store.process.cpu_seconds(), kernel_figure(store.pid, "io", "write_bytes")
    with events.file.open("rb") as file:
        for lines in requests_of(line.rstrip(b"\n") for line in file):
            store.send(push_body(lines) if pushed else b"\n".join(lines))
    store.settle()
    return {
        "cpu_us": (store.process.cpu_seconds() - began) * 1e6 / events.count,
        "kept": store.bytes_in(*store.kept) / events.count,
        "archived": store.bytes_in("archive") / events.count,
        "written": (kernel_figure(store.pid, "io", "write_bytes") - written) / events.count,
        "memory": kernel_figure(store.pid, "status", "VmHWM") / 1024,
    }


def ask_both(node: ScribeLedger, peer: Store, events: Events, rounds: int) -> dict[str, Any]:
    if isinstance(peer, VictoriaLogs):
        ours, theirs, left_out = partial(fields_answer, node), partial(logsql_answer, peer), "labels"
    else:
        assert isinstance(peer, Loki)
        ours, theirs, left_out = partial(logql_answer, node), partial(logql_answer, peer), "csv"
    repeats = {name: REPEATS.get(name, 1) for name in QUESTIONS if name != left_out}
    systems = {OURS: timed(node, ours), PEER: timed(peer, theirs)}
    return measure(systems, repeats, partial(queries, peer, events, random.Random(1)), rounds)


def compare_with(
    name: str, system: System, program: str, events: Events, later: Events, rounds: range, data: Path
) -> dict[str, Any]:
    """Each round loads a new node and a new peer, which take turns at being first. The last two get the questions."""
    ingestion: dict[str, dict[str, list[float]]] = {figure: {OURS: [], PEER: []} for figure in INGESTION}
    for number in rounds:
        with our_node(data) as (ours,), started(system, program, 1, data) as (theirs,):
            node = ScribeLedger(*ours, pushed=name == LOKI)
            peer = Loki(*theirs) if name == LOKI else VictoriaLogs(*theirs)
            stores = [(OURS, node), (PEER, peer)][:: -1 if number % 2 else 1]
            figures = {side: ingest(store, events, pushed=name == LOKI) for side, store in stores}
            if number == rounds[-1]:
                cpu_ms = ask_both(node, peer, events, len(rounds))
            for side, store in stores:
                # A new node fills a log file in advance, within its first 100 MB of events. A second load is past that.
                figures[side]["written"] = ingest(store, later, pushed=name == LOKI)["written"]
                for figure, value in figures[side].items():
                    ingestion[figure][side].append(value)
        print(f"round {number + 1}: loaded {system.title} and a node", file=sys.stderr, flush=True)
    return {"ingestion": ingestion, "cpu_ms": cpu_ms}


def compare(
    peers: dict[str, tuple[System, str, str]], file: Path, megabytes: int, rounds: int, data: Path, turn: int
) -> dict[str, Any]:
    """Compares with each of the peers, which come with their programs and versions."""
    with tempfile.TemporaryDirectory(prefix="scribe-peers-", dir=data) as scratch:
        lines = events_in(file)
        events, later = (
            copy_events(lines, megabytes * 1_000_000, Path(scratch, f"{seed}.ndjson"), random.Random(seed), HOURS)
            for seed in (1, 2)
        )
        return {
            "file": file.name,
            "events": events.count,
            "bytes": events.file.stat().st_size,
            "rounds": rounds,
            "peers": {
                name: {"title": system.title, "version": version}
                | compare_with(name, system, program, events, later, range(turn, turn + rounds), data)
                for name, (system, program, version) in peers.items()
            },
        }


def table(document: dict[str, Any]) -> str:
    """All that was measured, in Markdown."""
    lines = [
        f"{document['events']:,} events, {document['bytes'] / 1e6:.0f} MB, copied from {document['file']}; "
        f"{REQUEST_EVENTS:,} a request; {os.cpu_count()} cores; medians and ranges of {document['rounds']} rounds. "
        "All answers were equal. At a ratio above 1, the peer takes more.",
        "",
    ]
    for name, peer in document["peers"].items():
        ours = "Scribe Ledger, by Loki's push" if name == LOKI else "Scribe Ledger"
        lines += [f"| | lines | {ours} | {peer['title']} {peer['version']} | ratio |", "|---|--:|--:|--:|--:|"]
        rows = {INGESTION[figure]: result for figure, result in peer["ingestion"].items()}
        rows |= {f"ms of CPU: {QUESTIONS[question]}": result for question, result in peer["cpu_ms"].items()}
        for title, result in rows.items():
            found = f"{statistics.median(result['lines']):,.0f}" if "lines" in result else ""
            ratios = [other / own for own, other in zip(result[OURS], result[PEER]) if own]
            lines.append(f"| {title} | {found} | {spread(result[OURS])} | {spread(result[PEER])} | {spread(ratios)} |")
        lines.append("")
    missing = [f"- {line}" for line in document["missing"]]
    return "\n".join(lines + missing if document["peers"] else missing).rstrip()
