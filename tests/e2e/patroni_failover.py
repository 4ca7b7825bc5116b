"""Patroni and clientv3 on a ledger whose leaders are killed. Run by scripts/patroni-failover.

Arguments: the directory of PostgreSQL's programs, and the program built from tests/etcd-clients/go/contend.
"""

import json
import os
import pwd
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from contextlib import ExitStack, closing, suppress
from itertools import groupby
from pathlib import Path
from typing import Any, Dict, List, Optional

from cluster import Client, etcd_endpoints, free_ports, three_nodes, wait_for
from local_nodes import Cluster, Node

# The least that Patroni takes.
TTL_SECONDS = 20
LEADER_KEY = "/service/proof/leader"
PASSWORD = secrets.token_hex()


class Database:
    """One Patroni with its PostgreSQL, and a thread that tries to write to it ten times a second."""

    def __init__(self, home: Path, port: int, endpoint: str, postgres: Path) -> None:
        self.name, self._home, self._port, self._postgres = home.name, home, port, postgres
        # When writes were acknowledged.
        self.writes: List[float] = []
        home.mkdir(mode=0o700)
        (home / "patroni.yml").write_text(json.dumps(self._config(endpoint)))
        self._account: Dict[str, Any] = {}
        # PostgreSQL does not run as root.
        if os.geteuid() == 0:
            nobody = pwd.getpwnam("nobody")
            os.chown(home, nobody.pw_uid, nobody.pw_gid)
            self._account = {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        self.start()
        self._closed = threading.Event()
        self._writer = threading.Thread(target=self._keep_writing)
        self._writer.start()

    def _config(self, endpoint: str) -> Dict[str, Any]:
        sql, rest = f"127.0.0.1:{self._port}", f"127.0.0.1:{self._port + 1000}"
        account = {"username": "postgres", "password": PASSWORD}
        return {
            "scope": "proof",
            "name": self.name,
            "etcd3": {"host": endpoint},
            "restapi": {"listen": rest, "connect_address": rest, "authentication": account},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"ttl": TTL_SECONDS, "loop_wait": 2, "retry_timeout": 9, "postgresql": {"use_pg_rewind": True}},
                "initdb": ["data-checksums", "no-sync"],
            },
            "postgresql": {
                "listen": sql,
                "connect_address": sql,
                "bin_dir": str(self._postgres),
                "data_dir": str(self._home / "data"),
                "pgpass": str(self._home / "pgpass"),
                "authentication": {"superuser": account, "replication": {**account, "username": "replicator"}},
                "pg_hba": [f"host {database} all 127.0.0.1/32 scram-sha-256" for database in ("all", "replication")],
                "parameters": {"unix_socket_directories": str(self._home)},
                "basebackup": {"checkpoint": "fast"},
            },
        }

    def start(self) -> None:
        """Starts Patroni, which starts PostgreSQL."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self._home)}
        with (self._home / "log").open("a") as log:
            self._patroni = subprocess.Popen(
                ["patroni", "patroni.yml"], cwd=self._home, env=environment, stdout=log, stderr=log, **self._account
            )

    def query(self, sql: str) -> Optional[str]:
        """The output of a statement; `None` when it fails."""
        server = f"host=127.0.0.1 port={self._port} user=postgres connect_timeout=2"
        command = [str(self._postgres / "psql"), "-XAt", "--command", sql, server]
        done = subprocess.run(command, env={"PGPASSWORD": PASSWORD}, capture_output=True, text=True, check=False)
        return done.stdout.strip() if done.returncode == 0 else None

    def _keep_writing(self) -> None:
        while not self._closed.wait(0.1):
            if self.query(f"CREATE TABLE IF NOT EXISTS writes (at text); INSERT INTO writes VALUES ('{self.name}')"):
                self.writes.append(time.monotonic())

    def wait_replicates(self, primary: "Database") -> None:
        """Waits for a row that was written to `primary`."""
        wait_for(lambda: self.query(f"SELECT 1 FROM writes WHERE at = '{primary.name}' LIMIT 1"), 60)

    def kill(self) -> None:
        """Ends Patroni without giving up its lease, and PostgreSQL without a checkpoint."""
        self._patroni.kill()
        self._patroni.wait()
        stop = [str(self._postgres / "pg_ctl"), "stop", "--pgdata=data", "--mode=immediate"]
        subprocess.run(stop, cwd=self._home, capture_output=True, check=False, **self._account)

    def close(self) -> None:
        """Ends the thread and the processes."""
        self._closed.set()
        self._patroni.terminate()
        with suppress(subprocess.TimeoutExpired):
            self._patroni.wait(10)
        self.kill()
        self._writer.join()


def kill_leaders(cluster: Cluster[Node], times: int) -> None:
    """Kills the ledger's leader every five seconds. The mutex has to change hands while that node is down."""
    for _ in range(times):
        dead, began = cluster.leader(), time.monotonic()
        dead.kill()
        with Client(cluster.leader().url) as node:
            wait_counted(node)
        print(
            f"killed the leader {dead.url}: the mutex changes hands after {time.monotonic() - began:.1f} s", flush=True
        )
        time.sleep(max(0, began + 3 - time.monotonic()))
        dead.spawn()
        dead.wait_ready()
        time.sleep(2)


