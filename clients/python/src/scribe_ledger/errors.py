"""What a call can raise. All of it is a :class:`ScribeError`."""

from __future__ import annotations

from pathlib import Path
from typing import Dict, Optional, Sequence, Type


class ScribeError(Exception):
    """Any failure of a call to a ledger."""


class ServerError(ScribeError):
    """A server answered, and the answer is no. Nothing was written.

    ``status`` is the HTTP status, ``type`` the name of what is wrong, which never changes, and ``detail`` a sentence
    for a person.
    """

    def __init__(self, status: int, type: str, detail: str, retry_after: Optional[float] = None) -> None:
        super().__init__(f"{detail} ({status} {type})")
        self.status = status
        self.type = type
        self.detail = detail
        #: Seconds that the server asks to wait before the next try.
        self.retry_after = retry_after

    @property
    def is_passing(self) -> bool:
        """Whether the same request may succeed later, or at another server."""
        return self.status in (408, 429, 502, 503, 504)


class PreconditionFailed(ServerError):
    """The condition of a write did not hold: nothing was written."""


class Removed(ServerError):
    """The server says that retention has removed what the call needs. That is no sign of tampering, and only its word
    unless ``is_proven``.
    """

    #: Whether the ledger's retention records show that the removal kept to the rules.
    is_proven = False


class Expired(Removed):
    """An event has expired that the call asks for, or that its proof needs."""

    #: With ``digests``: where the stream can be read from. If ``is_proven``, all its earlier events have expired.
    before: Optional[int] = None


class Erased(Removed):
    """A value was erased, and the call cannot give its mark instead."""


#: The errors of the problem types that tell of a removal.
REMOVALS: Dict[str, Type[ServerError]] = {"expired": Expired, "erased": Erased}


class HistoryLost(ServerError):
    """The ledger lacks what a reader has already seen, or was to see next. Going on by position would skip events."""

    #: ``"restored"``, ``"expired"`` or ``"other-ledger"``.
    reason = ""
    #: The position from which the ledger's history is not the reader's.
    parts_at = 0
    #: For a consumer: goes on from there, and skips nothing that is kept.
    cursor = ""


class BatchRefused(ServerError):
    """The ledger will never take a producer's batch, so the producer has gone on without it."""

    events: Sequence[bytes] = ()
    #: The file in the spool that has the request's body. Without a spool, only ``events`` has them.
    path: Optional[Path] = None


class SpoolFull(ScribeError):
    """A producer has not taken an event, because too much waits for the ledger already, or the disk is full."""


class NoAnswer(ScribeError):
    """No server gave a clear answer in time. A write may or may not have happened."""

    #: The name of the write: repeated with it, it happens once.
    idempotency_key: Optional[str] = None


class VerificationError(ScribeError):
    """What was answered, or given to be checked, does not hold.

    ``evidence`` is the file with what contradicts each other, where a server is at fault.
    """

    def __init__(self, why: str, evidence: Optional[Path] = None) -> None:
        super().__init__(f"{why}; the evidence is kept in {evidence}" if evidence else why)
        self.why = why
        self.evidence = evidence


class Undecided(VerificationError):
    """Nothing is shown to be wrong, but the answer cannot be proven either: cosignatures are missing, the state file
    is damaged, or nothing closes a range. There is no ``evidence``, and a later call may succeed.
    """


class UnknownSigner(Undecided):
    """No trusted key has signed a checkpoint. The ledger has a new key, or a forger has signed."""

    #: ``name+id`` of each key that the checkpoint names, which is how its verifier key begins.
    signers: Sequence[str] = ()


class OpenRangeWarning(UserWarning):
    """Nothing closes the range of a verified read: more events of it may come, or may be withheld."""


class QueryWarning(UserWarning):
    """A search, a count or a range of times may not give what was meant, as with a misspelt field."""
