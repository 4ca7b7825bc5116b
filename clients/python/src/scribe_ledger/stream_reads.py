"""Lists streams and reads their events, one page at a time."""

from __future__ import annotations

from base64 import b64encode
from typing import AsyncGenerator, Awaitable, Callable, List, NamedTuple, Optional

from .completeness import check_bounds, check_events, report_open
from .errors import ScribeError
from .records import Record, may_contain, read_json, read_record, vouch_for_sender, with_query
from .removals import marked
from .streams import Selection, StreamInfo, read_stream_info
from .transport import Answer, Request
from .verifying import Verifier

Call = Callable[[Request], Awaitable[Answer]]


class Options(NamedTuple):
    """How :meth:`AsyncClient.events` reads its range."""

    contains: bytes
    page: int
    closed: Optional[bool]
    max_age: Optional[float]


class _Page(NamedTuple):
    """The records at positions ``[start, next)`` of a range that goes on to ``end``."""

    records: List[Record]
    start: int
    next: int
    end: int
    #: Expired events before this position are left out.
    expired_before: int


async def list_streams(call: Call, page: int) -> AsyncGenerator[StreamInfo, None]:
    """See :meth:`AsyncClient.streams`."""
    after = ""
    while True:
        path = with_query("/api/v1/events", after=after or None, limit=page)
        document = read_json((await call(Request("GET", path))).body)
        if not isinstance(document.get("streams"), list) or document.get("next") == after:
            raise ScribeError("the response is not a page of streams")
        for item in document["streams"]:
            yield read_stream_info(item)
        if document.get("next") is None:
            return
        after = str(document["next"])


async def read_events(
    call: Call, verifier: Optional[Verifier], wanted: Selection, options: Options
) -> AsyncGenerator[Record, None]:
    """See :meth:`AsyncClient.events`."""
    # A leaf cannot show that a value lacks some text, so a verifying client fetches all events and filters them.
    server_filter = b"" if verifier else options.contains
    if verifier:
        first = await _first_proven_page(call, verifier, wanted, options)
    else:
        first = await fetch_page(call, wanted, options.page, server_filter)
    pages = read_pages(call, wanted.stream, first, options.page, server_filter)
    try:
        async for page in pages:
            events = wanted.events_among(page.records)
            if verifier:
                await check_events(verifier, wanted, page.start, page.next, events, page.expired_before)
            for event in events:
                if may_contain(event, options.contains):
                    yield event if verifier else vouch_for_sender(event)
    finally:
        await pages.aclose()


async def fetch_page(call: Call, selection: Selection, limit: int, contains: bytes = b"") -> _Page:
    """The first page of a selection, unverified."""
    path = selection.path(limit=limit, contains_b64=b64encode(contains).decode() or None, consistency="linearizable")
    return _read_page(await call(Request("GET", marked(path))))


async def read_pages(
    call: Call, stream: str, page: _Page, limit: int, contains: bytes = b""
) -> AsyncGenerator[_Page, None]:
    """This page and the others of its range, each starting where the one before ends."""
    start, end = page.start, page.end
    while True:
        if not (start < page.next <= end or start == page.next == end):
            raise ScribeError(f"a page of positions {start} to {end} cannot end at {page.next}")
        yield page._replace(start=start)
        start = page.next
        if start == end:
            return
        page = await fetch_page(call, Selection(stream, start, end), limit, contains)


async def _first_proven_page(call: Call, verifier: Verifier, wanted: Selection, options: Options) -> _Page:
    """The first page, whose range is proven to leave nothing out. Its events are not checked yet."""
    wait = verifier.patience()
    while True:
        size = await verifier.fresh_size(options.max_age)
        page = await fetch_page(call, wanted, options.page)
        if await check_bounds(verifier, wanted, page.start, page.end, size):
            return page
        if not (options.closed and await wait()):
            report_open(wanted, options.closed)
            return page


def _read_page(answer: Answer) -> _Page:
    document = read_json(answer.body)
    positions = [str(each) for each in (answer.headers.get("scribe-start"), document.get("next"), document.get("end"))]
    positions.append(answer.headers.get("scribe-expired-before", "0"))
    if not (isinstance(document.get("records"), list) and all(each.isdecimal() for each in positions)):
        raise ScribeError("the response lacks records, next, end or the Scribe-Start header")
    return _Page([read_record(item, value_is_text=True) for item in document["records"]], *map(int, positions))
