"""Three nodes with TLS and API keys, and the processes that run beside them."""

import json
import os
import secrets
import ssl
import subprocess
from collections.abc import Mapping
from contextlib import ExitStack, closing, suppress
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any, Optional, Union

from cluster import PATIENCE_SECONDS, wait_for
from local_nodes import Cluster, NodeProcess

BIN = Path(os.environ["BIN"]).resolve()
# No proxy, exporter or cloud setting of the caller reaches a child process.
ENVIRONMENT = {"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8"}

Argument = Union[str, Path]


class SecureNode(NodeProcess):
    """A node that is asked over TLS, as the admin."""

    def __init__(self, cluster: "SecureCluster", node_id: int) -> None:
        super().__init__(cluster.home, node_id)
        self._cluster, self.address = cluster, f"{self.host}:{self.port}"
        self.log = cluster.home / f"node{node_id}.log"

    def execute(self, command: list[str]) -> "subprocess.Popen[bytes]":
        return self._cluster.spawn(self.log.stem, *command, **self._cluster.environment)

    def ask(self, path: str, body: Optional[bytes] = None, timeout: float = 3) -> tuple[int, str]:
        method = "GET" if body is None else "PUT"
        status, answer = self._cluster.request(self.address, path, self._cluster.admin_key, method, body)
        return status, answer.decode() or "{}"


class SecureCluster(Cluster[SecureNode]):
    """Everything started here ends with `cleanup`. `environment` has more settings for each start of a node."""

    def __init__(self, home: Path, cleanup: ExitStack, **environment: str) -> None:
        self.environment = environment
        self.home = home
        self.cleanup = cleanup
        self.ca = home / "certs" / "ca.pem"
        self._client_environment = {**ENVIRONMENT, "HOME": str(home)}
        self.scribe("certs", "init", "certs")
        (home / "api-keys").write_text(self.scribe("access", "generate", "ops", "admin", "--key-file", "ops.key"))
        self.admin_key = (home / "ops.key").read_text().strip()
        self._tls = ssl.create_default_context(cafile=self.ca)
        secured = {
            "security.tls.enabled": True,
            "security.tls.cert_path": f"{home}/certs/node.pem",
            "security.tls.key_path": f"{home}/certs/node.key",
            "security.auth.enabled": True,
            "security.auth.api_keys_path": f"{home}/api-keys",
        }
        super().__init__(cleanup, [SecureNode(self, number) for number in (1, 2, 3)], secured)
        self.at = {node.address: node for node in self.members}
        self.start()
        self.first_leader = self.leader().address
        self.followers = [address for address in self.at if address != self.first_leader]
        self._client_environment.update(
            SCRIBE_SERVER=f"https://{self.followers[0]}", SCRIBE_CACERT=str(self.ca), SCRIBE_API_KEY=self.admin_key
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

        def get() -> Optional[str]:
            status, body = self.at[self.followers[0]].ask(path)
            return body if status == 200 else None

        return json.loads(wait_for(get))

    def kill_leader(self) -> None:
        """Kills the first leader, which gets leadership back if a busy machine has caused an election."""
        first = self.at[self.first_leader]
        if self.leader() is not first:
            self.scribe("member", "transfer", str(first.id))
        first.kill()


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
