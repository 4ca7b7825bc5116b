"""How the systems that scripts/peers compares are started: empty, on loopback, syncing every write before its answer.

Apart from that, and from what batches of the compared size need, they run with the settings that they come with.
"""

import os
import pwd
import re
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Callable, Optional

from local_nodes import BIN, Node, free_port

READY_SECS = 60
STOP_SECS = 60
# Records in a bulk request, as the client makes it.
BATCH = 4096
# What the client calls requests that were on their way when time was up.
UNANSWERED = "no answer before the end"


@dataclass
class Member:
    """A process to be started, and where it is asked."""

    url: str
    command: list[str]
    # Done before it starts.
    before: list[str] = field(default_factory=list)


# Takes a program and a directory for each member.
Starts = Callable[[str, list[Path]], list[Member]]


@dataclass
class System:
    """A system, and how its members are started."""

    title: str
    program: str
    # In its log once it takes requests.
    ready: str
    members: Starts
    # Where it would take minutes to sync each of the records that are there to be read.
    for_reads: Optional[Starts] = None
    # What the client is told besides, by workload.
    arguments: dict[str, list[str]] = field(default_factory=dict)
    clusters: bool = False
    # It refuses to run as root.
    unprivileged: bool = False
    # Older ones cannot sync before they answer.
    version_min: tuple[int, ...] = ()


def scribe(program: str, places: list[Path]) -> list[Member]:
    # The node runs in its place, so its paths must not be relative.
    nodes = [Node(place.absolute(), number) for number, place in enumerate(places, 1)]
    # Members with a secret encrypt their traffic, and etcd's do not.
    settings: dict[str, object] = {"cluster.secret": None, "logging.format": "json", "node.data_dir": "data"}
    for node in nodes:
        node.peers, node.settings = nodes, settings
    return [Member(node.url, node.configure()) for node in nodes]


def etcd(program: str, places: list[Path]) -> list[Member]:
    clients, peers = [free_port() for _ in places], [free_port() for _ in places]
    cluster = ",".join(f"m{port}=http://127.0.0.1:{port}" for port in peers)
    members = []
    for place, client, peer in zip(places, clients, peers):
        command = [program, "--name", f"m{peer}", "--data-dir", f"{place}/data", "--initial-cluster", cluster]
        for flag in ("--listen-client-urls", "--advertise-client-urls"):
            command += [flag, f"http://127.0.0.1:{client}"]
        for flag in ("--listen-peer-urls", "--initial-advertise-peer-urls"):
            command += [flag, f"http://127.0.0.1:{peer}"]
        command += ["--max-txn-ops", str(BATCH), "--quota-backend-bytes", str(8 << 30)]
        members.append(Member(f"etcd://127.0.0.1:{client}", command))
    return members


def redis(program: str, places: list[Path]) -> list[Member]:
    port = free_port()
    command = [program, "--bind", "127.0.0.1", "--port", str(port), "--dir", str(places[0])]
    command += ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
    return [Member(f"redis://127.0.0.1:{port}", command)]


def postgres(program: str, places: list[Path]) -> list[Member]:
    port = free_port()
    data = f"{places[0]}/data"
    before = [str(Path(program).with_name("initdb")), "--pgdata", data]
    before += ["--username", "postgres", "--auth", "trust", "--no-locale", "--encoding", "UTF8"]
    command = [program, "-D", data, "-h", "127.0.0.1", "-p", str(port), "-c", "unix_socket_directories="]
    command += ["-c", "fsync=on", "-c", "synchronous_commit=on"]
    return [Member(f"postgres://postgres@127.0.0.1:{port}", command, before=before)]


def nats(program: str, places: list[Path], sync: str = "always") -> list[Member]:
    port = free_port()
    config = places[0] / "nats.conf"
    stream = f'jetstream {{ store_dir: "{places[0]}/data", sync_interval: {sync} }}'
    config.write_text(f"listen: 127.0.0.1:{port}\n{stream}\n")
    return [Member(f"nats://127.0.0.1:{port}", [program, "--config", str(config)])]


OURS = "scribe"
SYSTEMS = {
    OURS: System("Scribe Ledger", "scribe-node", '"message":"ready"', scribe, clusters=True),
    "etcd": System("etcd", "etcd", "ready to serve client requests", etcd, clusters=True),
    "redis": System("Redis", "redis-server", "Ready to accept connections", redis),
    "postgres": System(
        "PostgreSQL", "postgres", "database system is ready to accept connections", postgres, unprivileged=True
    ),
    "nats": System(
        "NATS JetStream",
        "nats-server",
        "Server is ready",
        nats,
        for_reads=partial(nats, sync="2m"),
        # It syncs each message on its own: more at once would only wait longer, past the end of the measurement.
        arguments={"bulk": ["--batch", "64"]},
        version_min=(2, 10),
    ),
}


