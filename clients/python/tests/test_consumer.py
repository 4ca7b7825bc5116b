"""Consumers, and what all readers do after a restore."""

import subprocess
import warnings
from itertools import islice
from pathlib import Path
from threading import Event
from typing import Any, Dict, Iterator, List, Optional, Tuple

import pytest
from conftest import Connect
from lies.answers import Answer
from lies.relay import Relay, Request
from nodes import PROGRAM, Node

from scribe_ledger import Client, EventBatch, HistoryLost, QueryWarning, ServerError, VerificationError


def _texts(batch: EventBatch) -> List[str]:
    return [event.text for event in batch.events]


@pytest.fixture(autouse=True)
def without_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("scribe_ledger.consumer._WAIT_MS", 0)
    monkeypatch.setattr("scribe_ledger.failover._PAUSE_SECONDS_MAX", 0)


@pytest.mark.parametrize("verify", [False, True], ids=["plain", "verified"])
def test_a_consumer_goes_on_from_each_cursor(connect: Connect, node: Node, stream: str, verify: bool) -> None:
    ledger, events = connect(node.url, verify=verify), [f'{{"n":{n}}}' for n in range(7)]
    ledger.append(stream, events)
    ledger.put(f"{stream}/no event", "")
    batches = list(islice(ledger.consumer(stream, limit=3), 4))
    assert list(map(_texts, batches)) == [events[:3], events[3:6], events[6:], []]
    assert batches[0].lag > batches[1].lag > batches[3].lag == 0
    assert batches[0].events == list(ledger.search(f'{{stream="{stream}"}}', limit=3))
    ledger.append(stream, ['{"n":7}'])
    for at, batch in enumerate(batches, 1):
        rest = next(ledger.consumer(stream, cursor=batch.cursor))
        assert _texts(rest) == [*events[3 * at :], '{"n":7}']
    assert _texts(next(ledger.consumer(stream, cursor=batches[0].cursor, query="| json | n < 5"))) == events[3:5]


def test_a_missing_stream_is_told_once_and_a_warning_that_raises_skips_nothing(
    connect: Connect, node: Node, stream: str
) -> None:
    ledger = connect(node.url)
    consumer = ledger.consumer(stream)
    with warnings.catch_warnings():
        warnings.simplefilter("error", QueryWarning)
        with pytest.raises(QueryWarning, match="does not exist"):
            next(consumer)
        assert next(consumer).events == []
    ledger.append(stream, ["first"])
    assert _texts(next(consumer)) == ["first"]


