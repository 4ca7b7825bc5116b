"""Requests over the standard library's ``http.client``: every call waits in its thread, and never suspends."""

from __future__ import annotations

import time
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from os import getpid
from typing import Any, Callable, Coroutine, Dict, List, Optional, Tuple

from .errors import NoAnswer
from .forks import PerProcess
from .transport import ANSWER_BYTES_MAX, Answer, Request, Server, Stream, T


def run(steps: Coroutine[Any, Any, T]) -> T:
    """Runs to its end what waits for nothing but a :class:`BlockingTransport`."""
    try:
        steps.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    steps.close()
    raise RuntimeError("a blocking client cannot wait for an event loop")


class _BlockingStream:
    def __init__(self, connection: HTTPConnection, response: HTTPResponse) -> None:
        self._connection = connection
        self._response = response
        self._pid = getpid()

    async def read(self, timeout: float) -> bytes:
        if self._pid != getpid():
            raise NoAnswer("the stream belongs to the parent process")
        try:
            if self._connection.sock:
                self._connection.sock.settimeout(timeout)
            return self._response.read1(1 << 20)
        except (OSError, HTTPException, ValueError) as error:
            raise NoAnswer(f"the stream was interrupted: {error}") from error

    def close(self) -> None:
        self._response.close()
        self._connection.close()


class BlockingTransport:
    """Keeps connections for the next call. May be used by several threads at once."""

    def __init__(self) -> None:
        self._idle: PerProcess[Dict[Server, List[HTTPConnection]]] = PerProcess(dict)

    async def exchange(self, server: Server, request: Request, timeout: float) -> Answer:
        connection, response = self._send(server, request, timeout)
        return self._whole(server, connection, response)

    async def open(self, server: Server, request: Request, timeout: float) -> Tuple[Answer, Optional[Stream]]:
        connection, response = self._send(server, request, timeout)
        if response.status != 200:
            return self._whole(server, connection, response), None
        return Answer(response.status, {}, b""), _BlockingStream(connection, response)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def work(self, task: Callable[[], T]) -> T:
        return task()

    async def close(self) -> None:
        for server in list(self._idle.get()):
            self._drop(server)

    def _send(self, server: Server, request: Request, timeout: float) -> Tuple[HTTPConnection, HTTPResponse]:
        idle = self._idle.get().setdefault(server, [])
        try:
            connection = idle.pop()
        except IndexError:
            connection = _connect(server)
        try:
            connection.timeout = timeout
            if connection.sock:
                connection.sock.settimeout(timeout)
            connection.request(request.method, request.path, request.body or None, dict(request.headers))
            return connection, connection.getresponse()
        except (OSError, HTTPException) as error:
            connection.close()
            # The others were opened to the same process.
            self._drop(server)
            raise NoAnswer(f"no answer from {server.url}: {error or type(error).__name__}") from error

    def _whole(self, server: Server, connection: HTTPConnection, response: HTTPResponse) -> Answer:
        try:
            body = _body(response)
        except (OSError, HTTPException) as error:
            connection.close()
            raise NoAnswer(f"the answer of {server.url} was interrupted: {error}") from error
        if response.isclosed() and not response.will_close:
            self._idle.get().setdefault(server, []).append(connection)
        else:
            connection.close()
        return Answer(response.status, {name.lower(): value for name, value in response.getheaders()}, body)

    def _drop(self, server: Server) -> None:
        for connection in self._idle.get().pop(server, []):
            connection.close()


def _body(response: HTTPResponse) -> bytes:
    """The whole body. Python 3.9 clears as much memory as it is told to read, whatever comes."""
    if response.length is not None:
        if response.length > ANSWER_BYTES_MAX:
            raise HTTPException("it is too long")
        return response.read()
    body = bytearray()
    while piece := response.read(1 << 20):
        body += piece
        if len(body) > ANSWER_BYTES_MAX:
            raise HTTPException("it is too long")
    return bytes(body)


def _connect(server: Server) -> HTTPConnection:
    if server.tls:
        return HTTPSConnection(server.host, server.port, context=server.tls)
    return HTTPConnection(server.host, server.port)
