"""Other processors, a slow disk, or many cores in slow motion, for one process. Needs Linux and a C compiler.

All three preload simulated_host.c, so the program does not know of them. Their launchers can follow each other in one
command.
"""

from __future__ import annotations

import struct
import time
from pathlib import Path

from local_nodes import shared_library

NUMBER = struct.Struct("=q")


def launcher(place: Path, **variables: object) -> tuple[str, ...]:
    """Return a command that runs a program with the library. It keeps what an earlier launcher has preloaded."""
    library = shared_library(place / "simulated-host.so", Path(__file__).with_suffix(".c").read_text())
    preload = ("/bin/sh", "-c", 'LD_PRELOAD="${LD_PRELOAD:+$LD_PRELOAD:}$0" exec "$@"', str(library))
    return (*preload, "env", *(f"{name}={value}" for name, value in variables.items()))


def set_first_number(file: Path, number: int) -> None:
    with file.open("r+b") as opened:
        opened.write(NUMBER.pack(number))


def with_processors(place: Path, count: int) -> tuple[str, ...]:
    """Return a command whose program sees so many processors. Its threads still share the real cores."""
    return launcher(place, HOST_CORES=count)


class SlowDisk:
    """`launcher` is a command that runs a program on this disk. Each sync takes `sync_secs` beside its bytes.

    Reads, io_uring and writes that are never synced cost nothing.
    """

    def __init__(self, place: Path, name: str, bytes_per_sec: int = 0, sync_secs: float = 0) -> None:
        self._shared = place / f"slow-disk-{name}"
        self._shared.write_bytes(NUMBER.pack(bytes_per_sec) + NUMBER.pack(0))
        self.launcher = launcher(place, HOST_DISK=self._shared, HOST_SYNC_US=round(sync_secs * 1e6))

    def limit(self, bytes_per_sec: int | None) -> None:
        """Take effect at once, also for writes that are waiting."""
        if not self.written():
            raise RuntimeError("no write has passed the slow disk: the program has to be linked dynamically with glibc")
        set_first_number(self._shared, bytes_per_sec or 0)

    def written(self) -> int:
        return int(NUMBER.unpack_from(self._shared.read_bytes(), NUMBER.size)[0])


class SlowMotion:
    """Hosts with so many cores, whose work, clocks and slow disks take `factor` times as long after `begin`.

    A real rate times `factor` is the simulated rate. The model has no priorities, shared caches, wake-up times or
    network delay, and it overcharges small requests. It needs perf_event_open, which most containers forbid.
    """

    def __init__(self, place: Path, cores: int, factor: int) -> None:
        self._shared = place / "slow-motion"
        self._shared.write_bytes(bytes(3 * NUMBER.size))
        self.launcher = launcher(place, HOST_CORES=cores, HOST_SLOWDOWN=factor, HOST_MOTION=self._shared)

    def begin(self) -> None:
        set_first_number(self._shared, time.monotonic_ns())

    def lost_share(self) -> float:
        """Return the part of the work that the real machine did too late. A result is too low by up to that."""
        _, worked, lost = struct.unpack("=3q", self._shared.read_bytes())
        return float(lost / max(worked, 1))
