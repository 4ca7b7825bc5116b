"""What the conversion to tables costs and saves, against a release without it. OLD_BIN is 0.1.4."""

from __future__ import annotations

import json
import random
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median

from asked_node import AskedNode
from audit_events import CSV_COLUMNS, SELECTOR, STREAM, copy_events
from cold_ledger import lines_of, wait_long
from local_nodes import BIN, SAMPLE, Connection, Node, bytes_in, loadgen, new_nodes, old_programs, output_of
from rounds import in_turn

from measurements.comparing import chosen, judge, judge_ratio

EVENTS, BATCH, LABEL_SETS, SMALL_STREAMS = 160_000, 500, 100, 500
# Too short for the search filters to skip anything.
FRAGMENT = "9f3c1d7"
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
    """Each request has one of the label sets."""
    for at in range(0, len(lines), BATCH):
        values = [[str(1_700_000_000 * 10**9 + at + n), line.decode()] for n, line in enumerate(lines[at : at + BATCH])]
        stream = {"stream": {"app": f"app-{at // BATCH % LABEL_SETS}"}, "values": values}
        yield f"/api/v1/events/{STREAM}/loki/api/v1/push", json.dumps({"streams": [stream]}).encode()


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
# How the events are sent, the bounds on bytes and on CPU time until idle, and questions with theirs.
SETS: dict[str, tuple[Callable[[list[bytes]], Iterator[Request]], float, float, dict[str, tuple[Question, float]]]] = {
    "audit": (
        batches,
        0.8,
        1.9,
        {f"a count by {name}": (count_by(name), 0.1) for name in ("stage", "verb")}
        | {f"a count by {name}": (count_by(name), 0.18) for name in ("user_username", "responseStatus_code")}
        | {
            "a count by objectRef_resource": (count_by("objectRef_resource"), 0.4),
            "a fragment in auditID": (search(IN_ID), 0.4),
            "a fragment anywhere": (search(f'{SELECTOR} |= "{FRAGMENT}"'), 0.75),
            "uncached events": (scattered_events, 1.35),
            "an export": (lambda node: node.export_csv(STREAM, CSV_COLUMNS), 1.35),
        },
    ),
    "pushes": (
        pushes,
        0.8,
        2.2,
        {
            "a count by stage": (count_by("stage"), 0.18),
            "a fragment in one label set": (search(f'{{app="app-7"}} |= "{FRAGMENT}"'), 0.33),
        },
    ),
    "flights": (batches, 0.8, 2.2, {"a count by carrier": (count_by("carrier"), 0.1)}),
    "mix": (
        mix,
        1.05,
        2.2,
        {"a count by verb": (count_by("verb", ALL), 1.5), "a fragment": (search(f'{ALL} |= "{FRAGMENT}"'), 1.5)},
    ),
}


def unconverted(node: AskedNode) -> int:
    return int(node.get("/metrics")["search"].get("unconverted_segments", 0))


def fill(node: Node, requests: list[Request]) -> dict[str, float]:
    """Send and seal the events, and wait until the node is idle. Returns what that has cost."""
    asked = AskedNode(node.url, node.process.pid)
    began = asked.cpu_seconds()
    with closing(Connection(node.host, node.port, 120)) as connection:
        for path, body in requests:
            connection.json("POST", path, body, "application/json" if path.endswith("push") else "text/plain")
        answered = asked.cpu_seconds()

    node.archive_all()
    asked.wait_for_filters()

    return {
        "CPU ms during the load": (answered - began) * 1000,
        "CPU ms until idle": (asked.cpu_seconds() - began) * 1000,
        "KiB of segments and filters": bytes_in(node.data, "segments/*.seg", "search/*") / 1024,
        "KiB in the archive": bytes_in(node.data, "archive/*/segments/*") / 1024,
    }


