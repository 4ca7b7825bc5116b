"""The thread that sends a backlog's batches, one at a time, and never gives one up."""

from __future__ import annotations

import zlib
from contextlib import suppress
from functools import partial
from time import monotonic, time
from typing import Callable, List, Optional, Set, TypeVar, Union

from ..blocking import run
from ..errors import BatchRefused, ScribeError, ServerError
from ..failover import TABLE_FULL, Retries, leaves_doubt
from ..records import read_json, read_number
from ..transport import Answer, Request
from ..writes import NUMBER_TAKEN, Numbered, Write, Writes, append_of
from .answers import IDLE_SECONDS_MAX, doubts_of, is_refused_for_good
from .backlog import OWN, Backlog, Batch, Released
from .bells import Bell
from .frames import Content
from .reports import Reports

T = TypeVar("T")

#: How long a batch gathers events while the sender is free.
_LINGER_SECONDS = 0.05


#: How long the one attempt to close a writer may take.
CLOSING_SECONDS = 1.0

#: An idle sender looks at its backlog so often, in case an interrupted ``send`` has not rung.
_IDLE_SECONDS = 1.0


class Sender:
    """Numbers, sends and removes batches. Other threads only use the public attributes."""

    def __init__(self, backlog: Backlog, writes: Writes, report: Reports) -> None:
        #: These ring whenever the sender has finished something.
        self.waiters: Set[Bell] = set()
        #: Why the last attempt has failed, while the sender retries.
        self.failure: Optional[Exception] = None
        #: How often events were given up, and the last such error.
        self.losses = 0
        self.last_loss: Optional[ScribeError] = None
        #: Set it to have the writer closed once nothing waits. The sender then clears it.
        self.is_to_rest = False
        self._backlog = backlog
        self._writes = writes
        self._report = report
        #: The writer's next number. None unless the ledger has a row for the writer.
        self._next: Optional[Numbered] = None
        self._numbered_at = 0.0
        self._last_seconds = 0.0
        self._next_due = 0.0
        #: The wall clock at the current batch's first attempt that may have been stored.
        self._doubted_at: Optional[float] = None

    def run(self) -> None:
        """Sends until the backlog is released."""
        with suppress(Released):
            while True:
                # Not even a lack of memory ends this thread. A batch keeps its number, so a step may be repeated.
                self._persist(lambda _: self._step())
        run(self._writes.failover.transport.close())

    def _step(self) -> None:
        backlog = self._backlog
        batch = backlog.first()
        if batch is None and self.is_to_rest:
            self._retire()
            self.is_to_rest = False
            self._ring()
        elif batch is None:
            run(backlog.bell.wait(_IDLE_SECONDS))
        elif not batch.is_ended and (young := max(batch.began + _LINGER_SECONDS, self._next_due) - monotonic()) > 0:
            run(backlog.bell.wait(young))
        elif backlog.end(batch, _LINGER_SECONDS):
            self._next_due = monotonic() + backlog.interval_seconds
            self._deliver(batch)

    def _deliver(self, batch: Batch) -> None:
        backlog, found = self._backlog, batch.numbered
        events = self._read(batch)
        is_stored = bool(events) and self._send(batch, events)
        self._persist(lambda _: backlog.remove(batch))
        self._ring()
        if found and is_stored and batch.numbered == found:
            # After a power cut, the batch that follows may be there with its number, too.
            others = (each.numbered for each in backlog.batches.copy().values())
            if all(other is None or other.writer != found.writer for other in others):
                self._close(found.following())

    def _read(self, batch: Batch) -> List[bytes]:
        def read(_: Retries) -> Optional[Content]:
            with suppress(FileNotFoundError):
                return self._backlog.read(batch)
            return None

        content, stream = self._persist(read), self._backlog.stream
        if content is None:
            why = f"their file was deleted or moved from the spool {self._backlog.path}"
            self._lose(ScribeError(f"{batch.size} bytes of events of stream {stream} are lost: {why}"))
            return []
        if content.is_damaged:
            path = self._persist(lambda _: self._backlog.set_aside(batch, "damaged", batch.data))
            what = f"its {len(content.events)} intact events are sent, and the others are lost. A copy is in {path}"
            damage = ScribeError(f"a batch of stream {stream} is damaged in the spool: {what}")
            # A flush answers for the events of its own process.
            (self._lose if batch.place[0] == OWN else self._report)(damage)
        return content.events

    def _send(self, batch: Batch, events: List[bytes]) -> bool:
        """Says whether the ledger has stored the events."""
        write = append_of(self._backlog.stream, events)
        what = f"{len(events)} events of stream {self._backlog.stream}"
        packer = zlib.compressobj(1, wbits=31)
        headers = {**write.request.headers, "Content-Encoding": "gzip"}
        request = Request("POST", write.request.path, headers, packer.compress(write.request.body) + packer.flush())
        found = batch.numbered
        self._doubted_at = batch.numbered_at if found else None
        while True:
            numbered = found or self._take_number()
            self._persist(partial(self._number, batch, numbered, events))
            named = self._writes.named(request, f"{numbered.key}/keep")
            is_new_writer = found is None and numbered.number == 1
            outcome = self._persist(partial(self._attempt, write, named, len(events), is_new_writer))
            if isinstance(outcome, Answer):
                break
            if outcome.type not in NUMBER_TAKEN:
                self._refuse(batch, events, write.request.body, outcome)
                self._close(numbered.following())
                return False
            why = "the ledger has other requests of their writer, as after a copy of the spool has run"
            self._report(ScribeError(f"{what} may be doubled: {why}"))
            found = self._doubted_at = None
        writer, now = outcome.headers.get("scribe-writer"), time()
        doubt_age = None if self._doubted_at is None else now - self._doubted_at
        for text in doubts_of(writer, numbered.number, now - batch.numbered_at, doubt_age, what):
            self._report(ScribeError(text))
        # A ledger that took the key as an ordinary one would later call the writer unknown, as after a restore.
        if writer and not found:
            self._next = numbered.following()
        return True

    def _take_number(self) -> Numbered:
        """Only an acknowledgement gives the writer back."""
        if time() - self._numbered_at > IDLE_SECONDS_MAX:
            self._retire()
        numbered, self._next, self._numbered_at = self._next or Numbered.draw(), None, time()
        return numbered

    def _number(self, batch: Batch, numbered: Numbered, events: List[bytes], _: Retries) -> None:
        if report := self._backlog.number(batch, numbered, time(), events):
            self._report(report)

    def _attempt(
        self, write: Write, request: Request, count: int, is_new_writer: bool, retries: Retries
    ) -> Union[Answer, ServerError]:
        """The acknowledgement, or a refusal that no retry changes."""
        size, began = run(self._writes.known_size()), time()
        try:
            answer = run(self._writes.failover.once(request, retries.patience(len(write.request.body))))
        except ScribeError as error:
            # A copy of the spool can take even a new writer's first number. The wait keeps a server that refuses all
            # writers from causing a busy loop.
            may_be_taken = not is_new_writer or retries.seconds > 0
            if isinstance(error, ServerError) and (
                is_refused_for_good(error) or (may_be_taken and error.type in NUMBER_TAKEN)
            ):
                return error
            if leaves_doubt(error):
                self._doubted_at = self._doubted_at or began
            raise
        self._last_seconds = time() - began
        try:
            # A proxy's page is no acknowledgement.
            if read_number(read_json(answer.body), "count") != count:
                raise ScribeError(f"the response does not acknowledge {count} events: {answer.body[:100]!r}")
            if self._writes.verifier:
                run(self._writes.check(write, answer, size, may_be_older=True))
        except ScribeError:
            self._doubted_at = self._doubted_at or began
            raise
        return answer

    def _refuse(self, batch: Batch, events: List[bytes], body: bytes, error: ServerError) -> None:
        path = self._persist(lambda _: self._backlog.set_aside(batch, "batch", body))
        fate = f"are kept in {path}" if path else "are dropped"
        if self._doubted_at is not None:
            fate += ", though an earlier attempt may have stored them"
        what = f"the ledger has refused {len(events)} events of stream {self._backlog.stream}, which {fate}"
        refusal = BatchRefused(error.status, error.type, f"{what}: {error.detail}")
        refusal.events, refusal.path = events, path
        self._lose(refusal)
        # The writer may only be closed once the batch is gone.
        self._persist(lambda _: self._backlog.remove(batch))
        self._ring()

    def _retire(self) -> None:
        numbered, self._next = self._next, None
        if numbered and (answer := self._close(numbered)):
            age, what = time() - self._numbered_at, f"the producer of stream {self._backlog.stream} came to rest"
            for text in doubts_of(answer.headers.get("scribe-writer"), numbered.number, age, None, what):
                self._report(ScribeError(text))

    def _close(self, numbered: Numbered) -> Optional[Answer]:
        """Lets the ledger forget a writer after the idempotency window. If that fails, it does so after seven days."""
        request = append_of(self._backlog.stream, []).request.adding({"Idempotency-Key": numbered.key})
        with suppress(OSError, ScribeError):
            self._backlog.settle()
            return run(self._writes.failover.once(request, CLOSING_SECONDS))
        return None

    def _persist(self, attempt: Callable[[Retries], T]) -> T:
        """Repeats a step on the disk or the network until it works."""
        retries = Retries(len(self._writes.failover.servers), self._last_seconds)
        while not self._backlog.is_released:
            began = monotonic()
            try:
                result = attempt(retries)
            except Released:
                break
            except Exception as error:
                self.failure = error
                is_full = isinstance(error, ServerError) and error.type == TABLE_FULL
                if retries.is_to_be_told(at_once=is_full or not isinstance(error, ScribeError)):
                    self._report_lasting(error, retries.seconds)
                run(self._writes.failover.turn(retries.fail(monotonic() - began)))
            else:
                self.failure = None
                return result
        raise Released

    def _report_lasting(self, error: Exception, seconds: int) -> None:
        what = f"the producer of stream {self._backlog.stream} has been trying for {seconds} s, and keeps its events"
        report: ScribeError
        if isinstance(error, ServerError):
            report = ServerError(error.status, error.type, f"{what}: {error.detail}", error.retry_after)
        else:
            cause = self._backlog.unusable(error) if isinstance(error, OSError) else error
            report = ScribeError(f"{what}: {cause if isinstance(cause, ScribeError) else repr(cause)}")
        report.__cause__ = error
        self._report(report)

    def _lose(self, error: ScribeError) -> None:
        self.last_loss = error
        self.losses += 1
        self._report(error)

    def _ring(self) -> None:
        for bell in self.waiters.copy():
            bell.ring()
