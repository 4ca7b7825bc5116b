"""Event streams against a real node."""

import pickle
from dataclasses import astuple
from datetime import datetime, timedelta, timezone
from itertools import islice
from typing import List

import pytest
from conftest import Connect
from nodes import Node

from scribe_ledger import Client, Record
from scribe_ledger.records import read_record, vouch_for_sender


def _time(event: Record) -> datetime:
    return datetime(1970, 1, 1, tzinfo=timezone.utc) + timedelta(milliseconds=event.timestamp_ms)


def _append_at_four_times(ledger: Client, stream: str) -> List[Record]:
    events: List[Record] = []
    while len({event.timestamp_ms for event in events}) < 4:
        ledger.append(stream, ["login"])
        events = list(ledger.events(stream))
    return events


@pytest.mark.parametrize("verify", [False, True])
def test_events_come_back_as_sent(connect: Connect, node: Node, stream: str, verify: bool) -> None:
    ledger = connect(node.url, verify=verify)
    values = [b"two\nlines", b"", b"\xfb\xff&+", *(b"n=%d" % n for n in range(300))]
    first = ledger.append(stream, values).seq
    ledger.append(f"{stream}.other", ["noise"] * 300)
    ledger.put(f"{stream}/{first:016x}", "an overwrite is no event")
    last = ledger.append(stream, ["last"]).seq

    events = list(ledger.events(stream, page=100))
    assert [event.value for event in events] == [*values, b"last"]
    assert list(ledger.events(stream, contains=b"\xfb\xff&+")) == [events[2]]
    assert list(ledger.events(stream, start=first + 1, end=first + 3)) == events[1:3]
    assert list(ledger.events("no-such-stream", start=first)) == []
    assert list(islice(ledger.follow(stream, start=first), len(events))) == events
    assert next(ledger.follow(stream, start=first, contains="last")).seq == last
    (listed,) = (each for each in ledger.streams(page=1) if each.name == stream)
    assert (listed.first_seq, listed.last_seq, listed.last_time) == (first, last, _time(events[-1]))


@pytest.mark.parametrize("verify", [False, True])
def test_since_is_inclusive_and_until_exclusive(connect: Connect, node: Node, stream: str, verify: bool) -> None:
    ledger = connect(node.url, verify=verify)
    events = _append_at_four_times(ledger, stream)
    until = _time(events[-1])
    for since in (_time(events[1]), _time(events[1]) + timedelta(microseconds=1), until):
        text = since.astimezone(timezone(timedelta(hours=2))).isoformat()
        expected = [event for event in events if since <= _time(event) < until]
        assert list(ledger.events(stream, since=text, until=until, page=1)) == expected
    assert list(ledger.events(stream, since="2200-01-01T00:00:00Z")) == []
    assert list(ledger.events(stream, until="1960-01-01T00:00:00Z")) == []


def test_a_sender_is_no_part_of_a_records_shape() -> None:
    event = read_record({"seq": 1, "key": "a", "value": "b", "timestamp_ms": 2, "sender": "ann"}, value_is_text=True)
    assert (event.sender, event.claimed_sender) == (None, "ann")
    assert pickle.loads(pickle.dumps(vouch_for_sender(event))).sender == "ann"
    assert {event} == {Record(1, b"a", b"b", 2)}
    assert astuple(event) == (1, b"a", b"b", 2)


def test_bad_arguments_are_refused_before_any_request(connect: Connect, nobody: str) -> None:
    with pytest.raises(ValueError, match=r"'http://\*\*\*@127"):
        connect(nobody.replace("://", "://:hunter2@"))
    ledger = connect(nobody)
    with pytest.raises(ValueError, match="stream name"):
        ledger.append("a/b", ["x"])
    with pytest.raises(ValueError, match="a list"):
        ledger.append("a", "text")
    with pytest.raises(ValueError, match="at least one"):
        ledger.append("a", [])
    with pytest.raises(ValueError, match="time zone"):
        ledger.events("a", since=datetime(2026, 3, 1))
    with pytest.raises(ValueError, match="closed=True needs"):
        ledger.events("a", until="now", closed=True)
    with pytest.raises(ValueError, match="digests=True needs"):
        connect(nobody, digests=True)
    with pytest.raises(ValueError, match="positions"):
        ledger.follow("a", start=-1)
