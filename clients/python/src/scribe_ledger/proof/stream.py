"""Stream digests and the proof of a range of a stream, as ``docs/evidence-format.md`` specifies them.

::

    page = H(0x10 ‖ for each of 256 events: [0x02 ‖ u16 length ‖ sender] 0x01 ‖ leaf hash)
    root = H(0x11 ‖ the pages of a piece, which is a stream's events in one segment)
    link = u64 events so far ‖ u64 last seq ‖ u64 last ms ‖ root ‖ H(0x12 ‖ the link before)

This module only parses. :mod:`.stream_range` checks.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from hashlib import sha256
from struct import Struct
from typing import Any, Dict, List, NamedTuple, Optional, Sequence, Tuple

from ..errors import VerificationError
from .leaf import Leaf
from .note import from_base64, from_hash
from .receipt import Receipt

#: Events in a full page.
PAGE_EVENTS = 256

_LINK = Struct(">QQQ32s32s")
_SENDER_BYTES_MAX = 0xFFFF


class Link(NamedTuple):
    """A stream up to the end of a piece."""

    events: int
    last_seq: int
    last_ms: int
    root: bytes
    previous: bytes


def link_hash(link: Optional[Link]) -> bytes:
    """What the next link names as ``previous``; zeros for a stream without events."""
    return sha256(b"\x12" + _LINK.pack(*link)).digest() if link else bytes(32)


def piece_root(pages: bytes) -> bytes:
    """The root of a piece, from the joined hashes of its pages."""
    return sha256(b"\x11" + pages).digest()


class Page:
    """Hashes the events of one page."""

    def __init__(self) -> None:
        self._hash = sha256(b"\x10")
        self._sender: Optional[str] = None

    def push(self, leaf_hash: bytes, sender: str) -> None:
        """Adds an event. One without a sender has the empty name."""
        if sender != self._sender:
            name = _utf8(sender, "a sender")
            if len(name) > _SENDER_BYTES_MAX:
                raise VerificationError(f"a sender must have at most {_SENDER_BYTES_MAX} bytes")
            self._hash.update(b"\2" + len(name).to_bytes(2, "big") + name)
            self._sender = sender
        self._hash.update(b"\1" + leaf_hash)

    def hash(self) -> bytes:
        """The hash of the page if it ended here."""
        return self._hash.digest()


@dataclass(frozen=True)
class Digest:
    """A record that holds a stream's link as of ``size`` records. It counts only once its receipt is verified."""

    stream: str
    size: int
    time_ms: int
    #: Links count only the events from this position and time on.
    start: int
    start_ms: int
    restored_ms: Optional[int]
    link: Optional[Link]
    value: bytes
    receipt: Receipt

    @property
    def key(self) -> bytes:
        """The key of the record."""
        return f"\0scribe\0digest/{self.stream}/{self.size:020}".encode()

    @property
    def events(self) -> int:
        """How many events the link counts."""
        return self.link.events if self.link else 0

    @staticmethod
    def parse(item: Any) -> Digest:
        """Reads an item of a proof's ``digests``."""
        value = _utf8(field(item, "value", str), "a digest")
        fields = parse_object(value)
        stream = field(fields, "stream", str)
        _utf8(stream, "the name of a stream")
        size, time_ms, start, start_ms = (number(fields, name) for name in ("size", "time_ms", "start", "start_ms"))
        restored_ms = None if fields.get("restored_ms") is None else number(fields, "restored_ms")
        receipt = Receipt.parse(field(item, "receipt", str))
        return Digest(stream, size, time_ms, start, start_ms, restored_ms, _link(fields, "link"), value, receipt)


