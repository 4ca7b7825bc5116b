"""Gives a real Loki and a node the same pushed entries and OTLP logs, and compares what they answer."""

from __future__ import annotations

import json
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import cache, partial
from itertools import product
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from peer_log_stores import LOG_STORES, LOKI, Loki, loki
from peer_systems import started

from logql.shipped import ODD_SECOND, SENT_LEVEL, requests
from logql.store import EXPIRING_KIND, LONG_AGO, SECOND_NS, Store, timed

ALL = '{service_name=~".+"}'
LEVEL = "detected_level"
OTLP_STREAM = "otlp-shipped"
PERIOD: dict[str, object] = {"start": LONG_AGO, "end": ODD_SECOND, "limit": 1_000, "direction": "forward"}
# These read the line, so they need the line field.
STAGES = [
    *["", '|= "fatal"', "| drop service_name", "| keep service_name, scope_name", "| label_format was=detected_level"],
    '| line_format "{{.service_name}} {{.k8s_pod_name}} {{.severity_number}} {{.detected_level}}"',
    *['| detected_level=~"(?i)err.*|fatal"', '| detected_level!="unknown"', '| detected_level=""'],
    *['| line_format "info" | detected_level="error"', '| drop level, severity_text | detected_level!="info"'],
]
PARSERS = ["| json", "| logfmt", '| json | service_name_extracted="own"', '| logfmt | service_name="own"']
PARSERS += ['| json | detected_level="warn"', '| logfmt | service_name="lines" | user="bob"']
# No line of these services has a field that is also metadata.
PIPELINES = [f'{{service_name=~"lines|wrapped"}} {each}' for each in PARSERS] + [f"{ALL} {each}" for each in STAGES]
FILTERS = ["| severity_number>=17", '| scope_name=""', '| flags="0"', "| http_status>500", '| trace_id=~"5b.*"']
SELECTORS = ['{service_name=~"unk.*|s.*", k8s_pod_name=""}', '{service_name=~".+", service_name!="web"}']

# A result with its labels: a time and a line, or a time and a count.
Row = tuple[float, str, dict[str, str]]
# Takes a route of Loki's API and its parameters.
Ask = Callable[..., Any]


def rows(ask: Ask, query: str, **parameters: object) -> list[Row]:
    """The label `stream` is only ours."""
    found = []
    for each in ask("query_range", query=query, **PERIOD | parameters)["data"]["result"]:
        labels = each.get("stream") or each.get("metric", {})
        labels = {
            name: value for name, value in labels.items() if value and name not in ("stream", "__error_details__")
        }
        found += [(at, text, labels) for at, text in each["values"]]
    return sorted(found, key=lambda row: (row[0], sorted(row[2].items())))


def without(found: list[Row], *names: str) -> list[Row]:
    return [(at, text, {name: labels[name] for name in labels if name not in names}) for at, text, labels in found]


def underived(found: list[Row]) -> list[Row]:
    return [row if row[2].get(LEVEL) == SENT_LEVEL else without([row], LEVEL)[0] for row in found]


def totals(found: list[Row]) -> list[tuple[float, str, int]]:
    """Add up the counts that have the same time and labels."""
    sums: Counter[tuple[float, str]] = Counter()
    for at, count, labels in found:
        sums[at, json.dumps(labels, sort_keys=True)] += int(count)
    return sorted((*key, count) for key, count in sums.items())


def shipped(stack: ExitStack, is_sealed: bool) -> Store:
    """Return a node that has what Loki has."""
    store = Store(stack, {EXPIRING_KIND: []}, is_sealed)
    for is_otlp, body in requests():
        store.post(f"{OTLP_STREAM}/v1/logs" if is_otlp else "pushed/loki/api/v1/push", body)
        store.seal()
    return store


