"""State that a forked child must not share with its parent: connections, locks and writers."""

from __future__ import annotations

import mmap
import os
import sys
from contextlib import suppress
from typing import Callable, Dict, Generic, Optional, Tuple, TypeVar, Union

T = TypeVar("T")

#: Linux gives a child zeros in place of such memory. Python has no name for it.
_MADV_WIPEONFORK = 18

#: How many forks lie behind this process. A descendant can get the id of a process that has ended.
_forks = 0


class PerProcess(Generic[T]):
    """One value for each process, made on first use.

    A child keeps the parent's value alive and never touches it: closing an inherited asyncio connection would remove
    it from the parent's selector, too. Process ids also detect forks from C, which skip ``os.register_at_fork``.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values: Dict[Tuple[int, int], T] = {}

    def get(self) -> T:
        """The value of the calling process."""
        own = os.getpid(), _forks
        return self._values[own] if own in self._values else self._values.setdefault(own, self._make())


class _FlagByPid:
    def __init__(self) -> None:
        self._pid: Optional[int] = None

    def __getitem__(self, _: int) -> int:
        return self._pid == os.getpid()

    def __setitem__(self, _: int, is_set: int) -> None:
        self._pid = os.getpid() if is_set else None


def flag_until_fork() -> Union[mmap.mmap, _FlagByPid]:
    """A flag, at index 0, that is clear in every child, also after a fork from C.

    On Linux, reading it needs no system call, which would be a tenth of the cost of a producer's ``send``.
    """
    if sys.platform == "linux":
        with suppress(OSError):
            page = mmap.mmap(-1, mmap.PAGESIZE, mmap.MAP_PRIVATE)
            page.madvise(_MADV_WIPEONFORK)
            return page
    return _FlagByPid()


def in_forked_children(call: Callable[[], None]) -> None:
    """Has each child that Python forks make this call first."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=call)


def _count_fork() -> None:
    global _forks
    _forks += 1


in_forked_children(_count_fork)
