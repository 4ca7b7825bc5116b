"""Asks a client's servers in turn: until a call's timeout, or attempt by attempt for those that never give up."""

from __future__ import annotations

import ssl
from itertools import count
from random import random
from socket import gaierror
from time import monotonic
from typing import Callable, Mapping, Optional, Sequence, Tuple, Union

from .errors import REMOVALS, NoAnswer, PreconditionFailed, ScribeError, ServerError
from .records import read_json, read_loss
from .transport import Answer, Request, Server, Stream, Transport

PAUSE_SECONDS = 0.05
_PAUSE_SECONDS_MAX = 1.0

#: A hung server is left after so long. Each round in which all servers fail doubles that, up to the factor.
HUNG_SECONDS = 3.0
_PATIENCE_FACTOR_MAX = 16

#: A failure that lasts is told after so long, and then at each interval.
_TOLD_AFTER_SECONDS = 10.0
_TOLD_EVERY_SECONDS = 60.0

#: Failures to connect: the request has not left this machine.
_NOT_SENT = (ConnectionRefusedError, gaierror, ssl.SSLCertVerificationError)

#: Refusals that the ledger decides after it has looked up the idempotency key, so they hold for earlier attempts too.
_FINAL_STATUSES = (412, 422)

#: All members refuse alike, and for minutes.
TABLE_FULL = "idempotency-full"


class Failover:
    """The servers of a client, and the one in use."""

    def __init__(
        self, servers: Sequence[Server], headers: Mapping[str, str], transport: Transport, timeout: float
    ) -> None:
        self.servers = servers
        self.transport = transport
        self._headers = headers
        self._timeout = timeout
        self._server = 0

    @property
    def url(self) -> str:
        """That of the server in use. It never has a password."""
        return self.servers[self._server].url

    async def once(self, request: Request, seconds: float) -> Answer:
        """Asks only the server in use, and only once."""
        answer = await self.transport.exchange(self.servers[self._server], request.adding(self._headers), seconds)
        if not 200 <= answer.status < 300:
            raise _refusal(answer)
        return answer

    async def ask(
        self,
        request: Request,
        is_stream: bool = False,
        on_doubt: Optional[Callable[[], None]] = None,
        patience: Optional[float] = None,
    ) -> Tuple[Answer, Optional[Stream]]:
        """The first good answer of any server. Writes are named, and may be sent as often as it takes.

        ``on_doubt`` is called after each attempt that a server may still carry out. With ``patience``, each server has
        so many seconds, whatever the client's timeout is.
        """
        request = request.adding(self._headers)
        deadline = monotonic() + (patience * len(self.servers) if patience else self._timeout)
        # One that hangs leaves time for the others.
        patience = patience or self._timeout / (1 if len(self.servers) == 1 else 3)
        may_be_written = may_have_arrived = False
        refusal: Optional[ServerError] = None
        for attempt in count():
            server = self._server
            wait = _pause(attempt, len(self.servers))
            failure: Union[ServerError, NoAnswer]
            try:
                seconds = max(min(patience, deadline - monotonic()), 0.001)
                if is_stream:
                    answer, stream = await self.transport.open(self.servers[server], request, seconds)
                else:
                    answer, stream = await self.transport.exchange(self.servers[server], request, seconds), None
                if 200 <= answer.status < 300:
                    return answer, stream
                failure = refusal = _refusal(answer)
                if len(self.servers) == 1:
                    wait = max(wait, failure.retry_after or 0.0)
            except NoAnswer as error:
                failure = error
                # Nothing was sent, and waiting does not make the only server's certificate trusted.
                is_untrusted = isinstance(error.__cause__, ssl.SSLCertVerificationError)
                if is_untrusted and len(self.servers) == 1 and not may_be_written:
                    raise
            is_refused = False
            if isinstance(failure, ServerError):
                is_full = failure.type == TABLE_FULL
                is_refused = is_full or not failure.is_passing
                is_clear = is_refused and (failure.status < 500 or is_full)
                if is_clear and (failure.status in _FINAL_STATUSES or not may_have_arrived):
                    raise failure
            may_be_written |= _is_unclear(failure) and request.method != "GET"
            if leaves_doubt(failure):
                may_have_arrived = True
                if on_doubt:
                    on_doubt()
            # Partly by chance, so that many clients do not come at once.
            wait *= 0.5 + random()
            if is_refused or monotonic() + wait >= deadline:
                if may_be_written:
                    raise NoAnswer(f"{failure}: the write may have happened") from failure
                # The last attempt had only what was left of the time, so an earlier answer says more.
                raise refusal if refusal and monotonic() >= deadline else failure
            if self._server == server:
                self._server = (server + 1) % len(self.servers)
            if wait:
                await self.transport.sleep(wait)
        raise AssertionError("the loop has no end of its own")

    async def turn(self, seconds: float) -> None:
        """Turns to another server after a while."""
        self._server = (self._server + 1) % len(self.servers)
        await self.transport.sleep(seconds)


