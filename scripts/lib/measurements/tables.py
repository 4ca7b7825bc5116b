"""Sets of events and questions about them, on which two builds have to agree and cost about the same."""

from __future__ import annotations

import json
import random
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

from asked_node import AskedNode
from audit_events import CSV_COLUMNS, SELECTOR, STREAM, copy_events
from cold_ledger import lines_of
from local_nodes import BIN, SAMPLE, Connection, Node, bytes_in, new_nodes, output_of

from measurements.comparing import Figures

EVENTS, BATCH, LABEL_SETS, SMALL_STREAMS = 160_000, 500, 100, 500
# Too short for the search filters to skip anything.
FRAGMENT = "9f3c1d7"
KEPT = "KiB of segments and filters"
Request = tuple[str, bytes]
Question = Callable[[AskedNode], object]


def count_by(name: str, selector: str = SELECTOR) -> Question:
    return lambda node: [
        (series["metric"], series["value"][1])
        for series in node.series(f"sum by ({name}) (count_over_time({selector} | json [1d]))")
    ]


def search(query: str) -> Question:
    return lambda node: list(node.events(query))


def scattered_events(node: AskedNode) -> object:
    return [node.get(f"/api/v1/records/{seq}")["value"] for seq in range(0, EVENTS, 400)]


def batches(lines: list[bytes]) -> Iterator[Request]:
    for at in range(0, len(lines), BATCH):
        yield f"/api/v1/events/{STREAM}", b"\n".join(lines[at : at + BATCH])


def pushes(lines: list[bytes]) -> Iterator[Request]:
    """Each request has all label sets, as that of a shipper which reads many containers."""
    for at in range(0, len(lines), BATCH):
        values = [[str(1_700_000_000 * 10**9 + at + n), line.decode()] for n, line in enumerate(lines[at : at + BATCH])]
        streams = [{"stream": {"app": f"app-{n}"}, "values": values[n::LABEL_SETS]} for n in range(LABEL_SETS)]
        yield f"/api/v1/events/{STREAM}/loki/api/v1/push", json.dumps({"streams": streams}).encode()


def service_logs(services: int) -> list[bytes]:
    """Events with four shared fields and six keys of their service's own."""
    chance = random.Random(1)

    def event(number: int) -> bytes:
        service, level = chance.randrange(services), chance.choices(["info", "warn", "error"], [20, 3, 1])[0]
        shared = {"ts": 1_700_000_000_000 + 3 * number, "level": level, "service": f"service-{service}"}
        shared["msg"] = f"request {chance.getrandbits(48):x} has ended"
        own = {f"s{service}_field_{n}": chance.randrange(1000) for n in range(6)}
        return json.dumps(shared | own, separators=(",", ":")).encode()

    return [event(number) for number in range(EVENTS)]


def mix(lines: list[bytes]) -> Iterator[Request]:
    """Text, keys that seldom repeat or come in random order, and many small streams."""
    chance = random.Random(1)

    def odd(line: bytes) -> bytes:
        members = [*json.loads(line).items(), (f"k{chance.randrange(10_000)}", 1)]
        return json.dumps(dict(chance.sample(members, len(members)))).encode()

    yield from batches(
        output_of(BIN / "scribe-loadgen", "events", "--shape=text", "--count=100000", "--print").split(b"\n")
    )
    yield from batches([odd(line) for line in lines[:20_000]])
    for at in range(0, 40_000, 20):
        yield f"/api/v1/events/small-{at // 20 % SMALL_STREAMS}", b"\n".join(lines[at : at + 20])


ALL = '{stream=~".+"}'
IN_ID = f'{SELECTOR} |= "{FRAGMENT}" | json | auditID=~".*{FRAGMENT}.*"'
ANYWHERE = {"a fragment": search(f'{ALL} |= "{FRAGMENT}"')}
# How the events are sent, and the questions.
SETS: dict[str, tuple[Callable[[list[bytes]], Iterator[Request]], dict[str, Question]]] = {
    "audit": (
        batches,
        ANYWHERE
        | {
            "a count by user": count_by("user_username"),
            "a count behind a line filter": count_by("verb", f'{SELECTOR} |= "system"'),
            "a fragment in auditID": search(IN_ID),
            "uncached events": scattered_events,
            "an export": lambda node: node.export_csv(STREAM, CSV_COLUMNS),
        },
    ),
    "pushes": (
        pushes,
        {
            "a count by stage": count_by("stage"),
            "a fragment in one label set": search(f'{{app="app-7"}} |= "{FRAGMENT}"'),
        },
    ),
    "services": (lambda _: batches(service_logs(100)), ANYWHERE | {"a count by level": count_by("level")}),
    "mix": (mix, ANYWHERE | {"a count by verb": count_by("verb", ALL)}),
}


def fill(node: Node, requests: list[Request], content_type: str = "") -> dict[str, float]:
    """Send and seal the events, and wait until the node is idle. Returns the bytes that they take."""
    asked = AskedNode(node.url, node.process.pid)
    with closing(Connection(node.host, node.port, 120)) as connection:
        for path, body in requests:
            usual_type = "application/json" if path.endswith("push") else "text/plain"
            connection.json("POST", path, body, content_type or usual_type)

    node.archive_all()
    asked.wait_for_filters()

    return {
        KEPT: bytes_in(node.data, "segments/*.seg", "search/*") / 1024,
        "KiB in the archive": bytes_in(node.data, "archive/*/segments/*") / 1024,
    }


def audit_lines() -> list[bytes]:
    sample = lines_of(SAMPLE)
    with tempfile.TemporaryDirectory() as scratch:
        size = sum(map(len, sample)) * (EVENTS // len(sample) + 2)
        return lines_of(copy_events(sample, size, Path(scratch, "events"), random.Random(1)).file)[:EVENTS]


def ask_once(requests: list[Request], questions: dict[str, Question], answers: list[object], programs: Path) -> Figures:
    """Return the bytes, and the CPU time of each question at its first asking. Appends the list of the answers."""
    with new_nodes(1, programs=programs) as (node,):
        figures, said, asked = fill(node, requests), [], AskedNode(node.url, node.process.pid, programs)
        # Segments are written past the page cache. A first read from the disk costs what no format changes.
        for file in node.data.glob("segments/*.seg"):
            file.read_bytes()
        for what, ask in questions.items():
            began = asked.cpu_seconds()
            said.append(ask(asked))
            figures[f"CPU ms for {what}"] = (asked.cpu_seconds() - began) * 1000
        answers.append(said)
        return figures
