"""Computes the heads of a key map from a ledger's entry tiles, by the format in docs/evidence-format.md.

Shares no code with the server or the clients, so that a mistake in one of them cannot hide here.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from hashlib import sha256

HEAD_KEY_HASH = sha256(b"\0scribe\0keymap/1").digest()
ENTRY_BYTES, TILE, PAGE_BYTES, PUT = 93, 256, 512, 1

Get = Callable[[str], bytes]


def cover(size: int) -> Iterator[tuple[int, int]]:
    at = 0
    for length in (1 << 27, 1 << 24, 1 << 21, 1 << 18):
        while at + length + length // 4 <= size:
            yield at, at + length
            at += length
    for start in range(at, size, 1 << 15):
        yield start, min(start + (1 << 15), size)


def tree_root(hashes: list[bytes]) -> bytes:
    if len(hashes) == 1:
        return hashes[0]
    left = 1 << (len(hashes) - 1).bit_length() - 1
    return sha256(b"\1" + tree_root(hashes[:left]) + tree_root(hashes[left:])).digest()


def run_root(rows: list[bytes]) -> bytes:
    run = b"".join(sorted(rows))
    return tree_root([sha256(b"\0" + run[at : at + PAGE_BYTES]).digest() for at in range(0, len(run), PAGE_BYTES)])


def tile_path(first: int, width: int) -> str:
    *upper, last = f"{first // TILE:,}".split(",")
    path = "/".join([*(f"x{part:0>3}" for part in upper), f"{last:0>3}"])
    return f"/tile/entries/{path}" + (f".p/{width}" if width < TILE else "")


def listed_heads(get: Get) -> dict[int, int]:
    """The size that the server names for each head, by position."""
    heads: dict[int, int] = {}
    while page := json.loads(get(f"/api/v1/proofs/heads?from={max(heads, default=-1) + 1}"))["heads"]:
        heads |= {head["seq"]: head["size"] for head in page}
    return heads


class Oracle:
    """Follows one ledger, at any of its members."""

    def __init__(self) -> None:
        self._rows: list[bytes] = []
        self._roots: dict[tuple[int, int], bytes] = {}
        #: The value of each head that was found true, by size.
        self.values: dict[int, str] = {}

    def check(self, get: Get, end: int) -> None:
        """Reads on to record `end`. Raises AssertionError at a head that is false, out of order or not listed."""
        begin, listed = len(self._rows), listed_heads(get)
        found = self._read(get, end)
        named = [seq for seq in listed if begin <= seq < end]
        assert named == list(found), f"the server lists heads at {named}, and the leaves have them at {list(found)}"
        for seq, leaf in found.items():
            size = listed[seq]
            assert size % TILE == 0, f"head {seq} has the size {size}"
            assert max(self.values, default=0) < size <= seq, f"head {seq} has the size {size}, which is out of order"
            value = self._value(size)
            assert leaf[1] == PUT and leaf[59:] == sha256(value.encode()).digest(), f"head {seq} is not {value}"
            self.values[size] = value

    def _read(self, get: Get, end: int) -> dict[int, bytes]:
        """Adds a row for each new leaf, and returns the leaves of heads."""
        heads = {}
        while (begin := len(self._rows)) < end:
            first = begin - begin % TILE
            stop = min(first + TILE, end)
            bundle = get(tile_path(first, stop - first))
            for seq in range(begin, stop):
                at = (seq - first) * ENTRY_BYTES
                leaf = bundle[at + 2 : at + ENTRY_BYTES]
                self._rows.append(leaf[27:37] + seq.to_bytes(6, "big"))
                if leaf[27:59] == HEAD_KEY_HASH:
                    heads[seq] = leaf
        return heads

    def _value(self, size: int) -> str:
        self._roots = {run: self._roots.get(run) or run_root(self._rows[run[0] : run[1]]) for run in cover(size)}
        return f'{{"size":{size},"map":"{sha256(b"".join(self._roots.values())).hexdigest()}"}}'
