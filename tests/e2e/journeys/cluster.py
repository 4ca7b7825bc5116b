"""Members with TLS, API keys, a bucket, tiering, a witness, digests and 512 MiB each."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import local_nodes
from local_nodes import BIN, NodeProcess, cpu_seconds, free_port
from simulated_host import SlowDisk, with_processors

from journeys.bucket import Bucket
from journeys.machine import CLIENTS, IS_ISOLATED, Clock, Network, control_group, fill_disk, mount_disk
from journeys.processes import Processes
from journeys.report import Bounds, Report, expect, wait_for
from journeys.web import Answer, Door, url

MEMORY_MIB = 512
MEMBERS_MAX = 4
ARCHIVE_DIR = "storage.archive_dir"
SETTINGS: dict[str, object] = {
    "node.memory_limit": f"{MEMORY_MIB}MiB",
    "ledger.digest_secs": 2,
    "wal.file_bytes": "4MiB",
    "wal.keep_bytes": "4MiB",
    "wal.keep_bytes_for_followers": "8MiB",
    "wal.disk_free_bytes_min": "16MiB",
    "storage.tiering.archival_check_interval_secs": 1,
    "storage.tiering.age_threshold_secs": 0,
}


@dataclass(frozen=True)
class Run:
    """What every seed and scene is given. All that it starts ends with the stack."""

    stack: ExitStack
    home: Path
    report: Report
    bounds: Bounds
    samples: Sequence[str]
    is_short: bool
    # Matches the names of the floods to play.
    floods: re.Pattern[str]
    # What the members are told of their host; None for the truth.
    processors: int | None = None


@dataclass(frozen=True)
class Key:
    """An API key, and the sender that the ledger records for it."""

    secret: str
    sender: str


class Member(NodeProcess):
    """A node with a network, a disk, a clock and a control group of its own."""

    def __init__(self, cluster: Cluster, number: int, disk_mib: int | None) -> None:
        super().__init__(cluster.run.home, number)
        self.cluster, self._host, stack = cluster, cluster.network.add_host(number), cluster.run.stack
        self.move_to(self._host.for_clients, self._host.for_members)
        self.address = f"{self.host}:{self.port}"
        self.disk, self.data = self.dir / "disk", self.dir / "disk/data"
        self.disk.mkdir()
        if disk_mib and IS_ISOLATED:
            mount_disk(stack, self.disk, disk_mib)
        self.slow_disk = SlowDisk(cluster.run.home, str(number)) if cluster.has_slow_disks else None
        self.clock = Clock(cluster.run.home / f"clock{number}") if cluster.has_wrong_clocks else None
        self.group = control_group(stack, str(number), MEMORY_MIB)
        # Before its group and its disk are removed.
        stack.callback(cluster.processes.end_all)
        self._peak_mib = 0

    def __str__(self) -> str:
        return f"member {self.id}"

    def start(self, peers: Sequence[Member], *flags: str) -> None:
        self.peers = peers
        self.spawn(*flags)

    def configure(self) -> list[str]:
        own = {"network.listen_addr": self._host.for_clients, "network.raft_listen_addr": self._host.for_members}
        self.settings = {**self.cluster.settings, **own}
        return super().configure()

    def execute(self, command: list[str]) -> subprocess.Popen[bytes]:
        launcher = [*self.group, *self._host.launcher, *(self.slow_disk.launcher if self.slow_disk else ())]
        launcher += self.clock.launcher if self.clock else ()
        run = self.cluster.run
        launcher += with_processors(run.home, run.processors) if run.processors else ()
        return self.cluster.spawn(f"member{self.id}", [*launcher, *command])

    def run(self, peers: Sequence[Member] = ()) -> None:
        self.start(peers)
        self.await_ready()

    def scribe(self, *arguments: object, exits: int | None = None) -> subprocess.CompletedProcess[str]:
        """Run a command here, as the admin."""
        return self.cluster.scribe(self.cluster.admin, [self], *arguments, exits=exits)

    def kill(self) -> None:
        expect(self.process.poll() is None, f"that {self} runs", f"the exit code {self.process.returncode}")
        self.peak_mib()
        super().kill()

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def fill_disk(self) -> None:
        assert self.disk.is_mount()
        fill_disk(self.disk)

    def leave_free(self, mebibytes: int) -> None:
        """Fill the disk up to its last so many MiB."""
        assert self.disk.is_mount()
        with (self.disk / "filler").open("ab") as file:
            if (more := shutil.disk_usage(self.disk).free - (mebibytes << 20)) > 0:
                os.posix_fallocate(file.fileno(), file.tell(), more)

    def free_disk(self) -> None:
        (self.disk / "filler").unlink()

    def peak_mib(self) -> int:
        """Return the most resident memory of all its processes so far."""
        if self.process.poll() is None:
            self._peak_mib = max(self._peak_mib, int(super().peak_mib()))
        return self._peak_mib

    def reset_peak(self) -> None:
        """Have `peak_mib` begin again at what is resident now."""
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")
        self._peak_mib = 0

    def cores_used(self, secs: float) -> float:
        """Measure its CPU time over the next seconds."""
        before = cpu_seconds(self)
        time.sleep(secs)
        return (cpu_seconds(self) - before) / secs

    def door(self, key: Key | None = None) -> Door:
        """The admin's, unless a key is given."""
        cluster = self.cluster
        return Door(self.address, (key or cluster.admin).secret, cluster.ca, cluster.tls, cluster.run.bounds.answer)

    def status(self) -> dict[str, Any]:
        """Empty without an answer."""
        answer = self.door().line(timeout=3).call("/api/v1/status")
        return answer.json() if answer.is_ok else {}

    def gauge(self, name: str) -> float:
        """0 if it has none of that name."""
        found = re.search(rf"^{name} (\S+)$", self.door().call("/metrics/prometheus").body.decode(), re.MULTILINE)
        return float(found[1]) if found else 0

    def readiness(self) -> Answer:
        return self.door().line(timeout=3).call("/readyz?verbose")

    def is_ready(self) -> bool:
        expect(self.process.poll() is None, f"that {self} runs", f"the exit code {self.process.returncode}")
        return self.readiness().is_ok and bool(self.status().get("writes", {}).get("accepted"))

    def await_ready(self) -> float:
        return self.cluster.wait(f"{self} is ready and takes writes", self.is_ready, self.readiness)

    def wait_ready(self) -> None:
        self.await_ready()


