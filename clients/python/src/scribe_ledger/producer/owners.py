"""Tells the living owners of a spool's parts from the dead, by ``OWNER.lock``.

Python and Rust hold a ``flock`` on a file of that name. Node.js listens on a socket of that name.
"""

from __future__ import annotations

import os
import socket
import stat
import sys
from contextlib import suppress
from secrets import token_hex
from time import time
from typing import Dict

if sys.platform != "win32":
    import fcntl

#: A lock that is free and younger than this may be about to be taken by its maker.
_MAKING_SECONDS = 10.0

_SOCKET_PATH_BYTES_MAX = 100


class Owner:
    """This process's name in a spool, and its lock."""

    def __init__(self, directory: str) -> None:
        self.name = token_hex(8)
        self._path = _lock_path(directory, self.name)
        #: The descriptor of each file that has been the lock, by its inode.
        self._held: Dict[int, int] = {}

    def hold(self) -> bool:
        """Takes the lock, also anew if somebody has deleted it. Says whether it was there."""
        was_there = True
        while True:
            with suppress(FileNotFoundError, KeyError):
                inode = os.stat(self._path).st_ino
                fcntl.flock(self._held[inode], fcntl.LOCK_EX)
                if os.stat(self._path).st_ino == inode:
                    return was_there
            was_there = False
            opened = os.open(self._path, os.O_RDWR | os.O_CREAT, 0o600)
            if self._held.setdefault(os.fstat(opened).st_ino, opened) != opened:
                os.close(opened)

    def release(self) -> None:
        """From here on, the owner is dead."""
        with suppress(OSError):
            os.unlink(self._path)
        self.forget()

    def forget(self) -> None:
        """Closes the descriptors. Unlocking in a forked child would unlock for the parent, too."""
        while self._held:
            os.close(self._held.popitem()[1])


def is_dead(directory: str, owner: str) -> bool:
    """In any doubt, an owner is alive."""
    path = _lock_path(directory, owner)
    try:
        if stat.S_ISSOCK(os.stat(path).st_mode):
            _connect(path)
            return False
        with open(path, "rb", buffering=0) as lock:
            # A shared lock does not make the owner look alive to another process that asks at the same time.
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            # Closing is not enough: a child that was forked meanwhile has the file open, too.
            fcntl.flock(lock, fcntl.LOCK_UN)
        return True
    except (FileNotFoundError, ConnectionRefusedError):
        return True
    except OSError:
        return False


def remove_if_dead(directory: str, owner: str, had_parts: bool) -> None:
    """Removes the lock of an owner that no part names."""
    path = _lock_path(directory, owner)
    with suppress(OSError):
        if (had_parts or time() - os.stat(path).st_mtime > _MAKING_SECONDS) and is_dead(directory, owner):
            os.unlink(path)


def _lock_path(directory: str, owner: str) -> str:
    return os.path.join(directory, f"{owner}.lock")


def _connect(path: str) -> None:
    directory, name = os.path.split(path)
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        if len(os.fsencode(path)) > _SOCKET_PATH_BYTES_MAX and os.path.isdir(f"/proc/self/fd/{descriptor}"):
            path = f"/proc/self/fd/{descriptor}/{name}"
        with socket.socket(socket.AF_UNIX) as probe:
            probe.setblocking(False)
            probe.connect(path)
    finally:
        os.close(descriptor)
