"""HTTP servers in this process, which stand in for a bucket, a receiver of events or a relay."""

from __future__ import annotations

import sys
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any

from local_nodes import background


class Server(ThreadingTCPServer):
    """Serves on a free port until the stack ends."""

    daemon_threads, request_queue_size = True, 256

    def __init__(self, stack: ExitStack, handler: type[Handler], host: str = "127.0.0.1") -> None:
        super().__init__((host, 0), handler)
        self.url = f"http://{host}:{self.server_address[1]}"
        background(self.serve_forever, 0.05)
        stack.callback(self.server_close)
        stack.callback(self.shutdown)

    def handle_error(self, request: Any, client_address: Any) -> None:
        # Nodes and forwarders are killed in the middle of requests, and a verifier hangs up once it has its verdict.
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, client_address)


class Handler(BaseHTTPRequestHandler):
    """One connection, for many requests."""

    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def answer(self, status: int, headers: dict[str, str], body: bytes = b"", is_whole: bool = True) -> None:
        """An answer that is not whole announces one more byte than it has, and ends the connection."""
        self.send_response_only(status)
        for name, value in (headers | {"content-length": str(len(body) + (not is_whole))}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)
        self.close_connection |= not is_whole

    def log_message(self, format: str, *args: Any) -> None:
        pass
