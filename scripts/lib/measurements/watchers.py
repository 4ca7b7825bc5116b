"""Watchers that receive nothing, each on a connection of its own."""

from __future__ import annotations

import base64
import json
import resource
import socket
from contextlib import ExitStack

from local_nodes import cpu_seconds, loadgen, new_nodes

from measurements.comparing import Figures, chosen, compare, judge


def receive(connection: socket.socket, expected: bytes, count: int = 1) -> None:
    received = b""
    while received.count(expected) < count:
        if not (piece := connection.recv(4096)):
            raise ConnectionError(received)
        received += piece


def post(connection: socket.socket, path: str, *messages: object) -> None:
    body = "".join(map(json.dumps, messages))
    connection.sendall(f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())


def b64(key: str) -> str:
    return base64.b64encode(key.encode()).decode()


def sse(connection: socket.socket, number: int) -> None:
    connection.sendall(f"GET /api/v1/watch?prefix=idle/{number}/ HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    receive(connection, b": next")


def grpc(connection: socket.socket, number: int) -> None:
    def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
        return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload

    def short(text: str) -> bytes:
        return bytes([len(text)]) + text.encode()

    fields = {":method": "POST", ":scheme": "http", ":authority": "localhost", ":path": "/scribe.v1.Kv/Watch"}
    fields["content-type"] = "application/grpc"
    headers = b"".join(b"\0" + short(name) + short(value) for name, value in fields.items())
    request = b"\x12" + short(f"idle/{number}/")
    connection.sendall(
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        + frame(4, 0, 0, b"")
        + frame(1, 4, 1, headers)
        + frame(0, 1, 1, len(request).to_bytes(5, "big") + request)
    )
    # The end of the head of a DATA frame on stream 1, and the start of a short message.
    receive(connection, b"\0\0\0\0\0\1\0\0\0\0")
    connection.sendall(frame(4, 1, 0, b""))


def etcd(connection: socket.socket, number: int) -> None:
    """Watch two keys, one on each side of the load's keys."""
    post(connection, "/v3/watch", *({"create_request": {"key": b64(f"{side}idle/{number}")}} for side in "!~"))
    receive(connection, b'"created"', 2)


def lock(connection: socket.socket, number: int) -> None:
    """Take a lock, and wait for it under a second lease."""
    for _ in range(2):
        post(connection, "/v3/lock/lock", {"name": b64(f"idle/{number}")})
    receive(connection, b'"key"')


def idle_watchers(*kinds: str, watchers: int = 1_000, records: int = 3_000_000, rounds: int = 5) -> None:
    """The CPU time that idle watchers add to a bulk load. The kinds are sse, grpc, etcd and lock."""
    known = {"sse": sse, "grpc": grpc, "etcd": etcd, "lock": lock}

    def measure(kind: str) -> Figures:
        with new_nodes(1) as (node,), ExitStack() as stack:
            for number in range(watchers if kind in known else 0):
                known[kind](stack.enter_context(socket.create_connection((node.host, node.port), 10)), number)
            before = cpu_seconds(node)
            loadgen("bulk", "--url", node.url, "--count", records)
            return {"CPU s": cpu_seconds(node) - before}

    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    results = compare({kind: kind for kind in ["none", *chosen(kinds, known)]}, rounds, measure)
    for kind in chosen(kinds, known):
        judge((ratio := results[kind]["CPU s"].ratio) <= 1.2, f"{kind}: {ratio:.2f} times the CPU time (at most 1.2)")
