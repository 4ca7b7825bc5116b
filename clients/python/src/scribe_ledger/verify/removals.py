"""What a range of a stream lacks, and whether the retention records of its proof excuse that. No file is read here.

::

    removals = Removals(stream, proof, keys)
    removals.add_erased(seq, request)           for each event with a mark
    removals.add_earlier(last, events)          for the events before the range, if there are any
    judged = removals.judge(Trust(now_ms))      judged.excused.doubt: why they do not count

Whatever is wrong raises :class:`~scribe_ledger.VerificationError`.
"""

from __future__ import annotations

from copy import deepcopy
from typing import Any, Dict, List, NamedTuple, Optional, Sequence

from ..proof import VerifierKey
from ..proof.stream import StreamProof
from ..proof.stream_range import Place
from .clock import format_time
from .excuses import Excused, Expiry, RemovalCheck
from .retention import Horizon
from .versions import Trust, Versions

_SAME_HISTORY = "that the retention records belong to the same ledger history as the events"


class Judged(NamedTuple):
    """What removals mean for the range that the auditor asks for."""

    excused: Excused
    #: What is missing, a phrase for each kind.
    gaps: List[str]
    #: What the JSON verdict gains.
    fields: Dict[str, Any]


class Removals:
    """``proof.digests`` are those that count, and the caller has verified their receipts under ``keys``."""

    def __init__(self, stream: str, proof: StreamProof, keys: Sequence[VerifierKey]) -> None:
        self.versions = Versions(proof, keys)
        #: Of all events before the range.
        self.expiry: Optional[Expiry] = None
        #: Number of marks in a bundle of version 4, which no version accounts for.
        self.claimed_erasures = 0
        self._check, self._excused = RemovalCheck(self.versions.all), Excused(stream)
        self._claim = Horizon(*proof.expired) if proof.expired else None
        self._earlier_events = 0

    def add_erased(self, seq: int, request: int) -> None:
        """Counts an erased event. Fails unless the request covers it."""
        self._excused.add_erased(self._check.erasure(self._excused.stream, seq, request))

    def add_earlier(self, last: Place, events: int) -> None:
        """Looks for an expiry of the ``events`` before the range, which end with ``last``."""
        self.expiry, self._earlier_events = self._check.expiry(self._excused.stream, last), events
        if not self.expiry and self._claim and self._claim.covers(last):
            self.expiry = Expiry(self._claim, None)

    def judge(self, trust: Trust, is_asked_earlier: bool = False, first: Optional[Place] = None) -> Judged:
        """The expiry applies only if the auditor asks for earlier events. ``first`` is the range's first event."""
        doubt, excused, gaps = self.versions.doubt(trust), deepcopy(self._excused), []
        expired_before = None
        if self.expiry:
            horizon, policies = self.expiry
            # An expiry can reach into a range that was exported just before it.
            seq, time_ms = first if first and first[0] < horizon.before else horizon
            state = "have" if policies and not doubt else "are said to have"
            gaps.append(f"events before position {seq} ({format_time(time_ms)}), which {state} expired")
            expired_before = horizon.before if policies else None
            if is_asked_earlier and policies:
                excused.add_expired(self._earlier_events, policies)
            elif is_asked_earlier:
                excused.doubt = _only_claimed(horizon)
        if count := excused.erased_records:
            gaps.append("the value of 1 erased event" if count == 1 else f"the values of {count} erased events")
        if excused.removals:
            excused.doubt = doubt or excused.doubt
            if self.versions.trusts_history(trust):
                excused.unchecked.add(_SAME_HISTORY)
        if count := self.claimed_erasures:
            values, events, are = ("value", "event", "is") if count == 1 else ("values", "events", "are")
            gaps.append(f"the {values} of {count} {events}")
            excused.erased_records = count
            excused.doubt = (
                f"{count} {values} {are} marked as erased without proof, and anyone could have added such a mark. "
                "For proof, ask the ledger's operator for an export that includes the retention records"
            )
        is_in_use = self.versions.all or self.expiry or self.claimed_erasures
        return Judged(excused, gaps, {"expired_before": expired_before, **excused.fields()} if is_in_use else {})


def _only_claimed(horizon: Horizon) -> str:
    return (
        "the expiry is only the server's claim. For proof, ask the ledger's operator for an export that includes the "
        f"retention records. To verify the remaining events, use --since {format_time(horizon.time_ms + 1)}"
    )
