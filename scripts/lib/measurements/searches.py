"""The CPU time of searches, counts and their settings."""

from __future__ import annotations

import itertools
import json
import sys
from contextlib import closing
from functools import partial
from pathlib import Path

from asked_node import AskedNode
from audit_events import events_in
from local_nodes import SAMPLE, Connection, Node, loadgen, new_nodes, old_programs

from measurements import count_costs, lane_costs
from measurements.comparing import Figures, compare

APPS, APP_EVENTS, ROUNDS = 100, 3_000, 5
START, MONTH = 1_700_000_000, 30 * 86_400
BY_VERB = 'sum by (verb) (count_over_time({stream="%s"} | json [1h]))'
OF_VERB = 'sum(count_over_time({stream="%s"} | json | verb="delete" [1h]))'
SCAN = 'sum(count_over_time({%s} != "zq" [%s]))'
ARRIVAL = {"by": "arrival"}
# A question, and the one that it is compared with.
PAIRS = {
    "one of 100 labels, to a scan": (
        {"query": SCAN % ('app="7"', "1h")} | ARRIVAL,
        {"query": SCAN % ('stream="pushed"', "1h")} | ARRIVAL,
    ),
    "an hour of a month, to a scan": (
        {"query": SCAN % ('stream="pushed"', "1h"), "time": str(START + MONTH // 2)},
        {"query": SCAN % ('stream="pushed"', "1h")} | ARRIVAL,
    ),
    "count by a field, pushed to plain": ({"query": BY_VERB % "pushed"} | ARRIVAL, {"query": BY_VERB % "plain"}),
    "filter by a field, pushed to plain": ({"query": OF_VERB % "pushed"} | ARRIVAL, {"query": OF_VERB % "plain"}),
}


def query_ms(node: Node, question: dict[str, str]) -> Figures:
    asked = AskedNode(node.url, node.process.pid)
    before = asked.cpu_seconds()
    if not asked.series(**question):
        sys.exit(f"{question} has no result")
    return {"CPU ms": (asked.cpu_seconds() - before) * 1000}


def ingest_us(events: Path, time_field: str | None) -> Figures:
    with new_nodes(1) as (node,):
        AskedNode(node.url, node.process.pid).set_stream("*", time_field=time_field)
        flags = ["--count", 700_000, "--batch", 4096, "--storage", "--url", node.url]
        return {"CPU µs an event": loadgen("events", "--file", events, *flags)["server"]["cpu_us_per_record"]}


def compare_searches(events: Path, lines: list[bytes]) -> None:
    times = itertools.count(START * 10**9, MONTH * 10**9 // (APPS * APP_EVENTS))
    entries = zip(map(str, times), itertools.cycle(map(bytes.decode, lines)))
    with new_nodes(1) as (node,), closing(Connection(node.host, node.port, 120)) as connection:
        connection.json("PUT", "/api/v1/streams/pushed", b'{"time_field":"time"}')
        for app in range(APPS):
            stream = {"stream": {"app": str(app)}, "values": list(itertools.islice(entries, APP_EVENTS))}
            connection.json(
                "POST", "/api/v1/events/pushed/loki/api/v1/push", json.dumps({"streams": [stream]}).encode()
            )
            connection.json("POST", "/api/v1/seal", b"{}")
        plain = ["--stream", "plain", "--count", APPS * APP_EVENTS, "--batch", APP_EVENTS, "--storage"]
        loadgen("events", "--file", events, *plain, "--url", node.url)
        for what, (question, base) in PAIRS.items():
            compare({"base": base, what: question}, ROUNDS, partial(query_ms, node))


def search_cpu(
    events: Path = SAMPLE, *, bounds: bool = False, long: bool = False, copies: int = 130, rounds: int = ROUNDS
) -> None:
    """The CPU time of searches and counts, on varied copies of Kubernetes audit events.

    The first rows have bounds, and --bounds stops after them: counts from columns, the dashboard's queries and a CSV
    file against a bare scan by OLD_BIN, which is 0.1.4, and ingestion with columns against its time field alone.
    The others show what labels and own times let a search skip, what a pushed line costs, and what a time field costs.

    --long instead compares long counts and searches with OLD_BIN: their CPU time, and their speed from the disk and
    from a bucket 250 ms away. That needs two idle cores, and 24 copies are enough.
    """
    lines = events_in(events)
    if long:
        lane_costs.compare(lines, copies, rounds, old_programs())
        return
    count_costs.compare(lines, copies, rounds)
    if not bounds:
        compare_searches(events, lines)
        # The difference is small beside the noise, so there are many pairs.
        compare({"no time field": None, "a time field": "stageTimestamp"}, 4 * rounds + 1, partial(ingest_us, events))
