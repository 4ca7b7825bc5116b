"""Runs the recipe of docs/alerts.md with the programs in BIN (default target/debug), down to a webhook.

The promise: a rule fires on what arrived, and a rule that may not read its stream is an error. Only ports, intervals
and each rule's `for` are changed. Ranges stay as written: old arrivals come from a node whose clock is two hours slow.
Needs vmalert, prometheus, prometheus-alertmanager, amtool and libfaketime.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from datetime import datetime, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, ClassVar

from cluster import ROOT, Client, wait_for

# isort: split
from alerting.nodes import ADMIN_KEY, CLOSED, Node, Site, faketime
from local_nodes import BIN, background, free_port

PATIENCE_SECS = 60
INTERVAL = re.compile(r"(interval|group_wait|for): \d+[sm]\b")
LONG_AGO = "2020-03-01T09:00:00Z"
# Each alert is its name, and its user, host or stream.
ON_TIME = {"UserRefusedOften u17", "CardNumberLogged app", "HostSilent stopped"}
BACKDATED = {"UserRefusedOften late", "CardNumberLogged audit"}
SILENT = {"ScribeStreamSilent sealed", "ScribeStreamSilent unsealed"}
FAILURES = {"ScribeEventRulesFail", "ScribeStreamsNotScraped"}


def spell(alert: dict[str, Any]) -> str:
    labels = alert["labels"]
    return " ".join(labels[name] for name in ("alertname", "user", "host", "stream") if name in labels)


class Webhook(BaseHTTPRequestHandler):
    """Keeps the last status of each alert that Alertmanager has ever delivered."""

    statuses: ClassVar[dict[str, str]] = {}

    def do_POST(self) -> None:
        alerts = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["alerts"]
        self.statuses.update({spell(alert): alert["status"] for alert in alerts})
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def delivered(alerts: set[str], status: str = "firing") -> None:
    print(f"{status}: {', '.join(sorted(alerts))}", flush=True)
    wait_for(lambda: all(Webhook.statuses.get(alert) == status for alert in alerts), PATIENCE_SECS)


class Recipe:
    """The page's programs, which end with the site."""

    def __init__(self, site: Site, node: Node) -> None:
        """Returns once the page's last command has seen its alert."""
        webhook = ThreadingHTTPServer(("127.0.0.1", 0), Webhook)
        background(webhook.serve_forever)
        ports = {"8001": node.port, "5001": webhook.server_port} | {
            old: free_port() for old in ("8880", "9090", "9093")
        }
        self.vmalert, self.rule_file = f"http://127.0.0.1:{ports['8880']}", site.dir / "event-alerts.yml"
        for name in ("alerts.yml", "event-alerts.yml"):
            (site.dir / name).write_text(INTERVAL.sub(r"\1: 1s", (ROOT / "packaging/monitoring" / name).read_text()))
        self.rule_text = self.rule_file.read_text()
        page = (ROOT / "docs/alerts.md").read_text(encoding="utf-8")
        script = INTERVAL.sub(r"\1: 1s", "".join(re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)))
        script = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(ports[port[0]]), script)
        path = f"{BIN.resolve()}{os.pathsep}{os.environ['PATH']}"
        env = {"PATH": path, "HOME": str(site.dir), "SCRIBE_SERVER": node.url, "SCRIBE_API_KEY": ADMIN_KEY}
        shell = subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", script], cwd=site.dir, env=env, start_new_session=True
        )
        site.stack.callback(os.killpg, shell.pid, signal.SIGKILL)
        assert shell.wait(PATIENCE_SECS) == 0, "a command of the page failed"

    def rules(self) -> list[dict[str, Any]]:
        with Client(self.vmalert) as vmalert:
            return [rule for group in vmalert.json("/api/v1/rules")["data"]["groups"] for rule in group["rules"]]

    def fires_only(self, alerts: set[str]) -> None:
        """Waits until vmalert has exactly these alerts, and no error."""

        def holds() -> bool:
            rules = self.rules()
            firing = {spell(alert) for rule in rules for alert in rule.get("alerts", [])}
            return firing == alerts and not any(rule["lastError"] for rule in rules)

        wait_for(holds, PATIENCE_SECS)

    def reload(self, without: str = "") -> None:
        """Loads the example rules, less a parameter."""
        assert without in self.rule_text
        self.rule_file.write_text(self.rule_text.replace(without, ""))
        with Client(self.vmalert) as vmalert:
            assert vmalert.call("GET", "/-/reload").status == 200


