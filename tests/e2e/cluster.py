"""What the end-to-end tests share: three nodes, a client, and free ports.

SCRIBE_API_KEY  a key with the grant "admin", for nodes that ask for one
BIN             directory of the programs to start (default target/debug)
"""

import json
import os
import socket
import sys
import tempfile
import time
from contextlib import ExitStack
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, Callable, Dict, NamedTuple, Optional, TypeVar
from urllib.parse import quote, urlsplit

ROOT = Path(__file__).resolve().parents[2]
# Tests share the scripts' harness, which reads BIN when it is imported.
os.environ.setdefault("BIN", str(ROOT / "target/debug"))
sys.path.append(str(ROOT / "scripts/lib"))
from local_nodes import Cluster, Node, free_port  # noqa: E402

T = TypeVar("T")
PATIENCE_SECONDS = 30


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


def three_nodes(stack: ExitStack) -> Cluster[Node]:
    """Starts a cluster in a temporary directory. Each node has a second port for clients."""
    home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="scribe-e2e-")))
    cluster = Cluster(stack, [Node(home, number) for number in (1, 2, 3)])
    for node in cluster.members:
        node.settings["network.grpc_port"] = free_port()
    cluster.start()
    return cluster


def etcd_endpoints(cluster: Cluster[Node]) -> str:
    """The second ports, as HOST:PORT with commas between them; the leader's is the last."""
    leader = cluster.leader()
    nodes = sorted(cluster.members, key=lambda node: node is leader)
    return ",".join(f"{node.host}:{node.settings['network.grpc_port']}" for node in nodes)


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
        ports = [base + offset + node for offset in (0, 1000) for node in (1, 2, 3)]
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
