"""Names each write by a writer and a number, sends it, and checks the answer.

The ledger keeps one row for a writer, which its next number replaces. So a writer has one request in flight, and the
rate of writes is not bounded by the ledger's table of idempotency keys.
"""

from __future__ import annotations

from secrets import token_hex
from typing import Any, Callable, Dict, List, NamedTuple, Optional, Sequence, Tuple

from .errors import NoAnswer, ScribeError, ServerError, VerificationError
from .failover import Failover
from .forks import PerProcess
from .records import Bytes, Written, as_bytes, names_key, read_json, read_number
from .streams import check_name, event_frames, event_key
from .transport import Answer, Request
from .verifying import Verifier

#: The ledger has another request under this number, or a later one: a copy of this process has used the writer.
NUMBER_TAKEN = ("stale-number", "idempotency-mismatch")


class Numbered(NamedTuple):
    """One request of a writer."""

    writer: str
    number: int

    @staticmethod
    def draw() -> Numbered:
        """The first request of a new writer."""
        return Numbered(token_hex(16), 1)

    def following(self) -> Numbered:
        """The writer's next request."""
        return Numbered(self.writer, self.number + 1)

    @property
    def key(self) -> str:
        """The idempotency key."""
        return f"scribe-writer/{self.writer}/{self.number}"


class Write(NamedTuple):
    """A write before it has a name."""

    request: Request
    #: Gives its records from its first position.
    pairs_at: Callable[[int], Sequence[Tuple[Bytes, Optional[Bytes]]]]
    #: The key of a single put or delete.
    key: Optional[bytes] = None
    #: The position below which its condition rules it out.
    seq_min: int = 0


def append_of(stream: str, values: Sequence[bytes]) -> Write:
    """The write that appends these events."""
    headers = {"Content-Type": "application/vnd.scribe.batch"}
    request = Request("POST", f"/api/v1/events/{check_name(stream)}", headers, event_frames(values))
    return Write(request, lambda first: [(event_key(stream, seq), value) for seq, value in enumerate(values, first)])


class Writes:
    """The writes of one client. ``receipt`` is what a verifying client asks for in ``Scribe-Receipt``."""

    def __init__(self, failover: Failover, verifier: Optional[Verifier], receipt: str) -> None:
        self.failover = failover
        self.verifier = verifier
        self._headers = {"Scribe-Receipt": receipt} if verifier else {}
        self._idle: PerProcess[List[Numbered]] = PerProcess(list)

    async def send(self, write: Write, idempotency_key: Optional[str]) -> Written:
        """Sends a write under the caller's key, or else under the next number of an idle writer."""
        if idempotency_key is not None:
            if not (1 <= len(idempotency_key) <= 128 and idempotency_key.isascii() and idempotency_key.isprintable()):
                raise ValueError("an idempotency key must be 1 to 128 characters of printable ASCII")
            return await self._send(write, idempotency_key, None)
        idle = self._idle.get()
        try:
            numbered = idle.pop()
        except IndexError:
            numbered = Numbered.draw()
        doubts: List[None] = []
        # After any other end the writer is dropped: its next number would turn the caller's retry away.
        try:
            written = await self._send(write, numbered.key, lambda: doubts.append(None))
        except ServerError as error:
            if not doubts and error.type not in NUMBER_TAKEN:
                idle.append(numbered.following())
            raise
        idle.append(numbered.following())
        return written

    def named(self, request: Request, name: str) -> Request:
        """The request with its idempotency key."""
        return request.adding({"Idempotency-Key": name, **self._headers})

    async def known_size(self) -> int:
        """The position below which a write that is sent now cannot be."""
        return await self.verifier.known_size() if self.verifier else 0

    async def check(self, write: Write, answer: Answer, size: int, may_be_older: bool) -> Written:
        """Reads and verifies the answer. ``may_be_older`` says that the write's name was in use before ``size``."""
        key = write.key
        document = await document_about(answer, key, self.verifier) if key else read_json(answer.body)
        seq = read_number(document, "seq" if key else "first_seq")
        pairs, given = write.pairs_at(seq), document.get("receipt") or []
        receipts: Sequence[str] = [str(each) for each in (given if isinstance(given, list) else [given])]
        replayed = answer.headers.get("idempotency-replayed") == "true"
        if self.verifier:
            seq_min = max(0 if may_be_older and replayed else size, write.seq_min)
            written = [(as_bytes(key), None if value is None else as_bytes(value)) for key, value in pairs]
            receipts = await self.verifier.check_write(written, seq, receipts, seq_min)
        return Written(seq, len(pairs), replayed, tuple(receipts))

    async def _send(self, write: Write, name: str, on_doubt: Optional[Callable[[], None]]) -> Written:
        """``on_doubt`` is None for a caller's own key, which alone can name a write from before this call."""
        try:
            size = await self.known_size()
            answer, _ = await self.failover.ask(self.named(write.request, name), on_doubt=on_doubt)
        except NoAnswer as error:
            error.idempotency_key = name
            raise
        # From here on no error may say that nothing was written.
        try:
            return await self.check(write, answer, size, may_be_older=on_doubt is None)
        except VerificationError:
            raise
        except ScribeError as error:
            unknown = NoAnswer(f"the response cannot be checked: {error}: the write may have happened")
            unknown.idempotency_key = name
            raise unknown from error


async def document_about(answer: Answer, key: bytes, verifier: Optional[Verifier]) -> Dict[str, Any]:
    """The document of an answer that has to be about this key."""
    document = read_json(answer.body)
    if names_key(document, key):
        return document
    why = "the response is for a different key than requested"
    if verifier:
        await verifier.reject(why, {"response": document})
    raise ScribeError(why)
