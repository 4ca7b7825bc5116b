"""The batches that wait for the ledger, in a directory that processes of any of the clients' languages may share.

::

    OWNER.lock                              held while the owner lives
    v1@CREATED-ID@OWNER@STREAM/             a part: the batches of one process. Adopting it renames it
        INDEX.events                        a batch that is being filled, or waits
        INDEX.WRITER.NUMBER.SENT.KNOWN.batch
                                            the same file once it has a number, and may have been sent
    refused/SENT-STREAM-ID-INDEX.batch      the body of a request that the ledger has refused for good
    refused/SENT-STREAM-ID-INDEX.damaged    a file as it was found

A name is all the state that a batch has, so each step is one rename or one unlink.
"""

from __future__ import annotations

import os
import re
import threading
from contextlib import contextmanager, suppress
from io import BytesIO, FileIO
from pathlib import Path
from secrets import token_hex
from time import monotonic, time
from typing import BinaryIO, Dict, Iterator, List, Optional, Set

from ..errors import ScribeError
from ..writes import Numbered
from .backlog import OWN, Backlog, Batch, Place, Released
from .frames import Content, frame_of
from .owners import Owner, is_dead, remove_if_dead

_PART = re.compile(r"v1@(?P<part>\d{13}-[0-9a-f]{8})@(?P<owner>[0-9a-f]{16})@(?P<stream>.+)")
_ANY_PART = re.compile(r"v\d+@(?:.*@(?P<owner>[0-9a-f]{16})(?:@|$))?.*")
_LOCK = re.compile(r"([0-9a-f]{16})\.lock")
_FILE = re.compile(r"(\d{12})\.(?:events|([0-9a-f]{32})\.([1-9]\d*)\.(\d+)\.(\d+)\.batch)")

#: The producer of another stream gets so long to start, before its parts are reported as left.
_LEFT_SECONDS = 5.0

#: How long a closing producer waits for a disk that hangs.
_RELEASE_SECONDS = 5.0


class _File(Batch):
    """A batch on disk."""

    def __init__(self, place: Place, path: str, file: BinaryIO) -> None:
        super().__init__(place, file)
        self.path = path
        self.synced_bytes = 0

    def _close(self) -> None:
        self.file.close()


