"""Calls to a member over TLS, with an API key."""

from __future__ import annotations

import json
import socket
import ssl
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http.client import HTTPException, HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from journeys.report import expect

RECORDS = "/api/v1/records"
LOKI = "/api/loki/api/v1"
# With this, an entry of Loki's routes has its position and sender.
CATEGORIZED = {"X-Loki-Response-Encoding-Flags": "categorize-labels"}
UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
UPGRADE["Sec-WebSocket-Key"] = "A" * 22 + "=="
BROKEN = (OSError, HTTPException)


def url(path: str, **parameters: object) -> str:
    """Leave out what is None. `from_` is `from`."""
    return f"{path}?{urlencode({name.rstrip('_'): value for name, value in parameters.items() if value is not None})}"


@dataclass(frozen=True)
class Answer:
    """Status 0 is none, or a broken one; the body then has the error."""

    status: int
    body: bytes
    began: float
    ended: float = field(default_factory=time.monotonic)

    @property
    def secs(self) -> float:
        return self.ended - self.began

    @property
    def is_ok(self) -> bool:
        return 200 <= self.status < 300

    def json(self) -> Any:
        expect(self.is_ok, "a success", self)
        return json.loads(self.body)

    def __str__(self) -> str:
        return (
            f"{self.status or 'no answer'} after {self.secs:.3f} s: {self.body[:300].decode(errors='replace').strip()}"
        )


class Line:
    """A connection that another thread may hang up."""

    def __init__(self, door: Door, timeout: float) -> None:
        self.connection = HTTPSConnection(door.address, context=door.tls, timeout=timeout)
        self._key, self._timeout, self._is_hung_up = door.key, timeout, False
        self._socket: socket.socket | None = None

    def request(
        self, path: str, body: bytes | None = None, headers: Mapping[str, str] = {}, method: str = ""
    ) -> HTTPResponse:
        self.connection.connect()
        self._socket = self.connection.sock
        self.connection.sock.settimeout(self._timeout)
        if self._is_hung_up:
            raise ConnectionAbortedError("the caller has left")
        headers = {"Authorization": f"Bearer {self._key}", **headers}
        self.connection.request(method or ("GET" if body is None else "POST"), path, body, headers)
        return self.connection.getresponse()

    def call(self, path: str, body: bytes | None = None, headers: Mapping[str, str] = {}, method: str = "") -> Answer:
        began = time.monotonic()
        with closing(self):
            try:
                response = self.request(path, body, headers, method)
                return Answer(response.status, response.read(), began)
            except BROKEN as error:
                return Answer(0, type(error).__name__.encode(), began)

    def hang_up(self) -> None:
        self._is_hung_up = True
        if self._socket:
            with suppress(OSError):
                # Not the method of the TLS socket, which would take its state from under the reading thread.
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        self.connection.close()


@dataclass(frozen=True)
class Door:
    """A member as the holder of one key sees it."""

    address: str
    key: str
    ca: Path
    tls: ssl.SSLContext
    timeout: float

    def line(self, timeout: float | None = None) -> Line:
        return Line(self, timeout or self.timeout)

    def call(self, path: str, body: bytes | None = None, headers: Mapping[str, str] = {}) -> Answer:
        """Send a GET, or a POST of the body."""
        return self.line().call(path, body, headers)

    def pages(self, **parameters: object) -> Iterator[Answer]:
        """Follow the pages of records to their end, or to the first refusal."""
        onward, limit = ("to", "from_") if parameters.get("order") == "desc" else ("from_", "to")
        while True:
            yield (answer := self.call(url(RECORDS, **parameters)))
            if not answer.is_ok:
                return
            page, is_by_time = answer.json(), parameters.get("by") == "time"
            if page["cursor"] is None if is_by_time else page["next"] == page["end"]:
                return
            parameters |= {"cursor": page["cursor"]} if is_by_time else {onward: page["next"], limit: page["end"]}

    def records(self, **parameters: object) -> list[Any]:
        """Return the records of all pages, none of which may be refused."""
        return [record for page in self.pages(**parameters) for record in page.json()["records"]]
