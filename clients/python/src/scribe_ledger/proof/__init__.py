"""Checks what a ledger proves, without a server: pure functions over text and bytes.

>>> from scribe_ledger.proof import Receipt, VerifierKey
>>> receipt = Receipt.parse(text)                                   # doctest: +SKIP
>>> receipt.verify([VerifierKey.parse(key)], b"greeting", b"hello")  # doctest: +SKIP
"""

from .cosignature import Quorum, WitnessKey
from .key_map import Claim, KeyQuery, check_key_proof
from .leaf import Leaf
from .note import Checkpoint, VerifierKey
from .receipt import Receipt
from .tree import verify_consistency, verify_inclusion, verify_run

__all__ = [
    "Checkpoint",
    "Claim",
    "KeyQuery",
    "Leaf",
    "Quorum",
    "Receipt",
    "VerifierKey",
    "WitnessKey",
    "check_key_proof",
    "verify_consistency",
    "verify_inclusion",
    "verify_run",
]
