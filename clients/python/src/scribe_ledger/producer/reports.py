"""Tells the user what no call can raise. Never through ``logging``, which may lead back into the producer."""

from __future__ import annotations

import os
import sys
import threading
from contextlib import suppress
from typing import Callable, Optional, Set

from ..errors import ScribeError
from .frames import HEAD_BYTES

OnError = Callable[[ScribeError], object]


class Reports:
    """Passes errors to ``on_error``, or writes them to standard error."""

    def __init__(self, on_error: Optional[OnError]) -> None:
        self._on_error = on_error
        #: The threads that are within ``on_error``.
        self.threads: Set[int] = set()
        #: Each makes a report that it has held back.
        self.postponed: Set[Callable[[], None]] = set()

    def __call__(self, error: ScribeError) -> None:
        """Reports an error, whatever ``on_error`` does."""
        thread = threading.get_ident()
        if self._on_error is None or thread in self.threads:
            print_line(str(error))
            return
        try:
            self.threads.add(thread)
            self._on_error(error)
        except BaseException as failure:
            print_line(f"{error} (on_error has raised {failure!r})")
            # A producer's threads outlive sys.exit().
            if not isinstance(failure, Exception) and thread == threading.main_thread().ident:
                raise
        finally:
            self.threads.discard(thread)

    def flush(self) -> None:
        """Makes the reports that were held back."""
        for report in self.postponed.copy():
            report()


def counted(count: int, one: str, many: str = "") -> str:
    """A number with its noun."""
    return f"{count} {one if count == 1 else many or one + 's'}"


def framed(size: int, stream: str) -> str:
    """Names bytes as a backlog counts them."""
    return f"{size} bytes of stream {stream} (with {HEAD_BYTES} of framing for each event)"


def print_line(text: str) -> None:
    """Writes one line to standard error, if the process has that."""
    line = "scribe_ledger: " + "".join(c if c.isprintable() else ascii(c)[1:-1] for c in text) + "\n"
    with suppress(Exception):
        if sys.stderr is sys.__stderr__:
            # A thread that holds the lock of the stream's buffer would hang a forked child, and abort the exit.
            os.write(sys.stderr.fileno(), line.encode())
        else:
            sys.stderr.write(line)
