"""One thread that drives thousands of connections to a member, without TLS, as the holder of one key."""

from __future__ import annotations

import heapq
import itertools
import selectors
import socket
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial

from journeys.cluster import Key, Member
from journeys.crew import Crew
from journeys.report import wait_for
from journeys.wires import GRPC, SLOW_BYTES_PER_SEC, Caller, Http1, Http2, Tally

# The member has to have this among its settings.
WITHOUT_TLS: dict[str, object] = {"security.tls.plain": "allow"}
# Between two reads of a slow reader, and before a caller begins again.
PAUSE_SECS = 0.1
# Callers begin again for this long, which outlasts the 3 s that a request waits for memory.
REPEAT_SECS = 4


class Connection:
    """A socket, and what is being said on it."""

    def __init__(self, caller: Caller, key: Key, tally: Tally) -> None:
        is_grpc = caller.calls[0].method == GRPC
        self.caller, self.socket = caller, socket.socket()
        self.wire = Http2(caller, key.secret, tally) if is_grpc else Http1(caller, key.secret, tally)
        self.rests, self.has_received = caller.reads_slowly and not is_grpc, False
        self.unsent = memoryview(self.wire.output())
        # A reset leaves no port in TIME_WAIT.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.rests:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 << 10)
        self.socket.setblocking(False)

    @property
    def events(self) -> int:
        return selectors.EVENT_READ | (selectors.EVENT_WRITE if self.unsent else 0)


class Flood:
    """Connects its callers in their order."""

    def __init__(self, member: Member, key: Key, callers: Sequence[Caller], tally: Tally) -> None:
        host, _, port = member.address.partition(":")
        self._address, self._key, self.tally = (host, int(port)), key, tally
        self._selector, self._order = selectors.DefaultSelector(), itertools.count()
        self._connections: set[Connection] = set()
        self._due: list[tuple[float, int, Callable[[], object]]] = []
        self.began = self._last_progress = time.monotonic()
        self._unconnected, self._unfinished = len(callers), len(callers)
        for caller in callers:
            self._after(0, partial(self._connect, caller))

    @property
    def is_connected(self) -> bool:
        return self._unconnected <= 0

    @property
    def is_finished(self) -> bool:
        return not self._unfinished

    @property
    def quiet_secs(self) -> float:
        """For how long nothing was sent, and no connection got its first bytes."""
        return time.monotonic() - self._last_progress

    def step(self) -> None:
        for _ in range(100):
            if self._due and self._due[0][0] <= time.monotonic():
                heapq.heappop(self._due)[2]()
        patience = min(0.02, self._due[0][0] - time.monotonic()) if self._due else 0.02
        for ready, events in self._selector.select(patience):
            self._serve(ready.data, events)

    def hang_up(self) -> None:
        self._selector.close()
        for connection in self._connections:
            connection.socket.close()

    def _after(self, secs: float, work: Callable[[], object]) -> None:
        heapq.heappush(self._due, (time.monotonic() + secs, next(self._order), work))

    def _connect(self, caller: Caller) -> None:
        self._connections.add(connection := Connection(caller, self._key, self.tally))
        connection.socket.connect_ex(self._address)
        self._unconnected -= 1
        self._listen(connection)

    def _listen(self, connection: Connection) -> None:
        self._selector.register(connection.socket, connection.events, connection)

    def _serve(self, connection: Connection, events: int) -> None:
        is_open, has_read = True, False
        if events & selectors.EVENT_WRITE and connection.unsent:
            # After a failure, the read finds the server's refusal, or the end.
            with suppress(OSError):
                connection.unsent = connection.unsent[connection.socket.send(connection.unsent) :]
                self._last_progress = time.monotonic()
        if events & selectors.EVENT_READ:
            is_open = has_read = self._receive(connection)
        connection.unsent = connection.unsent or memoryview(connection.wire.output())
        if not is_open:
            self._close(connection)
        elif has_read and connection.rests:
            self._selector.unregister(connection.socket)
            self._after(PAUSE_SECS, partial(self._listen, connection))
        else:
            self._selector.modify(connection.socket, connection.events, connection)

    def _receive(self, connection: Connection) -> bool:
        """Return whether the connection goes on."""
        try:
            received = connection.socket.recv(int(SLOW_BYTES_PER_SEC * PAUSE_SECS) if connection.rests else 1 << 18)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        if not connection.has_received:
            connection.has_received, self._last_progress = True, time.monotonic()
        connection.wire.take(received)
        return bool(received) and not connection.wire.is_over

    def _close(self, connection: Connection) -> None:
        self._selector.unregister(connection.socket)
        self._connections.remove(connection)
        connection.socket.close()
        if connection.caller.repeats and time.monotonic() < self.began + REPEAT_SECS:
            self._after(PAUSE_SECS, partial(self._connect, connection.caller))
        else:
            self._unfinished -= 1


@contextmanager
def flooding(member: Member, key: Key, callers: Sequence[Caller], tally: Tally | None = None) -> Iterator[Flood]:
    """All callers leave at the end of the block."""
    flood, crew = Flood(member, key, callers, tally or Tally()), Crew(member.cluster.run.report)
    crew.repeat("a flood", flood.step, 0)
    try:
        yield flood
    finally:
        crew.finish()
        flood.hang_up()


def call_all(member: Member, key: Key, callers: Sequence[Caller], tally: Tally | None = None) -> Tally:
    """Wait for all answers."""
    with flooding(member, key, callers, tally) as flood:
        wait_for(member.cluster.run.bounds.command, "all is answered", lambda: flood.is_finished, lambda: flood.tally)
    return flood.tally
