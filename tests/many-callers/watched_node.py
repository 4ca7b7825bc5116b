"""One node with authentication, and what is watched of it."""

import json
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped, import-not-found, unused-ignore]
import local_nodes

API_KEY = "a-key-for-nodes-on-loopback-only"
CREDENTIALS = {"x-api-key": API_KEY}
CLOSED: dict[str, object] = {"security.auth.enabled": True, "security.auth.api_keys": [f"ops:admin:{API_KEY}"]}


class Node(local_nodes.Node):
    """It keeps its data over restarts."""

    def run(self, cleanup: ExitStack, settings: dict[str, object]) -> None:
        """The node ends with `cleanup`."""
        local_nodes.Cluster(cleanup, [self], CLOSED | settings).start()
        channel = grpc.insecure_channel(f"{self.host}:{self.port}", [("grpc.enable_http_proxy", 0)])
        self._channel = cleanup.enter_context(channel)

    def http(self, method: str, path: str, body: bytes = b"") -> bytes:
        """Makes a request that has to succeed."""
        with closing(local_nodes.Connection(self.host, self.port, 30)) as connection:
            status, answer = connection.call(method, path, body, Content_Type="application/x-ndjson", **CREDENTIALS)
        assert status < 300, f"{method} {path}: {status} {answer!r}"
        return answer

    def grpc(self, kind: str, path: str, request: object) -> Any:
        """Calls a method with encoded messages. All calls share one connection."""
        return getattr(self._channel, kind)(path)(request, metadata=list(CREDENTIALS.items()), timeout=60)

    def metrics(self) -> Any:
        return json.loads(self.http("GET", "/metrics"))

    def take_peak_mb(self) -> int:
        """The most resident memory since the last call."""
        peak_mb = int(self.peak_mib() * 2**20) // 1_000_000
        Path(f"/proc/{self.process.pid}/clear_refs").write_text("5")
        return peak_mb
