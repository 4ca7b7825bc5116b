"""A ledger of any leaves, under the fixed keys of the vectors."""

from base64 import b64encode
from hashlib import sha256
from typing import Any, Dict, List, Optional, Sequence

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from scribe_ledger.proof import Leaf

ORIGIN = "scribe/0123456789abcdef0123456789abcdef/1"


def _base64(data: bytes) -> str:
    return b64encode(data).decode()


class Signer:
    def __init__(self, name: str, seed: int, kind: bytes = b"\1") -> None:
        self.name, self._private = name, Ed25519PrivateKey.from_private_bytes(bytes([seed]) * 32)
        public = kind + self._private.public_key().public_bytes_raw()
        self._id = sha256(f"{name}\n".encode() + public).digest()[:4]
        self.key = f"{name}+{self._id.hex()}+{_base64(public)}"

    def line(self, text: str, prefix: bytes = b"") -> str:
        return f"— {self.name} {_base64(self._id + prefix + self._private.sign(text.encode()))}\n"


MEMBER, RETIRED, STRANGER = (Signer(ORIGIN, seed) for seed in (1, 2, 3))
WITNESS = Signer("example.com/w1", 101, b"\4")


class Ledger:
    def __init__(self, leaves: Sequence[Leaf]) -> None:
        """Other positions get leaves of no meaning."""
        known = {leaf.seq: leaf for leaf in leaves}
        self._hashes = [known.get(seq, Leaf.of(seq, 0, b"", b"")).hash() for seq in range(max(known) + 1)]
        self.size = len(self._hashes)

    def receipt(self, leaf: Leaf, size: int, signer: Signer, witnessed_ms: Optional[int]) -> str:
        text = f"{signer.name}\n{size}\n{_base64(_root(self._hashes[:size]))}\n"
        note = f"{text}\n{signer.line(text)}"
        if witnessed_ms is not None:
            secs = witnessed_ms // 1000
            note += WITNESS.line(f"cosignature/v1\ntime {secs}\n{text}", secs.to_bytes(8, "big"))
        hashes = "".join(f"{_base64(each)}\n" for each in _inclusion(leaf.seq, self._hashes[:size]))
        return f"c2sp.org/tlog-proof@v1\nextra {_base64(leaf.encode())}\nindex {leaf.seq}\n{hashes}\n{note}"

    def consistency(self, old: int, new: int) -> Dict[str, Any]:
        return {"from": old, "to": new, "hashes": [each.hex() for each in _consistency(old, self._hashes[:new], True)]}


def _split(hashes: List[bytes]) -> int:
    return 1 << ((len(hashes) - 1).bit_length() - 1)


def _root(hashes: List[bytes]) -> bytes:
    if len(hashes) == 1:
        return hashes[0]
    half = _split(hashes)
    return sha256(b"\1" + _root(hashes[:half]) + _root(hashes[half:])).digest()


def _inclusion(index: int, hashes: List[bytes]) -> List[bytes]:
    if len(hashes) == 1:
        return []
    half = _split(hashes)
    if index < half:
        return [*_inclusion(index, hashes[:half]), _root(hashes[half:])]
    return [*_inclusion(index - half, hashes[half:]), _root(hashes[:half])]


def _consistency(old: int, hashes: List[bytes], is_whole: bool) -> List[bytes]:
    if old == len(hashes):
        return [] if is_whole else [_root(hashes)]
    half = _split(hashes)
    if old <= half:
        return [*_consistency(old, hashes[:half], is_whole), _root(hashes[half:])]
    return [*_consistency(old - half, hashes[half:], False), _root(hashes[:half])]
