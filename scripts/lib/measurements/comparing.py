"""Measurements in interleaved rounds, their sizes, and the verdicts of a check."""

from __future__ import annotations

import os
import random
import sys
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from audit_events import copy_events
from cold_ledger import lines_of
from local_nodes import SAMPLE, Node, loadgen
from peer_systems import UNANSWERED
from rounds import Side, in_turn

Figures = dict[str, float]
# For each side of a comparison and each of its figures, the value of every round.
Rounds = dict[str, dict[str, list[float]]]
Settings = dict[str, object]
# More than two segments, so that a load which repeats the file never has an event twice in a segment.
AUDIT_BYTES = 150_000_000
QUICK_DIVISOR = 100
missed: list[str] = []


@dataclass
class Plan:
    """The sizes of a run. A quick run only shows that the measurements work."""

    is_quick: bool
    scratch: Path
    # How often the run has taken this measurement before.
    turn: int = 0
    # Each measurement adds the peers that it has run.
    peer_versions: dict[str, str] = field(default_factory=dict)
    # What a reader has to know about the figures. It is saved with them, so that it stays true of them.
    conditions: str = ""

    @property
    def rounds(self) -> int:
        return 1 if self.is_quick else 3

    def count(self, full: int) -> int:
        return max(1, full // QUICK_DIVISOR) if self.is_quick else full

    def secs(self, full: int) -> int:
        return 1 if self.is_quick else full

    def events(self, sample: str) -> Path:
        """Return the file of the sample `audit` or `small`."""
        if sample == "small":
            return Path(os.environ.get("FLIGHTS") or sys.exit("set FLIGHTS to a file from tests/data/make-flights"))
        if not (file := self.scratch / "audit.ndjson").exists():
            copy_events(lines_of(SAMPLE), self.count(AUDIT_BYTES), file, random.Random(1))
        return file

    def compare(self, sides: Mapping[str, Side], measure: Callable[[Side], Figures]) -> Rounds:
        return compare(sides, self.rounds, measure)

    def once(self, sides: Mapping[str, Side], measure: Callable[[Side], Figures]) -> Rounds:
        """For sizes, which are the same in every round."""
        return compare(sides, 1, measure)


def judge(holds: bool, what: str) -> None:
    print("PASS" if holds else "FAIL", what, flush=True)
    if not holds:
        missed.append(what)


def chosen(names: Collection[str], known: Collection[str]) -> Collection[str]:
    """No name stands for all."""
    if not set(names) <= set(known):
        sys.exit(f"choose from {', '.join(known)}")
    return names or known


def compare(sides: Mapping[str, Side], count: int, measure: Callable[[Side], Figures]) -> Rounds:
    """Measure the sides in turn, in so many rounds."""

    def on_quiet_disk(side: Side) -> Figures:
        os.sync()
        return measure(side)

    rounds = list(in_turn(list(sides.values()), count, on_quiet_disk))
    return {side: by_figure([each[at] for each in rounds]) for at, side in enumerate(sides)}


def by_figure(rounds: list[Figures]) -> dict[str, list[float]]:
    return {figure: [each[figure] for each in rounds] for figure in rounds[0]}


def load(*arguments: object) -> dict[str, Any]:
    """Run the load generator, and return its report. A figure from a load with failed requests would be wrong."""
    # The published figures are for keys without a prefix.
    report = loadgen(*arguments, "--prefix=", "--quiet")
    if set(report["errors"]) - {UNANSWERED}:
        raise RuntimeError(f"requests failed: {report['errors']}")
    return report


def store_events(node: Node, events: Path, count: int, *flags: object) -> dict[str, Any]:
    """Send events, and wait until they are sealed, filtered, archived and converted."""
    return load("events", "--file", events, "--count", count, *flags, "--storage", "--url", node.url)
