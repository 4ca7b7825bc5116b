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
SECS_PER_YEAR = 365 * 86_400
SAMPLES = {"small": "small events", "audit": "audit events"}
REQUESTS = {
    "small": "small events, 4,096 a request",
    "audit": "audit events, 500 a request",
    "audit-10": "audit events, 10 a request from 64 senders",
    "loki": "audit events by Loki's push, 500 a request",
    "otlp": "audit events by OTLP, 500 a request",
}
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
    return number(value, 3 if value >= 1 else 2)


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

    def sides(self, measurement: str) -> dict[str, dict[str, list[float]]]:
        if measurement not in self.measurements:
            raise NotMeasured
        return dict(self.measurements[measurement]["rounds"])

    def rounds(self, path: str) -> list[float]:
        """The path is MEASUREMENT/SIDE/FIGURE."""
        measurement, side, figure = path.split("/")
        return self.sides(measurement)[side][figure]

    def value(self, path: str) -> float:
        return rounded(median(self.rounds(path)))

    def texts(self, prefix: str, *figures: str) -> list[str]:
        return [number(self.value(f"{prefix}/{figure}")) for figure in figures]


class Contest(NamedTuple):
    """One figure of a node and of a peer. `path` has {} in place of the system's name."""

    peer: str
    label: str
    path: str
    system: str
    # What the peer is better at, if it wins.
    topic: str
    is_headline: bool = False

    def paths(self) -> tuple[str, str]:
        return self.path.format("scribe"), self.path.format(self.system)

    def winner(self, run: Run) -> str:
        """A system is better only if each of its rounds is better than each of the other's."""
        sign = 1 if "/s" in self.label else -1
        ours, theirs = ([sign * rounded(value) for value in run.rounds(path)] for path in self.paths())
        return "Scribe Ledger" if min(ours) > max(theirs) else self.peer if min(theirs) > max(ours) else "neither"

    def cells(self, run: Run) -> list[str]:
        ours, theirs = map(run.value, self.paths())
        return [self.label, number(ours), number(theirs), quotient(ours, theirs), self.winner(run)]


def with_clickhouse(label: str, workload: str, figure: str, topic: str, is_headline: bool = False) -> Contest:
    return Contest("ClickHouse", label, f"clickhouse/{workload} {{}}/{figure}", "clickhouse", topic, is_headline)


def with_log_store(label: str, figure: str, topic: str, is_headline: bool = False) -> Contest:
    return Contest("VictoriaLogs", label, f"victorialogs/{figure}/{{}}", "peer", topic, is_headline)


