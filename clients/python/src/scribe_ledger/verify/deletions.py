"""What the retention records call deleted must not be in a bundle. A removal counts once a version says it is done."""

from __future__ import annotations

from typing import Any, Callable, Dict, List, NamedTuple, Optional, Set, Tuple

from .excuses import listed
from .retention import Close, Expire, Request, Version


class Undeleted(NamedTuple):
    """What a bundle holds of what was removed."""

    #: The positions of erased values, by request.
    values: Dict[int, List[int]]
    #: The streams with expired events, each with its horizon.
    events: Dict[str, int]
    #: The requests whose values it holds, and whose erasure it shows only as begun. They leave no doubt.
    pending: List[int]

    def problem(self) -> Optional[str]:
        """Why the verdict stays open, whatever the auditor accepts."""
        phrases = []
        for request, seqs in self.values.items():
            what = "value at position" if len(seqs) == 1 else "values at positions"
            phrases.append(f"the {what} {listed(list(map(str, seqs)))} of erasure request {request}")
        phrases += [f"expired events of stream {name} before position {end}" for name, end in self.events.items()]
        if not phrases:
            return None
        return (
            f"removed data is still present, although the ledger has recorded its deletion as done: {listed(phrases)}. "
            "Replace this copy with a current one"
        )

    def as_json(self) -> List[Dict[str, Any]]:
        """The verdict's field ``undeleted``."""
        values: List[Dict[str, Any]] = [{"request": request, "seqs": seqs} for request, seqs in self.values.items()]
        return values + [{"stream": stream, "before": before} for stream, before in self.events.items()]


class Deletions:
    """Collects what a bundle's versions say has been deleted."""

    def __init__(self) -> None:
        #: The oldest event of each stream that the bundle holds.
        self.first_events: Dict[str, int] = {}
        self._open: Dict[int, Request] = {}
        #: The requests that were carried out: the position of that version, the id and the request.
        self._erasures: List[Tuple[int, int, Request]] = []
        #: The horizons, by the position of a removal after which they were in force.
        self._horizons: Dict[int, Expire] = {}
        #: The newest removal that is done.
        self._done = -1

    def add_version(self, version: Version) -> None:
        """Adds the next version."""
        for state in (version.before, version.apply()):
            self._done = max(self._done, state.done.removal if state.done else -1)
            if state.last_removal is not None:
                self._horizons.setdefault(state.last_removal, state.expired)
        change = version.change
        if isinstance(change, Request):
            self._open[version.seq] = change
        elif isinstance(change, Close) and (request := self._open.pop(change.request, None)) and change.erases:
            self._erasures.append((version.seq, change.request, request))

    def positions(self) -> Set[int]:
        """Those of all erased values."""
        return {seq for _, _, request in self._erasures for seq in request.seqs}

    def undeleted(self, has_value: Callable[[int], bool]) -> Undeleted:
        """``has_value`` says whether the bundle has the value at a position."""
        values, pending = {}, []
        for erased_at, number, request in self._erasures:
            seqs = sorted(filter(has_value, request.seqs))
            if seqs and erased_at <= self._done:
                values[number] = seqs
            elif seqs:
                pending.append(number)
        removal = max((each for each in self._horizons if each <= self._done), default=None)
        horizons = Expire({}) if removal is None else self._horizons[removal]
        ends = {stream: horizons.of(stream).before for stream in sorted(self.first_events)}
        events = {stream: end for stream, end in ends.items() if self.first_events[stream] < end}
        return Undeleted(dict(sorted(values.items())), events, pending)
