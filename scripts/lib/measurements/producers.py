"""What the producers of each language reach and cost, measured as `scripts/applications --speed` does."""

from __future__ import annotations

from applications.players import DRIVERS
from applications.speed import EVENTS, with_producer, write_events

from measurements.comparing import Figures, Plan, Rounds


def producers(plan: Plan) -> Rounds:
    """The lasting rate and the CPU time of a producer with a spool, from one thread of each language."""
    count = plan.count(EVENTS["app"])
    file = write_events("app", count, plan.scratch)

    def measure(language: str) -> Figures:
        rate, cpu_us = with_producer(language, file, count)
        return {"rate": rate, "cpu_us": cpu_us, "bytes": file.stat().st_size / count}

    return plan.compare({language: language for language in DRIVERS}, measure)
