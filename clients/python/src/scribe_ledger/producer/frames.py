"""The bytes of a spool's files, which the clients in other languages share. No I/O.

::

    u32 length | u32 !length | u32 crc32(event) | event          little-endian, one frame after the other

The complement tells a frame that is cut off from a length that is damaged.
"""

from __future__ import annotations

import re
from struct import Struct
from typing import List, NamedTuple, Optional
from zlib import crc32

from ..records import _VALUE_BYTES_MAX

HEAD = Struct("<III")
HEAD_BYTES = HEAD.size
ALL_BITS = 0xFFFFFFFF

#: A disk writes so many bytes, or none.
_SECTOR_BYTES = 512

#: The top bytes of a length of at most 64 MiB, and of its complement.
_POSSIBLE_HEAD = re.compile(rb"(?=...[\x00-\x04]...[\xfb-\xff])", re.DOTALL)


class Content(NamedTuple):
    """What a file holds."""

    #: Those of all intact frames.
    events: List[bytes]
    #: The length of the file without a torn tail.
    size: int
    is_damaged: bool


def frame_of(event: bytes) -> bytes:
    """The frame of an event."""
    return HEAD.pack(len(event), len(event) ^ ALL_BITS, crc32(event)) + event


def read_frames(data: bytes, may_be_torn: bool) -> Content:
    """Reads a file. A torn tail, as a kill or a power cut leaves it, is no damage if the file ``may_be_torn``."""
    events: List[bytes] = []
    at, is_damaged = 0, False
    while (at := _read_intact(data, at, len(data), events)) < len(data):
        end = _end_of_frame(data, at)
        if may_be_torn and _is_torn(data, at, end or at + HEAD_BYTES):
            return Content(events, at, is_damaged)
        is_damaged = True
        # An event may itself contain frames, so the search is only for a frame whose end is in doubt.
        at = end if end and (end == len(data) or _end_of_frame(data, end)) else _next_intact(data, at + 1)
    return Content(events, len(data), is_damaged)


def _is_torn(data: bytes, at: int, end: int) -> bool:
    """Whether the file ends within this frame, or in the zeros that a power cut leaves from there on."""
    written = len(data.rstrip(b"\0"))
    if end > len(data) or written <= at:
        return True
    # An event may end in zeros of its own, which must not hide that it is damaged.
    return written < end and (end < len(data) or written + -written % _SECTOR_BYTES < end)


def _read_intact(data: bytes, at: int, before: int, events: List[bytes]) -> int:
    """Adds the events of frames that begin ``before``, and gives where they end."""
    head, add, last = HEAD.unpack_from, events.append, min(before - 1, len(data) - HEAD_BYTES)
    while at <= last:
        length, complement, crc = head(data, at)
        end = at + HEAD_BYTES + length
        event = data[at + HEAD_BYTES : end]
        if crc32(event) != crc or len(event) + complement != ALL_BITS or len(event) != length:
            break
        add(event)
        at = end
    return at


def _end_of_frame(data: bytes, at: int) -> Optional[int]:
    """Where the frame that begins here says it ends; None if its length is not intact."""
    if at + HEAD_BYTES > len(data):
        return None
    length, complement, _ = HEAD.unpack_from(data, at)
    return at + HEAD_BYTES + length if length ^ complement == ALL_BITS and length <= _VALUE_BYTES_MAX else None


def _next_intact(data: bytes, start: int) -> int:
    heads = (found.start() for found in _POSSIBLE_HEAD.finditer(data, start))
    return next((at for at in heads if _end_of_frame(data, at) and _read_intact(data, at, at + 1, []) > at), len(data))