class RealLoki:
    """A running Loki, and the checks of a node against it."""

    def __init__(self, stack: ExitStack, program: str, check: Callable[[str, Sequence[Any], Sequence[Any]], None]):
        """Start Loki, with its defaults for levels and for splitting queries, and write the entries."""
        members = partial(loki, discover_log_levels=True, split_queries_by_interval="1h")
        place = Path(tempfile.gettempdir())
        self.peer = Loki(
            *stack.enter_context(started(replace(LOG_STORES[LOKI], members=members), program, 1, place))[0]
        )
        self.check, self.get = check, cache(self.peer.call)
        for is_otlp, body in requests():
            self.peer.call("/otlp/v1/logs" if is_otlp else f"{Loki.api}/push", body.encode())
        # Loki looks for old entries only in its files.
        self.peer.settle()

    def ask(self, route: str, **parameters: object) -> Any:
        return json.loads(self.get(f"{Loki.api}/{route}?{urlencode(parameters)}"))

    def push(self, lines: dict[str, list[str]]) -> None:
        """Add the generated lines, with the label `kind`."""
        streams = [
            {"stream": {"kind": kind}, "values": [[str(at), text] for at, text in timed(texts)]}
            for kind, texts in lines.items()
        ]
        self.peer.call(f"{Loki.api}/push", json.dumps({"streams": streams}).encode())
        self.peer.settle()

    def lines(self, query: str) -> list[tuple[str, dict[str, str]]]:
        return [(text, labels) for _, text, labels in rows(self.ask, query)]

    def questions(self) -> Iterator[tuple[str, str]]:
        """Yield a query and a label to count it by, for each name and value that Loki has made of the entries."""
        labels = self.ask("labels", **PERIOD)["data"]
        found = sorted({pair for *_, each in rows(self.ask, ALL) for pair in each.items()})
        for name in sorted({name for name, _ in found}):
            yield ALL, name
        for name, value in found:
            yield f'{ALL} | {name}="{value}"', "service_name"
            # Metadata is no label, so its selectors find nothing.
            if name in labels or name in ("scope_name", "host_name"):
                yield f'{{{name}="{value}"}}', name
        for query in [*SELECTORS, *(f"{ALL} {stage}" for stage in FILTERS)]:
            yield query, "severity_text"

    def count(self, store: Store, state: str, query: str, label: str) -> None:
        # Loki refuses to count lines with errors.
        unflawed = ' | __error__=""' if "| json" in query or ">" in query else ""
        count = f"sum by ({label}) (count_over_time({query}{unflawed} [100s]))"
        ours, theirs = (rows(ask, count, step=100) for ask in (store.loki, self.ask))
        self.check(f"{state}: {count}", ours, theirs)

    def queries(self, store: Store, state: str) -> None:
        questions = [*self.questions(), *product(PIPELINES, ["service_name", LEVEL])]
        for query in dict(questions):
            ours, theirs = rows(store.loki, query), rows(self.ask, query)
            # Where Loki keeps a text that is compared with a number, with an error, we leave it out.
            theirs = [row for row in theirs if row[2].get("__error__") != "LabelFilterErr"]
            self.check(f"{state}: {query}", ours, theirs if LEVEL in query else underived(theirs))
        for query, label in questions:
            self.count(store, state, query, label)
        histogram = f"sum by (level, {LEVEL}) (count_over_time({ALL} | drop __error__ [100s]))"
        ours, theirs = (rows(ask, histogram, step=100) for ask in (store.loki, self.ask))
        self.check(f"{state}: {histogram}", totals(ours), totals(underived(theirs)))
        self.count(store, state, f'{ALL} | {LEVEL}!="info"', f"level, {LEVEL}")

    def lists(self, store: Store, state: str) -> None:
        def compare(route: str, **parameters: object) -> None:
            ours, theirs = (ask(route, **PERIOD, **parameters).get("data") or [] for ask in (store.loki, self.ask))
            if route == "series":
                ours, theirs = (
                    [sorted(pair for pair in each.items() if pair[0] != "stream") for each in found]
                    for found in (ours, theirs)
                )
                # A label set that is in two streams is two series.
                ours = list(map(list, set(map(tuple, ours))))
            theirs = [*theirs, "stream"] if route == "labels" else theirs
            self.check(f"{state}: {route} {parameters}", sorted(ours), sorted(theirs))

        compare("labels")
        for name in [*self.ask("labels", **PERIOD)["data"], "scope_name", LEVEL]:
            compare(f"label/{name}/values")
        for selector in [ALL, *SELECTORS, '{k8s_namespace_name="prod"}', '{service_name="web"}']:
            compare("series", **{"match[]": selector})
            compare("labels", query=selector)
            compare("label/service_name/values", query=selector)

    def without_line_field(self, store: Store, state: str) -> None:
        """The line is then the whole event, but filters and groups still find the metadata."""
        store.node.scribe("streams", "set", "otlp-*", "--line-field=")
        for query, label in self.questions():
            if LEVEL not in query + label:
                self.count(store, f"{state}, no line field", query, label)
        store.node.scribe("streams", "set", "otlp-*", "--line-field=body")

    def differences(self, store: Store, state: str) -> None:
        """docs/search-reference.md lists the same differences. One that has gone fails, too."""

        def differs(name: str, ours: Sequence[Any], theirs: Sequence[Any], expected: Sequence[Any]) -> None:
            self.check(f"{state}: {name}", ours, expected)
            self.check(f"Loki differs in that {name}", [theirs != expected], [True])

        def both(query: str, **parameters: object) -> tuple[list[Row], list[Row]]:
            return rows(store.loki, query, **parameters), underived(rows(self.ask, query, **parameters))

        for second, name in enumerate(["observed_timestamp", "array", "level"], ODD_SECOND + 1):
            ours, theirs = both(ALL, start=second * SECOND_NS - SECOND_NS // 2, end=second + 1)
            if name == "array":
                joined = [(at, text, labels | {name: "a,b"}) for at, text, labels in theirs]
                differs("an array's elements are joined by commas", ours, theirs, joined)
            else:
                differs(f"OTLP gives no field {name}", ours, theirs, without(theirs, name))
        ours, theirs = both('{job="cron"} |= "user=bob" | trace_id="abc" | logfmt')
        kept = [(at, text, labels | {"user": "eve", "user_extracted": "bob"}) for at, text, labels in theirs]
        differs("a field of the line does not replace metadata", ours, theirs, kept)
        lines = '{job="lines"}'
        differs("interval is ignored", *both(lines, interval=10), both(lines)[1])
        differs('=~"" passes only empty fields', *both(f'{ALL} | user=~""'), both(f'{ALL} | user=""')[1])
        differs('!~"" passes the other fields', *both(f'{ALL} | user!~""'), both(f'{ALL} | user!=""')[1])
        steps = both(f"sum(count_over_time({lines} [10s]))", start=LONG_AGO + 3, end=LONG_AGO + 23, step=10)
        ours_at, theirs_at = ([at - LONG_AGO for at, *_ in found] for found in steps)
        differs("samples are not aligned to the step", ours_at, theirs_at, [3, 13, 23])

    def compare(self) -> None:
        def ask_again(store: Store, state: str) -> None:
            for part in (self.queries, self.lists, self.differences, self.without_line_field):
                part(store, state)
            print(f"{state}: compared pushed entries and OTLP logs with Loki's", flush=True)

        with ExitStack() as stack:
            ask_again(store := shipped(stack, is_sealed=False), "unsealed")
            # Loki refuses a time in seconds as too old.
            store.push("pushed", {"job": "seconds"}, [(LONG_AGO, "x")])
            now = time.time_ns()
            found = rows(store.loki, '{job="seconds"}', start=now - 600 * SECOND_NS, end=now + 600 * SECOND_NS)
            self.check("a time in January 1970 counts by its arrival", [text for _, text, _ in found], ["x"])
            store = shipped(stack, is_sealed=True)
            store.wait_for_filters()
            ask_again(store, "sealed")
            store.cool()
            ask_again(store, "cold")
