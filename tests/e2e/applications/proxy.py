"""Stands between one application and the ledger, and treats each write by a rule."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Optional

from journeys.report import wait_for
from local_nodes import Connection, background

from applications.ledger import PATIENCE_SECS, Member


@dataclass(frozen=True)
class Request:
    """The names of its headers are in lower case."""

    method: str
    path: str
    headers: dict[str, str]
    body: bytes


@dataclass(frozen=True)
class Answer:
    """What the application gets. Where a rule gives none, the proxy closes the connection."""

    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


Rule = Callable[["Proxy", Request], Optional[Answer]]


def deliver(proxy: Proxy, request: Request) -> Answer | None:
    member = proxy.member
    with suppress(OSError, HTTPException), closing(Connection(member.host, member.port, PATIENCE_SECS)) as connection:
        connection.request(request.method, request.path, request.body or None, request.headers)
        answer = connection.getresponse()
        return Answer(answer.status, answer.read(), {name.lower(): text for name, text in answer.getheaders()})
    return None


def hold_request(proxy: Proxy, _: Request) -> None:
    """The ledger never sees the write."""
    proxy.hold()


def hold_answer(proxy: Proxy, request: Request) -> Answer | None:
    """The ledger stores the write, and the application never learns that."""
    answer = deliver(proxy, request)
    if not answer or answer.status != 200:
        return answer
    proxy.hold()
    return None


def hold_closing(proxy: Proxy, request: Request) -> Answer | None:
    """Batches pass. The ledger closes a writer, and the application never learns that."""
    is_batch = request.headers["idempotency-key"].endswith("/keep")
    return deliver(proxy, request) if is_batch else hold_answer(proxy, request)


class Proxy(ThreadingTCPServer):
    """Keeps a copy of each write in `writes`."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, member: Member, rule: Rule) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.member, self.rule = member, rule
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.writes: list[Request] = []
        self._holds, self._is_released = threading.Event(), threading.Event()
        background(self._accept)

    def _accept(self) -> None:
        while True:
            self.process_request(*self.get_request())

    def hold(self) -> None:
        self._holds.set()
        self._is_released.wait()

    def await_held(self, unless: Callable[[], bool] = bool) -> None:
        wait_for(PATIENCE_SECS, "the proxy gets the request to hold", lambda: self._holds.is_set() or unless())

    def release(self, rule: Rule = deliver) -> None:
        """Close the connections that are held, and go on by this rule."""
        self.rule = rule
        self._is_released.set()

    def close(self) -> None:
        self._is_released.set()
        self.socket.shutdown(socket.SHUT_RDWR)
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    """One connection of the application."""

    server: Proxy
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        # Applications are killed in the middle of a request.
        with suppress(OSError):
            super().handle()

    def relay(self) -> None:
        length = int(self.headers.get("Content-Length", 0))
        headers = {name.lower(): text for name, text in self.headers.items()}
        request = Request(self.command, self.path, headers, self.rfile.read(length))
        if len(request.body) < length:
            raise ConnectionResetError
        rule: Rule = deliver
        if request.method == "POST":
            self.server.writes.append(request)
            rule = self.server.rule
        if not (answer := rule(self.server, request)):
            raise ConnectionResetError
        self.send_response_only(answer.status)
        for name, text in (answer.headers | {"content-length": str(len(answer.body))}).items():
            if name != "transfer-encoding":
                self.send_header(name, text)
        self.end_headers()
        self.wfile.write(answer.body)

    do_GET = do_POST = relay
