"""The part of scripts/peers that asks Scribe Ledger and ClickHouse the same questions about Kubernetes audit events.

Compares CPU time, not latency: ClickHouse runs in this process, whose CPU time is taken as its own. Answers have to
be equal.
"""

import csv
import importlib
import importlib.metadata
import importlib.util
import io
import itertools
import json
import os
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

from asked_node import AskedNode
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
from local_nodes import BIN, bytes_in, output_of
from peer_clickhouse import quoted
from peer_records import CLICKHOUSE
from peer_systems import OURS, our_node
from rounds import spread

WITH_COLUMNS = "clickhouse-columns"
NEWEST = 100
# Each question's title, what ClickHouse answers it by in raw lines, and how often a round asks it.
QUESTIONS = {
    "id": ("one id", "`text` index", 20),
    "user": ("one user's events", "`text` index", 10),
    "denied": (f"newest {NEWEST} denied calls", "no index", 10),
    "fragment": ("a fragment that cannot skip", "`position`", 2),
    "histogram": ("hourly histogram by own time", "a column of times", 5),
    "count": ("count by a column", "`JSONExtractString`", 1),
    "other": ("count by a field that is no column", "`JSONExtractString`", 1),
    "csv": ("CSV of five columns", "`JSONExtract`", 1),
}
TIME = "time DateTime64(6, 'UTC') CODEC(Delta, ZSTD(1))"
LINES_TABLE = f"""CREATE TABLE events (
    seq UInt64 CODEC(Delta, ZSTD(1)), {TIME}, line String CODEC(ZSTD(1)),
    INDEX words line TYPE text(tokenizer = splitByNonAlpha)
) ENGINE = MergeTree ORDER BY seq"""
COLUMNS_TABLE = f"""CREATE TABLE fields (
    seq UInt64 CODEC(Delta, ZSTD(1)), {TIME}, username LowCardinality(String), verb LowCardinality(String),
    resource LowCardinality(String), code LowCardinality(String)
) ENGINE = MergeTree ORDER BY seq"""
# One pass over a line gives all columns.
PARSED = """WITH JSONExtract(line, 'Tuple(
    stageTimestamp String, user Tuple(username String), verb String, objectRef Tuple(resource String),
    responseStatus Tuple(code String)
)') AS parsed"""
PARSED_COLUMNS = "parsed.2.1, parsed.3, parsed.4.1, parsed.5.1"
CSV_FROM_COLUMNS = """SELECT concat(replaceOne(toString(time), ' ', 'T'), 'Z'), username, verb, resource, code
FROM fields ORDER BY seq"""


def question(name: str, events: Events, chance: random.Random) -> dict[str, str]:
    """A question for each system that answers it. Ids and users change each time, so that no cache has the answer."""
    if name == "csv":
        return {
            OURS: ",".join(CSV_COLUMNS),
            CLICKHOUSE: f"{PARSED} SELECT parsed.1, {PARSED_COLUMNS} FROM events ORDER BY seq",
            WITH_COLUMNS: CSV_FROM_COLUMNS,
        }
    if name == "histogram":
        hours = "SELECT toUnixTimestamp(toStartOfHour(time)) AS hour, count() FROM {} GROUP BY hour ORDER BY hour"
        return {OURS: GRAFANA_HISTOGRAM, CLICKHOUSE: hours.format("events"), WITH_COLUMNS: hours.format("fields")}
    if name in ("count", "other"):
        field = "verb" if name == "count" else "stage"
        groups = "SELECT {} AS value, count() FROM {} GROUP BY value ORDER BY value"
        return {
            OURS: f"sum by ({field}) (count_over_time({SELECTOR} | json [{events.hours}h]))",
            CLICKHOUSE: groups.format(f"JSONExtractString(line, '{field}')", "events"),
        } | ({WITH_COLUMNS: groups.format(field, "fields")} if field in COLUMNS else {})
    audit_id, user = chance.choice(events.ids), chance.choice(events.users)
    stages, condition = {
        "id": (f'|= "{audit_id}"', f"hasAllTokens(line, '{audit_id}') AND position(line, '{audit_id}') > 0"),
        "user": (
            f"| json | user_username={json.dumps(user, ensure_ascii=False)}",
            f"hasAllTokens(line, '{quoted(user)}') AND JSONExtractString(line, 'user', 'username') = '{quoted(user)}'",
        ),
        "denied": (
            '| json | annotations_authorization_k8s_io_decision="forbid"',
            "position(line, 'forbid') > 0"
            " AND JSONExtractString(line, 'annotations', 'authorization.k8s.io/decision') = 'forbid'",
        ),
        "fragment": (f'|= "{audit_id[-9:-2]}"', f"position(line, '{audit_id[-9:-2]}') > 0"),
    }[name]
    order = f"DESC LIMIT {NEWEST}" if name == "denied" else "ASC"
    return {OURS: f"{SELECTOR} {stages}", CLICKHOUSE: f"SELECT line FROM events WHERE {condition} ORDER BY seq {order}"}


