"""The batches that wait for the ledger, in memory. :mod:`.spool` keeps the same in files.

A signal handler or ``__del__`` can call ``send``, ``flush`` or ``close`` between any two steps of a ``send``, and
``KeyboardInterrupt`` can end it there. So the lock is reentrant, an event is added by one call into C, and that call
fails on a batch that has been ended meanwhile. No count of events or bytes has to be exact: the batch is the truth.
"""

from __future__ import annotations

import errno
import sys
import threading
import traceback
from contextlib import suppress
from io import BytesIO
from itertools import count
from pathlib import Path
from time import monotonic
from types import FrameType
from typing import BinaryIO, Dict, List, NoReturn, Optional, Tuple
from zlib import crc32

from ..errors import ScribeError, SpoolFull
from ..records import _VALUE_BYTES_MAX
from ..writes import Numbered
from .bells import ThreadBell
from .frames import ALL_BITS, HEAD, HEAD_BYTES, Content, read_frames
from .reports import framed

#: A batch stays below this size, unless it is one event.
BATCH_BYTES = 1 << 20

#: The ledger adds a key to each event, and a node with a low limit on requests must still take the batch.
_BATCH_EVENTS_MAX = 32 << 10

#: So many batches also keep their events as a list. That spares reading them, and survives the deletion of a spool.
_LISTED_BATCHES_MAX = 16

#: In the place of a part's name. It sorts after the names of adopted parts, which go first.
OWN = "own"

#: A part, and an index within it.
Place = Tuple[str, int]

_pack_head = HEAD.pack


class Released(Exception):
    """The producer is closed, and its batches may belong to another process by now."""


class Batch:
    """The events of one request. It takes events until it is ended, and never changes after that."""

    def __init__(self, place: Place, file: BinaryIO) -> None:
        self.place = place
        self.file = file
        self.began = monotonic()
        #: Bytes that ``append`` may write without looking at any limit.
        self.room = 0
        self.events_left = _BATCH_EVENTS_MAX
        #: Its bytes, once it is ended.
        self.size = 0
        self.is_ending = self.is_ended = False
        self.may_be_torn = False
        self.numbered: Optional[Numbered] = None
        #: The wall clock when it got its number.
        self.numbered_at = 0.0
        #: The wall clock when the ledger had last shown that it keeps the writer, or 0 if it never had.
        self.known_at = 0.0
        self.data = b""
        #: Its events, unless it is far back in the backlog, or their order is in doubt.
        self.listed: Optional[List[bytes]] = None

    def written(self) -> int:
        """Its bytes so far."""
        # Another thread may close the file meanwhile.
        with suppress(ValueError, OSError):
            return self.file.tell()
        return self.size

    def end(self) -> None:
        """Call it under the backlog's lock. It may be interrupted, and repeated."""
        self.room, self.is_ending = 0, True
        self.size = self.written()
        self._close()
        self.is_ended = True

    def _close(self) -> None:
        assert isinstance(self.file, BytesIO)
        try:
            self.data = self.file.getvalue()
        except ValueError:
            return
        self.file.close()


