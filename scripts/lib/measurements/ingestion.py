"""The ways in that are held to a ratio: OpenTelemetry, Loki's JSON, large requests, and the lasting rate."""

from __future__ import annotations

import json
import os
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from pathlib import Path
from statistics import median

import peer_search
from asked_node import AskedNode
from audit_events import COLUMNS, HOUR, SELECTOR, START, STREAM, TIME_FIELD
from cold_ledger import lines_of
from local_nodes import BIN, Node, new_nodes, old_programs, output_of
from peer_clickhouse import quoted
from peer_log_stores import LABEL_SETS, push_body, requests_of
from peer_records import CLICKHOUSE, INPUT_BYTES_DEFAULT, MEMORY, REQUEST_BYTES_MAX, SENDERS, Comparison
from peer_systems import OURS
from pod_logs import REQUEST_RECORDS, otlp_requests, small_lines
from rounds import ratios, spread

from measurements import tables
from measurements.comparing import QUICK_DIVISOR, Figures, Plan, Rounds, Settings, chosen, compare, judge, load
from measurements.headline import AUDIT_EVENT_BYTES

SMALL_EVENTS, PUSHED_EVENTS, REQUEST_EVENTS = 200_000, 160_000, 4_096
CPU, KEPT, RATE, COUNT = "CPU µs an event", "bytes kept an event", "lasting events/s", "CPU ms for a count"
PROTOBUF, PUSH = "application/x-protobuf", "/loki/api/v1/push"
# As docs/senders.md recommends, and four columns for the same lines without an envelope.
OTLP_SETTINGS: Settings = {
    "line_field": "body",
    "time_field": "timeUnixNano",
    "columns": ["service_name", "severity_text", "user", "__line__"],
}
NDJSON_SETTINGS: Settings = {"time_field": "time", "columns": ["service", "level", "user", "path"]}
LOKI_SETTINGS: Settings = {"time_field": "time"}
# The same for the samples of `Plan.events`.
SAMPLE_SETTINGS: dict[str, Settings] = {
    "small": {"time_field": "time_hour"},
    "audit": {"time_field": "requestReceivedTimestamp", "columns": [*COLUMNS, "objectRef.namespace"]},
}
# The bounds on gains hold against this release. Against a later one, `regressions` judges.
SLOWER_RELEASE = "0.1.6"
OLD = " with OLD_BIN"


@dataclass
class Sent:
    """Requests with so many events in all, and the settings of their stream. `suffix` follows the stream's URL."""

    bodies: list[bytes]
    events: int
    settings: Settings
    content_type: str
    suffix: str = ""

    def store(self, node: Node) -> Figures:
        """Measure until all events are sealed, filtered, archived and converted."""
        asked = AskedNode(node.url, node.process.pid)
        asked.set_stream(STREAM, **self.settings)
        began = asked.cpu_seconds()
        requests = [(f"/api/v1/events/{STREAM}{self.suffix}", body) for body in self.bodies]
        kept_kib = tables.fill(node, requests, self.content_type)[tables.KEPT]
        seconds = asked.cpu_seconds() - began
        if (sealed := node.status()["records"]["sealed"]) < self.events:
            raise RuntimeError(f"{sealed} of {self.events} events are stored")
        # The times of arrival move the bytes a little.
        return {CPU: 1e6 * seconds / self.events, KEPT: round(1024 * kept_kib / self.events, 1)}

    def cost(self, programs: Path) -> Figures:
        with new_nodes(1, programs=programs) as (node,):
            return self.store(node)


