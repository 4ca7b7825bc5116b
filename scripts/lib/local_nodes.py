"""Nodes on loopback for scripts and end-to-end tests, and a relay that puts them far apart."""

from __future__ import annotations

import http.client
import json
import os
import queue
import resource
import shlex
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Generic, TypeVar
from urllib.parse import urlsplit

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("BIN", ROOT / "target/release")).resolve()
SAMPLE = ROOT / "tests/data/kubernetes-audit.ndjson.gz"
AnyNode = TypeVar("AnyNode", bound="NodeProcess")
_reserved_ports: list[socket.socket] = []


def background(work: Callable[..., None], *args: object) -> None:
    def run() -> None:
        with suppress(OSError):
            work(*args)

    threading.Thread(target=run, daemon=True).start()


def spawn(stack: ExitStack, command: Sequence[object], **options: Any) -> subprocess.Popen[bytes]:
    """Start a program, which is killed when the stack ends."""
    process = stack.enter_context(subprocess.Popen([str(word) for word in command], **options))
    stack.callback(process.kill)
    return process


def shared_library(path: Path, source: str) -> Path:
    """Compile C for LD_PRELOAD, unless the file exists."""
    if not path.exists():
        command = ["cc", "-O", "-shared", "-fPIC", "-pthread", "-xc", "-", "-o", str(path)]
        subprocess.run(command, input=source.encode(), check=True)
    return path


def bytes_in(folder: Path, *patterns: str) -> int:
    total = 0
    for file in (file for pattern in patterns for file in folder.glob(pattern)):
        # Files leave meanwhile.
        with suppress(FileNotFoundError):
            total += file.stat().st_size * file.is_file()
    return total


def free_port() -> int:
    """Reserve a port until the script ends.

    Linux gives a bound port to no other socket that asks for any port. A server with SO_REUSEADDR can still listen on
    it, and until then connections are refused.
    """
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    _reserved_ports.append(holder)
    return int(holder.getsockname()[1])


def carry(source: socket.socket, sink: socket.socket, delay: float) -> None:
    """Copy one direction of a connection, `delay` seconds late. Large pieces keep the cost of bulk low."""
    pieces: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def deliver() -> None:
        for due, piece in iter(pieces.get, (0, b"")):
            if (early := due - time.monotonic()) > 0:
                time.sleep(early)
            sink.sendall(piece)
        sink.shutdown(socket.SHUT_RDWR)

    sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    background(deliver)
    buffer = memoryview(bytearray(1 << 20))
    with suppress(OSError):
        while length := source.recv_into(buffer):
            pieces.put((time.monotonic() + delay, bytes(buffer[:length])))
    pieces.put((0, b""))


def relay_to(port: int, round_trip: float) -> str:
    """Return an address at which a local port is `round_trip` seconds away."""
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            near, _ = listener.accept()
            try:
                far = socket.create_connection(("127.0.0.1", port))
            except OSError:
                near.close()
                continue
            background(carry, near, far, round_trip / 2)
            background(carry, far, near, round_trip / 2)

    background(accept)
    return f"127.0.0.1:{listener.getsockname()[1]}"


def wait_until(what: str, holds: Callable[[], bool], secs: float = 30, pause_secs: float = 0.02) -> float:
    """Return the seconds until it holds."""
    began = time.monotonic()
    while not holds():
        if time.monotonic() > began + secs:
            raise TimeoutError(what)
        time.sleep(pause_secs)
    return time.monotonic() - began


def allow_all_files() -> int:
    """Raise the limit of open files to its maximum, also for the programs that start later, and return it."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    return files_max


def old_programs() -> Path:
    return Path(os.environ.get("OLD_BIN") or sys.exit("set OLD_BIN to the directory of the older programs"))


def output_of(*command: object) -> bytes:
    env = {name: value for name, value in os.environ.items() if not name.startswith("SCRIBE_")}
    ended = subprocess.run([str(word) for word in command], capture_output=True, env=env)
    if ended.returncode != 0:
        raise RuntimeError(f"{command[0]} failed: {ended.stderr.decode(errors='replace').strip()[-1000:]}")
    return ended.stdout


def scribe(*arguments: object, programs: Path = BIN, env: dict[str, str] | None = None) -> str:
    """Run the command line without the caller's settings, and return what it prints. It has to succeed."""
    command = [str(programs / "scribe"), *map(str, arguments)]
    env = {name: os.environ[name] for name in ("PATH", "HOME", "XDG_CONFIG_HOME") if name in os.environ} | (env or {})
    done = subprocess.run(command, capture_output=True, encoding="utf-8", env=env)
    assert done.returncode == 0, f"{shlex.join(command)} exits with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def kernel_figure(pid: int, file: str, name: str) -> int:
    """Return a number from the process's file in /proc, or 0 if the process has ended."""
    with suppress(OSError, IndexError):
        return int(Path(f"/proc/{pid}/{file}").read_text().split(f"\n{name}:")[1].split()[0])
    return 0


