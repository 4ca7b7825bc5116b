"""A record's leaf: the 91 bytes that the tree commits to.

::

    offset  0        1     2        3    11            19            27               59
            version  op    flags=0  seq  timestamp_ms  0 (reserved)  SHA-256(key)     SHA-256(value)
            u8 = 1   u8    u8       u64  u64           u64           32 bytes         32 bytes
"""

from __future__ import annotations

from dataclasses import dataclass
from hashlib import sha256
from struct import Struct
from typing import List, Optional, Sequence, Tuple

from ..errors import VerificationError
from .tree import leaf_hash

_LEAF = Struct(">BBBQQQ32s32s")

#: Size of a leaf, in bytes.
LEAF_BYTES = _LEAF.size

_PUT, _DELETE = 1, 2
_NO_VALUE = bytes(32)


def hash_leaves(first: int, timestamp_ms: int, records: Sequence[Tuple[bytes, Optional[bytes]]]) -> List[bytes]:
    """The leaf hashes of records that follow each other and have one time, as :class:`Leaf` has them, but faster."""
    pack = _LEAF.pack
    hashes = []
    for seq, (key, value) in enumerate(records, first):
        op, commit = (_DELETE, _NO_VALUE) if value is None else (_PUT, sha256(value).digest())
        hashes.append(sha256(b"\0" + pack(1, op, 0, seq, timestamp_ms, 0, sha256(key).digest(), commit)).digest())
    return hashes


@dataclass(frozen=True)
class Leaf:
    """What a leaf says about a record."""

    #: The record's position, which is the leaf's index.
    seq: int
    #: The leader's clock when it was written.
    timestamp_ms: int
    #: SHA-256 of the key.
    key_commit: bytes
    #: SHA-256 of the value; none for a delete.
    value_commit: Optional[bytes]

    @staticmethod
    def of(seq: int, timestamp_ms: int, key: bytes, value: Optional[bytes]) -> Leaf:
        """The leaf of a record; without a value, of a delete."""
        return Leaf(seq, timestamp_ms, sha256(key).digest(), None if value is None else sha256(value).digest())

    def encode(self) -> bytes:
        """Its bytes, as drawn above."""
        op, commit = (_DELETE, _NO_VALUE) if self.value_commit is None else (_PUT, self.value_commit)
        return _LEAF.pack(1, op, 0, self.seq, self.timestamp_ms, 0, self.key_commit, commit)

    @staticmethod
    def decode(leaf: bytes) -> Leaf:
        """Reads what :meth:`encode` gives, and nothing else."""
        if len(leaf) != LEAF_BYTES:
            raise VerificationError(f"a leaf must be {LEAF_BYTES} bytes, not {len(leaf)}")
        version, op, flags, seq, timestamp_ms, reserved, key_commit, value_commit = _LEAF.unpack(leaf)
        is_known = version == 1 and op in (_PUT, _DELETE) and flags == 0 and reserved == 0
        if not is_known or (op == _DELETE and value_commit != _NO_VALUE):
            raise VerificationError("invalid or unsupported leaf format")
        return Leaf(seq, timestamp_ms, key_commit, value_commit if op == _PUT else None)

    def hash(self) -> bytes:
        """Its hash in the tree."""
        return leaf_hash(self.encode())

    def is_event_of(self, stream: str) -> bool:
        """Whether the record is an event of this stream: a put whose key names its own position."""
        return (
            self.value_commit is not None and self.key_commit == sha256(f"{stream}/{self.seq:016x}".encode()).digest()
        )

    def commits_to(self, key: bytes, value: Optional[bytes]) -> bool:
        """Whether the record put this value to this key, or, without a value, deleted the key."""
        return self == Leaf.of(self.seq, self.timestamp_ms, key, value)
