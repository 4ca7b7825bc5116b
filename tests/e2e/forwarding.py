"""Runs the recipes of docs/forwarding.md, kills every program, and runs them again. Only addresses and paths change.

A second ledger stands in for Splunk. BIN is the directory of the programs (default target/debug). Also needs webhook,
tinyproxy, and a Python that has duckdb; a part whose program is missing is skipped.
"""

from __future__ import annotations

import importlib.util
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing, suppress
from pathlib import Path

from cluster import ROOT, wait_for
from local_nodes import BIN, Cluster, Connection, Node, free_port

PAGE = (ROOT / "docs/forwarding.md").read_text(encoding="utf-8")
BLOCKS: dict[str, str] = dict(re.findall(r"^```\w+ (\w+)\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL))
UNIT = (ROOT / "packaging/systemd/scribe-forward@.service").read_text(encoding="utf-8")


def check(seen: object, expected: object, what: str) -> None:
    if seen != expected:
        sys.exit(f"FAILED {what}: expected {expected}, saw {seen}")
    print(f"ok     {what}", flush=True)


def can(what: str, *programs: str) -> bool:
    missing = [name for name in programs if not (shutil.which(name) or importlib.util.find_spec(name))]
    if missing:
        subprocess.run([ROOT / "scripts/not-checked", f"{what}, without {', '.join(missing)}"], check=True)
    return not missing


def is_listening(port: int) -> bool:
    with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False


class Site:
    """Two ledgers with TLS and API keys, in the current directory. Closing `running` kills all programs."""

    def __init__(self, running: ExitStack) -> None:
        """Make the certificates and the admins' key."""
        self.running, self.home = running, Path.cwd()
        self.ledger, self.siem = Node(self.home, 1), Node(self.home, 2)
        self.hook_port, self.monitor_port = free_port(), free_port()
        self.ca = str(self.home / "certs/ca.pem")
        self.env = {"PATH": f"{BIN}{os.pathsep}{os.environ['PATH']}", "HOME": str(self.home)}
        self.sh("scribe certs init certs; scribe access generate ops admin --key-file ops.key > api-keys")
        self.env |= {"SCRIBE_API_KEY": Path("ops.key").read_text().strip(), "SSL_CERT_FILE": self.ca}
        self.env |= {"SCRIBE_SERVER": f"https://localhost:{self.ledger.port}", "SCRIBE_CACERT": self.ca}
        self.at_siem = f"scribe --server https://localhost:{self.siem.port}"
        # The users of the events that were sent, and of those that the SIEM's query matches.
        self.users, self.refused = ["u17"], ["u17"]

    def start(self) -> None:
        settings: dict[str, object] = {
            "security.tls.enabled": True,
            "security.tls.cert_path": str(self.home / "certs/node.pem"),
            "security.tls.key_path": str(self.home / "certs/node.key"),
            "security.auth.enabled": True,
            "security.auth.api_keys_path": str(self.home / "api-keys"),
        }
        for node in (self.ledger, self.siem):
            Cluster(self.running, [node], settings).launch()
        self.sh(f"until scribe health && {self.at_siem} health; do sleep 0.1; done")

    def sh(self, script: str, exits: int = 0, **env: str) -> str:
        """Return what a script prints. Its background jobs go on."""
        with tempfile.TemporaryFile("w+") as output, Path("log").open("a") as log:
            command = ["bash", "-euo", "pipefail", "-c", script]
            shell = subprocess.Popen(command, env=self.env | env, stdout=output, stderr=log, start_new_session=True)
            self.running.callback(kill_group, shell.pid)
            if (code := shell.wait(60)) != exits:
                sys.exit(f"FAILED with the exit code {code}, not {exits}:\n{script}")
            output.seek(0)
            return output.read()

    def block(self, name: str) -> str:
        text = BLOCKS[name].replace("siem.example:8088", f"localhost:{self.siem.port}")
        text = re.sub(r"db\d\.example:8001", f"localhost:{self.ledger.port}", text)
        return re.sub(r"\b(9000|9464)\b", lambda m: str(self.hook_port if m[0] == "9000" else self.monitor_port), text)

    def send(self, user: str) -> None:
        """Only the first event is for the SIEM, and the last is for no receiver."""
        for stream, status in [("app-db", 500), ("app-web", 200), ("billing", 500)]:
            self.sh(f"echo '{json.dumps({'user': user, 'status': status})}' | scribe import --stream {stream} -")
        self.users += [user, user]
        self.refused.append(user)

    def in_siem(self) -> list[str]:
        stored = self.sh(f"{self.at_siem} export --stream collected --values").splitlines()
        return [json.loads(line)["event"]["event"]["user"] for line in stored]


def kill_group(leader: int) -> None:
    with suppress(ProcessLookupError):
        os.killpg(leader, signal.SIGKILL)


def in_webhook() -> list[str]:
    lines = Path("received.ndjson").read_text().split("\n")[:-1] if Path("received.ndjson").exists() else []
    return list({each["id"]: each["event"]["user"] for each in map(json.loads, lines)}.values())


def recipes(site: Site, has_webhook: bool, when: str) -> None:
    site.sh(site.block("splunk"))
    check(site.in_siem(), site.refused, f"the collector has each matching event once, {when}")
    if has_webhook:
        site.sh(site.block("receiver"))
        wait_for(lambda: is_listening(site.hook_port))
        site.sh(site.block("webhook"))
        site.send(f"live {when}")
        wait_for(lambda: len(in_webhook()) >= len(site.users))
        check(in_webhook(), site.users, f"webhook has all events in order, {when}")


def repeats(site: Site) -> None:
    site.sh(site.block("webhook").replace("hook.state", "new.state").replace(" &\n", " --once"))
    with importlib.import_module("duckdb").connect(config={"autoinstall_known_extensions": False}) as database:
        users = [event["user"] for _, _, event in database.sql(BLOCKS["repeats"]).fetchall()]
    has_repeats = len(Path("received.ndjson").read_text().splitlines()) >= 2 * len(users)
    check((users, has_repeats), (site.users, True), "DuckDB drops the repeats")


def arrays(site: Site) -> None:
    """Let webhook parse the body, and store the user of the array's second event."""
    port, hooks = free_port(), site.block("receiver").replace("hooks.yaml", "arrays.yaml")
    hooks = hooks.replace(
        """cat "$BODY" >> received.ndjson'}""", "echo $0 > user'}\n    - {source: payload, name: USER}"
    )
    site.sh(hooks.replace("USER", "root.1.event.user").replace(str(site.hook_port), str(port)))
    wait_for(lambda: is_listening(port))
    forward = site.block("webhook").replace("hook.state", "arrays.state").replace(str(site.hook_port), str(port))
    site.sh(forward.replace(" &\n", " --as json --once"))
    check(Path("user").read_text().strip(), site.users[1], "webhook reads --as json as an array")


def proxy(site: Site) -> None:
    port, forward = free_port(), site.block("splunk")
    Path("proxy.conf").write_text(f"Listen 127.0.0.1\nPort {port}\nConnectPort {site.siem.port}\nLogLevel Connect\n")
    site.sh("tinyproxy -d -c proxy.conf > proxy.log &")
    wait_for(lambda: is_listening(port))
    for no_proxy, tunnels in [("localhost", set()), ("", {f"localhost:{site.siem.port}"})]:
        site.send(f"with NO_PROXY={no_proxy}")
        site.sh(forward, HTTPS_PROXY=f"http://127.0.0.1:{port}", NO_PROXY=no_proxy)
        seen = set(re.findall(r"CONNECT (\S+) HTTP", Path("proxy.log").read_text()))
        check(
            (site.in_siem(), seen),
            (site.refused, tunnels),
            f"with NO_PROXY={no_proxy}, the tunnels are {sorted(seen)}",
        )
    node_behind_proxy(site, port)


def node_behind_proxy(site: Site, port: int) -> None:
    """The proxy refuses these tunnels, which lead to closed ports."""
    witness, collector = (f"localhost:{free_port()}" for _ in range(2))
    key = site.sh("scribe witness --dir witness --name notary.example/w1 --print-key").strip()
    site.sh(
        f"scribe-node --data-dir proxied --http-port {(own := free_port())} --raft-addr 127.0.0.1:0 &",
        HTTPS_PROXY=f"http://127.0.0.1:{port}",
        SCRIBE_LEDGER_WITNESSES=f"{key} https://{witness}",
        SCRIBE_TRACING_ENDPOINT=f"https://{collector}",
        SCRIBE_TRACING_SAMPLE_ONE_IN="1",
    )
    site.sh(f"until scribe --server http://127.0.0.1:{own} put key value; do sleep 0.1; done")
    wait_for(lambda: all(f"CONNECT {each} " in Path("proxy.log").read_text() for each in (witness, collector)))
    print("ok     a node calls its witness and its collector of traces through the proxy")


def self_signed(site: Site) -> None:
    port, forward = free_port(), site.block("webhook").replace("hook.state", "self-signed.state")
    site.sh("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=siem -keyout key.pem -out cert.pem")
    site.sh(f"webhook -hooks hooks.yaml -ip 127.0.0.1 -port {port} -secure -cert cert.pem -key key.pem &")
    wait_for(lambda: is_listening(port))
    forward = forward.replace(f"http://127.0.0.1:{site.hook_port}", f"https://127.0.0.1:{port}")
    site.sh(forward.replace(" &\n", " --once"), SSL_CERT_FILE="cert.pem")
    print("ok     SSL_CERT_FILE may name a receiver's own certificate")


def service(site: Site) -> None:
    """The unit's command, with the page's file as its environment. Only a new token lets the events in."""
    before = site.in_siem()
    settings = site.block("service").replace("/etc/scribe/ca.pem", site.ca).replace("/etc/scribe/", "")
    command = re.findall(r"^ExecStart=(.*)$", UNIT, re.MULTILINE)[0].replace("%S/%N", str(site.home))
    # systemd makes one argument of ${NAME}, and splits $NAME.
    command = re.sub(r"\$\{\w+\}", r'"\g<0>"', command)
    site.sh("mv siem.headers good.headers; echo 'Authorization: Splunk old-token' > siem.headers")
    site.sh(f"set -a\n{settings.replace('YOUR_KEY', '$(cat siem.key)')}{command} 2> service.log &")
    wait_for(lambda: Path("service.log").exists() and "401" in Path("service.log").read_text())
    site.sh("mv good.headers siem.headers")

    def metrics() -> str:
        with closing(Connection("127.0.0.1", site.monitor_port)) as connection:
            return connection.call("GET", "/metrics")[1].decode()

    wait_for(lambda: f"\nscribe_forward_events_total {len(site.refused)}\n" in metrics())
    check(site.in_siem(), before + site.refused, "the service takes a new token, and starts with the oldest event")
    check([name for name in re.findall(r"scribe_forward_\w+", PAGE) if name not in metrics()], [], "the page's metrics")
    logs = Path("log").read_text() + Path("service.log").read_text()
    secrets = [site.env["HEC_TOKEN"], "old-token", "/services/collector"]
    check([secret for secret in secrets if secret in logs], [], "no token and no path of a URL is printed")


def play(site: Site) -> None:
    has_webhook = can("forwarding to a webhook", "webhook")
    site.start()
    site.sh(f"{site.at_siem} access create hec append@collected/ --key-file hec.key")
    site.env["HEC_TOKEN"] = Path("hec.key").read_text().strip()
    site.sh(site.block("key"))
    site.sh("unset SSL_CERT_FILE\n" + site.block("splunk").replace("--once", "--once --timeout 2"), exits=4)
    print("ok     the ledger's CA is not trusted for the receiver")
    site.sh(site.block("splunk").replace('=~"app-.*"', '="billing"'), exits=5)
    print("ok     a stream that the key may not read is an error")
    recipes(site, has_webhook, "at first")
    site.running.close()
    site.start()
    site.send("while no forwarder runs")
    recipes(site, has_webhook, "after a kill of everything")
    if has_webhook:
        arrays(site)
    if has_webhook and can("the query for repeats", "duckdb"):
        repeats(site)
    if has_webhook and can("a self-signed receiver", "openssl"):
        self_signed(site)
    if can("forwarding through a proxy", "tinyproxy"):
        proxy(site)
    service(site)


def main() -> None:
    with tempfile.TemporaryDirectory() as home, ExitStack() as running:
        os.chdir(home)
        try:
            play(Site(running))
        except BaseException:
            for log in sorted(Path().rglob("*log")):
                print(f"== {log}\n{log.read_text(errors='replace')[-3000:]}" if log.is_file() else "")
            raise


if __name__ == "__main__":
    main()
