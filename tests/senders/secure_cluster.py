"""Three nodes with TLS and API keys, and the processes that run beside them."""

import json
import os
import secrets
import ssl
import subprocess
from collections.abc import Container
from contextlib import ExitStack, closing, suppress
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any, Optional, Union

from cluster import PATIENCE_SECONDS, ROOT, free_ports, wait_for

BIN = Path(os.environ["BIN"])
# No proxy, exporter or cloud setting of the caller reaches a child process.
ENVIRONMENT = {"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8"}

Argument = Union[str, Path]


class SecureCluster:
    """The nodes. Everything started here ends with `cleanup`."""

    def __init__(self, home: Path, cleanup: ExitStack, **settings: str) -> None:
        self._settings = settings
        self.home = home
        self.cleanup = cleanup
        self.ca = home / "certs" / "ca.pem"
        self._client_environment = {**ENVIRONMENT, "HOME": str(home)}
        self.scribe("certs", "init", "certs")
        (home / "api-keys").write_text(self.scribe("access", "generate", "ops", "admin", "--key-file", "ops.key"))
        self._admin_key = (home / "ops.key").read_text().strip()
        self._tls = ssl.create_default_context(cafile=self.ca)
        self._base = base = free_ports()
        self._nodes = {f"127.0.0.1:{base + node}": self._start_node(base, node) for node in (1, 2, 3)}
        wait_for(lambda: all(self._get(address, "/readyz") is not None for address in self._nodes))
        self.leader = wait_for(self._find_leader)
        self.followers = [address for address in self._nodes if address != self.leader]
        self._client_environment.update(
            SCRIBE_SERVER=f"https://{self.followers[0]}", SCRIBE_CACERT=str(self.ca), SCRIBE_API_KEY=self._admin_key
        )

    def spawn(self, name: str, *command: Argument, **environment: str) -> "subprocess.Popen[bytes]":
        """Starts a process with its output in NAME.log."""
        with (self.home / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(
                command,
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                cwd=self.home,
                env=ENVIRONMENT | environment,
            )
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        return process

    def scribe(self, *arguments: Argument) -> str:
        """Runs the command line as the admin, and returns its output."""
        done = subprocess.run(
            [BIN / "scribe", *arguments],
            cwd=self.home,
            env=self._client_environment,
            capture_output=True,
            text=True,
            timeout=120,
        )
        assert done.returncode == 0, f"scribe {arguments} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def request(
        self, address: str, path: str, key: str, method: str = "GET", document: object = None
    ) -> tuple[int, bytes]:
        """Status and body of a request to a server with the cluster's certificate; status 0 without an answer."""
        connection = HTTPSConnection(address, context=self._tls, timeout=PATIENCE_SECONDS)
        with closing(connection), suppress(OSError, HTTPException):
            headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
            connection.request(method, path, None if document is None else json.dumps(document), headers)
            response = connection.getresponse()
            return response.status, response.read()
        return 0, b""

    def read(self, path: str) -> Any:
        """A JSON document from a node that is not killed."""
        return json.loads(wait_for(lambda: self._get(self.followers[0], path)))

    def has_leader(self) -> bool:
        return self._find_leader() is not None

    def kill_leader(self) -> None:
        """Kills the first leader, which gets leadership back if a busy machine has caused an election."""
        if wait_for(self._find_leader) != self.leader:
            self.scribe("member", "transfer", str(list(self._nodes).index(self.leader) + 1))
        process = self._nodes.pop(self.leader)
        process.kill()
        process.wait()

    def restart(self, address: str) -> None:
        """Stops a node gracefully, starts it again, and waits until it is ready."""
        self._nodes[address].terminate()
        assert self._nodes[address].wait(PATIENCE_SECONDS) == 0, f"{address} did not stop cleanly"
        self._nodes[address] = self._start_node(self._base, list(self._nodes).index(address) + 1)
        wait_for(lambda: self._get(address, "/readyz") is not None)

    def kill(self, address: str) -> None:
        self._nodes[address].kill()
        self._nodes[address].wait()

    def start(self, address: str, without: Container[str] = ()) -> None:
        """Starts a node that was killed. From now on, no node starts with the settings in `without`."""
        self._settings = {name: value for name, value in self._settings.items() if name not in without}
        self._nodes[address] = self._start_node(self._base, int(address.rpartition(":")[2]) - self._base)

    def _get(self, address: str, path: str) -> Optional[bytes]:
        status, body = self.request(address, path, self._admin_key)
        return body if status == 200 else None

    def _find_leader(self) -> Optional[str]:
        for address in self._nodes:
            if json.loads(self._get(address, "/is-leader") or "{}").get("is_leader"):
                return address
        return None

    def _start_node(self, base: int, node: int) -> "subprocess.Popen[bytes]":
        peers = [f"127.0.0.1:{base + 1000 + peer}" for peer in (1, 2, 3)]
        return self.spawn(
            f"node{node}",
            BIN / "scribe-node",
            f"--config={ROOT}/configs/config-node{node}.toml",
            f"--data-dir={self.home}/node{node}",
            f"--http-port={base + node}",
            f"--raft-addr={peers[node - 1]}",
            f"--peers={','.join(peers)}",
            SCRIBE_SECURITY_TLS_ENABLED="true",
            SCRIBE_SECURITY_TLS_CERT_PATH=f"{self.home}/certs/node.pem",
            SCRIBE_SECURITY_TLS_KEY_PATH=f"{self.home}/certs/node.key",
            SCRIBE_SECURITY_AUTH_ENABLED="true",
            SCRIBE_SECURITY_AUTH_API_KEYS_PATH=f"{self.home}/api-keys",
            **self._settings,
        )


class ApiServer:
    """A kube-apiserver beside the cluster, once it is ready."""

    def __init__(self, cluster: SecureCluster, port: int, *flags: str) -> None:
        self._cluster, self._address, self._token = cluster, f"127.0.0.1:{port}", secrets.token_hex()
        (cluster.home / "tokens.csv").write_text(f"{self._token},admin,1,system:masters\n")
        self.process = cluster.spawn(
            "kubernetes",
            "kube-apiserver",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            f"--secure-port={port}",
            "--tls-cert-file=certs/node.pem",
            "--tls-private-key-file=certs/node.key",
            f"--service-account-issuer=https://{self._address}",
            "--service-account-key-file=certs/node.pem",
            "--service-account-signing-key-file=certs/node.key",
            "--authorization-mode=RBAC",
            "--token-auth-file=tokens.csv",
            *flags,
        )
        wait_for(lambda: self.request("GET", "/readyz")[0] == 200, 90)

    def request(self, method: str, path: str, document: object = None) -> tuple[int, bytes]:
        """Status and body of one request as the admin, without a retry."""
        return self._cluster.request(self._address, path, self._token, method, document)