def loadgen(*arguments: object) -> dict[str, Any]:
    """Run a workload of the load generator, whatever the ledger has, and return its report."""
    command = [str(BIN / "scribe-loadgen"), *map(str, arguments), "--yes", "--json"]
    return dict(json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout))


def node_program(path: Path, launcher: Sequence[str]) -> Path:
    """Write a program for the load generator's --node-binary, which starts the node through a launcher."""
    path.write_text(f'#!/bin/sh\nexec {shlex.join([*launcher, str(BIN / "scribe-node")])} "$@"\n')
    path.chmod(0o755)
    return path


class NodeProcess:
    """One node, which may be started many times. With a round trip, the other members reach it through a relay."""

    # Its processes end with this stack, which its cluster gives it.
    stack: ExitStack
    process: subprocess.Popen[bytes]
    patience_secs: float = 30

    def __init__(self, place: Path, node_id: int, round_trip: float | None = None) -> None:
        """Choose the ports."""
        self.id, self.dir = node_id, place / str(node_id)
        self.dir.mkdir(parents=True)
        self.data, self.config, self.log = self.dir / "data", self.dir / "node.toml", self.dir / "log"
        self.port, self.raft_port = free_port(), free_port()
        self.move_to("127.0.0.1", "127.0.0.1")
        if round_trip is not None:
            self.raft_address = relay_to(self.raft_port, round_trip)
        # Each start reads these anew.
        self.programs = BIN
        self.settings: dict[str, object] = {}
        self.peers: Sequence[NodeProcess] = ()
        self.env: dict[str, str] = {}
        self.launcher: Sequence[str] = ()

    def move_to(self, for_clients: str, for_members: str) -> None:
        """The settings have to bind any addresses but loopback's."""
        self.host, self.url = for_clients, f"http://{for_clients}:{self.port}"
        self.raft_address = f"{for_members}:{self.raft_port}"

    def configure(self) -> list[str]:
        """Write the configuration file, without the settings that are None, and return the command that runs it."""
        settings: dict[str, object] = {
            "node.id": self.id,
            "node.data_dir": str(self.data),
            "network.client_port": self.port,
            "network.raft_tcp_port": self.raft_port,
            "network.advertise_raft_addr": self.raft_address,
            "cluster.secret": "a secret for nodes on loopback only",
        } | self.settings
        if len(peers := [peer.raft_address for peer in self.peers]) > 1:
            settings |= {"cluster.peers": peers, "cluster.bootstrap_expect": len(peers)}
        lines = [f"{key} = {json.dumps(value)}\n" for key, value in settings.items() if value is not None]
        self.config.write_text("".join(lines))
        return [str(self.programs / "scribe-node"), "--config", str(self.config)]

    def spawn(self, *flags: str) -> None:
        """Start it, and do not wait."""
        self.process = self.execute([*self.launcher, *self.configure(), *flags])

    def execute(self, command: list[str]) -> subprocess.Popen[bytes]:
        with self.log.open("w") as log:
            return spawn(self.stack, command, env=self.env, stderr=log)

    def is_ready(self) -> bool:
        return self.ask("/readyz")[0] == 200

    def wait_ready(self) -> None:
        def is_ready() -> bool:
            assert self.process.poll() is None, f"node {self.id} has ended: {self.log.read_text()[-2000:]}"
            return self.is_ready()

        wait_until(f"node {self.id} is ready", is_ready, self.patience_secs)

    def restart(self) -> None:
        assert self.stop() == 0, f"node {self.id} exits with {self.process.returncode}"
        self.spawn()
        self.wait_ready()

    def stop(self) -> int:
        """Return the exit code."""
        self.process.terminate()
        return self.process.wait()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def peak_mib(self) -> float:
        return kernel_figure(self.process.pid, "status", "VmHWM") / 1024

    def ask(self, path: str, body: bytes | None = None, timeout: float = 3) -> tuple[int, str]:
        """Send a GET, or a PUT of the body. Status 0 is no answer."""
        with suppress(OSError):
            status, answer = call_once(self.url, path, body, timeout, "GET" if body is None else "PUT")
            return status, answer.decode()
        return 0, "{}"

    def status(self) -> dict[str, Any]:
        return dict(json.loads(self.ask("/api/v1/status")[1]))


