"""A node that has each line in every form in which a shipper may send it, and can lose some by expiry and erasure."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from typing import Any
from urllib.parse import urlencode

from cold_ledger import TIERED, Ledger, wait_long
from journeys.removals import RETENTION

from logql.differences import Entry

# Few, so that a search filter which lacks a word hides a line.
LINES_IN_A_SEGMENT = 5
LONG_AGO = 1_709_283_600
SECOND_NS = 10**9
# These tell where a line came from, or word an error.
IGNORED_LABELS = {"stream", "kind", "source", "original", "__error_details__"}
IGNORED_LABELS |= {"service_name", "severity_text", "detected_level", "stream_extracted", "time"}
COLUMNS = "--columns=user,level,status"
OTLP_TIME = "resourceLogs[0].scopeLogs[0].logRecords[0].timeUnixNano"
STREAM_SETTINGS = {
    "plain-*": [COLUMNS],
    "pushed": [COLUMNS, "--time-field=time"],
    "otlp-*": [COLUMNS, f"--time-field={OTLP_TIME}", "--line-field=body"],
    "docker-*": [COLUMNS, "--time-field=time", "--line-field=log"],
    "ties-*": ["--time-field=at"],
    "ties-pushed": ["--time-field=time"],
}
# Streams that share the segments of one kind's lines, until they expire.
EXPIRING = ("docker-first-to-go", "docker-second-to-go")
EXPIRING_KIND = "json"

# What became of each line that is in an answer, in its order.
Answer = dict[str, Entry]
# Lines with their times in nanoseconds.
Timed = Sequence[tuple[int, str]]


def entry(text: str, labels: dict[str, str]) -> Entry:
    """An empty label is the same as none."""
    return Entry(text, {name: value for name, value in labels.items() if value and name not in IGNORED_LABELS})


def selectors(kind: str) -> list[str]:
    """Return those of the plain, pushed, OTLP and Docker form. All but the first go by own times."""
    return [
        f'{{stream="plain-{kind}"}}',
        f'{{kind="{kind}"}}',
        f'{{stream="otlp-{kind}"}}',
        f'{{stream="docker-{kind}"}}',
    ]


def timed(texts: Iterable[str], first: int = 0) -> Timed:
    return [(second * SECOND_NS, text) for second, text in enumerate(texts, LONG_AGO + first)]


class Store(Ledger):
    """Has the lines of a kind in `plain-KIND`, `otlp-KIND` and `docker-KIND`, and in `pushed` with the label `kind`."""

    def __init__(self, stack: ExitStack, lines: dict[str, list[str]], is_sealed: bool) -> None:
        """Start the node and write the lines."""
        super().__init__(stack)
        self.is_sealed, self.lines = is_sealed, lines
        self.erased: set[str] = set()
        self.expiring = {stream: list(lines[EXPIRING_KIND]) for stream in EXPIRING}
        self.settings = RETENTION | {"ledger.digest_secs": 1, "storage.archive_dir": str(self.node.dir / "archive")}
        self.start(self.settings)
        for streams, flags in STREAM_SETTINGS.items():
            self.node.scribe("streams", "set", streams, *flags)
        for kind, texts in lines.items():
            for first in range(0, len(texts), LINES_IN_A_SEGMENT):
                self.write_in_each_form(kind, timed(texts[first : first + LINES_IN_A_SEGMENT], first))
        self.originals = {
            selector: dict(zip((time_ns for time_ns, _ in self.entries(selector)), texts))
            for kind, texts in lines.items()
            for selector in selectors(kind)
        }

    def write_in_each_form(self, kind: str, lines: Timed) -> None:
        self.post(f"plain-{kind}", "\n".join(text for _, text in lines), "text/plain")
        self.seal()
        self.push("pushed", {"kind": kind}, lines)
        self.seal()
        self.post_otlp(f"otlp-{kind}", lines)
        self.seal()
        for stream in [f"docker-{kind}", *(EXPIRING if kind == EXPIRING_KIND else ())]:
            self.post_docker(stream, lines)
        self.seal()

    def post(self, path: str, body: str, content_type: str = "application/json") -> None:
        status, answer = self.call(f"/api/v1/events/{path}", body.encode(), content_type)
        if status >= 300:
            sys.exit(f"{path}: {status} {answer.decode()}")

    def push(self, stream: str, labels: dict[str, str], lines: Timed) -> None:
        values = [[str(time_ns), text] for time_ns, text in lines]
        self.post(f"{stream}/loki/api/v1/push", json.dumps({"streams": [{"stream": labels, "values": values}]}))

    def post_otlp(self, stream: str, lines: Timed) -> None:
        records = [
            {"timeUnixNano": str(time_ns), "severityText": "error", "body": {"stringValue": text}}
            for time_ns, text in lines
        ]
        resource = {"attributes": [{"key": "service.name", "value": {"stringValue": "ann"}}]}
        logs = {"resource": resource, "scopeLogs": [{"logRecords": records}]}
        self.post(f"{stream}/v1/logs", json.dumps({"resourceLogs": [logs]}))

    def post_docker(self, stream: str, lines: Timed) -> None:
        def event(time_ns: int, text: str) -> str:
            when = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time_ns // SECOND_NS))
            return json.dumps({"log": f"{text}\n", "stream": "stdout", "time": when})

        self.post(stream, "\n".join(event(*each) for each in lines), "application/x-ndjson")

    def seal(self) -> None:
        if self.is_sealed:
            self.node.seal()

    def wait_for_filters(self) -> None:
        wait_long("all filters are built", lambda: not self.json("/metrics")["search"]["unfiltered_segments"])

    def cool(self) -> None:
        """Leave the events only in the archive, and start again with empty caches."""
        self.start(self.settings | TIERED)
        # The segment with the newest retention record stays.
        self.make_cold(kept=1 if self.erased else 0)
        self.start(self.settings | TIERED)

    def remove(self, stream: str, numbers: Sequence[int]) -> None:
        """Let a stream expire and begin anew, and erase the lines with these numbers in every kind and form."""
        seqs = []
        for kind, texts in self.lines.items():
            kept, going = [text for text in texts if text not in self.erased], {texts[number] for number in numbers}
            for selector in selectors(kind):
                records = self.json(f"/api/v1/records?{urlencode({'query': selector, 'limit': 1_000})}")["records"]
                seqs += [str(record["seq"]) for record, text in zip(records, kept) if text in going]
        self.erased |= {texts[number] for texts in self.lines.values() for number in numbers}
        self.node.scribe("erase", *seqs, "--reason=comparison")
        self.node.scribe("retention", "set", stream, "1s", "--reason=comparison")

        def is_done() -> bool:
            states = {request["state"] for request in self.json("/api/v1/erasures")["erasures"]}
            has_expired = not self.entries(f'{{stream="{stream}"}}')
            return states == {"done"} and has_expired and self.json("/api/v1/retention")["state"] == "done"

        wait_long("the expiry and the erasure are done", is_done)
        self.node.scribe("retention", "unset", stream, "--reason=comparison")
        self.seal()
        self.expiring[stream] = self.lines[EXPIRING_KIND][:LINES_IN_A_SEGMENT]
        self.post_docker(stream, timed(self.expiring[stream]))
        self.seal()
        self.wait_for_filters()

    def loki(self, route: str, **parameters: object) -> Any:
        return self.json(f"/api/loki/api/v1/{route}?{urlencode(parameters)}")

    def entries(self, query: str) -> list[tuple[int, Entry]]:
        found = self.loki(
            "query_range", query=query, start=LONG_AGO, end=2 * LONG_AGO, limit=1_000, direction="forward"
        )
        streams = found["data"]["result"]
        return sorted(
            (int(time_ns), entry(text, each["stream"])) for each in streams for time_ns, text in each["values"]
        )

    def answer(self, selector: str, stages: Sequence[str]) -> Answer:
        entries = self.entries(query := " ".join([selector, *stages]))
        answer = {self.originals[selector][time_ns]: found for time_ns, found in entries}
        if len(answer) < len(entries):
            sys.exit(f"FAILED {query} gives a line twice")
        return answer

    def values(self, query: str, label: str = "") -> list[tuple[str, float]]:
        """Return each series of a metric query by one of its labels. A range of [99y] has all events."""
        result = self.loki("query", query=query, time=2 * LONG_AGO)["data"]["result"]
        return sorted((each["metric"].get(label, ""), float(each["value"][1])) for each in result)