def csv_lines(text: bytes) -> list[str]:
    """The rows of a CSV file, however it quotes its cells."""
    return ["\t".join(row) for row in csv.reader(io.StringIO(text.decode(), newline=""))]


def ask_ledger(node: AskedNode, events: Events, name: str, query: str) -> tuple[list[str], float]:
    """The answer's lines as ClickHouse writes them, and the seconds of CPU that they took, with those of an export."""
    began = node.cpu_seconds()
    if name == "csv":
        text = node.export_csv(STREAM, query.split(","))
        seconds = node.cpu_seconds() - began
        return csv_lines(text)[1:], seconds
    if name == "histogram":
        samples = (sample for series in node.series(query, **events.hourly()) for sample in series["values"])
        lines = [f"{round(end) - HOUR}\t{count}" for end, count in samples]
    elif name in ("count", "other"):
        groups = node.series(query, time=events.end_ns())
        lines = sorted(f"{''.join(series['metric'].values())}\t{series['value'][1]}" for series in groups)
    elif name == "denied":
        lines = list(itertools.islice(node.events(query, "desc", NEWEST), NEWEST))
    else:
        lines = list(node.events(query))
    return lines, node.cpu_seconds() - began


def audit_tables(file: Path) -> list[str]:
    """A table of the lines with their times and a text index, and one of the columns, each merged into one part."""
    own_time = f"parseDateTime64BestEffort(JSONExtractString(line, '{TIME_FIELD}'), 6, 'UTC')"
    return [
        LINES_TABLE,
        f"INSERT INTO events SELECT rowNumberInAllBlocks(), {own_time}, line"
        f" FROM file('{quoted(file)}', LineAsString) SETTINGS max_threads = 1, input_format_parallel_parsing = 0",
        "OPTIMIZE TABLE events FINAL",
        COLUMNS_TABLE,
        f"INSERT INTO fields {PARSED} SELECT seq, time, {PARSED_COLUMNS} FROM events",
        "OPTIMIZE TABLE fields FINAL",
    ]


class ClickHouse:
    """The tables that some statements make."""

    def __init__(self, data: Path, statements: list[str]) -> None:
        self._connection = importlib.import_module("chdb").connect(str(data))
        for statement in (*statements, "SET use_query_condition_cache = 0"):
            self._connection.query(statement)

    def close(self) -> None:
        self._connection.close()

    def part_bytes(self, table: str, kind: str) -> int:
        return int(self.ask("", f"SELECT sum({kind}) FROM system.parts WHERE active AND table = '{table}'")[0][0])

    def ask(self, name: str, query: str) -> tuple[list[str], float]:
        """The answer's lines, and the seconds of CPU that they took."""
        began = time.process_time()
        answer = self._connection.query(query, "CSV" if name == "csv" else "TabSeparatedRaw")
        seconds = time.process_time() - began
        return csv_lines(answer.bytes()) if name == "csv" else answer.bytes().decode().split("\n")[:-1], seconds


Ask = Callable[[str, str], tuple[list[str], float]]


