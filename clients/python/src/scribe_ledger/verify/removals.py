"""Whether what a bundle lacks was removed by the rules of :mod:`.retention`.

A bundle has only the versions that matter to its range. It cannot show that no hold lay between them.
"""

from __future__ import annotations

from typing import Any, Dict, List, NamedTuple, Optional, Sequence, Set, Tuple

from ..errors import VerificationError
from ..proof import Checkpoint, Receipt, VerifierKey
from ..proof.stream_range import Place
from ..removals import RETENTION_KEY
from .clock import format_time
from .retention import Binding, Close, Expire, Horizon, Origin, Policy, Request, State, Version, after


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
        return f"{self.kind} {self.seq} of {self.time}{by} ({self.reason[:200]})"


class Expiry(NamedTuple):
    """The expiry of all events before a range."""

    horizon: Horizon
    events: int
    policies: List[Removal]


class Removals:
    """The versions of a bundle, and what they account for."""

    def __init__(self, given: Sequence[Tuple[bytes, Receipt]] = (), keys: Sequence[VerifierKey] = ()) -> None:
        self.versions: Dict[int, Version] = {}
        #: The checkpoint of each version's receipt.
        self.checkpoints: Dict[int, Checkpoint] = {}
        self.expiry: Optional[Expiry] = None
        self._erasures: Dict[int, Version] = {}
        self._requests: Set[Removal] = set()
        self._erased_records = 0
        for value, receipt in given:
            seq = receipt.leaf.seq
            if seq in self.versions:
                raise VerificationError(f"retention record {seq} is given twice")
            self.checkpoints[seq] = receipt.verify(keys, RETENTION_KEY, value)
            version = self.versions[seq] = Version.parse(seq, receipt.leaf.timestamp_ms, value)
            if isinstance(version.change, Close) and version.change.erases:
                self._erasures[version.change.request] = version

    def add_erased(self, stream: str, seq: int, request: int) -> None:
        """Counts an erased event. Fails unless the request named it, waited for its notice, and met no hold."""
        asked, erasure = self.versions.get(request), self._erasures.get(request)
        if not (asked and erasure and isinstance(asked.change, Request)):
            why = f"request {request} or its erasure is not in the proof"
        elif seq >= request or seq not in asked.change.seqs:
            why = f"request {request} does not name it"
        elif not _has_waited(asked, asked.change, erasure.before):
            why = f"request {request} was carried out with another time or notice"
        elif erasure.before.is_holding(stream):
            why = "the stream was on hold"
        else:
            self._erased_records += 1
            self._requests.add(Removal.of("erasure", request, asked.time_ms, asked.change.origin))
            return
        raise VerificationError(f"the value of record {seq} is missing, and no erasure request covers that: {why}")

    def find_expiry(self, stream: str, last: Optional[Place], events: int) -> None:
        """Looks for a version under which the ``last`` of the ``events`` before the range has expired."""
        for _, version in sorted(self.versions.items()):
            before, keep_secs = version.before, version.before.keep_secs(stream)
            if not (last and isinstance(version.change, Expire) and keep_secs is not None):
                continue
            horizon = version.change.of(stream)
            is_due = last[0] < horizon.before and after(last[1], keep_secs) <= before.time_ms
            if is_due and all(self._has_policy(binding, version) for binding in before.policies):
                named = [
                    Removal.of("policy", each.seq or 0, each.time_ms, each.policy.origin) for each in before.policies
                ]
                self.expiry = Expiry(horizon, events, named)
                return

    def applied(self, is_asked_earlier: bool) -> List[Removal]:
        """What has removed a part of the range. The expiry counts only if the auditor asks for earlier events."""
        return sorted({*self._requests, *(self.expiry.policies if self.expiry and is_asked_earlier else ())})

    def gaps(self, is_asked_earlier: bool) -> List[str]:
        """What the evidence lacks."""
        gaps = []
        if self.expiry and is_asked_earlier:
            before, time_ms = self.expiry.horizon
            gaps.append(f"events before position {before} ({format_time(time_ms)}), which have expired")
        if self._erased_records:
            gaps.append(f"the values of {self._erased_records} erased events")
        return gaps

    def fields(self, is_asked_earlier: bool) -> Dict[str, Any]:
        """What the JSON verdict gains."""
        if not self.versions:
            return {}
        return {
            "expired_before": self.expiry.horizon.before if self.expiry else None,
            "expired_records": self.expiry.events if self.expiry and is_asked_earlier else 0,
            "erased_records": self._erased_records,
            "removals": [removal._asdict() for removal in self.applied(is_asked_earlier)],
        }

    def _has_policy(self, binding: Binding, expiry: Version) -> bool:
        """An auditor accepts a policy by its position, so the record there has to be that policy."""
        version = None if binding.seq is None else self.versions.get(binding.seq)
        if not (version and isinstance(version.change, Policy) and version.seq < expiry.seq):
            return False
        # That record also tells how long its predecessors bind.
        bound = version.before.at(version.time_ms).policies_with(version.seq, version.change)
        binding_then = {each.seq for each in bound if (each.until_ms or 0) > expiry.before.time_ms}
        is_same = (version.time_ms, version.change) == (binding.time_ms, binding.policy)
        return is_same and binding_then <= {each.seq for each in expiry.before.policies}


def _has_waited(asked: Version, request: Request, at_erasure: State) -> bool:
    notice_secs = max(request.origin.notice_secs, asked.before.at(asked.time_ms).notice_secs)
    return at_erasure.requests[asked.seq] == (asked.time_ms, notice_secs)
