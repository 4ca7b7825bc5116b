"""The questions that are held to a ratio: numbers, counts, text, reads by time, and the panels of a dashboard."""

from __future__ import annotations

import hashlib
import json
import os
import random
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from statistics import median
from uuid import UUID

import peer_logs
from asked_node import AskedNode
from audit_events import GRAFANA_HISTOGRAM, SELECTOR, START, STREAM, TIME_FIELD, copy_events
from cold_ledger import lines_of
from local_nodes import SAMPLE, Node, new_nodes, output_of
from nginx_lines import nginx_lines
from peer_clickhouse import quoted
from peer_log_stores import HOURS, LOG_STORES, VICTORIA_LOGS, ScribeLedger, VictoriaLogs, requests_of
from peer_records import CLICKHOUSE
from peer_search import NEWEST, TIME, Ask, ClickHouse, measure
from peer_systems import OURS, find, our_node, started
from pod_logs import SERVICES, STEP_MICROS, small_lines

from measurements import tables
from measurements.comparing import AUDIT_BYTES, Plan, Rounds, Settings, chosen, missed
from measurements.ingestion import OLD, PUSH, Run, hold, new_run, shown

SMALL_EVENTS, TEXT_EVENTS, OTHER_STREAMS = 1_000_000, 300_000, 6
START_NS, MINUTE_NS = int(START.timestamp()) * 10**9, 60 * 10**9
# A window includes its end, so these windows are whole minutes and a whole day.
DAY: Settings = {"time": START_NS + HOURS * 60 * MINUTE_NS - 1}
MINUTES: Settings = {"start": START_NS + MINUTE_NS - 1, "end": START_NS + 60 * MINUTE_NS - 1, "step": "1m"}
BY_TIME: Settings = {"time_field": "time"}
BY_LINE: Settings = {"time_field": "__line__"}
TYPED_COLUMNS = f"""{TIME}, level LowCardinality(String), service LowCardinality(String),
    method LowCardinality(String), user String, path String, took Float64, trace_id String"""
STATUS_GROUP = r'" (?P<status>\d{3}) '
ALL_GROUPS = r'^(\S+) \S+ \S+ \[([^\]]+)\] "(\S+) (\S+) [^"]*" (?P<status>\d{3}) (\d+) "([^"]*)" "([^"]*)"'

Answer = Callable[[AskedNode], list[str]]


def samples(query: str, times: Settings, node: AskedNode) -> list[str]:
    """A line for each sample: its labels' values, its minute in a range, and its value."""
    return sorted(
        "\t".join([*series["metric"].values(), *([str(round(end) - 60)] if "step" in times else []), value])
        for series in node.series(query, **times)
        for end, value in series.get("values") or [series["value"]]
    )


def newest(selector: str, node: AskedNode) -> list[str]:
    """As Grafana asks for them."""
    answer = node.get("/api/loki/api/v1/query_range", query=selector, start=START_NS, end=DAY["time"], limit=NEWEST)
    return sorted(json.dumps(entry) for stream in answer["data"]["result"] for entry in stream["values"])


def rounded(lines: list[str]) -> list[str]:
    """Two systems add in different orders."""
    return sorted(f"{group}\t{float(value):.9g}" for group, _, value in (line.rpartition("\t") for line in lines))


def values_only(lines: list[str]) -> list[str]:
    """Two systems break ties differently."""
    return sorted(line.rpartition("\t")[2] for line in lines)


def timed(node: AskedNode, answer: Answer) -> Ask:
    def ask(name: str, _: str) -> tuple[list[str], float]:
        began = node.cpu_seconds()
        lines = answer(node)
        seconds = node.cpu_seconds() - began
        if not lines:
            raise RuntimeError(f"the answer is empty: {name}")
        return lines, seconds

    return ask


def in_form(form: Callable[[list[str]], list[str]], ask: Ask, name: str, query: str) -> tuple[list[str], float]:
    lines, seconds = ask(name, query)
    return form(lines), seconds


def asked(node: Node) -> AskedNode:
    return AskedNode(node.url, node.process.pid, node.programs)


def to_stream(stream: str, bodies: Iterable[bytes]) -> list[tables.Request]:
    return [(f"/api/v1/events/{stream}", body) for body in bodies]