def send(node: Node, stream: str, count: int = 1, **event: object) -> None:
    status, answer = node.call("POST", f"/api/v1/events/{stream}", f"{json.dumps(event)}\n".encode() * count)
    assert status == 200, answer


def node_with_a_past(site: Site) -> Node:
    """Starts a node that got events two hours ago, and has restarted since."""
    (node,) = site.plan(1, CLOSED)
    node.launch("-2h")
    node.wait_ready()
    node.scribe("streams", "set", "audit", "--time-field", "time")
    send(node, "sealed")
    node.scribe("seal")
    send(node, "unsealed")
    send(node, "app", host="stopped")
    send(node, "app", host="running")
    # By their own time these would fire now.
    now = datetime.now(timezone.utc).isoformat()
    send(node, "audit", 5, time=now, user="early", status=403)
    node.restart("+0")
    return node


def play(site: Site) -> None:
    node = node_with_a_past(site)
    send(node, "app", host="running", id="41111111-1111-1111-1111-111111111111", share=0.4111111111111111)
    send(node, "audit", 4, user="four-times", status=403)
    send(node, "audit", 5, user="admitted", status=200)
    send(node, "other", 5, user="elsewhere", status=403, card="4111111111111111")
    # vmalert's ranges end at a whole second, and the first one has to include these events.
    sent = int(time.time())
    wait_for(lambda: time.time() > sent + 1)
    recipe = Recipe(site, node)
    recipe.fires_only({"UserRefusedOften u17", "HostSilent stopped"})

    send(node, "app", host="running", message="paid with 4111 1111 1111 1111")
    send(node, "audit", 5, time=LONG_AGO, user="late", status=403, card="5500000000000004")
    delivered(ON_TIME | BACKDATED | SILENT)
    send(node, "sealed")
    delivered({"ScribeStreamSilent sealed"}, "resolved")
    # On a busy machine, one slow scrape can fire a FAILURES alert, since those wait for only a second here.
    assert Webhook.statuses.keys() - FAILURES == ON_TIME | BACKDATED | SILENT, Webhook.statuses

    print("planted: by their own time, backdated events fire nothing", flush=True)
    recipe.reload(without="by: [arrival], ")
    recipe.fires_only(ON_TIME | {"UserRefusedOften early"})

    print("planted: without strict, rules that may not read their streams stay green", flush=True)
    recipe.reload(without=', strict: ["true"]')
    recipe.fires_only(ON_TIME | BACKDATED)
    node.scribe("access", "create", "narrow", "read-only@other/", "--key-file", site.dir / "narrow.key")
    (site.dir / "narrow.key").replace(site.dir / "alerts.key")
    recipe.fires_only(set())

    recipe.reload()
    node.scribe("access", "revoke", "prometheus")
    delivered(FAILURES)
    wait_for(lambda: all("response code 403" in rule["lastError"] for rule in recipe.rules()), PATIENCE_SECS)


def main() -> None:
    """Fails with the ends of all logs unless the promise holds."""
    missing = [
        name for name in ("vmalert", "prometheus", "prometheus-alertmanager", "amtool") if not shutil.which(name)
    ]
    try:
        faketime()
    except FileNotFoundError:
        missing.append("libfaketime")
    if missing:
        sys.exit(subprocess.call([ROOT / "scripts/not-checked", f"alerts on events, without {', '.join(missing)}"]))
    with tempfile.TemporaryDirectory() as place, ExitStack() as stack:
        site = Site(stack, Path(place) / "site")
        try:
            play(site)
        except Exception:
            for log in [*site.dir.glob("*.log"), site.dir / "1/log"]:
                print(f"== {log}", *log.read_text().splitlines()[-10:], sep="\n")
            print(f"delivered: {Webhook.statuses}")
            raise


if __name__ == "__main__":
    main()
