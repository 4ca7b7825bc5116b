"""Three nodes with TLS and API keys, and the processes that run beside them."""

import json
import os
import secrets
import ssl
import subprocess
from collections.abc import Container, Mapping
from contextlib import ExitStack, closing, suppress
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any, Optional, Union

from cluster import PATIENCE_SECONDS, wait_for
from local_nodes import Node

BIN = Path(os.environ["BIN"]).resolve()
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
        self._nodes = {f"{node.host}:{node.port}": node for node in (Node(home, number) for number in (1, 2, 3))}
        for address in self._nodes:
            self.start(address)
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
        self,
        address: str,
        path: str,
        key: str,
        method: str = "GET",
        document: object = None,
        more: Mapping[str, str] = {},
    ) -> tuple[int, bytes]:
        """Status and body of a request to a server with the cluster's certificate; status 0 without an answer."""
        connection = HTTPSConnection(address, context=self._tls, timeout=PATIENCE_SECONDS)
        with closing(connection), suppress(OSError, HTTPException):
            headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json", **more}
            body = document if document is None or isinstance(document, bytes) else json.dumps(document)
            connection.request(method, path, body, headers)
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
            self.scribe("member", "transfer", str(self._nodes[self.leader].id))
        self.kill(self.leader)

    def restart(self, address: str) -> None:
        """Stops a node gracefully, starts it again, and waits until it is ready."""
        assert self._nodes[address].stop() == 0, f"{address} did not stop cleanly"
        self.start(address)
        wait_for(lambda: self._get(address, "/readyz") is not None)

    def kill(self, address: str) -> None:
        self._nodes[address].kill()

    def start(self, address: str, without: Container[str] = ()) -> None:
        """Starts a node that does not run. From now on, no node starts with the settings in `without`."""
        self._settings = {name: value for name, value in self._settings.items() if name not in without}
        secured: dict[str, object] = {
            "security.tls.enabled": True,
            "security.tls.cert_path": f"{self.home}/certs/node.pem",
            "security.tls.key_path": f"{self.home}/certs/node.key",
            "security.auth.enabled": True,
            "security.auth.api_keys_path": f"{self.home}/api-keys",
        }
        node = self._nodes[address]
        command = node.configure([peer.address for peer in self._nodes.values()], secured, BIN)
        node.process = self.spawn(f"node{node.id}", *command, **self._settings)

    def _get(self, address: str, path: str) -> Optional[bytes]:
        status, body = self.request(address, path, self._admin_key)
        return body if status == 200 else None

    def _find_leader(self) -> Optional[str]:
        for address in self._nodes:
            if json.loads(self._get(address, "/is-leader") or "{}").get("is_leader"):
                return address
        return None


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