class Cluster(local_nodes.Cluster[Member]):
    """Ready for calls once it is made. With `disk_mib`, each member has a volume that can be filled."""

    def __init__(
        self,
        run: Run,
        size: int,
        settings: dict[str, object],
        disk_mib: int | None = None,
        has_slow_disks: bool = False,
        has_wrong_clocks: bool = False,
        is_on_loopback: bool = False,
    ) -> None:
        """Two flags give each member a `slow_disk` and a `clock`, which are sound until they are set.

        The archive is in the bucket, unless the settings have `storage.archive_dir`.
        """
        self.run, home = run, run.home
        self.has_slow_disks, self.has_wrong_clocks = has_slow_disks, has_wrong_clocks
        self.network, self.processes = Network(run.stack, is_on_loopback), Processes(home)
        self.bucket = Bucket(run.stack, self.network.own_address)
        self.ca, self.keys_file = home / "certs/ca.pem", home / "keys.json"
        self._prepare("certs", "init", "certs", "--host", ",".join(f"{CLIENTS}.{n + 1}" for n in range(MEMBERS_MAX)))
        self.tls = ssl.create_default_context(cafile=self.ca)
        admin = self._prepare("access", "generate", "ops", "admin", "--key-file", "ops.key")
        self.admin = Key((home / "ops.key").read_text().strip(), "ops")
        self.witness = self._prepare("witness", "--dir", "witness", "--name", "journey.example/w1", "--print-key")
        witness_address = f"{self.network.own_address}:{free_port()}"
        secured: dict[str, object] = {
            "security.tls.enabled": True,
            "security.tls.cert_path": str(home / "certs/node.pem"),
            "security.tls.key_path": str(home / "certs/node.key"),
            "security.auth.enabled": True,
            "security.auth.api_keys": [admin],
            "ledger.witnesses": [f"{self.witness} http://{witness_address}"],
        }
        self.settings = SETTINGS | ({} if ARCHIVE_DIR in settings else self.bucket.settings) | secured | settings
        super().__init__(run.stack, [Member(self, number + 1, disk_mib) for number in range(size)])
        self.start(self.members)
        self._start_witness(witness_address)

    def _prepare(self, *arguments: str) -> str:
        command = [str(BIN / "scribe"), *arguments]
        return subprocess.check_output(command, cwd=self.run.home, env={}, stderr=subprocess.DEVNULL, text=True).strip()

    def _start_witness(self, address: str) -> None:
        def keys() -> Answer:
            return self.members[0].door().call("/api/v1/keys")

        def has_all() -> bool:
            return (answer := keys()).is_ok and len(answer.json()["keys"]) == len(self.members)

        self.wait("all members have a signing key", has_all, keys)
        self.keys_file.write_bytes((answer := keys()).body)
        logs = [f"--log={key}" for key in answer.json()["keys"]]
        self.spawn("witness", [str(BIN / "scribe"), "witness", "--dir=witness", f"--listen={address}", *logs])

    def spawn(
        self, name: str, command: Sequence[str], key: Key | None = None, output: int | None = None
    ) -> subprocess.Popen[bytes]:
        """Start a process that logs to NAME.log."""
        with (self.run.home / f"{name}.log").open("ab") as log:
            return self.processes.start(command, key.secret if key else None, output or log, log)

    def command(self, servers: Sequence[Member], *arguments: object) -> list[str]:
        urls = ",".join(f"https://{member.address}" for member in servers)
        return [str(BIN / "scribe"), f"--server={urls}", f"--cacert={self.ca}", *map(str, arguments)]

    def scribe(
        self, key: Key, servers: Sequence[Member], *arguments: object, exits: int | None = None
    ) -> subprocess.CompletedProcess[str]:
        """With `exits`, any other exit code is a failure."""
        done = self.processes.run(self.command(servers, *arguments), key.secret, self.run.bounds.command)
        seen = f"{done.returncode}: {done.stderr}{done.stdout}"
        expect(exits in (None, done.returncode), f"that {done.args[1:]} exits with {exits}", seen)
        return done

    def wait(self, expected: str, holds: Callable[[], object], seen: Callable[[], object] = str) -> float:
        """Wait for what has to happen without an operator."""
        return wait_for(self.run.bounds.heal, expected, holds, seen)

    def call(self, path: str, body: bytes | None = None, headers: Mapping[str, str] = {}) -> Answer:
        """Ask the leader, as the admin."""
        return self.leader().door().call(path, body, headers)

    def set_stream(self, pattern: str, *flags: object) -> None:
        self.leader().scribe("streams", "set", pattern, *flags, exits=0)

    def create_key(self, tenant: str, grants: str = "") -> Key:
        """Make a key for the streams whose names begin with the tenant's. `ann` is a customer, without `proofs`."""
        reads = f"evidence@{tenant}-" if tenant == "ann" else f"read-only@{tenant}-+proofs"
        request = json.dumps({"name": tenant, "grants": grants or f"append@{tenant}-+{reads}"}).encode()
        made = self.call("/api/v1/access/keys", request, {"Content-Type": "application/json"}).json()
        key = Key(made["key"], f"{tenant}#{made['id']}")
        doors = [member.door(key) for member in self.members]
        self.wait("all know the key", lambda: all(d.call("/api/v1/access/me").is_ok for d in doors))
        return key

    def by_role(self) -> list[Member]:
        """The leader comes first."""
        leader = self.leader()
        return sorted(self.members, key=lambda member: member is not leader)

    def seal(self) -> int:
        """End the open segment, and return the number of sealed records."""
        return int(self.call("/api/v1/seal", b"{}", {"Content-Type": "application/json"}).json()["sealed"])

    def archive_all(self, at_all_members: bool = False) -> None:
        """Seal, and wait until the archive has all of it, as the leader or every member knows."""
        sealed, members = self.seal(), self.members if at_all_members else [self.leader()]

        def is_archived() -> bool:
            return all(member.status().get("records", {}).get("archived", 0) >= sealed for member in members)

        self.wait("all is archived", is_archived, lambda: members[0].status().get("archive"))

    def await_cold(self, segments: int, more_secs: float = 0) -> None:
        """Wait until the first member has only stubs of so many segments."""

        def archive() -> Any:
            return self.members[0].status()["archive"]

        secs = self.run.bounds.heal + more_secs
        wait_for(secs, f"{segments} segments are cold", lambda: archive()["cold_segments"] >= segments, archive)

    def await_tables(self) -> None:
        """Wait until each member has converted its segments."""

        def waiting() -> list[float]:
            return [member.gauge("scribe_search_unconverted_segments") for member in self.members]

        self.wait("all segments are converted", lambda: not any(waiting()), waiting)

    @property
    def archive(self) -> str:
        """As `scribe` names it."""
        return str(self.settings.get(ARCHIVE_DIR, "s3://ledger"))

    def start(self, peers: Sequence[Member] = ()) -> None:
        for member in self.members:
            member.peers = peers
        super().start()

    def await_ready(self) -> float:
        return sum(member.await_ready() for member in self.members)

    def restart(self, peers: Sequence[Member] = ()) -> None:
        """Kill all members, and start them with the present settings."""
        self.kill()
        self.start(peers)

    def move_to_bucket(self) -> None:
        """Start all members again, with the bucket in place of their directory."""
        del self.settings[ARCHIVE_DIR]
        self.settings |= self.bucket.settings
        self.restart()

    def restart_tiered(self) -> None:
        """Kill all members, and start them with no room for archived segments."""
        self.settings["storage.tiering.local_bytes_max"] = "1B"
        self.restart(self.members)

    def lose_volumes(self) -> None:
        self.kill()
        for member in self.members:
            shutil.rmtree(member.disk / "data")

    def check_digests(self, stream: str) -> None:
        """Check that rounds, which nobody asks for, come to cover all that is written, and that the witness cosigns."""
        report, heal, leader = self.run.report, self.run.bounds.heal, self.leader()
        end = leader.status()["records"]["applied"]

        def proof() -> Answer:
            return leader.door().call(url(f"/api/v1/proofs/streams/{stream}", from_=end))

        def is_covered() -> bool:
            digests = answer.json()["digests"] if (answer := proof()).is_ok else []
            return any(json.loads(digest["value"])["size"] >= end for digest in digests)

        def witness() -> Any:
            return self.leader().status()["witnesses"][0]

        report.within(heal, "a new round of digests is written", is_covered, proof)
        report.within(heal, "the witness cosigns it", lambda: (witness()["cosigned"] or 0) > end, witness)

    def check_memory(self) -> None:
        codes = {str(member): member.process.poll() for member in self.members}
        if any(code is not None for code in codes.values()):
            self.run.report.fail(f"expected that all members run; saw the exit codes {codes}")
        peaks = [member.peak_mib() for member in self.members]
        how = "in control groups" if all(member.group for member in self.members) else "without control groups"
        self.run.report.check(max(peaks) <= MEMORY_MIB, f"at most {MEMORY_MIB} MiB are resident", f"{peaks} MiB, {how}")