def test_a_consumer_retries_what_may_pass_and_raises_the_rest(
    connect: Connect, node: Node, relay: Relay, stream: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("scribe_ledger.failover._TOLD_AFTER_SECONDS", 0)
    connect(node.url).append(stream, ["a", "b"])
    failures = [None, *map(Answer.problem, (404, 404, 429, 500, 503))]
    relay.script = lambda request: failures.pop(0) if failures else request.send(node)
    consumer = connect(relay.url, timeout=0.001).consumer(stream, limit=1)
    with pytest.warns((QueryWarning, RuntimeWarning)) as issued:
        assert _texts(next(consumer)) == ["a"]
    assert [each.category for each in issued if each.category is not ResourceWarning] == [RuntimeWarning, QueryWarning]
    failures.append(Answer.problem(401))
    with pytest.raises(ServerError, match="401"):
        next(consumer)
    assert _texts(next(consumer)) == ["b"]
    with pytest.raises(ServerError, match="400"):
        next(connect(node.url).consumer(stream, cursor="made-up"))


@pytest.mark.parametrize("lie", ["changed", "reversed", "repeated", "of another stream"])
def test_a_verified_consumer_takes_no_false_batch(
    connect: Connect, node: Node, relay: Relay, stream: str, lie: str
) -> None:
    for name in stream, f"{stream}.other":
        connect(node.url).append(name, ["a", "b", "c", "d"])
    pages: List[Answer] = []

    def script(request: Request) -> Optional[Answer]:
        answer = request.send(node)
        if "/consume" in request.path:
            pages.append(answer)
        if "/consume" not in request.path or len(pages) != 2:
            return answer
        return {
            "changed": answer.set("body.records.0.value", "x"),
            "reversed": answer.set("body.records", answer.get("body.records")[::-1]),
            "repeated": pages[0],
            "of another stream": Request("GET", f"/api/v1/consume?stream={stream}.other", {}, b"").send(node),
        }[lie]

    relay.script = script
    consumer = connect(relay.url, verify=True).consumer(stream, limit=2)
    assert _texts(next(consumer)) == ["a", "b"]
    with pytest.raises(VerificationError):
        next(consumer)
    assert _texts(next(consumer)) == ["c", "d"]


def test_a_verified_consumer_leaves_a_server_that_hangs_at_a_proof(
    connect: Connect, node: Node, relay: Relay, stream: str
) -> None:
    connect(node.url).append(stream, ["a"])
    has_ended, hung = Event(), []

    def script(request: Request) -> Optional[Answer]:
        if "/consume" in request.path:
            return request.send(node)
        hung.append(has_ended.wait(100))
        return None

    relay.script = script
    # The client's own patience would outlast the relay's.
    assert _texts(next(connect([relay.url, node.url], verify=True, timeout=3_000).consumer(stream))) == ["a"]
    assert hung == []
    has_ended.set()


def test_a_verified_consumer_waits_for_the_checkpoint_of_the_server_that_has_answered(
    connect: Connect, node: Node, relay: Relay, stream: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("scribe_ledger.consumer._STAY_SECONDS", 600)
    stale = [Request("GET", "/checkpoint", {}, b"").send(node)] * 3
    connect(node.url).append(stream, ["a"])
    relay.script = lambda request: stale.pop() if stale and request.path == "/checkpoint" else request.send(node)
    assert _texts(next(connect([relay.url, node.url], verify=True).consumer(stream))) == ["a"]
    assert stale == []


@pytest.fixture(scope="module")
def histories(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tuple[Node, Node, int]]:
    """A ledger, its restore, and the position where they part. Both have grown since the backup."""
    directory = tmp_path_factory.mktemp("histories")

    def scribe(*arguments: Any) -> None:
        subprocess.run([PROGRAM.with_name("scribe"), *arguments], check=True, capture_output=True)

    nodes = [Node(directory / "original")]
    try:
        with Client(nodes[0].ready().url, verify=True, state=directory / "state") as ledger:
            kept = ledger.append("s", ["kept"] * 3)
            scribe("backup", "--server", nodes[0].url, "--to", directory / "backup")
            ledger.append("s", ["lost"] * 6)
        scribe("restore", "--from", directory / "backup", "--data-dir", directory / "restored/data")
        nodes.append(Node(directory / "restored"))
        with Client(nodes[1].ready().url) as ledger:
            ledger.append("s", ["new"] * 20)
        yield nodes[0], nodes[1], kept.seq + kept.count
    finally:
        for node in nodes:
            node.kill()


_READERS: Dict[str, Any] = {
    "follow": lambda ledger, start=0: ledger.follow("s", start=start),
    "watch": lambda ledger, start=0: ledger.watch("s/", start=start),
    "events": lambda ledger, **place: ledger.events("s", page=3, **place),
    "search": lambda ledger, **place: ledger.search('{stream="s"}', page=3, **place),
    "consumer": lambda ledger, **place: (
        event for batch in ledger.consumer("s", limit=3, **place) for event in batch.events
    ),
}


@pytest.mark.parametrize("verify", [False, True], ids=["plain", "verified"])
@pytest.mark.parametrize("reader", _READERS)
def test_no_reader_goes_on_after_a_restore_has_lost_what_it_has_seen(
    connect: Connect, relay: Relay, histories: Tuple[Node, Node, int], reader: str, verify: bool, tmp_path: Path
) -> None:
    original, restored, end_of_backup = histories
    # The relay cuts a watch after three records.
    relay.script = lambda request: request.send(original)
    events = _READERS[reader](connect(relay.url, verify=verify))
    assert [event.text for event in islice(events, 6)] == ["kept"] * 3 + ["lost"] * 3
    relay.script = lambda request: request.send(restored)
    with pytest.raises(HistoryLost) as loss:
        next(events)
    assert (loss.value.reason, loss.value.parts_at) == ("restored", end_of_backup)
    assert ("cursor=error.cursor" if reader == "consumer" else "start=error.parts_at") in str(loss.value)
    assert ("When keys change" in str(loss.value)) == verify

    def go_on(ledger: Client) -> List[str]:
        place = {"cursor": loss.value.cursor} if reader == "consumer" else {"start": loss.value.parts_at}
        return [event.text for event in islice(_READERS[reader](ledger, **place), 3)]

    trust: Dict[str, Any] = {}
    if verify:
        with pytest.raises(VerificationError):
            go_on(connect(relay.url, verify=True))
        origin = connect(restored.url, verify=True, state=tmp_path / "other").checkpoint().origin
        keys = [key for key in restored.json("/api/v1/keys")["keys"] if key.startswith(f"{origin}+")]
        trust = {"verify": True, "keys": keys, "state": tmp_path / "new"}
    assert go_on(connect(relay.url, **trust)) == ["new"] * 3


@pytest.mark.parametrize("reader", ["scan", "search"])
def test_a_read_that_cannot_begin_at_a_position_is_to_be_repeated(
    connect: Connect, relay: Relay, histories: Tuple[Node, Node, int], reader: str
) -> None:
    original, restored, _ = histories
    relay.script = lambda request: request.send(original)
    ledger = connect(relay.url)
    records = ledger.scan("s/", page=6) if reader == "scan" else ledger.search('{stream="s"}', order="desc", page=6)
    assert len(list(islice(records, 6))) == 6
    relay.script = lambda request: request.send(restored)
    with pytest.raises(HistoryLost, match="repeat the call"):
        next(records)


@pytest.mark.parametrize("reader", _READERS)
def test_a_reader_goes_on_after_a_restore_has_kept_what_it_has_seen(
    connect: Connect, relay: Relay, histories: Tuple[Node, Node, int], reader: str
) -> None:
    original, restored, _ = histories
    relay.script = lambda request: request.send(original)
    events = _READERS[reader](connect(relay.url))
    assert [event.text for event in islice(events, 3)] == ["kept"] * 3
    relay.script = lambda request: request.send(restored)
    assert [event.text for event in islice(events, 3)] == ["new"] * 3
