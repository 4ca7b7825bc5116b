"""Knows every answer.

A stream has one sender, which repeats a request until its outcome is known. So the stream is a list, and a right answer
comes from a start of that list: one that ends with a request, and has all that was acknowledged before the call.
"""

from __future__ import annotations

import json
import math
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from journeys.cluster import Key, Member
from journeys.events import Event
from journeys.report import Failure, expect

Matches = Callable[[Event], bool]


class Row(NamedTuple):
    """An event in an answer. Not every answer has the sender."""

    seq: int
    text: str
    sender: str | None
    view: str = "stored"


def rows_of(records: Iterable[Mapping[str, Any]], has_senders: bool = True) -> list[Row]:
    return [
        Row(record["seq"], record["value"], record.get("sender", "") if has_senders else None) for record in records
    ]


def rows_of_loki(streams: Iterable[Mapping[str, Any]]) -> list[Row]:
    entries = [(line, more["structuredMetadata"]) for stream in streams for _, line, more in stream["values"]]
    return [Row(int(known["seq"]), line, known.get("sender", ""), "line") for line, known in entries]


def everything(_: Event) -> bool:
    return True


class Stream:
    """What was sent to one stream."""

    def __init__(self, name: str, key: Key) -> None:
        self.name, self.key = name, key
        self.selector = f'{{stream="{name}"}}'
        self.events: list[Event] = []
        self.acknowledged = 0
        self.has_time_field = False
        self.has_line_field = False
        self._ends = [0]
        self._seqs: dict[int, int] = {}
        self._lock = threading.Lock()

    def offer(self, events: Iterable[Event]) -> None:
        """From now on, answers may have these."""
        with self._lock:
            self.events.extend(events)
            self._ends.append(len(self.events))

    def acknowledge(self, first_seq: int | None) -> None:
        """From now on, answers must have them."""
        for index in range(self.acknowledged, len(self.events)):
            if first_seq is not None:
                self._check_seq(index, first_seq + index - self.acknowledged)
        self.acknowledged = len(self.events)

    def withdraw(self) -> None:
        """They were refused, so no answer may have them."""
        with self._lock:
            seen = [seq for index, seq in self._seqs.items() if index >= self.acknowledged]
            expect(not seen, f"that a refused request is not in {self.name}", f"its events at {seen}")
            del self.events[self.acknowledged :], self._ends[-1]

    def _check_seq(self, index: int, seq: int) -> None:
        with self._lock:
            known = self._seqs.setdefault(index, seq)
        expect(seq == known, f"event {index} of {self.name} at position {known}, as before", seq)

    def check_row(self, index: int, row: Row) -> None:
        """Check that this is the stream's event of that number."""
        expect(index < len(self.events), f"no more than {index} events in {self.name}", row)
        if row.text != (text := self.events[index].seen_in(row.view)):
            sent_as = [number for number, event in enumerate(self.events) if event.seen_in(row.view) == row.text]
            seen = f"event {sent_as[0]}" if sent_as else f"one that was not sent to it: {row.text[:400]}"
            raise Failure(f"expected event {index} of {self.name}, {text[:400]}; saw at position {row.seq} {seen}")
        expect(row.sender in (None, self.key.sender), f"the sender {self.key.sender}", row)
        self._check_seq(index, row.seq)

    def check_count(self, count: int, floor: int, matches: Matches = everything) -> list[int]:
        """`floor` events were acknowledged before the call. Return the numbers of all that match."""
        with self._lock:
            events, ends = list(self.events), [end for end in self._ends if end >= floor]
        found = [index for index, event in enumerate(events) if matches(event)]
        right = sorted({sum(index < end for index in found) for end in ends})
        expect(count in right, f"a number of events of {self.name} among {right}", count)
        return found

    def check_rows(self, rows: Sequence[Row], floor: int, matches: Matches = everything) -> None:
        """Check a whole answer, oldest first."""
        for index, row in zip(self.check_count(len(rows), floor, matches), rows):
            self.check_row(index, row)

    def check_export(self, member: Member) -> None:
        done = member.cluster.scribe(self.key, [member], "export", "--stream", self.name, exits=0)
        self.check_rows(rows_of(map(json.loads, done.stdout.splitlines())), self.acknowledged)

    def check_rows_by_time(self, rows: Sequence[Row], floor: int, matches: Matches) -> None:
        """Check a whole answer in the order of own times. Ties, and events that have none, go by position."""
        found = self.check_count(len(rows), floor, matches)[: len(rows)]
        for index, row in zip(sorted(found, key=lambda index: self.events[index].own_time or math.inf), rows):
            self.check_row(index, row)


@dataclass(frozen=True)
class Tenant:
    """The holder of a key, and all streams that it may read."""

    name: str
    key: Key
    streams: list[Stream]

    def add_stream(self, suffix: str) -> Stream:
        self.streams.append(Stream(f"{self.name}-{suffix}", self.key))
        return self.streams[-1]
