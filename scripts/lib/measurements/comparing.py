"""Comparisons in interleaved rounds, and the verdicts of a measurement."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from local_nodes import Connection, Node, loadgen, running
from rounds import Side, in_turn, medians, ratios, spread

Figures = dict[str, float]
Settings = dict[str, object]
RATE = "records a second"
TEMPORARY = Path(tempfile.gettempdir())
missed: list[str] = []


class Result(NamedTuple):
    """A figure's median, and the medians of its ratio and its difference to the first side within each round."""

    value: float
    ratio: float
    more: float


def judge(holds: bool, what: str) -> None:
    print("PASS" if holds else "FAIL", what, flush=True)
    if not holds:
        missed.append(what)


def chosen(names: Collection[str], known: Collection[str]) -> Collection[str]:
    """No name stands for all."""
    if not set(names) <= set(known):
        sys.exit(f"choose from {', '.join(known)}")
    return names or known


def compare(sides: Mapping[str, Side], count: int, measure: Callable[[Side], Figures]) -> dict[str, dict[str, Result]]:
    """Measure the sides in turn. Print the median and range of each figure, and of its ratio to the first side."""
    rounds, results = list(in_turn(list(sides.values()), count, measure)), dict[str, dict[str, Result]]()
    for at, side in enumerate(sides):
        for figure in rounds[0][at]:
            pairs = [(each[at][figure], each[0].get(figure) or each[at][figure] or 1) for each in rounds]
            values, shares = [own for own, _ in pairs], [own / base for own, base in pairs]
            result = Result(median(values), median(shares), median(own - base for own, base in pairs))
            results.setdefault(side, {})[figure] = result
            times = f", {spread(shares, 3)} times" if at and figure in rounds[0][0] else ""
            print(f"  {side}: {figure} {spread(values)}{times}", flush=True)
    return results


def judge_rate(side: str, results: dict[str, dict[str, Result]], share_min: float) -> None:
    share = results[side][RATE].ratio
    judge(share >= share_min, f"{side}: the load keeps {share:.0%} of its rate (goal: at least {share_min:.0%})")


def judge_ratio(what: str, rounds: Sequence[Sequence[float]], side: int, bound: float, is_speed: bool = False) -> None:
    """Side 0 is the base. A speed is the inverse ratio of two times, and its bound is a minimum."""
    each, figures = ratios(rounds, *((0, side) if is_speed else (side, 0))), medians(rounds)
    said = f"{what}: {figures[side]:,.1f} against {figures[0]:,.1f}, {spread(each, 3)} times"
    said += f" (goal: at {'least' if is_speed else 'most'} {bound})"
    judge(median(each) >= bound if is_speed else median(each) <= bound, said)


def rate(*load: object) -> Figures:
    return {RATE: loadgen(*load, "--quiet")["records_per_sec"]}


def load_events(node: Node, events: Path, count: int, *flags: object) -> Figures:
    return rate("events", "--file", events, "--count", count, "--batch", 4096, *flags, "--url", node.url)


@contextmanager
def running_copy(node: Node, settings: Settings) -> Iterator[Connection]:
    """Run a node on a new copy of the data that it had before the first call."""
    if not (template := node.dir / "template").exists():
        node.data.rename(template)
    shutil.rmtree(node.data, ignore_errors=True)
    shutil.copytree(template, node.data)
    os.sync()
    with running(node, settings) as connection:
        yield connection
