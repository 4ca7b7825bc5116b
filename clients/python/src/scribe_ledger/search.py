"""Finds events by a LogQL query, one page at a time.

Each request names the positions that are left, and by time a cursor, so any member can answer the next one.
"""

from __future__ import annotations

import json
from collections import deque
from dataclasses import dataclass, replace
from functools import partial
from typing import Deque, Dict, List, Literal, Optional, Sequence, Union

from .advice import By, check_choices, find_timed_stream, kind_of, read_warnings, warn
from .advice import View as View
from .blocking import run
from .errors import ScribeError
from .records import Record, read_json, read_number, read_record, vouch_for_sender, with_query
from .seen import ANEW, FROM_POSITION, Seen, advising
from .stream_reads import Call
from .times import Time, format_ms, format_time, parse_time, to_ms
from .transport import Request
from .verifying import Verifier

#: Oldest first, or newest first.
Order = Literal["asc", "desc"]

# Each page can have a warning with another example.
_WARNINGS_MAX = 10


def quote(text: str) -> str:
    """A LogQL string literal of this text, quotes included. Use it for every value that goes into a query."""
    if not isinstance(text, str):
        raise ValueError(f"only text can be quoted, not {type(text).__name__}")
    return json.dumps(text, ensure_ascii=False)


@dataclass(frozen=True)
class Question:
    """The arguments of :meth:`AsyncClient.search`."""

    query: str
    since: Optional[Time]
    until: Optional[Time]
    start: Optional[int]
    end: Optional[int]
    order: Order
    limit: Optional[int]
    time_field: Optional[str]
    page: int
    time_zone: Optional[str] = None
    view: Optional[View] = None
    by: Optional[By] = None

    def __post_init__(self) -> None:
        if not isinstance(self.query, str):
            raise ValueError(f'the query must be LogQL text such as {{stream="audit"}} |= "ann", not {self.query!r}')
        if not all(position is None or _is_unsigned(position) for position in (self.start, self.end)):
            raise ValueError("start and end are positions: for times, use since and until")
        if self.order not in ("asc", "desc"):
            raise ValueError(f'order must be "asc" or "desc", not {self.order!r}')
        if not (self.limit is None or _is_unsigned(self.limit)):
            raise ValueError(f"limit must be a number of events, or None for all, not {self.limit!r}")
        if not (_is_unsigned(self.page) and self.page > 0):
            raise ValueError(f"page must be at least 1, not {self.page!r}")
        check_choices(self.by, self.view, self.time_field, self.time_zone)

    @property
    def has_own_times(self) -> bool:
        """Whether ``since`` and ``until`` apply to a time within the events."""
        return self.by == "time" or bool(self.time_field)