class Node(NodeProcess):
    """A node that is asked over plain HTTP."""

    api_key = ""

    def scribe(self, *arguments: object, programs: Path = BIN) -> str:
        env = {"SCRIBE_API_KEY": self.api_key} if self.api_key else {}
        return scribe("--server", self.url, *arguments, programs=programs, env=env)

    def metrics(self) -> Any:
        return json.loads(self.ask("/metrics", timeout=30)[1])

    def json(self, path: str, body: bytes | None = None, content_type: str = "text/plain", **headers: str) -> Any:
        """Send a GET, or a POST of the body. Exit unless it succeeds."""
        status, answer = call_once(self.url, path, body, 1_800, Content_Type=content_type, **headers)
        if status != 200:
            sys.exit(f"{path}: {status} {answer.decode()}")
        return json.loads(answer)

    def seal(self) -> int:
        """Return the number of sealed records."""
        return int(self.json("/api/v1/seal", b"{}", "application/json")["sealed"])

    def archive_all(self, secs: float = 300) -> None:
        sealed = self.seal()
        wait_until("all is archived", lambda: self.status().get("records", {}).get("archived", 0) >= sealed, secs, 0.1)

    def serves(self) -> bool:
        return [self.ask("/key", b"value")[0], self.ask("/key")[0], self.ask("/readyz")[0]] == [201, 200, 200]


class Cluster(Generic[AnyNode]):
    """Nodes that found a ledger together, or one alone. Their processes end with the stack."""

    def __init__(
        self, stack: ExitStack, members: Sequence[AnyNode], settings: Mapping[str, object] | None = None
    ) -> None:
        """Start none yet. Without `settings`, each member keeps its own."""
        self.stack, self.members = stack, list(members)
        for member in members:
            member.stack, member.peers = stack, members
            if settings is not None:
                member.settings = dict(settings)

    def launch(self) -> None:
        """Start all members, and do not wait."""
        for member in self.members:
            member.spawn()

    def start(self) -> None:
        self.launch()
        for member in self.members:
            member.wait_ready()

    def kill(self) -> None:
        for member in self.members:
            member.kill()

    def wait(self, expected: str, holds: Callable[[], bool]) -> float:
        return wait_until(expected, holds)

    def leader(self) -> AnyNode:
        """Wait until a member leads."""
        found: list[AnyNode] = []

        def look() -> bool:
            found.extend(member for member in self.members if member.status().get("role") == "leader")
            return bool(found)

        self.wait("a member leads", look)
        return found[0]


class Connection(http.client.HTTPConnection):
    """A connection to a node, for many requests."""

    def call(self, method: str, path: str, body: bytes | None = None, **headers: str) -> tuple[int, bytes]:
        self.request(method, path, body, {name.replace("_", "-"): text for name, text in headers.items()})
        answer = self.getresponse()
        return answer.status, answer.read()

    def json(self, method: str, path: str, body: bytes | None = None, content_type: str = "application/json") -> Any:
        """Exit unless the request succeeds."""
        status, answer = self.call(method, path, body, Content_Type=content_type)
        if status >= 300:
            sys.exit(f"{method} {path}: {status} {answer.decode()}")
        return json.loads(answer or "null")


def call_once(
    url: str, path: str, body: bytes | None, timeout: float, method: str = "", **headers: str
) -> tuple[int, bytes]:
    """Send one request on a connection of its own. Without a method, it is a GET, or a POST of the body."""
    with closing(Connection(urlsplit(url).netloc, timeout=timeout)) as connection:
        return connection.call(method or ("GET" if body is None else "POST"), path, body, **headers)


@contextmanager
def running(node: Node, settings: dict[str, object] | None = None) -> Iterator[Connection]:
    """Run a node alone, on the data that it has."""
    with ExitStack() as stack:
        Cluster(stack, [node], settings or {}).start()
        yield stack.enter_context(closing(Connection(node.host, node.port, 120)))


def leader_first(nodes: Sequence[AnyNode]) -> list[AnyNode]:
    return sorted(nodes, key=lambda node: node.status().get("role") != "leader")


def start_serving(stack: ExitStack, nodes: Sequence[Node], settings: Mapping[str, object] | None = None) -> None:
    """Start a cluster, and write and read a key at each member."""
    Cluster(stack, nodes, settings).start()
    wait_until("all nodes serve", lambda: all(node.serves() for node in nodes))


@contextmanager
def new_nodes(count: int, round_trip: float | None = None, programs: Path = BIN) -> Iterator[list[Node]]:
    """Run a cluster in a temporary directory."""
    with tempfile.TemporaryDirectory() as place, ExitStack() as stack:
        nodes = [Node(Path(place), number + 1, round_trip) for number in range(count)]
        for node in nodes:
            node.programs = programs
        start_serving(stack, nodes)
        yield nodes


def cpu_seconds(*nodes: NodeProcess) -> float:
    """Return the user and system time so far, with that of threads which have ended."""
    stats = [Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split() for node in nodes]
    return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")