@dataclass(frozen=True)
class StreamProof:
    """An answer of ``GET /api/v1/proofs/streams/{stream}``, which is also a bundle's ``proof.json``."""

    #: ``base``, then the link of each piece.
    links: List[Optional[Link]]
    #: The joined page hashes of each link's piece; empty where only the root is given.
    pages: List[bytes]
    #: The leaves and senders around the range.
    before: List[Tuple[Leaf, str]]
    after: List[Tuple[Leaf, str]]
    #: How many events precede the first given one.
    first: int
    #: Oldest first, and at least one.
    digests: List[Digest]
    #: The value and the receipt of each retention record that accounts for removed events.
    retention: Sequence[Tuple[bytes, Receipt]] = ()
    #: The consistency proofs that tie ``retention`` to the digests, by their two sizes. Release 0.1.2 sends none.
    history: Optional[Dict[Tuple[int, int], List[bytes]]] = None
    #: The server's word on how far the stream has expired: a position, and the time of the record before it.
    expired: Optional[Tuple[int, int]] = None

    @staticmethod
    def parse(document: Dict[str, Any]) -> StreamProof:
        """Reads a proof, and chains its pieces into links."""
        links, pages = [_link(document, "base")], [b""]
        for piece in field(document, "pieces", list):
            count, last = number(piece, "count"), links[-1]
            events = count - (last.events if last else 0)
            has_pages = piece.get("pages") is not None
            if events <= 0 or has_pages == (piece.get("root") is not None):
                raise VerificationError("a piece must have at least one event, and either pages or a root")
            pages.append(from_base64(field(piece, "pages", str)) if has_pages else b"")
            if has_pages and len(pages[-1]) != 32 * -(-events // PAGE_EVENTS):
                raise VerificationError(f"a piece of {events} events has the wrong number of pages")
            root = piece_root(pages[-1]) if has_pages else from_hash(field(piece, "root", str))
            links.append(Link(count, number(piece, "last_seq"), number(piece, "last_ms"), root, link_hash(last)))
        before, after = ([_neighbour(each) for each in field(document, side, list)] for side in ("before", "after"))
        digests = [Digest.parse(each) for each in field(document, "digests", list)]
        if not digests:
            raise VerificationError("the proof has no digest")
        retention = [
            (_utf8(field(item, "value", str), "a retention record"), Receipt.parse(field(item, "receipt", str)))
            for item in (field(document, "retention", list) if "retention" in document else [])
        ]
        history = None if document.get("history") is None else consistency_proofs(document, "history")
        expired = None
        if document.get("expired") is not None:
            claim = _only(document["expired"], "before", "time_ms")
            expired = number(claim, "before"), number(claim, "time_ms")
        return StreamProof(links, pages, before, after, number(document, "first"), digests, retention, history, expired)


def parse_object(data: bytes) -> Dict[str, Any]:
    """A JSON object in UTF-8. A repeated name is refused, because parsers disagree on which one counts."""

    def unique(pairs: List[Tuple[str, Any]]) -> Dict[str, Any]:
        fields = dict(pairs)
        if len(fields) < len(pairs):
            raise ValueError("a field is repeated")
        return fields

    def integer(text: str) -> Any:
        return float(text) if text == "-0" or len(text) > 20 else int(text)

    def refuse(text: str) -> None:
        raise ValueError(f"{text} is not a number")

    try:
        document = json.loads(data.decode(), object_pairs_hook=unique, parse_int=integer, parse_constant=refuse)
    except (ValueError, RecursionError) as error:
        raise VerificationError(f"invalid JSON: {error}") from error
    if not isinstance(document, dict):
        raise VerificationError("not a JSON object")
    return document


def field(document: Any, name: str, kind: type) -> Any:
    """A field of a JSON object, which has to be of this type."""
    value = document.get(name) if isinstance(document, dict) else None
    if type(value) is not kind:
        raise VerificationError(f"the field {name} is missing or invalid")
    return value


def number(document: Any, name: str) -> int:
    """A field that is an unsigned 64-bit number."""
    value: int = field(document, name, int)
    if not 0 <= value < 2**64:
        raise VerificationError(f"the field {name} is out of range")
    return value


def hashes(document: Any, name: str) -> List[bytes]:
    """A field that lists hashes in hex."""
    texts = field(document, name, list)
    if not all(isinstance(text, str) and re.fullmatch("[0-9a-f]{64}", text) for text in texts):
        raise VerificationError(f"{name} is not a list of hashes in lower-case hex")
    return [bytes.fromhex(text) for text in texts]


def consistency_proofs(document: Any, name: str) -> Dict[Tuple[int, int], List[bytes]]:
    """A field that lists consistency proofs, by their two sizes. Of two for the same sizes, the first counts."""
    proofs: Dict[Tuple[int, int], List[bytes]] = {}
    for item in field(document, name, list):
        proof = _only(item, "from", "to", "hashes")
        proofs.setdefault((number(proof, "from"), number(proof, "to")), hashes(proof, "hashes"))
    return proofs


def _only(document: Any, *names: str) -> Dict[str, Any]:
    if not isinstance(document, dict) or document.keys() != set(names):
        raise VerificationError(f"expected an object of {', '.join(names)}")
    return document


def _link(document: Dict[str, Any], name: str) -> Optional[Link]:
    if document.get(name) is None:
        return None
    data = from_base64(field(document, name, str))
    if len(data) != _LINK.size or data[:8] == bytes(8):
        raise VerificationError(f"a link must have {_LINK.size} bytes, and at least one event")
    return Link(*_LINK.unpack(data))


def _neighbour(pair: Any) -> Tuple[Leaf, str]:
    if not (isinstance(pair, list) and [type(each) for each in pair] == [str, str]):
        raise VerificationError("a neighbour must be a pair of leaf and sender")
    return Leaf.decode(from_base64(pair[0])), pair[1]


def _utf8(text: str, what: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise VerificationError(f"{what} is not valid Unicode") from None
