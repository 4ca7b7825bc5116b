"""The one comparison with the last release. It looks for regressions, and demands no gain."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median

from local_nodes import BIN, cpu_seconds, leader_first, new_nodes, old_programs, wait_until

from measurements import tables
from measurements.comparing import Figures, chosen, compare, judge, load
from measurements.whole_machine import AUDIT

# Bytes hardly vary between rounds, whereas CPU time does, and most for the few milliseconds of a question.
BYTES_RATIO_MAX, LOAD_RATIO_MAX, QUESTION_RATIO_MAX, QUESTION_SLACK_MS = 1.1, 1.25, 1.5, 5


def cpu_of_requests(programs: Path) -> Figures:
    loads = {"write": ("put",), "read": ("get", "--key-space", 10_000), "event": ("events", "--batch", 1)}
    figures = Figures()
    with new_nodes(1, programs=programs) as (node,):
        for name, words in loads.items():
            before = cpu_seconds(node)
            ran = load(*words, "--connections", 64, "--count", 80_000, "--url", node.url)
            figures[f"CPU µs for a single {name}"] = 1e6 * (cpu_seconds(node) - before) / ran["requests"]
    return figures


def cpu_until_sealed(members: int, programs: Path) -> Figures:
    with new_nodes(members, programs=programs) as nodes:
        leader, before, count = leader_first(nodes)[0], cpu_seconds(*nodes), 900_000 // members
        wait_until("the feature level", lambda: len(set(leader.metrics()["feature_level"].values())) == 1)
        load("events", *AUDIT, "--connections", 16, "--count", count, "--lasting", "--url", leader.url)
        wait_until("all is sealed", lambda: all(node.status()["records"]["sealed"] >= count for node in nodes))
        return {"CPU µs until an event is sealed": 1e6 * (cpu_seconds(*nodes) - before) / count}


LOADS: dict[str, Callable[[Path], Figures]] = {
    "requests": cpu_of_requests,
    "one-node": partial(cpu_until_sealed, 1),
    "three-members": partial(cpu_until_sealed, 3),
}


def judge_costs(name: str, rounds: int, measure: Callable[[Path], Figures]) -> None:
    results = compare({"old": old_programs(), "new": BIN}, rounds, measure)
    for figure in results["new"]:
        old, new = (median(results[side][figure]) for side in ("old", "new"))
        if figure.startswith("CPU ms"):
            most = old * QUESTION_RATIO_MAX + QUESTION_SLACK_MS
        else:
            most = old * (LOAD_RATIO_MAX if figure.startswith("CPU") else BYTES_RATIO_MAX)
        judge(new <= most, f"{name}, {figure}: {new:,.1f} against {old:,.1f} (at most {most:,.1f})")


def regressions(*parts: str, rounds: int = 3) -> None:
    """Whether loads and questions cost more CPU time or bytes than with OLD_BIN, and get the same answers.

    The loads are requests, one-node and three-members. The sets of questions are audit, pushes, services and mix.
    """
    for name in chosen(parts, [*LOADS, *tables.SETS]):
        if name in LOADS:
            judge_costs(name, rounds, LOADS[name])
            continue
        (send, questions), answers = tables.SETS[name], list[object]()
        judge_costs(name, rounds, partial(tables.ask_once, list(send(tables.audit_lines())), questions, answers))
        judge(all(each == answers[0] for each in answers), f"{name}: the answers are equal")
