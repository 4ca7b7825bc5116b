"""Real nodes for tests: ledgers of their own on ephemeral ports of this machine."""

import json
import os
import re
import signal
import socket
import subprocess
import time
import urllib.request
from functools import partial
from pathlib import Path
from typing import Any, Callable, Dict, List, Optional, TypeVar

T = TypeVar("T", bound="Node")

ROOT = Path(__file__).resolve().parents[3]
PROGRAM = Path(os.environ.get("SCRIBE_BIN", ROOT / "target" / "debug")) / "scribe-node"
START_SECONDS = 60


class Node:
    """A running ``scribe-node``, which comes back to its address when it is started again."""

    def __init__(self, directory: Path, *flags: str, environment: Optional[Dict[str, str]] = None) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.data = directory / "data"
        self._log = directory / "log"
        self._flags = flags
        # Settings of whoever runs the tests are not those of the tests.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("SCRIBE_", "RUST_LOG"))}
        self._environment = {**inherited, **(environment or {})}
        self._http = "0"
        self.url = ""
        self.start()

    def start(self) -> None:
        """Starts it; it may take a while to be :meth:`ready`."""
        with self._log.open("wb") as log:
            command = [str(PROGRAM), "--data-dir", str(self.data), "--http-port", self._http, *self._flags]
            command += ["--log-format", "json"]
            self.process = subprocess.Popen(command, stdout=log, stderr=log, env=self._environment)

    def ready(self: T) -> T:
        """Waits until it serves clients."""
        address = wait_for(self._address)
        self.url = f"http://{address}"
        self._http = address.rsplit(":", 1)[1]
        return self

    def admin_key(self) -> str:
        """The first admin's API key. Its file is written before the ledger knows the key, and the log says so after."""
        wait_for(lambda: "initial admin API key" in self._log.read_text())
        return (self.data / "admin.key").read_text().strip()

    def _address(self) -> Optional[str]:
        log = self._log.read_text()
        assert self.process.poll() is None, log
        found = re.search(r'"http_addr":"([^"]+)"', log)
        return found[1] if found else None

    def json(self, path: str) -> Dict[str, Any]:
        with urllib.request.urlopen(self.url + path, timeout=10) as answer:
            document: Dict[str, Any] = json.load(answer)
            return document

    def kill(self) -> None:
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def stop(self) -> None:
        if self.process.poll() is None:
            self.process.terminate()
            self.process.wait()


def wait_for(answer: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        try:
            found = answer()
            if found:
                return found
        except OSError:
            pass
        time.sleep(0.05)
    raise AssertionError(f"not within {START_SECONDS} s")


def cluster(directory: Path, count: int = 3) -> List[Node]:
    """Nodes that have founded a ledger together, and know each other's keys."""
    ports = free_ports(count)
    peers = ",".join(f"127.0.0.1:{port}" for port in ports)
    founding = {"SCRIBE_CLUSTER_BOOTSTRAP_EXPECT": str(count), "SCRIBE_CLUSTER_SECRET": "of this test"}
    flags = [["--node-id", str(n), "--raft-addr", f"127.0.0.1:{port}"] for n, port in enumerate(ports, 1)]
    nodes = [
        Node(directory / f"node{n}", *each, "--peers", peers, environment=founding) for n, each in enumerate(flags, 1)
    ]
    for node in nodes:
        keys_url = f"{node.ready().url}/api/v1/keys"
        wait_for(partial(_has_keys, keys_url, count))
    return nodes


def _has_keys(url: str, count: int) -> bool:
    with urllib.request.urlopen(url, timeout=10) as answer:
        return len(json.load(answer)["keys"]) == count


def leader_of(nodes: List[Node]) -> Node:
    """The one that leads."""

    def leader() -> Optional[Node]:
        return next((node for node in nodes if node.json("/is-leader")["is_leader"]), None)

    found: Node = wait_for(leader)
    return found


def free_ports(count: int) -> List[int]:
    """Ports of this machine that nothing listens at, below those that systems give out by themselves."""
    found: List[int] = []
    first = 12_000 + os.getpid() % 600 * 30
    for port in range(first, first + 3_000):
        with socket.socket() as listener:
            try:
                listener.bind(("127.0.0.1", port))
            except OSError:
                continue
        found.append(port)
        if len(found) == count:
            return found
    raise AssertionError("no port is free")
