"""Cosignatures: that witnesses have seen a log grow to a checkpoint, and no other history of it.

The format is C2SP's tlog-cosignature.

::

    — <name> <base64 of key id ‖ time, 8 bytes ‖ signature>    a line of the checkpoint, beside the log's own
"""

from __future__ import annotations

from base64 import b64encode
from dataclasses import dataclass
from math import ceil
from typing import Dict, Optional, Sequence

from ..errors import Undecided, VerificationError
from .note import has_signed, parse_key, parse_note

_COSIGNATURE_V1 = b"\4"
_TIME_MAX = 2**63 - 1
_WITNESSES_MAX = 64


class TooFewWitnesses(Undecided):
    """Not enough witnesses have cosigned a checkpoint: others, or these a little later, may have."""


@dataclass(frozen=True)
class WitnessKey:
    """The public key of a witness: ``name+id+base64``, as ``scribe witness --print-key`` gives it."""

    name: str
    id: bytes
    public: bytes

    @staticmethod
    def parse(text: str) -> WitnessKey:
        """Reads a key."""
        return WitnessKey(*parse_key(text, _COSIGNATURE_V1, "the Ed25519 key of a witness"))

    def __str__(self) -> str:
        return f"{self.name}+{self.id.hex()}+{b64encode(_COSIGNATURE_V1 + self.public).decode()}"

    def time_of(self, text: str, signature: bytes) -> Optional[int]:
        """When this witness has cosigned a text, in seconds since 1970; None if the signature is not its."""
        time = int.from_bytes(signature[:8], "big")
        message = f"cosignature/v1\ntime {time}\n{text}"
        return time if time <= _TIME_MAX and has_signed(self.public, message, signature[8:]) else None


class Quorum:
    """Which witnesses are believed, and how many of them have to have cosigned a checkpoint: all unless ``count`` is
    given."""

    def __init__(self, witnesses: Sequence[WitnessKey], count: Optional[int] = None) -> None:
        self.witnesses = tuple(witnesses)
        self.count = len(self.witnesses) if count is None else count
        if not 1 <= self.count <= len(self.witnesses) <= _WITNESSES_MAX:
            raise ValueError(f"invalid quorum: {self.count} of {len(self.witnesses)} witnesses")
        if len({witness.public for witness in self.witnesses}) < len(self.witnesses):
            raise ValueError("the key of a witness is given twice")

    def check(self, note: str, *, since: Optional[float] = None) -> Dict[WitnessKey, int]:
        """Which of the witnesses have cosigned a signed checkpoint, and when, in seconds since 1970.

        Raises :class:`~scribe_ledger.VerificationError` if they are too few, or too few have done so at ``since`` or
        later. The log's own signature is another matter: :meth:`Checkpoint.open <scribe_ledger.Checkpoint.open>`.
        """
        text, signatures = parse_note(note)
        times: Dict[WitnessKey, int] = {}
        for name, key_id, signature in signatures:
            named = [witness for witness in self.witnesses if (witness.name, witness.id) == (name, key_id)]
            found = {witness: time for witness in named if (time := witness.time_of(text, signature)) is not None}
            if named and not found:
                raise VerificationError(f"the cosignature of {name}+{key_id.hex()} does not match the signed text")
            for witness, secs in found.items():
                times.setdefault(witness, secs)
        if len(times) < self.count:
            have, of = len(times), len(self.witnesses)
            raise TooFewWitnesses(f"{have} of {of} witnesses have cosigned the checkpoint, and {self.count} are needed")
        cosigned_at = sorted(times.values())[-self.count]
        if since is not None and cosigned_at < since:
            raise TooFewWitnesses(f"the checkpoint's cosignatures are {ceil(since - cosigned_at)} s too old")
        return times
