"""`scribe monitor --every`, supervised as the systemd unit in docs/verifying.md says."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from journeys.crew import Crew
from journeys.report import Failure, expect, wait_for
from local_nodes import BIN

from histories.ledger import PATIENCE_SECS, Ledger, Outcome
from histories.members import STREAM, Members, writing
from histories.verdicts import Verdicts

MANUAL = Path(__file__).resolve().parents[3] / "docs/verifying.md"
# systemd's default for RestartSec.
RESTART_SECS = 0.1
FAST_EVERY_SECS = 0.1
API_KEY_SECS = 5
# For a monitor to exit once its API key is refused.
EXIT_SECS = 15
REFUSED = 5


def unit_setting(name: str) -> list[str]:
    values = re.findall(rf"^{name}=(.*)$", MANUAL.read_text().replace("\\\n", " "), re.MULTILINE)
    expect(len(values) == 1, f"one {name} in {MANUAL}", values)
    return shlex.split(values[0])


class Service:
    """The unit's command, with these servers, a state file and an API key. Its keys are trusted on first use."""

    def __init__(self, servers: list[Ledger], api_key: str, every_secs: float | None = None) -> None:
        shop = self._shop = servers[0].shop
        expect(unit_setting("Restart") == ["on-failure"], "Restart=on-failure", unit_setting("Restart"))
        self._final_codes = {0, *map(int, unit_setting("RestartPreventExitStatus"))}
        _, command, *flags = (word for word in unit_setting("ExecStart") if "://" not in word)
        flags[flags.index("--state") + 1] = str(shop.path("state"))
        if every_secs:
            flags[flags.index("--every") + 1] = str(every_secs)
        (key_file := shop.path("api.key")).write_text(api_key)
        self._command = [BIN / "scribe", "--format=json", "--api-key-file", key_file, command, *flags]
        self._command += [server.url for server in servers]
        self.log, self._supervisor = shop.path("monitor.log"), Crew(shop.report)
        self._process = shop.spawn(self.log, *self._command)
        self._supervisor.repeat("the supervisor", self._restart, RESTART_SECS)
        shop.stack.callback(self._supervisor.finish)
        self.await_size(1)

    def _restart(self) -> None:
        if self._process.poll() is not None and not self.has_ended():
            self._shop.report.note(f"{self.log.name}: restarted after exit code {self._process.returncode}")
            self._process = self._shop.spawn(self.log, *self._command)

    def has_ended(self) -> bool:
        return self._process.poll() in self._final_codes

    def await_size(self, size: int) -> None:
        """Wait until the monitor has verified so many records, or has ended for good."""

        def has_verified() -> bool:
            rows = map(json.loads, re.findall(r"^\{.*\}\n", self.log.read_text(), re.MULTILINE))
            return any(row.get("verified") and row["size"] >= size for row in rows)

        expected = f"{self.log.name} reaches {size} records"
        wait_for(PATIENCE_SECS, expected, lambda: self.has_ended() or has_verified(), self._last_words)

    def _last_words(self) -> str:
        return self.log.read_text()[-500:]

    def stop(self) -> Outcome:
        """The exit code is -9 if the monitor was still running."""
        self._supervisor.finish()
        self._process.kill()
        return Outcome(self._process.wait(), "", self._last_words())


def create_api_key(members: Members, name: str, expires_in_secs: int | None = None) -> Any:
    request = {"name": name, "grants": "proofs", "expires_in_secs": expires_in_secs}
    return members.newest.call("POST", "/api/v1/access/keys", request)


@contextmanager
def monitor_replacement(members: Members, verdicts: Verdicts) -> Iterator[None]:
    """Replace a member under writes. The monitors run on until the block ends, and have to verify all writes."""
    lost, api_key = members.pick(), create_api_key(members, "monitor")["key"]
    kept = members.others(lost)[0]
    members.archive_all()
    # The unit as it is printed looks too seldom to meet each step, and a monitor with one server cannot fail over.
    services = [Service([lost, kept], api_key)]
    services += [Service(servers, api_key, FAST_EVERY_SECS) for servers in ([lost, kept], [lost])]
    with writing(kept):
        members.replace(lost)
        for _ in range(10):
            services[-1].await_size(kept.send(STREAM, 1).stop)
    end = kept.send(STREAM, 1).stop
    yield
    for service in services:
        service.await_size(end)
        outcome = service.stop()
        verdicts.check(
            "monitor through a replacement", not service.has_ended(), f"{service.log.name} to go on", outcome
        )


def check_refused_api_keys(members: Members, verdicts: Verdicts) -> None:
    """The unit has to show as failed, so the monitor exits with a code that prevents a restart."""
    keys = {"revoked": create_api_key(members, "revoked"), "expired": create_api_key(members, "expired", API_KEY_SECS)}
    servers = [members.newest, members.others(members.newest)[0]]
    services = {name: Service(servers, key["key"], FAST_EVERY_SECS) for name, key in keys.items()}
    expect(not services["revoked"].has_ended(), "that a monitor runs with a valid API key", services["revoked"].log)
    members.newest.call("DELETE", f"/api/v1/access/keys/{keys['revoked']['id']}")
    with suppress(Failure):
        wait_for(API_KEY_SECS + EXIT_SECS, "both exit", lambda: all(map(Service.has_ended, services.values())))
    for name, service in services.items():
        outcome = service.stop()
        holds = outcome.code == REFUSED and service.has_ended()
        verdicts.check("monitor with a refused API key", holds, f"{REFUSED} and no restart for the {name} key", outcome)