def find(program: str) -> Optional[str]:
    """Where a program is; Debian keeps PostgreSQL's out of PATH."""
    if program == SYSTEMS[OURS].program:
        return shutil.which(program, path=BIN)
    debian = sorted(Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: int(path.parent.name))
    return shutil.which(program) or shutil.which(program, path=os.pathsep.join(map(str, reversed(debian))))


def version_of(program: str) -> str:
    said = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    found = re.search(r"\d+(\.\d+)+", said.partition("\n")[0])
    return found[0] if found else "of unknown version"


def sync_latency_us(parent: Path) -> float:
    """How long the disk takes for a durable write of 4 KiB over what is there already: the median."""
    block = os.urandom(4096)
    times = []
    with tempfile.TemporaryFile(dir=parent, buffering=0) as file:
        for number in range(500):
            began = time.perf_counter()
            os.pwrite(file.fileno(), block, number % 100 * len(block))
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - began)
    # The first hundred made the file longer.
    return statistics.median(times[100:]) * 1e6


def file_system(parent: Path) -> str:
    """Type and device of what a directory is on."""
    best = ("", "an unknown file system")
    for line in Path("/proc/mounts").read_text().splitlines():
        device, at, kind = line.split()[:3]
        if parent.resolve().is_relative_to(at) and len(at) >= len(best[0]):
            best = (at, f"{kind} ({device})")
    return best[1]


def account() -> Optional[pwd.struct_passwd]:
    """Who runs what must not run as root, if we are root."""
    if os.geteuid() != 0:
        return None
    names = {entry.pw_name: entry for entry in pwd.getpwall()}
    return names.get("postgres") or names["nobody"]


@contextmanager
def started(
    system: System, program: str, nodes: int, parent: Path, *, reads: bool = False
) -> Iterator[list[tuple[str, int, Path]]]:
    """Starts a system with nothing in it, gives each member's URL, pid and directory, and leaves nothing behind."""
    owner = account() if system.unprivileged else None
    identity: dict[str, Any] = {"user": owner.pw_uid, "group": owner.pw_gid, "extra_groups": []} if owner else {}
    with ExitStack() as stack:
        places = []
        for _ in range(nodes):
            place = Path(tempfile.mkdtemp(prefix="scribe-peers-", dir=parent))
            stack.callback(shutil.rmtree, place, ignore_errors=True)
            if owner:
                os.chown(place, owner.pw_uid, owner.pw_gid)
            places.append(place)
        processes = []
        # What this shell is set up for must not change what is measured.
        env = {name: value for name, value in os.environ.items() if not name.startswith(("SCRIBE_", "ETCD_", "PG"))}
        starts = (system.for_reads if reads else None) or system.members
        members = starts(program, places)
        for member, place in zip(members, places):
            log = place / "log"
            with log.open("wb") as out:
                options: dict[str, Any] = {"cwd": place, "stdin": subprocess.DEVNULL, "stdout": out}
                options |= {"stderr": out, "env": env, "start_new_session": True, **identity}
                if member.before and subprocess.run(member.before, **options).returncode != 0:
                    raise RuntimeError(f"{member.before[0]} failed:\n{last_lines(log)}")
                process = subprocess.Popen(member.command, **options)
            stack.callback(stop, process)
            processes.append((process, log))
        for process, log in processes:
            wait_until_ready(system, process, log)
        yield [(member.url, process.pid, place) for member, (process, _), place in zip(members, processes, places)]


def our_node(parent: Path) -> AbstractContextManager[list[tuple[str, int, Path]]]:
    return started(SYSTEMS[OURS], str(BIN / "scribe-node"), 1, parent)


def last_lines(log: Path) -> str:
    return "\n".join(log.read_text(errors="replace").splitlines()[-5:])


def wait_until_ready(system: System, process: "subprocess.Popen[bytes]", log: Path) -> None:
    deadline = time.monotonic() + READY_SECS
    while system.ready not in log.read_text(errors="replace"):
        if process.poll() is not None or time.monotonic() > deadline:
            raise RuntimeError(f"{system.title} did not become ready:\n{last_lines(log)}")
        time.sleep(0.02)


def stop(process: "subprocess.Popen[bytes]") -> None:
    process.terminate()
    try:
        process.wait(STOP_SECS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
