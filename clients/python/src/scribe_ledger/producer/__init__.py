"""The producer: takes events at once, and stores each once.

::

    send ─► backlog: batches in memory, or in a spool ─► sender: numbers, sends, removes ─► ledger
                        ▲ keeper: syncs, and adopts the parts of dead processes

This file has the calls, and follows a producer through forks and to the end of its process.
"""

from __future__ import annotations

import atexit
import inspect
import os
import sys
from multiprocessing import util as multiprocessing_util
from os import PathLike, getpid
from time import monotonic
from typing import Callable, ClassVar, Dict, List, Optional, Set, Type, TypeVar, Union

from ..blocking import run
from ..errors import ScribeError
from ..forks import flag_until_fork, in_forked_children
from ..records import Bytes, as_bytes
from ..streams import check_name
from ..writes import Writes
from .backlog import Backlog
from .bells import Bell, TaskBell, ThreadBell
from .opening import Opening
from .reports import OnError as OnError
from .reports import Reports
from .spool import Spool

_SPOOL_BYTES_MAX = 1 << 30
_MEMORY_BYTES_MAX = 64 << 20

#: The producers that are not closed. A forked child inherits them.
_unclosed: Set[BaseProducer] = set()

#: The process whose producers have had their last flush.
_ending_pid: Optional[int] = None


class BaseProducer:
    """What both producers share. It may be used by several threads, after a fork, and in signal handlers."""

    _bell: ClassVar[Callable[[], Bell]]

    def __init__(self, client: Producers, stream: str, path: Optional[str], bytes_max: int, report: Reports) -> None:
        self._client = client
        self._stream = stream
        self._path = path
        self._bytes_max = bytes_max
        self._report = report
        self._is_closed = False
        self._maker_pid = getpid()
        # Process ids also detect forks from C, which skip the hooks.
        self._openings: Dict[int, Opening] = {}
        #: Set while ``_backlog`` is this process's, its threads run, and the last flush is still to come.
        self._is_running = flag_until_fork()
        self._backlog: Backlog

    def send(self, event: Bytes) -> None:
        """Takes an event, without waiting for the ledger or for a sync. Once this returns, the event is stored once.

        Raises :class:`~scribe_ledger.SpoolFull`, or ``ValueError`` for an event that the ledger cannot store.
        """
        data = event.encode() if type(event) is str else as_bytes(event, "an event")
        if not self._is_running[0]:
            opening = self._open()
            if not self._is_running[0]:
                return opening.append_late(data)
        return self._backlog.append(data)

    @property
    def pending(self) -> int:
        """How many bytes of this process wait for an acknowledgement, adopted ones included."""
        opening = self._openings.get(getpid())
        return opening.backlog.pending() if opening else 0

    async def _flush(self, timeout: Optional[float]) -> None:
        seconds = self._client.timeout if timeout is None else timeout
        if not seconds >= 0:
            raise ValueError(f"timeout must be a number of seconds, not {timeout!r}")
        opening = self._openings.get(getpid()) if self._is_closed else self._open()
        if opening:
            await opening.flush(seconds, type(self)._bell())

    async def _close(self, began: float) -> None:
        self._report.flush()
        try:
            # A child that has never sent opens the spool here, and adopts.
            opening = self._openings.get(getpid()) or (self._open() if self._path and not self._is_closed else None)
            self._is_closed = True
            if opening:
                await opening.close(began, type(self)._bell())
        finally:
            self._is_closed = True
            _unclosed.discard(self)

    def _open(self) -> Opening:
        pid = getpid()
        if self._is_closed:
            raise ScribeError(f"the producer of stream {self._stream} is closed")
        opening, made = self._openings.get(pid), None
        if opening is None:
            for producer in _unclosed.copy():
                producer._abandon(but=pid)
            stream, path = self._stream, self._path
            backlog = Spool(stream, self._bytes_max, path) if path else Backlog(stream, self._bytes_max)
            made = Opening(backlog, self._client.connect(), self._report, self._client.timeout)
            opening = self._openings.setdefault(pid, made)
        if opening.start() and _ending_pid != pid:
            self._backlog = opening.backlog
            self._is_running[0] = True
        if opening is made and not self._path and pid != self._maker_pid:
            what = (
                f"the producer of stream {self._stream} has no spool, so the events of forked process {pid} end with it"
            )
            self._report(
                ScribeError(f"{what} if it is killed, as by multiprocessing.Pool: flush there, or use a spool")
            )
        return opening

    def _abandon(self, but: Optional[int]) -> None:
        """Lets go of what other processes have opened, so that their locks end with them."""
        for pid in self._openings.copy().keys() - {but}:
            if opening := self._openings.pop(pid, None):
                self._report.threads.clear()
                opening.backlog.abandon()


