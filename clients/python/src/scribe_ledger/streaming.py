"""Requests over ``asyncio``'s streams: as much of HTTP/1.1 as a client of one kind of server needs."""

from __future__ import annotations

import asyncio
from os import getpid
from typing import Awaitable, Callable, Dict, List, Optional, Tuple

from .errors import NoAnswer
from .forks import PerProcess
from .transport import ANSWER_BYTES_MAX, Answer, Request, Server, Stream, T

_BROKEN = (OSError, EOFError, ValueError, asyncio.LimitOverrunError, asyncio.TimeoutError)


class _Connection:
    """One connection, and where the answer's body is that is being read."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._left: Optional[int] = 0
        self._is_chunked = False
        self.is_kept = True

    async def send(self, host: str, request: Request) -> Tuple[int, Dict[str, str]]:
        lines = [f"{request.method} {request.path} HTTP/1.1", f"Host: {host}"]
        lines += [f"{name}: {value}" for name, value in request.headers.items()]
        if request.body or request.method != "GET":
            lines.append(f"Content-Length: {len(request.body)}")
        self._writer.write("\r\n".join([*lines, "\r\n"]).encode("latin-1"))
        self._writer.write(request.body)
        await self._writer.drain()
        status, *fields = (await self._reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")[:-2]
        headers = {name.strip().lower(): value.strip() for name, _, value in (field.partition(":") for field in fields)}
        self._is_chunked = "chunked" in headers.get("transfer-encoding", "").lower()
        self._left = int(headers["content-length"]) if "content-length" in headers else None
        self.is_kept = "close" not in headers.get("connection", "").lower()
        return int(status.split(" ")[1]), headers

    async def piece(self) -> bytes:
        """The next bytes of the body; none at its end."""
        if self._is_chunked:
            length = int(await self._reader.readuntil(b"\r\n"), 16)
            if length > ANSWER_BYTES_MAX:
                raise ValueError("the answer is too long")
            return (await self._reader.readexactly(length + 2))[:-2]
        if self._left is None:
            self.is_kept = False
            return await self._reader.read(1 << 20)
        length, self._left = self._left, 0
        if length > ANSWER_BYTES_MAX:
            raise ValueError("the answer is too long")
        return await self._reader.readexactly(length)

    async def body(self) -> bytes:
        body = bytearray()
        while piece := await self.piece():
            body += piece
            if len(body) > ANSWER_BYTES_MAX:
                raise ValueError("the answer is too long")
        return bytes(body)

    def close(self) -> None:
        self._writer.close()


class _AsyncStream:
    def __init__(self, connection: _Connection) -> None:
        self._connection = connection
        self._pid = getpid()

    async def read(self, timeout: float) -> bytes:
        if self._pid != getpid():
            raise NoAnswer("the stream belongs to the parent process")
        try:
            return await asyncio.wait_for(self._connection.piece(), timeout)
        except _BROKEN as error:
            raise NoAnswer(f"the stream was interrupted: {error or type(error).__name__}") from error

    def close(self) -> None:
        if self._pid == getpid():
            self._connection.close()


class AsyncTransport:
    """Keeps connections for the next call. Belongs to one event loop."""

    def __init__(self) -> None:
        self._idle: PerProcess[Dict[Server, List[_Connection]]] = PerProcess(dict)

    async def exchange(self, server: Server, request: Request, timeout: float) -> Answer:
        async def whole() -> Answer:
            connection, status, headers = await self._send(server, request)
            return await self._whole(server, connection, status, headers)

        return await self._in_time(server, whole(), timeout)

    async def open(self, server: Server, request: Request, timeout: float) -> Tuple[Answer, Optional[Stream]]:
        async def begun() -> Tuple[Answer, Optional[Stream]]:
            connection, status, headers = await self._send(server, request)
            if status != 200:
                return await self._whole(server, connection, status, headers), None
            return Answer(status, headers, b""), _AsyncStream(connection)

        return await self._in_time(server, begun(), timeout)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def work(self, task: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(None, task)

    async def close(self) -> None:
        for server in list(self._idle.get()):
            self._drop(server)

    async def _in_time(self, server: Server, answer: Awaitable[T], timeout: float) -> T:
        try:
            return await asyncio.wait_for(answer, timeout)
        except _BROKEN as error:
            # The others were opened to the same process.
            self._drop(server)
            raise NoAnswer(f"no answer from {server.url}: {error or type(error).__name__}") from error

    async def _send(self, server: Server, request: Request) -> Tuple[_Connection, int, Dict[str, str]]:
        idle = self._idle.get().setdefault(server, [])
        connection = idle.pop() if idle else None
        if connection is None:
            connection = _Connection(*await asyncio.open_connection(server.host, server.port, ssl=server.tls))
        try:
            host = f"[{server.host}]" if ":" in server.host else server.host
            status, headers = await connection.send(f"{host}:{server.port}", request)
        except BaseException:
            connection.close()
            raise
        return connection, status, headers

    async def _whole(self, server: Server, connection: _Connection, status: int, headers: Dict[str, str]) -> Answer:
        try:
            body = await connection.body()
        except BaseException:
            connection.close()
            raise
        if connection.is_kept:
            self._idle.get().setdefault(server, []).append(connection)
        else:
            connection.close()
        return Answer(status, headers, body)

    def _drop(self, server: Server) -> None:
        for connection in self._idle.get().pop(server, []):
            connection.close()
