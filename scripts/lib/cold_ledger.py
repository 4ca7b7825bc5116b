"""A single node on loopback whose segments can be made cold, for scripts that measure reads."""

from __future__ import annotations

import gzip
import itertools
import json
import random
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from local_nodes import BIN, Cluster, Node, call_once, wait_until

TIERED: dict[str, object] = {"storage.tiering.local_bytes_max": 1, "storage.tiering.age_threshold_secs": 0}


def lines_of(file: Path) -> list[bytes]:
    content = file.read_bytes()
    return (gzip.decompress(content) if file.suffix == ".gz" else content).splitlines()


def key_lines(file: Path | None, events: list[bytes]) -> list[bytes]:
    """Return the lines of a batch in random order: those of the file, or 150,000 keys with events as their values."""
    values = zip(range(150_000), itertools.cycle(events))
    lines = lines_of(file) if file else [json.dumps({"key": f"k{n}", "value": v.decode()}).encode() for n, v in values]
    random.Random(0).shuffle(lines)
    return lines


class Ledger:
    """A node in a directory of its own. Threads may call it at once."""

    def __init__(self, stack: ExitStack, env: dict[str, str] | None = None, launcher: list[str] | None = None) -> None:
        """Make the directory. The launcher is a command that runs the node's."""
        self.node = Node(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="cold-ledger-"))), 1)
        self.stack, self.node.env, self.node.launcher = stack, env or {}, launcher or []
        self.json, self.archive = self.node.json, self.node.archive_all

    def start(self, settings: dict[str, object], programs: Path = BIN) -> None:
        """Start the node, or start it again with empty caches."""
        if hasattr(self.node, "process"):
            self.node.kill()
        self.node.programs = programs
        Cluster(self.stack, [self.node], settings).start()

    def call(self, path: str, body: bytes | None = None, content_type: str = "text/plain") -> tuple[int, bytes]:
        return call_once(self.node.url, path, body, 300, Content_Type=content_type)

    def put_all(self, lines: list[bytes]) -> None:
        for first in range(0, len(lines), 5_000):
            self.json("/api/v1/batch", b"\n".join(lines[first : first + 5_000]), "application/x-ndjson")

    def make_cold(self, kept: int = 0) -> None:
        """Wait until all segments so far, but for `kept`, are only in the archive. The node runs with TIERED."""
        self.archive()
        self.node.ask("/~newest", b"stays")
        self.archive()
        wait_long("the files leave", lambda: len(list((self.node.data / "segments").glob("*.seg"))) <= 1 + kept)

    def metric(self, name: str) -> float:
        lines = self.call("/metrics/prometheus")[1].decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name))


@contextmanager
def new_ledger(settings: dict[str, object] | None = None, env: dict[str, str] | None = None) -> Iterator[Ledger]:
    with ExitStack() as stack:
        ledger = Ledger(stack, env)
        ledger.start(settings or {})
        yield ledger


def wait_long(what: str, holds: Callable[[], bool]) -> None:
    wait_until(what, holds, 300, pause_secs=0.1)
