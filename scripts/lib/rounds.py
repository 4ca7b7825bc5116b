"""Interleaved rounds, for comparisons on a machine whose speed drifts. A round has a figure for each side."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from statistics import median
from typing import TypeVar

Side = TypeVar("Side")
Result = TypeVar("Result")


def in_turn(sides: Sequence[Side], count: int, measure: Callable[[Side], Result]) -> Iterator[list[Result]]:
    """Yield each round's results in the order of the sides. Every second round runs backwards."""
    places = list(range(len(sides)))
    for _ in range(count):
        results = {at: measure(sides[at]) for at in places}
        yield [results[at] for at in sorted(places)]
        # In a virtual machine, pages that the run before has just freed are cheaper than others.
        places.reverse()


def medians(rounds: Iterable[Sequence[float]]) -> list[float]:
    return [median(figures) for figures in zip(*rounds)]


def ratios(rounds: Iterable[Sequence[float]]) -> list[float]:
    """Return the ratio of two sides within each round, smallest first."""
    return sorted(figures[0] / figures[1] for figures in rounds)


def spread(figures: Iterable[float]) -> str:
    """Format the median and the range, or nothing without figures."""
    if not (ordered := sorted(figures)):
        return ""
    middle, low, high = (f"{at:,.{0 if at >= 100 else 2}f}" for at in (median(ordered), ordered[0], ordered[-1]))
    return middle if low == high else f"{middle} ({low} to {high})"
