"""Restarts the nodes under a kube-apiserver one by one; no write may fail. Run it with scripts/kubernetes-restart."""

import argparse
import json
import re
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from threading import Event

from cluster import ROOT, free_ports, wait_for
from secure_cluster import ApiServer, SecureCluster

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
WRITERS = 4
# gRPC reconnects after about a second. Without this pause Kubernetes would not yet use the restarted node.
PAUSE_SECONDS = 3


class Load:
    """Writers that never retry, and what they were answered."""

    def __init__(self, server: ApiServer) -> None:
        self.server = server
        self.done = Event()
        self.seconds: list[float] = []
        self.failures: list[str] = []
        self.expected: dict[str, str] = {}

    def run(self, writer: int) -> None:
        for number in count():
            if self.done.wait(0.02):
                return
            name = f"map-{writer}-{number}"
            self._write("POST", "", {"metadata": {"name": name}, "data": {"state": "created"}})
            self._write("PUT", f"/{name}", {"metadata": {"name": name}, "data": {"state": "updated"}})
            if number % 2:
                self._write("DELETE", f"/{name}", None)
            else:
                self.expected[name] = "updated"

    def _write(self, method: str, path: str, document: object) -> None:
        began = time.monotonic()
        status, body = self.server.request(method, CONFIG_MAPS + path, document)
        self.seconds.append(time.monotonic() - began)
        if status not in (200, 201):
            self.failures.append(f"{time.strftime('%X')} {method} {path}: {status} {body.decode()}")


def documented_flags(nodes: list[str]) -> list[str]:
    flags = "\n".join(re.findall(r"^  (--etcd-\S+)", (ROOT / "docs" / "etcd.md").read_text("utf-8"), re.M))
    for number, address in enumerate(nodes, 1):
        flags = flags.replace(f"ledger{number}:8001", address)
    assert all(address in flags for address in nodes), "docs/etcd.md does not name the three nodes"
    return flags.split()


def check(home: Path, rounds: int, cleanup: ExitStack) -> None:
    cluster = SecureCluster(
        home,
        cleanup,
        SCRIBE_SECURITY_TLS_CA_CERT_PATH=f"{home}/certs/ca.pem",
        SCRIBE_SECURITY_AUTH_CERTIFICATES="CN=kubernetes:read-write+delete+monitor",
    )
    cluster.scribe("certs", "client", "certs", "kubernetes")
    nodes = [*cluster.followers, cluster.first_leader]
    server = ApiServer(cluster, free_ports() + 1, *documented_flags(nodes))
    wait_for(lambda: server.request("GET", "/api/v1/namespaces/default")[0] == 200)
    load = Load(server)
    with ThreadPoolExecutor(WRITERS) as pool:
        writers = pool.map(load.run, range(WRITERS))
        try:
            for address in nodes * rounds:
                cluster.at[address].restart()
                time.sleep(PAUSE_SECONDS)
        finally:
            load.done.set()
        list(writers)
    print(f"{3 * rounds} restarts: {len(load.failures)} of {len(load.seconds)} writes failed")
    print(f"the slowest write took {max(load.seconds):.1f} s")
    assert not load.failures, "\n".join(load.failures[:10])
    items = json.loads(server.request("GET", CONFIG_MAPS)[1])["items"]
    assert {item["metadata"]["name"]: item["data"]["state"] for item in items} == load.expected, "a write is lost"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--rounds", type=int, default=2, choices=range(1, 1001), metavar="N", help="restarts of each node"
    )
    parser.add_argument("--keep", type=Path, metavar="DIR", help="work in this new directory, and leave the logs there")
    arguments = parser.parse_args()
    with ExitStack() as cleanup:
        if arguments.keep:
            arguments.keep.mkdir()
        home = arguments.keep or Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        check(home.resolve(), arguments.rounds, cleanup)


if __name__ == "__main__":
    main()