class AsyncSearch:
    """The events that a search finds, for ``async for``. After an error, iterating again continues where it failed."""

    def __init__(self, call: Call, verifier: Optional[Verifier], question: Question) -> None:
        #: Matching events that were left out so far because they have no time in ``time_field``.
        self.without_time = 0
        #: The advice so far, such as a field that the query may have misspelled. Each is also a ``QueryWarning``.
        self.warnings: List[str] = []
        self._call_unseen = call
        self._call = partial(Seen().call, call)
        self._verifier = verifier
        self._question = question
        self._clock_warnings: List[str] = []
        # Relative times are fixed here, so that all pages have the same range.
        self._since = None if question.since is None else parse_time(question.since)
        self._until = None if question.until is None else parse_time(question.until)
        self._start, self._end = question.start or 0, question.end
        self._cursor: Optional[str] = None
        self._wanted = question.limit
        self._is_first_page = True
        self._is_done = False
        self._events: Deque[Record] = deque()

    def __aiter__(self) -> AsyncSearch:
        return self

    async def __anext__(self) -> Record:
        while not self._events:
            if self._is_done or self._wanted == 0:
                raise StopAsyncIteration
            if self._question.by is None and not self._question.time_field:
                self._question = replace(self._question, by=await self._choose_clock())
            is_by_position = self._question.order == "asc" and self._question.by != "time"
            with advising(FROM_POSITION if is_by_position else ANEW, bool(self._verifier)):
                await self._read_page()
        return self._events.popleft()

    async def _read_page(self) -> None:
        limit = min(self._question.page, self._wanted or self._question.page)
        document = read_json((await self._call(Request("GET", self._path(limit)))).body)
        if not isinstance(document.get("records"), list) or len(document["records"]) > limit:
            raise ScribeError(f"the response is not a page of at most {limit} events")
        events = [read_record(item, value_is_text=True) for item in document["records"]]
        following, last = read_number(document, "next"), read_number(document, "end")
        is_by_time = self._question.by == "time"
        without_time = read_number(document, "without_time") if self._question.time_field and not is_by_time else 0
        warnings, cursor = read_warnings(document), document.get("cursor") if is_by_time else None
        start, end = (following, last) if self._question.order == "asc" else (last, following)
        if start != end and not self._has_advanced_to(start, end, cursor):
            raise ScribeError(f"a search of positions {self._start} to {self._end} cannot resume at {start} to {end}")
        if self._verifier:
            await self._verifier.check_records(events, self._are_asked_for(events, following))
        if self._is_first_page:
            warnings = self._clock_warnings + warnings
        self._events.extend(events if self._verifier else map(vouch_for_sender, events))
        self.without_time += without_time
        kinds = set(map(kind_of, self.warnings))
        self.warnings = list(dict.fromkeys(self.warnings + warnings))[:_WARNINGS_MAX]
        self._wanted = None if self._wanted is None else self._wanted - len(events)
        self._start, self._end, self._cursor = start, end, cursor
        self._is_first_page, self._is_done = False, start == end
        # A program can turn warnings into errors, so the page is complete by now.
        warn(each for each in self.warnings if kind_of(each) not in kinds)

    async def _choose_clock(self) -> By:
        """Streams without a time field give the same answer by arrival, whose pages cost less."""

        async def get(path: str) -> bytes:
            return (await self._call_unseen(Request("GET", path))).body

        question = self._question
        keeps_arrival = self._verifier or question.start is not None or question.end is not None
        if keeps_arrival and self._since is None and self._until is None:
            return "arrival"
        stream = await find_timed_stream(get, question.query)
        if stream is None:
            return "arrival"
        if self._verifier:
            raise ValueError(
                f"stream {stream} has a time field, but verify proves only a range of arrivals: pass "
                'by="time" to apply since and until to that field, or by="arrival" for a proven range'
            )
        if not keeps_arrival:
            return "time"
        self._clock_warnings = [
            "this call goes by arrival because it has start or end, but scribe search uses the time field of stream "
            f'{stream}. Pass by="time" to match the search, or by="arrival" to silence this warning'
        ]
        return "arrival"

    def _path(self, limit: int) -> str:
        question = self._question
        # The server takes a request with both `from` and `to` for a later page, which gets no advice.
        start = None if self._is_first_page and self._start == 0 and self._end is not None else self._start
        query: Dict[str, Union[str, int, None]] = {"query": question.query, "from": start, "to": self._end}
        query.update(view=question.view or "line", time_zone=question.time_zone or None)
        query.update(by="time" if question.by == "time" else None, cursor=self._cursor)
        if question.has_own_times:
            query.update(time_field=question.time_field or None)
            query.update(since=format_time(self._since), until=format_time(self._until))
        elif self._is_first_page:
            # The first page turns arrival times into positions.
            query.update(since=format_ms(to_ms(self._since)), until=format_ms(to_ms(self._until)))
        elif question.order == "desc":
            # Without the archive, the first page may have left this bound open.
            query.update(since=format_ms(to_ms(self._since)))
        return with_query("/api/v1/records", order=question.order, limit=limit, consistency="linearizable", **query)

    def _has_advanced_to(self, start: int, end: int, cursor: object) -> bool:
        is_within = self._start <= start < end and (self._end is None or end <= self._end)
        if self._question.by == "time":
            return is_within and isinstance(cursor, str) and cursor.isascii() and cursor != self._cursor
        return is_within and (self._is_first_page or (start, end) != (self._start, self._end))

    def _are_asked_for(self, events: Sequence[Record], following: int) -> bool:
        """Whether these are events of this page's range, in order. Whether they match the query is not checked."""
        seqs = [event.seq for event in events]
        if self._question.by == "time":
            # The order of own times is the server's word, but no event may come twice in a page.
            positions = [self._start - 1, *sorted(seqs)]
        elif self._question.order == "asc":
            positions = [self._start - 1, *seqs, following]
        else:
            positions = [max(self._start, following) - 1, *reversed(seqs)]
        is_in_order = not seqs or all(one < other for one, other in zip(positions, positions[1:]))
        since, until = (None, None) if self._question.has_own_times else (to_ms(self._since), to_ms(self._until))
        return is_in_order and all(
            event.value is not None
            and event.key.endswith(b"/%016x" % event.seq)
            and (self._end is None or event.seq < self._end)
            and (since is None or event.timestamp_ms >= since)
            and (until is None or event.timestamp_ms < until)
            for event in events
        )


class Search:
    """The events that a search finds, for ``for``; see :class:`AsyncSearch`."""

    def __init__(self, search: AsyncSearch) -> None:
        self._search = search

    @property
    def without_time(self) -> int:
        """Matching events that were left out so far because they have no time in ``time_field``."""
        return self._search.without_time

    @property
    def warnings(self) -> List[str]:
        """The advice so far, such as a field that the query may have misspelled."""
        return self._search.warnings

    def __iter__(self) -> Search:
        return self

    def __next__(self) -> Record:
        try:
            return run(self._search.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None


def _is_unsigned(number: object) -> bool:
    return type(number) is int and number >= 0
