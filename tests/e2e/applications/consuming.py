"""Scenes for consumers and followers. A cursor never skips: a reader gets each kept event once, or an error."""

from __future__ import annotations

import time
from dataclasses import dataclass, field, replace
from typing import Any

from journeys.report import expect, same

from applications.ledger import BRIEF, PATIENCE_SECS, Event
from applications.players import Program, events_in
from applications.stage import Act, Acts, Stage

LIMIT = 4


@dataclass
class Table:
    """An application's database, in which one transaction saves a batch's events and its cursor."""

    query: str | None = None
    rows: list[Event] = field(default_factory=list)
    cursor: str | None = None

    def resume(self, consumer: Program, limit: int = LIMIT) -> None:
        consumer.call("consumer", cursor=self.cursor, query=self.query, limit=limit)

    def read(self, consumer: Program) -> dict[str, Any]:
        batch = consumer.call("next")
        self.rows, self.cursor = self.rows + events_in(batch), batch["cursor"]
        return batch

    def read_until(self, consumer: Program, expected: list[Event]) -> None:
        """Read until the table has so many rows, which have to be these."""
        deadline = time.monotonic() + PATIENCE_SECS
        while (
            len(self.rows) < len(expected) and self.rows == expected[: len(self.rows)] and time.monotonic() < deadline
        ):
            self.read(consumer)
        wrong = [(row, event) for row, event in zip(self.rows, expected) if row != event]
        seen = f"{len(self.rows)} rows, which first differ in {wrong[:1]}"
        expect(self.rows == expected, f"that {consumer.name} reads {len(expected)} events", seen)

    def expect_loss(self, consumer: Program, reason: str) -> int:
        """Take the cursor that the error offers, and return where the histories part."""
        answer = consumer.attempt("next")
        same((answer.get("error"), answer.get("reason")), ("HistoryLost", reason), f"the error in {answer}")
        self.cursor = answer["cursor"]
        self.resume(consumer)
        return int(answer["parts_at"])


def killed_consumer(stage: Stage) -> None:
    """Consumers with and without a query are killed between a batch and its transaction."""
    tables, events = [Table(), Table('| json | action="refund"')], []
    for _ in range(2 if stage.is_short else 8):
        for _ in range(3):
            events += stage.append(stage.draw.randint(10, 20))
            stage.append(3, f"{stage.stream}-other")
        consumer = stage.reader()
        for table in tables:
            table.resume(consumer)
            for _ in range(stage.draw.randint(1, 2)):
                batch = table.read(consumer)
                expect(len(batch["events"]) <= LIMIT, f"at most {LIMIT} events in a batch", batch)
            if not table.query:
                expect(batch["lag"] >= len(events) - len(table.rows), "a lag of at least the unread events", batch)
            consumer.call("next")
        consumer.kill()
    consumer = stage.reader()
    for table in tables:
        table.resume(consumer)
        table.read_until(consumer, [event for event in events if not table.query or "refund" in event.text])
    same(tables[-1].read(consumer)["events"], [], "the batch while nothing arrives")


def readers_through_an_outage(stage: Stage) -> Acts:
    """A restart loses nothing, so followers go on."""
    events, followers = stage.append(5), stage.followers()
    for follower in followers:
        same(follower.take(5), events, "the first events")
    yield stage.ledger.kill
    yield stage.ledger.outlast_window
    events = stage.append(5)
    for follower in followers:
        same(follower.take(5), events, "the events after the outage")


def lost_cursor(stage: Stage, keep: Act, go_back: Act) -> Acts:
    """A cursor that the ledger has kept goes on. One beyond its end fails, also once the ledger has grown past it."""
    kept, table, consumer = stage.append(10), Table(), stage.reader()
    table.resume(consumer)
    table.read_until(consumer, kept)
    saved = replace(table)
    yield keep
    table.read_until(consumer, kept + stage.append(10))
    old_end = stage.ledger.end()
    yield go_back
    new = grow_past(stage, old_end)
    parts_at = table.expect_loss(consumer, "restored")
    expect(parts_at <= new[0].seq, f"that the histories part before {new[0].seq}", parts_at)
    # The application takes back what it has read from there on.
    table.rows = [row for row in table.rows if row.seq < parts_at]
    table.read_until(consumer, kept + new)
    saved.resume(consumer)
    saved.read_until(consumer, kept + new)


def lost_tail(stage: Stage, keep: Act, go_back: Act) -> Acts:
    """Followers stop if the ledger has lost what they have seen, although it has grown past their position."""
    events = stage.append(5)
    yield keep
    events, followers = events + stage.append(5), stage.followers()
    for follower in followers:
        same(follower.take(10), events, "the first events")
    old_end = stage.ledger.end()
    yield go_back
    grow_past(stage, old_end)
    for follower in followers:
        follower.expect_loss()


def grow_past(stage: Stage, end: int) -> list[Event]:
    events = stage.append(20)
    while events[-1].seq < end:
        events += stage.append(20)
    return events


def removals(stage: Stage) -> Acts:
    """Only the expiry of unread events stops a consumer. Another stream's does not, nor does an erasure."""
    brief = BRIEF + stage.stream
    of_kept, of_brief = stage.reader(), stage.reader(brief)
    before_erased, among_expired, behind, done = Table(), Table(), Table(), Table()
    kept = stage.append(2 * LIMIT)
    expiring = stage.append(2 * LIMIT, brief)
    for table, consumer, events in [
        (before_erased, of_kept, kept[:LIMIT]),
        (among_expired, of_kept, kept),
        (behind, of_brief, expiring[:LIMIT]),
        (done, of_brief, expiring),
    ]:
        table.resume(consumer)
        table.read_until(consumer, events)
    # This empty batch takes the cursor past the events of the brief stream.
    among_expired.resume(of_kept)
    among_expired.read(of_kept)
    erased = kept[LIMIT - 1 : LIMIT + 1]
    stage.ledger.call("POST", "/api/v1/erasures", {"seqs": [event.seq for event in erased], "reason": "a test"})
    yield stage.ledger.remove
    new_kept, new_brief = stage.append(3), stage.append(3, brief)
    behind.resume(of_brief)
    parts_at = behind.expect_loss(of_brief, "expired")
    expect(expiring[LIMIT - 1].seq < parts_at <= new_brief[0].seq, "that the loss lies past what was read", parts_at)
    for table, consumer, events in [
        (before_erased, of_kept, [event for event in kept if event != erased[1]] + new_kept),
        (among_expired, of_kept, kept + new_kept),
        (behind, of_brief, expiring[:LIMIT] + new_brief),
        (done, of_brief, expiring + new_brief),
        (Table(), of_brief, new_brief),
    ]:
        table.resume(consumer)
        table.read_until(consumer, events)