def wait_counted(node: Client) -> None:
    before = int(node.get("contend/counter") or 0)
    wait_for(lambda: int(node.get("contend/counter") or 0) >= before + 2)


def fail_over(cluster: Cluster[Node], databases: List[Database]) -> List[str]:
    """Plays the faults, and gives the names of the two primaries."""
    old = wait_for(lambda: next((each for each in databases if each.writes), None), 60)
    for database in databases:
        database.wait_replicates(old)
    # This takes longer than the lease lasts.
    kill_leaders(cluster, 5)
    assert [each for each in databases if each.writes] == [old], "a replica was promoted beside a healthy primary"

    killed = time.monotonic()
    old.kill()
    pause = max(later - earlier for earlier, later in zip(old.writes, [*old.writes[1:], killed]))
    print(f"killed the primary {old.name}, whose longest pause between two writes was {pause:.1f} s", flush=True)
    # Only once: each new leader of the ledger gives the lease its whole time again.
    kill_leaders(cluster, 1)
    new = wait_for(lambda: next((each for each in databases if each.writes and each is not old), None), 3 * TTL_SECONDS)
    print(f"{new.name} takes writes after {new.writes[0] - killed:.1f} s, with a lease of {TTL_SECONDS} s", flush=True)

    old.start()
    kill_leaders(cluster, 4)
    for database in databases:
        database.wait_replicates(new)
    writes = sorted((at, each.name) for each in databases for at in each.writes)
    primaries = [name for name, _ in groupby(name for _, name in writes)]
    assert primaries == [old.name, new.name], f"writes were taken in turn by {primaries}"
    print(f"{len(writes)} rows went to one primary at a time, and {old.name} is a replica")
    return primaries


def history(node: Client) -> List[List[str]]:
    """Operation, key and value of the ledger's records, up to the last write of `contend`."""
    records, position = [], 0
    while True:
        page = node.json(f"/api/v1/records?from={position}")
        assert page["next"] > position, "the ledger lacks the last write of contend"
        position = page["next"]
        for record in page["records"]:
            records.append([record["op"], record["key"], record["value"] or ""])
            if record["key"] == "contend/end":
                return records


def compare(records: List[List[str]], lines: List[Dict[str, Any]], primaries: List[str]) -> None:
    """Holds what the clients saw against the ledger's history."""
    holders = [name for name, _ in groupby(value for _, key, value in records if key == LEADER_KEY)]
    assert holders == [primaries[0], "", primaries[1]], f"Patroni's lock went through {holders}"

    counts = [int(value) for _, key, value in records if key == "contend/counter"]
    assert counts == list(range(len(counts))), "the counter has repeated or skipped a number"
    acknowledged = [line["counted"] for line in lines if "counted" in line]
    assert acknowledged == sorted(set(acknowledged) & set(counts)), "an acknowledged count is lost"
    print(f"the mutex was held {counts[-1]} times, never twice at once")
    for error, times in Counter(line["error"] for line in lines if "error" in line).items():
        print(f"  sessions begun anew: {times} after {error}")

    watchers = {line["watcher"] for line in lines if "watcher" in line}
    assert len(watchers) == 4, watchers
    for watcher in watchers:
        events = [line["event"] for line in lines if line.get("watcher") == watcher]
        assert events == records, f"the {len(events)} events at {watcher} are not the {len(records)} records"
    print(f"each of {len(watchers)} watchers saw all {len(records)} records, once and in order")


def run(home: Path, postgres: Path, contend: str) -> None:
    with ExitStack() as stack:
        cluster = three_nodes(stack)
        endpoints, base = etcd_endpoints(cluster), free_ports()
        with (home / "contend.json").open("w") as output, (home / "contend.log").open("w") as log:
            environment = {"ETCD_ENDPOINTS": endpoints}
            contenders = subprocess.Popen([contend], env=environment, stdin=subprocess.PIPE, stdout=output, stderr=log)
        stack.callback(contenders.kill)
        # Patroni is told only the node that is killed first, and has to learn the others from it.
        leader = endpoints.split(",")[-1]
        databases = [
            stack.enter_context(closing(Database(home / f"db{number}", base + number, leader, postgres)))
            for number in (1, 2, 3)
        ]
        primaries = fail_over(cluster, databases)
        contenders.communicate(timeout=60)
        assert contenders.returncode == 0, (home / "contend.log").read_text()[-1000:]
        lines = [json.loads(line) for line in (home / "contend.json").read_text().splitlines()]
        with Client(cluster.leader().url) as node:
            compare(history(node), lines, primaries)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    home = Path(tempfile.mkdtemp(prefix="scribe-patroni-"))
    home.chmod(0o711)
    print(f"after a failure, the clients' logs stay in {home}", flush=True)
    run(home, Path(sys.argv[1]), sys.argv[2])
    shutil.rmtree(home)


if __name__ == "__main__":
    main()
