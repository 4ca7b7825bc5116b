"""The one rule by which a missing record is excused, as "Removals" in ``docs/evidence-format.md`` specifies it.

This module compares what is missing with versions of :mod:`.retention`. :mod:`.versions` checks who signed those.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Dict, Iterator, List, NamedTuple, Optional, Sequence, Set

from ..errors import VerificationError
from ..proof.stream_range import Place
from .clock import format_time, spell_secs
from .retention import Binding, Close, Expire, Horizon, Origin, Policy, Request, State, Version, covers

#: The most rules, and the most holds, of a policy that are listed in words. JSON has all.
_ENTRIES_SHOWN_MAX = 10
_NO_HOLD_LEFT_OUT = (
    "that the retention records include every legal hold and later policy (verify the whole ledger to check this)"
)


class Removal(NamedTuple):
    """A policy or a request under which records were removed. The fields are those of the JSON verdict."""

    seq: int
    kind: str
    time: str
    by: Optional[str]
    reason: str

    @staticmethod
    def of(kind: str, seq: int, time_ms: int, origin: Origin) -> Removal:
        """What a verdict says of the record with this position and time."""
        return Removal(seq, kind, format_time(time_ms), origin.by, origin.reason)

    def __str__(self) -> str:
        by = "" if self.by is None else f" by {self.by[:200]}"
        kind = "retention policy" if self.kind == "policy" else "erasure request"
        return f"the {kind} at position {self.seq}, made at {self.time}{by} (reason: {self.reason[:200]})"


class Expiry(NamedTuple):
    """The expiry of a stream's events."""

    horizon: Horizon
    #: The policies that bound then. None if only the server claims the expiry.
    policies: Optional[Sequence[Binding]]


class RemovalCheck:
    """Says whether a selection of versions covers a missing record. Fails if they contradict each other."""

    def __init__(self, versions: Sequence[Version]) -> None:
        self._versions = {version.seq: version for version in sorted(versions, key=lambda each: each.seq)}
        #: The state after each version.
        self._states: Dict[int, State] = {}
        #: For each request, the first version that closes it.
        self._closed: Dict[int, Version] = {}
        state = State.first()
        for seq, version in self._versions.items():
            if not _continues(version.before, state):
                raise VerificationError(f"the retention record at position {seq} does not continue the one before it")
            state = self._states[seq] = version.apply()
            if isinstance(version.change, Close) and version.change.request < seq:
                self._closed.setdefault(version.change.request, version)

    def erasure(self, stream: str, seq: int, request: int) -> Removal:
        """The request under which a value was erased. Fails unless it named the record, waited and met no hold.

        A keyed record has the empty ``stream``.
        """
        asked, erasure = self._versions.get(request), self._closed.get(request)
        if not (asked and isinstance(asked.change, Request) and erasure and _erases(erasure)):
            why = f"request {request} or its erasure is not in the proof"
        elif seq >= request or seq not in asked.change.seqs:
            why = f"request {request} does not list the record"
        elif erasure.before.requests[request] != self._states[request].requests[request]:
            why = f"request {request} was carried out with another time or notice"
        elif any(self._is_given(each, erasure) and not self._has(each, erasure) for each in erasure.before.policies):
            why = "its erasure contradicts the record of a policy"
        elif erasure.before.is_holding(stream):
            why = "the stream was on hold"
        else:
            return Removal.of("erasure", request, asked.time_ms, asked.change.origin)
        raise VerificationError(f"the value of record {seq} is missing, and no erasure request covers it: {why}")

    def expiry(self, stream: str, last: Place) -> Optional[Expiry]:
        """The first expiry that covers the stream's events up to ``last``."""
        for version in self._versions.values():
            before, keep_secs = version.before, version.before.keep_secs(stream)
            if not isinstance(version.change, Expire) or keep_secs is None or before.is_paused:
                continue
            # A horizon that this version does not move is unchecked, and may be later than the age allows.
            stated = version.change.of(stream)
            horizon = stated._replace(time_ms=min(stated.time_ms, before.time_ms - min(keep_secs * 1000, 2**64 - 1)))
            if horizon.covers(last) and all(self._has(binding, version) for binding in before.policies):
                return Expiry(horizon, before.policies)
        return None

    def _is_given(self, binding: Binding, version: Version) -> bool:
        record = None if binding.seq is None else self._versions.get(binding.seq)
        return record is not None and record.seq < version.seq and isinstance(record.change, Policy)

    def _has(self, binding: Binding, version: Version) -> bool:
        """An auditor accepts a policy by its position, so the record there has to be that policy."""
        if binding.seq is None or not self._is_given(binding, version):
            return False
        # That record also tells how long its predecessors bind.
        *earlier, own = self._states[binding.seq].policies
        still_binding = {each.seq for each in earlier if (each.until_ms or 0) > version.before.time_ms}
        is_same = (own.time_ms, own.policy) == (binding.time_ms, binding.policy)
        return is_same and still_binding <= {each.seq for each in version.before.policies}


