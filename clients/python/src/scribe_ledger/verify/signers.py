"""Tells an unknown signer, which leaves a verdict open, from a false signature, which is a contradiction."""

from __future__ import annotations

from typing import List, Sequence, Tuple

from ..errors import VerificationError
from ..proof import Checkpoint, Receipt, VerifierKey
from ..proof.note import parse_note
from ..proof.tree import verify_inclusion

_NAMED_MAX = 7
_ADVICE = (
    "The key may be new (after a member was replaced, a signing key was lost, or the ledger was restored), or it may "
    "be a forger's. GET /api/v1/keys lists the ledger's keys. Confirm the new key with a source you trust, then add "
    "it with --key or --keys"
)


def signers_of(note: str, keys: Sequence[VerifierKey]) -> List[VerifierKey]:
    """The keys that signed a checkpoint; none unless one is named after its log. Fails for a false signature."""
    text, signatures = parse_note(note)
    signers: List[VerifierKey] = []
    for name, key_id, signature in signatures:
        named = [key for key in keys if (key.name, key.id) == (name, key_id)]
        valid = [key for key in named if key.accepts(text, signature)]
        if named and not valid:
            raise VerificationError(f"the signature of {name}+{key_id.hex()} does not match the signed text")
        signers += valid
    origin = Checkpoint.hearsay(note).origin
    return list(dict.fromkeys(signers)) if any(key.name == origin for key in signers) else []


def open_receipt(receipt: Receipt, keys: Sequence[VerifierKey]) -> Tuple[Checkpoint, List[VerifierKey]]:
    """A receipt's checkpoint and its trusted signers. The hashes are checked whoever has signed."""
    checkpoint, signers = Checkpoint.hearsay(receipt.note), signers_of(receipt.note, keys)
    verify_inclusion(receipt.leaf.hash(), receipt.leaf.seq, checkpoint.size, receipt.hashes, checkpoint.root)
    return checkpoint, signers


def describe_unknown(checkpoint: Checkpoint) -> str:
    """Names a checkpoint's signers, and says how to get their keys. Witnesses are named only if there are no others."""
    lines = parse_note(checkpoint.note)[1]
    own = [line for line in lines if line[0] == checkpoint.origin] or lines
    names = [f"{name[:200]}+{key_id.hex()}" for name, key_id, _ in own[:_NAMED_MAX]]
    return f"the unknown key{'' if len(names) == 1 else 's'} {', '.join(names)}. {_ADVICE}"
