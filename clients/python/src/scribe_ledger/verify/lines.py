"""The lines of ``records.ndjson``. Each has one spelling, so that no other tool can read something else in it."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from dataclasses import replace
from json.encoder import encode_basestring
from typing import BinaryIO, NamedTuple, Optional

from ..errors import VerificationError
from ..proof import Leaf
from .clock import format_time, parse_time

#: In JSON, a byte of the longest value takes six at most.
_LINE_BYTES_MAX = 7 * (64 << 20)


class Line(NamedTuple):
    """A record, by its leaf. ``sender`` is empty if there is none."""

    leaf: Leaf
    sender: str
    #: The request that its mark names, if its value is erased.
    erased_by: Optional[int]
    key: bytes
    value: Optional[bytes]


class Lines:
    """A file that is read line by line."""

    def __init__(self, file: BinaryIO, name: str) -> None:
        self._file, self._name = file, name
        #: The current line with its newline; empty at the end of the file.
        self.text = b""
        self.number = 0
        self.advance()

    def advance(self) -> None:
        """Goes to the next line."""
        self.text = self._file.readline(_LINE_BYTES_MAX)
        self.number += 1

    def wrong(self, what: str) -> VerificationError:
        """An error about the current line."""
        return VerificationError(f"{self._name}: line {self.number}: {what}")

    def record(self, has_sender: bool, may_be_erased: bool = False) -> Line:
        """The current line as a record."""
        try:
            return _parse(self.text, has_sender, may_be_erased)
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
            why = f"no field {error}" if isinstance(error, KeyError) else str(error)[:200]
            raise self.wrong(f"the line was added or changed, and is not a valid record: {why}") from error


def _parse(text: bytes, has_sender: bool, may_be_erased: bool) -> Line:
    fields = json.loads(text.decode())
    seq, time_ms = fields["seq"], parse_time(fields["time"])
    if type(seq) is not int or not 0 <= seq < 2**64:
        raise ValueError("invalid seq")
    key = _bytes(fields["key"], fields["key_b64"])
    value = _bytes(fields["value"], fields["value_b64"]) if fields["op"] == "put" else None
    sender = (fields["sender"] or "") if has_sender else ""
    line = f'{{"seq":{seq},"time":"{format_time(time_ms)}","op":"{"delete" if value is None else "put"}"'
    mark = fields.get("erased") if may_be_erased and value is not None else None
    line += _fields("key", key) + _fields("value", None if mark else value)
    if has_sender:
        line += f',"sender":{encode_basestring(sender) if sender else "null"}'
    leaf, request = Leaf.of(seq, time_ms, key, value), None
    if mark:
        request, commit = mark["request"], bytes.fromhex(mark["value_sha256"])
        if type(request) is not int or len(commit) != 32:
            raise ValueError("invalid mark of an erasure")
        line += f',"erased":{{"request":{request},"value_sha256":"{commit.hex()}"}}'
        leaf = replace(leaf, value_commit=commit)
    if f"{line}}}\n".encode() != text:
        raise ValueError("its formatting (fields, escapes or line ending) differs")
    return Line(leaf, sender, request, key, value)


def _bytes(text: Optional[str], base64: Optional[str]) -> bytes:
    return (text or "").encode() if base64 is None else b64decode(base64)


def _fields(name: str, data: Optional[bytes]) -> str:
    """Base64 stands only for bytes that are not UTF-8."""
    text = base64 = "null"
    if data is not None:
        try:
            text = encode_basestring(data.decode())
        except UnicodeDecodeError:
            base64 = f'"{b64encode(data).decode()}"'
    return f',"{name}":{text},"{name}_b64":{base64}'
