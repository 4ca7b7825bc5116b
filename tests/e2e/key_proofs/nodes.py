"""Nodes with key proofs, and their clients, for scripts/faults/key-proofs."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, closing
from hashlib import sha256
from pathlib import Path
from tempfile import mkdtemp

from local_nodes import ROOT, Connection, Node, wait_until

from key_proofs.oracle import listed_heads

sys.path.insert(0, str(ROOT / "clients/python/src"))

from scribe_ledger import Client as Client

ON: dict[str, object] = {"ledger.key_proofs": True}
HEAD_STEP = 256


def proof_path(key: bytes, query: str = "limit=1") -> str:
    return f"/api/v1/proofs/key/{sha256(key).hexdigest()}?{query}"


class Member(Node):
    """A node that has to stop cleanly, with one connection for the thread that made it."""

    def __init__(self, stack: ExitStack, place: Path, node_id: int = 1, settings: dict[str, object] | None = None):
        super().__init__(place, node_id)
        self.stack, self.settings = stack, dict(settings or {})
        self._connection = stack.enter_context(closing(Connection("127.0.0.1", self.port, 60)))

    def spawn(self, *flags: str) -> None:
        self._connection.close()
        super().spawn(*flags)

    def run(self, *flags: str) -> Member:
        self.spawn(*flags)
        self.wait_ready()
        return self

    def stop(self) -> int:
        assert super().stop() == 0, f"node {self.id} exits with {self.process.returncode}"
        return 0

    def restart(self, settings: Mapping[str, object] = {}) -> None:
        self.settings |= settings
        super().restart()

    def call(self, path: str) -> tuple[int, bytes]:
        headers = {"X-API-Key": self.api_key} if self.api_key else {}
        try:
            return self._connection.call("GET", path, None, **headers)
        except ConnectionError:
            # The node closes a connection that has been idle.
            self._connection.close()
            return self._connection.call("GET", path, None, **headers)

    def get(self, path: str) -> bytes:
        status, body = self.call(path)
        assert status == 200, f"node {self.id} answers {path} with {status}: {body[:500]!r}"
        return body

    def records(self) -> int:
        return int(json.loads(self.get("/api/v1/status"))["records"]["applied"])

    def settle(self) -> int:
        """Waits until no head is due and all records are signed, and returns their number."""
        end = 0

        def is_settled() -> bool:
            nonlocal end
            # The listing is a linearizable read, so the status behind it has every answered write.
            size = max(listed_heads(self.get).values(), default=0)
            end = self.records()
            return size + HEAD_STEP > end and int(self.get("/checkpoint").split(b"\n")[1]) == end

        wait_until(f"node {self.id} has a head for its last records", is_settled)
        return end

    def client(self, verify: bool = True) -> Client:
        """A client of this member alone, which has seen no checkpoint yet."""
        state = Path(mkdtemp(dir=self.dir)) / "client.json" if verify else None
        client = Client(self.url, verify=verify, complete=verify, state=state, api_key=self.api_key or None)
        return self.stack.enter_context(client)

    def fill(self, keys: Iterable[bytes]) -> None:
        """Writes each key with itself as the value."""
        pairs = [(key, key) for key in keys]
        with self.client(verify=False) as client:
            for at in range(0, len(pairs), 4096):
                client.batch(pairs[at : at + 4096])
