"""Callers that follow a stream from its start. Each event has to be the next one."""

from __future__ import annotations

import io
import json
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from http.client import HTTPResponse

from journeys.cluster import Cluster, Member
from journeys.oracle import Row, Stream, rows_of, rows_of_loki
from journeys.report import Failure, expect
from journeys.web import BROKEN, CATEGORIZED, LOKI, UPGRADE, Line, url

TEXT, CLOSE = 1, 8
# A tail is as patient as a client without a timeout: it is the member that has to end it.
FOR_EVER = 3_600


def open_websocket(line: Line, query: str, start_ns: int) -> HTTPResponse:
    return line.request(url(f"{LOKI}/tail", query=query, start=start_ns, limit=0), None, UPGRADE | CATEGORIZED)


def websocket_messages(source: io.BufferedReader) -> Iterator[bytes]:
    """End at a close frame or between two frames: Loki's client reconnects only if no close frame came."""

    def take(count: int) -> bytes:
        if len(taken := source.read(count)) < count:
            raise ConnectionResetError("a frame is incomplete")
        return taken

    while source.peek(1):
        first, length = take(2)
        payload = take(length if length < 126 else int.from_bytes(take(2 if length == 126 else 8), "big"))
        if first & 15 == CLOSE:
            return
        if first & 15 == TEXT:
            yield payload


class Tail:
    """How much of a stream a caller has received."""

    def __init__(self, name: str, stream: Stream) -> None:
        self.name, self.stream = f"{name} of {stream.name}", stream
        self.received, self.next_seq = 0, 0

    def take(self, rows: Sequence[Row]) -> None:
        for row in rows:
            self.stream.check_row(self.received, row)
            self.received, self.next_seq = self.received + 1, row.seq + 1

    def is_complete(self) -> bool:
        return self.received >= self.stream.acknowledged

    def progress(self) -> str:
        return f"{self.received} of {self.stream.acknowledged} events"


class Connected(Tail):
    """A tail over one connection at a time, which goes on where the last one ended."""

    def __init__(self, name: str, stream: Stream) -> None:
        super().__init__(name, stream)
        # The member and the time, while a connection is open.
        self.open_at: tuple[Member, float] | None = None
        self.has_ended_cleanly = False
        self._line: Line | None = None
        self._is_stopped = False

    def follow(self, member: Member) -> None:
        """Return when the connection ends or is refused."""
        self._line, self.has_ended_cleanly = member.door(self.stream.key).line(FOR_EVER), False
        if self._is_stopped:
            return None
        with suppress(*BROKEN), closing(self._line), closing(self.request(self._line)) as response:
            if response.status not in (101, 200):
                return expect(response.status == 503, "a tail, or 503", (response.status, response.read()))
            self.open_at = (member, time.monotonic())
            try:
                self.receive(response)
            finally:
                self.open_at = None
            self.has_ended_cleanly = True
        return None

    def stop(self) -> None:
        self._is_stopped = True
        if self._line:
            self._line.hang_up()

    def request(self, line: Line) -> HTTPResponse:
        raise NotImplementedError

    def receive(self, response: HTTPResponse) -> None:
        raise NotImplementedError


class Watch(Connected):
    """Server-sent events."""

    def __init__(self, stream: Stream, consistency: str | None = None) -> None:
        super().__init__(f"{consistency} watch" if consistency else "watch", stream)
        self._consistency = consistency

    def request(self, line: Line) -> HTTPResponse:
        prefix = f"{self.stream.name}/"
        return line.request(url("/api/v1/watch", prefix=prefix, from_=self.next_seq, consistency=self._consistency))

    def receive(self, response: HTTPResponse) -> None:
        rest = b""
        # Unlike readline(), read1() tells a broken transfer from its end.
        while piece := response.read1():
            *lines, rest = (rest + piece).split(b"\n")
            documents = [json.loads(line[5:]) for line in lines if line.startswith(b"data:")]
            # A member that has lost its leader ends the watch with a problem document.
            problems = [document for document in documents if "seq" not in document]
            expect(all(problem["status"] == 503 for problem in problems), "a watch ends only with 503", problems)
            self.take(rows_of(document for document in documents if "seq" in document))


class LokiTail(Connected):
    """Loki's WebSocket."""

    def __init__(self, stream: Stream) -> None:
        super().__init__("Loki's tail", stream)
        self._next_ns = time.time_ns() - 3_600 * 10**9

    def request(self, line: Line) -> HTTPResponse:
        return open_websocket(line, self.stream.selector, self._next_ns)

    def receive(self, response: HTTPResponse) -> None:
        for message in websocket_messages(response.fp):
            streams = json.loads(message)["streams"]
            self.take(rows_of_loki(streams))
            self._next_ns = max([self._next_ns, *(int(entry[0]) + 1 for each in streams for entry in each["values"])])


class Command(Tail):
    """`scribe`, which has to find another member by itself."""

    def __init__(self, cluster: Cluster, servers: Sequence[Member], stream: Stream, *arguments: str) -> None:
        super().__init__(f"scribe {' '.join(arguments)}", stream)
        command = cluster.command(servers, "--format=json", *arguments, "--stream", stream.name)
        self._process = cluster.spawn(self.name.replace(" ", "_"), command, stream.key, subprocess.PIPE)
        self._is_stopped = False

    def follow(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as printed:
            for line in printed:
                if line.endswith(b"\n"):
                    record = json.loads(line)
                    self.take(rows_of([record], has_senders="sender" in record))
        if not self._is_stopped:
            raise Failure(f"expected that it goes on; saw the exit code {self._process.wait()}")

    def stop(self) -> None:
        self._is_stopped = True
        self._process.kill()


CONNECTED: list[Callable[[Stream], Connected]] = [Watch, LokiTail]
COMMANDS = [("search", "--follow", "--since=0"), ("watch", "--from=0")]