@dataclass
class Run:
    """The sizes of a check, the directory of its input, and its builds by what they add to a side's name."""

    rounds: int
    scale: float
    place: Path
    builds: dict[str, Path] = field(default_factory=lambda: {"": BIN})

    @classmethod
    def of(cls, plan: Plan) -> Run:
        """For the published figures."""
        return cls(plan.rounds, 1 / QUICK_DIVISOR if plan.is_quick else 1, plan.scratch)

    def count(self, full: int) -> int:
        return max(1, round(full * self.scale))

    def audit_file(self) -> Path:
        return Plan(False, self.place).events("audit")

    def bodies(self, name: str, make: Callable[[], Iterable[bytes]]) -> list[bytes]:
        """Make them, unless an earlier run has left them."""
        if not (folder := self.place / name).exists():
            unfinished = Path(tempfile.mkdtemp(dir=self.place))
            for number, body in enumerate(make()):
                (unfinished / f"{number:06}").write_bytes(body)
            unfinished.rename(folder)
        return [file.read_bytes() for file in sorted(folder.iterdir())]

    def ndjson(self) -> Sent:
        def make() -> Iterable[bytes]:
            lines = small_lines(count)
            return (b"\n".join([*lines[at : at + REQUEST_RECORDS], b""]) for at in range(0, count, REQUEST_RECORDS))

        count = self.count(SMALL_EVENTS)
        return Sent(self.bodies(f"ndjson-{count}", make), count, NDJSON_SETTINGS, "application/x-ndjson")

    def otlp(self, attributes: int) -> Sent:
        count = self.count(SMALL_EVENTS)
        bodies = self.bodies(f"otlp-{attributes}-{count}", lambda: otlp_requests(small_lines(count), attributes))
        return Sent(bodies, count, OTLP_SETTINGS, PROTOBUF, "/v1/logs")

    def pushes(self, name: str, body_of: Callable[[list[bytes]], bytes], content_type: str) -> Sent:
        lines = lines_of(self.audit_file())[: self.count(PUSHED_EVENTS)]
        bodies = self.bodies(f"loki-{name}-{len(lines)}", lambda: map(body_of, requests_of(lines)))
        return Sent(bodies, len(lines), LOKI_SETTINGS, content_type, PUSH)

    def loki(self) -> Sent:
        return self.pushes("protobuf", push_body, PROTOBUF)

    def lasting(self, batch: int, settings: Settings, programs: Path) -> Figures:
        with new_nodes(1, programs=programs) as (node,):
            if settings:
                AskedNode(node.url, node.process.pid).set_stream(STREAM, **settings)
            flags = ["--stream", STREAM, "--batch", batch, "--connections", SENDERS, "--lasting", "--url", node.url]
            report = load("events", "--file", self.audit_file(), "--count", self.lasting_events(), *flags)
            return {RATE: report["lasting_records_per_sec"]}

    def lasting_events(self) -> int:
        return self.count(2 * INPUT_BYTES_DEFAULT // AUDIT_EVENT_BYTES)

    def compare(self, sides: Mapping[str, Callable[[Path], Figures]]) -> Rounds:
        """Measure each side with each build, and print the figures."""
        each = {name + build: partial(sides[name], self.builds[build]) for name in sides for build in self.builds}
        return shown(compare(each, self.rounds, lambda measure: measure()))

    def has_slower_release(self) -> bool:
        return OLD in self.builds and SLOWER_RELEASE.encode() in output_of(self.builds[OLD] / "scribe", "-V").split()


@contextmanager
def new_run(rounds: int, scale: float, keep: str) -> Iterator[Run]:
    """Its input is in the directory `keep`, or else in a temporary one."""
    with tempfile.TemporaryDirectory() as scratch:
        run = Run(rounds, scale, Path(keep or scratch))
        run.place.mkdir(parents=True, exist_ok=True)
        if os.environ.get("OLD_BIN"):
            run.builds[OLD] = old_programs()
        yield run


def shown(results: Rounds) -> Rounds:
    """Print each side's figures, with their ratios to those of the last release."""
    for side, figures in results.items():
        for figure, values in figures.items():
            old = results.get(side + OLD, {}).get(figure)
            to_old = f"; ÷ OLD_BIN: {spread(ratios(zip(values, old)))}" if old else ""
            print(f"     {side}, {figure}: {spread(values)}{to_old}", flush=True)
    return results


def hold(results: Rounds, figure: str, side: str, other: str, bound: float | None) -> None:
    """Judge the median of the rounds' ratios. A rate has to reach its bound, and a cost to stay within it."""
    found = ratios(zip(results[side][figure], results[other][figure]))
    what = f"{figure}, {side} ÷ {other}: {spread(found)}"
    if bound is None:
        print(f"     {what}", flush=True)
    elif figure == RATE:
        judge(median(found) >= bound, f"{what}, at least {bound}")
    else:
        judge(median(found) <= bound, f"{what}, at most {bound}")


def otlp(attributes: int, bound: float | None, run: Run) -> None:
    side = f"OTLP with {attributes} resource attributes"
    results = run.compare({side: run.otlp(attributes).cost, "NDJSON": run.ndjson().cost})
    hold(results, CPU, side, "NDJSON", bound)
    if run.has_slower_release():
        hold(results, KEPT, side, side + OLD, 1.0)


def otlp_count(run: Run) -> None:
    """A count by a field of the records' bodies that is no column. The answers have to be equal."""

    def ask(node: AskedNode, _: str, query: str) -> tuple[list[str], float]:
        began = node.cpu_seconds()
        groups = node.series(query, time=int(START.timestamp()) + 24 * HOUR - 1)
        seconds = node.cpu_seconds() - began
        return sorted(f"{series['metric'].get('method')}\t{series['value'][1]}" for series in groups), seconds

    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (scratch / "lines").write_bytes(b"".join(run.ndjson().bodies))
        statements = [
            "CREATE TABLE events (line String CODEC(ZSTD(1))) ENGINE = MergeTree ORDER BY tuple()",
            f"INSERT INTO events SELECT line FROM file('{quoted(scratch / 'lines')}', LineAsString)",
            "OPTIMIZE TABLE events FINAL",
        ]
        peer = stack.enter_context(closing(peer_search.ClickHouse(scratch / "clickhouse", statements)))
        systems: dict[str, peer_search.Ask] = {CLICKHOUSE: peer.ask}
        for build, programs in run.builds.items():
            (node,) = stack.enter_context(new_nodes(1, programs=programs))
            run.otlp(8).store(node)
            systems[OURS + build] = partial(ask, AskedNode(node.url, node.process.pid))
        queries = dict.fromkeys(systems, f"sum by (method) (count_over_time({SELECTOR} | json [1d]))")
        queries[CLICKHOUSE] = "SELECT JSONExtractString(line, 'method') AS m, count() FROM events GROUP BY m ORDER BY m"
        times = peer_search.measure(systems, {COUNT: 1}, lambda _: queries, run.rounds)[COUNT]
    hold(shown({system: {COUNT: times[system]} for system in systems}), COUNT, OURS, CLICKHOUSE, 1.0)


def json_push(lines: list[bytes]) -> bytes:
    """The entries of `push_body`, in Loki's JSON."""

    def entry(line: bytes) -> list[str]:
        time = datetime.fromisoformat(json.loads(line)[TIME_FIELD].replace("Z", "+00:00"))
        return [f"{int(time.timestamp())}{time.microsecond:06}000", line.decode()]

    streams = [
        {"stream": {"job": STREAM, "source": str(source)}, "values": list(map(entry, lines[source::LABEL_SETS]))}
        for source in range(min(LABEL_SETS, len(lines)))
    ]
    return json.dumps({"streams": streams}, separators=(",", ":"), ensure_ascii=False).encode()


def loki_json(run: Run) -> None:
    as_json, as_protobuf = run.pushes("json", json_push, "application/json"), run.loki()
    results = run.compare({"Loki's JSON": as_json.cost, "Loki's protobuf": as_protobuf.cost})
    hold(results, CPU, "Loki's JSON", "Loki's protobuf", 1.15)


def large_requests(run: Run) -> None:
    batches = {"48 MiB a request": REQUEST_BYTES_MAX // AUDIT_EVENT_BYTES, "4,096 a request": REQUEST_EVENTS}
    results = run.compare({side: partial(run.lasting, batch, {}) for side, batch in batches.items()})
    hold(results, RATE, "48 MiB a request", "4,096 a request", 0.92)


def lasting_rate(side: str, settings: Settings, bound: float | None, run: Run) -> None:
    if OLD not in run.builds:
        sys.exit("set OLD_BIN to compare the lasting rate with the last release")
    results = run.compare({side: partial(run.lasting, REQUEST_EVENTS, settings)})
    hold(results, RATE, side, side + OLD, bound if run.has_slower_release() else None)


def clickhouse(run: Run) -> None:
    with tempfile.TemporaryDirectory(dir=MEMORY if MEMORY.is_dir() else None) as scratch:
        peer = Comparison(run.audit_file(), Path(tempfile.gettempdir()), Path(scratch), run.lasting_events())
        peer.write_bodies("events")
        sides: dict[str, Callable[[], Figures]] = {
            OURS: partial(run.lasting, REQUEST_EVENTS, {}, BIN),
            CLICKHOUSE: lambda: {RATE: peer.clickhouse("events")["in"]},
        }
        hold(shown(compare(sides, run.rounds, lambda measure: measure())), RATE, OURS, CLICKHOUSE, None)


CASES: dict[str, Callable[[Run], None]] = {
    "otlp": partial(otlp, 8, 3.0),
    "otlp-24": partial(otlp, 24, None),
    "otlp-count": otlp_count,
    "loki-json": loki_json,
    "large-requests": large_requests,
    "rate": partial(lasting_rate, "audit events", {}, 1.15),
    "rate-time-field": partial(lasting_rate, "audit events with a time field", {"time_field": TIME_FIELD}, None),
    "clickhouse": clickhouse,
}


def ingestion(*cases: str, rounds: int = 5, scale: float = 1.0, keep: str = "") -> None:
    """Whether each way in stays within its ratio to the plain one, with the settings that the manual recommends.

    otlp             CPU time of small records from pods with 8 resource attributes ÷ NDJSON: at most 3.0
    otlp-24          the same with 24 attributes, without a bound
    otlp-count       CPU time of a count by a field of their bodies ÷ ClickHouse parsing each line: at most 1.0
    loki-json        CPU time of audit events in Loki's JSON ÷ in its protobuf: at most 1.15
    large-requests   lasting rate at 48 MiB a request ÷ at 4,096 events: at least 0.92
    rate             lasting rate at 4,096 events ÷ OLD_BIN: at least 1.15 if that is 0.1.6
    rate-time-field  the same with a time field, without a bound
    clickhouse       lasting rate at 4,096 events ÷ ClickHouse, without a bound

    With OLD_BIN, the other figures are compared with the last release, too. An event's CPU time includes its
    conversion. --scale multiplies the numbers of events, and --keep names a directory that keeps the requests for
    later runs. Needs the packages chdb, opentelemetry-sdk and opentelemetry-exporter-otlp-proto-http.
    """
    with new_run(rounds, scale, keep) as run:
        for name in chosen(cases, CASES):
            CASES[name](run)
