"""A producer within one process: its backlog and its threads. A forked child makes an opening of its own."""

from __future__ import annotations

import os
import sys
import threading
from contextlib import suppress
from itertools import count
from time import monotonic
from typing import Callable, List, Optional, Set

from ..blocking import run
from ..errors import NoAnswer, ScribeError
from ..writes import Writes
from .backlog import Backlog
from .bells import Bell, ThreadBell
from .reports import Reports, framed
from .sender import CLOSING_SECONDS, Sender

#: How often a spool is synced, and at which of those times it adopts. With a spared batch, that makes under a second.
_SYNC_SECONDS = 0.5
_ADOPTING_ROUND = 4

#: How long a process that ends without ``close`` tries, if the spool can keep the rest.
_EXIT_SECONDS = 2.0

#: The longest single wait. An event loop must not wait for a ``send`` of another thread, either.
_WAIT_SECONDS_MAX = 0.5
_LOCK_SECONDS = 0.01


class Opening:
    """Making one has no effects. Each method may be interrupted and repeated, also by a signal handler."""

    def __init__(self, backlog: Backlog, writes: Writes, report: Reports, timeout: float) -> None:
        self.backlog = backlog
        self.pid = os.getpid()
        self._sender = Sender(backlog, writes, report)
        self._report = report
        self._timeout = timeout
        self._keeper_bell = ThreadBell()
        self._is_started = False
        self._claims = {"sender": threading.Lock(), "keeper": threading.Lock()}
        self._threads: Set[int] = set()
        self._losses_raised = 0
        self._has_given_up = False

    def start(self) -> bool:
        """Opens the spool and starts the threads. Says whether they run: an interpreter that ends refuses threads."""
        if self._is_started:
            return True
        try:
            self.backlog.open()
        except OSError as error:
            raise self.backlog.unusable(error) from error
        if sys.is_finalizing():
            return False
        # The threads then begin by waiting: after a fork from C, Python hangs if a thread was running.
        self._adopt()
        with suppress(RuntimeError):
            self._spawn("sender", self._sender.run)
            if self.backlog.path:
                self._spawn("keeper", self._keep)
            self._is_started = True
        return self._is_started

    async def flush(self, seconds: float, bell: Bell, is_last: bool = False) -> None:
        """Raises unless the ledger acknowledges all that waits now."""
        losses = self._losses_raised
        is_done = await self._drain(monotonic() + seconds, bell, is_last)
        self._raise_loss(losses)
        if not is_done:
            raise NoAnswer(f"{self._rest()}. The producer goes on trying, so do not send them again")

    async def close(self, began: float, bell: Bell) -> None:
        """Flushes until the client's timeout after ``began``, and gives up the rest."""
        backlog, losses = self.backlog, self._losses_raised
        if backlog.is_released:
            return
        try:
            backlog.close()
            if await self._drain(began + self._timeout, bell, is_last=True):
                await self._let_rest(bell)
        except BaseException:
            if left := self._release():
                self._report(left)
            raise
        left = self._release()
        if left and not backlog.path:
            raise left
        if left:
            self._report(left)
        self._raise_loss(losses)

    def finish(self, began: float) -> None:
        """Does what a process that ends since ``began`` can still do. Later events are still taken."""
        if self._has_given_up or self.backlog.is_released or threading.get_ident() in self._threads:
            return
        bell = ThreadBell()
        if run(self._drain(began + (_EXIT_SECONDS if self.backlog.path else self._timeout), bell, is_last=True)):
            run(self._let_rest(bell))
            self.backlog.vacate()
            return
        self._has_given_up = True
        with suppress(OSError):
            self.backlog.sync()
        if left := self._left():
            self._report(left)

    def append_late(self, event: bytes) -> None:
        """Takes an event that nothing would flush any more: the process ends, or has no threads for the producer."""
        if sys.is_finalizing():
            # No other thread runs any more, and one of them may have been stopped with the lock.
            self.backlog.lock = threading.RLock()
        if not self.backlog.path and (self._has_given_up or not self._can_wait()):
            raise ScribeError(f"the process is ending, and cannot send events of stream {self.backlog.stream} any more")
        self.backlog.append(event)
        if self._can_wait():
            self.finish(monotonic())

    def _spawn(self, name: str, loop: Callable[[], None]) -> None:
        def claimed() -> None:
            if self._claims[name].acquire(blocking=False):
                self._threads.add(threading.get_ident())
                loop()

        threading.Thread(target=claimed, name=f"scribe-{name}-{self.backlog.stream}", daemon=True).start()

    def _keep(self) -> None:
        """Syncs and adopts, also while the sender waits for a hung server."""
        has_failed = False
        for rounds in count(1):
            run(self._keeper_bell.wait(_SYNC_SECONDS))
            if self.backlog.is_released:
                return
            try:
                self.backlog.sync(spares_young=True)
                if rounds % _ADOPTING_ROUND == 0:
                    self._tell(self.backlog.adopt())
                has_failed = False
            except OSError as error:
                if not has_failed:
                    self._report(self.backlog.unusable(error))
                has_failed = True

    def _adopt(self, is_last: bool = False) -> None:
        # The keeper reports a spool that cannot be listed.
        with suppress(OSError):
            self._tell(self.backlog.adopt(is_last))

    async def _drain(self, deadline: float, bell: Bell, is_last: bool) -> bool:
        """Adopts, and waits for the batches that are there then. Says whether they are gone."""
        backlog = self.backlog
        self._adopt(is_last)
        awaited = set(backlog.batches.copy())

        def is_done() -> bool:
            awaited.intersection_update(backlog.batches.copy())
            first = backlog.first()
            # Only a free sender gets a small batch. The caller ends it, since it may have interrupted a `send`.
            if first and not first.is_ended and first.place in awaited and backlog.end(first, _LOCK_SECONDS):
                backlog.bell.ring()
            return not awaited

        return await self._wait(is_done, deadline, bell)

    async def _let_rest(self, bell: Bell) -> None:
        self._sender.is_to_rest = True
        self.backlog.bell.ring()
        await self._wait(lambda: not self._sender.is_to_rest, monotonic() + CLOSING_SECONDS + _WAIT_SECONDS_MAX, bell)

    async def _wait(self, is_done: Callable[[], bool], deadline: float, bell: Bell) -> bool:
        try:
            self._sender.waiters.add(bell)
            while not is_done():
                if monotonic() >= deadline or not self._can_wait():
                    return False
                await bell.wait(min(deadline - monotonic(), _WAIT_SECONDS_MAX))
            return True
        finally:
            self._sender.waiters.discard(bell)

    def _can_wait(self) -> bool:
        """``on_error`` may flush or close, and would wait for its own thread."""
        is_running = self._is_started and not (self.backlog.is_released or sys.is_finalizing())
        return is_running and threading.get_ident() not in self._threads

    def _release(self) -> Optional[ScribeError]:
        self.backlog.release()
        self._keeper_bell.ring()
        return self._left()

    def _left(self) -> Optional[ScribeError]:
        if not self.backlog.pending():
            return None
        if self.backlog.path:
            return NoAnswer(f"{self._rest()}. They stay in the spool {self.backlog.path}, for the next producer")
        return NoAnswer(f"{self._rest()}. They are lost, unless the last attempt has stored them: a spool keeps them")

    def _rest(self) -> str:
        why = self._sender.failure or "no answer in time"
        return f"{framed(self.backlog.pending(), self.backlog.stream)} are not acknowledged ({why})"

    def _raise_loss(self, losses: int) -> None:
        """Each flush that was waiting learns of a loss, or else the next one does."""
        if self._sender.losses > losses and self._sender.last_loss:
            self._losses_raised = self._sender.losses
            raise self._sender.last_loss

    def _tell(self, reports: List[ScribeError]) -> None:
        for report in reports:
            self._report(report)