class Retries:
    """Paces the attempts at one request that is repeated for ever. No I/O."""

    def __init__(self, servers: int, last_seconds: float = 0.0) -> None:
        """``last_seconds`` is how long the request before took, which tells of a slow link or a busy ledger."""
        self._servers = servers
        self._factor = min(max(2 * last_seconds / HUNG_SECONDS, 1.0), _PATIENCE_FACTOR_MAX)
        self._began = monotonic()
        self._due = self._began + _TOLD_AFTER_SECONDS
        self._has_timed_out = self._was_told_at_once = False
        self._failures = 0

    def patience(self, body_bytes: int = 0) -> float:
        """Seconds that the next attempt may take."""
        return (HUNG_SECONDS + body_bytes / 1e6) * self._factor

    def fail(self, seconds: float) -> float:
        """Counts an attempt that has failed after ``seconds``, and gives the pause before the next."""
        pause = _pause(self._failures, self._servers) * (0.5 + random())
        self._failures += 1
        self._has_timed_out |= seconds >= self.patience()
        if self._has_timed_out and self._failures % self._servers == 0:
            self._factor, self._has_timed_out = min(2 * self._factor, _PATIENCE_FACTOR_MAX), False
        return pause

    def is_to_be_told(self, at_once: bool = False) -> bool:
        """Whether to tell the user of the failure now. ``at_once`` spares only the first wait."""
        if monotonic() < self._due and (self._was_told_at_once or not at_once):
            return False
        self._was_told_at_once |= at_once
        self._due = monotonic() + _TOLD_EVERY_SECONDS
        return True

    @property
    def seconds(self) -> int:
        """How long the attempts have gone on."""
        return round(monotonic() - self._began)


def leaves_doubt(failure: BaseException) -> bool:
    """Whether a server may have carried out an attempt that failed so, or may still do that."""
    return _is_unclear(failure) and not isinstance(failure.__cause__, _NOT_SENT)


def _is_unclear(failure: BaseException) -> bool:
    return not isinstance(failure, ServerError) or failure.status in (500, 502, 504)


def _pause(attempt: int, servers: int) -> float:
    """Each server is asked at once before one is asked again. A first failure may only be a closed connection."""
    return 0.0 if attempt < servers else min(PAUSE_SECONDS * 2.0 ** min(attempt, 8), _PAUSE_SECONDS_MAX)


def _refusal(answer: Answer) -> ServerError:
    """What a server, or whatever stands before it, says against a request."""
    try:
        problem = read_json(answer.body)
    except ScribeError:
        problem = {}
    name = str(problem.get("type") or f"http-{answer.status}").rsplit("/", 1)[-1]
    if name == "history-lost" and (loss := read_loss(problem)):
        return loss
    # Loki's routes explain a bad query in plain text.
    text = answer.body[: 2_000 if answer.headers.get("content-type", "").startswith("text/plain") else 200]
    detail = str(problem.get("detail") or problem.get("title") or text.decode(errors="replace").strip())
    wait = problem.get("retry_after_ms")
    header = answer.headers.get("retry-after", "")
    seconds = wait / 1000 if isinstance(wait, (int, float)) else float(header) if header.isdigit() else None
    kind = PreconditionFailed if answer.status == 412 else REMOVALS.get(name, ServerError)
    return kind(answer.status, name, detail, seconds)
