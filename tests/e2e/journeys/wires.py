"""Just enough of HTTP/1.1 and of gRPC over HTTP/2 for floods: the bytes to send, and the statuses that come back.

Nothing here touches a socket. Python's own client needs a thread for each connection, and has no HTTP/2.
"""

from __future__ import annotations

import re
import struct
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

GRPC = "gRPC"
SLOW_BYTES_PER_SEC = 100_000
DATA, HEADERS, RESET, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
HEADER_TABLE_SIZE, INITIAL_WINDOW_SIZE = 1, 4
FRAME_BYTES_MAX, FIRST_WINDOW, WINDOW_MAX = 1 << 14, (1 << 16) - 1, (1 << 31) - 1
# In HPACK: a change of the dynamic table's size to 0, and row 8 of the static table.
EMPTY_TABLE, STATUS_200 = b"\x20", b"\x88"
# From HPACK's Huffman code (RFC 7541, appendix B).
GRPC_STATUS = bytes.fromhex("889acac8b21234da8f")
DIGITS = ["00000", "00001", "00010", "011001", "011010", "011011", "011100", "011101", "011110", "011111"]
# Other codes of gRPC stand for themselves.
HTTP_STATUSES = {0: 200, 3: 400, 4: 408, 5: 404, 7: 403, 8: 429, 9: 409, 14: 503, 16: 401}


@dataclass(frozen=True)
class Call:
    """With the method `GRPC`, the body is a run of messages with their prefixes."""

    method: str
    path: str
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)


def grpc(path: str, *messages: bytes, headers: Mapping[str, str] = {}) -> Call:
    return Call(GRPC, path, b"".join(struct.pack(">BI", 0, len(each)) + each for each in messages or [b""]), headers)


@dataclass(frozen=True)
class Caller:
    """What one connection does. HTTP/1.1 sends its calls without waiting for answers, and gRPC as streams."""

    calls: Sequence[Call]
    # Reads `SLOW_BYTES_PER_SEC`, or in gRPC only the first window.
    reads_slowly: bool = False
    # Never sends the last byte of a body.
    stalls: bool = False
    # Begins again on a new connection after its last answer.
    repeats: bool = False
    # Leaves the connection open after its last answer.
    stays: bool = False


class Tally:
    """The statuses of a flood, as in HTTP, and the start of one answer with each."""

    def __init__(self) -> None:
        self.statuses: Counter[int] = Counter()
        self.samples: dict[int, bytes] = {}
        # Set this to collect gRPC's messages.
        self.messages: bytearray | None = None

    def add(self, status: int, answer: bytes = b"") -> None:
        self.statuses[status] += 1
        if status not in self.samples:
            self.samples[status] = answer.partition(b"\r\n\r\n")[2].partition(b"HTTP/1.1")[0]

    def __str__(self) -> str:
        return ", ".join(f"{count:,} x {status}" for status, count in sorted(self.statuses.items())) or "no answer yet"


class Http1:
    """One connection. The server closes it after the last answer."""

    def __init__(self, caller: Caller, key: str, tally: Tally) -> None:
        self.is_over, self._tally, self._unanswered = False, tally, len(caller.calls)
        self._parts: deque[bytes | memoryview] = deque()
        for number, call in enumerate(caller.calls, 1):
            headers = {"Host": "localhost", "Authorization": f"Bearer {key}", "Content-Length": len(call.body)}
            if "Transfer-Encoding" in call.headers:
                del headers["Content-Length"]
            if number == len(caller.calls) and not caller.stays:
                headers["Connection"] = "close"
            lines = "".join(f"{name}: {value}\r\n" for name, value in {**headers, **call.headers}.items())
            self._parts.append(f"{call.method} {call.path} HTTP/1.1\r\n{lines}\r\n".encode())
            self._parts.append(memoryview(call.body)[: -1 if caller.stalls else None])
        if sum(map(len, self._parts)) < 1 << 16:
            self._parts = deque([b"".join(self._parts)])

    def output(self) -> bytes | memoryview:
        """Return the next bytes to send, or none."""
        while self._parts:
            if part := self._parts.popleft():
                return part
        return b""

    def take(self, received: bytes) -> None:
        if self._unanswered:
            for found in re.finditer(rb"HTTP/1\.1 (\d{3}) ", received):
                self._unanswered -= 1
                self._tally.add(int(found[1]), received[found.end() : found.end() + 1000])


