"""What the conversion to tables costs and saves. OLD_BIN is 0.1.5."""

from __future__ import annotations

import json
import random
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from statistics import median

from asked_node import AskedNode
from audit_events import CSV_COLUMNS, SELECTOR, STREAM, copy_events
from cold_ledger import lines_of, new_ledger, wait_long
from local_nodes import BIN, SAMPLE, Connection, Node, bytes_in, loadgen, new_nodes, old_programs, output_of
from rounds import in_turn
from simulated_host import SlowDisk, SlowMotion

from measurements.comparing import Figures, chosen, compare, judge, judge_ratio
from measurements.whole_machine import AUDIT, DIRECT, RATE, keep_normal_priority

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
    """Each request has all label sets, as that of a shipper which reads many containers."""
    for at in range(0, len(lines), BATCH):
        values = [[str(1_700_000_000 * 10**9 + at + n), line.decode()] for n, line in enumerate(lines[at : at + BATCH])]
        streams = [{"stream": {"app": f"app-{n}"}, "values": values[n::LABEL_SETS]} for n in range(LABEL_SETS)]
        yield f"/api/v1/events/{STREAM}/loki/api/v1/push", json.dumps({"streams": streams}).encode()


def service_logs(services: int, optional: int, count: int = EVENTS) -> list[bytes]:
    """Events with four shared fields, some that half of them have, and six keys of their service's own."""
    chance = random.Random(1)

    def event(number: int) -> bytes:
        service, level = chance.randrange(services), chance.choices(["info", "warn", "error"], [20, 3, 1])[0]
        shared = {"ts": 1_700_000_000_000 + 3 * number, "level": level, "service": f"service-{service}"}
        shared["msg"] = f"request {chance.getrandbits(48):x} has ended"
        some = {f"option_{n}": chance.randrange(100) for n in range(optional) if chance.random() < 0.5}
        own = {f"s{service}_field_{n}": chance.randrange(1000) for n in range(6)}
        return json.dumps(shared | some | own, separators=(",", ":")).encode()

    return [event(number) for number in range(count)]


def varied(
    send: Callable[[list[bytes]], Iterator[Request]], services: int, optional: int, _: list[bytes]
) -> Iterator[Request]:
    return send(service_logs(services, optional))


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
BY_LEVEL = {"a count by level": (count_by("level"), 0.4)}
# How the events are sent, and questions with the bounds on their CPU time.
SETS: dict[str, tuple[Callable[[list[bytes]], Iterator[Request]], dict[str, tuple[Question, float]]]] = {
    "audit": (
        batches,
        {f"a count by {name}": (count_by(name), 1.1) for name in ("verb", "user_username", "objectRef_resource")}
        | {
            "a count behind a line filter": (count_by("verb", f'{SELECTOR} |= "system"'), 0.35),
            "a count behind a negated one": (count_by("verb", f'{SELECTOR} != "leases"'), 0.35),
            "a fragment in auditID": (search(IN_ID), 1.1),
            "a fragment anywhere": (search(f'{SELECTOR} |= "{FRAGMENT}"'), 1.1),
            "uncached events": (scattered_events, 1.1),
            "an export": (lambda node: node.export_csv(STREAM, CSV_COLUMNS), 0.7),
        },
    ),
    "pushes": (
        pushes,
        {
            "a count by stage": (count_by("stage"), 0.7),
            "a fragment in one label set": (search(f'{{app="app-7"}} |= "{FRAGMENT}"'), 1.1),
        },
    ),
    "optional-fields": (partial(varied, batches, 1, 7), BY_LEVEL),
    "45-services": (partial(varied, batches, 45, 0), BY_LEVEL),
    "100-services": (
        partial(varied, batches, 100, 0),
        BY_LEVEL | {"a fragment": (search(f'{ALL} |= "{FRAGMENT}"'), 1.1)},
    ),
    "100-pushed": (partial(varied, pushes, 100, 0), BY_LEVEL),
    "1000-services": (partial(varied, batches, 1000, 0), {"a count by level": (count_by("level"), 1.1)}),
    "flights": (batches, {"a count by carrier": (count_by("carrier"), 1.1)}),
    "mix": (
        mix,
        {"a count by verb": (count_by("verb", ALL), 1.1), "a fragment": (search(f'{ALL} |= "{FRAGMENT}"'), 1.1)},
    ),
}


def unconverted(node: AskedNode) -> int:
    return int(node.get("/metrics")["search"].get("unconverted_segments", 0))


def fill(node: Node, requests: list[Request]) -> dict[str, float]:
    """Send and seal the events, and wait until the node is idle. Returns the bytes that they take."""
    asked = AskedNode(node.url, node.process.pid)
    with closing(Connection(node.host, node.port, 120)) as connection:
        for path, body in requests:
            connection.json("POST", path, body, "application/json" if path.endswith("push") else "text/plain")

    node.archive_all()
    asked.wait_for_filters()

    return {
        "KiB of segments and filters": bytes_in(node.data, "segments/*.seg", "search/*") / 1024,
        "KiB in the archive": bytes_in(node.data, "archive/*/segments/*") / 1024,
    }


