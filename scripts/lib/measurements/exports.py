"""The exports that are held to a ratio: five fields of audit events as CSV and as Parquet."""

from __future__ import annotations

import importlib
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import peer_logs
from audit_events import COLUMNS, CSV_COLUMNS, STREAM, TIME_FIELD
from local_nodes import Node, output_of
from peer_log_stores import VICTORIA_LOGS
from peer_records import CLICKHOUSE
from peer_search import COLUMNS_TABLE, CSV_FROM_COLUMNS, PARSED, PARSED_COLUMNS, Ask, csv_lines
from peer_systems import OURS

from measurements.comparing import Plan, Rounds, Settings, chosen
from measurements.ingestion import Run, hold, new_run
from measurements.searches import Searches, asked, beside_victorialogs, to_stream

CSV, PARQUET, FOLDER = "an export of five fields as CSV", "as Parquet", "as a folder by day"


def export(node: Node, *flags: object) -> tuple[bytes, float]:
    """What the command prints, and the CPU seconds of both processes."""
    command = [node.programs / "scribe", "--server", node.url, "export", "--stream", STREAM]
    began = asked(node).cpu_seconds()
    printed = output_of(*command, "--columns", ",".join(CSV_COLUMNS), *flags)
    return printed, asked(node).cpu_seconds() - began


def as_csv(node: Node, *_: str) -> tuple[list[str], float]:
    text, seconds = export(node, "--csv")
    return csv_lines(text)[1:], seconds


def as_parquet(node: Node, name: str, flags: list[str], *_: str) -> tuple[list[str], float]:
    """The rows as the CSV spells them. The events lie within one day, so a folder keeps their order."""
    with tempfile.TemporaryDirectory() as scratch:
        seconds = export(node, *flags, Path(scratch, name))[1]
        table = importlib.import_module("pyarrow.parquet").read_table(Path(scratch, name), columns=CSV_COLUMNS)
    rows = zip(*(column.to_pylist() for column in table.columns))
    return [
        "\t".join([f"{time:%Y-%m-%dT%H:%M:%S.%f}Z", *("" if cell is None else str(cell) for cell in cells)])
        for time, *cells in rows
    ], seconds


def audit_nodes(shared: Searches) -> dict[str, Node]:
    settings: dict[str, Settings] = {STREAM: {"time_field": TIME_FIELD, "columns": COLUMNS}}
    return shared.stack.enter_context(shared.nodes(settings, to_stream(STREAM, shared.audit())))


def clickhouse(shared: Searches) -> None:
    nodes = audit_nodes(shared)
    peer = shared.load_clickhouse("lines", "line String", "LineAsString", shared.audit())
    own_time = "parseDateTime64BestEffort(parsed.1, 6, 'UTC')"
    for statement in (
        COLUMNS_TABLE,
        f"INSERT INTO fields {PARSED} SELECT rowNumberInAllBlocks(), {own_time}, {PARSED_COLUMNS} FROM lines",
        "OPTIMIZE TABLE fields FINAL",
    ):
        peer.ask("", statement)

    def in_one_order(ask: Ask, _: str, query: str) -> tuple[list[str], float]:
        lines, seconds = ask("csv", query)
        return sorted(lines), seconds

    systems: dict[str, Ask] = {OURS + build: partial(as_csv, node) for build, node in nodes.items()}
    systems[CLICKHOUSE] = peer.ask
    ordered: dict[str, Ask] = {system: partial(in_one_order, ask) for system, ask in systems.items()}
    hold(*shared.compare(CSV, ordered, CSV_FROM_COLUMNS, 2), OURS, CLICKHOUSE, 4.0)


def in_each_form(shared: Searches) -> tuple[Rounds, str]:
    node = audit_nodes(shared)[""]
    systems: dict[str, Ask] = {
        OURS: partial(as_csv, node),
        PARQUET: partial(as_parquet, node, "audit.parquet", []),
        FOLDER: partial(as_parquet, node, "audit", ["--partition", "day"]),
    }
    return shared.compare(CSV, systems)


def parquet(shared: Searches) -> None:
    results, figure = in_each_form(shared)
    hold(results, figure, PARQUET, OURS, 2.0)
    hold(results, figure, FOLDER, OURS, None)


def typed_export(plan: Plan) -> Rounds:
    """The CPU time of an event in an export of five fields: as CSV, as typed Parquet, and as a folder by day."""
    with ExitStack() as stack:
        shared = Searches(Run.of(plan), stack)
        (results, figure), events = in_each_form(shared), sum(body.count(b"\n") for body in shared.audit())
    sides = {"csv": OURS, "parquet": PARQUET, "folder": FOLDER}
    return {name: {"cpu_us": [1000 * ms / events for ms in results[side][figure]]} for name, side in sides.items()}


def victorialogs(shared: Searches) -> None:
    queries = {OURS: ",".join(CSV_COLUMNS), VICTORIA_LOGS: peer_logs.logsql("csv", [], "0" * 9, "")}
    beside_victorialogs(shared, {"csv": 2}, lambda _: queries, 1.8)


CASES: dict[str, Callable[[Searches], None]] = {
    "clickhouse": clickhouse,
    "victorialogs": victorialogs,
    "parquet": parquet,
}


def exports(*cases: str, rounds: int = 3, scale: float = 1.0, keep: str = "") -> None:
    """Whether an export of five fields of audit events stays within its ratio of CPU time, for both processes.

    clickhouse    as CSV ÷ ClickHouse's typed columns: at most 4.0
    victorialogs  as CSV ÷ victoria-logs, if that is on PATH: at most 1.8
    parquet       as typed Parquet ÷ as CSV: at most 2.0; and as a folder by day, without a bound

    The rows have to be equal. With OLD_BIN, the CSV is compared with the last release's, too. --scale multiplies the
    number of events, and --keep names a directory that keeps them for later runs. Needs chdb and pyarrow.
    """
    with new_run(rounds, scale, keep) as run, ExitStack() as stack:
        shared = Searches(run, stack)
        for name in chosen(cases, CASES):
            CASES[name](shared)
