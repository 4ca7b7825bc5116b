"""`scribe forward`, its receiver, and an oracle for its promise.

Every matching event reaches the receiver in order, at least once, or the receiver is told why not.
"""

from __future__ import annotations

import base64
import json
import queue
import random
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from typing import Any, Literal

from local_servers import Handler, Server

from journeys.cluster import Cluster, Key
from journeys.report import expect, wait_for

REQUEST_EVENTS_MAX, REQUEST_BYTES_MAX = 1_000, 512 << 10
# The longest pause between two attempts.
BACKOFF_SECS = 30
NO_ANSWER = 0
CONTENTS = ("event", "line", "line_b64", "refused")


@dataclass
class Owed:
    """An event that matches. One that expires may also lie in a gap. One that is refused arrives without content."""

    stream: str
    value: bytes
    sender: str
    fate: Literal["kept", "expires", "refused"] = "kept"

    def is_in(self, line: str) -> bool:
        envelope = json.loads(line)
        content = {name: envelope[name] for name in CONTENTS if name in envelope}
        if (envelope["stream"], envelope.get("sender")) != (self.stream, self.sender):
            return False
        if self.fate == "refused":
            return list(content) == ["refused"]
        try:
            text = self.value.decode()
        except UnicodeDecodeError:
            return content == {"line_b64": base64.b64encode(self.value).decode()}
        with suppress(ValueError):
            if isinstance(event := json.loads(text), dict):
                return content == {"event": event} and all(part.strip() in line for part in text.splitlines())
        return content == {"line": text}


def breaches(lines: Sequence[str], owed: Mapping[int, Owed], is_all_known: bool = True) -> list[str]:
    """Judge what a receiver has stored, without repeats of an `id`. Unless all is known, other events may come, too."""
    found: list[str] = []
    firsts: dict[str, tuple[Any, str]] = {}
    for line in lines:
        envelope = json.loads(line)
        if firsts.setdefault(envelope["id"], (envelope, line))[1] != line:
            found.append(f"a repeat that differs: {line[:200]}")
    missing, last = dict(owed), -1
    for envelope, line in firsts.values():
        if envelope.get("gap") == "expired":
            span = range(envelope["from"], envelope["to"])
            if not any(event.stream == envelope["stream"] and event.fate == "expires" for event in owed.values()):
                found.append(f"a gap in a stream that has lost nothing: {line}")
            for seq, event in owed.items():
                # A gap has to come before any later event.
                if seq in span and seq > last and event.stream == envelope["stream"] and event.fate == "expires":
                    missing.pop(seq, None)
            continue
        seq = envelope["seq"]
        if seq <= last:
            found.append(f"out of order: {seq} after {last}")
        if seq not in owed and is_all_known:
            found.append(f"not owed: {line[:200]}")
        if seq in owed and not owed[seq].is_in(line):
            found.append(f"changed: {line[:200]} for {owed[seq].value[:200]!r}")
        missing.pop(seq, None)
        last = seq
    if missing:
        first = min(missing)
        found.append(f"missing: {len(missing)}, from {first} in {missing[first].stream}")
    return found


@dataclass
class Mishap:
    """What happens while the receiver has a request. The receiver then answers with `status`."""

    act: Callable[[], object] = str
    status: int = NO_ANSWER
    is_stored: bool = False
    is_over: threading.Event = field(default_factory=threading.Event)


class Receiver(Server):
    """Stores NDJSON. `answer` gives the status for a body, unless a mishap is waiting."""

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack, ReceiverHandler)
        self.url += "/hook"
        self.lines: list[str] = []
        self.faults: list[str] = []
        self.answer: Callable[[bytes], int] = lambda _: 200
        self.mishaps: queue.SimpleQueue[Mishap] = queue.SimpleQueue()
        self.lock = threading.Lock()

    def take(self, body: bytes) -> int:
        lines = body.decode().removesuffix("\n").split("\n")
        if len(lines) > REQUEST_EVENTS_MAX or (len(lines) > 1 and len(body) > REQUEST_BYTES_MAX):
            self.faults.append(f"a request of {len(lines)} events and {len(body)} bytes")
        if self.mishaps.empty():
            status = self.answer(body)
            self.lines += lines if status == 200 else []
            return status
        mishap = self.mishaps.get()
        self.lines += lines if mishap.is_stored else []
        mishap.act()
        mishap.is_over.set()
        return mishap.status


class ReceiverHandler(Handler):
    """One connection of a forwarder, which may be killed at any time."""

    server: Receiver

    def do_POST(self) -> None:
        body, status = self.rfile.read(length := int(self.headers["Content-Length"])), NO_ANSWER
        if "Authorization" in self.headers or self.path != "/hook":
            self.server.faults.append(f"a redirect that was followed, or the ledger's key: {self.path} {self.headers}")
        if len(body) == length:
            with self.server.lock:
                status = self.server.take(body)
        if status == NO_ANSWER:
            self.close_connection = True
            return
        self.answer(status, {"Location": "/moved"} | ({} if status in (403, 500) else {"Retry-After": "1"}))


class Forwarder:
    """One state file and one receiver, and a process that may be started many times."""

    def __init__(self, cluster: Cluster, name: str, key: Key, query: str, receiver: Receiver | None = None) -> None:
        self.cluster, self.name, self.key, self.query = cluster, name, key, query
        self.receiver, self.state = receiver or Receiver(cluster.run.stack), cluster.run.home / f"{name}.state"
        # The leader comes first, so that its kill strikes the forwarder's connection.
        self.servers, self.kills = cluster.by_role(), 0

    def start(self, *flags: object) -> None:
        arguments = ["forward", self.query, "--to", self.receiver.url, "--state", self.state, *flags]
        self.process = self.cluster.spawn(self.name, self.cluster.command(self.servers, *arguments), self.key)

    def kill(self) -> None:
        self.process.kill()
        if (code := self.process.wait()) != -9:
            self.receiver.faults.append(f"the exit code {code} before a kill")

    def restart(self) -> None:
        self.kill()
        self.kills += 1
        self.start()

    def all_mishaps(self) -> list[Mishap]:
        """The forwarder or the receiver dies, before or after the receiver has stored a request."""
        return [Mishap(act, is_stored=is_stored) for act in (self.restart, str) for is_stored in (False, True)]

    def suffer(self, draw: random.Random) -> None:
        """Leave the next request to a mishap, or kill the forwarder wherever it is."""
        with self.receiver.lock:
            if self.receiver.mishaps.empty() and draw.random() < 0.7:
                self.receiver.mishaps.put(draw.choice(self.all_mishaps()))
            else:
                self.restart()

    def check(self, expected: str, owed: Mapping[int, Owed], is_all_known: bool = True) -> None:
        """Wait until nothing is missing."""
        run, lines = self.cluster.run, self.receiver.lines

        def found() -> list[str]:
            exited = [] if self.process.poll() in (None, 0, -9) else [f"the exit code {self.process.returncode}"]
            return self.receiver.faults + exited + breaches(list(lines), owed, is_all_known)

        def is_settled() -> bool:
            return not (all_found := found()) or not all_found[0].startswith("missing")

        secs = wait_for(run.bounds.heal + BACKOFF_SECS, expected, is_settled, found)
        expect(not (all_found := found()), f"that {expected}", all_found)
        gaps = sum('"gap":"expired"' in line for line in lines)
        counts = f"events owed {len(owed):,}, envelopes {len(lines):,}, gaps {gaps}, kills {self.kills}"
        run.report.note(f"{expected}: after {secs:.1f} s; {counts}", "ok")