def as_bodies(lines: Iterable[bytes]) -> Iterator[bytes]:
    return (b"\n".join([*some, b""]) for some in requests_of(lines))


@dataclass
class Searches:
    """A run, and the systems that several of its cases ask."""

    run: Run
    stack: ExitStack

    def lines(self, name: str, full: int, make: Callable[[int], Iterable[bytes]]) -> list[bytes]:
        """Request bodies with the lines that `make` gives for a count."""
        count = self.run.count(full)
        return self.run.bodies(f"searched-{name}-{count}", lambda: as_bodies(make(count)))

    def small(self, full: int = SMALL_EVENTS) -> list[bytes]:
        return self.lines("small", full, small_lines)

    def audit(self) -> list[bytes]:
        """The events of the published comparison with VictoriaLogs."""

        def make(size: int) -> list[bytes]:
            with tempfile.TemporaryDirectory() as scratch:
                return lines_of(copy_events(lines_of(SAMPLE), size, Path(scratch, "all"), random.Random(1), HOURS).file)

        return self.lines("audit", AUDIT_BYTES, make)

    @contextmanager
    def nodes(self, settings: Mapping[str, Settings], requests: list[tables.Request]) -> Iterator[dict[str, Node]]:
        """A node of each build, with the events sealed and converted."""
        with ExitStack() as stack:
            nodes = {}
            for build, programs in self.run.builds.items():
                (nodes[build],) = stack.enter_context(new_nodes(1, programs=programs))
                for pattern, own in settings.items():
                    asked(nodes[build]).set_stream(pattern, **own)
                tables.fill(nodes[build], requests)
            yield nodes

    @cached_property
    def small_nodes(self) -> dict[str, Node]:
        return self.stack.enter_context(self.nodes({STREAM: BY_TIME}, to_stream(STREAM, self.small())))

    @cached_property
    def clickhouse(self) -> ClickHouse:
        """A process can have only one."""
        scratch = self.stack.enter_context(tempfile.TemporaryDirectory())
        settings = ["SET date_time_input_format = 'best_effort'"]
        return self.stack.enter_context(closing(ClickHouse(Path(scratch), settings)))

    def load_clickhouse(self, table: str, columns: str, form: str, bodies: list[bytes]) -> ClickHouse:
        with tempfile.NamedTemporaryFile() as file:
            file.writelines(bodies)
            file.flush()
            for statement in (
                f"CREATE OR REPLACE TABLE {table} ({columns}) ENGINE = MergeTree ORDER BY tuple()",
                f"INSERT INTO {table} FROM INFILE '{quoted(file.name)}' FORMAT {form}",
                f"OPTIMIZE TABLE {table} FINAL",
            ):
                self.clickhouse.ask("", statement)
        return self.clickhouse

    @cached_property
    def typed_columns(self) -> ClickHouse:
        return self.load_clickhouse("events", TYPED_COLUMNS, "JSONEachRow", self.small())

    def compare(self, what: str, systems: dict[str, Ask], sql: str = "", repeats: int = 1) -> tuple[Rounds, str]:
        """Measure and print the systems, whose answers have to be equal. Returns the name of the figure, too."""
        figure = f"CPU ms for {what}"
        times = measure(systems, {figure: repeats}, lambda _: dict.fromkeys(systems, sql or what), self.run.rounds)
        return shown({system: {figure: times[figure][system]} for system in systems}), figure


def each_build(nodes: Mapping[str, Node], answer: Answer, side: str = OURS) -> dict[str, Ask]:
    return {side + build: timed(asked(node), answer) for build, node in nodes.items()}


@dataclass
class Typed:
    """A question about small events of which no column is declared, against ClickHouse's typed columns."""

    what: str
    bound: float
    logql: str
    sql: str
    times: Settings | None = None
    form: Callable[[list[str]], list[str]] = rounded

    def compare(self, searches: Searches) -> tuple[Rounds, str]:
        systems = each_build(searches.small_nodes, partial(samples, self.logql, self.times or DAY))
        systems[CLICKHOUSE] = searches.typed_columns.ask
        in_one_form: dict[str, Ask] = {system: partial(in_form, self.form, ask) for system, ask in systems.items()}
        return searches.compare(self.what, in_one_form, self.sql, 2)

    def check(self, searches: Searches) -> None:
        hold(*self.compare(searches), OURS, CLICKHOUSE, self.bound)


