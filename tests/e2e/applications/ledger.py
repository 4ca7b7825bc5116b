"""The members that the applications talk to, and what an operator or a fault does to them."""

from __future__ import annotations

import itertools
import json
import shutil
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from http.client import HTTPException
from pathlib import Path
from typing import NamedTuple

from journeys.report import expect, wait_for
from journeys.web import RECORDS, url
from local_nodes import BIN, Cluster, Node, call_once, leader_first, scribe

# For whatever has to happen. Only a failure waits so long, also on an overloaded machine.
PATIENCE_SECS = 150
# The streams whose names begin so expire in `Ledger.remove`.
BRIEF = "brief-"
REQUEST_BYTES_MAX = 2 << 20


class Event(NamedTuple):
    """An event in the ledger."""

    seq: int
    text: str


class Member(Node):
    """A node that is asked as the admin."""

    patience_secs = PATIENCE_SECS
    is_paused = False

    def call(self, method: str, path: str, body: bytes | None, timeout: float, **headers: str) -> tuple[int, str]:
        """Status 0 is no answer."""
        with suppress(OSError, HTTPException):
            headers["Authorization"] = f"Bearer {self.api_key}"
            status, answer = call_once(self.url, path, body, timeout, method, **headers)
            return status, answer.decode()
        return 0, "{}"

    def ask(self, path: str, body: bytes | None = None, timeout: float = 3) -> tuple[int, str]:
        return self.call("GET" if body is None else "PUT", path, body, timeout)

    def is_ready(self) -> bool:
        return super().is_ready() and bool(self.status().get("writes", {}).get("accepted"))


class Ledger(Cluster[Member]):
    """Runs once it is made. Only a single node can be restored or rolled back."""

    def __init__(
        self, stack: ExitStack, home: Path, size: int, settings: Mapping[str, object], programs: Path = BIN
    ) -> None:
        members = [Member(home, number + 1) for number in range(size)]
        admin = scribe("access", "generate", "ops", "admin", "--key-file", home / "ops.key")
        self.key, self._copy = (home / "ops.key").read_text().strip(), home / "copy"
        for member in members:
            member.api_key, member.programs = self.key, programs
        super().__init__(stack, members, {"security.auth.enabled": True, "security.auth.api_keys": [admin], **settings})
        self._requests = itertools.count()
        self.start()

    def wait(self, expected: str, holds: Callable[[], object]) -> float:
        return wait_for(PATIENCE_SECS, expected, holds)

    def urls(self) -> list[str]:
        """The leader's comes first."""
        return [member.url for member in leader_first(self.members)]

    def call(self, method: str, path: str, body: object = None, **headers: str) -> str:
        """Ask the members in turn until one has answered. A body that is not bytes is sent as JSON."""
        if body is not None and not isinstance(body, bytes):
            body, headers["Content_Type"] = json.dumps(body).encode(), "application/json"
        answers: list[tuple[int, str]] = []

        def is_answered() -> bool:
            members = [member for member in self.members if not member.is_paused]
            answers.append(members[len(answers) % len(members)].call(method, path, body, PATIENCE_SECS, **headers))
            return answers[-1][0] not in (0, 503, 504)

        wait_for(PATIENCE_SECS, f"{method} {path} is answered", is_answered, lambda: answers[-1])
        expect(answers[-1][0] < 300, f"that {method} {path} succeeds", answers[-1])
        return answers[-1][1]

    def append(self, stream: str, texts: Sequence[str], key: str = "") -> list[Event]:
        key = key or f"request-{next(self._requests)}"
        stored = json.loads(
            self.call("POST", f"/api/v1/events/{stream}", "\n".join(texts).encode(), Idempotency_Key=key)
        )
        return [Event(seq, text) for seq, text in enumerate(texts, stored["first_seq"])]

    def events(self, **selection: object) -> list[Event]:
        lines = self.call("GET", url(RECORDS, format="ndjson", **selection)).split("\n")
        return [Event(record["seq"], record["value"]) for record in map(json.loads, filter(None, lines))]

    def end(self) -> int:
        """Write an event, and return the position after it."""
        return self.append("marks", ["a mark"])[0].seq + 1

    def create_key(self, name: str) -> dict[str, str]:
        """Return its `id` and its `key`."""
        return dict(json.loads(self.call("POST", "/api/v1/access/keys", {"name": name, "grants": "append"})))

    def kill_leader(self) -> None:
        self.leader().kill()

    def pause_leader(self) -> None:
        leader = self.leader()
        leader.is_paused = True
        leader.process.send_signal(signal.SIGSTOP)

    def heal(self) -> None:
        """Start the members that were killed, and resume those that were paused."""
        for member in self.members:
            if member.process.poll() is not None:
                member.spawn()
            member.process.send_signal(signal.SIGCONT)
            member.is_paused = False
        for member in self.members:
            member.wait_ready()

    def outlast_window(self) -> None:
        """Start the members, and wait until they have forgotten an ordinary idempotency key that is newer than that."""
        self.heal()
        first = self.append("marks", ["a mark"], "ordinary")
        self.wait(
            "the ledger forgets a key", lambda: self.end() and self.append("marks", ["a mark"], "ordinary") != first
        )

    def back_up(self) -> None:
        self.members[0].scribe("--timeout", PATIENCE_SECS, "backup", "--to", self._copy)

    def restore(self) -> None:
        self._replace_data(lambda data: scribe("restore", "--from", self._copy, "--data-dir", data))

    def snapshot(self) -> None:
        self.kill()
        copy_files(self.members[0].data, self._copy)
        self.start()

    def roll_back(self) -> None:
        """Go back to the snapshot of the volume. Unlike a restore, that begins no epoch."""
        self._replace_data(lambda data: copy_files(self._copy, data))

    def _replace_data(self, fill: Callable[[Path], object]) -> None:
        self.kill()
        shutil.rmtree(self.members[0].data)
        fill(self.members[0].data)
        self.start()

    def remove(self) -> None:
        """Let all events of the brief streams expire, and wait for them and for the erasures."""
        rules = [{"streams": f"{BRIEF}*", "keep_secs": 1}]
        self.call("PUT", "/api/v1/retention", {"rules": rules, "holds": [], "reason": "a test"})
        self.call("POST", "/api/v1/seal", {})

        def are_erased() -> bool:
            return all(row["state"] == "done" for row in json.loads(self.call("GET", "/api/v1/erasures"))["erasures"])

        self.wait("the brief streams expire", lambda: not self.events(query=f'{{stream=~"{BRIEF}.+"}}'))
        self.wait("the erasures are done", are_erased)


def copy_files(source: Path, target: Path) -> None:
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)