def frame(kind: int, flags: int, stream: int, payload: bytes | memoryview = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def grpc_status(block: bytes) -> int | None:
    """Find the status in a block of headers that uses no dynamic table."""
    if not (value := block.partition(GRPC_STATUS)[2]):
        return None
    bits = "".join(f"{byte:08b}" for byte in value[1 : 1 + (value[0] & 127)])
    code = "".join(str(DIGITS.index(digit)) for digit in re.findall("|".join(DIGITS), bits))
    return HTTP_STATUSES.get(int(code), int(code))


class Http2:
    """One connection. A call of gRPC counts as 200 from its first message on. Any other counts as 200 or as 503."""

    def __init__(self, caller: Caller, key: str, tally: Tally) -> None:
        self.is_over, self._caller, self._tally, self._received = False, caller, tally, bytearray()
        streams = {2 * number + 1: call for number, call in enumerate(caller.calls)}
        self._open, self._unanswered = set(streams), set(streams)
        self._bodies = {s: memoryview(call.body)[: -1 if caller.stalls else None] for s, call in streams.items()}
        # What may still be sent; stream 0 is the connection.
        self._windows, self._first_window = dict.fromkeys([0, *streams], FIRST_WINDOW), FIRST_WINDOW
        window = FIRST_WINDOW if caller.reads_slowly else WINDOW_MAX
        self._frames = [
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
            frame(SETTINGS, 0, 0, struct.pack(">HIHI", HEADER_TABLE_SIZE, 0, INITIAL_WINDOW_SIZE, window)),
            frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW_MAX - FIRST_WINDOW)),
        ]
        for stream, call in streams.items():
            fields = {":method": "POST", ":scheme": "http", ":authority": "localhost", ":path": call.path}
            fields |= {"content-type": "application/grpc", "authorization": f"Bearer {key}", **call.headers}
            block = "".join(f"\0{chr(len(name))}{name}{chr(len(value))}{value}" for name, value in fields.items())
            self._frames.append(frame(HEADERS, END_HEADERS, stream, block.encode("ascii")))

    def output(self) -> bytes | memoryview:
        """Return the next bytes to send, or none."""
        frames, self._frames = self._frames, []
        for stream, body in list(self._bodies.items()):
            for _ in range(4):
                if (length := min(len(body), FRAME_BYTES_MAX, self._windows[0], self._windows[stream])) <= 0:
                    break
                ends = length == len(body) and not self._caller.stalls
                frames.append(frame(DATA, END_STREAM if ends else 0, stream, body[:length]))
                self._windows[0] -= length
                self._windows[stream] -= length
                self._bodies[stream] = body = body[length:]
            if not body:
                del self._bodies[stream]
        return b"".join(frames)

    def take(self, received: bytes) -> None:
        self._received += received
        while len(self._received) >= (end := 9 + int.from_bytes(self._received[:3], "big")):
            kind, flags, stream = struct.unpack_from(">BBI", self._received, 3)
            self._take_frame(kind, flags, stream, bytes(self._received[9:end]))
            del self._received[:end]
        self.is_over = not self._open and not self._caller.stays

    def _take_frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == SETTINGS and not flags & ACK:
            window = dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW_SIZE, self._first_window)
            for each in self._bodies:
                self._windows[each] += window - self._first_window
            self._first_window = window
            self._frames.append(frame(SETTINGS, ACK, 0))
        elif kind == PING and not flags & ACK:
            self._frames.append(frame(PING, ACK, 0, payload))
        elif kind == WINDOW_UPDATE:
            self._windows[stream] += int.from_bytes(payload, "big")
        elif kind in (DATA, HEADERS, RESET):
            if kind == DATA and self._tally.messages is not None:
                self._tally.messages += payload
            status = grpc_status(payload) if kind == HEADERS else 200 if kind == DATA and payload else None
            if kind == HEADERS and self._caller.calls[stream // 2].method != GRPC:
                status = 200 if payload.lstrip(EMPTY_TABLE).startswith(STATUS_200) else 503
            if status and stream in self._unanswered:
                self._unanswered.remove(stream)
                self._tally.add(status)
            if kind == RESET or flags & END_STREAM:
                self._open.discard(stream)
                self._bodies.pop(stream, None)