class Producer(BaseProducer):
    """The producer of a :class:`~scribe_ledger.Client`."""

    _bell = ThreadBell

    def flush(self, timeout: Optional[float] = None) -> None:
        """Waits until the ledger has acknowledged all events so far, for ``timeout`` seconds or the client's timeout.

        Raises :class:`~scribe_ledger.NoAnswer` if it has not, and the producer goes on trying. Raises
        :class:`~scribe_ledger.BatchRefused` if the ledger has refused a batch since the last flush.
        """
        run(self._flush(timeout))

    def close(self) -> None:
        """Flushes for up to the client's timeout. What is left stays in the spool; without one, this raises."""
        run(self._close(monotonic()))

    def __enter__(self) -> Producer:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncProducer(BaseProducer):
    """The producer of an :class:`~scribe_ledger.AsyncClient`. ``send`` is not awaited, and needs no event loop."""

    _bell = TaskBell

    async def flush(self, timeout: Optional[float] = None) -> None:
        """See :meth:`Producer.flush`."""
        await self._flush(timeout)

    async def close(self) -> None:
        """See :meth:`Producer.close`."""
        await self._close(monotonic())

    async def __aenter__(self) -> AsyncProducer:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


P = TypeVar("P", bound=BaseProducer)


class Producers:
    """The producers of one client. ``connect`` gives a sender its own connections to the client's servers."""

    def __init__(self, connect: Callable[[], Writes], timeout: float) -> None:
        self.connect = connect
        self.timeout = timeout

    def open(
        self,
        kind: Type[P],
        stream: str,
        spool: Union[str, PathLike[str], None],
        max_bytes: Optional[int],
        on_error: Optional[OnError],
    ) -> P:
        """See :meth:`AsyncClient.producer`."""
        if not (spool is None or (isinstance(spool, (str, PathLike)) and os.fspath(spool))):
            raise ValueError(f"spool must be a directory, or None to keep events only in memory, not {spool!r}")
        if spool is not None and sys.platform == "win32":
            raise ValueError("a spool needs flock, which Windows lacks: pass spool=None")
        if not (max_bytes is None or (type(max_bytes) is int and max_bytes > 0)):
            raise ValueError(f"max_bytes must be a number of bytes, not {max_bytes!r}")
        if not (on_error is None or (callable(on_error) and not inspect.iscoroutinefunction(on_error))):
            raise ValueError("on_error must be a function that is not async: it is called in the producer's threads")
        # The process may change its directory later.
        path = None if spool is None else os.path.realpath(spool)
        bytes_max = max_bytes or (_SPOOL_BYTES_MAX if path else _MEMORY_BYTES_MAX)
        producer = kind(self, check_name(stream), path, bytes_max, Reports(on_error))
        _unclosed.add(producer)
        try:
            producer._open()
        except ScribeError:
            _unclosed.discard(producer)
            raise
        return producer

    async def close(self) -> None:
        """Closes each, and raises the first failure."""
        failures: List[ScribeError] = []
        began = monotonic()
        for producer in [each for each in _unclosed.copy() if each._client is self]:
            try:
                await producer._close(began)
            except ScribeError as error:
                if failures:
                    producer._report(error)
                failures.append(error)
        if failures:
            raise failures[0]


def _finish_all() -> None:
    """Flushes without closing: other exit handlers and ``logging.shutdown`` may still send."""
    global _ending_pid
    _ending_pid, began = getpid(), monotonic()
    for producer in _unclosed.copy():
        producer._is_running[0] = False
        producer._report.flush()
        if opening := producer._openings.get(_ending_pid):
            opening.finish(began)


def _abandon_all() -> None:
    for producer in _unclosed.copy():
        producer._is_running[0] = False
        producer._abandon(but=None)


def _finish_with_multiprocessing(_: object = None) -> None:
    """Its children end with ``os._exit``, which skips ``atexit``. Each begins without its parent's finalizers."""
    multiprocessing_util.Finalize(None, _finish_all, exitpriority=-1_000)


atexit.register(_finish_all)
in_forked_children(_abandon_all)
_finish_with_multiprocessing()
multiprocessing_util.register_after_fork(_finish_all, _finish_with_multiprocessing)
