"""A handler of ``logging`` that gives each record to a producer."""

from __future__ import annotations

import logging
import threading
from time import monotonic
from typing import Optional, Union

from ..errors import ScribeError
from ..forks import PerProcess
from . import BaseProducer
from .reports import counted, print_line

#: The first dropped record is reported at once, and later ones together.
_REPORT_SECONDS = 10.0


class LogHandler(logging.Handler):
    """Sends each record as one event: the line that a ``FileHandler`` would write, without its line end.

    It never raises, and never waits for the ledger. A record that it cannot format or send is counted in ``dropped``,
    and reported to the producer's ``on_error``. Closing the handler leaves the producer open, since ``dictConfig``
    closes handlers that stay in use.
    """

    def __init__(self, producer: BaseProducer, level: Union[int, str] = logging.NOTSET) -> None:
        if not isinstance(producer, BaseProducer):
            raise ValueError(f"LogHandler takes the result of client.producer(), not {producer!r}")
        super().__init__(level)
        #: How many records were not sent.
        self.dropped = 0
        self._send = producer.send
        self._report = producer._report
        self._counting = PerProcess(threading.RLock)
        self._reported = 0
        self._next_report = 0.0
        self._cause: Optional[Exception] = None

    def handle(self, record: logging.LogRecord) -> bool:
        """Takes no lock: the producer has its own, and a second one could deadlock with a ``__del__`` that logs."""
        verdict = self.filter(record) if self.filters else True
        if verdict:
            self.emit(verdict if isinstance(verdict, logging.LogRecord) else record)
        return bool(verdict)

    def emit(self, record: logging.LogRecord) -> None:
        """Sends the record, or counts it."""
        try:
            line = self.format(record)
            if self._report.threads and threading.get_ident() in self._report.threads:
                # on_error logs. As an event, its record could cause the next error, without end.
                print_line(line)
                return
            try:
                self._send(line)
            except UnicodeEncodeError:
                # Python makes lone surrogates of file names and arguments that are not UTF-8.
                self._send(line.encode(errors="backslashreplace"))
        except Exception as error:
            with self._counting.get():
                self.dropped += 1
                self._cause = error
                self._report.postponed.add(self.flush)
        if self._cause is not None and monotonic() >= self._next_report:
            self.flush()

    def flush(self) -> None:
        """Reports what was dropped since the last report. To wait for the ledger, flush the producer."""
        with self._counting.get():
            self._report.postponed.discard(self.flush)
            cause, self._cause = self._cause, None
            count, self._reported = self.dropped - self._reported, self.dropped
        if cause is not None:
            self._next_report = monotonic() + _REPORT_SECONDS
            why = cause if isinstance(cause, ScribeError) else repr(cause)
            error = ScribeError(f"a log handler has dropped {counted(count, 'record')}, {self.dropped} in all: {why}")
            error.__cause__ = cause
            self._report(error)

    def close(self) -> None:
        """Reports what was dropped."""
        self.flush()
        super().close()