def regexp(searches: Searches) -> None:
    bodies = searches.lines("nginx", TEXT_EVENTS, nginx_lines)
    peer = searches.load_clickhouse("lines", "line String CODEC(ZSTD(1))", "LineAsString", bodies)
    with searches.nodes({STREAM: BY_LINE}, to_stream(STREAM, bodies)) as nodes:
        for what, pattern, bound in (("a short pattern", STATUS_GROUP, 2.5), ("a whole line", ALL_GROUPS, None)):
            logql = f"sum by (status) (count_over_time({SELECTOR} | regexp `{pattern}` [1d]))"
            # `extract` gives the first group.
            one_group = pattern.replace("(", "(?:").replace("(?:?P<status>", "(")
            sql = f"SELECT extract(line, '{quoted(one_group)}') AS s, count() FROM lines GROUP BY s ORDER BY s"
            systems = each_build(nodes, partial(samples, logql, DAY)) | {CLICKHOUSE: peer.ask}
            hold(*searches.compare(f"a count by a group of {what}", systems, sql), OURS, CLICKHOUSE, bound)


def logfmt_lines(count: int) -> Iterator[bytes]:
    for line in small_lines(count):
        yield " ".join(f"{name}={value}" for name, value in json.loads(line).items()).encode()


def pushes(bodies: list[bytes]) -> Iterator[bytes]:
    """Each request has a label set for each service, as a shipper in Kubernetes gives them."""

    def labels(number: int) -> dict[str, str]:
        app, node = f"app-{number}", f"ip-10-0-{number % 5}-17.eu-west-1.compute.internal"
        pod = f"{app}-7d9c5b6f48-x{number:04}"
        return {"app": app, "container": "app", "job": f"shop/{app}", "namespace": "shop", "node": node, "pod": pod}

    time_ns = START_NS
    for body in bodies:
        entries = [[str(time_ns := time_ns + 1_000 * STEP_MICROS), line.decode()] for line in body.splitlines()]
        streams = [{"stream": labels(n), "values": entries[n::SERVICES]} for n in range(SERVICES)]
        yield json.dumps({"streams": streams}).encode()


def logfmt(searches: Searches) -> None:
    def count(stream: str) -> Answer:
        return partial(samples, f'sum by (level) (count_over_time({{stream="{stream}"}} | logfmt [1d]))', DAY)

    text = searches.lines("logfmt", TEXT_EVENTS, logfmt_lines)
    pushed = searches.run.bodies(f"searched-pushes-{searches.run.count(TEXT_EVENTS)}", lambda: pushes(text))
    requests = to_stream("text", text) + to_stream(f"pushed{PUSH}", pushed)
    with searches.nodes({"text": BY_LINE, "pushed": BY_TIME}, requests) as nodes:
        systems = each_build(nodes, count("pushed")) | each_build(nodes, count("text"), "as text")
        hold(*searches.compare("a count by a logfmt field of pushed entries", systems), OURS, "as text", 2.0)


def newest_beside_others(searches: Searches) -> None:
    """A second node stays as the first one was before, so that the two can take turns."""
    bodies, answer = searches.small(TEXT_EVENTS), partial(newest, SELECTOR)
    load = partial(searches.nodes, {STREAM: BY_TIME}, to_stream(STREAM, bodies))
    with load() as nodes, load() as alone:
        systems, found = each_build(nodes, answer) | each_build(alone, answer, "alone"), []
        for number in range(1, OTHER_STREAMS + 1):
            for node in nodes.values():
                asked(node).set_stream(f"other-{number}", **BY_TIME)
                tables.fill(node, to_stream(f"other-{number}", bodies[:1]))
            found.append(searches.compare(f"the newest {NEWEST} beside {number} other streams", systems, repeats=3))
    worst = max(found, key=lambda each: median(each[0][OURS][each[1]]) / median(each[0]["alone"][each[1]]))
    hold(*worst, OURS, "alone", 2.0)


