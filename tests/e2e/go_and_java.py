"""Runs the examples for Go and Java of docs/clients.md against a node, through a relay that makes requests fail.

scripts/check-clients runs this. Alone: BIN=target/debug python3 tests/e2e/go_and_java.py
"""

import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import NamedTuple, Optional

from cluster import ROOT
from local_nodes import BIN, Connection, Node, background, running

PAGE = (ROOT / "docs/clients.md").read_text("utf-8")
EXAMPLES = dict(re.findall(r"^```\w+ (\S+)\n(.*?)^```", PAGE, re.M | re.S))
COMMANDS = [["go", "run", "audit.go"], ["java", "Audit.java"]]
EVENTS = ['{"user":"u17","action":"login"}', '{"user":"u42","action":"refund"}', '{"user":"u42","action":"logout"}']


class Fault(NamedTuple):
    """What the relay does with a request. Status 0 closes the connection."""

    reaches_node: bool
    status: int
    retry_after: int = 0


# The first wait is longer than the examples' default. The last fault meets the search.
FAULTS = [Fault(False, 503, 2), Fault(True, 0), Fault(True, 504), Fault(False, 429), None, None, Fault(False, 502)]


class Relay(HTTPServer):
    """Plays the faults in order, and notes each request's time and idempotency key."""

    def __init__(self, node: Node) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.node = node
        self.faults: list[Optional[Fault]] = list(FAULTS)
        self.requests: list[tuple[float, Optional[str]]] = []


class Handler(BaseHTTPRequestHandler):
    """One request on each connection, because Go's library would itself retry on a connection that it has reused."""

    server: Relay

    def relay(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((time.monotonic(), self.headers["Idempotency-Key"]))
        fault = self.server.faults.pop(0) if self.server.faults else None
        if not fault or fault.reaches_node:
            del self.headers["Accept-Encoding"]
            with closing(Connection(self.server.node.host, self.server.node.port, 30)) as node:
                status, answer = node.call(self.command, self.path, body, **dict(self.headers))
        if fault:
            status, answer = fault.status, b""
        if status:
            self.send_response_only(status)
            self.send_header("Content-Length", str(len(answer)))
            if fault:
                self.send_header("Retry-After", str(fault.retry_after))
            self.end_headers()
            self.wfile.write(answer)

    do_GET = do_POST = relay


def check(command: list[str], home: Path) -> None:
    """The example stores its batches once through all faults, finds its event, and does not retry a refusal."""
    node, name = Node(home, 1), command[-1]
    environment = {key: value for key, value in os.environ.items() if not key.startswith("SCRIBE_")}
    environment.update(SCRIBE_SERVER=node.url, PATH=f"{BIN.resolve()}:{os.environ['PATH']}", XDG_CONFIG_HOME=str(home))
    # Saves the CPU time of optimizing a short run.
    environment["JAVA_TOOL_OPTIONS"] = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"

    def run(*arguments: str, key: str = "", status: int = 0) -> str:
        env = environment | {"SCRIBE_API_KEY": key}
        done = subprocess.run(arguments, cwd=home, env=env, capture_output=True, text=True, timeout=120)
        assert done.returncode == status, f"{arguments} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stderr if status else done.stdout

    (home / "api-keys").write_text(run("scribe", "access", "generate", "ops", "admin", "--key-file", "ops.key"))
    admin = (home / "ops.key").read_text().strip()
    settings: dict[str, object] = {"security.auth.enabled": True, "security.auth.api_keys_path": f"{home}/api-keys"}
    with running(node, settings), Relay(node) as relay:
        background(relay.serve_forever)
        example = (ROOT / "examples" / name).read_text("utf-8")
        (home / name).write_text(example.replace(":8001", f":{relay.server_port}"))
        key = run("sh", "-ec", f"{{ {EXAMPLES['key.sh']} }} >&2; printenv SCRIBE_API_KEY", key=admin).strip()

        found = run(*command, key=key)
        stored = run("scribe", "search", "--stream=audit", "--format=json", key=admin)
        assert values(stored) == EVENTS, f"{name} has stored {stored}"
        assert values(found) == EVENTS[:1], f"{name} has found {found}"
        assert len(relay.requests) == len(FAULTS) + 1, f"{name} has sent {relay.requests}"
        (first, batch_key), (second, _) = relay.requests[:2]
        writer = re.fullmatch(r"(scribe-writer/[0-9a-f]{32}/)1", batch_key or "")
        assert writer and relay.requests[5][1] == f"{writer[1]}2", f"{name} does not number its batches"
        assert second - first >= 2, f"{name} has not waited as Retry-After says"

        relay.requests.clear()
        assert "401" in run(*command, key="wrong", status=1), f"{name} does not report the refusal"
        assert len(relay.requests) == 1, f"{name} has gone on after a refusal"
        assert relay.requests[0][1] != batch_key, f"{name} gives two batches the same idempotency key"
        relay.shutdown()
    print(f"{name}: stored once after a 503, a lost answer, a 504 and a 429; found by its search")


def values(records: str) -> list[str]:
    return [json.loads(line)["value"] for line in records.splitlines()]


def main() -> None:
    for command in COMMANDS:
        # Java runs a source file only if it has the compiler.
        program = "javac" if command[0] == "java" else command[0]
        if shutil.which(program):
            with tempfile.TemporaryDirectory() as home:
                check(command, Path(home))
        else:
            subprocess.run([ROOT / "scripts/not-checked", f"the example {command[-1]}, without {program}"], check=True)


if __name__ == "__main__":
    main()