def _continues(before: State, state: State) -> bool:
    """Whether a version's state can follow the ``state`` after the version that is given before it."""
    if _rank(before.seq) <= _rank(state.seq):
        return before == state
    older, newer = (_rank(each.policies[-1].seq if each.policies else None) for each in (state, before))
    return state.time_ms <= before.time_ms and older <= newer


def _erases(version: Version) -> bool:
    return isinstance(version.change, Close) and version.change.erases


def _rank(seq: Optional[int]) -> int:
    return -1 if seq is None else seq


@dataclass
class Excused:
    """What a stream lacks, under which policies and requests, and what was not checked."""

    stream: str
    expired_records: int = 0
    erased_records: int = 0
    removals: Set[Removal] = field(default_factory=set)
    policies: Dict[int, Policy] = field(default_factory=dict)
    #: Why the removals cannot count, whatever the auditor accepts.
    doubt: Optional[str] = None
    #: What is taken on trust. Each phrase begins with "that".
    unchecked: Set[str] = field(default_factory=set)

    def add_erased(self, request: Removal) -> None:
        """Counts a value that :meth:`RemovalCheck.erasure` covers."""
        self.erased_records += 1
        self._add(request)

    def add_expired(self, events: int, policies: Sequence[Binding]) -> None:
        """Counts events that :meth:`RemovalCheck.expiry` covers."""
        self.expired_records += events
        for seq, time_ms, _, policy in policies:
            self.policies[seq or 0] = policy
            self._add(Removal.of("policy", seq or 0, time_ms, policy.origin))

    def problem(self, accepted: Optional[int]) -> Optional[str]:
        """Why the verdict stays open, if the policies and requests up to this position are accepted."""
        new = [removal for removal in sorted(self.removals) if removal.seq > _rank(accepted)]
        if self.doubt or not new:
            return self.doubt
        names = ". More were removed under ".join(map(self._describe, new))
        return f"records were removed under {names}. If that was intended, pass --accept-removals {new[-1].seq}"

    def lines(self) -> Iterator[str]:
        """A line for each policy and request."""
        yield from (f"removed under {self._describe(removal)}" for removal in sorted(self.removals))

    def fields(self) -> Dict[str, Any]:
        """What the JSON verdict gains."""
        return {
            "expired_records": self.expired_records,
            "erased_records": self.erased_records,
            "removals": [removal._asdict() for removal in sorted(self.removals)],
            "policies": [_terms(*each) for each in sorted(self.policies.items())],
            "unchecked": sorted(self.unchecked),
        }

    def _add(self, removal: Removal) -> None:
        self.removals.add(removal)
        self.unchecked.add(_NO_HOLD_LEFT_OUT)

    def _describe(self, removal: Removal) -> str:
        """A policy is shown by what it does: its reason is only its author's claim."""
        if removal.seq not in self.policies:
            return str(removal)
        rules, holds, origin = self.policies[removal.seq]
        own_first = sorted(rules, key=lambda rule: not covers(rule[0], self.stream))
        ages = listed([f"{pattern} for {spell_secs(secs) if secs else 'ever'}" for pattern, secs in own_first])
        held = f"a legal hold on {listed([pattern for _, pattern in holds])}" if holds else "no legal hold"
        notice = f"a notice period of {spell_secs(origin.notice_secs)}" if origin.notice_secs else "no notice period"
        return f"{removal}. That policy keeps {ages}, with {held} and {notice}"


def _terms(seq: int, policy: Policy) -> Dict[str, Any]:
    return {
        "seq": seq,
        "rules": [{"streams": pattern, "keep_secs": secs} for pattern, secs in policy.rules],
        "holds": [{"name": name, "streams": pattern} for name, pattern in policy.holds],
        "notice_secs": policy.origin.notice_secs,
    }


def listed(entries: List[str]) -> str:
    """The first few entries, and how many more there are."""
    more = len(entries) - _ENTRIES_SHOWN_MAX
    return ", ".join(entries[:_ENTRIES_SHOWN_MAX] + ([f"{more} more (see --format json)"] if more > 0 else []))
