"""Both clients behind one face, so that every test is one of both."""

import asyncio
import inspect
import socket
from pathlib import Path
from secrets import token_hex
from typing import Any, Callable, Iterator, List, Union

import pytest
from lies.relay import Relay
from nodes import Node

from scribe_ledger import AsyncClient, AsyncConsumer, AsyncSearch, Client

Connect = Callable[..., Client]


class LoopedSearch:
    """An :class:`AsyncSearch` that is iterated like a ``Search``. An :class:`AsyncConsumer` works alike."""

    def __init__(self, loop: asyncio.AbstractEventLoop, search: Any) -> None:
        self._loop = loop
        self._search = search

    @property
    def without_time(self) -> int:
        return int(self._search.without_time)

    @property
    def warnings(self) -> List[str]:
        return list(self._search.warnings)

    def __iter__(self) -> Iterator[Any]:
        return self

    def __next__(self) -> Any:
        try:
            return self._loop.run_until_complete(self._search.__aiter__().__anext__())
        except StopAsyncIteration:
            raise StopIteration from None


class Looped:
    """An :class:`AsyncClient` with an event loop of its own, called like a :class:`Client`."""

    def __init__(self, *servers: Any, **options: Any) -> None:
        self._loop = asyncio.new_event_loop()
        self._client = AsyncClient(*servers, **options)

    def __getattr__(self, name: str) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            result = getattr(self._client, name)(*arguments, **options)
            if isinstance(result, (AsyncSearch, AsyncConsumer)):
                return LoopedSearch(self._loop, result)
            return self._each(result) if inspect.isasyncgen(result) else self._loop.run_until_complete(result)

        return call

    def _each(self, records: Any) -> Iterator[Any]:
        try:
            while True:
                try:
                    yield self._loop.run_until_complete(records.__anext__())
                except StopAsyncIteration:
                    return
        finally:
            self._loop.run_until_complete(records.aclose())

    def end(self) -> None:
        self._loop.run_until_complete(self._client.close())
        self._loop.run_until_complete(asyncio.sleep(0))
        self._loop.close()


@pytest.fixture(params=["threads", "asyncio"])
def connect(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Connect]:
    """Makes clients. What they remember is in a directory of the test."""
    clients: List[Union[Client, Looped]] = []

    def connected(*servers: Any, **options: Any) -> Any:
        if options.get("verify"):
            options.setdefault("state", tmp_path / "state.json")
        kind = Client if request.param == "threads" else Looped
        clients.append(kind(*servers, **options))
        return clients[-1]

    yield connected
    for client in clients:
        client.end() if isinstance(client, Looped) else client.close()


@pytest.fixture(scope="session")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """One node for all tests that only add to it."""
    node = Node(tmp_path_factory.mktemp("node"))
    yield node.ready()
    node.stop()


@pytest.fixture
def stream() -> str:
    """A stream that no other test writes to."""
    return f"stream-{token_hex(4)}"


def texts(node: Node, stream: str) -> List[str]:
    with Client(node.url) as ledger:
        return [event.text for event in ledger.events(stream)]


@pytest.fixture
def relay() -> Iterator[Relay]:
    with Relay() as relay:
        yield relay
        relay.shutdown()
    assert not relay.has_failed


@pytest.fixture
def nobody() -> Iterator[str]:
    """An address of this test where nobody listens."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{bound.getsockname()[1]}"
