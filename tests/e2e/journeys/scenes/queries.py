"""One tenant sends costly queries to a single node, and the other has to be served."""

from __future__ import annotations

import json
import random
import re
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

from journeys.cluster import Cluster, Run
from journeys.costly import SLOW_PATTERN, SLOW_TO_PARSE, Greed, costly_calls, noise, store_noise
from journeys.crew import Crew
from journeys.events import Event, draw_events
from journeys.oracle import Stream, rows_of
from journeys.report import expect
from journeys.senders import store
from journeys.tails import open_websocket
from journeys.web import BROKEN, LOKI, RECORDS, Answer, url

# Cores that a node uses: more while it searches, even on a busy machine, and less while it does not.
BUSY_CORES = 0.15
TAILS_MAX = 200


class Neighbours:
    """A node, with a stream of `ann` and a key of `bob`."""

    def __init__(self, run: Run) -> None:
        self.run, self.cluster, self.draw = run, Cluster(run, 1, {}), random.Random(0)
        self.node = self.cluster.members[0]
        self.ann, self.bob = Stream("ann-audit", self.cluster.create_key("ann")), self.cluster.create_key("bob")
        store(self.node, self.ann, draw_events(run.samples, self.draw, 500))

    @contextmanager
    def ann_is_served(self, beside: str) -> Iterator[None]:
        writes, searches, crew = [0.0], [0.0], Crew(self.run.report)

        def write() -> None:
            writes.append(store(self.node, self.ann, draw_events(self.run.samples, self.draw, 5)).secs)

        def search() -> None:
            floor = self.ann.acknowledged
            shade = self.ann.events[floor - 1].shade
            pages = list(self.node.door(self.ann.key).pages(query=f'{self.ann.selector} | json | shade="{shade}"'))
            rows = rows_of(record for page in pages for record in page.json()["records"])
            self.ann.check_rows(rows, floor, lambda event: event.shade == shade)
            searches.append(sum(page.secs for page in pages))

        crew.repeat(f"ann's write beside {beside}", write, 0.05)
        crew.repeat(f"ann's search beside {beside}", search, 0.2)
        try:
            yield
        finally:
            crew.finish()
        for what, times, bound in [
            ("writes", writes, self.run.bounds.write),
            ("searches", searches, self.run.bounds.answer),
        ]:
            seen = f"the slowest of {len(times) - 1} took {max(times):.3f} s"
            self.run.report.check(0 < max(times) < bound, f"beside {beside}, ann's {what} take under {bound:g} s", seen)

    def open_tail(self, stack: ExitStack, stream: Stream, query: str) -> Answer:
        """Leave it open until the stack ends."""
        line, began = stack.enter_context(closing(self.node.door(stream.key).line())), time.monotonic()
        try:
            response = stack.enter_context(open_websocket(line, query, time.time_ns()))
            return Answer(response.status, b"" if response.status == 101 else response.read(), began)
        except BROKEN as error:
            return Answer(0, type(error).__name__.encode(), began)

    def check_names_the_event(self, what: str, event: Event, stages: str, suffix: str) -> None:
        stream = Stream(f"bob-{suffix}", self.bob)
        seq = store(self.node, stream, [event]).json()["first_seq"]
        answer = self.node.door(self.bob).call(url(f"{LOKI}/query_range", query=f"{stream.selector} {stages}"))
        is_named = answer.status == 400 and bool(re.search(rb"\b%d\b" % seq, answer.body))
        self.run.report.check(is_named, f"{what} gets 400 that names position {seq}", answer)

    def check_stops(self, since: float, what: str) -> None:
        time.sleep(max(0, since + self.run.bounds.stop - time.monotonic()))
        cores = self.node.cores_used(1)
        self.run.report.check(
            cores < BUSY_CORES, f"{self.run.bounds.stop:g} s after {what}, it rests", f"{cores:.2f} cores"
        )

    def expect_busy(self, secs: float) -> None:
        time.sleep(secs - 1)
        expect((cores := self.node.cores_used(1)) > BUSY_CORES, "that the costly searches still run", f"{cores} cores")


