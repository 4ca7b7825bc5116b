"""What the ledger's answer to a producer's batch means. No I/O."""

from __future__ import annotations

import re
from time import gmtime, strftime
from typing import List, Optional

from ..errors import ServerError
from .reports import counted

#: How long the ledger keeps the row of a writer with ``/keep``, less an hour for clocks that differ.
_KEPT_SECONDS = 7 * 86_400 - 3_600

#: How long it keeps an ordinary idempotency key by default.
_WINDOW_SECONDS = 300

_REFUSALS = ((400, "malformed"), (413, "too-large"), (415, "unsupported-media-type"))


def is_refused_for_good(error: ServerError) -> bool:
    """Whether the batch itself is at fault. A gateway's answer says nothing of it, and neither does a wrong URL."""
    return (error.status, error.type) in _REFUSALS


def doubts_of(
    writer: Optional[str],
    number: int,
    known_age: Optional[float],
    doubt_age: Optional[float],
    what: str,
    stream: str,
    known_at: float = 0.0,
    follows_refusal: bool = False,
) -> List[str]:
    """The reports for an acknowledged request, of which ``what`` speaks.

    ``writer`` is the header ``Scribe-Writer``. An answer to the writer last had it ``known_age`` seconds ago, if ever,
    which was at ``known_at`` on the wall clock.
    ``doubt_age`` is the age of the first attempt that may have been stored, if there was one before the acknowledged
    attempt. With ``follows_refusal``, the ledger has refused the number before this one, so that gap is no loss.
    """
    reports = []
    is_forgotten = writer == "unknown" and known_age is not None and known_age < _KEPT_SECONDS
    if doubt_age is not None:
        if is_forgotten or (writer == "unknown" and doubt_age > _KEPT_SECONDS):
            reports.append(f"{what} may be doubled: they were sent again, and the ledger has forgotten their writer")
        elif doubt_age > _WINDOW_SECONDS and (
            writer is None or (writer == "unknown" and known_age is None and number > 1)
        ):
            reports.append(
                f"{what} may be doubled: they were sent again after {doubt_age:.0f} s, and the ledger does not "
                "number writes until all its members are upgraded"
            )
    unseen = re.fullmatch(r"unseen=([0-9]+)", writer or "")
    lost = (int(unseen[1]) if unseen else number - 1 if is_forgotten else 0) - follows_refusal
    if lost > 0:
        batches = counted(lost, "acknowledged batch", "acknowledged batches")
        when = (
            strftime(": the newest was acknowledged at about %Y-%m-%dT%H:%M:%SZ", gmtime(known_at)) if known_at else ""
        )
        loss = f"the ledger has lost up to {batches} of stream {stream}, as after a restore{when}"
        reports.append(f"{loss}. Send the lost events again from your own records")
    return reports
