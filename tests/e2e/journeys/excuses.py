"""Which faults there were at which time, and so which calls had to succeed and which could be refused."""

from __future__ import annotations

import json
import math
import random
import threading
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field

from journeys.cluster import Cluster, Member
from journeys.web import Answer


@dataclass
class Spell:
    """A fault while it lasts, and what it excuses."""

    name: str
    # The types of problem that it may cause.
    causes: frozenset[str]
    # The member that does not count towards the quorum, and need not serve.
    member: Member | None = None
    # Whether that member cannot even refuse.
    is_mute: bool = False
    # Whether that member has to end its tails.
    ends_tails: bool = False
    # Whether any read may be refused.
    stops_reads: bool = False
    # Whether any call, at any member, may be slow or refused.
    slows_all: bool = False
    # The tenant whose reads may be refused.
    tenant: str | None = None
    began: float = field(default_factory=time.monotonic)
    ended: float = math.inf


@dataclass(frozen=True)
class Call:
    """Who asked whom for what."""

    what: str
    tenant: str
    member: Member
    is_write: bool = False
    # Whether its protocol refuses by closing the connection.
    may_break: bool = False


class Excuses:
    """Judges the time and the status of answers. The oracle judges their content."""

    def __init__(self, cluster: Cluster) -> None:
        self._members, self._bounds, self._report = cluster.members, cluster.run.bounds, cluster.run.report
        self.spells: list[Spell] = []
        self.served: Counter[str] = Counter()
        self.refused: Counter[str] = Counter()
        self.due: Counter[str] = Counter()
        self.slowest: dict[str, float] = {}
        self._lock = threading.Lock()

    def during(self, began: float, ended: float) -> list[Spell]:
        return [spell for spell in self.spells if spell.began <= ended and began <= spell.ended + self._bounds.settle]

    def choose(self, draw: random.Random, is_careful: bool) -> Member:
        """A careful caller avoids failed members, as a load balancer does. Others avoid none."""
        failed = [spell.member for spell in self.spells if spell.ended == math.inf and is_careful]
        return draw.choice([member for member in self._members if member not in failed])

    def is_due(self, call: Call, began: float, ended: float) -> bool:
        """Whether a call had to succeed: its member and a quorum were sound, and had had time for an election."""
        spells = self.during(began, ended)
        failed = {spell.member for spell in spells if spell.member}
        if call.member in failed or 2 * len(failed) >= len(self._members) or any(spell.slows_all for spell in spells):
            return False
        if any(spell.member and spell.began > began - self._bounds.settle for spell in spells):
            return False
        return call.is_write or not any(spell.stops_reads or spell.tenant == call.tenant for spell in spells)

    def judge(self, call: Call, answer: Answer) -> bool:
        """Return whether it is a success. Report it if it is late, or a refusal that no fault explains."""
        spells, is_due = self.during(answer.began, answer.ended), self.is_due(call, answer.began, answer.ended)
        is_mute = any(spell.is_mute and spell.member is call.member for spell in spells)
        bound = self._bounds.write if is_due and call.is_write else self._bounds.answer
        cause, causes = "" if answer.is_ok else cause_of(answer), {each for spell in spells for each in spell.causes}
        is_explained = answer.status in (503, 504) and bool(answer.body) and (cause in causes or cause.isdigit())
        expected = None
        if answer.secs >= bound and not is_mute:
            expected = f"is answered within {bound:g} s"
        elif cause and is_due:
            expected = "succeeds"
        elif answer.status == 0 and not (is_mute or call.may_break):
            expected = "gets an answer"
        elif cause and answer.status != 0 and not is_explained:
            expected = f"is refused only as one of {sorted(causes)}"
        if expected:
            about = f"{call.what} of {call.tenant} at {call.member}, amid {[spell.name for spell in spells]},"
            self._report.fail(f"expected that {about} {expected}; saw {answer}")
        self.count(call, is_due, cause)
        if is_due or (cause and not is_mute):
            kind = "refusal" if cause else "write" if call.is_write else "read"
            with self._lock:
                self.slowest[kind] = max(self.slowest.get(kind, 0), answer.secs)
        return answer.is_ok

    def count(self, call: Call, is_due: bool, cause: str) -> None:
        with self._lock:
            (self.refused if cause else self.served)[cause or call.what] += 1
            if is_due and any(spell.ended == math.inf for spell in self.spells):
                self.due["writes" if call.is_write else "reads"] += 1


def cause_of(answer: Answer) -> str:
    """Return the problem's type. Other products' formats have none, so the status stands in."""
    with suppress(ValueError, KeyError, TypeError):
        return str(json.loads(answer.body)["type"])
    return str(answer.status or "no answer")