def slow_to_parse(run: Run) -> None:
    scene = Neighbours(run)
    bob = Stream("bob-app", scene.bob)
    store(scene.node, bob, [Event("a line")])
    door, line_filter = scene.node.door(scene.bob), f"{bob.selector} |~ `{SLOW_TO_PARSE}`"
    calls = {
        "a line filter": url(RECORDS, query=line_filter),
        "a selector": url(f"{LOKI}/query_range", query=f"{{stream=~`{SLOW_TO_PARSE}`}}"),
    }
    answers = {what: door.call(call) for what, call in calls.items()}
    answers["a tail"] = scene.open_tail(run.stack, bob, line_filter)
    for what, answer in answers.items():
        is_right = answer.status == 400 and b"regular expression" in answer.body and answer.secs < run.bounds.refusal
        run.report.check(is_right, f"{what} gets 400 within {run.bounds.refusal:g} s", answer)
    greed = Greed([scene.node], bob, [*calls.values()] * 4)
    with scene.ann_is_served("8 such callers"):
        time.sleep(2)
    greed.leave()
    scene.cluster.check_memory()


def large_in_memory(run: Run) -> None:
    scene = Neighbours(run)
    many_fields = json.dumps({"n" * 240: {f"{number:x}": 1 for number in range(700_000)}}, separators=(",", ":"))
    paths = "| json " + ", ".join(f'copy{number}="value"' for number in range(60))
    with scene.ann_is_served("large fields"):
        scene.check_names_the_event("an event with 700,000 fields", Event(many_fields), "| json", "fields")
        scene.check_names_the_event("60 paths to 8 MB", Event(json.dumps({"value": "v" * 8_000_000})), paths, "paths")
    bob = Stream("bob-app", scene.bob)
    store(scene.node, bob, [Event("a line")])
    patterns = " ".join(f"!~ `\\pL{{{1 + number % 2}}}{number}`" for number in range(32))
    with ExitStack() as open_tails:
        statuses: Counter[int] = Counter()
        while (answer := scene.open_tail(open_tails, bob, f"{bob.selector} {patterns}")).status == 101:
            statuses[answer.status] += 1
            expect(statuses[101] < TAILS_MAX, "that tails with 32 patterns are refused at some point", statuses)
        is_right = answer.status == 503 and statuses[101] > 0
        run.report.check(
            is_right, "bob's tails with 32 patterns fill his part", f"{statuses[101]} are open, then {answer}"
        )
        answer = scene.open_tail(open_tails, scene.ann, f"{scene.ann.selector} |~ `time(out|d out)`")
        run.report.check(answer.status == 101, "ann can still open a tail", answer)

    def tail() -> Answer:
        with ExitStack() as stack:
            return scene.open_tail(stack, bob, f"{bob.selector} {patterns}")

    run.report.within(run.bounds.answer, "closed tails give their memory back", lambda: tail().status == 101, tail)
    scene.cluster.check_memory()


def slow_to_match(run: Run) -> None:
    scene = Neighbours(run)
    stream, report = Stream("bob-noise", scene.bob), run.report
    store_noise(scene.node, stream, 2_000)
    download = url(RECORDS, query=f"{stream.selector} {SLOW_PATTERN}", format="ndjson")

    greed = Greed([scene.node], stream, costly_calls(stream) * 2)
    with scene.ann_is_served("24 costly searches"):
        scene.expect_busy(8)
        scene.cluster.check_digests(scene.ann.name)
    report.check(not greed.statuses[400], "the limits allow these searches", f"the statuses {dict(greed.statuses)}")
    scene.check_stops(greed.leave(), "their callers have left")

    greed = Greed([scene.node], stream, [download])
    scene.expect_busy(7)
    scene.check_stops(greed.leave(), "the caller of a download without a match has left")

    scene.check_names_the_event("a slow pattern on 4 MB", noise(scene.draw, 4_000_000), SLOW_PATTERN, "large")

    greed = Greed([scene.node], stream, costly_calls(stream)[:4])
    scene.expect_busy(2)
    scene.node.scribe("access", "revoke", "bob", exits=0)
    scene.check_stops(time.monotonic(), "their key is revoked")
    scene.cluster.check_memory()
