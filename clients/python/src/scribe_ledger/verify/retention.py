"""The values of retention records, and the rules that each has to keep by itself.

A version holds the state after its predecessor and one change, which is judged at the predecessor's time.
"""

from __future__ import annotations

import dataclasses
import json
import re
from dataclasses import dataclass, replace
from typing import Any, Dict, FrozenSet, Iterator, List, Mapping, NamedTuple, Optional, Tuple, TypeVar, Union

from ..errors import VerificationError
from ..proof.stream import field, number, parse_object
from ..proof.stream_range import Place

T = TypeVar("T")

#: After a longer time without a version, the clock may have jumped.
_GAP_MS_MAX = 2 * 86_400_000
_POLICIES_MAX = 64
_REQUESTS_MAX = 1_000
_ENTRIES_MAX = 256
_NUMBER_MAX = 2**64 - 1
_PATTERN = re.compile(r"\*|[A-Za-z0-9._-]{1,128}\*?")


def after(time_ms: int, secs: int) -> int:
    """The time so many seconds later."""
    return min(time_ms + secs * 1000, _NUMBER_MAX)


def covers(pattern: str, streams: str) -> bool:
    """Whether a pattern matches a stream, or all streams of another pattern."""
    return streams.startswith(pattern[:-1]) if pattern.endswith("*") else pattern == streams


