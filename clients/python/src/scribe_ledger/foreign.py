"""Tells a node's responses from those of a proxy in front of it, such as a sign-in or a maintenance page."""

from __future__ import annotations

import re

from .errors import ScribeError, ServerError
from .proof import Checkpoint
from .records import read_json

#: The start of a path, and fields of which its response has at least one.
_FIELDS = {
    "/api/v1/keys": {"keys"},
    "/api/v1/proofs/consistency": {"hashes", "to_root"},
    "/api/v1/proofs/inclusion/": {"siblings", "leaf"},
    "/api/v1/records/": {"seq", "op"},
}


def is_foreign_body(path: str, body: bytes) -> bool:
    """Whether a successful response is not even the kind of thing that the path has."""
    if path.startswith("/tile/"):
        # The length of each leaf begins with this byte, which no text has.
        return b"\0" not in body
    try:
        if path == "/checkpoint":
            Checkpoint.hearsay(body.decode())
            return False
        document = read_json(body)
    except (ScribeError, UnicodeDecodeError):
        return True
    return any(path.startswith(start) and fields.isdisjoint(document) for start, fields in _FIELDS.items())


def is_foreign_error(error: ServerError) -> bool:
    """Whether a redirect or a claim that something is missing lacks a node's problem document."""
    return re.fullmatch(r"http-(3..|400|404)", error.type) is not None
