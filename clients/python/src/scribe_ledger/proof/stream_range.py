"""Checks that some events are all that a stream has in a range, against a :class:`StreamProof`.

::

    base │ before … │ the range's events … │ after … │ pieces of which only the root is given │ the last digest's link
           └───────────── whole pages ─────────────┘

Events come one at a time, so memory is that of the proof. The caller verifies the digests' receipts.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from typing import Dict, List, NamedTuple, Optional, Tuple

from ..errors import VerificationError
from .leaf import Leaf
from .stream import PAGE_EVENTS, Digest, Link, Page, StreamProof, link_hash, piece_root

#: An event's position and time.
Place = Tuple[int, int]


class Bounds(NamedTuple):
    """Positions ``[start, end)`` and times ``[since_ms, until_ms)``; None is no bound."""

    start: Optional[int] = None
    end: Optional[int] = None
    since_ms: Optional[int] = None
    until_ms: Optional[int] = None

    def begins_after(self, seq: int, time_ms: int) -> bool:
        """Whether this record, and so each earlier one, is before the range."""
        return seq < (self.start or 0) or time_ms < (self.since_ms or 0)

    def ends_by(self, seq: int, time_ms: int) -> bool:
        """Whether this record, and so each later one, is after the range."""
        return (self.end is not None and seq >= self.end) or (self.until_ms is not None and time_ms >= self.until_ms)


class StreamRange:
    """Call :meth:`push` for each event of the range, then :meth:`finish`. Each raises what does not hold."""

    def __init__(self, proof: StreamProof, stream: str, bounds: Bounds) -> None:
        self._proof, self._bounds = proof, bounds
        self._counts = [link.events if link else 0 for link in proof.links]
        _check_digests(proof, stream)
        for leaf, _ in (*proof.before, *proof.after):
            if not leaf.is_event_of(stream):
                raise VerificationError(f"record {leaf.seq} is not an event of stream {stream}")
        self._older: Dict[int, List[Digest]] = defaultdict(list)
        for digest in proof.digests[:-1]:
            self._older[digest.events].append(digest)
        base = proof.links[0]
        self._last: Optional[Place] = (base.last_seq, base.last_ms) if base else None
        # Events of the stream so far, and the piece and page of the next one.
        self._count, self._page = proof.first, Page()
        self._piece = bisect_right(self._counts, self._count)
        if not self._counts[0] <= self._count <= self._counts[-1] or self._offset() % PAGE_EVENTS:
            raise VerificationError("the proof's first event does not begin a page")
        if not proof.before and proof.first != self._counts[0]:
            raise VerificationError("the range starts too late: the event before it is not shown")
        self._proven = self._count
        for leaf, sender in proof.before:
            self._add(leaf, sender)
        if self._last and not bounds.begins_after(*self._last):
            raise VerificationError(f"the range starts too late: event {self._last[0]} is omitted")
        if any(digest.events < self._count for digest in proof.digests):
            raise VerificationError("a digest ends before the range")
        #: The stream's event before the range, if the links count one.
        self.before = self._last
        #: How many events the links count before the range.
        self.first = self._count
        #: The hash of the stream up to the start of the range, and, after :meth:`finish`, up to its end.
        self.begins = self.ends = link_hash(self._cut())

    @property
    def pending(self) -> int:
        """How many of the pushed events are not proven yet, because their page is not full."""
        return self._count - max(self._proven, self.first)

    def push(self, leaf: Leaf, sender: str) -> None:
        """Takes the next event of the range."""
        place = leaf.seq, leaf.timestamp_ms
        if self._bounds.begins_after(*place) or self._bounds.ends_by(*place):
            raise VerificationError(f"event {leaf.seq} is outside the range")
        self._add(leaf, sender)

    def finish(self) -> Optional[Place]:
        """Checks that no event is left out. Returns the stream's event after the range, if the last digest has one."""
        self.ends = link_hash(self._cut())
        after = self._proof.after
        following = (after[0][0].seq, after[0][0].timestamp_ms) if after else None
        if following and not self._bounds.ends_by(*following):
            raise VerificationError(f"the range ends too early: event {following[0]} is omitted")
        if not following and self._count < self._counts[-1]:
            raise VerificationError("the range ends too early, or an event is omitted: the digest counts more")
        for leaf, sender in after:
            self._add(leaf, sender)
        if self._proven < self._count:
            raise VerificationError("the last page is not full: an event is omitted or added")
        for count, digests in self._older.items():
            at = min(bisect_left(self._counts, count), len(self._counts) - 1)
            for digest in digests:
                _check_cut(digest, self._cut() if count == self._count else self._proof.links[at])
        return following

    def _add(self, leaf: Leaf, sender: str) -> None:
        place = leaf.seq, leaf.timestamp_ms
        if self._last and not (self._last[0] < place[0] and self._last[1] <= place[1]):
            raise VerificationError(f"event {leaf.seq} is out of order by position or time")
        if self._piece == len(self._counts):
            raise VerificationError(f"event {leaf.seq} was added: the digest counts fewer")
        for digest in self._older.pop(self._count, ()):
            _check_cut(digest, self._cut())
            if leaf.seq < digest.size or leaf.timestamp_ms < digest.time_ms:
                raise VerificationError(f"event {leaf.seq} was added after the digest of size {digest.size}")
        page = self._offset() // PAGE_EVENTS
        self._page.push(leaf.hash(), sender)
        self._count, self._last = self._count + 1, place
        ends_piece = self._count == self._counts[self._piece]
        if not ends_piece and self._offset() % PAGE_EVENTS:
            return
        if self._page.hash() != self._proof.pages[self._piece][32 * page : 32 * page + 32]:
            raise VerificationError(
                f"the {self._count - self._proven} events up to event {leaf.seq} differ from the digest's: one is "
                "changed, omitted or added, or has another sender"
            )
        self._page, self._proven = Page(), self._count
        if ends_piece:
            link = self._proof.links[self._piece]
            if not link or place != (link.last_seq, link.last_ms):
                raise VerificationError(f"event {leaf.seq} ends a piece whose link ends at a different event")
            self._piece += 1

    def _offset(self) -> int:
        return self._count - self._counts[self._piece - 1]

    def _cut(self) -> Optional[Link]:
        """The link as if the stream ended here. Within a page, it holds only once that page is proven."""
        previous = self._proof.links[self._piece - 1]
        full, rest = divmod(self._offset(), PAGE_EVENTS)
        if not (self._last and (full or rest)):
            return previous
        pages = self._proof.pages[self._piece][: 32 * full] + (self._page.hash() if rest else b"")
        return Link(self._count, *self._last, piece_root(pages), link_hash(previous))


def _check_digests(proof: StreamProof, stream: str) -> None:
    for digest in proof.digests:
        leaf, link = digest.receipt.leaf, digest.link
        if digest.stream != stream:
            raise VerificationError(f"the digest is not for stream {stream}")
        if not leaf.commits_to(digest.key, digest.value):
            raise VerificationError(f"the digest of size {digest.size} is not the record of its receipt")
        is_past = digest.size <= leaf.seq and digest.time_ms <= leaf.timestamp_ms
        if not is_past or (link and (link.last_seq >= digest.size or link.last_ms > digest.time_ms)):
            raise VerificationError(f"the digest of size {digest.size} claims records that came after it")
    for older, newer in zip(proof.digests, proof.digests[1:]):
        if older.size > newer.size or older.time_ms > newer.time_ms:
            raise VerificationError("the digests are out of order")
    if proof.links[-1] != proof.digests[-1].link:
        raise VerificationError("the pieces do not lead to the last digest's link")


def _check_cut(digest: Digest, cut: Optional[Link]) -> None:
    if digest.link != cut:
        raise VerificationError(f"the digest of size {digest.size} has other events than the last digest")
