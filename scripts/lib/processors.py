"""A host with any number of processors, for one process. Needs Linux and a C compiler, but no privileges.

A preloaded library answers the question for the count. The threads still share the real cores.
"""

from __future__ import annotations

from pathlib import Path

from local_nodes import shared_library

SHIM = r"""
#define _GNU_SOURCE
#include <sched.h>
int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *set) {
    CPU_ZERO_S(size, set);
    for (int n = 0; n < COUNT; n++) CPU_SET_S(n, size, set);
    return 0;
}
"""


def with_processors(place: Path, count: int) -> tuple[str, ...]:
    """Return a command that runs a program on such a host. It keeps what an earlier launcher has preloaded."""
    shim = shared_library(place / f"processors-{count}.so", f"#define COUNT {count}{SHIM}")
    return ("/bin/sh", "-c", 'LD_PRELOAD="${LD_PRELOAD:+$LD_PRELOAD:}$0" exec "$@"', str(shim))
