"""Threads that work beside each other until they are told to stop."""

from __future__ import annotations

import threading
import traceback
from collections.abc import Callable

from journeys.report import Failure, Report


class Crew:
    """A thread ends with its first failure, which goes into the report."""

    def __init__(self, report: Report) -> None:
        self.report, self.is_over = report, threading.Event()
        self._threads: list[threading.Thread] = []

    def once(self, name: str, work: Callable[[], object]) -> None:
        def run() -> None:
            try:
                work()
            except Failure as failure:
                self.report.fail(f"{name}: {failure}")
            except Exception:
                self.report.fail(f"{name}: {traceback.format_exc()}")

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    def repeat(self, name: str, work: Callable[[], object], pause: float) -> None:
        def loop() -> None:
            while not (self.is_over.is_set() or self.report.is_closed):
                work()
                self.is_over.wait(pause)

        self.once(name, loop)

    def finish(self) -> None:
        """Wait for the work that is under way."""
        self.is_over.set()
        for thread in self._threads:
            thread.join()