def compare_set(name: str, lines: list[bytes], rounds: int) -> None:
    send, questions = SETS[name]
    requests = list(send(lines))

    def measure(programs: Path) -> tuple[dict[str, float], list[object]]:
        with new_nodes(1, programs=programs) as (node,):
            figures, answers, asked = fill(node, requests), [], AskedNode(node.url, node.process.pid, programs)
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
    bounds = [1.1, 1.02, *(bound for _, bound in questions.values())]
    for figure, bound in zip(results[0][0][0], bounds):
        judge_ratio(f"{name}: {figure}", [[side[0][figure] for side in each] for each in results], 1, bound)


def tables(*sets: str, flights: str = "", rounds: int = 3) -> None:
    """Bytes and CPU time with 160,000 events and no stream settings, each question at its first asking.

    The sets are audit, pushes, optional-fields, 45-services, 100-services, 100-pushed, 1000-services, mix and flights.
    The last needs --flights FILE, from tests/data/make-flights.
    """
    sample = lines_of(SAMPLE)
    with tempfile.TemporaryDirectory() as scratch:
        size = sum(map(len, sample)) * (EVENTS // len(sample) + 2)
        audit = lines_of(copy_events(sample, size, Path(scratch, "events"), random.Random(1)).file)[:EVENTS]
    for name in chosen(sets, [name for name in SETS if flights or name != "flights"]):
        compare_set(name, lines_of(Path(flights)) if name == "flights" else audit, rounds)


def convert_on_many_cores(programs: Path, slowdown: int = 20) -> Figures:
    """On two real cores, OLD_BIN leaves the segments of a bulk load unconverted."""
    with new_ledger({}, old_programs()) as ledger:
        node = ledger.node
        events = loadgen("events", *AUDIT, "--count", 1_500_000, "--lasting", "--quiet", "--url", node.url)["records"]
        events_per_segment = events / node.metrics()["storage"]["segments"]
        node.archive_all()
        node.stop()
        motion = SlowMotion(node.dir, 16, slowdown)
        ledger.launcher = [*SlowDisk(node.dir, "disk", 500_000_000, 0.001).launcher, *motion.launcher]
        ledger.start(DIRECT, programs)
        motion.begin()
        asked, changes = AskedNode(node.url, node.process.pid), dict[int, float]()
        # Segments that are converted already take no time, so only written files count.
        while len(changes) < 8:
            keep_normal_priority(node)
            changes.setdefault(asked.get("/metrics")["search"]["conversion_written_bytes_total"], time.monotonic())
            time.sleep(0.05)
        times = list(changes.values())[2:]
        return {RATE: (len(times) - 1) * events_per_segment * slowdown / (times[-1] - times[0])}


def lasting_rate(programs: Path) -> Figures:
    with new_ledger({"wal.compression": "on"}, programs) as ledger:
        ran = loadgen("events", *AUDIT, "--connections", 16, "--duration", 8, "--lasting", "--url", ledger.node.url)
        return {RATE: ran["lasting_records_per_sec"]}


def conversion(rounds: int = 3) -> None:
    """Whether the conversion keeps up with a steady load, what it costs a saturating one, and its rate on 16 cores.

    Those are simulated, which needs a C compiler, and root.
    """
    with new_nodes(1) as (node,), ThreadPoolExecutor() as pool:
        steady = ("--rate", 80, "--duration", 45, "--warmup", 0, "--quiet", "--url", node.url)
        load, backlog = pool.submit(loadgen, "events", *AUDIT, *steady), list[int]()
        while not load.done():
            backlog.append(node.status()["conversion"]["segments_left"])
            time.sleep(0.2)
        said = f"beside {load.result()['records_per_sec']:,.0f} {RATE}, up to {max(backlog)} segments wait"
        judge(max(backlog) <= 3, f"{said}, of {node.metrics()['storage']['segments']}")
    for measure, least in ((lasting_rate, 0.95), (convert_on_many_cores, 2.0)):
        ratio = compare({"old": old_programs(), "new": BIN}, rounds, measure)["new"][RATE].ratio
        judge(ratio >= least, f"{measure.__name__.replace('_', ' ')}: {ratio:.2f} times (goal: at least {least})")


def tables_upgrade(events: int = 2_000_000) -> None:
    """Three members of OLD_BIN are upgraded in turn, and convert their segments beside a load.

    The segments have the logs of 100 services. The answers have to stay the same, and each directory has to verify.
    Single writes are timed during and after.
    """
    questions = [count_by("level"), count_by("service", f'{SELECTOR} |= "error"'), count_by("s7_field_1")]
    questions.append(search(f'{SELECTOR} |= "{FRAGMENT[:4]}" | json | level="warn"'))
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
        (logs := Path(place, "logs")).write_bytes(b"\n".join(service_logs(100, 0)))
        loadgen("events", "--file", logs, "--stream", STREAM, "--count", events, "--lasting", "--url", nodes[0].url)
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
        shares = [node.status()["conversion"]["table_share"] for node in nodes]
        judge(min(shares) >= 0.9, f"the members' shares of event bytes in tables: {shares}")
        # The conversion ended within the last run.
        figures = [median(p99_ms() for _ in range(5)), median(during[:-1] or during)]
        judge_ratio("p99 of single writes during the conversion, ms", [figures], 1, 1.5)
        judge(all([ask(node) for ask in questions] == before for node in asked()), "equal answers afterwards")
        for node in nodes:
            node.stop()
            print(output_of(BIN / "scribe", "verify", node.data).decode().splitlines()[0])
