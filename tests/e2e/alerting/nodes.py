"""Nodes for scripts/alerts and for scenes with hanging disks, and the faults that can be done to them."""

from __future__ import annotations

import http.client
import os
import shutil
import subprocess
import threading
from collections.abc import Callable, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.request import urlopen

import local_nodes
from journeys.machine import FAKETIME
from local_nodes import BIN, Cluster, background, call_once, free_port, leader_first, shared_library, spawn, wait_until

from alerting.replay import Scrape, parse

ADMIN_KEY = "a-key-for-nodes-on-loopback-only"
CLOSED = {"security.auth.enabled": True, "security.auth.api_keys": [f"root:admin:{ADMIN_KEY}"]}
SMALL = {
    "wal.io": "buffered",
    "wal.file_bytes": "4MiB",
    "wal.disk_free_bytes_min": "16MiB",
    "storage.segment_size": "1MiB",
    "storage.tiering.archival_check_interval_secs": 1,
    "storage.tiering.age_threshold_secs": 0,
}

# While $HANG is a symbolic link, writes and syncs wait whose file is below the link's target; while $SLOW is one, each
# such sync takes 1.2 s. Syncs are left out: nothing here cuts the power.
SHIM = r"""
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
static int is_below(const char *link, int fd) {
    char below[4096], name[32], path[4096];
    ssize_t n = readlink(getenv(link), below, sizeof below);
    sprintf(name, "/proc/self/fd/%d", fd);
    return n > 0 && readlink(name, path, sizeof path) >= n && !memcmp(path, below, n);
}
static void hang(int fd) { while (is_below("HANG", fd)) usleep(20000); }
int fsync(int fd) { hang(fd); if (is_below("SLOW", fd)) usleep(1200000); return 0; }
int fdatasync(int fd) { return fsync(fd); }
ssize_t pwrite64(int fd, const void *from, size_t n, off64_t at) {
    hang(fd);
    return syscall(SYS_pwrite64, fd, from, n, at);
}
"""


def faketime() -> dict[str, str]:
    """Return the environment of a process whose wall clock can be faked."""
    if not FAKETIME:
        raise FileNotFoundError("libfaketime is not installed")
    return {"LD_PRELOAD": str(FAKETIME), "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


def flip_bit(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


class Node(local_nodes.Node):
    """One process with small files, a disk that can hang and a clock that can be wrong."""

    def __init__(self, place: Path, node_id: int) -> None:
        """Choose the ports; nothing runs yet."""
        super().__init__(place, node_id)
        self.api_key, self._clock = ADMIN_KEY, ""
        self.hang, self.slow = self.dir / "hang", self.dir / "slow"

    def launch(self, clock: str = "") -> None:
        """Start it with the disk's switches, or else with a clock that is off, as by "+3d"."""
        self._clock = clock
        self.spawn()

    def spawn(self, *flags: str) -> None:
        if self._clock:
            self.set_clock(self._clock)
            self.env = faketime() | {"FAKETIME_TIMESTAMP_FILE": str(self.dir / "clock"), "FAKETIME_NO_CACHE": "1"}
        else:
            shim = shared_library(self.dir.parent / "shim.so", SHIM)
            self.env = {"LD_PRELOAD": str(shim), "HANG": str(self.hang), "SLOW": str(self.slow)}
        super().spawn(*flags)

    def set_clock(self, clock: str) -> None:
        (self.dir / "clock.new").write_text(clock)
        (self.dir / "clock.new").rename(self.dir / "clock")

    def restart(self, clock: str = "", settings: Mapping[str, object] = {}, data: Path | None = None) -> None:
        """The settings are added to its own. `data` is a directory of which it gets a copy in place of its own."""
        self.stop()
        self.settings |= settings
        if data:
            shutil.rmtree(self.data)
            shutil.copytree(data, self.data)
        self.launch(clock)
        self.wait_ready()

    def copy_data(self, name: str) -> Path:
        self.stop()
        copy: Path = shutil.copytree(self.data, self.dir / name)
        self.restart()
        return copy

    def call(self, method: str, path: str, body: bytes | None = None, key: str = ADMIN_KEY) -> tuple[int, bytes]:
        """Status 0 is no answer."""
        with suppress(OSError, http.client.HTTPException):
            return call_once(self.url, path, body, 15, method, Authorization=f"Bearer {key}")
        return 0, b""

    def put(self, key: str = "key", size: int = 10) -> int:
        return self.call("PUT", f"/{key}", os.urandom(size))[0]

    def archive_segments(self, count: int) -> None:
        """Write the keys 0, 1, ... each into a segment of its own, and wait until those are archived."""
        for number in range(count):
            self.put(str(number), 200_000)
            self.scribe("seal")
        wait_until("all is archived", lambda: self.status()["records"]["archived"] >= count)


class Site:
    """The nodes of one scenario, which end with it."""

    def __init__(self, stack: ExitStack, place: Path) -> None:
        """Make its directory."""
        self.stack, self.dir, self.archive = stack, place, place / "archive"
        self._cluster = Cluster[Node](stack, [])
        self.monitor_addr = ""
        place.mkdir()

    def plan(self, count: int = 1, settings: dict[str, object] | None = None) -> list[Node]:
        """Make the members of a cluster, and start none."""
        settings = SMALL | {"storage.archive_dir": str(self.archive)} | (settings or {})
        self._cluster = Cluster(self.stack, [Node(self.dir, number + 1) for number in range(count)], settings)
        return self._cluster.members

    def start(self) -> list[Node]:
        """Start all members. The leader comes first."""
        self._cluster.start()
        return leader_first(self._cluster.members)

    def cluster(self, count: int = 3, settings: dict[str, object] | None = None) -> list[Node]:
        self.plan(count, settings)
        return self.start()

    def single(self, settings: dict[str, object] | None = None) -> Node:
        return self.cluster(1, settings)[0]

    def forward(self, to: str) -> subprocess.Popen[bytes]:
        """Start the forwarder of the stream `logs`, which is scraped from now on."""
        self.monitor_addr = self.monitor_addr or f"127.0.0.1:{free_port()}"
        command = [
            str(BIN / "scribe"),
            "--server",
            self._cluster.members[0].url,
            "forward",
            '{stream="logs"}',
            "--to",
            to,
        ]
        command += ["--state", str(self.dir / "state"), "--monitor-addr", self.monitor_addr]
        return spawn(self.stack, command)

    def repeat(self, work: Callable[[], object], pause_secs: float = 0.05) -> threading.Event:
        """Work again and again in the background, until the event is set."""
        is_over = threading.Event()
        self.stack.callback(is_over.set)

        def loop() -> None:
            while not is_over.wait(pause_secs):
                work()

        background(loop)
        return is_over

    def scrape(self) -> Scrape:
        scrape: Scrape = {}
        for node in self._cluster.members:
            status, body = node.call("GET", "/metrics/prometheus")
            scrape |= parse(f"node-{node.id}", body.decode() if status == 200 else None)
        if self.monitor_addr:
            text = None
            with suppress(OSError), urlopen(f"http://{self.monitor_addr}/metrics", timeout=15) as answer:
                text = answer.read().decode()
            scrape |= parse("forwarder", text, "scribe-forward")
        return scrape
