"""What goes to a server and what comes back, as Python values. No I/O.

Under ``/api/v1/kv`` a plain ``value`` is base64, elsewhere it is text; ``key_b64`` and ``value_b64`` stand where bytes
are not text.
"""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from dataclasses import dataclass, field, replace
from struct import Struct
from typing import Any, Dict, Iterable, Iterator, List, Optional, Tuple, Union
from urllib.parse import quote_from_bytes

from .errors import REMOVALS, HistoryLost, ScribeError, ServerError
from .proof import Leaf
from .seen import Seen

#: Text stands for its UTF-8 bytes.
Bytes = Union[str, bytes]

_FRAME = Struct("<BBHI")
_PUT, _DELETE = 1, 2
_KEY_BYTES_MAX = 1_024
_VALUE_BYTES_MAX = 64 << 20


@dataclass(frozen=True)
class Erasure:
    """The mark that stands in for an erased value. With ``verify``, the hash is proven."""

    #: The position of the request.
    request: int
    #: SHA-256 of the value.
    value_sha256: bytes
    #: Whether the ledger's retention records show that the request named the record, waited for its notice and met no
    #: hold. Otherwise the erasure is the server's word, and the value may be withheld.
    is_proven: bool = field(default=False, compare=False)


@dataclass(frozen=True)
class Record:
    """One record of the ledger: a version of a key."""

    #: Its position in the ledger.
    seq: int
    key: bytes
    #: None for a delete, and for a value that is :attr:`erased`.
    value: Optional[bytes]
    #: The leader's clock when it was written.
    timestamp_ms: int

    # Senders are no fields, so that equality and ``astuple`` stay as programs know them.
    @property
    def sender(self) -> Optional[str]:
        """Who sent this event, on the same footing as the rest of the record: the server's word without ``verify``,
        proven with ``digests``, and None with ``verify`` alone, which cannot prove it."""
        return self.claimed_sender if "_vouched" in self.__dict__ else None

    @property
    def claimed_sender(self) -> Optional[str]:
        """Who the server says sent this event. None for other records, and for events without authentication."""
        return self.__dict__.get("_sender")

    @property
    def erased(self) -> Optional[Erasure]:
        """The mark, if the record is a put whose value was erased."""
        return self.__dict__.get("_erased")

    @property
    def key_text(self) -> str:
        """The key as text."""
        return self.key.decode()

    @property
    def text(self) -> str:
        """The value as text."""
        return (self.value or b"").decode()


@dataclass(frozen=True)
class Written:
    """An accepted write."""

    #: Position of the record; of a batch, of its first one.
    seq: int
    #: How many records it made, which follow each other.
    count: int
    #: The write had happened before, and the first answer was given again.
    replayed: bool
    #: With ``verify=True``: what shows offline that the first and the last record are in the ledger.
    receipts: Tuple[str, ...] = ()


def as_bytes(text: Bytes, what: str = "a key or value") -> bytes:
    """UTF-8 of text, and bytes as they are."""
    if isinstance(text, str):
        return text.encode()
    # bytes(5) would be five zeros.
    if not isinstance(text, (bytes, bytearray, memoryview)):
        raise ValueError(f"{what} must be text or bytes, not {type(text).__name__}: use str() or json.dumps()")
    return bytes(text)


def key_path(key: bytes) -> str:
    """Where a key is reached: any key, also one that begins as a path of the server's own."""
    if not 1 <= len(key) <= _KEY_BYTES_MAX:
        raise ValueError(f"a key must be 1 to {_KEY_BYTES_MAX} bytes, not {len(key)}")
    # Whatever is between here and the server may take dots for directories.
    encoded = key.replace(b".", b"%2E").decode() if key in (b".", b"..") else quote_from_bytes(key, safe="")
    return f"/api/v1/kv/{encoded}"


def with_query(path: str, **query: Union[str, int, bytes, None]) -> str:
    """A path with what is not None of the query."""
    given = [(name, value) for name, value in query.items() if value is not None]
    pairs = [f"{name}={quote_from_bytes(as_bytes(str(v) if isinstance(v, int) else v), safe='')}" for name, v in given]
    return f"{path}?{'&'.join(pairs)}" if pairs else path


def put_body(value: bytes) -> bytes:
    """The body of a put."""
    return b'{"value":"' + b64encode(value) + b'"}'


def frames(operations: Iterable[Tuple[Bytes, Optional[Bytes]]]) -> bytes:
    """The body of a batch: ``u8 op, u8 0, u16 key length, u32 value length, key, value`` of each, little-endian.

    Written for speed: this is what bulk writes cost here.
    """
    parts: List[bytes] = []
    add, head = parts.append, _FRAME.pack
    for key, value in operations:
        if isinstance(key, str):
            key = key.encode()
        if value is None:
            op, value = _DELETE, b""
        else:
            op = _PUT
            if isinstance(value, str):
                value = value.encode()
        if not 1 <= len(key) <= _KEY_BYTES_MAX or len(value) > _VALUE_BYTES_MAX:
            raise ValueError(f"operation {len(parts) // 3}: a key must be 1 to 1,024 bytes, a value 64 MiB at most")
        add(head(op, 0, len(key), len(value)))
        add(key)
        add(value)
    return b"".join(parts)


