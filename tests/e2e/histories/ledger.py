"""One node on loopback with API keys and short notices, and the copies that are made of it."""

from __future__ import annotations

import itertools
import json
import shutil
import subprocess
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

from journeys.machine import Clock
from journeys.processes import Processes
from journeys.removals import RETENTION
from journeys.report import Report, expect, wait_for
from local_nodes import BIN, NodeProcess, call_once

PATIENCE_SECS = 90
# An age that no run reaches with a true clock.
LONG_SECS = 3600
# Beyond every position, so that the auditor accepts all policies and requests.
ACCEPT = ("--accept-removals", 1 << 40)
SETTINGS = RETENTION | {
    "ledger.retention_notice_secs": 1,
    "ledger.digest_secs": 1,
    "wal.file_bytes": "4MiB",
    "wal.keep_bytes": "4MiB",
    "wal.keep_bytes_for_followers": "8MiB",
    "storage.tiering.archival_check_interval_secs": 1,
    "security.auth.enabled": True,
}


@dataclass(frozen=True)
class Outcome:
    """How a command has ended."""

    code: int
    printed: str
    said: str

    @property
    def verdict(self) -> dict[str, Any]:
        """The JSON of the last line that was printed; empty if there is none."""
        with suppress(IndexError, ValueError):
            return dict(json.loads(self.printed.splitlines()[-1]))
        return {}

    def __str__(self) -> str:
        why = self.verdict.get("problem") or self.verdict.get("unchecked") or self.said.strip()
        return f"{self.code}, {why}" if why else str(self.code)


class Workshop:
    """The directory and the processes of one seed. All of them end with the stack."""

    def __init__(self, stack: ExitStack, home: Path, report: Report) -> None:
        self.stack, self.home, self.report, self._processes = stack, home, report, Processes(home)
        stack.callback(self._processes.end_all)
        # For what mostly waits.
        self.pool = ThreadPoolExecutor(24)
        stack.callback(self.pool.shutdown, wait=False, cancel_futures=True)
        self._numbers = itertools.count(1)
        self.admin = ""
        self.admin_setting = self.succeed("access", "generate", "ops", "admin", "--key-file", "ops.key").strip()
        self.admin = (home / "ops.key").read_text().strip()

    def path(self, name: str) -> Path:
        """Return a path that is not in use."""
        return self.home / f"{next(self._numbers)}-{name}"

    def spawn(self, log: Path, *command: object) -> subprocess.Popen[bytes]:
        with log.open("ab") as file:
            return self._processes.start(list(map(str, command)), None, file, file)

    def run(self, program: Path, *arguments: object, key: str | None = None) -> Outcome:
        """Run a program as the admin, unless a key is given. All commands and their output are in commands.log."""
        command = [str(program), *map(str, arguments)]
        done = self._processes.run(command, key or self.admin, PATIENCE_SECS)
        with (self.home / "commands.log").open("ab") as log:
            log.write(f"$ {' '.join(command)}\n{done.stdout}{done.stderr}exit {done.returncode}\n\n".encode())
        return Outcome(done.returncode, done.stdout, done.stderr)

    def scribe(self, *arguments: object, key: str | None = None, programs: Path = BIN) -> Outcome:
        return self.run(programs / "scribe", "--format=json", *arguments, key=key)

    def succeed(self, *arguments: object) -> str:
        done = self.run(BIN / "scribe", *arguments)
        expect(done.code == 0, f"that scribe {' '.join(map(str, arguments))} succeeds", done)
        return done.printed