def export_by_time(searches: Searches) -> None:
    def export(node: Node, by: str, _: AskedNode) -> list[str]:
        flags = ["--stream", STREAM, "--values", "--by", by]
        lines = output_of(node.programs / "scribe", "--server", node.url, "export", *flags).splitlines()
        return [hashlib.sha256(b"\n".join(sorted(lines))).hexdigest()] if lines else []

    sets = {"small": ("time", searches.small(TEXT_EVENTS)), "audit": (TIME_FIELD, searches.audit())}
    for name, (field, bodies) in sets.items():
        with searches.nodes({STREAM: {"time_field": field}}, to_stream(STREAM, bodies)) as nodes:
            systems = {
                side + build: timed(asked(node), partial(export, node, by))
                for side, by in ((OURS, "time"), ("by arrival", "arrival"))
                for build, node in nodes.items()
            }
            hold(*searches.compare(f"an export of {name} events by time", systems), OURS, "by arrival", 2.5)


def beside_victorialogs(
    searches: Searches, repeats: dict[str, int], queries: Callable[[str], dict[str, str]], bound: float
) -> None:
    """Hold some of the published questions to a ratio."""
    system, place = LOG_STORES[VICTORIA_LOGS], Path(tempfile.gettempdir())
    if not (program := find(system.program)):
        print(f"NOT CHECKED: there is no {system.program} on PATH", flush=True)
        missed.extend([f"{system.title} is missing"] if os.environ.get("CHECK_ALL") else [])
        return
    with our_node(place) as (ours,), started(system, program, 1, place) as (theirs,):
        node, peer = ScribeLedger(*ours, pushed=False), VictoriaLogs(*theirs)
        for store in (node, peer):
            for body in searches.audit():
                store.send(body)
            store.settle()
        systems = {
            OURS: peer_logs.timed(node, partial(peer_logs.fields_answer, node)),
            VICTORIA_LOGS: peer_logs.timed(peer, partial(peer_logs.logsql_answer, peer)),
        }
        for name, times in measure(systems, repeats, queries, searches.run.rounds).items():
            figure = f"CPU ms for {peer_logs.QUESTIONS[name]}"
            hold(shown({side: {figure: times[side]} for side in systems}), figure, OURS, VICTORIA_LOGS, bound)


def victorialogs(searches: Searches) -> None:
    def queries(name: str) -> dict[str, str]:
        # A count names no event.
        anyone = (str(UUID(int=0)), "")
        return {OURS: peer_logs.logql(name, SELECTOR, *anyone), VICTORIA_LOGS: peer_logs.logsql(name, [], *anyone)}

    beside_victorialogs(searches, {"other": 3, "histogram": 3}, queries, 0.8)


def panels(selector: str) -> dict[str, Answer]:
    took = f"{selector} | json | unwrap took [1m]"
    by_minute = {
        "histogram": GRAFANA_HISTOGRAM.replace(SELECTOR, selector).replace("[1h]", "[1m]"),
        "error rate": f'sum(rate({selector} | json | level="error" [1m])) / sum(rate({selector} [1m]))',
        "average": f"avg_over_time({took}) by (service)",
        "p99": f"quantile_over_time(0.99, {took}) by (service)",
    }
    answers: dict[str, Answer] = {name: partial(samples, query, MINUTES) for name, query in by_minute.items()}
    top_users = f"topk(5, sum by (user) (count_over_time({selector} | json [1d])))"
    return answers | {"top users": partial(samples, top_users, DAY), "newest events": partial(newest, selector)}


def by_service(bodies: list[bytes]) -> Iterator[tables.Request]:
    """Each service has a stream, and sends what it has of ten bodies at a time."""
    for at in range(0, len(bodies), 10):
        streams: dict[bytes, list[bytes]] = {}
        for line in b"".join(bodies[at : at + 10]).splitlines():
            streams.setdefault(line.partition(b'"service":"')[2].partition(b'"')[0], []).append(line)
        for stream, lines in streams.items():
            yield from to_stream(stream.decode(), [b"\n".join(lines)])