class Spool(Backlog):
    """The batches of one producer in one process, and those that it has adopted."""

    path: str
    # The syncs and the request of a batch cost as much CPU time as 300 events.
    interval_seconds = 0.4

    def __init__(self, stream: str, bytes_max: int, path: str) -> None:
        super().__init__(stream, bytes_max)
        self.path = path
        self._owner = Owner(path)
        self._own = self._folder_of(f"{int(time() * 1000):013}-{token_hex(4)}")
        #: The folders with a name that a power cut could lose.
        self._unsynced: Set[str] = set()
        #: The folder of the last removal, unless that is durable.
        self._unsettled: Optional[str] = None
        #: When each part was first found that this producer cannot send; infinite once it is reported.
        self._left: Dict[str, float] = {}
        self._is_vacated = False
        self._adopting = threading.RLock()
        self._changing = threading.RLock()

    def open(self) -> None:
        missing, folder = [], self._own
        while not os.path.exists(folder):
            missing.append(folder := os.path.dirname(folder))
        self._unsynced.update(missing)
        os.makedirs(self.path, 0o700, exist_ok=True)
        # The lock is held before a part names its owner.
        self._owner.hold()
        with suppress(FileExistsError):
            os.mkdir(self._own, 0o700)
        self._is_vacated = False

    def _create(self, place: Place) -> Batch:
        path = os.path.join(self._own, f"{place[1]:012}.events")
        try:
            return _File(place, path, FileIO(path, "x", opener=_open_private))
        except FileNotFoundError:
            self.open()
            return _File(place, path, FileIO(path, "x", opener=_open_private))

    def _read(self, batch: Batch) -> Content:
        assert isinstance(batch, _File)
        with self._change():
            batch.data = Path(batch.path).read_bytes()
            content, size = super()._read(batch), len(batch.data)
            if content.size < size:
                # In a file with a number, a torn tail would be damage.
                os.truncate(batch.path, content.size)
                batch.size, batch.synced_bytes = content.size, 0
            return content._replace(is_damaged=True) if size < batch.size else content

    def number(
        self, batch: Batch, numbered: Numbered, now: float, known_at: float, events: List[bytes]
    ) -> Optional[ScribeError]:
        assert isinstance(batch, _File)
        times = f"{int(now * 1000)}.{int(known_at * 1000)}"
        name = f"{batch.place[1]:012}.{numbered.writer}.{numbered.number}.{times}.batch"
        report = None
        with self._change():
            folder = os.path.dirname(batch.path)
            # Otherwise a power cut could leave two parts, for two adopters, with batches of one writer.
            if self._unsettled != folder:
                self.settle()
            try:
                _sync(batch.path)
                batch.synced_bytes = batch.size
                if batch.numbered != numbered:
                    os.rename(batch.path, os.path.join(folder, name))
            except FileNotFoundError:
                report = ScribeError(
                    f"{batch.path} has vanished, so its events are sent from memory. They may be doubled if another "
                    "process has adopted them: let nothing else delete or move files in the spool"
                )
                self.open()
                os.makedirs(folder, 0o700, exist_ok=True)
                _write(os.path.join(folder, name), b"".join(map(frame_of, events)))
            if batch.numbered != numbered:
                batch.path = os.path.join(folder, name)
                super().number(batch, numbered, now, known_at, events)
            self._unsynced.add(folder)
            self._sync_folders()
            # From here on, whoever finds the batch sends it under this number.
            self._unsettled = None
        return report

    def set_aside(self, batch: Batch, kind: str, data: bytes) -> Optional[Path]:
        assert isinstance(batch, _File)
        part = os.path.basename(os.path.dirname(batch.path)).split("@")[1]
        sent_ms = int((batch.numbered_at or time()) * 1000)
        path = Path(self.path, "refused", f"{sent_ms}-{self.stream}-{part[14:]}-{batch.place[1]:012}.{kind}")
        with self._change():
            self.open()
            path.parent.mkdir(0o700, exist_ok=True)
            _write(str(path), data)
            self._unsynced.update([str(path.parent), self.path])
            self._sync_folders()
        return path

    def remove(self, batch: Batch) -> None:
        assert isinstance(batch, _File)
        with self._change():
            folder = os.path.dirname(batch.path)
            if self._unsettled != folder:
                self.settle()
            with suppress(FileNotFoundError):
                os.unlink(batch.path)
            self._unsettled = folder
            super().remove(batch)
            if batch.place[0] != OWN and not self._has_batches_of(batch.place[0]):
                self._remove_part(folder)

    def settle(self) -> None:
        with self._change():
            if self._unsettled:
                _sync(self._unsettled)
                self._unsettled = None

    def sync(self, spares_young: bool = False) -> None:
        if not self.batches:
            return
        with self._adopting:
            is_deleted = not (self.is_released or self._is_held())
        if is_deleted:
            # Later events have to go to a file that has a name.
            self.end(self._newest, _RELEASE_SECONDS)
        for batch in self.batches.copy().values():
            assert isinstance(batch, _File)
            if spares_young and monotonic() - batch.began < self.interval_seconds:
                continue
            # The size is read before the sync, and the newest batch may grow at any time.
            with suppress(FileNotFoundError):
                if batch.synced_bytes != (size := batch.size if batch.is_ended else os.stat(batch.path).st_size):
                    _sync(batch.path)
                    batch.synced_bytes = size
                    self._unsynced.add(os.path.dirname(batch.path))
        self._sync_folders()

    def adopt(self, is_last: bool = False) -> List[ScribeError]:
        with self._adopting:
            if self.is_released or self._is_vacated or not os.path.exists(self.path):
                return []
            self._is_held()
            names = sorted(os.listdir(self.path))
            named: Set[str] = set()
            freed: Set[str] = set()
            reports = []
            for name in names:
                if not (found := _PART.fullmatch(name) or _ANY_PART.fullmatch(name)):
                    continue
                owner = found["owner"]
                if owner and owner != self._owner.name and not is_dead(self.path, owner):
                    named.add(owner)
                elif found.re is _PART and found["stream"] == self.stream:
                    try:
                        self._adopt(name, found["part"])
                        freed.add(owner)
                    except OSError as error:
                        named.add(owner)
                        reports += self._leave(name, f"cannot be adopted ({error})", is_last)
                elif found.re is _PART and self._remove_part(os.path.join(self.path, name)):
                    freed.add(owner)
                else:
                    named.add(owner)
                    needs = f"a producer of stream {found['stream']}" if found.re is _PART else "a newer client"
                    reports += self._leave(name, f"waits for {needs}", is_last)
            for found in filter(None, map(_LOCK.fullmatch, names)):
                if found[1] not in named and found[1] != self._owner.name:
                    remove_if_dead(self.path, found[1], had_parts=found[1] in freed)
            return reports

    def vacate(self) -> None:
        with self.lock, self._adopting:
            if not self.batches:
                self._is_vacated = True
                self._remove_part(self._own)
                self._owner.release()

    def release(self) -> None:
        # A step that the sender has begun ends before another process can adopt its file.
        is_locked = self._changing.acquire(timeout=_RELEASE_SECONDS)
        try:
            if is_locked:
                with suppress(OSError):
                    self.sync()
            with self._adopting:
                super().release()
            if is_locked:
                self._remove_part(self._own)
                self._close_files()
                self._owner.release()
        finally:
            if is_locked:
                self._changing.release()

    def abandon(self) -> None:
        super().abandon()
        self._close_files()
        self._owner.forget()

    def _is_held(self) -> bool:
        """Whether the lock is still in its place. If not, puts it there again."""
        with suppress(FileNotFoundError):
            if self._owner.hold():
                return True
        self.open()
        return False

    def _adopt(self, name: str, part: str) -> None:
        folder = self._folder_of(part)
        if folder == self._own or self._has_batches_of(part):
            return
        batches: Dict[Place, Batch] = {}
        # Another process may be first.
        with suppress(FileNotFoundError):
            # The part of another user is left to that user.
            os.listdir(os.path.join(self.path, name))
            os.rename(os.path.join(self.path, name), folder)
            for found in filter(None, map(_FILE.fullmatch, os.listdir(folder))):
                batch = _File((part, int(found[1])), os.path.join(folder, found[0]), BytesIO())
                batch.end()
                batch.size, batch.may_be_torn = os.stat(batch.path).st_size, not found[2]
                if found[2]:
                    batch.numbered = Numbered(found[2], int(found[3]))
                    batch.numbered_at, batch.known_at = int(found[4]) / 1000, int(found[5]) / 1000
                batches[batch.place] = batch
            self._unsynced.add(self.path)
            self.batches.update(batches)
            self._newest.room = 0
            self.bell.ring()
            if not batches:
                self._remove_part(folder)

    def _has_batches_of(self, part: str) -> bool:
        return any(each == part for each, _ in self.batches.copy())

    def _leave(self, name: str, why: str, is_last: bool) -> List[ScribeError]:
        since = self._left.setdefault(name, monotonic())
        if since == float("inf") or not (is_last or monotonic() - since >= _LEFT_SECONDS):
            return []
        self._left[name] = float("inf")
        return [ScribeError(f"{os.path.join(self.path, name)} was left by a process that has ended, and {why}")]

    def _remove_part(self, folder: str) -> bool:
        """Removes a part if it is empty."""
        try:
            if self._unsettled == folder:
                _sync(folder)
            os.rmdir(folder)
        except OSError:
            return False
        return True

    def _close_files(self) -> None:
        for batch in self.batches.copy().values():
            batch.file.close()

    def _folder_of(self, part: str) -> str:
        return os.path.join(self.path, f"v1@{part}@{self._owner.name}@{self.stream}")

    def _sync_folders(self) -> None:
        with self._changing:
            for folder in self._unsynced.copy():
                self._unsynced.discard(folder)
                try:
                    # A parent of the spool may be closed to this user.
                    with suppress(PermissionError):
                        _sync(folder)
                except OSError:
                    self._unsynced.add(folder)
                    raise

    @contextmanager
    def _change(self) -> Iterator[None]:
        with self._changing:
            if self.is_released:
                raise Released
            yield


def _sync(path: str) -> None:
    """Syncs a file or a folder, if that is still there."""
    with suppress(FileNotFoundError):
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def _write(path: str, data: bytes) -> None:
    try:
        with open(path, "wb", opener=_open_private) as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
    except OSError:
        with suppress(OSError):
            os.unlink(path)
        raise