class Ledger(NodeProcess):
    """It may be started many times, each time on the same ports."""

    patience_secs = PATIENCE_SECS

    def __init__(self, shop: Workshop, name: str, settings: dict[str, object], programs: Path = BIN) -> None:
        super().__init__(shop.path(name), 1)
        self.shop, self.name, self.programs, self.archive = shop, name, programs, self.dir / "archive"
        self.settings = SETTINGS | {"security.auth.api_keys": [shop.admin_setting]} | settings

    def configure(self) -> list[str]:
        self.settings["storage.archive_dir"] = str(self.archive)
        return super().configure()

    def execute(self, command: list[str]) -> subprocess.Popen[bytes]:
        return self.shop.spawn(self.log, *command)

    def set_clock_ahead(self) -> None:
        """From its next start on, by a day."""
        clock = Clock(self.dir / "clock")
        clock.set(1)
        self.launcher = clock.launcher

    def start(self, *flags: str) -> None:
        self.spawn(*flags)
        self.wait_ready()

    def is_ready(self) -> bool:
        return super().is_ready() and self.status()["writes"]["accepted"]

    def status(self) -> dict[str, Any]:
        return dict(self.call("GET", "/api/v1/status"))

    def call(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(self.fetch(method, path, body) or "null")

    def fetch(self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> bytes:
        """A body that is not bytes is sent as JSON."""
        headers = {"Authorization": f"Bearer {self.shop.admin}", "Content-Type": "text/plain"} | (headers or {})
        if body is not None and not isinstance(body, bytes):
            body, headers["Content-Type"] = json.dumps(body).encode(), "application/json"
        status, content = call_once(self.url, path, body, PATIENCE_SECS, method, **headers)
        expect(status < 300, f"that {method} {path} succeeds at {self.name}", content)
        return content

    def scribe(self, *arguments: object, key: str | None = None) -> Outcome:
        return self.shop.scribe(f"--server={self.url}", *arguments, key=key, programs=self.programs)

    def signing_keys(self) -> list[str]:
        """Those of its present log, with the retired ones."""
        return list(self.call("GET", "/api/v1/keys")["keys"])

    def send(self, stream: str, count: int) -> range:
        lines = "\n".join(json.dumps({"line": line, "at": time.time()}) for line in range(count))
        stored = self.call("POST", f"/api/v1/events/{stream}", lines.encode())
        return range(stored["first_seq"], stored["last_seq"] + 1)

    def receipt(self) -> Path:
        """Write a key, and return the file with the receipt."""
        stored = self.fetch("PUT", "/api/v1/kv/order", {"value_text": self.name}, {"Scribe-Receipt": "true"})
        (file := self.shop.path("receipt")).write_text(json.loads(stored)["receipt"])
        return file

    def seal(self) -> int:
        return int(self.call("POST", "/api/v1/seal", {})["sealed"])

    def set_policy(self, ages: dict[str, int | None], holds: set[str]) -> None:
        policy = {
            "rules": [{"streams": streams, "keep_secs": secs} for streams, secs in ages.items()],
            "holds": [{"name": "case", "streams": streams} for streams in sorted(holds)],
            "reason": "a test",
        }
        self.call("PUT", "/api/v1/retention", policy)

    def settle(self) -> None:
        """Wait until all that is due has gone, and the archive has the records of that."""

        def status() -> Any:
            return self.call("GET", "/api/v1/retention")

        def is_soon(text: str) -> bool:
            secs = datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp() - time.time()
            return secs < (86_400 if self.launcher else 0) + LONG_SECS / 2

        def is_settled() -> bool:
            now, erasures = status(), self.call("GET", "/api/v1/erasures")["erasures"]
            is_due = any(is_soon(row["time"]) for row in now["next"])
            is_open = any(row["state"] in ("notice", "pending") for row in erasures)
            return now["state"] == "done" and not (now["notice_until"] or is_due or is_open)

        self.seal()
        wait_for(PATIENCE_SECS, f"{self.name} has removed all that is due", is_settled, status)
        self.archive_all()

    def archive_all(self) -> None:
        sealed = self.seal()

        def archived() -> int:
            return int(self.status()["records"]["archived"])

        wait_for(PATIENCE_SECS, f"{self.name} has archived all", lambda: archived() >= sealed, archived)

    def back_up(self, to: Path | None = None) -> Path:
        to = to or self.shop.path("backup")
        done = self.scribe("backup", "--to", to)
        expect(done.code == 0, f"a backup of {self.name}", done)
        return to

    def restore(self, source: Path, cluster_id: str) -> int:
        """Replace the data of a node that does not run. Return the position of the new epoch's first record."""
        shutil.rmtree(self.data, ignore_errors=True)
        flags = ["--config", self.configure()[-1], "--data-dir", self.data, "--node-id", self.id]
        flags += ["--cluster-id", cluster_id] if "ledger.origin" in self.settings and source != self.archive else []
        done = self.scribe("restore", "--from", source, *flags)
        expect(done.code == 0, f"that {source} is restored", done)
        return int(done.verdict["link_seq"])

    def twin(self, name: str) -> Ledger:
        """Return a node with the same settings, but no witness, no data and no archive."""
        return Ledger(self.shop, name, self.settings | {"ledger.witnesses": None})

    def copy_files(self, name: str) -> Ledger:
        """Copy a node that does not run, with its signing key and its archive."""
        twin = self.twin(name)
        subprocess.run(["cp", "-a", "--sparse=always", self.data, self.archive, twin.dir], check=True)
        # Or the copy would take the original's archive for a former one of its own.
        for advisory in ("archive.known", "archive.places"):
            (twin.data / advisory).unlink(missing_ok=True)
        return twin

    def export(self, stream: str, *flags: object, grants: str = "admin") -> Future[tuple[Path, Outcome]]:
        """Each export has a key of its own, because one key gets a digest only once a second."""
        bundle = self.shop.path(stream)
        key = self.call("POST", "/api/v1/access/keys", {"name": f"for-{bundle.name}", "grants": grants})["key"]
        arguments = ["export", "--evidence", bundle, "--digests", "--stream", stream, *flags]
        return self.shop.pool.submit(lambda: (bundle, self.scribe(*arguments, key=key)))

    def bundle(self, stream: str, *flags: object) -> Path:
        return exported(self.export(stream, *flags))


def exported(export: Future[tuple[Path, Outcome]]) -> Path:
    bundle, done = export.result()
    expect(done.code == 0, f"that {bundle.name} is exported", done)
    return bundle


def trusting(keys: list[str]) -> list[str]:
    return [f"--key={key}" for key in dict.fromkeys(keys)]