def measure(
    systems: dict[str, Ask], repeats: dict[str, int], queries_of: Callable[[str], dict[str, str]], rounds: int
) -> dict[str, Any]:
    """For each question and system, the mean CPU time of every round. The systems take turns at being first."""
    results: dict[str, dict[str, list[float]]] = {name: {} for name in repeats}
    # Round 0 warms all up, and does not count.
    for number in range(rounds + 1):
        for name, times in repeats.items():
            figures: dict[str, list[float]] = {}
            for _ in range(times):
                queries, answers = queries_of(name), {}
                for system in list(queries)[:: -1 if number % 2 else 1]:
                    answers[system], seconds = systems[system](name, queries[system])
                    figures.setdefault(system, []).append(seconds * 1000)
                for system, lines in answers.items():
                    if lines != answers[OURS]:
                        counts = f"{len(answers[OURS])} lines and {len(lines)} in {system}"
                        raise RuntimeError(f"the answers differ, with {counts}: {queries[OURS]}")
                figures.setdefault("lines", []).append(len(answers[OURS]))
            if number:
                for figure, values in figures.items():
                    results[name].setdefault(figure, []).append(statistics.mean(values))
        print(f"round {number} of {rounds}: all answers are equal", file=sys.stderr, flush=True)
    return results


def compare(file: Path, megabytes: int, rounds: int, data: Path) -> dict[str, Any]:
    """Loads both systems with the same events, and measures."""
    if importlib.util.find_spec("chdb") is None:
        raise RuntimeError("--search needs ClickHouse: pip install chdb")
    send, chance = [BIN / "scribe-loadgen", "events", "--yes", "--file"], random.Random(1)
    with (
        tempfile.TemporaryDirectory(prefix="scribe-peers-", dir=data) as scratch,
        our_node(data) as ((url, pid, place),),
    ):
        events = copy_events(events_in(file), megabytes * 1_000_000, Path(scratch, "events.ndjson"), chance)
        node = AskedNode(url, pid)
        node.set_stream(STREAM, time_field=TIME_FIELD, columns=COLUMNS)
        # One connection keeps the order, and --storage seals.
        output_of(*send, events.file, "--stream", STREAM, "--connections", 1, "--storage", "--url", url)
        with closing(ClickHouse(Path(scratch, "clickhouse"), audit_tables(events.file))) as peer:
            os.sync()
            node.wait_for_filters()
            ours = partial(ask_ledger, node, events)
            systems: dict[str, Ask] = {OURS: ours, CLICKHOUSE: peer.ask, WITH_COLUMNS: peer.ask}
            repeats = {name: times for name, (_, _, times) in QUESTIONS.items()}
            return {
                "file": file.name,
                "events": events.count,
                "bytes": events.file.stat().st_size,
                "filter_bytes": bytes_in(place, "data/search/*"),
                "text_index_bytes": peer.part_bytes("events", "secondary_indices_compressed_bytes"),
                "column_bytes": peer.part_bytes("fields", "bytes_on_disk"),
                "rounds": rounds,
                "chdb": importlib.metadata.version("chdb"),
                "cpu_ms": measure(systems, repeats, partial(question, events=events, chance=chance), rounds),
            }


def table(document: dict[str, Any]) -> str:
    """All that was measured, in Markdown."""
    lines = [
        f"{document['events']:,} events, {document['bytes'] / 1e6:.0f} MB, copied from {document['file']}; "
        f"{os.cpu_count()} cores; medians and ranges of {document['rounds']} rounds. "
        f"ClickHouse ran embedded (chdb {document['chdb']}), and gave the same answers. "
        "Times are ms of CPU; at a ratio above 1, Scribe Ledger takes more.",
        "",
        "| question | lines | Scribe Ledger | ClickHouse, raw lines | by | ratio | ClickHouse, columns | ratio |",
        "|---|--:|--:|--:|---|--:|--:|--:|",
    ]
    for name, (title, method, _) in QUESTIONS.items():
        result = document["cpu_ms"][name]
        ours, raw, columns = result[OURS], result[CLICKHOUSE], result.get(WITH_COLUMNS, [])
        to_raw, to_columns = ([own / other for own, other in zip(ours, theirs)] for theirs in (raw, columns))
        cells = [spread(ours), spread(raw), method, spread(to_raw), spread(columns), spread(to_columns)]
        lines.append(f"| {title} | {statistics.median(result['lines']):,.0f} | {' | '.join(cells)} |")
    ours, index, columns = (
        document[name] / document["bytes"] for name in ("filter_bytes", "text_index_bytes", "column_bytes")
    )
    sizes = f"ClickHouse's text index {index:.2%} and its columns {columns:.2%}"
    return "\n".join([*lines, "", f"Search filters with their columns take {ours:.2%} of the raw bytes, {sizes}."])