def compare_set(name: str, lines: list[bytes], rounds: int) -> None:
    send, bytes_bound, idle_bound, questions = SETS[name]
    requests = list(send(lines))

    def measure(programs: Path) -> tuple[dict[str, float], list[object]]:
        with new_nodes(1, programs=programs) as (node,):
            figures, answers, asked = fill(node, requests), [], AskedNode(node.url, node.process.pid)
            # Segments are written past the page cache. A first read from the disk costs what no format changes.
            for file in node.data.glob("segments/*.seg"):
                file.read_bytes()
            for what, (ask, _) in questions.items():
                began = asked.cpu_seconds()
                answers.append(ask(asked))
                figures[f"CPU ms for {what}"] = (asked.cpu_seconds() - began) * 1000
            return figures, answers

    results = list(in_turn([old_programs(), BIN], rounds, measure))
    judge(all(old[1] == new[1] for old, new in results), f"{name}: the answers are equal")
    bounds = [1.1, idle_bound, bytes_bound, 1.02, *(bound for _, bound in questions.values())]
    for figure, bound in zip(results[0][0][0], bounds):
        judge_ratio(f"{name}: {figure}", [[side[0][figure] for side in each] for each in results], 1, bound)


def tables(*sets: str, flights: str = "", rounds: int = 3) -> None:
    """Bytes and CPU time with 160,000 events and no stream settings, each question at its first asking.

    The sets are audit, pushes, mix and flights. The last needs --flights FILE, from tests/data/make-flights.
    """
    sample = lines_of(SAMPLE)
    with tempfile.TemporaryDirectory() as scratch:
        size = sum(map(len, sample)) * (EVENTS // len(sample) + 2)
        audit = lines_of(copy_events(sample, size, Path(scratch, "events"), random.Random(1)).file)[:EVENTS]
    for name in chosen(sets, [name for name in SETS if flights or name != "flights"]):
        compare_set(name, lines_of(Path(flights)) if name == "flights" else audit, rounds)


def tables_upgrade(events: int = 2_000_000) -> None:
    """Three members of OLD_BIN are upgraded in turn, and convert their segments beside a load.

    Their answers have to stay the same, and each directory has to verify. Single writes are timed during and after.
    """
    questions = [count_by("verb"), count_by("user_username"), search(IN_ID.replace(FRAGMENT, FRAGMENT[:4]))]
    with tempfile.TemporaryDirectory() as place, ExitStack() as stack, ThreadPoolExecutor() as pool:
        nodes = [Node(Path(place), number + 1) for number in range(3)]

        def start(node: Node, programs: Path) -> None:
            peers = [peer.address for peer in nodes]
            node.start(stack, peers, {"storage.archive_dir": f"{place}/archive"}, programs=programs)

        def asked() -> list[AskedNode]:
            return [AskedNode(node.url, node.process.pid) for node in nodes]

        def p99_ms() -> float:
            """Of 500 single writes a second beside 2,000 events, over several of the conversion's rests."""
            run = ("--duration", 20, "--warmup", 0, "--quiet", "--url")
            load = pool.submit(loadgen, "events", "--shape=audit", "--batch", 100, "--rate", 20, *run, nodes[1].url)
            writes = loadgen("put", "--rate", 500, *run, nodes[0].url)
            assert not (writes["errors"] or load.result()["errors"]), "a write failed"
            return float(writes["write_latency_us"]["p99"]) / 1000

        for node in nodes:
            start(node, old_programs())
        wait_long("all members serve", lambda: all(node.serves() for node in nodes))
        loadgen("events", "--shape=audit", "--stream", STREAM, "--count", events, "--lasting", "--url", nodes[0].url)
        nodes[0].archive_all()
        for each in asked():
            each.wait_for_filters()
        before = [ask(asked()[0]) for ask in questions]
        judge(all(before), "each question has an answer before the upgrade")
        for node in nodes:
            node.stop()
            start(node, BIN)
            node.wait_ready(120)
        began, during = time.monotonic(), list[float]()
        wait_long("the conversion begins", lambda: all(map(unconverted, asked())))
        judge(all([ask(node) for ask in questions] == before for node in asked()), "equal answers meanwhile")
        while any(map(unconverted, asked())) and time.monotonic() - began < 900:
            during.append(p99_ms())
        print(f"converted beside the load within {time.monotonic() - began:.0f} s")
        judge(not any(map(unconverted, asked())), "the conversion ends")
        # The conversion ended within the last run.
        figures = [median(p99_ms() for _ in range(5)), median(during[:-1])]
        judge_ratio("p99 of single writes during the conversion, ms", [figures], 1, 1.5)
        judge(all([ask(node) for ask in questions] == before for node in asked()), "equal answers afterwards")
        for node in nodes:
            node.stop()
            print(output_of(BIN / "scribe", "verify", node.data).decode().splitlines()[0])
