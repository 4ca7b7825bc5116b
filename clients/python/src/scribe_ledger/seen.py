"""Lets a read of several requests notice that a restore has lost what it has seen."""

from __future__ import annotations

from typing import Awaitable, Callable

from .transport import Answer, Request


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


def is_cursor(text: object) -> bool:
    """Whether a request can carry this."""
    return isinstance(text, str) and text != "" and text.isascii() and text.isprintable()