class Backlog:
    """The batches of one producer in one process."""

    #: The directory of the spool.
    path: Optional[str] = None
    #: The least time between two batches that are neither full nor flushed.
    interval_seconds = 0.0

    def __init__(self, stream: str, bytes_max: int) -> None:
        self.stream = stream
        self.lock = threading.RLock()
        #: Rings when a batch begins or ends.
        self.bell = ThreadBell()
        self.batches: Dict[Place, Batch] = {}
        self.is_closed = False
        self.is_released = False
        self._bytes_max = bytes_max
        self._indexes = count(1)
        self._newest = Batch((OWN, 0), BytesIO())
        self._newest.end()

    def append(self, event: bytes) -> None:
        """Adds an event, or raises without it."""
        length = len(event)
        if length > _VALUE_BYTES_MAX:
            raise ValueError(f"an event must be at most 64 MiB, not {length} bytes")
        # As frame_of, without the cost of the call.
        frame = _pack_head(length, length ^ ALL_BITS, crc32(event)) + event
        size = length + HEAD_BYTES
        lock = self.lock
        try:
            # `with` would add a twentieth to the cost of an event.
            lock.acquire()
            try:
                while True:
                    batch = self._newest
                    room = batch.room - size
                    if room < 0 or batch.events_left <= 0:
                        self._make_room(size)
                        continue
                    batch.room = room
                    batch.events_left -= 1
                    try:
                        written = batch.file.write(frame)
                    except ValueError:
                        if not batch.file.closed:
                            raise
                        batch.room = 0
                        continue
                    except OSError as error:
                        self._fail(error)
                    if written != size:
                        # Nothing may follow half a frame. The sender cuts it off.
                        batch.may_be_torn = True
                        batch.end()
                        raise self.unusable(OSError(errno.ENOSPC, "it has taken only a part of the event"))
                    listed = batch.listed
                    if listed is not None:
                        listed.append(event)
                        # Another event has come in between.
                        if batch.room != room:
                            batch.listed = None
                    return
            finally:
                lock.release()
        except BaseException:
            # The exception of a signal handler can come just after the locking, or just before the unlocking.
            if not _is_called_under_lock(sys._getframe()):
                with suppress(RuntimeError):
                    lock.release()
            raise

    def pending(self) -> int:
        """Bytes that are not acknowledged."""
        batches, newest = self.batches.copy(), self._newest
        newest_bytes = newest.written() if batches.pop(newest.place, None) else 0
        return newest_bytes + sum(each.size for each in batches.values())

    def first(self) -> Optional[Batch]:
        """The batch to send next."""
        batches = self.batches.copy()
        return batches[min(batches)] if batches else None

    def end(self, batch: Batch, seconds: float) -> bool:
        """Ends a batch, unless a ``send`` keeps the lock for so long. Says whether the batch is ended."""
        if not batch.is_ended and self.lock.acquire(timeout=seconds):
            try:
                batch.end()
            finally:
                self.lock.release()
        return batch.is_ended

    def close(self) -> None:
        """Takes no more events."""
        with self.lock:
            self.is_closed = True
            self._newest.end()

    def unusable(self, error: OSError) -> ScribeError:
        """The error of a call that the disk has failed."""
        if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
            return SpoolFull(f"the disk of the spool {self.path} is full ({error}): free some space")
        return ScribeError(f"cannot use the spool {self.path} ({error}): it must be a writable directory")

    def _fail(self, error: OSError) -> NoReturn:
        # The TimeoutError of a signal handler is not about the disk.
        if error.errno is None:
            raise error
        raise self.unusable(error) from error

    def _make_room(self, size: int) -> None:
        if self.is_closed:
            raise ScribeError(f"the producer of stream {self.stream} is closed")
        batch, pending = self._newest, self.pending()
        used = batch.written()
        if pending + size > self._bytes_max:
            raise SpoolFull(
                f"{framed(pending, self.stream)} wait for the ledger, and {size} more would exceed max_bytes "
                f"({self._bytes_max}): check that the ledger takes events, or raise max_bytes"
            )
        if batch.is_ending or batch.events_left <= 0 or (used and used + size >= BATCH_BYTES):
            batch.end()
            used = 0
            try:
                batch = self._create((OWN, next(self._indexes)))
            except OSError as error:
                self._fail(error)
            batch.listed = [] if len(self.batches) < _LISTED_BATCHES_MAX else None
            self.batches[batch.place] = self._newest = batch
            self.bell.ring()
            # A call that has interrupted this one may have begun a later batch, or closed the producer.
            if self.is_closed or max(self.batches.copy(), default=None) != batch.place:
                batch.end()
        batch.room = max(min(BATCH_BYTES - 1 - used, self._bytes_max - pending), size)

    # A spool does the rest on disk.

    def _create(self, place: Place) -> Batch:
        return Batch(place, BytesIO())

    def open(self) -> None:
        """Prepares for the first event."""

    def read(self, batch: Batch) -> Content:
        """What an ended batch holds. Raises ``FileNotFoundError`` if it is lost."""
        events = list(batch.listed or ())
        # An interrupted `send` may have written its event without listing it.
        if events and sum(map(len, events)) + HEAD_BYTES * len(events) == batch.size:
            return Content(events, batch.size, is_damaged=False)
        return self._read(batch)

    def _read(self, batch: Batch) -> Content:
        return read_frames(batch.data, batch.may_be_torn)

    def number(
        self, batch: Batch, numbered: Numbered, now: float, known_at: float, events: List[bytes]
    ) -> Optional[ScribeError]:
        """Binds a batch to a number, for whoever sends it later. Returns what is to be reported."""
        batch.numbered, batch.numbered_at, batch.known_at = numbered, now, known_at
        return None

    def set_aside(self, batch: Batch, kind: str, data: bytes) -> Optional[Path]:
        """Keeps bytes that the ledger will not get."""
        return None

    def remove(self, batch: Batch) -> None:
        """Forgets a batch that needs no more attempts."""
        self.batches.pop(batch.place, None)
        batch.data, batch.listed = b"", None

    def settle(self) -> None:
        """Makes the removals so far durable."""

    def adopt(self, is_last: bool = False) -> List[ScribeError]:
        """Takes over what dead processes have left. Returns what is to be reported."""
        return []

    def sync(self, spares_young: bool = False) -> None:
        """Makes the events so far durable. The sender is about to sync a young batch, unless it hangs."""

    def vacate(self) -> None:
        """Leaves nothing behind, if nothing waits. A later event is still taken."""

    def release(self) -> None:
        """Gives up the batches of a closed producer."""
        self.is_released = True
        self.bell.ring()

    def abandon(self) -> None:
        """In a forked child: lets go of the parent's batches, without touching them or any lock."""
        self.is_closed = self.is_released = True


def _is_called_under_lock(frame: FrameType) -> bool:
    """Whether this call has interrupted another one of a backlog, which may hold its lock."""
    callers = (caller for caller, _ in traceback.walk_stack(frame) if caller is not frame)
    return any(caller.f_globals.get("__name__") in (__name__, f"{__package__}.spool") for caller in callers)
