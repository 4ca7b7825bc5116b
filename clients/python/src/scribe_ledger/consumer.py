"""Reads a stream in batches, each with a cursor from which a later run goes on. The server keeps nothing."""

from __future__ import annotations

from dataclasses import dataclass
from time import monotonic
from typing import Any, Callable, Dict, List, Mapping, Optional, Set, Tuple

from .advice import kind_of, read_warnings, warn
from .blocking import run
from .errors import NoAnswer, ScribeError, ServerError
from .failover import HUNG_SECONDS, Failover, Retries
from .records import Record, read_json, read_number, read_record, vouch_for_sender, with_query
from .seen import FROM_CURSOR, advising, is_cursor
from .streams import check_name, event_key
from .transport import Request
from .verifying import Verifier

#: How long a server waits for events before it answers without any.
_WAIT_MS = 2_000

#: How long the checks wait for the checkpoint of the server that gave a batch, before they ask others, which may hang.
_STAY_SECONDS = 1.0


@dataclass(frozen=True)
class EventBatch:
    """The next events of a stream, in the order of their arrival. There may be none."""

    events: List[Record]
    #: Save it together with the work on these events. A consumer that is given it goes on after them.
    cursor: str
    #: How many positions of the ledger lie beyond this batch, those of other streams included.
    lag: int


class AsyncConsumer:
    """A stream's batches without end, for ``async for``. After an error, iterating again continues where it failed."""

    def __init__(
        self,
        failover: Failover,
        verify: Optional[Callable[..., Verifier]],
        stream: str,
        cursor: Optional[str],
        query: Optional[str],
        limit: int,
    ) -> None:
        if not (cursor in (None, "") or is_cursor(cursor)):
            raise ValueError(f"cursor must be the text of an earlier batch's cursor, or None, not {cursor!r}")
        if not (query is None or isinstance(query, str)):
            raise ValueError(f'the query must be a LogQL pipeline such as | json | user="ann", not {query!r}')
        if not (type(limit) is int and limit > 0):
            raise ValueError(f"limit must be at least 1, not {limit!r}")
        self._failover = failover
        # The client's own verifier would wait for a hung server for a third of the client's timeout.
        self._verifier = verify(self._get, self._pause, failover.transport.work) if verify else None
        self._patience = HUNG_SECONDS
        #: When the last batch came, and how much longer than the server's wait it took.
        self._answered_at = self._last_seconds = 0.0
        self._stream = check_name(stream)
        self._cursor = cursor or None
        self._query = query or None
        self._limit = limit
        self._next = 0
        self._warned: Set[str] = set()

    def __aiter__(self) -> AsyncConsumer:
        return self

    async def __anext__(self) -> EventBatch:
        retries = Retries(len(self._failover.servers), self._last_seconds)
        while True:
            began, self._patience = monotonic(), retries.patience()
            try:
                with advising(FROM_CURSOR, bool(self._verifier)):
                    batch, following = await self._read()
            except (NoAnswer, ServerError) as error:
                if isinstance(error, ServerError) and error.status == 404:
                    self._warn_once(f"a server cannot serve consumers, so upgrade it, or check its URL: {error}")
                elif isinstance(error, ServerError) and not (error.is_passing or error.status >= 500):
                    raise
                if retries.is_to_be_told():
                    what = f"the consumer of stream {self._stream} has been trying for {retries.seconds} s, and goes on"
                    warn([f"{what}: {error}"], RuntimeWarning)
                await self._failover.turn(retries.fail(monotonic() - began))
            else:
                # Only a batch that the caller gets moves the cursor.
                self._cursor, self._next = batch.cursor, following
                return batch

    async def _read(self) -> Tuple[EventBatch, int]:
        """The next batch, and the position after it."""
        query: Dict[str, Any] = {"stream": self._stream, "query": self._query, "cursor": self._cursor}
        path = with_query("/api/v1/consume", **query, limit=self._limit, wait_ms=_WAIT_MS)
        began, wait = monotonic(), _WAIT_MS / 1000
        document = read_json((await self._failover.once(Request("GET", path), wait + self._patience)).body)
        self._answered_at = monotonic()
        self._last_seconds = self._answered_at - began - wait
        if not (isinstance(document.get("records"), list) and is_cursor(document.get("cursor"))):
            raise ScribeError("the response is not a batch of events with a cursor")
        events = [read_record(item, value_is_text=True) for item in document["records"]]
        start, following, lag = (read_number(document, field) for field in ("from", "next", "lag"))
        if self._verifier:
            await self._verifier.check_records(events, self._are_asked_for(events, start, following))
        else:
            events = list(map(vouch_for_sender, events))
        if document.get("stream_exists") is False:
            self._warn_once(f"stream {self._stream} does not exist yet, so the consumer waits: check its name")
        for warning in read_warnings(document):
            self._warn_once(warning)
        return EventBatch(events, document["cursor"], lag), following

    async def _get(self, path: str, headers: Optional[Mapping[str, str]] = None) -> bytes:
        answer, _ = await self._failover.ask(Request("GET", path, headers or {}), patience=self._patience)
        return answer.body

    async def _pause(self, seconds: float) -> None:
        stays = monotonic() < self._answered_at + _STAY_SECONDS
        await (self._failover.transport.sleep if stays else self._failover.turn)(seconds)

    def _are_asked_for(self, events: List[Record], start: int, end: int) -> bool:
        """Whether these are new events of the stream, in order. Whether they match the query is not checked."""
        positions = [max(start, self._next) - 1, *(event.seq for event in events), end]
        return all(one < other for one, other in zip(positions, positions[1:])) and all(
            event.value is not None and event.key == event_key(self._stream, event.seq) for event in events
        )

    def _warn_once(self, warning: str) -> None:
        if kind_of(warning) not in self._warned:
            self._warned.add(kind_of(warning))
            warn([warning])


class Consumer:
    """A stream's batches without end, for ``for``; see :class:`AsyncConsumer`."""

    def __init__(self, consumer: AsyncConsumer) -> None:
        self._consumer = consumer

    def __iter__(self) -> Consumer:
        return self

    def __next__(self) -> EventBatch:
        return run(self._consumer.__anext__())
