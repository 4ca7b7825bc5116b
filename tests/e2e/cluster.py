"""The cluster that the end-to-end tests talk to: one that runs already, or one of their own.

SCRIBE_NODES    addresses of nodes that run, with commas between them; without it three are started on free ports
SCRIBE_API_KEY  a key with the grant "admin", for nodes that ask for one
BIN             directory of the programs to start (default target/debug)
"""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, Callable, Dict, List, NamedTuple, Optional, TypeVar
from urllib.parse import quote, urlsplit

ROOT = Path(__file__).resolve().parents[2]
# Tests share the scripts' harness, which reads BIN when it is imported.
os.environ.setdefault("BIN", str(ROOT / "target/debug"))
sys.path.append(str(ROOT / "scripts/lib"))

T = TypeVar("T")
PATIENCE_SECONDS = 30
GRPC_OFFSET = 5


class Answer(NamedTuple):
    """What a node has answered."""

    status: int
    body: bytes

    def json(self) -> Dict[str, Any]:
        """The document in it."""
        document: Dict[str, Any] = json.loads(self.body)
        return document


class Client:
    """One connection to a node, which is made anew when it was lost."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        if parts.scheme != "http" or not parts.netloc:
            raise ValueError(f"{url!r} is no address of a node: write it as http://HOST:PORT")
        self._connection = HTTPConnection(parts.netloc, timeout=PATIENCE_SECONDS)
        key = os.environ.get("SCRIBE_API_KEY")
        self._headers = {"Authorization": f"Bearer {key}"} if key else {}

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the connection."""
        self._connection.close()

    def call(self, method: str, path: str, body: Optional[bytes] = None) -> Answer:
        """Sends one request; an error of the connection is the caller's to judge."""
        try:
            self._connection.request(method, path, body, self._headers)
            response = self._connection.getresponse()
            return Answer(response.status, response.read())
        except (OSError, HTTPException):
            self.close()
            raise

    def put(self, key: str, value: str) -> None:
        """Writes a key."""
        self._expect(self.call("PUT", f"/{quote(key)}", value.encode()), 201)

    def get(self, key: str) -> Optional[str]:
        """Reads a key; `None` where it has no value."""
        answer = self.call("GET", f"/{quote(key)}")
        return None if answer.status == 404 else self._expect(answer, 200).body.decode()

    def delete(self, key: str) -> None:
        """Deletes a key."""
        self._expect(self.call("DELETE", f"/{quote(key)}"), 200)

    def json(self, path: str) -> Dict[str, Any]:
        """Reads a document."""
        return self._expect(self.call("GET", path), 200).json()

    @staticmethod
    def _expect(answer: Answer, status: int) -> Answer:
        if answer.status != status:
            raise AssertionError(f"{answer.status} instead of {status}: {answer.body.decode(errors='replace')}")
        return answer


class Cluster:
    """Nodes by their addresses, the first one being node 1 where they are the tests' own."""

    def __init__(self) -> None:
        given = os.environ.get("SCRIBE_NODES", "")
        self.urls: List[str] = [url.strip() for url in given.split(",") if url.strip()]
        self.is_own = not self.urls
        if self.is_own:
            base = free_ports()
            self._home = Path(tempfile.mkdtemp(prefix="scribe-e2e-"))
            self._environment = {
                **{name: value for name, value in os.environ.items() if not name.startswith("SCRIBE_")},
                "BIN": os.path.abspath(os.environ["BIN"]),
                "CLUSTER_DIR": str(self._home),
                "PORT_BASE": str(base),
                "GRPC_BASE": str(base + GRPC_OFFSET),
                "WAIT_SECS": str(PATIENCE_SECONDS),
            }
            self.urls = [f"http://127.0.0.1:{base + node}" for node in (1, 2, 3)]
            try:
                self.start()
            except BaseException:
                self.close()
                raise

    def start(self) -> None:
        """Starts whichever of its own nodes does not run, and waits for a leader."""
        self._script("start")

    def etcd_endpoints(self) -> str:
        """The second ports of its own nodes, as HOST:PORT with commas between them; the leader's is the last."""
        leader = self.leader()
        urls = sorted(self.urls, key=lambda url: url == leader)
        return ",".join(f"127.0.0.1:{int(url.rsplit(':', 1)[1]) + GRPC_OFFSET}" for url in urls)

    def kill(self, url: str) -> None:
        """Ends one of its own nodes as a power cut would."""
        pid = int((self._home / "pids" / f"node{self.urls.index(url) + 1}.pid").read_text())
        os.kill(pid, signal.SIGKILL)

    def leader(self) -> str:
        """The address of the node that leads."""

        def found() -> Optional[str]:
            for url in self.urls:
                try:
                    with Client(url) as node:
                        if node.json("/is-leader")["is_leader"]:
                            return url
                except (OSError, HTTPException):
                    continue
            return None

        return wait_for(found)

    def close(self) -> None:
        """Ends its own nodes, and removes what they wrote."""
        if self.is_own:
            self._script("stop")
            shutil.rmtree(self._home, ignore_errors=True)

    def _script(self, what: str) -> None:
        script = ROOT / "scripts" / f"{what}-cluster.sh"
        done = subprocess.run([script], env=self._environment, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise AssertionError(f"{script.name}: {done.stdout}{done.stderr}")


def wait_for(answer: Callable[[], Optional[T]], seconds: int = PATIENCE_SECONDS) -> T:
    """Asks until there is an answer that is not nothing."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        found = answer()
        if found:
            return found
        time.sleep(0.05)
    raise AssertionError(f"not within {seconds} s")


def free_ports() -> int:
    """A base above which the ports of three nodes are free, below those that systems give out by themselves."""
    for base in range(12_000 + os.getpid() % 900 * 20, 31_000, 10):
        ports = [base + offset + node for offset in (0, GRPC_OFFSET, 1000) for node in (1, 2, 3)]
        sockets = []
        try:
            for port in ports:
                sockets.append(socket.create_server(("127.0.0.1", port)))
        except OSError:
            continue
        finally:
            for each in sockets:
                each.close()
        return base
    raise AssertionError("no ports are free")
