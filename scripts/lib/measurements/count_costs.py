"""The part of scripts/measure/search-cpu that holds counts, a CSV file and the ingestion of columns to their bounds."""

from __future__ import annotations

import random
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from asked_node import AskedNode
from audit_events import (
    COLUMNS,
    COPY_HOURS,
    CSV_COLUMNS,
    GRAFANA_HISTOGRAM,
    HOUR,
    SELECTOR,
    STREAM,
    TIME_FIELD,
    Events,
    copy_events,
)
from local_nodes import BIN, Node, loadgen, new_nodes, old_programs
from rounds import in_turn

from measurements.comparing import judge_ratio

HISTOGRAM_BOUND, COUNT_BOUND, CSV_BOUND, INGESTION_BOUND = 0.25, 0.5, 10, 1.12
# Too short for the filters to skip anything.
ABSENT = "zqzq"
INGESTED_COPIES_MAX = 26
DASHBOARD = {"view": "line", "by": "time"}


def total(result: list[dict[str, object]]) -> int:
    """The sum of all samples."""
    samples = [series.get("values") or [series["value"]] for series in result]
    return sum(int(count) for each in samples if isinstance(each, list) for _, count in each)


def dashboard_histogram(node: AskedNode, events: Events) -> int:
    """As buckets.js asks at any time: for both ends, and then for the first bar, the whole bars and the last."""
    for order in ("asc", "desc"):
        node.get("/api/v1/records", query=SELECTOR, order=order, limit=1, **DASHBOARD)
    hours = COPY_HOURS if events.hours > 2 * COPY_HOURS else 1
    step, counted = f"{hours * HOUR * 1000}ms", 0
    for first, last in ((hours, hours), (2 * hours, events.hours - hours), (events.hours, events.hours)):
        times = {"start": events.end_ns(first), "end": events.end_ns(last), "step": step}
        counted += total(node.series(f"sum(count_over_time({SELECTOR} [{step}]))", **times, **DASHBOARD))
    return counted


def dashboard_top(column: str, events: Events, verb: str | None = None) -> str:
    """As top-values.js asks, also after a click on a verb. dashboard-queries.test.js has the same texts."""
    label = column if column.isidentifier() else f"{column.replace('.', '_')}__{1 if verb else 0}"
    stages = ["| json"] if verb or label == column else []
    stages += [f"| drop {label}"] if verb and label != column else []
    stages += [f'| json {label}="{column}"'] if label != column else []
    stages += [f'| verb="{verb}"'] if verb else []
    return (
        f"topk(100, sum by ({label}) (count_over_time({SELECTOR} {' '.join(stages)} [{events.hours * HOUR * 1000}ms])))"
    )


def questions(node: AskedNode, scanned: AskedNode, events: Events) -> dict[str, tuple[float, Callable[[], bool]]]:
    """Each question's bound, and a function that asks it and says whether the answer is plausible."""

    def counts_all(query: str, **parameters: object) -> bool:
        return total(node.series(query, **parameters)) == events.count

    def counts_some(query: str) -> bool:
        return 0 < total(node.series(query, time=events.end_ns(), **DASHBOARD)) <= events.count

    def exports_all() -> bool:
        return node.export_csv(STREAM, CSV_COLUMNS).count(b"\n") == events.count + 1

    by_verb = f"sum by (verb) (count_over_time({SELECTOR} | json [1h]))"
    tops = {column: dashboard_top(column, events) for column in COLUMNS}
    tops[f"{COLUMNS[0]} of one verb"] = dashboard_top(COLUMNS[0], events, "delete")
    asked: dict[str, tuple[float, Callable[[], bool]]] = {
        "a scan": (1, lambda: not list(scanned.events(f'{SELECTOR} |= "{ABSENT}"'))),
        "Grafana's histogram": (HISTOGRAM_BOUND, partial(counts_all, GRAFANA_HISTOGRAM, **events.hourly())),
        "a count by a column, for each hour": (COUNT_BOUND, partial(counts_all, by_verb, **events.hourly())),
        "a CSV of five columns, with the client": (CSV_BOUND, exports_all),
        "the dashboard's histogram": (HISTOGRAM_BOUND, lambda: dashboard_histogram(node, events) == events.count),
    }
    for what, query in tops.items():
        asked[f"the dashboard's top {what}"] = (COUNT_BOUND, partial(counts_some, query))
    return asked


def load(node: Node, events: Events, columns: list[str]) -> dict[str, float]:
    """Send the events in their order, and wait until they are sealed with filters. Return the cost of each."""
    AskedNode(node.url, node.process.pid).set_stream(STREAM, time_field=TIME_FIELD, columns=columns)
    flags = ["--stream", STREAM, "--batch", 4096, "--connections", 1, "--storage", "--url", node.url]
    server = loadgen("events", "--file", events.file, *flags)["server"]
    kept = server["bytes_per_record"]
    return {"cpu_us": server["cpu_us_per_record"], "bytes": kept["segments"] + kept["index"]}


def compare_questions(events: Events, rounds: int) -> None:
    """The bounds are multiples of a scan that decodes whole events. A scan of tables takes half of that."""
    with new_nodes(1) as (new,), new_nodes(1, programs=old_programs()) as (old,):
        for started in (new, old):
            load(started, events, COLUMNS)
        events.file.unlink()
        node, scanned = (AskedNode(started.url, started.process.pid) for started in (new, old))
        node.wait_for_filters()
        asked = questions(node, scanned, events)

        def cpu_ms(what: str) -> float:
            cpu_seconds = (scanned if what == "a scan" else node).cpu_seconds
            began = cpu_seconds()
            if not asked[what][1]():
                raise RuntimeError(f"{what} has a wrong answer")
            return (cpu_seconds() - began) * 1000

        # The first round fills the page cache.
        figures = list(in_turn(list(asked), rounds + 1, cpu_ms))[1:]
    print(f"{events.count:,} events; CPU ms of a question and of OLD_BIN's scan for an absent text, and their ratio")
    for side, (what, (bound, _)) in list(enumerate(asked.items()))[1:]:
        judge_ratio(what, figures, side, bound)


def compare_ingestion(events: Events, rounds: int) -> None:
    def ingest(side: tuple[Path, list[str]]) -> dict[str, float]:
        with new_nodes(1, programs=side[0]) as (node,):
            return load(node, events, side[1])

    old = old_programs()
    costs = list(in_turn([(old, []), (BIN, COLUMNS)], rounds, ingest))
    print(f"{events.count:,} events; a time field and four columns, and the time field alone with {old}")
    for what, figure in {
        "ingestion, CPU µs an event": "cpu_us",
        "segments, index and filters, bytes an event": "bytes",
    }.items():
        judge_ratio(what, [[cost[figure] for cost in pair] for pair in costs], 1, INGESTION_BOUND)


def compare(lines: list[bytes], copies: int, rounds: int) -> None:
    """Print every row. Raises RuntimeError if a question fails."""
    size = sum(len(line) + 1 for line in lines)
    with tempfile.TemporaryDirectory() as scratch:
        file = Path(scratch, "events.ndjson")
        compare_questions(copy_events(lines, copies * size, file, random.Random(1)), rounds)
        # The difference is small beside the noise, so there are more pairs, of fewer events.
        fewer = copy_events(lines, min(copies, INGESTED_COPIES_MAX) * size, file, random.Random(1))
        compare_ingestion(fewer, 2 * rounds + 1)
