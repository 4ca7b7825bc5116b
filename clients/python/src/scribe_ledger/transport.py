"""How requests travel. The client's logic is written once, as coroutines, and does not know which of these carries it.

A :class:`Transport` of :mod:`blocking` never suspends, so that its coroutines run to their end in one step.
"""

from __future__ import annotations

import re
import ssl
from dataclasses import dataclass, field
from os import PathLike
from typing import Callable, Dict, Mapping, Optional, Protocol, Tuple, TypeVar, Union
from urllib.parse import urlsplit

T = TypeVar("T")

#: Longest answer that is taken into memory: the largest page of a scan in base64, with room.
ANSWER_BYTES_MAX = 256 << 20


def tls_context(
    cacert: Union[str, PathLike[str], None],
    cert: Union[str, PathLike[str], None],
    cert_key: Union[str, PathLike[str], None],
) -> ssl.SSLContext:
    """A context from PEM files. Raises ValueError with the file that cannot be used."""
    if cert_key and not cert:
        raise ValueError("cert_key needs cert")
    try:
        context = ssl.create_default_context(cafile=cacert)
    except OSError as error:
        raise ValueError(f"cacert {cacert} is not a readable PEM file with certificates: {error}") from error
    if cert:
        try:
            # Without a password OpenSSL would ask for one on the terminal.
            context.load_cert_chain(cert, cert_key, password="")
        except OSError as error:
            files = f"cert {cert} and cert_key {cert_key or cert}"
            raise ValueError(f"{files} are not a PEM certificate with its unencrypted key: {error}") from error
    return context


@dataclass(frozen=True)
class Server:
    """Where a server is. ``tls`` is None for plain HTTP."""

    url: str
    host: str
    port: int
    tls: Optional[ssl.SSLContext]

    @staticmethod
    def parse(url: str, tls: Optional[ssl.SSLContext]) -> Server:
        """Reads ``http://HOST:PORT`` or ``https://HOST:PORT``."""
        parts = urlsplit(url.strip())
        is_plain = parts.path in ("", "/") and not (parts.query or parts.fragment or "@" in parts.netloc)
        if parts.scheme not in ("http", "https") or not parts.hostname or not is_plain:
            shown = re.sub(r"^(\w+://)?.*@", r"\1***@", url.strip())
            raise ValueError(f"{shown!r} is not a server URL: use http://HOST:PORT or https://HOST:PORT")
        is_secure = parts.scheme == "https"
        port = parts.port or (443 if is_secure else 80)
        context = tls or ssl.create_default_context() if is_secure else None
        return Server(url.strip().rstrip("/"), parts.hostname, port, context)


@dataclass(frozen=True)
class Request:
    """One request. Its path is encoded already."""

    method: str
    path: str
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""

    def adding(self, headers: Mapping[str, str]) -> Request:
        """The same request with these headers, too."""
        return Request(self.method, self.path, {**self.headers, **headers}, self.body)


@dataclass(frozen=True)
class Answer:
    """A whole answer; names of headers are in lower case."""

    status: int
    headers: Dict[str, str]
    body: bytes


class Stream(Protocol):
    """The body of an answer that has no end of its own."""

    async def read(self, timeout: float) -> bytes:
        """The next bytes; none at the end. Raises NoAnswer when it breaks off, or is silent for so long."""

    def close(self) -> None:
        """Ends it."""


class Transport(Protocol):
    """Carries requests, and waits."""

    async def exchange(self, server: Server, request: Request, timeout: float) -> Answer:
        """Sends a request and takes the whole answer. Raises NoAnswer."""

    async def open(self, server: Server, request: Request, timeout: float) -> Tuple[Answer, Optional[Stream]]:
        """As :meth:`exchange`, and leaves the body of a success to be read piece by piece."""

    async def sleep(self, seconds: float) -> None:
        """Waits."""

    async def work(self, task: Callable[[], T]) -> T:
        """Runs what may wait for a disk."""

    async def close(self) -> None:
        """Closes all connections."""
