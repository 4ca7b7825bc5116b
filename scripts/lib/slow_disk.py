"""A disk that takes only so many bytes a second, for one process. Needs Linux and a C compiler, but no privileges.

A preloaded library delays a direct write at once, and a buffered one when its descriptor is synced. Reads, io_uring and
writes that are never synced cost nothing.
"""

from __future__ import annotations

import struct
from pathlib import Path

from local_nodes import shared_library

# Writers take turns in pieces of 10 ms, so that a large write does not shut out the others. A writer that wakes late,
# or whose real write took time, may make up for 20 ms.
SHIM = r"""
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#define SECOND 1000000000LL
#define DESCRIPTORS 65536
static struct { _Atomic int64_t bytes_per_sec, written; } *disk;
static _Atomic int64_t busy_until;
static useconds_t sync_us;
static struct { _Atomic int64_t inode, bytes; } dirty[DESCRIPTORS];
__attribute__((constructor)) static void attach(void) {
    int fd = open(getenv("SLOW_DISK"), O_RDWR);
    disk = mmap(0, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (disk == MAP_FAILED) abort();
    close(fd);
    sync_us = atoi(getenv("SLOW_DISK_SYNC_US"));
}
static void take_turns(int64_t left) {
    for (int64_t rate; left && (rate = disk->bytes_per_sec);) {
        struct timespec at;
        clock_gettime(CLOCK_MONOTONIC, &at);
        int64_t piece = left < rate / 100 ? left : rate / 100;
        int64_t earliest = at.tv_sec * SECOND + at.tv_nsec - SECOND / 50, before = busy_until, end;
        do end = (before > earliest ? before : earliest) + piece * SECOND / rate;
        while (!atomic_compare_exchange_weak(&busy_until, &before, end));
        at = (struct timespec){end / SECOND, end % SECOND};
        while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, 0)) {}
        disk->written += piece;
        left -= piece;
    }
    disk->written += left;
}
static int is_file(int fd) {
    struct stat file;
    if (fd >= DESCRIPTORS || fstat(fd, &file) || !S_ISREG(file.st_mode)) return 0;
    if (atomic_exchange(&dirty[fd].inode, file.st_ino) != (int64_t)file.st_ino) dirty[fd].bytes = 0;
    return 1;
}
static void before_write(int fd, size_t n) {
    if (!is_file(fd)) return;
    int flags = fcntl(fd, F_GETFL);
    if (flags & (O_DIRECT | O_DSYNC)) take_turns(n);
    else dirty[fd].bytes += n;
    if (sync_us && flags & O_DSYNC) usleep(sync_us);
}
static void before_sync(int fd) {
    if (is_file(fd)) take_turns(atomic_exchange(&dirty[fd].bytes, 0));
    if (sync_us) usleep(sync_us);
}
ssize_t pwrite64(int fd, const void *from, size_t n, off64_t at) {
    before_write(fd, n);
    return syscall(SYS_pwrite64, fd, from, n, at);
}
ssize_t write(int fd, const void *from, size_t n) { before_write(fd, n); return syscall(SYS_write, fd, from, n); }
int fsync(int fd) { before_sync(fd); return syscall(SYS_fsync, fd); }
int fdatasync(int fd) { before_sync(fd); return syscall(SYS_fdatasync, fd); }
"""
NUMBER = struct.Struct("=q")


class SlowDisk:
    """`launcher` is a command that runs a program on this disk. Each sync takes `sync_secs` beside its bytes."""

    def __init__(self, place: Path, name: str, bytes_per_sec: int = 0, sync_secs: float = 0) -> None:
        shim, self._shared = shared_library(place / "slow-disk.so", SHIM), place / f"slow-disk-{name}"
        self._shared.write_bytes(NUMBER.pack(bytes_per_sec) + NUMBER.pack(0))
        sync_us = f"SLOW_DISK_SYNC_US={round(sync_secs * 1e6)}"
        self.launcher = ("env", f"LD_PRELOAD={shim}", f"SLOW_DISK={self._shared}", sync_us)

    def limit(self, bytes_per_sec: int | None) -> None:
        """Take effect at once, also for writes that are waiting."""
        if not self.written():
            raise RuntimeError("no write has passed the slow disk: the program has to be linked dynamically with glibc")
        with self._shared.open("r+b") as file:
            file.write(NUMBER.pack(bytes_per_sec or 0))

    def written(self) -> int:
        return int(NUMBER.unpack_from(self._shared.read_bytes(), NUMBER.size)[0])
