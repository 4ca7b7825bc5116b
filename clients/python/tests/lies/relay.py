"""A relay in front of a node. A script decides what each request is answered with."""

from contextlib import closing, suppress
from dataclasses import dataclass, replace
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any, Callable, Dict, Optional

from nodes import Node

from .answers import Answer, kind_of
from .signing import cosigned

_HEADERS = ("idempotency-replayed", "scribe-start", "scribe-end", "scribe-seen", "scribe-writer")

#: A watch has no end, so the relay cuts it after this many records, and players stop there.
WATCHED = 3


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    headers: Dict[str, str]
    body: bytes

    @property
    def kind(self) -> str:
        return kind_of(f"{self.method} {self.path}")

    def send(self, node: Node) -> Answer:
        """The node's response. The relay stands in for a witness that cosigns at once."""
        if self.kind == "cosigned":
            note = cosigned(replace(self, path="/checkpoint").send(node).get("body"))
            return Answer(200, "application/json", {"headers": {}, "body": {"checkpoints": [note], "witnesses": []}})
        with closing(HTTPConnection(node.url.removeprefix("http://"), timeout=30)) as connection:
            connection.request(self.method, self.path, self.body or None, self.headers)
            response = connection.getresponse()
            content_type = response.headers["Content-Type"]
            is_watch = "event-stream" in content_type
            data = b"" if is_watch else response.read()
            while is_watch and data.count(b"}\n\n") < WATCHED:
                event = b"".join(iter(response.__next__, b"\n")) + b"\n"
                # The table of lies counts a watch's events, and each record has a cursor of its own.
                data += b"" if b"event: seen\n" in event else event
            headers = {name: response.headers[name] for name in _HEADERS if name in response.headers}
            return Answer.decode(self.kind, response.status, content_type, headers, data)


#: None breaks the connection.
Script = Callable[[Request], Optional[Answer]]


class Relay(ThreadingHTTPServer):
    script: Script
    #: Set when a script raised, which must not pass for a lie that was refused.
    has_failed = False

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        self.has_failed = True
        super().handle_error(request, client_address)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Relay

    def handle(self) -> None:
        with suppress(ConnectionResetError, BrokenPipeError):
            super().handle()

    def relay(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        headers = {name.lower(): value for name, value in self.headers.items()}
        headers.pop("accept-encoding", None)
        answer = self.server.script(Request(self.command, self.path, headers, body))
        if answer is None:
            self.close_connection = True
            return
        data = answer.encode()
        fields = {**answer.tree["headers"], "content-type": answer.content_type, "content-length": len(data)}
        head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        self.wfile.write(f"HTTP/1.1 {answer.status} Relayed\r\n{head}\r\n".encode() + data)

    do_GET = do_PUT = do_POST = do_DELETE = relay
