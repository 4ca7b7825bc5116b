"""Range proofs in constant memory: that consecutive leaves are in a tree, from the proofs of the first and the last.

The left siblings in a leaf's inclusion proof are the peaks of all leaves before it. So the first leaf's peaks, with the
range appended, have to become the last leaf's peaks.
"""

from __future__ import annotations

from typing import List, Sequence

from ..errors import VerificationError
from .note import Checkpoint
from .tree import _siblings_of, node_hash, verify_inclusion


class LeafRange:
    """Begins with the hash of leaf ``index`` and its proof. Nothing is proven until :meth:`finish` returns."""

    def __init__(self, checkpoint: Checkpoint, index: int, leaf_hash: bytes, proof: Sequence[bytes]) -> None:
        self._checkpoint, self._index, self._last = checkpoint, index, leaf_hash
        self._peaks = self._peaks_before_last(proof)

    def push(self, leaf_hash: bytes) -> None:
        """Adds the hash of the next leaf."""
        peak, merges = self._last, self._index
        while merges & 1:
            peak, merges = node_hash(self._peaks.pop(), peak), merges >> 1
        self._peaks.append(peak)
        self._index, self._last = self._index + 1, leaf_hash

    def finish(self, proof: Sequence[bytes]) -> None:
        """Ends with the inclusion proof of the last leaf."""
        if self._peaks_before_last(proof) != self._peaks:
            raise VerificationError("invalid proof: the leaves do not lead to the signed root")

    def _peaks_before_last(self, proof: Sequence[bytes]) -> List[bytes]:
        size = self._checkpoint.size
        verify_inclusion(self._last, self._index, size, proof, self._checkpoint.root)
        siblings = zip(_siblings_of(self._index, size), reversed(proof))
        return [sibling for (begin, _), sibling in siblings if begin < self._index]
