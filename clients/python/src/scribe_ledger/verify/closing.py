"""Whether a kept checkpoint fixes a whole range of version 2, or should have.

The operator can append a false digest at any time. So a checkpoint vouches only for the digests under it, and one from
after the range must have the digest that closes the range.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Optional, Sequence

from ..proof import Checkpoint
from ..proof.note import parse_note
from ..proof.stream import Digest
from ..proof.stream_range import Place

if TYPE_CHECKING:
    from .bundle import Bound

_COSIGNATURE_BYTES = 8 + 64


class End:
    """Where an ``until`` falls among the positions that a bundle shows."""

    def __init__(self, until: Bound, digests: Sequence[Digest]) -> None:
        self._until, self._digests = until, digests
        self._closing = [digest for digest in digests if until.is_reached_by((digest.size, digest.time_ms))]
        # The lowest position that is known to reach the end, and that of the last line before the end.
        self._reached = min((each.size for each in self._closing), default=1 << 64) if until.is_time else until.value
        self._last_line: Optional[int] = None

    def push(self, event: Place) -> None:
        """Takes each line in order, and then the event after the range."""
        if self._until.is_reached_by(event):
            self._reached = min(self._reached, event[0])
        else:
            self._last_line = event[0]

    def is_closed_under(self, size: int) -> bool:
        """Whether a digest among the first ``size`` records closes the range."""
        return any(digest.receipt.leaf.seq < size for digest in self._closing)

    def precedes(self, kept: Checkpoint) -> bool:
        """Whether the checkpoint lies beyond the range."""
        if self._reached < kept.size:
            return True
        if not self._until.is_time:
            return False
        # A false digest can put a time at any position, but cannot change the auditor's file.
        if (cosigned_ms := _cosigned_ms(kept)) is not None:
            return self._until.value <= cosigned_ms
        # Nothing dates the checkpoint. It counts as later if it has all lines, but no digest of the last one.
        covered = max((digest.size for digest in self._digests if digest.receipt.leaf.seq < kept.size), default=0)
        return self._last_line is not None and covered <= self._last_line < kept.size


def _cosigned_ms(kept: Checkpoint) -> Optional[int]:
    lines = (signature for _, _, signature in parse_note(kept.note)[1] if len(signature) == _COSIGNATURE_BYTES)
    return max((int.from_bytes(line[:8], "big") * 1000 for line in lines), default=None)