def read_json(body: bytes) -> Dict[str, Any]:
    """An object that a server answers with."""
    try:
        document = json.loads(body)
    except (ValueError, RecursionError):
        document = None
    if not isinstance(document, dict):
        raise ScribeError(f"not a Scribe Ledger response: {body[:100]!r}")
    return document


def read_number(document: Dict[str, Any], field: str) -> int:
    """A position or a time in a response."""
    value = document.get(field)
    if type(value) is not int or not 0 <= value < 2**63:
        raise ScribeError(f"the response has no valid {field}")
    return value


def names_key(document: Dict[str, Any], key: bytes) -> bool:
    """Whether a response is about this key, if it names any."""
    if "key_b64" in document:
        return bool(document["key_b64"] == b64encode(key).decode())
    return "key" not in document or document["key"] == key.decode(errors="replace")


def read_record(document: Dict[str, Any], key: Optional[bytes] = None, value_is_text: bool = False) -> Record:
    """A record as servers give it; ``key`` where the document does not say it."""
    try:
        if key is None:
            key = b64decode(document["key_b64"]) if "key_b64" in document else document["key"].encode()
        value = document.get("value_b64")
        if value is not None or not value_is_text:
            value = document.get("value") if value is None else value
            value = None if value is None else b64decode(value)
        elif document.get("value") is not None:
            value = document["value"].encode()
        is_delete = document.get("op") == "delete"
        seq, timestamp_ms = read_number(document, "seq"), read_number(document, "timestamp_ms")
        record = Record(seq, key, None if is_delete else value, timestamp_ms)
        if sender := document.get("sender"):
            record.__dict__["_sender"] = sender.encode().decode()
        if (mark := document.get("erased")) is not None:
            erasure = Erasure(read_number(mark, "request"), bytes.fromhex(mark["value_sha256"]))
            if is_delete or value is not None or len(erasure.value_sha256) != 32:
                raise ValueError("invalid erasure marker")
            record.__dict__["_erased"] = erasure
        return record
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise ScribeError(f"the response has an invalid record: {error!r}") from error


def read_loss(problem: Dict[str, Any]) -> Optional[HistoryLost]:
    """The error of a problem document of the type ``history-lost``, if that says where the histories part."""
    reason, parts_at, cursor = map(problem.get, ("reason", "parts_at", "cursor"))
    if not (isinstance(reason, str) and type(parts_at) is int and isinstance(cursor, str)):
        return None
    loss = HistoryLost(409, "history-lost", str(problem.get("detail")))
    loss.reason, loss.parts_at, loss.cursor = reason, parts_at, cursor
    return loss


def leaf_of(record: Record) -> Leaf:
    """The leaf that the ledger has to have for a record."""
    leaf = Leaf.of(record.seq, record.timestamp_ms, record.key, record.value)
    return replace(leaf, value_commit=record.erased.value_sha256) if record.erased else leaf


def may_contain(event: Record, text: bytes) -> bool:
    """Whether a filter keeps an event. An erased one may have matched."""
    return event.erased is not None or text in (event.value or b"")


def vouch_for_sender(record: Record) -> Record:
    """Makes the claimed sender the record's ``sender``: it is proven, or the client proves nothing."""
    if record.claimed_sender:
        record.__dict__["_vouched"] = True
    return record


class Events:
    """The records of a watch, from server-sent events, however the stream is cut."""

    def __init__(self, start: Optional[int]) -> None:
        #: Where to go on; None until that is known.
        self.next = start
        self.seen = Seen()
        #: Set if the stream has ended at a removed record. The records before that one still count.
        self.removed: Optional[ServerError] = None
        self._rest = bytearray()
        self._searched = 0

    def begin(self) -> None:
        """A new stream begins: what was left of the one before will come again."""
        self.removed = None
        self._rest = bytearray()
        self._searched = 0

    def feed(self, piece: bytes) -> List[Record]:
        """The records that are whole now."""
        self._rest += piece
        # The end of an event may have been cut in the middle.
        end = self._rest.rfind(b"\n\n", max(self._searched - 1, 0))
        if end < 0:
            self._searched = len(self._rest)
            return []
        events = bytes(self._rest[:end]).split(b"\n\n")
        del self._rest[: end + 2]
        self._searched = len(self._rest)
        return [record for event in events for record in self._read(event)]

    def _read(self, event: bytes) -> Iterator[Record]:
        fields = dict(line.partition(b":")[::2] for line in event.split(b"\n"))
        comment, name, data = (fields.get(field, b"").strip() for field in (b"", b"event", b"data"))
        if comment.startswith(b"next "):
            if not (comment[5:].isdigit() and len(comment[5:]) < 20):
                raise ScribeError(f"the watch has an invalid position: {comment[:100]!r}")
            self.next = int(comment[5:])
        if name == b"seen":
            self.seen.keep(read_json(data).get("seen"))
        elif name == b"error":
            problem = read_json(data)
            name_of_type, why = str(problem.get("type")), f"the watch ended: {problem.get('detail')}"
            if name_of_type not in REMOVALS:
                raise ScribeError(why)
            self.removed = REMOVALS[name_of_type](410, name_of_type, why)
        elif name in (b"put", b"delete"):
            document = read_json(data)
            record = read_record(document, value_is_text=True)
            self.next = record.seq + 1
            self.seen.keep(document.get("seen"))
            yield record
