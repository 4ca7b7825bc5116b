"""The bounds of time that the product has to keep, the report of one run, and the loop over all runs."""

from __future__ import annotations

import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from local_nodes import ROOT

Given = TypeVar("Given")
FAILURES_SHOWN = 25


@dataclass(frozen=True)
class Bounds:
    """Seconds, for release builds."""

    # To refuse a costly pattern on a quiet node.
    refusal: float = 0.1
    # For a write to a sound member, also beside the costliest queries.
    write: float = 1
    # For any call to a running member, to be answered or refused.
    answer: float = 15
    # For a command of `scribe`, which tries again for 60 s.
    command: float = 75
    # After a member has failed or a fault has ended, until calls have to succeed again.
    settle: float = 4
    # For a member that is cut off to end its tails.
    silence: float = 15
    # For a search to stop once its caller is gone.
    stop: float = 1.5
    # For whatever has to happen without an operator.
    heal: float = 30


DEBUG_BOUNDS = Bounds(refusal=1, write=5, answer=30, settle=6, stop=3, heal=60)


class Failure(Exception):
    """The product did something wrong, and this part of the run cannot go on."""


def not_checked(what: str) -> None:
    """Exit if CHECK_ALL forbids that."""
    if subprocess.call([ROOT / "scripts/not-checked", what]):
        sys.exit(1)


def seed_range(text: str) -> range:
    first, _, last = text.partition("-")
    if not (seeds := range(int(first), int(last or first) + 1)):
        raise ValueError(text)
    return seeds


def expect(holds: bool, expected: str, seen: object) -> None:
    if not holds:
        raise Failure(f"expected {expected}; saw {str(seen)[:600]}")


def same(seen: object, expected: object, what: str = "the answer") -> None:
    expect(seen == expected, f"{expected!r:.500} as {what}", repr(seen))


def wait_for(secs: float, expected: str, holds: Callable[[], object], seen: Callable[[], object] = str) -> float:
    """Return the seconds until it holds."""
    began = time.monotonic()
    while not holds():
        if time.monotonic() > began + secs:
            raise Failure(f"expected within {secs:g} s that {expected}; saw {str(seen())[:600] or 'that it did not'}")
        time.sleep(0.1)
    return time.monotonic() - began


class Report:
    """Prints what happens in one seed or scene, and counts the failures."""

    def __init__(self, name: str) -> None:
        self.name, self.failures = name, 0
        self._began, self._lock = time.monotonic(), threading.Lock()
        self.is_closed = False

    def close(self) -> None:
        """Ignore what threads still say while their cluster is taken down."""
        self.is_closed = True

    def note(self, text: str, mark: str = "") -> None:
        if self.is_closed:
            return
        with self._lock:
            self.failures += mark == "FAILED"
            if mark != "FAILED" or self.failures <= FAILURES_SHOWN:
                print(f"{self.name:>8} {time.monotonic() - self._began:5.1f} s  {mark:<6}  {text.strip()}", flush=True)

    def fail(self, text: str) -> None:
        self.note(text, "FAILED")

    def check(self, holds: bool, expected: str, seen: object) -> None:
        """Go on after a failure, so that a scene shows all of its figures."""
        self.note(f"{expected}: {str(seen)[:600]}", "ok" if holds else "FAILED")

    def within(self, secs: float, expected: str, holds: Callable[[], object], seen: Callable[[], object] = str) -> None:
        try:
            self.note(f"{expected}: after {wait_for(secs, expected, holds, seen):.1f} s", "ok")
        except Failure as failure:
            self.fail(str(failure))


def play_all(
    runs: Mapping[str, Callable[[Given], None]],
    prepare: Callable[[ExitStack, Path, Report], Given],
    skipped: Sequence[str] = (),
) -> None:
    """Play each run in a new directory, which stays after a failure. Then name what was skipped, and exit."""
    for each in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(each, lambda number, _: sys.exit(128 + number))
    failed = []
    for name, play in runs.items():
        prefix = f"{Path(sys.argv[0]).name}-{name.replace(' ', '-')}-"
        report, home = Report(name), Path(tempfile.mkdtemp(prefix=prefix))
        try:
            with ExitStack() as stack:
                try:
                    play(prepare(stack, home, report))
                except Exception as error:
                    report.fail(str(error) if isinstance(error, Failure) else traceback.format_exc())
                finally:
                    report.close()
        finally:
            if report.failures:
                print(f"{name} FAILED {report.failures} checks; its files are in {home}", flush=True)
                failed.append(name)
            else:
                shutil.rmtree(home)
    print(f"FAILED: {', '.join(failed)}" if failed else f"passed: {', '.join(runs) or 'nothing'}", flush=True)
    if skipped:
        not_checked("; ".join(skipped))
    sys.exit(1 if failed else 0)
