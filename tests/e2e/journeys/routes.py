"""Asks a member for its routes: HTTP's from /openapi.json, and gRPC's and etcd's by reflection."""

from __future__ import annotations

import re
from collections.abc import Iterator

from journeys.cluster import Member
from journeys.flood import call_all
from journeys.protocols import GRPC_PATH, JSON, nested
from journeys.wires import GRPC, Call, Caller, Tally, grpc

REFLECTION = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
LIST_SERVICES = nested(7, "")


def routes_of(member: Member) -> list[str]:
    """Each is a method and a path, as in `GET /api/v1/kv/{key}` and `gRPC /scribe.v1.Kv/Get`."""
    paths = member.door().call("/openapi.json").json()["paths"]
    routes = [f"{method.upper()} {path}" for path, item in paths.items() for method in item if method != "parameters"]
    services = [name.decode() for name in below(reflect(member, [LIST_SERVICES]), 6, 1, 1)]
    for file in set(below(reflect(member, [nested(4, name) for name in services]), 4, 1)):
        for service in below([file], 6):
            name = b".".join([*below([file], 2), *below([service], 1)]).decode()
            if name in services:
                routes += [f"{GRPC} /{name}/{method.decode()}" for method in below([service], 2, 1)]
    # Reflection lists neither of these.
    return sorted({*routes, f"{GRPC} {GRPC_PATH}", f"{GRPC} {REFLECTION}"})


def bare_call(route: str) -> Call:
    """Return a call that gets as far as the check of its grant."""
    method, path = route.split()
    if method == GRPC:
        return grpc(path)
    return Call(method, re.sub(r"\{\w+\}", "1", path), b"{}" if method in ("POST", "PUT") else b"", JSON)


def reflect(member: Member, requests: list[bytes]) -> list[bytes]:
    tally, messages = Tally(), []
    tally.messages = rest = bytearray()
    call_all(member, member.cluster.admin, [Caller([grpc(REFLECTION, *requests)])], tally)
    while rest:
        end = 5 + int.from_bytes(rest[1:5], "big")
        messages.append(bytes(rest[5:end]))
        del rest[:end]
    return messages


def below(messages: list[bytes], *numbers: int) -> list[bytes]:
    """Follow the numbers of fields down through protobuf messages."""
    for wanted in numbers:
        messages = [content for message in messages for number, content in fields_of(message) if number == wanted]
    return messages


def fields_of(message: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the fields that have a length. Descriptors have only those, and varints."""
    at = 0

    def take_varint() -> int:
        nonlocal at
        at += 1
        return byte if (byte := message[at - 1]) < 128 else byte & 127 | take_varint() << 7

    while at < len(message):
        tag, value = take_varint(), take_varint()
        if tag & 7 == 2:
            yield tag >> 3, message[at : at + value]
            at += value
