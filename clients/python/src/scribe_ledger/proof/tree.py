"""The Merkle tree of RFC 6962: what leads from leaves to a root.

Roots and sizes come from signed checkpoints, and everything else here is a server's word until it leads to them.
"""

from __future__ import annotations

from hashlib import sha256
from typing import Dict, Iterator, List, Sequence, Tuple

from ..errors import VerificationError

#: Root of the tree without leaves.
EMPTY_ROOT = sha256(b"").digest()

#: Most leaves that a tree has.
SIZE_MAX = 2**63 - 1


def leaf_hash(leaf: bytes) -> bytes:
    """The hash of a leaf."""
    return sha256(b"\0" + leaf).digest()


def node_hash(left: bytes, right: bytes) -> bytes:
    """The hash of two subtrees side by side."""
    return sha256(b"\1" + left + right).digest()


def root_of(hashes: Sequence[bytes]) -> bytes:
    """The root of the tree of these leaf hashes."""
    if not hashes:
        return EMPTY_ROOT
    row = list(hashes)
    while len(row) > 1:
        # A last subtree without a sibling rises unchanged.
        last = row[len(row) & ~1 :]
        row = [sha256(b"\1" + row[n] + row[n + 1]).digest() for n in range(0, len(row) - 1, 2)] + last
    return row[0]


def _split(width: int) -> int:
    """Where a tree of so many leaves divides: the largest power of two below."""
    return 1 << ((width - 1).bit_length() - 1)


def _siblings_of(index: int, size: int) -> Iterator[Tuple[int, int]]:
    """The subtrees beside the way from the root to a leaf, as ranges of leaves."""
    begin, end = 0, size
    while end - begin > 1:
        middle = begin + _split(end - begin)
        if index < middle:
            yield middle, end
            end = middle
        else:
            yield begin, middle
            begin = middle


def verify_run(
    first: int, leaf_hashes: Sequence[bytes], size: int, proofs: Sequence[Tuple[int, Sequence[bytes]]], root: bytes
) -> None:
    """Checks that these are the leaves from ``first`` on of the tree of ``size`` leaves with this root.

    ``proofs`` are inclusion proofs, each with its leaf's index: that of the first leaf, and that of the last one where
    the run ends within a subtree. Together they have the hash of everything beside the run.
    """
    past = first + len(leaf_hashes)
    if not 0 <= first < past <= size <= SIZE_MAX:
        raise VerificationError(f"a tree of {size} leaves has no leaves {first} to {past - 1}")
    beside: Dict[Tuple[int, int], bytes] = {}
    for index, siblings in proofs:
        subtrees = list(_siblings_of(index, size))[::-1]
        if len(subtrees) != len(siblings):
            raise VerificationError(
                f"leaf {index} of {size} has a proof of {len(subtrees)} hashes, not {len(siblings)}"
            )
        beside.update(zip(subtrees, siblings))

    def subtree(begin: int, end: int) -> bytes:
        if first <= begin and end <= past:
            return root_of(leaf_hashes[begin - first : end - first])
        if end <= first or past <= begin:
            if (begin, end) not in beside:
                raise VerificationError(f"no proof has the hash of leaves {begin} to {end - 1}")
            return beside[begin, end]
        middle = begin + _split(end - begin)
        return node_hash(subtree(begin, middle), subtree(middle, end))

    found = subtree(0, size)
    if found != root:
        raise VerificationError(
            f"leaves {first} to {past - 1} lead to root {found.hex()}, not to {root.hex()} of the tree of {size} leaves"
        )


def verify_inclusion(leaf_hash: bytes, index: int, size: int, siblings: Sequence[bytes], root: bytes) -> None:
    """Checks that this is leaf ``index`` of the tree of ``size`` leaves with this root."""
    verify_run(index, [leaf_hash], size, [(index, siblings)], root)


def verify_consistency(before: int, now: int, root_before: bytes, root_now: bytes, hashes: Sequence[bytes]) -> None:
    """Checks that the tree of ``now`` leaves begins with the tree of ``before`` leaves (RFC 9162, section 2.1.4.2)."""

    def refuse(what: str) -> VerificationError:
        return VerificationError(f"from {before} to {now} leaves: {what}")

    if not 0 <= before <= now <= SIZE_MAX:
        raise refuse("invalid tree sizes: a tree cannot shrink")
    if before in (0, now):
        if hashes or root_before != (root_now if before == now else EMPTY_ROOT):
            raise refuse("the roots contradict each other, or the proof is not empty")
        return
    path: List[bytes] = list(hashes)
    # A complete tree is a subtree of the later one, and the proof leaves its root out.
    if before & (before - 1) == 0:
        path.insert(0, root_before)
    if not path:
        raise refuse("the proof is too short")
    node, last = before - 1, now - 1
    while node & 1:
        node, last = node >> 1, last >> 1
    old = new = path[0]
    for sibling in path[1:]:
        if last == 0:
            raise refuse("the proof is too long")
        if node & 1 or node == last:
            old, new = node_hash(sibling, old), node_hash(sibling, new)
            while not node & 1 and node:
                node, last = node >> 1, last >> 1
        else:
            new = node_hash(new, sibling)
        node, last = node >> 1, last >> 1
    if last != 0:
        raise refuse("the proof is too short")
    if old != root_before:
        raise refuse("the proof does not lead to the root of the earlier tree")
    if new != root_now:
        raise refuse("the proof does not lead to the root of the later tree")
