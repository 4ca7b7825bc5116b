"""State that a forked child must not share with its parent: connections, locks and writers."""

from __future__ import annotations

import os
from typing import Callable, Dict, Generic, Tuple, TypeVar

T = TypeVar("T")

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


def in_forked_children(call: Callable[[], None]) -> None:
    """Has each child that Python forks make this call first."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=call)


def _count_fork() -> None:
    global _forks
    _forks += 1


in_forked_children(_count_fork)