EVENTS = [
    with_clickhouse("lasting events/s, 4,096 a request", "events", "in", "ingestion", True),
    with_clickhouse("lasting events/s, 48 MiB a request", "events-large", "in", "very large requests", True),
    with_clickhouse("lasting events/s, if it also hashes and indexes", "equal", "in", "ingestion"),
    with_clickhouse("CPU µs to ingest an event", "events", "cpu_us", "the CPU time of ingestion"),
    with_clickhouse("bytes kept for an event", "events", "kept", "disk space", True),
    with_clickhouse("events/s of an export as NDJSON", "events", "out", "exports"),
]
# Each question's label and topic.
QUESTIONS = {
    "id": ("one id", "finding an id"),
    "user": ("one user's events", "searches by a field"),
    "denied": ("the newest 100 denied calls", "finding the newest matches"),
    "fragment": ("a fragment anywhere", "scans"),
    "histogram": ("an hourly histogram", "histograms"),
    "count": ("a count by a declared column", "counts"),
    "other": ("a count by a field", "counts"),
    "csv": ("an export of five fields", "exports"),
}
SEARCHES = [
    Contest("ClickHouse", f"CPU ms for {label}{how}", f"searches/{name}/{{}}", system, topic + source)
    for system, how, source, names in [
        ("clickhouse", "", "", ["id", "user", "denied", "fragment", "histogram", "other"]),
        ("clickhouse-columns", ", against typed columns", " from typed columns", ["count", "csv"]),
    ]
    for name, (label, topic) in QUESTIONS.items()
    if name in names
]
LOG_STORES = [
    with_log_store("CPU µs to ingest an event", "cpu_us", "the CPU time of ingestion", True),
    with_log_store("bytes kept for an event", "kept", "disk space"),
    with_log_store("bytes written for an event", "written", "disk traffic"),
    with_log_store("peak MiB of memory", "memory", "memory"),
    *(
        with_log_store(f"CPU ms for {label}", name, topic, name == "other")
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
    # etcd's rate of reads varies fourfold with how its keys were written, and our way of filling it is its worst.
    if (peer, workload) != ("etcd", "read")
]
CONTESTS = [*EVENTS, *SEARCHES, *LOG_STORES, *KEYS]


def comparison(run: Run, contests: list[Contest]) -> str:
    rows = labelled({each: each.peer for each in contests}, lambda each: each.cells(run))
    if len({each.peer for each in contests}) > 1:
        return table(["against", "figure", "Scribe Ledger", "the other", "ratio", "better"], rows, (0, 1, 5))
    return table(["figure", "Scribe Ledger", contests[0].peer, "ratio", "better"], [row[1:] for row in rows], (0, 4))


def listing(words: list[str]) -> str:
    return " and ".join(filter(None, [", ".join(words[:-1]), words[-1]]))


def headline(run: Run) -> str:
    host, losses = run.document["machine"], dict[str, dict[str, None]]()
    for each in CONTESTS:
        with suppress(NotMeasured):
            if each.winner(run) == each.peer:
                losses.setdefault(each.peer, {})[each.topic] = None
    where = f"One node shares {host['cores']} cores ({host['cpu']}) with the client, and takes Kubernetes audit events"
    parts = [
        paragraph(f"{where} or values of 100 bytes. Each figure is the median of three rounds."),
        comparison(run, [each for each in CONTESTS if each.is_headline]),
        paragraph(" ".join(f"**{peer} is better** for {listing(list(topics))}." for peer, topics in losses.items())),
    ]
    return "\n\n".join(filter(None, parts))


def machine(run: Run) -> str:
    document, host = run.document, run.document["machine"]
    peers = {name: version for each in run.measurements.values() for name, version in each["peers"].items()}
    return paragraph(
        f"All figures are of commit `{document['commit'][:8]}`, measured on "
        f"{document['date']}. The machine has **{host['cores']} cores ({host['cpu']})** "
        f"{'with' if host['has_sha'] else 'without'} SHA instructions, and {host['memory_gib']} GiB of memory. Its "
        f"disk ({host['file_system']}) takes {document['sync_us']:,} µs for a durable write of 4 KiB."
        + (f" The peers are {listing([' '.join(peer) for peer in sorted(peers.items())])}." if peers else "")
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
    return table(["simulated cores", *cores], [["sealed events a second, simulated", *rates]])


def latency(run: Run) -> str:
    labels = {"alone": "alone", "beside": "beside a bulk load"}
    rows = labelled(labels, lambda side: run.texts(f"latency/{side}", "p50", "p99"))
    return table(["single writes, 64 connections", "median, ms", "p99, ms"], rows)


def events(run: Run) -> str:
    archive = number(run.value("clickhouse/events scribe/archive"))
    return f"{comparison(run, EVENTS)}\n\nThe node's archive takes another {archive} bytes for an event."


def searches(run: Run) -> str:
    return comparison(run, SEARCHES)


def log_stores(run: Run) -> str:
    archive = number(run.value("victorialogs/archived/scribe"))
    return f"{comparison(run, LOG_STORES)}\n\nThe node's archive takes another {archive} bytes for an event."


def keys(run: Run) -> str:
    return comparison(run, KEYS)


def security(run: Run) -> str:
    def cells(load: str) -> list[str]:
        return [number(run.value(f"security-cost/{load} {mode}/rate")) for mode in ("plain", "keys", "tls")]

    rows = labelled({"writes": "writes", "reads": "reads"}, cells)
    return table(["each second, 64 connections", "without either", "API keys", "API keys and TLS"], rows)


def key_proofs(run: Run) -> str:
    def cells(figure: str) -> list[str]:
        on, off = (run.value(f"key-proofs/{side}/{figure}") for side in ("on", "off"))
        return [number(on), number(off), quotient(on, off)]

    rows = labelled({"rate": "lasting keyed records a second", "peak_mib": "peak MiB of memory"}, cells)
    kb, ms = run.texts("key-proofs/on", "proof_kb", "proof_ms")
    proof = f"After that load, the median proof has {kb} KB, and takes {ms} ms."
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
    return table(["setting", "CPU µs for an event", "peak MiB of memory", "bytes for an event in segments"], rows)


def reads(run: Run) -> str:
    cached, uncached = (number(run.value(f"reads/{side}/cpu_us")) for side in ("cached", "uncached"))
    return paragraph(f"A request for a key takes {cached} µs of CPU time from the cache, and {uncached} µs without it.")


def sizes(run: Run) -> str:
    rows = labelled(SAMPLES, lambda sample: run.texts(f"sizes/{sample}", "raw", "member", "archive", "tiered"))
    return table(["bytes for each event", "as sent", "on a member", "in the archive", "on a tiered member"], rows)


def year(run: Run) -> str:
    def cells(side: tuple[str, int]) -> list[str]:
        sample, rate = side
        places = ("member", "archive", "tiered")
        return [size(run.value(f"sizes/{sample}/{place}") * rate * SECS_PER_YEAR) for place in places]

    labels = {(name, rate): f"{rate:,} {SAMPLES[name]} a second" for name in SAMPLES for rate in (100, 2_000, 20_000)}
    return table(
        ["after a year, computed", "each member", "the archive", "each tiered member"], labelled(labels, cells)
    )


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
    return table(head, labelled({sample: REQUESTS[sample] for sample in SAMPLES}, cells))


def for_each_core(cpu_us: float) -> str:
    """Half of a core stays free."""
    return number(0.5e6 / cpu_us, 2)


def cores(run: Run) -> str:
    def alone(side: str) -> list[str]:
        ingest, convert = (run.value(f"cpu/{side}/{figure}") for figure in ("ingest_us", "convert_us"))
        return [number(ingest), number(convert), for_each_core(ingest + convert)]

    head = ["on one node", "CPU µs to ingest", "CPU µs to convert", "plan for each core, events/s"]
    return table(head, labelled(REQUESTS, alone))


def member_cores(run: Run) -> str:
    def cells(sample: str) -> list[str]:
        cpu = run.value(f"cluster-cost/{sample}/cpu_us")
        return [number(cpu), for_each_core(cpu)]

    head = ["on the busiest of three members", "CPU µs to ingest and convert", "plan for each core, events/s"]
    return table(head, labelled({sample: REQUESTS[sample] for sample in SAMPLES}, cells))


def age(run: Run) -> str:
    rows = [
        [f"{run.value(f'age/{side}/segments'):,.0f}", *run.texts(f"age/{side}", "ms", "mb")] for side in ("few", "many")
    ]
    return table(["tiered segments of a few events", "ms until a node is ready", "MB of memory then"], rows)


FUNCTIONS: list[Callable[[Run], str]] = [
    *(headline, machine, bulk, failover, many_cores, latency, events, searches, log_stores, keys),
    *(security, key_proofs, scrub, settings, reads, sizes, year, expiry, traffic, cores, member_cores, age),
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
