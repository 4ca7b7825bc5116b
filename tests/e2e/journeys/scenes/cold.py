"""A single node with a stream whose segments are cold, for scenes that count requests to the bucket."""

from __future__ import annotations

import json
import random
import time
from collections.abc import Callable
from typing import NamedTuple

from journeys.cluster import Cluster, Member, Run
from journeys.events import Event, new_id
from journeys.oracle import Stream, rows_of
from journeys.report import expect, wait_for
from journeys.senders import store
from journeys.web import RECORDS, url

# The longest that a search may take, whatever the distance.
SEARCH_SECS = 60
# After its first look at the bucket, a node leaves it alone for a minute.
UNDISTURBED: dict[str, object] = {"storage.tiering.archival_check_interval_secs": 60, "ledger.digest_secs": 0}


class Cost(NamedTuple):
    """What some work took."""

    requests: int
    most_at_once: int
    secs: float

    def __str__(self) -> str:
        return f"{self.requests:,} requests, up to {self.most_at_once} at once, {self.secs:.2f} s"


class ColdLedger:
    """Its events are mostly ids, so that the filter of a small segment has as many pages as that of a large one."""

    def __init__(self, run: Run, settings: dict[str, object], disk_mib: int | None = None) -> None:
        self.run, self.draw, self.segments, self.overloaded = run, random.Random(0), 0, 0
        self.cluster = Cluster(run, 1, UNDISTURBED | settings, disk_mib)
        self.node, self.bucket = self.cluster.members[0], self.cluster.bucket
        self.stream = Stream("ann-traces", self.cluster.create_key("ann"))

    def events(self, count: int) -> list[Event]:
        """Each has about 1 KB."""
        ids = [[new_id(self.draw) for _ in range(28)] for _ in range(count)]
        return [Event(json.dumps({"trace": trace, "links": links}), trace) for trace, *links in ids]

    def add_segments(self, count: int, events: int, requests: int = 1) -> None:
        """The events of one request have the same time."""
        for _ in range(count):
            for _ in range(requests):
                store(self.node, self.stream, self.events(events // requests))
            self.cluster.seal()
        self.segments += count

    def await_cold(self) -> None:
        """Add a small segment, since the newest stays on the node, and wait until all before it have left."""
        store(self.node, self.stream, self.events(1))
        self.cluster.seal()

        self.cluster.await_cold(self.segments, self.segments / 10)
        self.await_quiet()

    def await_quiet(self) -> None:
        bucket, began = self.bucket, time.monotonic()
        wait_for(
            self.run.bounds.heal + self.segments,
            "the bucket is left alone",
            lambda: not bucket.at_once and time.monotonic() - max(began, bucket.last_request) > 1.2,
        )

    def restart(self, delay: float) -> None:
        """Empty the caches, and put the bucket so many seconds away."""
        self.bucket.delay = 0
        self.cluster.restart()
        self.await_quiet()
        self.bucket.delay = delay

    def join(self, disk_mib: int | None = None) -> Member:
        """Start a second member, and wait until it has all records."""
        member, end = Member(self.cluster, 2, disk_mib), self.node.status()["records"]["applied"]
        self.cluster.members.append(member)
        member.start([], f"--peers={self.node.raft_address}")

        def has_joined() -> bool:
            return member.is_ready() and member.status()["records"]["applied"] >= end

        wait_for(self.run.bounds.heal + self.segments, "the new member is ready", has_joined, member.readiness)
        return member

    def measure(self, work: Callable[[], object]) -> Cost:
        before, began, self.bucket.most_at_once = self.bucket.requests, time.monotonic(), 0
        work()
        return Cost(self.bucket.requests - before, self.bucket.most_at_once, time.monotonic() - began)

    def some_id(self) -> str:
        return self.draw.choice(self.stream.events[:-1]).id

    def find(self, wanted: str, member: Member | None = None) -> None:
        """Follow the pages of a search for an id, and wait when the node asks for that."""
        stream, began = self.stream, time.monotonic()
        records: list[dict[str, object]] = []
        door, at, end = (member or self.node).door(stream.key), 0, None
        while at != end:
            page = door.call(url(RECORDS, query=f'{stream.selector} |= "{wanted}"', from_=at, to=end))
            if page.status == 503 and (problem := json.loads(page.body))["type"] == "overloaded":
                self.overloaded += 1
                time.sleep(problem["retry_after_ms"] / 1000)
            else:
                said = page.json()
                records, at, end = [*records, *said["records"]], said["next"], said["end"]
            expect(page.ended < began + SEARCH_SECS, f"an end within {SEARCH_SECS} s", f"position {at} of {end}")
        stream.check_rows(rows_of(records), stream.acknowledged, lambda event: event.id == wanted)

    def export(self) -> None:
        self.stream.check_export(self.node)
