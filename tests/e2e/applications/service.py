"""A shop under load: three gunicorn workers and a service with pino log to three members, and a consumer fills SQLite.

Leaders, workers and the consumer are killed, and once all members are down for longer than the idempotency window. No
call may wait for the ledger, and the table has to equal the records that the services keep themselves.
"""

from __future__ import annotations

import itertools
import json
import os
import random
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from http.client import HTTPException
from pathlib import Path

from journeys.report import Failure, Report, expect, wait_for
from journeys.web import RECORDS, url
from local_nodes import ROOT, bytes_in, call_once, free_port, spawn

from applications.ledger import PATIENCE_SECS, Ledger
from applications.stage import ALARMS

SHOP = Path(__file__).resolve().parent / "shop"
GUNICORN, PINO = "gunicorn==27.0.1", "pino@10.4.0"
WORKERS = 3
EVENTS_PER_REQUEST = 100
WINDOW_SECS_DEFAULT = 300
# A call that waited for the ledger would take at least an election, which is longer.
CALL_SECS_MAX = 1
SCHEMA = """
    PRAGMA journal_mode = WAL;
    CREATE TABLE payments (worker TEXT, number INTEGER, cents INTEGER);
    CREATE TABLE position (cursor TEXT, seq INTEGER);
    INSERT INTO position VALUES (NULL, NULL);
"""


def install(home: Path) -> None:
    """Build the wheel and the npm package as a release does, and install them beside the shop's programs."""

    def run(*command: object, cwd: Path = home) -> None:
        done = subprocess.run(list(map(str, command)), cwd=cwd, capture_output=True, text=True)
        expect(done.returncode == 0, f"that {command} succeeds", done.stderr[-600:])

    shutil.copytree(SHOP, home, dirs_exist_ok=True)
    run(sys.executable, "-m", "venv", "venv")
    run(home / "venv/bin/pip", "wheel", "--no-deps", ROOT / "clients/python")
    run(home / "venv/bin/pip", "install", GUNICORN, *home.glob("*.whl"))
    shutil.copytree(ROOT / "clients/js", home / "js", ignore=shutil.ignore_patterns("node_modules", "types"))
    run("npm", "ci", "--no-audit", "--no-fund", cwd=home / "js")
    run("npm", "pack", "--pack-destination", home, cwd=home / "js")
    (home / "package.json").write_text('{"private":true}')
    run("npm", "install", "--no-audit", "--no-fund", PINO, *home.glob("*.tgz"))


def kill_group(leader: subprocess.Popen[bytes]) -> None:
    """End a process together with its workers."""
    if leader.poll() is None:
        os.killpg(leader.pid, signal.SIGKILL)


class Customers(threading.Thread):
    """Calls one service at a fixed rate, and makes up for the calls that have failed."""

    def __init__(self, port: int, rate: float, secs: float) -> None:
        super().__init__(daemon=True)
        self._url, self._rate, self._secs = f"http://127.0.0.1:{port}", rate, secs
        self.slowest_secs = 0.0

    def run(self) -> None:
        began, logged = time.monotonic(), 0
        while (elapsed := time.monotonic() - began) < self._secs:
            time.sleep(max(0, logged / self._rate - elapsed))
            asked = time.monotonic()
            if (slowest := pay(self._url, EVENTS_PER_REQUEST)) is None:
                # The process was killed, and one call may have taken all this time.
                slowest = time.monotonic() - asked
                time.sleep(0.05)
            else:
                logged += EVENTS_PER_REQUEST
            self.slowest_secs = max(self.slowest_secs, slowest)


def pay(address: str, count: int) -> float | None:
    """Return the seconds of the slowest logging call, or None without an answer."""
    with suppress(OSError, HTTPException, ValueError):
        return float(call_once(address, f"/{count}", None, PATIENCE_SECS)[1])
    return None


