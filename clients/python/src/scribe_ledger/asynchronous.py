"""The client. Its logic is here once: :mod:`scribe_ledger.client` runs the same for threads."""

from __future__ import annotations

import ssl
from copy import copy
from functools import partial
from os import PathLike
from pathlib import Path
from typing import (
    Any,
    AsyncGenerator,
    Awaitable,
    Callable,
    Dict,
    Iterable,
    List,
    Literal,
    Mapping,
    Optional,
    Sequence,
    Tuple,
    Union,
)

from .advice import By, Defaults, View, warn
from .blocking import BlockingTransport
from .completeness import check_events, check_gaps
from .consumer import AsyncConsumer
from .counts import Count, Metric, Results, Series, read_counts, read_series
from .digest_reads import read_by_digests
from .errors import Erased, NoAnswer, ScribeError, ServerError
from .failover import HUNG_SECONDS, PAUSE_SECONDS, Failover
from .key_proofs import ProvenKeys
from .producer import AsyncProducer, OnError, Producers
from .proof import Checkpoint, Quorum, VerifierKey, WitnessKey
from .records import (
    Bytes,
    Events,
    Record,
    Written,
    as_bytes,
    frames,
    key_path,
    may_contain,
    put_body,
    read_json,
    read_record,
    vouch_for_sender,
    with_query,
)
from .removals import marked
from .search import AsyncSearch, Order, Question
from .seen import ANEW, FROM_POSITION, Seen, advising
from .stream_reads import Options, list_streams, read_events
from .streaming import AsyncTransport
from .streams import Selection, StreamInfo, event_values
from .times import Duration, Time, to_ms
from .transport import Answer, Request, Server, Stream, Transport, tls_context
from .verifying import Verifier
from .writes import Write, Writes, append_of, document_about

#: What a write demands of its key: the seq of its newest version, or whether it has a value.
Expected = Union[int, str, None]

#: Takes a watch's position before some records, the records and its position after them; returns those to yield.
_Accept = Callable[[Optional[int], List[Record], Optional[int]], Awaitable[List[Record]]]

#: A watch is told something every five seconds.
_SILENCE_SECONDS = 15.0

#: A warning is not worth a longer wait.
_ADVICE_SECONDS_MAX = 5.0


