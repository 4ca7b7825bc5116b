"""The values of retention records, and the rules that each has to keep by itself.

A version holds the state after its predecessor and one change, which is judged at the predecessor's time.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Any, Dict, FrozenSet, Iterator, List, Mapping, NamedTuple, Optional, Tuple, TypeVar, Union

from ..errors import VerificationError
from ..proof.stream import field, number, parse_object

T = TypeVar("T")

#: After a longer time without a version, the clock may have jumped.
_GAP_MS_MAX = 2 * 86_400_000
_POLICIES_MAX = 64
_REQUESTS_MAX = 1_000
_NUMBER_MAX = 2**64 - 1


def after(time_ms: int, secs: int) -> int:
    """The time so many seconds later."""
    return min(time_ms + secs * 1000, _NUMBER_MAX)


def _covers(pattern: str, streams: str) -> bool:
    return streams.startswith(pattern[:-1]) if pattern.endswith("*") else pattern == streams


def _best_match(entries: Mapping[str, T], streams: str) -> Optional[T]:
    """The name wins, then the longest prefix."""
    matching = [pattern for pattern in entries if _covers(pattern, streams)]
    return entries[max(matching, key=lambda each: (not each.endswith("*"), len(each)))] if matching else None


class Origin(NamedTuple):
    """Who asked for a policy or an erasure, and why."""

    by: Optional[str] = None
    reason: str = ""
    notice_secs: int = 0


class Policy(NamedTuple):
    """Rules as pattern and age, and holds as name and pattern. The default keeps everything."""

    rules: Tuple[Tuple[str, Optional[int]], ...] = ()
    holds: Tuple[Tuple[str, str], ...] = ()
    origin: Origin = Origin()

    def patterns(self) -> List[str]:
        """Those of its rules and holds."""
        return [pattern for pattern, _ in self.rules] + [pattern for _, pattern in self.holds]

    def is_holding(self, streams: str) -> bool:
        """Whether a hold covers a stream or a pattern."""
        return any(_covers(pattern, streams) for _, pattern in self.holds)

    def keep_secs(self, streams: str) -> Optional[int]:
        """The age at which events expire; None if they do not."""
        return None if self.is_holding(streams) else _best_match(dict(self.rules), streams)

    def is_as_strict_as(self, other: Policy) -> bool:
        """Whether it forbids all that ``other`` forbids."""
        ages = ((self.keep_secs(each), other.keep_secs(each)) for each in self.patterns() + other.patterns())
        return (
            all(own is None or (theirs is not None and own >= theirs) for own, theirs in ages)
            and self.origin.notice_secs >= other.origin.notice_secs
            and all(self.is_holding(pattern) for _, pattern in other.holds)
        )


class Binding(NamedTuple):
    """A policy that binds, until the notice after its successor is over. The default stands before the first policy."""

    seq: Optional[int] = None
    time_ms: int = 0
    until_ms: Optional[int] = None
    policy: Policy = Policy()


class Request(NamedTuple):
    """A request to erase values. Its id is its position."""

    seqs: FrozenSet[int]
    origin: Origin


class OpenRequest(NamedTuple):
    """A request that is neither carried out nor cancelled."""

    time_ms: int
    notice_secs: int


class Horizon(NamedTuple):
    """Events before this position have expired. The last record before it has this time."""

    before: int = 0
    time_ms: int = 0


class Expire(NamedTuple):
    """Replaces the horizons of all patterns."""

    horizons: Dict[str, Horizon]

    def of(self, streams: str) -> Horizon:
        """The horizon of a stream or a pattern."""
        return _best_match(self.horizons, streams) or Horizon()


class Close(NamedTuple):
    """Carries out a request, or cancels it."""

    request: int
    erases: bool


#: None for a change that bears on no verdict.
Change = Union[Policy, Request, Expire, Close, None]


@dataclass(frozen=True)
class State:
    """The state after the version at ``seq``."""

    seq: Optional[int]
    time_ms: int
    paused_until_ms: int
    policies: List[Binding]
    requests: Dict[int, OpenRequest]
    expired: Expire
    last_erasure: Optional[int]

    @property
    def is_paused(self) -> bool:
        """Whether nothing may be removed, because the clock may have jumped."""
        return self.time_ms < self.paused_until_ms

    @property
    def notice_secs(self) -> int:
        """The longest notice of a binding policy."""
        return max((binding.policy.origin.notice_secs for binding in self.policies), default=0)

    def keep_secs(self, streams: str) -> Optional[int]:
        """The age at which all binding policies let events expire."""
        ages = [binding.policy.keep_secs(streams) for binding in self.policies]
        return None if None in ages else max((age or 0 for age in ages), default=None)

    def is_holding(self, stream: str) -> bool:
        """Whether any binding policy has a hold on the stream."""
        return any(binding.policy.is_holding(stream) for binding in self.policies)

    def at(self, time_ms: int) -> State:
        """The same state at a later time."""
        later = replace(self, time_ms=time_ms)
        if self.seq is not None and time_ms - self.time_ms > _GAP_MS_MAX:
            notice_secs = max([self.notice_secs, *(request.notice_secs for request in self.requests.values())])
            later = replace(later, paused_until_ms=max(after(time_ms, notice_secs), self.paused_until_ms))
        return replace(later, policies=later._still_binding(self.policies))

    def policies_with(self, seq: int, policy: Policy) -> List[Binding]:
        """The policies that bind if this one is set now."""
        *older, last = self.policies or [Binding()]
        if len(older) + 1 < _POLICIES_MAX or not policy.is_as_strict_as(last.policy):
            notice_secs = max(last.policy.origin.notice_secs, policy.origin.notice_secs)
            older.append(last._replace(until_ms=after(self.time_ms, notice_secs)))
        return self._still_binding([*older, Binding(seq, self.time_ms, None, policy)])

    def _still_binding(self, policies: List[Binding]) -> List[Binding]:
        return [each for each in policies if self.is_paused or each.until_ms is None or self.time_ms < each.until_ms]


@dataclass(frozen=True)
class Version:
    """One retention record."""

    seq: int
    time_ms: int
    before: State
    change: Change

    @staticmethod
    def parse(seq: int, time_ms: int, value: bytes) -> Version:
        """Reads the value of the record with this position and time, and checks that its state allows its change."""
        try:
            fields = _only(parse_object(value), "before", "change")
            version = Version(seq, time_ms, _state(fields.get("before")), _change(fields.get("change")))
            for why in version._faults():
                raise VerificationError(why)
        except VerificationError as error:
            raise VerificationError(f"the retention record at position {seq} is invalid: {error.why}") from error
        return version

    def _faults(self) -> Iterator[str]:
        before, change = self.before, self.change
        earlier = [seq for seq in (before.seq, before.last_erasure) if seq is not None]
        if any(seq >= self.seq for seq in earlier) or before.time_ms > self.time_ms:
            yield "it is older than its predecessor"
        if isinstance(change, Expire):
            patterns = [pattern for binding in before.policies for pattern in binding.policy.patterns()]
            for pattern in (*patterns, *before.expired.horizons, *change.horizons):
                if not self._may_expire(pattern, change.of(pattern)):
                    yield f"the binding policies do not let {pattern} expire before {change.of(pattern).before}"
        elif isinstance(change, Close):
            request = before.requests.get(change.request)
            if request is None:
                yield f"request {change.request} is not open"
            elif change.erases:
                due_ms = after(request.time_ms, max(request.notice_secs, before.notice_secs))
                if before.is_paused or before.time_ms < due_ms:
                    yield f"the notice of request {change.request} is not over"
        elif isinstance(change, Request) and len(before.requests) >= _REQUESTS_MAX:
            yield "too many requests are open"
        elif isinstance(change, Policy) and len(before.at(before.time_ms).policies_with(0, change)) > _POLICIES_MAX:
            yield "too many policies are within their notice"

    def _may_expire(self, pattern: str, new: Horizon) -> bool:
        before = self.before
        old, keep_secs = before.expired.of(pattern), before.keep_secs(pattern)
        is_due = keep_secs is not None and after(new.time_ms, keep_secs) <= before.time_ms
        is_forward = before.seq is not None and old.before < new.before <= before.seq + 1
        return new == old or (is_due and is_forward and not before.is_paused)


def _only(document: Any, *names: str) -> Dict[str, Any]:
    """An object without other fields. An unknown one could be a rule that this verifier does not check."""
    if not isinstance(document, dict) or document.keys() - set(names):
        raise VerificationError(f"expected an object of {', '.join(names)}")
    return document


def _optional(document: Dict[str, Any], name: str) -> Optional[int]:
    return None if document.get(name) is None else number(document, name)


def _text(document: Any, name: str) -> str:
    text: str = field(document, name, str)
    if re.search("[\ud800-\udfff]", text):
        raise VerificationError(f"the field {name} is not valid Unicode")
    return text


def _numbers(document: Any, *names: str) -> List[int]:
    return [number(_only(document, *names), name) for name in names]


def _origin(document: Any) -> Origin:
    fields = _only(document, "by", "reason", "notice_secs")
    by = None if fields.get("by") is None else _text(fields, "by")
    return Origin(by, _text(fields, "reason"), number(fields, "notice_secs"))


def _rule(document: Any) -> Tuple[str, Optional[int]]:
    if "keep_secs" not in _only(document, "streams", "keep_secs"):
        raise VerificationError("a rule has no keep_secs")
    return _text(document, "streams"), _optional(document, "keep_secs")


def _policy(document: Any) -> Policy:
    fields = _only(document, "rules", "holds", "origin")
    holds = (_only(hold, "name", "streams") for hold in field(fields, "holds", list))
    return Policy(
        tuple(map(_rule, field(fields, "rules", list))),
        tuple((_text(hold, "name"), _text(hold, "streams")) for hold in holds),
        _origin(fields.get("origin")),
    )


def _binding(document: Any) -> Binding:
    fields = _only(document, "seq", "time_ms", "until_ms", "policy")
    times = number(fields, "time_ms"), _optional(fields, "until_ms")
    return Binding(_optional(fields, "seq"), *times, _policy(fields.get("policy")))


def _request(document: Any) -> Request:
    fields = _only(document, "seqs", "streams", "origin")
    if not all(type(stream) is str for stream in field(fields, "streams", list)):
        raise VerificationError("the field streams is invalid")
    seqs = frozenset(number({"seqs": seq}, "seqs") for seq in field(fields, "seqs", list))
    return Request(seqs, _origin(fields.get("origin")))


def _horizons(document: Any, name: str) -> Expire:
    entries = field(document, name, dict).items()
    return Expire({pattern: Horizon(*_numbers(horizon, "before", "time_ms")) for pattern, horizon in entries})


def _state(document: Any) -> State:
    judged = ("seq", "time_ms", "paused_until_ms", "policies", "requests", "expired", "last_erasure")
    fields = _only(document, *judged, "expired_by", "last_removal", "pending_since_ms", "done")
    requests = field(fields, "requests", dict)
    if not all(re.fullmatch("0|[1-9][0-9]{0,19}", seq) for seq in requests):
        raise VerificationError("the id of a request is no position")
    return State(
        _optional(fields, "seq"),
        number(fields, "time_ms"),
        number(fields, "paused_until_ms"),
        [_binding(binding) for binding in field(fields, "policies", list)],
        {int(seq): OpenRequest(*_numbers(request, "time_ms", "notice_secs")) for seq, request in requests.items()},
        _horizons(fields, "expired"),
        _optional(fields, "last_erasure"),
    )


def _change(document: Any) -> Change:
    kind = next(iter(document)) if isinstance(document, dict) and len(document) == 1 else None
    if kind == "policy":
        return _policy(document[kind])
    if kind == "request":
        return _request(document[kind])
    if kind == "expire":
        return _horizons(document, kind)
    if kind in ("erase", "cancel"):
        return Close(number(document, kind), erases=kind == "erase")
    if kind == "done" or document == "tick":
        return None
    raise VerificationError("its change is unknown")
