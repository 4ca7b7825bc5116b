"""Reads of a ledger whose segments and filters are only in a distant bucket."""

from __future__ import annotations

import json
import math
from functools import partial

from journeys.cluster import Member, Run
from journeys.crew import Crew
from journeys.events import rfc3339
from journeys.oracle import rows_of
from journeys.scenes.cold import ColdLedger
from journeys.web import LOKI, RECORDS, url

NOTHING_LOCAL: dict[str, object] = {"storage.tiering.local_bytes_max": 1}
REQUESTS_A_SEGMENT = 4
NEAR, FAR = 0.08, 0.8
BARS = 24


def check_id(ledger: ColdLedger, who: str, member: Member | None = None) -> None:
    cost = ledger.measure(partial(ledger.find, ledger.some_id(), member))
    expected = f"{who} finds an id in {ledger.segments} segments with {REQUESTS_A_SEGMENT} requests each at most"
    ledger.run.report.check(cost.requests <= REQUESTS_A_SEGMENT * ledger.segments, expected, cost)


def many_search_an_id(run: Run) -> None:
    ledger, report = ColdLedger(run, NOTHING_LOCAL), run.report
    stream = ledger.stream
    ledger.add_segments(20, 1_000)
    ledger.await_cold()
    ledger.restart(NEAR)
    check_id(ledger, "one caller, 80 ms away,")
    finished: list[str] = []

    def by_pages(wanted: str) -> None:
        ledger.find(wanted)
        finished.append(wanted)

    def by_command(wanted: str) -> None:
        done = ledger.cluster.scribe(stream.key, [ledger.node], "--format=json", "search", wanted, exits=0)
        rows = rows_of(map(json.loads, done.stdout.splitlines()))
        stream.check_rows(rows, stream.acknowledged, lambda event: event.id == wanted)
        finished.append(wanted)

    def crowd(callers: int) -> None:
        crew = Crew(report)
        for number in range(callers):
            crew.once(f"caller {number}", partial(by_command if number % 4 == 3 else by_pages, ledger.some_id()))
        crew.finish()

    for callers, delay in [(16, NEAR)] if run.is_short else [(16, NEAR), (1, FAR)]:
        ledger.restart(delay)
        finished.clear()
        ledger.overloaded = 0
        cost = ledger.measure(partial(crowd, callers))
        expected = f"{callers} at once, {delay * 1000:g} ms away, all find their ids"
        report.check(
            len(finished) == callers, expected, f"{len(finished)} did; {cost}; {ledger.overloaded} pages got 503"
        )
    ledger.cluster.check_memory()


def check_histogram(ledger: ColdLedger, began_ms: int, ended_ms: int) -> None:
    stream, step_ms = ledger.stream, math.ceil((ended_ms - began_ms) / BARS)
    ledger.restart(NEAR)
    reading = ledger.measure(ledger.export)
    ledger.run.report.note(f"reading the stream: {reading}")

    def count() -> None:
        query = f"sum(count_over_time({stream.selector} [{step_ms}ms]))"
        first, last = (rfc3339(began_ms + bar * step_ms) for bar in (1, BARS))
        call = url(f"{LOKI}/query_range", query=query, start=first, end=last, step=f"{step_ms}ms")
        result = ledger.node.door(stream.key).line(timeout=300).call(call).json()["data"]["result"]
        stream.check_count(sum(int(bar) for series in result for _, bar in series["values"]), stream.acknowledged)

    ledger.restart(NEAR)
    cost, most = ledger.measure(count), 2 * reading.requests + 2 * BARS
    ledger.run.report.check(cost.requests <= most, f"a histogram of {BARS} bars takes {most} requests at most", cost)


def check_newest(ledger: ColdLedger, since_ms: int) -> None:
    """The range begins among cold events, as the last day does in an older ledger."""
    stream = ledger.stream
    ledger.restart(NEAR)
    ledger.bucket.is_away = True
    door, since = ledger.node.door(stream.key), rfc3339(since_ms)
    for route, call in [
        ("records", url(RECORDS, stream=stream.name, since=since, order="desc", limit=1)),
        ("query_range", url(f"{LOKI}/query_range", query=stream.selector, start=since, limit=1)),
    ]:
        answer = door.call(call)
        is_right = answer.is_ok and stream.events[-1].id.encode() in answer.body
        seen = f"after {answer.secs:.2f} s" if is_right else answer
        ledger.run.report.check(is_right, f"{route} gives the newest event while the archive is away", seen)
    ledger.bucket.is_away = False


def check_new_member(ledger: ColdLedger) -> None:
    ledger.restart(NEAR)
    cost, member = ledger.measure(ledger.join), ledger.cluster.members[-1]
    # Requests in a row would take at least their delay each.
    ledger.run.report.check(cost.secs < cost.requests * NEAR, "a new member joins with parallel requests", cost)
    at_once = ledger.measure(partial(ledger.find, ledger.some_id(), member))
    ledger.run.report.note(f"it finds an id at once, with what it still fetches in the background: {at_once}")
    ledger.await_quiet()
    check_id(ledger, "at rest, it", member)


def costs(run: Run) -> None:
    ledger = ColdLedger(run, NOTHING_LOCAL)
    ledger.add_segments(50, 1_000, requests=20)
    ledger.await_cold()
    records = ledger.node.door().records(stream=ledger.stream.name, keys_only="true", limit=10_000)
    times = [record["timestamp_ms"] for record in records]
    run.report.note(f"{ledger.segments} cold segments of 1,000 events of 1 KB, {NEAR * 1000:g} ms away")
    ledger.restart(NEAR)
    check_id(ledger, "a caller")
    check_histogram(ledger, times[0] - 1, times[-1] + 1)
    check_newest(ledger, times[25_500])
    check_new_member(ledger)
    ledger.cluster.check_memory()
