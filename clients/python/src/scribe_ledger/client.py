"""The client for threads: :class:`AsyncClient` over a transport that blocks instead of suspending."""

from __future__ import annotations

import ssl
from os import PathLike
from typing import AsyncGenerator, Generator, Iterable, Literal, Optional, Sequence, Tuple, TypeVar, Union

from .advice import By, View
from .asynchronous import AsyncClient, Expected
from .blocking import BlockingTransport, run
from .consumer import Consumer
from .counts import Count, Results, Series
from .producer import OnError, Producer
from .proof import Checkpoint
from .records import Bytes, Record, Written
from .search import Order, Search
from .streams import StreamInfo
from .times import Duration, Time

T = TypeVar("T")


class Client:
    """A ledger. May be used by several threads at once; :class:`AsyncClient` explains the parameters."""

    def __init__(
        self,
        servers: Union[str, Sequence[str]] = "http://127.0.0.1:8001",
        *,
        verify: bool = False,
        complete: bool = False,
        digests: bool = False,
        trust_erasures: bool = False,
        keys: Sequence[str] = (),
        witnesses: Sequence[str] = (),
        quorum: Optional[int] = None,
        max_age: Optional[float] = None,
        state: Union[str, PathLike[str], None] = None,
        timeout: float = 30.0,
        api_key: Optional[str] = None,
        cacert: Union[str, PathLike[str], None] = None,
        cert: Union[str, PathLike[str], None] = None,
        cert_key: Union[str, PathLike[str], None] = None,
        ssl_context: Optional[ssl.SSLContext] = None,
    ) -> None:
        self._ledger = AsyncClient(
            servers,
            verify=verify,
            complete=complete,
            digests=digests,
            trust_erasures=trust_erasures,
            keys=keys,
            witnesses=witnesses,
            quorum=quorum,
            max_age=max_age,
            state=state,
            timeout=timeout,
            api_key=api_key,
            cacert=cacert,
            cert=cert,
            cert_key=cert_key,
            ssl_context=ssl_context,
            transport=BlockingTransport(),
        )

    def put(
        self, key: Bytes, value: Bytes, *, expect: Expected = None, idempotency_key: Optional[str] = None
    ) -> Written:
        """Writes a value; see :meth:`AsyncClient.put`."""
        return run(self._ledger.put(key, value, expect=expect, idempotency_key=idempotency_key))

    def delete(self, key: Bytes, *, expect: Expected = None, idempotency_key: Optional[str] = None) -> Written:
        """Ends a key's value; see :meth:`AsyncClient.delete`."""
        return run(self._ledger.delete(key, expect=expect, idempotency_key=idempotency_key))

    def batch(
        self, operations: Iterable[Tuple[Bytes, Optional[Bytes]]], *, idempotency_key: Optional[str] = None
    ) -> Written:
        """Writes all of these or none; see :meth:`AsyncClient.batch`."""
        return run(self._ledger.batch(operations, idempotency_key=idempotency_key))

    def get(self, key: Bytes, *, at: Optional[int] = None, consistency: Optional[str] = None) -> Optional[Record]:
        """A key's value; see :meth:`AsyncClient.get`."""
        return run(self._ledger.get(key, at=at, consistency=consistency))

    def scan(
        self, prefix: Bytes = b"", *, start: Optional[Bytes] = None, end: Optional[Bytes] = None, page: int = 1_000
    ) -> Generator[Record, None, None]:
        """Keys with a value, in order; see :meth:`AsyncClient.scan`."""
        return _each(self._ledger.scan(prefix, start=start, end=end, page=page))

    def history(self, key: Bytes) -> Generator[Record, None, None]:
        """All versions of a key; see :meth:`AsyncClient.history`."""
        return _each(self._ledger.history(key))

    def watch(self, prefix: Bytes = b"", *, start: Optional[int] = None) -> Generator[Record, None, None]:
        """Records as they are written; see :meth:`AsyncClient.watch`."""
        return _each(self._ledger.watch(prefix, start=start))

    def append(self, stream: str, events: Iterable[Bytes], *, idempotency_key: Optional[str] = None) -> Written:
        """Appends events to a stream; see :meth:`AsyncClient.append`."""
        return run(self._ledger.append(stream, events, idempotency_key=idempotency_key))

    def producer(
        self,
        stream: str,
        *,
        spool: Union[str, PathLike[str], None],
        max_bytes: Optional[int] = None,
        on_error: Optional[OnError] = None,
    ) -> Producer:
        """Takes a stream's events without waiting for the ledger; see :meth:`AsyncClient.producer`."""
        return self._ledger._producers.open(Producer, stream, spool, max_bytes, on_error)

    def consumer(
        self, stream: str, *, cursor: Optional[str] = None, query: Optional[str] = None, limit: int = 1_000
    ) -> Consumer:
        """A stream's events in batches with cursors; see :meth:`AsyncClient.consumer`."""
        return Consumer(self._ledger.consumer(stream, cursor=cursor, query=query, limit=limit))

    def streams(self, *, page: int = 100) -> Generator[StreamInfo, None, None]:
        """The streams that this client may read; see :meth:`AsyncClient.streams`."""
        return _each(self._ledger.streams(page=page))

    def events(
        self,
        stream: str,
        *,
        since: Optional[Time] = None,
        until: Optional[Time] = None,
        contains: Bytes = b"",
        start: int = 0,
        end: Optional[int] = None,
        page: int = 1_000,
        closed: Optional[bool] = None,
        by: Optional[Literal["arrival"]] = None,
    ) -> Generator[Record, None, None]:
        """A stream's events, oldest first; see :meth:`AsyncClient.events`."""
        return _each(
            self._ledger.events(
                stream,
                since=since,
                until=until,
                contains=contains,
                start=start,
                end=end,
                page=page,
                closed=closed,
                by=by,
            )
        )

    def follow(
        self, stream: str, *, start: Optional[int] = None, contains: Bytes = b""
    ) -> Generator[Record, None, None]:
        """A stream's events as they arrive; see :meth:`AsyncClient.follow`."""
        return _each(self._ledger.follow(stream, start=start, contains=contains))

    def search(
        self,
        query: str,
        *,
        since: Optional[Time] = None,
        until: Optional[Time] = None,
        start: Optional[int] = None,
        end: Optional[int] = None,
        order: Order = "asc",
        limit: Optional[int] = None,
        time_field: Optional[str] = None,
        time_zone: Optional[str] = None,
        view: Optional[View] = None,
        by: Optional[By] = None,
        page: int = 1_000,
    ) -> Search:
        """The events that match a LogQL query; see :meth:`AsyncClient.search`."""
        return Search(
            self._ledger.search(
                query,
                since=since,
                until=until,
                start=start,
                end=end,
                order=order,
                limit=limit,
                time_field=time_field,
                time_zone=time_zone,
                view=view,
                by=by,
                page=page,
            )
        )

    def count(
        self,
        query: str,
        *,
        time: Optional[Time] = None,
        view: Optional[View] = None,
        by: Optional[By] = None,
        time_field: Optional[str] = None,
        time_zone: Optional[str] = None,
    ) -> Results[Count]:
        """A LogQL metric query at one time; see :meth:`AsyncClient.count`."""
        return run(self._ledger.count(query, time=time, view=view, by=by, time_field=time_field, time_zone=time_zone))

    def count_range(
        self,
        query: str,
        *,
        since: Time = "1h",
        until: Optional[Time] = None,
        step: Optional[Duration] = None,
        view: Optional[View] = None,
        by: Optional[By] = None,
        time_field: Optional[str] = None,
        time_zone: Optional[str] = None,
    ) -> Results[Series]:
        """A LogQL metric query over time; see :meth:`AsyncClient.count_range`."""
        return run(
            self._ledger.count_range(
                query, since=since, until=until, step=step, view=view, by=by, time_field=time_field, time_zone=time_zone
            )
        )

    def checkpoint(self) -> Checkpoint:
        """The ledger's newest checkpoint; see :meth:`AsyncClient.checkpoint`."""
        return run(self._ledger.checkpoint())

    def close(self) -> None:
        """Closes the client's producers, and all connections."""
        run(self._ledger.close())

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _each(records: AsyncGenerator[T, None]) -> Generator[T, None, None]:
    async def following() -> T:
        return await records.__anext__()

    try:
        while True:
            try:
                record = run(following())
            except StopAsyncIteration:
                return
            yield record
    finally:
        run(records.aclose())
