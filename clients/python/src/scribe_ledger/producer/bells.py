"""Wakes whoever waits: a thread, or a task of ``asyncio``.

``threading.Event`` would not do: a signal handler that sets one can deadlock with the code that it has interrupted.
"""

from __future__ import annotations

import asyncio
import queue
from contextlib import suppress
from typing import Protocol


class Bell(Protocol):
    """A ring before the wait ends that wait at once."""

    def ring(self) -> None:
        """May be called anywhere: in any thread, a signal handler or ``__del__``."""

    async def wait(self, seconds: float) -> None:
        """Waits for a ring, at most so long."""


class ThreadBell:
    """A bell whose wait blocks, and never suspends."""

    def __init__(self) -> None:
        self._rings: queue.SimpleQueue[None] = queue.SimpleQueue()

    def ring(self) -> None:
        if self._rings.empty():
            self._rings.put(None)

    async def wait(self, seconds: float) -> None:
        with suppress(queue.Empty):
            self._rings.get(timeout=max(seconds, 0))


class TaskBell:
    """A bell for the running event loop."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._rung = asyncio.Event()

    def ring(self) -> None:
        # The loop may have been closed under a waiting task.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._rung.set)

    async def wait(self, seconds: float) -> None:
        timer = self._loop.call_later(seconds, self._rung.set)
        try:
            await self._rung.wait()
            self._rung.clear()
        finally:
            timer.cancel()