class Service:
    """One run. All that it starts ends with the stack."""

    ledger: Ledger

    def __init__(self, stack: ExitStack, home: Path, report: Report) -> None:
        self._stack, self._home, self._report = stack, home, report
        self._python_port, self._node_port = free_port(), free_port()
        python = home / "venv/bin/python"
        gunicorn = ["--preload", "--workers", WORKERS, "--bind", f"127.0.0.1:{self._python_port}", "payments"]
        self._commands: dict[str, Sequence[object]] = {
            "gunicorn": [python, "-m", "gunicorn", *gunicorn],
            "node": ["node", "payments.mjs", self._node_port],
            "consumer": [python, "accounts.py"],
        }
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._kills: Counter[str] = Counter()
        self._database = stack.enter_context(closing(sqlite3.connect(home / "accounts.db", timeout=PATIENCE_SECS)))

    def play(self, seed: int, secs: float, rate: int) -> None:
        install(self._home)
        window_secs = min(WINDOW_SECS_DEFAULT, max(1, int(secs / 2)))
        self.ledger = Ledger(self._stack, self._home / "ledger", 3, {"limits.idempotency_window_secs": window_secs})
        self._database.executescript(SCHEMA)
        (self._home / "records").mkdir()
        for name in self._commands:
            self._start(name)
        ports = [*[self._python_port] * WORKERS, self._node_port]
        self.ledger.wait("the services answer", lambda: all(pay(f"http://127.0.0.1:{port}", 0) == 0 for port in ports))
        customers = [Customers(port, rate / len(ports), secs) for port in ports]
        began = time.monotonic()
        for each in customers:
            each.start()
        self._suffer(random.Random(seed), secs, 1.1 * window_secs)
        for each in customers:
            each.join()
        logging_secs = time.monotonic() - began
        self._await_consumer(secs)
        self._report.note(f"the consumer has caught up {time.monotonic() - began - logging_secs:.0f} s after the load")
        logged = self._compare()
        reached, slowest = logged / logging_secs, max(each.slowest_secs for each in customers)
        seen = f"{reached:,.0f} a second for {logging_secs:.0f} s"
        self._report.check(reached >= 0.99 * rate, f"the services log {rate:,} events a second", seen)
        self._report.check(
            slowest < CALL_SECS_MAX, "no call waits for the ledger", f"the slowest {slowest * 1e3:.0f} ms"
        )
        lines = [line for name in self._commands for line in (self._home / f"{name}.log").read_text().splitlines()]
        alarms = [line for line in lines if any(re.search(pattern, line) for pattern in ALARMS.values())]
        self._report.check(
            not alarms, "no producer reports a loss or a double", alarms or f"{len(lines)} lines of logs"
        )

    def _start(self, name: str) -> None:
        environment = {"PATH": os.environ["PATH"], "HOME": str(self._home), "SCRIBE_API_KEY": self.ledger.key}
        environment["SCRIBE_SERVER"] = ",".join(member.url for member in self.ledger.members)
        with (self._home / f"{name}.log").open("ab") as log:
            options = {"cwd": self._home, "env": environment, "stdout": log, "stderr": log, "start_new_session": True}
            self._running[name] = process = spawn(self._stack, self._commands[name], **options)
        self._stack.callback(kill_group, process)

    def _restart(self, name: str) -> None:
        process = self._running[name]
        expect(process.poll() is None, f"that {name} runs", (self._home / f"{name}.log").read_text()[-600:])
        process.kill()
        process.wait()
        self._kills[name] += 1
        self._start(name)

    def _suffer(self, draw: random.Random, secs: float, outage_secs: float) -> None:
        """Kill something every few seconds. The outage begins after a fifth of the time."""

        def kill_worker() -> None:
            master = self._running["gunicorn"].pid
            os.kill(
                int(draw.choice(Path(f"/proc/{master}/task/{master}/children").read_text().split())), signal.SIGKILL
            )
            self._kills["python"] += 1

        def kill_leader() -> None:
            self.ledger.kill_leader()
            self._kills["leader"] += 1
            time.sleep(min(3, pause_secs / 2))
            self.ledger.heal()

        def kill_in_turn(faults: dict[str, Callable[[], None]], until: float) -> None:
            for name in itertools.cycle(faults):
                time.sleep(max(0, min(draw.uniform(0.5, 1.5) * pause_secs, until - time.monotonic())))
                if time.monotonic() >= until:
                    return
                self._report.note(f"killing {name}")
                faults[name]()

        began, pause_secs = time.monotonic(), max(2, secs / 60)
        applications: dict[str, Callable[[], None]] = {
            "a worker of gunicorn": kill_worker,
            "the service in Node.js": lambda: self._restart("node"),
            "the consumer": lambda: self._restart("consumer"),
        }
        everything = {"the leader": kill_leader, **applications}
        kill_in_turn(everything, began + secs / 5)
        self.ledger.kill()
        self._report.note(f"all members are killed, and stay down for {outage_secs:.0f} s")
        kill_in_turn(applications, time.monotonic() + outage_secs)
        self.ledger.heal()
        self._report.note(f"the members are back, and the spools have {self._spooled_bytes() / 1e6:,.0f} MB")
        kill_in_turn(everything, began + secs)

    def _spooled_bytes(self) -> int:
        with suppress(FileNotFoundError):
            return bytes_in(self._home, "spool-*/v1@*/*")
        # A part was adopted meanwhile.
        return self._spooled_bytes()

    def _await_consumer(self, secs: float) -> None:
        def last_stored() -> int:
            page = self.ledger.call("GET", url(RECORDS, stream="payments", order="desc", limit=1))
            return int(json.loads(page)["records"][0]["seq"])

        def last_read() -> int:
            return int(self._database.execute("SELECT seq FROM position").fetchall()[0][0] or 0)

        patience = PATIENCE_SECS + secs
        wait_for(patience, "the spools are empty", lambda: not self._spooled_bytes(), self._spooled_bytes)
        last = last_stored()
        wait_for(patience, f"the consumer reaches position {last}", lambda: last_read() >= last, last_read)

    def _compare(self) -> int:
        """Return how many events the services have recorded.

        A process that is killed between `send` and its own record leaves one more event, as its last.
        """
        files = {file.name: self._stack.enter_context(file.open("rb")) for file in (self._home / "records").iterdir()}
        counts: Counter[str] = Counter()
        unrecorded: set[str] = set()
        rows: Iterator[tuple[str, int, int]] = self._database.execute("SELECT * FROM payments ORDER BY rowid")
        for worker, number, cents in rows:
            record = files[worker].readline()
            if record == b"%d %d\n" % (number, cents):
                counts[worker] += 1
            elif not record.endswith(b"\n") and worker not in unrecorded and number == counts[worker]:
                unrecorded.add(worker)
            else:
                raise Failure(
                    f"the table has payment {number} of {worker} over {cents}, and its records have {record!r}"
                )
        missing = {worker: record for worker, file in files.items() if (record := file.readline()).endswith(b"\n")}
        extra = Counter(worker.partition("-")[0] for worker in unrecorded)
        seen = f"{sum(counts.values()):,} events of {len(files)} processes, and {len(unrecorded)} cut off by a kill"
        is_equal = not missing and not extra - self._kills
        self._report.check(
            is_equal, "the table equals the services' records", f"missing {missing}" if missing else seen
        )
        self._report.check(len(self._kills) == 4, "each kind of process was killed", dict(self._kills))
        return sum(counts.values())
