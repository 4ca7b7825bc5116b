"""The thread that sends a backlog's batches, one at a time, and never gives one up."""

from __future__ import annotations

import zlib
from contextlib import suppress
from functools import partial
from shlex import quote
from time import monotonic, time
from typing import Callable, List, NamedTuple, Optional, Set, TypeVar, Union

from ..blocking import run
from ..errors import BatchRefused, ScribeError, ServerError
from ..failover import TABLE_FULL, Retries, leaves_doubt
from ..records import read_json, read_number
from ..transport import Answer, Request
from ..writes import NUMBER_TAKEN, Numbered, Write, Writes, append_of
from .answers import doubts_of, is_refused_for_good
from .backlog import OWN, Backlog, Batch, Released
from .bells import Bell
from .frames import Content
from .reports import Reports, counted, framed

T = TypeVar("T")

#: How long a batch gathers events while the sender is free.
_LINGER_SECONDS = 0.05

#: How long the attempts to close a writer may take: all of them, and one.
CLOSING_SECONDS = 1.5
_CLOSING_ATTEMPT_SECONDS = 1.0

#: An idle sender looks at its backlog so often, in case an interrupted ``send`` has not rung.
_IDLE_SECONDS = 1.0


class _Turn(NamedTuple):
    """A writer's request."""

    numbered: Numbered
    #: The wall clock when the ledger last showed that it keeps the writer, or 0 if it never has.
    known_at: float = 0.0
    follows_refusal: bool = False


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
        #: The writer's next request, if the ledger has acknowledged its last one.
        self._next: Optional[_Turn] = None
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
            turn, self._next = self._next, None
            self._close(turn)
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
        events = self._read(batch)
        closing = self._send(batch, events) if events else None
        self._persist(lambda _: self._backlog.remove(batch))
        self._ring()
        self._close(closing)

    def _read(self, batch: Batch) -> List[bytes]:
        def read(_: Retries) -> Optional[Content]:
            with suppress(FileNotFoundError):
                return self._backlog.read(batch)
            return None

        content, stream = self._persist(read), self._backlog.stream
        if content is None:
            why = f"their file was deleted or moved from the spool {self._backlog.path}"
            self._lose(ScribeError(f"{framed(batch.size, stream)} are lost: {why}"))
            return []
        if content.is_damaged:
            path = self._persist(lambda _: self._backlog.set_aside(batch, "damaged", batch.data))
            intact = counted(len(content.events), "intact event")
            what = f"the producer sends its {intact}, and the others are lost. A copy is in {path}"
            damage = ScribeError(f"a batch of stream {stream} is damaged in the spool: {what}")
            # A flush answers for the events of its own process.
            (self._lose if batch.place[0] == OWN else self._report)(damage)
        return content.events

    def _send(self, batch: Batch, events: List[bytes]) -> Optional[_Turn]:
        """Sends until the ledger has stored or refused the events. Returns what closes a writer that is done."""
        write = append_of(self._backlog.stream, events)
        what = f"{counted(len(events), 'event')} of stream {self._backlog.stream}"
        packer = zlib.compressobj(1, wbits=31)
        headers = {**write.request.headers, "Content-Encoding": "gzip"}
        request = Request("POST", write.request.path, headers, packer.compress(write.request.body) + packer.flush())
        found = _Turn(batch.numbered, batch.known_at) if batch.numbered else None
        self._doubted_at = batch.numbered_at if found else None
        while True:
            turn = found or self._take_turn()
            numbered = turn.numbered
            self._persist(partial(self._number, batch, turn, events))
            named = self._writes.named(request, f"{numbered.key}/keep")
            is_new_writer = found is None and numbered.number == 1
            outcome = self._persist(partial(self._attempt, write, named, len(events), is_new_writer))
            if isinstance(outcome, Answer):
                break
            if outcome.type not in NUMBER_TAKEN:
                self._refuse(batch, events, write.request, outcome)
                return _Turn(numbered.following(), turn.known_at, follows_refusal=True)
            why = "the ledger has other requests of their writer, as after a copy of the spool has run"
            self._report(ScribeError(f"{what} may be doubled: {why}"))
            found = self._doubted_at = None
        self._judge(outcome, turn, self._doubted_at, what)
        # A repeated answer does not prolong the writer's row.
        known_at = (self._doubted_at or time()) if outcome.headers.get("scribe-writer") else turn.known_at
        following = _Turn(numbered.following(), known_at)
        if found:
            return following
        self._next = following
        return None

    def _judge(self, answer: Answer, turn: _Turn, doubted_at: Optional[float], what: str) -> None:
        known_age, doubt_age = (time() - at if at else None for at in (turn.known_at, doubted_at))
        writer = answer.headers.get("scribe-writer")
        number, stream = turn.numbered.number, self._backlog.stream
        for text in doubts_of(writer, number, known_age, doubt_age, what, stream, turn.known_at, turn.follows_refusal):
            self._report(ScribeError(text))

    def _take_turn(self) -> _Turn:
        """Only an acknowledgement gives the writer back."""
        turn, self._next = self._next or _Turn(Numbered.draw()), None
        return turn

    def _number(self, batch: Batch, turn: _Turn, events: List[bytes], _: Retries) -> None:
        if report := self._backlog.number(batch, turn.numbered, time(), turn.known_at, events):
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

    def _refuse(self, batch: Batch, events: List[bytes], request: Request, error: ServerError) -> None:
        path = self._persist(lambda _: self._backlog.set_aside(batch, "batch", request.body))
        what = f"the ledger has refused a batch with {counted(len(events), 'event')} of stream {self._backlog.stream}"
        doubt = "" if self._doubted_at is None else " An earlier attempt may have stored it."
        advice = "It is dropped: only the attribute events of this error has it"
        if path:
            header, url = f"Content-Type: {request.headers['Content-Type']}", self._writes.failover.url + request.path
            command = f"curl --data-binary @{quote(str(path))} -H {quote(header)} {quote(url)}"
            advice = f"Correct the cause, and send it again, with your credentials if needed: `{command}`"
        refusal = BatchRefused(error.status, error.type, f"{what}: {error.detail}.{doubt} {advice}")
        refusal.events, refusal.path = events, path
        self._lose(refusal)

    def _close(self, turn: Optional[_Turn]) -> None:
        """Lets the ledger forget a writer after the idempotency window. If that fails, it does so after seven days."""
        backlog = self._backlog
        # After a power cut, the writer's next batch may be there with its number, too.
        waiting = {each.numbered.writer for each in backlog.batches.copy().values() if each.numbered}
        if turn is None or turn.numbered.writer in waiting:
            return
        request = append_of(backlog.stream, []).request.adding({"Idempotency-Key": turn.numbered.key})
        with suppress(OSError, ScribeError):
            backlog.settle()
            answer = self._ask_briefly(request)
            # Only this answer can show a restore that came after the last batch.
            self._judge(answer, turn, None, f"a writer of stream {backlog.stream} was closed")

    def _ask_briefly(self, request: Request) -> Answer:
        """Asks each server, and the first one again: its failure may only be a connection that a restart has closed."""
        failover, deadline = self._writes.failover, monotonic() + CLOSING_SECONDS
        seconds, turns = _CLOSING_ATTEMPT_SECONDS, len(failover.servers)
        while True:
            try:
                return run(failover.once(request, seconds))
            except ScribeError:
                seconds, turns = min(seconds, deadline - monotonic()), turns - 1
                if seconds <= 0 or turns < 0:
                    raise
                run(failover.turn(0))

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
