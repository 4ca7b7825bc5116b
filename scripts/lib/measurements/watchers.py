"""Watchers that receive nothing, each on a connection of its own."""

from __future__ import annotations

import json
import socket
from contextlib import ExitStack

from journeys import wires
from journeys.flood_cases import b64
from journeys.protocols import nested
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


def sse(connection: socket.socket, number: int) -> None:
    connection.sendall(f"GET /api/v1/watch?prefix=idle/{number}/ HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    receive(connection, b": next")


def grpc(connection: socket.socket, number: int) -> None:
    watch, tally = wires.grpc("/scribe.v1.Kv/Watch", nested(2, f"idle/{number}/")), wires.Tally()
    wire = wires.Http2(wires.Caller([watch]), "", tally)
    connection.sendall(wire.output())
    while not tally.statuses and (piece := connection.recv(4096)):
        wire.take(piece)
        connection.sendall(wire.output())
    if not tally.statuses[200] or wire.is_over:
        raise ConnectionError(tally)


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

    results = compare({kind: kind for kind in ["none", *chosen(kinds, known)]}, rounds, measure)
    for kind in chosen(kinds, known):
        judge((ratio := results[kind]["CPU s"].ratio) <= 1.2, f"{kind}: {ratio:.2f} times the CPU time (at most 1.2)")
