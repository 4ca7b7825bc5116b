"""Lets a read of several requests notice that a restore has lost what it has seen."""

from __future__ import annotations

from contextlib import contextmanager
from typing import Awaitable, Callable, Iterator

from .errors import HistoryLost
from .transport import Answer, Request

#: How a reader goes on after a loss. Only a read by ascending positions can begin where the histories part.
FROM_POSITION = "read on with start=error.parts_at"
FROM_CURSOR = "make a consumer with cursor=error.cursor"
ANEW = "repeat the call"

_NEW_TRUST = (
    ". A client with verify refuses a ledger that has lost its remembered checkpoint, so first keep its state file as "
    'evidence, and make a new client with a new state, and in keys only the new ones: see "When keys change" in '
    "docs/clients.md"
)


class Seen:
    """The newest cursor that a server has given one reader. Only servers make and read cursors."""

    def __init__(self) -> None:
        self._cursor = "none"

    def keep(self, cursor: object) -> None:
        """Remembers the cursor of an answer, if it has one."""
        if is_cursor(cursor):
            self._cursor = str(cursor)

    def shown_in(self, request: Request) -> Request:
        """The same request, which a server refuses with ``history-lost`` if it lacks what was seen."""
        return request.adding({"Scribe-Seen": self._cursor})

    async def call(self, call: Callable[[Request], Awaitable[Answer]], request: Request) -> Answer:
        """Makes one of the reader's requests."""
        answer = await call(self.shown_in(request))
        self.keep(answer.headers.get("scribe-seen"))
        return answer


@contextmanager
def advising(how: str, verifies: bool) -> Iterator[None]:
    """Adds to a :class:`HistoryLost` how its reader goes on."""
    try:
        yield
    except HistoryLost as loss:
        loss.args = (f"{loss}. To go on, {how}{_NEW_TRUST if verifies and loss.reason != 'expired' else ''}",)
        raise


def is_cursor(text: object) -> bool:
    """Whether a request can carry this."""
    return isinstance(text, str) and text != "" and text.isascii() and text.isprintable()
