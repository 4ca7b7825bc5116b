"""The manual's figures, as text from the file that scripts/measure/run saves.

A page names a block in a comment, and the function of that name writes it. A row whose measurement is missing is left
out. Whatever is computed, such as a ratio, is computed from the rounded numbers, so that a reader can check it.
"""

from __future__ import annotations

import math
import re
import textwrap
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from statistics import median
from typing import Any, NamedTuple, TypeVar

from local_nodes import ROOT

PAGES = ("README.md", "docs/internals/performance.md", "docs/capacity.md")
BLOCK = re.compile(r"(<!-- generated: (\w+) -->\n).*?(<!-- end -->)", re.S)
NOTHING = "The published run did not measure this."
CPU_MS = "CPU ms for "
SECS_PER_YEAR = 365 * 86_400
REQUESTS = {"small": "small events, 4,096 a request", "audit": "audit events, 500 a request"}
Key = TypeVar("Key")


class NotMeasured(Exception):
    """The run lacks a measurement. A figure that is missing within a measurement is a bug, and raises KeyError."""


def rounded(value: float, digits: int = 3) -> float:
    return float(f"{value:.{digits}g}")


def number(value: float, digits: int = 3) -> str:
    value = rounded(value, digits)
    return f"{value:,.{max(0, digits - 1 - math.floor(math.log10(abs(value)))) if value else 0}f}"


def quotient(first: float, second: float) -> str:
    if not rounded(second):
        return ""
    value = rounded(first) / rounded(second)
    return number(value, 3 if rounded(value, 2) >= 1 else 2)