def _best_match(entries: Mapping[str, T], streams: str) -> Optional[T]:
    """The name wins, then the longest prefix."""
    matching = [pattern for pattern in entries if covers(pattern, streams)]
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
        return any(covers(pattern, streams) for _, pattern in self.holds)

    def keep_secs(self, streams: str) -> Optional[int]:
        """The age at which events expire; None if they do not."""
        return None if self.is_holding(streams) else _best_match(dict(self.rules), streams)

    def is_as_strict_as(self, other: Policy) -> bool:
        """Whether it forbids all that ``other`` forbids."""
        ages = ((self.keep_secs(each), other.keep_secs(each)) for each in self.patterns() + other.patterns())
        return (
            all((own or _NUMBER_MAX) >= (theirs or _NUMBER_MAX) for own, theirs in ages)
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

    def covers(self, event: Place) -> bool:
        """Whether the event lies before the horizon, by position and by time."""
        return event[0] < self.before and event[1] <= self.time_ms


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


class Done(NamedTuple):
    """The bytes of the removals up to this position are gone."""

    removal: int
    epoch: int


#: None for a tick.
Change = Union[Policy, Request, Expire, Close, Done, None]


@dataclass(frozen=True)
class State:
    """The state after the version at ``seq``. The fields are those of a record, in their order."""

    seq: Optional[int]
    time_ms: int
    paused_until_ms: int
    policies: List[Binding]
    requests: Dict[int, OpenRequest]
    expired: Expire
    expired_by: Dict[str, int]
    last_erasure: Optional[int] = None
    last_removal: Optional[int] = None
    pending_since_ms: Optional[int] = None
    done: Optional[Done] = None

    @staticmethod
    def first() -> State:
        """The state before the first version."""
        return State(None, 0, 0, [], {}, Expire({}), {})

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
            fields = _object(parse_object(value), "before", "change")
            version = Version(seq, time_ms, _state(fields["before"]), _change(fields["change"]))
            # Parsers disagree on much. One spelling leaves them no choice.
            if json.dumps(fields, ensure_ascii=False, separators=(",", ":")) != value.decode():
                raise VerificationError("its value is not in the ledger's canonical encoding")
            for why in version._faults():
                raise VerificationError(why)
        except VerificationError as error:
            raise VerificationError(f"the retention record at position {seq} is invalid: {error.why}") from error
        return version

    def apply(self) -> State:
        """The state after this version."""
        seq, change, state = self.seq, self.change, replace(self.before.at(self.time_ms), seq=self.seq)
        if isinstance(change, Policy):
            return replace(state, policies=state.policies_with(seq, change))
        if isinstance(change, Request):
            opened = OpenRequest(self.time_ms, max(change.origin.notice_secs, state.notice_secs))
            return replace(state, requests={**state.requests, seq: opened}, last_erasure=seq)
        if isinstance(change, Done):
            is_pending = change.removal < (state.last_removal or 0)
            return replace(state, done=change, pending_since_ms=self.time_ms if is_pending else None)
        if isinstance(change, Close):
            requests = {other: request for other, request in state.requests.items() if other != change.request}
            state = replace(state, requests=requests, last_erasure=seq)
        elif isinstance(change, Expire):
            movers = {pattern: self._mover(pattern, horizon) for pattern, horizon in change.horizons.items()}
            state = replace(state, expired=change, expired_by=movers)
        if change is None or (isinstance(change, Close) and not change.erases):
            return state
        since_ms = self.time_ms if state.pending_since_ms is None else state.pending_since_ms
        return replace(state, last_removal=seq, pending_since_ms=since_ms)

    def _mover(self, pattern: str, horizon: Horizon) -> int:
        earlier = _best_match(self.before.expired_by, pattern)
        return self.seq if earlier is None or horizon != self.before.expired.of(pattern) else earlier

    def _faults(self) -> Iterator[str]:
        before, change = self.before, self.change
        earlier = [seq for seq in (before.seq, before.last_erasure) if seq is not None]
        if any(seq >= self.seq for seq in earlier) or before.time_ms > self.time_ms:
            yield "it is older than its predecessor"
        if isinstance(change, Expire):
            patterns = [pattern for binding in before.policies for pattern in binding.policy.patterns()]
            for pattern in (*patterns, *before.expired.horizons, *change.horizons):
                if not self._may_expire(pattern, change.of(pattern)):
                    yield f"the policies in force do not let {pattern} expire before {change.of(pattern).before}"
        elif isinstance(change, Close):
            request = before.requests.get(change.request)
            if request is None:
                yield f"request {change.request} is not open"
            elif change.erases:
                due_ms = after(request.time_ms, max(request.notice_secs, before.notice_secs))
                if before.is_paused or before.time_ms < due_ms:
                    yield f"the notice period of request {change.request} is not over"
        elif isinstance(change, Request) and len(before.requests) >= _REQUESTS_MAX:
            yield "too many requests are open"
        elif isinstance(change, Policy) and len(before.at(before.time_ms).policies_with(0, change)) > _POLICIES_MAX:
            yield "too many policies are still in their notice period"

    def _may_expire(self, pattern: str, new: Horizon) -> bool:
        before = self.before
        old, keep_secs = before.expired.of(pattern), before.keep_secs(pattern)
        is_due = keep_secs is not None and after(new.time_ms, keep_secs) <= before.time_ms
        is_forward = before.seq is not None and old.before < new.before <= before.seq + 1
        return new == old or (is_due and is_forward and not before.is_paused)


def _object(document: Any, *names: str) -> Dict[str, Any]:
    """An object of exactly these fields. An unknown one could be a rule that this verifier does not check."""
    if not isinstance(document, dict) or tuple(document) != names:
        raise VerificationError(f"expected an object of {', '.join(names)}, in this order")
    return document


def _optional(document: Dict[str, Any], name: str) -> Optional[int]:
    return None if document[name] is None else number(document, name)


def _numbers(document: Any, *names: str) -> List[int]:
    return [number(_object(document, *names), name) for name in names]


def _ascending(items: List[Any], name: str) -> None:
    if any(one >= other for one, other in zip(items, items[1:])):
        raise VerificationError(f"the field {name} is not in ascending order")


def _pattern(text: str) -> str:
    if not _PATTERN.fullmatch(text):
        raise VerificationError("a pattern must be a stream name, or a prefix followed by *")
    return text


def _by_pattern(document: Any, name: str) -> Dict[str, Any]:
    entries: Dict[str, Any] = field(document, name, dict)
    _ascending([_pattern(pattern) for pattern in entries], name)
    return entries


def _origin(document: Any) -> Origin:
    fields = _object(document, "by", "reason", "notice_secs")
    by = None if fields["by"] is None else field(fields, "by", str)
    return Origin(by, field(fields, "reason", str), number(fields, "notice_secs"))


def _rule(document: Any) -> Tuple[str, Optional[int]]:
    fields = _object(document, "streams", "keep_secs")
    return _pattern(field(fields, "streams", str)), _optional(fields, "keep_secs")


def _hold(document: Any) -> Tuple[str, str]:
    fields = _object(document, "name", "streams")
    return field(fields, "name", str), _pattern(field(fields, "streams", str))


def _policy(document: Any) -> Policy:
    fields = _object(document, "rules", "holds", "origin")
    rules, holds = tuple(map(_rule, field(fields, "rules", list))), tuple(map(_hold, field(fields, "holds", list)))
    if max(len(rules), len(holds)) > _ENTRIES_MAX:
        raise VerificationError(f"a policy can have at most {_ENTRIES_MAX} rules and {_ENTRIES_MAX} holds")
    if len(dict(rules)) < len(rules) or 0 in dict(rules).values():
        raise VerificationError("a pattern has two rules, or an age of 0")
    return Policy(rules, holds, _origin(fields["origin"]))


def _binding(document: Any) -> Binding:
    fields = _object(document, "seq", "time_ms", "until_ms", "policy")
    times = number(fields, "time_ms"), _optional(fields, "until_ms")
    return Binding(_optional(fields, "seq"), *times, _policy(fields["policy"]))


def _request(document: Any) -> Request:
    fields = _object(document, "seqs", "streams", "origin")
    seqs = [number({"seqs": seq}, "seqs") for seq in field(fields, "seqs", list)]
    _ascending(seqs, "seqs")
    _ascending([field({"streams": name}, "streams", str) for name in field(fields, "streams", list)], "streams")
    return Request(frozenset(seqs), _origin(fields["origin"]))


def _open_requests(document: Any) -> Dict[int, OpenRequest]:
    entries = field(document, "requests", dict)
    if not all(re.fullmatch("0|[1-9][0-9]{0,19}", seq) and int(seq) <= _NUMBER_MAX for seq in entries):
        raise VerificationError("invalid request id: expected a position")
    _ascending([int(seq) for seq in entries], "requests")
    return {int(seq): OpenRequest(*_numbers(request, "time_ms", "notice_secs")) for seq, request in entries.items()}


def _horizons(document: Any, name: str) -> Expire:
    entries = _by_pattern(document, name).items()
    return Expire({pattern: Horizon(*_numbers(horizon, "before", "time_ms")) for pattern, horizon in entries})


def _done(document: Any) -> Done:
    done = Done(*_numbers(document, "removal", "epoch"))
    if done.epoch >= 2**32:
        raise VerificationError("the field epoch is out of range")
    return done


def _state(document: Any) -> State:
    fields = _object(document, *(each.name for each in dataclasses.fields(State)))
    movers = _by_pattern(fields, "expired_by")
    return State(
        _optional(fields, "seq"),
        number(fields, "time_ms"),
        number(fields, "paused_until_ms"),
        [_binding(binding) for binding in field(fields, "policies", list)],
        _open_requests(fields),
        _horizons(fields, "expired"),
        {pattern: number(movers, pattern) for pattern in movers},
        _optional(fields, "last_erasure"),
        _optional(fields, "last_removal"),
        _optional(fields, "pending_since_ms"),
        None if fields["done"] is None else _done(fields["done"]),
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
    if kind == "done":
        return _done(document[kind])
    if document == "tick":
        return None
    raise VerificationError("its change is unknown")
