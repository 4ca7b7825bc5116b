"""The pool of numbered writers that a client's calls use."""

import multiprocessing
from pathlib import Path
from typing import List, Optional, Tuple

import pytest
from conftest import Connect
from lies.answers import Answer
from lies.relay import Relay, Request
from nodes import Node

from scribe_ledger import Client, NoAnswer, PreconditionFailed, ServerError


class Recorder:
    """Notes each request's writer and number. The next answers are replaced by those in ``faults``."""

    def __init__(self, node: Node) -> None:
        self.faults: List[Optional[Answer]] = []
        self._node = node
        self._keys: List[List[str]] = []

    def __call__(self, request: Request) -> Optional[Answer]:
        self._keys.append(request.headers["idempotency-key"].split("/"))
        answer = request.send(self._node)
        return self.faults.pop(0) if self.faults else answer

    @property
    def numbers(self) -> List[Tuple[int, int]]:
        """Writers are counted from 0."""
        writers = list(dict.fromkeys(writer for _, writer, _ in self._keys))
        return [(writers.index(writer), int(number)) for _, writer, number in self._keys]


@pytest.fixture
def recorder(node: Node, relay: Relay) -> Recorder:
    relay.script = recorder = Recorder(node)
    return recorder


def test_calls_with_a_known_outcome_share_a_writer(
    connect: Connect, relay: Relay, recorder: Recorder, stream: str
) -> None:
    ledger = connect(relay.url)
    assert [ledger.put(stream, "same").replayed for _ in range(2)] == [False, False]
    with pytest.raises(PreconditionFailed):
        ledger.delete(stream, expect="absent")
    recorder.faults = [None]
    assert ledger.append(stream, ["event"]).replayed
    ledger.batch([(stream, None)])
    assert recorder.numbers == [(0, 1), (0, 2), (0, 3), (0, 4), (0, 4), (0, 5)]


def test_a_writer_in_doubt_is_left_to_the_callers_retry(
    connect: Connect, relay: Relay, recorder: Recorder, stream: str
) -> None:
    ledger = connect(relay.url)
    recorder.faults = [Answer.problem(500)]
    with pytest.raises(NoAnswer) as unknown:
        ledger.put(stream, "1")
    recorder.faults = [None]
    with pytest.raises(PreconditionFailed):
        ledger.put(stream, "2", expect="absent")
    ledger.put(stream, "3")
    assert ledger.put(stream, "1", idempotency_key=unknown.value.idempotency_key).replayed
    assert recorder.numbers == [(0, 1), (1, 1), (1, 1), (2, 1), (0, 1)]


def test_a_full_table_is_raised_at_once(connect: Connect, relay: Relay, recorder: Recorder, stream: str) -> None:
    ledger, full = connect([relay.url, relay.url]), Answer.problem(503, "idempotency-full")
    recorder.faults = [full, None, full]
    with pytest.raises(ServerError, match="idempotency-full"):
        ledger.put(stream, "1")
    with pytest.raises(NoAnswer, match=r"idempotency-full.*may have happened"):
        ledger.put(stream, "2")
    assert len(recorder.numbers) == 3


def test_a_forked_child_has_writers_of_its_own(relay: Relay, recorder: Recorder, stream: str) -> None:
    with Client(relay.url) as ledger:
        ledger.put(stream, "same")
        child = multiprocessing.get_context("fork").Process(target=ledger.put, args=(stream, "same"))
        child.start()
        child.join(60)
        assert not ledger.put(stream, "same").replayed
    assert recorder.numbers == [(0, 1), (1, 1), (0, 2)]


def test_a_client_makes_more_calls_than_the_table_has_rows(connect: Connect, tmp_path: Path) -> None:
    node = Node(tmp_path, environment={"SCRIBE_LIMITS_IDEMPOTENCY_KEYS_MAX": "10"})
    try:
        ledger = connect(node.ready().url)
        assert len({ledger.append("s", ["same"]).seq for _ in range(30)}) == 30
    finally:
        node.kill()