def size(count: float) -> str:
    power = min(5, int(math.log10(max(1, rounded(count, 2)))) // 3)
    return f"{number(count / 1000**power, 2)} {('bytes', 'KB', 'MB', 'GB', 'TB', 'PB')[power]}"


def paragraph(text: str) -> str:
    return textwrap.fill(text, 120, break_long_words=False, break_on_hyphens=False)


def table(head: Sequence[str], rows: Sequence[Sequence[str]], left: Iterable[int] = (0,)) -> str:
    if not rows:
        raise NotMeasured
    rule = "".join("---|" if at in left else "--:|" for at in range(len(head)))
    first, *lines = (f"| {' | '.join(cells)} |".replace("|  |", "| |") for cells in (head, *rows))
    return "\n".join([first, f"|{rule}", *lines])


def labelled(labels: dict[Key, str], cells: Callable[[Key], Sequence[str]]) -> list[list[str]]:
    """Return a row for each label whose cells were measured."""
    rows = []
    for key, label in labels.items():
        with suppress(NotMeasured):
            rows.append([label, *cells(key)])
    return rows


class Run:
    """The saved figures."""

    def __init__(self, document: dict[str, Any]) -> None:
        self.document, self.measurements = document, document["measurements"]

    def saved(self, measurement: str) -> Any:
        if measurement not in self.measurements:
            raise NotMeasured
        return self.measurements[measurement]

    def sides(self, measurement: str) -> dict[str, dict[str, list[float]]]:
        return dict(self.saved(measurement)["rounds"])

    def labels(self, measurement: str) -> dict[str, str]:
        """For a measurement that names its sides as a table does."""
        return {side: side for side in self.sides(measurement)}

    def conditions(self, measurement: str) -> str:
        return str(self.saved(measurement)["conditions"])

    def gaps_secs(self) -> list[int]:
        """The time from each run of a comparison to its next."""
        return [gap for each in self.measurements.values() for gap in each["gaps_secs"]]

    def rounds(self, path: str) -> list[float]:
        """The path is MEASUREMENT/SIDE/FIGURE."""
        measurement, side, figure = path.split("/")
        return self.sides(measurement)[side][figure]

    def value(self, path: str) -> float:
        return rounded(median(self.rounds(path)))

    def texts(self, prefix: str, *figures: str) -> list[str]:
        return [number(self.value(f"{prefix}/{figure}")) for figure in figures]

    def noise(self, measurement: str, figure: str) -> str:
        """A sentence on the side whose rounds differ most."""
        most = max(
            max(side[figure]) / min(side[figure]) for side in self.sides(measurement).values() if min(side[figure])
        )
        return f"Equal rounds differ by up to {100 * (most - 1):.0f} % in CPU time."


class Contest(NamedTuple):
    """One figure of a node and of a peer, with a value for each run. `path` has {} in place of the system's name."""

    peer: str
    label: str
    path: str
    system: str
    # What the peer is better at, if it wins.
    topic: str
    is_headline: bool = False

    def pairs(self, run: Run) -> list[tuple[float, float]]:
        """Our figure and the other's in each run, in the order of their ratios."""
        ours, theirs = (map(rounded, run.rounds(self.path.format(system))) for system in ("scribe", self.system))
        return sorted(zip(ours, theirs), key=lambda pair: pair[0] / pair[1] if pair[1] else math.inf)

    def wins(self, run: Run) -> tuple[bool, bool]:
        """Whether the node has won every run, and whether the peer has."""
        leads = [ours - theirs if "/s" in self.label else theirs - ours for ours, theirs in self.pairs(run)]
        return min(leads) > 0, max(leads) < 0

    def cells(self, run: Run) -> list[str]:
        pairs = self.pairs(run)
        middle = pairs[len(pairs) // 2]
        figures = [f"**{number(value)}**" if won else number(value) for value, won in zip(middle, self.wins(run))]
        return [self.label, *figures, quotient(*middle), f"{quotient(*pairs[0])}\N{EN DASH}{quotient(*pairs[-1])}"]


def with_clickhouse(label: str, workload: str, figure: str, topic: str, is_headline: bool = False) -> Contest:
    return Contest("ClickHouse", label, f"clickhouse/{workload} {{}}/{figure}", "clickhouse", topic, is_headline)


def with_log_store(label: str, figure: str, topic: str, is_headline: bool = False) -> Contest:
    return Contest("VictoriaLogs", label, f"victorialogs/{figure}/{{}}", "peer", topic, is_headline)


EVENTS = [
    with_clickhouse("lasting events/s, 4,096 a request", "events", "in", "ingestion", True),
    with_clickhouse("lasting events/s, 48 MiB a request", "events-large", "in", "very large requests", True),
    with_clickhouse("lasting events/s, if it also hashes and indexes", "equal", "in", "ingestion"),
    with_clickhouse("CPU µs to ingest an event", "events", "cpu_us", "ingestion's CPU time"),
    with_clickhouse("bytes kept for an event", "events", "kept", "disk space", True),
    with_clickhouse("events/s of an export as NDJSON", "events", "out", "exports"),
]
# Each question's label and topic.
QUESTIONS = {
    "id": ("one id", "id lookups"),
    "user": ("one user's events", "finding one user's events"),
    "denied": ("the newest 100 denied calls", "newest matches"),
    "fragment": ("a fragment anywhere", "scans"),
    "histogram": ("an hourly histogram", "histograms"),
    "count": ("a count by a declared column", "counts"),
    "other": ("a count by a field", "counts"),
    "csv": ("an export of five fields", "exports"),
}
SEARCHES = [
    Contest("ClickHouse", f"{CPU_MS}{label}{how}", f"searches/{name}/{{}}", system, topic + source)
    for system, how, source, names in [
        ("clickhouse", "", "", ["id", "user", "denied", "fragment", "histogram", "other"]),
        ("clickhouse-columns", ", against typed columns", " from typed columns", ["count", "csv"]),
    ]
    for name, (label, topic) in QUESTIONS.items()
    if name in names
]
NUMBERS = [
    Contest("ClickHouse", f"{CPU_MS}{label}", f"numbers/{name}/{{}}", "clickhouse", topic, name == "average")
    for name, label, topic in [
        ("average", "averages by service", "averages"),
        ("p99", "the p99 by service", "quantiles"),
        ("top", "the top five users", "top lists"),
        ("count", "a count by level", "counts from typed columns"),
        ("minutes", "that count for each minute", "counts from typed columns"),
    ]
]
LOG_STORES = [
    with_log_store("CPU µs to ingest an event", "cpu_us", "ingestion's CPU time", True),
    with_log_store("bytes kept for an event", "kept", "disk space"),
    with_log_store("bytes written for an event", "written", "disk traffic"),
    with_log_store("peak MiB of memory", "memory", "memory"),
    *(
        with_log_store(f"{CPU_MS}{label}", name, topic, name == "other")
        for name, (label, topic) in QUESTIONS.items()
        if name != "count"
    ),
]
KEYS = [
    Contest(peer, f"{label}{where}", f"{measurement}/{workload}/{{}}", peer.lower(), topic, is_first and at == 0)
    for peer, measurement, where, is_first in [
        ("etcd", "keys", "", True),
        ("etcd", "cluster-keys", ", three members", False),
        ("Redis", "keys", "", True),
    ]
    for at, (workload, label, topic) in enumerate(
        [
            ("single", "writes/s, 64 connections", "concurrent writes"),
            ("single-1", "writes/s, one connection", "a lone writer"),
            ("read", "reads/s, 64 connections", "reads"),
        ]
    )
    if (peer, workload) != ("etcd", "read")
]
CONTESTS = [*EVENTS, *SEARCHES, *NUMBERS, *LOG_STORES, *KEYS]


def comparison(run: Run, contests: list[Contest]) -> str:
    rows = labelled({each: each.peer for each in contests}, lambda each: each.cells(run))
    if len({each.peer for each in contests}) > 1:
        return table(["against", "figure", "Scribe Ledger", "the other", "ratio", "range"], rows, (0, 1))
    # A unit that all rows share stands above them.
    unit = CPU_MS if all(each.label.startswith(CPU_MS) for each in contests) else ""
    head = [unit.strip() or "figure", "Scribe Ledger", contests[0].peer, "ratio", "range"]
    return table(head, [[label.removeprefix(unit), *cells] for _, label, *cells in rows])


def listing(words: list[str]) -> str:
    return " and ".join(filter(None, [", ".join(words[:-1]), words[-1]]))


def headline(run: Run) -> str:
    host, losses = run.document["machine"], dict[str, dict[str, None]]()
    for each in CONTESTS:
        with suppress(NotMeasured):
            if each.wins(run)[1]:
                losses.setdefault(each.peer, {})[each.topic] = None
    where = f"One node shares {host['cores']} cores ({host['cpu']}) with its client."
    times = "separate runs" if run.gaps_secs() else "rounds"
    rule = f"Each row is the middle of three {times}, with the range of their ratios. A bold figure won all three."
    parts = [
        paragraph(f"{where} Ingestion is of Kubernetes audit events. {rule}"),
        comparison(run, [each for each in CONTESTS if each.is_headline]),
        paragraph(" ".join(f"**{peer} is better** for {listing(list(topics))}." for peer, topics in losses.items())),
    ]
    return "\n\n".join(filter(None, parts))


def machine(run: Run) -> str:
    document, host = run.document, run.document["machine"]
    peers = {name: version for each in run.measurements.values() for name, version in each["peers"].items()}
    gaps = run.gaps_secs()
    return paragraph(
        f"All figures are of commit `{document['commit'][:8]}`, measured on "
        f"{document['date']}. The machine has **{host['cores']} cores ({host['cpu']})** "
        f"{'with' if host['has_sha'] else 'without'} SHA instructions, and {host['memory_gib']} GiB of memory. Its "
        f"disk ({host['file_system']}) takes {document['sync_us']:,} µs for a durable write of 4 KiB."
        + (f" The peers are {listing([' '.join(peer) for peer in sorted(peers.items())])}." if peers else "")
        + (f" The runs of a comparison began at least {min(gaps) / 60:.1f} minutes apart." if gaps else "")
    )


def bulk(run: Run) -> str:
    labels = {"events": REQUESTS["audit"], "keyed": "keyed records, 4,096 a request"}
    rows = labelled(labels, lambda load: [number(run.value(f"bulk/{load} {nodes}/rate")) for nodes in (1, 3)])
    return table(["lasting, each second", "one node", "three members"], rows)


def failover(run: Run) -> str:
    killed, stopped = (number(run.value(f"failover/{fault}/ms")) for fault in ("killed", "stopped"))
    return paragraph(f"A write waits {killed} ms when the leader is killed, and {stopped} ms when the leader hangs.")


def many_cores(run: Run) -> str:
    cores = list(run.sides("many-cores"))
    rates = [number(run.value(f"many-cores/{count}/rate"), 2) for count in cores]
    shares = [f"{max(run.rounds(f'many-cores/{count}/archive')) * 100:.0f}" for count in cores]
    rows = [["sealed events a second, simulated", *rates], ["% of the time that the archive needs, at worst", *shares]]
    return table(["simulated cores", *cores], rows)


def latency(run: Run) -> str:
    labels = {"alone": "alone", "beside": "beside a bulk load"}
    rows = labelled(labels, lambda side: run.texts(f"latency/{side}", "p50", "p99"))
    return table(["single writes, 64 connections", "median, ms", "p99, ms"], rows)


def events(run: Run) -> str:
    archive = number(run.value("clickhouse/events scribe/archive"))
    return f"{comparison(run, EVENTS)}\n\nThe node's archive takes another {archive} bytes for an event."


def searches(run: Run) -> str:
    return comparison(run, SEARCHES)


def numbers(run: Run) -> str:
    return comparison(run, NUMBERS)


def log_stores(run: Run) -> str:
    archive = number(run.value("victorialogs/archived/scribe"))
    more = paragraph(f"The node's archive takes another {archive} bytes for an event. {run.conditions('victorialogs')}")
    return f"{comparison(run, LOG_STORES)}\n\n{more}"


def keys(run: Run) -> str:
    return comparison(run, KEYS)


def producers(run: Run) -> str:
    labels = {"rust": "Rust", "python": "Python", "javascript": "JavaScript"}
    rows = labelled(labels, lambda language: run.texts(f"producers/{language}", "rate", "cpu_us"))
    head = f"events of {run.value('producers/rust/bytes'):.0f} bytes from"
    return table([head, "lasting events/s", "the application's CPU µs for an event"], rows)


def typed_export(run: Run) -> str:
    csv, parquet, folder = (number(run.value(f"typed-export/{form}/cpu_us")) for form in ("csv", "parquet", "folder"))
    return paragraph(
        f"An event takes {csv} µs of CPU time as CSV, {parquet} as typed Parquet, and {folder} in a folder by day."
    )


def security(run: Run) -> str:
    def cells(load: str) -> list[str]:
        return [number(run.value(f"security-cost/{load} {mode}/cpu_us")) for mode in ("plain", "keys", "tls")]

    rows = labelled({"writes": "a write", "reads": "a read"}, cells)
    head = ["the node's CPU µs, 64 connections", "without either", "API keys", "API keys and TLS"]
    return f"{table(head, rows)}\n\n{run.noise('security-cost', 'cpu_us')}"


def key_proofs(run: Run) -> str:
    def cells(figure: str) -> list[str]:
        on, off = (run.value(f"key-proofs/{side}/{figure}") for side in ("on", "off"))
        return [number(on), number(off), quotient(on, off)]

    rows = labelled({"cpu_us": "CPU µs for a record", "peak_mib": "peak MiB of memory"}, cells)
    kb, ms = run.texts("key-proofs/on", "proof_kb", "proof_ms")
    proof = paragraph(f"{run.noise('key-proofs', 'cpu_us')} The median proof has {kb} KB, and takes {ms} ms.")
    return f"{table(['key proofs', 'on', 'off', 'ratio'], rows)}\n\n{proof}"


def scrub(run: Run) -> str:
    cpu = number(run.value("scrub/pass/cpu_us"))
    return paragraph(f"A pass of the scrub over segments and local archive takes {cpu} µs of CPU time an audit event.")


def settings(run: Run) -> str:
    labels = {
        "defaults": "the defaults",
        "memory-limit": "a memory limit of 1 GiB",
        "best": '`storage.compression = "best"`',
        "no-huge-pages": "no transparent huge pages",
    }
    rows = labelled(labels, lambda side: run.texts(f"settings/{side}", "cpu_us", "peak_mib", "bytes"))
    head = ["setting", "CPU µs for an event", "peak MiB of memory", "bytes for an event in segments"]
    return f"{table(head, rows)}\n\n{run.noise('settings', 'cpu_us')}"


def reads(run: Run) -> str:
    cached, uncached = (number(run.value(f"reads/{side}/cpu_us")) for side in ("cached", "uncached"))
    return paragraph(f"A request for a key takes {cached} µs of CPU time from the cache, and {uncached} µs without it.")


def streams(run: Run) -> str:
    return paragraph(run.conditions("sizes"))


def sizes(run: Run) -> str:
    rows = labelled(
        run.labels("sizes"), lambda sample: run.texts(f"sizes/{sample}", "raw", "member", "archive", "tiered")
    )
    return table(["bytes for each event", "as sent", "on a member", "in the archive", "on a tiered member"], rows)


def year(run: Run) -> str:
    def cells(sample: str) -> list[str]:
        places = ("member", "archive", "tiered")
        return [size(run.value(f"sizes/{sample}/{place}") * 1_000 * SECS_PER_YEAR) for place in places]

    head = ["a year of 1,000 a second, computed", "each member", "the archive", "each tiered member"]
    return table(head, labelled(run.labels("sizes"), cells))


def expiry(run: Run) -> str:
    def cells(side: str) -> list[str]:
        return [size(run.value(f"expiry/{side}/{figure}")) for figure in ("before", "file", "stub", "object")]

    labels = {"few": "1,000 events", "full": "160,000 events", "mixed": "160,000 events in 50 streams"}
    return table(["a segment of", "before expiry", "its file", "its stub", "its object"], labelled(labels, cells))


def traffic(run: Run) -> str:
    def cells(sample: str) -> list[str]:
        written, sent = (run.value(f"cluster-cost/{sample}/{figure}") for figure in ("written", "sent"))
        return [number(written), number(125e6 / written, 2), number(sent), number(125e6 / sent, 2)]

    head = ["events", "bytes written", "events/s on a disk of 125 MB/s", "bytes sent", "events/s on a link of 1 Gbit/s"]
    return table(head, labelled(REQUESTS, cells))


def for_each_core(run: Run, measurement: str, where: str, labels: dict[str, str]) -> str:
    def cells(side: str) -> list[str]:
        cpu_us = run.value(f"{measurement}/{side}/cpu_us")
        # Half of a core stays free.
        return [number(cpu_us), number(0.5e6 / cpu_us, 2)]

    return table([where, "CPU µs for an event", "plan for each core, events/s"], labelled(labels, cells))


def cores(run: Run) -> str:
    return for_each_core(run, "cpu", "on one node", run.labels("cpu"))


def member_cores(run: Run) -> str:
    return for_each_core(run, "cluster-cost", "on the busiest of three members", REQUESTS)


def age(run: Run) -> str:
    rows = [
        [f"{run.value(f'age/{side}/segments'):,.0f}", *run.texts(f"age/{side}", "ms", "mb")] for side in ("few", "many")
    ]
    return table(["tiered segments of a few events", "ms until a node is ready", "MB of memory then"], rows)


FUNCTIONS: list[Callable[[Run], str]] = [
    *(headline, machine, bulk, failover, many_cores, producers, typed_export, latency),
    *(events, searches, numbers, log_stores, keys),
    *(security, key_proofs, scrub, settings, reads, streams, sizes, year, expiry, traffic, cores, member_cores, age),
]
BLOCKS = {function.__name__: function for function in FUNCTIONS}


def generate(document: dict[str, Any]) -> dict[str, str]:
    """Return the whole text of each page."""
    run, unused = Run(document), dict(BLOCKS)

    def block(found: re.Match[str]) -> str:
        if found[2] not in unused:
            raise SystemExit(f"the block {found[2]} is unknown, or stands twice")
        try:
            text = unused.pop(found[2])(run)
        except NotMeasured:
            text = NOTHING
        return f"{found[1]}\n{text}\n\n{found[3]}"

    texts = {page: BLOCK.sub(block, (ROOT / page).read_text(encoding="utf-8")) for page in PAGES}
    if unused:
        raise SystemExit(f"the pages have lost the comments around {', '.join(unused)}")
    return texts