class AsyncClient:
    """A ledger, for ``asyncio``.

    :param servers: where its nodes are, ``http://HOST:PORT`` or ``https://…``: one, several with commas between, or a
        sequence. Any of them takes any call, and the next one is asked when one does not answer.
    :param verify: check the receipt of every write and the proof of every read; what does not hold raises
        :class:`~scribe_ledger.VerificationError`.
    :param complete: with ``verify``, also prove that :meth:`get` gives the newest version or rightly None, and that
        :meth:`history` omits nothing. Both fail unless the ledger has ``ledger.key_proofs`` on. Scans and watches are
        no more complete than with ``verify`` alone.
    :param digests: with ``verify``, :meth:`events` proves a range by the stream's digests instead of every leaf of the
        ledger, and proves each event's ``sender``. It has a digest written if none closes the range.
    :param trust_erasures: with ``verify``, yield an erased record even if the server shows no proof of its erasure, as
        it shows none to an API key without ``proofs``. Its mark has ``is_proven`` False, and the value may be withheld.
    :param keys: whose signatures are believed, as ``GET /api/v1/keys`` writes them. Without them the first contact
        believes the server, and later ones what was believed then.
    :param witnesses: who has to have cosigned what is believed, as ``scribe witness --print-key`` writes their keys.
    :param quorum: how many of them; all unless it is given.
    :param max_age: with ``witnesses``: :meth:`events`, a watch from now and, with ``complete``, "newest" are as of a
        checkpoint that the quorum has cosigned at most so many seconds ago, or as of a later one.
    :param state: the file that remembers the newest checkpoint; by default the one of ``scribe verify``.
    :param timeout: seconds that a call may take with all its retries. The ledger recognises a repeated write for
        ``limits.idempotency_window_secs`` (300): stay well below.
    :param api_key: sent as ``Authorization: Bearer …``.
    :param cacert: PEM file with the CAs that ``https`` servers are checked against; by default the system's.
    :param cert: PEM file with a client certificate.
    :param cert_key: PEM file with its private key, unless that is in ``cert``.
    :param ssl_context: instead of these three, for other TLS settings.
    """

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
        transport: Optional[Transport] = None,
    ) -> None:
        urls = servers.split(",") if isinstance(servers, str) else list(servers)
        if not urls:
            raise ValueError("at least one server is required")
        # A key file ends with a newline.
        api_key = api_key and api_key.strip()
        if api_key is not None and not (api_key.isascii() and api_key.isprintable() and api_key):
            raise ValueError("the API key must be printable ASCII")
        if not verify and (keys or witnesses or state):
            raise ValueError("keys, witnesses and state need verify=True")
        if complete and not verify:
            raise ValueError("complete=True needs verify=True")
        if digests and not verify:
            raise ValueError("digests=True needs verify=True")
        if trust_erasures and not verify:
            raise ValueError("trust_erasures=True needs verify=True")
        if max_age is not None and not (witnesses and max_age > 0):
            raise ValueError("max_age must be more than 0 seconds, and needs witnesses")
        if quorum is not None and not witnesses:
            raise ValueError("quorum needs a list of witnesses")
        if cacert or cert or cert_key:
            if ssl_context:
                raise ValueError("pass ssl_context or cacert, cert and cert_key, not both")
            ssl_context = tls_context(cacert, cert, cert_key)

        self._servers = [Server.parse(url, ssl_context) for url in urls]
        self._timeout = timeout
        self._digests = digests
        self._max_age = max_age
        self._headers = {} if api_key is None else {"Authorization": f"Bearer {api_key}"}
        self._defaults = Defaults(self._get_once)
        self._producers = Producers(self._writes_for_thread, timeout)
        self._verify: Optional[Callable[..., Verifier]] = None
        self._receipt = "true"
        if verify:
            believed = [VerifierKey.parse(key) for key in keys]
            path = None if state is None else Path(state)
            policy = Quorum([WitnessKey.parse(key) for key in witnesses], quorum) if witnesses else None
            self._verify = partial(
                Verifier,
                keys=believed,
                quorum=policy,
                state=path,
                servers=self._servers,
                trusts_erasures=trust_erasures,
            )
            self._receipt = f"witnesses={policy.count}" if policy else "true"
        self._connect(transport or AsyncTransport(), timeout)
        self._proven = ProvenKeys(self._get, self._verifier, max_age) if self._verifier and complete else None

    def _connect(self, transport: Transport, timeout: float) -> None:
        self._failover = Failover(self._servers, self._headers, transport, timeout)
        self._verifier = self._verify(self._get, self._failover.turn, transport.work) if self._verify else None
        self._writes = Writes(self._failover, self._verifier, self._receipt)

    def _writes_for_thread(self) -> Writes:
        """The same ledger for a producer's thread, with connections of its own. Its checks leave a hung server soon."""
        twin = copy(self)
        twin._connect(BlockingTransport(), 3 * HUNG_SECONDS)
        return twin._writes

    async def put(
        self, key: Bytes, value: Bytes, *, expect: Expected = None, idempotency_key: Optional[str] = None
    ) -> Written:
        """Writes a value.

        ``expect`` is what the key has to be for that: ``"absent"``, ``"present"``, or the seq of its newest version;
        else :class:`~scribe_ledger.PreconditionFailed`. A write that is repeated under one ``idempotency_key``, also by
        another process, happens once; every call has one of its own for its retries.
        """
        key, value = as_bytes(key), as_bytes(value)
        headers = {"Content-Type": "application/json", **_condition(expect)}
        request = Request("PUT", key_path(key), headers, put_body(value))
        return await self._writes.send(Write(request, lambda _: [(key, value)], key, _after(expect)), idempotency_key)

    async def delete(self, key: Bytes, *, expect: Expected = None, idempotency_key: Optional[str] = None) -> Written:
        """Ends a key's value; its history stays. A key that was never written is no error."""
        key = as_bytes(key)
        request = Request("DELETE", key_path(key), _condition(expect))
        return await self._writes.send(Write(request, lambda _: [(key, None)], key, _after(expect)), idempotency_key)

    async def batch(
        self, operations: Iterable[Tuple[Bytes, Optional[Bytes]]], *, idempotency_key: Optional[str] = None
    ) -> Written:
        """Writes all of these or none, in order: pairs of a key and its value, or None to delete it."""
        # Iterating over {"de": …} would write the value "e" under the key "d".
        if isinstance(operations, Mapping):
            raise ValueError("a batch must be (key, value) pairs: for a dict, pass its items()")
        pairs = operations if isinstance(operations, list) else list(operations)
        if not pairs:
            raise ValueError("a batch must have at least one operation")
        headers = {"Content-Type": "application/vnd.scribe.batch"}
        request = Request("POST", "/api/v1/batch", headers, frames(pairs))
        return await self._writes.send(Write(request, lambda _: pairs), idempotency_key)

    async def get(self, key: Bytes, *, at: Optional[int] = None, consistency: Optional[str] = None) -> Optional[Record]:
        """The newest version of a key, or the one as of record ``at``; None where it has no value.

        ``consistency`` is ``"linearizable"``, ``"lease"`` or ``"stale"``.
        """
        key = as_bytes(key)
        if self._proven:
            return await self._proven.get(key, at, consistency)
        try:
            answer = await self._call(Request("GET", with_query(key_path(key), at=at, consistency=consistency)))
        except ServerError as error:
            if error.type == "not-found":
                return None
            raise
        record = read_record(await document_about(answer, key, self._verifier), key)
        await self._check([record], record.value is not None and (at is None or record.seq <= at))
        return record

    async def scan(
        self, prefix: Bytes = b"", *, start: Optional[Bytes] = None, end: Optional[Bytes] = None, page: int = 1_000
    ) -> AsyncGenerator[Record, None]:
        """All keys with a value that begin with ``prefix``, from ``start`` on and before ``end``, in the order of their
        bytes, as of the moment of the first page. That no key is omitted is not proven, even with ``complete``."""
        prefix, first, last = as_bytes(prefix), as_bytes(start or b""), None if end is None else as_bytes(end)
        query = {"prefix": prefix or None, "start": first or None, "end": last, "limit": page}
        cursor: Optional[str] = None
        seen = Seen()
        while True:
            path = with_query("/api/v1/kv", cursor=cursor, **query)
            document = read_json((await self._page(seen, ANEW, Request("GET", path))).body)
            records = [read_record(item) for item in _list(document, "items")]
            keys = [record.key for record in records]
            is_within = not keys or (first <= keys[0] and (last is None or keys[-1] < last))
            are_wanted = all(record.key.startswith(prefix) and record.value is not None for record in records)
            await self._check(records, is_within and are_wanted and _ascend(keys))
            for record in records:
                yield record
                # What comes next lies behind it.
                first = record.key + b"\0"
            previous, cursor = cursor, document.get("next_cursor")
            if cursor is None:
                return
            if not (isinstance(cursor, str) and cursor.isascii()) or cursor == previous:
                raise ScribeError("the response has no valid next_cursor")

    async def history(self, key: Bytes) -> AsyncGenerator[Record, None]:
        """All versions of a key, newest first; deletes and erased values are among them."""
        versions = (self._proven.history if self._proven else self._history)(as_bytes(key))
        try:
            async for version in versions:
                yield version
        finally:
            await versions.aclose()

    async def _history(self, key: bytes) -> AsyncGenerator[Record, None]:
        before: Optional[int] = None
        seen = Seen()
        while True:
            try:
                path = with_query(f"{key_path(key)}/history", before=before)
                answer = await self._page(seen, ANEW, Request("GET", marked(path)))
            except ServerError as error:
                if error.type == "not-found":
                    return
                raise
            document = await document_about(answer, key, self._verifier)
            versions = [read_record(item, key) for item in _list(document, "versions")]
            seqs = [version.seq for version in versions]
            await self._check(versions, _ascend(seqs[::-1]) and (before is None or not seqs or seqs[0] < before))
            for version in versions:
                yield version
            if document.get("next_before") is None:
                return
            if not seqs:
                raise ScribeError("invalid response: empty history page with a next page")
            # The server's next_before could repeat or skip versions.
            before = seqs[-1]

    async def watch(self, prefix: Bytes = b"", *, start: Optional[int] = None) -> AsyncGenerator[Record, None]:
        """Every record whose key begins with ``prefix``, from record ``start`` on, or from now on, as they are written.

        It has no end, and goes on at another server where one breaks off; nothing is left out or given twice.
        Raises :class:`~scribe_ledger.HistoryLost` if a restore has lost what it has seen.
        """
        within = as_bytes(prefix)

        async def accept(expected: Optional[int], records: List[Record], end: Optional[int]) -> List[Record]:
            if self._verifier:
                positions = _positions(expected, records, end)
                await self._check(records, _ascend(positions) and all(each.key.startswith(within) for each in records))
                if not within:
                    await check_gaps(self._verifier, positions)
            return records

        watched = self._watch_records(within, start, accept)
        try:
            async for record in watched:
                yield record
        finally:
            await watched.aclose()

    async def append(self, stream: str, events: Iterable[Bytes], *, idempotency_key: Optional[str] = None) -> Written:
        """Appends all of these events to a stream or none, in order. Each is stored byte for byte as one record."""
        return await self._writes.send(append_of(stream, event_values(events)), idempotency_key)

    def producer(
        self,
        stream: str,
        *,
        spool: Union[str, PathLike[str], None],
        max_bytes: Optional[int] = None,
        on_error: Optional[OnError] = None,
    ) -> AsyncProducer:
        """Takes a stream's events without waiting for the ledger, and stores each once, in the order of its process.

        :param spool: the directory in which events wait, and outlive the process. Several processes may share it, and
            each adopts what dead ones have left. With None they wait in memory, and a crash loses them.
        :param max_bytes: how much may wait before ``send`` raises :class:`~scribe_ledger.SpoolFull`; 1 GiB with a
            spool, and 64 MiB in memory.
        :param on_error: gets each :class:`~scribe_ledger.ScribeError` that no call can raise, such as a lasting outage
            or a refused batch. It runs in the producer's threads. By default each is a line on standard error.
        """
        return self._producers.open(AsyncProducer, stream, spool, max_bytes, on_error)

    def consumer(
        self, stream: str, *, cursor: Optional[str] = None, query: Optional[str] = None, limit: int = 1_000
    ) -> AsyncConsumer:
        """A stream's events in batches of at most ``limit``, after ``cursor`` or from the oldest kept event.

        ``query`` is a LogQL pipeline without a selector, such as ``| json | action="refund"``. The consumer has no end,
        and reconnects for ever. While nothing arrives, an empty batch comes every few seconds. It never skips: it
        raises :class:`~scribe_ledger.HistoryLost` instead. With ``verify``, events are proven as by :meth:`search`.
        """
        return AsyncConsumer(self._failover, self._verify, stream, cursor, query, limit)

    def streams(self, *, page: int = 100) -> AsyncGenerator[StreamInfo, None]:
        """The streams that this client may read. The list is not verified."""
        return list_streams(self._call, page)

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
    ) -> AsyncGenerator[Record, None]:
        """A stream's events, oldest first. With ``verify``, also proves that none is omitted.

        Selects arrival times ``[since, until)``, positions ``[start, end)`` and values with the bytes of ``contains``.
        Those bytes must be stored exactly so: :meth:`search` also finds text that the sender has escaped.

        A range is closed once the ledger provably reaches ``until`` or ``end``. Before that, a verified read gives the
        events so far with an :class:`~scribe_ledger.OpenRangeWarning`. ``closed=True`` raises
        :class:`~scribe_ledger.Undecided` instead, and ``closed=False`` does not warn.

        Times on a stream with a time field give a :class:`~scribe_ledger.QueryWarning`, unless ``by="arrival"``. To
        select by the events' own times, use :meth:`search`.
        """
        if by not in (None, "arrival"):
            raise ValueError(f'events() goes by "arrival", not by {by!r}: for own times, call search() with by="time"')
        wanted = Selection(stream, start, end, to_ms(since), to_ms(until))
        if closed and not (self._verifier and wanted.has_end):
            raise ValueError("closed=True needs verify=True, and until or end")
        options = Options(as_bytes(contains), page, closed, self._max_age)
        may_surprise = by is None and (since is not None or until is not None)
        seen = Seen()

        async def call(request: Request) -> Answer:
            nonlocal may_surprise
            # After the first answer, the server in use is one that works.
            answer = await self._page(seen, FROM_POSITION, request)
            if may_surprise:
                may_surprise = False
                warn(await self._defaults.of_range(stream))
            return answer

        if self._verifier and self._digests:
            return read_by_digests(call, self._verifier, wanted, options)
        return read_events(call, self._verifier, wanted, options)

    def follow(
        self, stream: str, *, start: Optional[int] = None, contains: Bytes = b""
    ) -> AsyncGenerator[Record, None]:
        """A stream's events as they arrive, from position ``start`` or from now. Reconnects like :meth:`watch`."""
        wanted, text = Selection(stream, start or 0), as_bytes(contains)

        async def accept(expected: Optional[int], records: List[Record], end: Optional[int]) -> List[Record]:
            events = wanted.events_among(records)
            if self._verifier and expected is not None and end is not None:
                await check_events(self._verifier, wanted, expected, end, events)
            return [event for event in events if may_contain(event, text)]

        return self._watch_records(f"{stream}/".encode(), start, accept)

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
    ) -> AsyncSearch:
        """The events that match a LogQL log query, such as ``{stream="audit"} | json | user="ann"``.

        Selects times ``[since, until)`` and positions ``[start, end)``, oldest first or with ``order="desc"`` newest
        first. Pages are fetched as the loop needs them, from any member.

        As in ``scribe search``, range and order go by each stream's time field, and the query sees the line of a Loki
        push or of a line field. ``by="arrival"`` and ``view="stored"`` turn that off. Values are always the stored
        bytes. Warnings are in the result, and each is a :class:`~scribe_ledger.QueryWarning`.

        A call with ``start``, ``end`` or ``time_field`` keeps the order of arrival, unless it has ``by="time"``. With
        ``time_field``, the times apply to that JSON field, and the result's ``without_time`` counts the events that
        lack it. ``time_zone``, such as ``Europe/Berlin``, is the zone of its times that name none.

        With ``verify``, each event is proven to be in the ledger. That it matches, and that none is omitted, is not.
        Only a range of arrivals is proven, so that is the default. If a stream has a time field, ``since`` and
        ``until`` then need ``by``, or the loop raises ``ValueError``.
        """
        question = Question(query, since, until, start, end, order, limit, time_field, page, time_zone, view, by)
        return AsyncSearch(self._call, self._verifier, question)

    async def count(
        self,
        query: str,
        *,
        time: Optional[Time] = None,
        view: Optional[View] = None,
        by: Optional[By] = None,
        time_field: Optional[str] = None,
        time_zone: Optional[str] = None,
    ) -> Results[Count]:
        """The value of each group of a LogQL metric query, now or at ``time``. Counts are not verified.

        For example ``sum by (verb) (count_over_time({stream="audit"} | json [24h]))``. The other options and the
        warnings are those of :meth:`search`. A window includes its start; with ``by="arrival"``, its end instead.
        """
        return await read_counts(self._call, Metric(query, view, by, time_field, time_zone), time)

    async def count_range(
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
        """As :meth:`count`, at ``since`` and every ``step`` (1/250 of the range) until one covers ``until`` (now)."""
        metric = Metric(query, view, by, time_field, time_zone)
        return await read_series(self._call, metric, since, until, step)

    async def _watch_records(
        self, prefix: bytes, start: Optional[int], accept: _Accept
    ) -> AsyncGenerator[Record, None]:
        if self._verifier and start is None:
            # A server that may say where "now" is can skip records, or replay old ones.
            start = await self._verifier.start_of_now(self._max_age)
        events = Events(start)
        while True:
            path = with_query("/api/v1/watch", prefix=prefix or None, **{"from": events.next})
            stream = await self._watch(events.seen.shown_in(Request("GET", path, {"Accept": "text/event-stream"})))
            events.begin()
            try:
                while not events.removed and (piece := await _read(stream)):
                    expected = events.next
                    records = events.feed(piece)
                    for record in await accept(expected, records, events.next):
                        yield record if self._verifier else vouch_for_sender(record)
            finally:
                stream.close()
            if events.removed is None:
                await self._failover.turn(PAUSE_SECONDS)
                continue
            expected, erased = events.next, await self._erased_record(prefix, events.next, events.removed, events.seen)
            events.next = erased.seq + 1
            for record in await accept(expected, [erased], events.next):
                yield record if self._verifier else vouch_for_sender(record)

    async def _erased_record(self, prefix: bytes, start: Optional[int], refusal: ServerError, seen: Seen) -> Record:
        """The erased record at which a watch has ended. A watch has no marks, so the record is read by itself."""
        if not isinstance(refusal, Erased) or start is None:
            raise refusal
        path = with_query("/api/v1/records", prefix=prefix or None, limit=1, erased="mark", **{"from": start})
        document = read_json((await self._page(seen, FROM_POSITION, Request("GET", path))).body)
        records = [read_record(item, value_is_text=True) for item in _list(document, "records")]
        if not (records and records[0].erased and records[0].seq >= start):
            raise refusal
        return records[0]

    async def checkpoint(self) -> Checkpoint:
        """Checks that the ledger has only grown since the last time, and gives its newest signed checkpoint."""
        if self._verifier is None:
            raise ValueError("checking a checkpoint needs verify=True")
        return await self._verifier.check_growth()

    async def close(self) -> None:
        """Closes the client's producers, and all connections."""
        try:
            await self._producers.close()
        finally:
            await self._failover.transport.close()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _check(self, records: Sequence[Record], are_asked_for: bool) -> None:
        if self._verifier:
            await self._verifier.check_records(records, are_asked_for)

    async def _get(self, path: str, headers: Optional[Mapping[str, str]] = None) -> bytes:
        return (await self._call(Request("GET", path, headers or {}))).body

    async def _get_once(self, path: str) -> bytes:
        """Asks only the server in use, and only once."""
        seconds = min(self._timeout, _ADVICE_SECONDS_MAX)
        return (await self._failover.once(Request("GET", path), seconds)).body

    async def _call(self, request: Request) -> Answer:
        answer, _ = await self._failover.ask(request)
        return answer

    async def _page(self, seen: Seen, how_to_go_on: str, request: Request) -> Answer:
        with advising(how_to_go_on, bool(self._verifier)):
            return await seen.call(self._call, request)

    async def _watch(self, request: Request) -> Stream:
        with advising(FROM_POSITION, bool(self._verifier)):
            _, stream = await self._failover.ask(request, is_stream=True)
        if stream is None:
            raise ScribeError("the server did not return a stream")
        return stream


async def _read(stream: Stream) -> bytes:
    """The next bytes; none where it ends or breaks off."""
    try:
        return await stream.read(_SILENCE_SECONDS)
    except NoAnswer:
        return b""


def _ascend(positions: Sequence[Any]) -> bool:
    return all(one < next for one, next in zip(positions, positions[1:]))


def _positions(expected: Optional[int], records: Sequence[Record], end: Optional[int]) -> List[int]:
    """The positions of a watch's records, between the last one before and the first one after them."""
    seqs = [record.seq for record in records]
    if expected is not None:
        seqs.insert(0, expected - 1)
    if end is not None:
        seqs.append(end)
    return seqs


def _condition(expect: Expected) -> Dict[str, str]:
    if expect is None:
        return {}
    if expect == "absent":
        return {"If-None-Match": "*"}
    if expect == "present":
        return {"If-Match": "*"}
    if isinstance(expect, int):
        return {"If-Match": f'"{expect}"'}
    raise ValueError(f'expect must be "absent", "present" or a seq, not {expect!r}')


def _after(expect: Expected) -> int:
    return expect + 1 if isinstance(expect, int) else 0


def _list(document: Dict[str, Any], field: str) -> List[Dict[str, Any]]:
    value = document.get(field)
    if not isinstance(value, list):
        raise ScribeError(f"the response has no {field}")
    return value
