"""Receipts: all that shows, years later and offline, that a record is in a ledger (C2SP tlog-proof).

::

    c2sp.org/tlog-proof@v1
    extra <base64 of the record's leaf>
    index <its position>
    <base64 hash> …                         the inclusion proof
    (an empty line)
    <the signed checkpoint>
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Optional, Sequence, Tuple

from ..errors import VerificationError
from .cosignature import Quorum
from .leaf import Leaf
from .note import Checkpoint, VerifierKey, from_base64, from_decimal, from_hash
from .tree import verify_inclusion

_HASHES_MAX = 63


@dataclass(frozen=True)
class Receipt:
    """A record's leaf, the proof of its place, and the signed checkpoint that it leads to.

    Reading one proves nothing: :meth:`verify` does.
    """

    leaf: Leaf
    hashes: Tuple[bytes, ...]
    note: str

    @staticmethod
    def parse(text: str) -> Receipt:
        """Reads a receipt as a server gives it."""
        proof, separator, note = text.partition("\n\n")
        lines = proof.split("\n")
        is_receipt = (
            bool(separator)
            and 3 <= len(lines) <= 3 + _HASHES_MAX
            and lines[0] == "c2sp.org/tlog-proof@v1"
            and lines[1].startswith("extra ")
            and lines[2].startswith("index ")
        )
        if not is_receipt:
            raise VerificationError("this is not a receipt")
        leaf = Leaf.decode(from_base64(lines[1][6:]))
        if leaf.seq != from_decimal(lines[2][6:]):
            raise VerificationError(f"the leaf of record {leaf.seq} cannot be at index {lines[2][6:]}")
        return Receipt(leaf, tuple(from_hash(line) for line in lines[3:]), note)

    def verify(
        self, keys: Sequence[VerifierKey], key: bytes, value: Optional[bytes], quorum: Optional[Quorum] = None
    ) -> Checkpoint:
        """Checks that the record put ``value`` to ``key``, or deleted it, in a log that one of ``keys`` signs for,
        and that the witnesses of ``quorum`` have cosigned.

        Gives the checkpoint of the log that the record is in.
        """
        # Hashes come first, so that an unknown signer cannot hide a contradiction.
        checkpoint = Checkpoint.hearsay(self.note)
        verify_inclusion(self.leaf.hash(), self.leaf.seq, checkpoint.size, self.hashes, checkpoint.root)
        if not self.leaf.commits_to(key, value):
            raise VerificationError(f"record {self.leaf.seq} in the receipt does not match the given data")
        Checkpoint.open(self.note, keys)
        if quorum:
            quorum.check(self.note)
        return checkpoint