def dashboard(searches: Searches) -> None:
    def refresh(what: str, selector: str, bound: float | None) -> None:
        total = {OURS + build: [0.0] * searches.run.rounds for build in nodes}
        for panel, answer in panels(selector).items():
            results, figure = searches.compare(f"the panel {panel!r} of {what}", each_build(nodes, answer))
            total = {side: [a + b for a, b in zip(total[side], results[side][figure])] for side in total}
        figure = f"CPU ms for the six panels of {what}"
        hold(shown({side: {figure: total[side]} for side in total}), figure, OURS, OURS + OLD, bound)

    if OLD not in searches.run.builds:
        sys.exit("set OLD_BIN to compare a dashboard with the last release")
    bodies, bound = searches.small(), 0.25 if searches.run.has_slower_release() else None
    sealed, all_streams = len(bodies) - len(bodies) // 20, '{stream=~"service-.*"}'
    with searches.nodes({"service-*": BY_TIME}, list(by_service(bodies[:sealed]))) as nodes:
        refresh(f"{SERVICES} streams", all_streams, bound)
        refresh("one of them", '{stream="service-7"}', bound)
        for node in nodes.values():
            for path, body in by_service(bodies[sealed:]):
                node.json(path, body)
        refresh(f"{SERVICES} streams, a twentieth unsealed", all_streams, None)


TOOK = f"{SELECTOR} | json | unwrap took [1d]"
TYPED = {
    "average": Typed(
        "an average by service",
        3.0,
        f"avg_over_time({TOOK}) by (service)",
        "SELECT service, avg(took) FROM events GROUP BY service",
    ),
    "p99": Typed(
        "a p99 by service",
        3.0,
        f"quantile_over_time(0.99, {TOOK}) by (service)",
        # This form of quantileExact interpolates, as LogQL does.
        "SELECT service, quantileExactInclusive(0.99)(took) FROM events GROUP BY service",
    ),
    "top": Typed(
        "the top five users",
        3.0,
        f"topk(5, sum by (user) (count_over_time({SELECTOR} | json [1d])))",
        "SELECT user, count() AS n FROM events GROUP BY user ORDER BY n DESC LIMIT 5",
        form=values_only,
    ),
    "count": Typed(
        "a count by level",
        0.8,
        f"sum by (level) (count_over_time({SELECTOR} | json [1d]))",
        "SELECT level, count() FROM events GROUP BY level",
    ),
    "minutes": Typed(
        "a count by level for each minute",
        0.5,
        f"sum by (level) (count_over_time({SELECTOR} | json [1m]))",
        "SELECT level, toUnixTimestamp(toStartOfMinute(time)) AS minute, count() FROM events GROUP BY level, minute",
        times=MINUTES,
    ),
}
CASES: dict[str, Callable[[Searches], None]] = {
    **{name: question.check for name, question in TYPED.items()},
    "regexp": regexp,
    "logfmt": logfmt,
    "newest": newest_beside_others,
    "export": export_by_time,
    "victorialogs": victorialogs,
    "dashboard": dashboard,
}


def numbers(plan: Plan) -> Rounds:
    """The CPU time of averages, quantiles, top lists and counts, against ClickHouse's typed columns."""
    with ExitStack() as stack:
        shared = Searches(Run.of(plan), stack)
        found = {name: question.compare(shared) for name, question in TYPED.items()}
    return {name: {side: results[side][figure] for side in results} for name, (results, figure) in found.items()}


def searches(*cases: str, rounds: int = 3, scale: float = 1.0, keep: str = "") -> None:
    """Whether each question stays within its ratio of CPU time, on streams with a time field and no declared columns.

    average       an average of small events by service ÷ ClickHouse's typed columns: at most 3.0
    p99           the same for a quantile: at most 3.0
    top           the same for the top five of 50,000 users: at most 3.0
    count         the same for a count by level: at most 0.8
    minutes       the same for each minute: at most 0.5
    regexp        a count by a group of nginx lines ÷ ClickHouse's `extract`: at most 2.5
    logfmt        a count by a logfmt field of pushed entries ÷ the same lines as text: at most 2.0
    newest        the newest 100 by own time, at worst while six other streams are added ÷ before: at most 2.0
    export        `scribe export --values --by time` ÷ by arrival, for both processes: at most 2.5
    victorialogs  the published count and histogram ÷ victoria-logs, if that is on PATH: at most 0.8
    dashboard     six panels on a ledger of 20 streams ÷ OLD_BIN: at most 0.25 if that is 0.1.6

    Answers have to be equal. With OLD_BIN, the other figures are compared with the last release, too. --scale
    multiplies the numbers of events, and --keep names a directory that keeps them for later runs. Needs chdb.
    """
    with new_run(rounds, scale, keep) as run, ExitStack() as stack:
        shared = Searches(run, stack)
        for name in chosen(cases, CASES):
            CASES[name](shared)
