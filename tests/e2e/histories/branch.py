"""An operator who appends retention records of its own making to a ledger's tree, and signs them."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from hashlib import sha256
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from histories.ledger import Ledger
from scribe_ledger.proof.leaf import Leaf
from scribe_ledger.proof.note import Checkpoint
from scribe_ledger.proof.receipt import Receipt
from scribe_ledger.proof.tree import node_hash

RETENTION_KEY = b"\0scribe\0retention"
NOTICE_SECS = 1
ORIGIN = {"by": "ops", "reason": "a forgery", "notice_secs": NOTICE_SECS}


def split(begin: int, end: int) -> int:
    return begin + (1 << (end - begin - 1).bit_length() - 1)


class Tree:
    """A ledger's tree from one checkpoint on. Of the earlier leaves, it knows only the roots of complete subtrees."""

    def __init__(self, ledger: Ledger, size: int) -> None:
        proof, begin = ledger.call("GET", f"/api/v1/proofs/inclusion/{size - 1}?size={size}"), 0
        self.size, self._roots = size, {(size - 1, size): bytes.fromhex(proof["leaf_hash"])}
        for sibling in reversed(proof["siblings"]):
            self._roots[begin, split(begin, size)] = bytes.fromhex(sibling)
            begin = split(begin, size)

    def append(self, leaf: Leaf) -> None:
        self._roots[self.size, self.size + 1] = leaf.hash()
        self.size += 1

    def root(self, begin: int, end: int) -> bytes:
        if (begin, end) in self._roots:
            return self._roots[begin, end]
        return node_hash(self.root(begin, split(begin, end)), self.root(split(begin, end), end))

    def inclusion(self, index: int) -> list[bytes]:
        begin, end, hashes = 0, self.size, []
        while end - begin > 1:
            middle = split(begin, end)
            hashes.append(self.root(middle, end) if index < middle else self.root(begin, middle))
            begin, end = (begin, middle) if index < middle else (middle, end)
        return hashes[::-1]

    def consistency(self, size: int) -> list[bytes]:
        begin, end, hashes = 0, self.size, []
        while end != size:
            middle = split(begin, end)
            hashes.append(self.root(middle, end) if size <= middle else self.root(begin, middle))
            begin, end = (begin, middle) if size <= middle else (middle, end)
        return ([*hashes, self.root(begin, end)] if begin else hashes)[::-1]


class Branch:
    """Versions that follow the last digest of a bundle. Its state begins empty, which no bundle can refute."""

    def __init__(self, ledger: Ledger, proof: Any) -> None:
        receipts = [Receipt.parse(digest["receipt"]) for digest in proof["digests"]]
        self._base = Checkpoint.hearsay(receipts[-1].note)
        # Of two rounds at once, the one that covers more may be written first.
        self._tree, self.time_ms = Tree(ledger, self._base.size), max(each.leaf.timestamp_ms for each in receipts)
        seed = b64decode((ledger.data / "signing.key").read_text().splitlines()[1])
        self.signer = Ed25519PrivateKey.from_private_bytes(seed)
        # Those that the bundle is to show, by position.
        self.versions: dict[int, tuple[Leaf, str]] = {}
        # A version has one spelling, so the order of the fields counts.
        self.state: dict[str, Any] = {"seq": None, "time_ms": 0, "paused_until_ms": 0, "policies": []}
        self.state |= {field: {} for field in ("requests", "expired", "expired_by")}
        self.state |= dict.fromkeys(("last_erasure", "last_removal", "pending_since_ms", "done"))

    @property
    def next_seq(self) -> int:
        return self._tree.size

    def append(self, change: object) -> int:
        """Return the version's position. The caller applies the change to the state."""
        seq, value = self.next_seq, json.dumps({"before": self.state, "change": change}, separators=(",", ":"))
        self.versions[seq] = Leaf.of(seq, self.time_ms, RETENTION_KEY, value.encode()), value
        self._tree.append(self.versions[seq][0])
        self.state |= {"seq": seq, "time_ms": self.time_ms}
        self.state["policies"] = [row for row in self.state["policies"] if self.time_ms < (row["until_ms"] or 1 << 63)]
        return seq

    def wait(self, secs: int = NOTICE_SECS) -> None:
        """Let time pass by a tick, which a bundle leaves out."""
        self.time_ms += secs * 1000
        del self.versions[self.append("tick")]

    def set_policy(self, ages: dict[str, int], held: str | None = None) -> int:
        rules = [{"streams": streams, "keep_secs": secs} for streams, secs in ages.items()]
        policy = {"rules": rules, "holds": [{"name": "case", "streams": held}] if held else [], "origin": ORIGIN}
        seq, bindings = self.append({"policy": policy}), self.state["policies"]
        if bindings:
            bindings[-1] = bindings[-1] | {"until_ms": self.time_ms + NOTICE_SECS * 1000}
        bindings.append({"seq": seq, "time_ms": self.time_ms, "until_ms": None, "policy": policy})
        return seq

    def request(self, stream: str, seq: int) -> int:
        request = self.append({"request": {"seqs": [seq], "streams": [stream], "origin": ORIGIN}})
        self.state["requests"][str(request)] = {"time_ms": self.time_ms, "notice_secs": NOTICE_SECS}
        self.state["last_erasure"] = request
        return request

    def sign(self) -> dict[str, Any]:
        """Return the fields of a stream proof that show the versions, and tie them to the digest."""
        origin, tree = self._base.origin, self._tree
        text = f"{origin}\n{tree.size}\n{b64encode(tree.root(0, tree.size)).decode()}\n"
        key_id = sha256(origin.encode() + b"\n\1" + self.signer.public_key().public_bytes_raw()).digest()[:4]
        note = f"{text}\n— {origin} {b64encode(key_id + self.signer.sign(text.encode())).decode()}\n"

        def receipt(leaf: Leaf) -> str:
            head = ["c2sp.org/tlog-proof@v1", f"extra {b64encode(leaf.encode()).decode()}", f"index {leaf.seq}"]
            return "\n".join([*head, *(b64encode(each).decode() for each in tree.inclusion(leaf.seq)), "", note])

        hashes = [each.hex() for each in tree.consistency(self._base.size)]
        return {
            "retention": [{"value": value, "receipt": receipt(leaf)} for leaf, value in self.versions.values()],
            "history": [{"from": self._base.size, "to": tree.size, "hashes": hashes}],
        }
