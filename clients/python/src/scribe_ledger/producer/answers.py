"""What the ledger's answer to a producer's batch means. No I/O."""

from __future__ import annotations

from typing import List, Optional

from ..errors import ServerError

#: How long the ledger keeps the row of a writer with ``/keep``, and an ordinary idempotency key by default.
_KEPT_SECONDS = 7 * 86_400
_WINDOW_SECONDS = 300

#: A writer that was idle for so long is replaced, so the age of a batch bounds that of its writer's row.
IDLE_SECONDS_MAX = 86_400


def is_refused_for_good(error: ServerError) -> bool:
    """Whether the batch itself is at fault. A proxy's page says nothing of it, and neither does a wrong URL."""
    return error.status in (400, 413, 415) and not error.type.startswith("http-") and error.type != "tls-required"


def doubts_of(writer: Optional[str], number: int, age: float, doubt_age: Optional[float], what: str) -> List[str]:
    """The reports for an acknowledged batch, of which ``what`` speaks.

    ``writer`` is the header ``Scribe-Writer``. The batch got its number ``age`` seconds ago. ``doubt_age`` is the age
    of its first attempt that may have been stored, if there was one before the acknowledged attempt.
    """
    reports = []
    if doubt_age is not None:
        if writer == "unknown" and (number > 1 or doubt_age > _KEPT_SECONDS):
            reports.append(f"{what} may be doubled: they were sent again, and the ledger has forgotten their writer")
        elif writer is None and doubt_age > _WINDOW_SECONDS:
            reports.append(
                f"{what} may be doubled: they were sent again after {doubt_age:.0f} s, and the ledger does not "
                "number writes until all its members are upgraded"
            )
    lost = ""
    if writer and writer.startswith("unseen="):
        lost = writer.partition("=")[2]
    elif writer == "unknown" and number > 1 and age < _KEPT_SECONDS - IDLE_SECONDS_MAX:
        lost = str(number - 1)
    if lost:
        reports.append(f"the ledger has lost {lost} acknowledged batches before {what}, as after a restore")
    return reports
