"""Starts each sender from its recipe in docs/senders.md, and gives it messages to send."""

import json
import os
import re
import shlex
import socket
import sys
from abc import ABC, abstractmethod
from datetime import datetime, timedelta, timezone
from pathlib import Path

from cluster import PATIENCE_SECONDS, ROOT, free_ports, wait_for
from secure_cluster import ApiServer, SecureCluster

INSTALLED = Path(os.environ["SENDERS_DIR"])
SYSLOG_ROOT = INSTALLED / "root" if (INSTALLED / "root").is_dir() else Path("/")
# A code block is a recipe to run if a file name follows its language.
RECIPES: dict[str, str] = dict(
    re.findall(r"^```\w+ (\S+)\n(.*?)^```", (ROOT / "docs" / "senders.md").read_text("utf-8"), re.M | re.S)
)
# The recipe with a library's environment.
SETTINGS = {
    "otel-python": "otel.env",
    "otel-node": "otel.env",
    "otel-grpc-python": "otel-grpc.env",
    "splunk-node": "node.env",
    "winston-loki": "node.env",
    "pino-loki": "node.env",
}
# The recipes for a search that several senders share.
SEARCHES = {
    "otel-python": "otel",
    "otel-node": "otel",
    "otel-grpc-python": "otel",
    "elasticsearch-python": "bulk",
    "opensearch-python": "bulk",
    "promtail": "winston-loki",
    "pino-loki": "winston-loki",
}
# The recipes' directories, which become the sender's own.
DIRECTORIES = [
    "/etc/kubernetes",
    "/var/log/kubernetes",
    "/var/spool/rsyslog",
    "/var/lib/syslog-ng",
    "/var/lib/fluent-bit",
]
# The recipes search for the first.
USERS = ["ann", "bob", "anna"]
LONG_AGO = datetime(2024, 3, 1, 9, tzinfo=timezone.utc)
# The manual describes this program as a change to the one for HTTP.
RECIPES["otel-grpc-python.py"] = RECIPES["otel-python.py"].replace("proto.http.", "proto.grpc.")
# winston-loki silently sends JSON if it cannot load snappy.
RECIPES["winston-loki.mjs"] += "if (transport.batcher.options.json) throw new Error('protobuf was not sent');\n"
# Each search is to find one sender's events. And a user who forgets the final slash loses none.
RECIPES["pino-loki.mjs"] = (
    RECIPES["pino-loki.mjs"].replace("job: 'app'", "job: 'pino-loki'").replace("audit/'", "audit'")
)


class Sender(ABC):
    """A running sender with its own stream, API key and directory."""

    def __init__(self, cluster: SecureCluster, name: str, message_path: str) -> None:
        self.cluster = cluster
        self.name = name
        self.message_path = message_path
        self.sent: list[str] = []
        self.home = cluster.home / name
        self.home.mkdir()
        cluster.scribe("access", "create", name, f"append@{name}/", "--key-file", self.home / "key")
        self.start()

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def send(self, line: str) -> None: ...

    @abstractmethod
    def finish(self) -> None:
        """Ends the sender's input."""

    def message(self, number: int) -> str:
        return f'event-{number} "quoted" back\\slash é 日本'

    def line(self, number: int) -> str:
        """What the application logs. Its times are out of order."""
        time = LONG_AGO + timedelta(milliseconds=number * 7_919 % 10_000)
        event = {"time": time.isoformat(), "user": USERS[number % len(USERS)], "message": self.message(number)}
        return json.dumps(event, ensure_ascii=False)

    def search_commands(self) -> list[list[str]]:
        """The arguments of `scribe` that change the settings, and those that search."""
        text = RECIPES[f"{SEARCHES.get(self.name, self.name)}.search"].replace("audit", self.name)
        if self.name in SEARCHES:
            text = text.replace('job="app"', f'job="{self.name}"')
        return [shlex.split(line)[1:] for line in text.splitlines()]

    def setting(self, flag: str) -> str:
        """The value of a flag of the recipe's `scribe streams set`."""
        arguments = self.search_commands()[0]
        return arguments[arguments.index(flag) + 1]

    def recipe(self, file: str) -> str:
        """A recipe with addresses, stream, key and paths filled in, and no other change."""
        text = RECIPES[file]
        # A sender that can fail over begins with the node that will be killed.
        nodes = (
            [self.cluster.first_leader, *self.cluster.followers] if "db2.example" in text else self.cluster.followers
        )
        values = {f"db{number}.example:8001": address for number, address in enumerate(nodes, 1)}
        # Fluent Bit names host and port apart.
        values["db1.example"], values["8001"] = nodes[0].split(":")
        values["/events/audit"] = f"/events/{self.name}"
        values["scribe-stream=audit"] = f"scribe-stream={self.name}"
        values["YOUR_KEY"] = (self.home / "key").read_text().strip()
        values["/etc/scribe/ca.pem"] = str(self.cluster.ca)
        values |= dict.fromkeys(DIRECTORIES, str(self.home))
        return re.sub("|".join(map(re.escape, values)), lambda found: values[found[0]], text)

    def save(self, file: str, preamble: str = "") -> Path:
        (self.home / file).write_text(preamble + self.recipe(file), "utf-8")
        return self.home / file


class Library(Sender):
    """A Python or Node.js program that sends the lines of its standard input."""

    def start(self) -> None:
        settings = SETTINGS.get(self.name)
        environment = dict(line.split("=", 1) for line in self.recipe(settings).splitlines()) if settings else {}
        if f"{self.name}.py" in RECIPES:
            interpreter, program = sys.executable, self.save(f"{self.name}.py")
        else:
            interpreter, program = "node", self.save(f"{self.name}.mjs")
            (self.home / "node_modules").symlink_to(INSTALLED / "node" / "node_modules")
        self._process = self.cluster.spawn(self.name, interpreter, program, **environment)

    def send(self, line: str) -> None:
        assert self._process.stdin
        self._process.stdin.write(f"{line}\n".encode())

    def finish(self) -> None:
        self._process.communicate(timeout=PATIENCE_SECONDS)
        assert self._process.returncode == 0, f"{self.name} exited with {self._process.returncode}"


class Curl(Sender):
    """One run of curl for every 20 events."""

    def start(self) -> None:
        self._script = self.save("curl.sh", "exec ")
        self._lines: list[str] = []

    def send(self, line: str) -> None:
        self._lines.append(line)
        if len(self._lines) == 20:
            self.finish()

    def finish(self) -> None:
        process = self.cluster.spawn(self.name, "sh", self._script)
        process.communicate("\n".join(self._lines).encode(), PATIENCE_SECONDS)
        assert process.returncode == 0, f"curl exited with {process.returncode}"
        self._lines.clear()


class Syslog(Sender):
    """A syslog daemon whose only input is a socket in its own directory."""

    def run(self, program: str, *arguments: str) -> None:
        patterns = ("lib/*-linux-gnu", "usr/lib/*-linux-gnu", "usr/lib/syslog-ng")
        libraries = ":".join(str(path) for pattern in patterns for path in SYSLOG_ROOT.glob(pattern))
        self.cluster.spawn(self.name, SYSLOG_ROOT / "usr/sbin" / program, *arguments, LD_LIBRARY_PATH=libraries)
        wait_for((self.home / "socket").exists)
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.settimeout(PATIENCE_SECONDS)
        self._socket.connect(str(self.home / "socket"))

    def modules(self, pattern: str) -> Path:
        found = next(SYSLOG_ROOT.glob(pattern), None)
        assert found, f"{SYSLOG_ROOT / pattern} not found: scripts/senders says what to install"
        return found.parent

    def send(self, line: str) -> None:
        self._socket.send(f"<14>app: {line}".encode())

    def finish(self) -> None:
        self._socket.close()


class Rsyslog(Syslog):
    """rsyslog with omelasticsearch."""

    def start(self) -> None:
        source = (
            'global(processInternalMessages="on" localHostname="localhost" net.enableDNS="off")\n'
            'module(load="imuxsock" SysSock.Use="off")\n'
            f'input(type="imuxsock" Socket="{self.home}/socket")\n'
        )
        modules = self.modules("usr/lib/*/rsyslog/omelasticsearch.so")
        self.run("rsyslogd", "-n", "-iNONE", f"-M{modules}", f"-f{self.save('rsyslog.conf', source)}")


class SyslogNg(Syslog):
    """syslog-ng with its HTTP destination."""

    def start(self) -> None:
        source = f'@version: 3.38\noptions {{ use-dns(no); }};\nsource s_src {{ unix-dgram("{self.home}/socket"); }};\n'
        self.run(
            "syslog-ng",
            "--foreground",
            "--stderr",
            "--no-caps",
            f"--cfgfile={self.save('syslog-ng.conf', source)}",
            f"--module-path={self.modules('usr/lib/syslog-ng/*/libhttp.so')}",
            *(f"--{file}={self.home}/{file}" for file in ("persist-file", "pidfile", "control")),
        )


class FileShipper(Sender):
    """A shipper that follows a log file. Its program has the sender's name."""

    def run(self, *arguments: str) -> None:
        (self.home / "app.log").touch()
        self.cluster.spawn(self.name, self.name, *arguments)

    def send(self, line: str) -> None:
        with (self.home / "app.log").open("a", encoding="utf-8") as file:
            file.write(f"{line}\n")

    def finish(self) -> None:
        # A batch that is retried can arrive after the last one.
        def has_all() -> bool:
            events = self.cluster.scribe("search", f'{{stream="{self.name}"}}', "--values")
            return len(set(re.findall(r"event-\d+", events))) == len(self.sent)

        wait_for(has_all, 60)


class Promtail(FileShipper):
    """Promtail. Its job has another name than winston-loki's, so that each search finds one sender's events."""

    def start(self) -> None:
        source = (
            "server: { disable: true }\n"
            f"positions: {{ filename: {self.home}/positions.yaml }}\n"
            "scrape_configs:\n"
            "  - job_name: promtail\n"
            f"    static_configs: [{{ labels: {{ job: promtail, __path__: {self.home}/app.log }} }}]\n"
        )
        self.run(f"-config.file={self.save('promtail.yaml', source)}")


class FluentBit(FileShipper):
    """Fluent Bit with its HTTP output and its disk buffer."""

    def start(self) -> None:
        source = ["[INPUT]", "name tail", f"path {self.home}/app.log", "read_from_head on", "storage.type filesystem"]
        config = self.save("fluent-bit.conf", "\n    ".join(source) + "\n")
        self.run(f"--config={config}")


class Kubernetes(Sender):
    """kube-apiserver on an etcd of its own. A message is a request, which the server audits."""

    def start(self) -> None:
        base = free_ports()
        etcd, peer = f"http://127.0.0.1:{base + 1}", f"http://127.0.0.1:{base + 2}"
        self.cluster.spawn(
            "etcd",
            "etcd",
            f"--data-dir={self.home}/etcd",
            f"--listen-client-urls={etcd}",
            f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=default={peer}",
        )
        self.save("scribe-webhook.yaml")
        self.save("audit-policy.yaml")
        flags = self.recipe("kube-apiserver.flags").splitlines()
        self._server = ApiServer(self.cluster, base + 3, f"--etcd-servers={etcd}", *flags)

    def message(self, number: int) -> str:
        return f"event-{number}"

    def send(self, line: str) -> None:
        status, body = self._server.request(
            "GET", "/api/v1/namespaces/{user}/pods/{message}".format(**json.loads(line))
        )
        assert status == 404, f"kube-apiserver answered {status}: {body!r}"

    def finish(self) -> None:
        # The server's own requests must arrive too, byte for byte, up to the shutdown, in which Kubernetes drops some.
        log = (self.home / "audit.ndjson").read_text("utf-8")
        self.logged = set(log.replace('"kind":"Event","apiVersion":"audit.k8s.io/v1",', "").split("\n")[:-1])
        self._server.process.terminate()
        self._server.process.wait(90)


OTLP_BODY = "$.resourceLogs[0].scopeLogs[0].logRecords[0].body.stringValue"
# How each sender is started, and where its events have the message, or the application's JSON with it.
SENDERS: dict[str, tuple[type[Sender], str]] = {
    "kubernetes": (Kubernetes, "$.objectRef.name"),
    "rsyslog": (Rsyslog, "$.message"),
    "syslog-ng": (SyslogNg, "$.message"),
    "promtail": (Promtail, "$.line"),
    "fluent-bit": (FluentBit, "$.log"),
    "curl": (Curl, "$.message"),
    "otel-python": (Library, OTLP_BODY),
    "otel-node": (Library, OTLP_BODY),
    "otel-grpc-python": (Library, OTLP_BODY),
    "elasticsearch-python": (Library, "$.message"),
    "opensearch-python": (Library, "$.message"),
    "splunk-python": (Library, "$.event"),
    "splunk-node": (Library, "$.event.message"),
    "winston": (Library, "$.message"),
    "winston-loki": (Library, "$.line"),
    "pino-loki": (Library, "$.line"),
    "cloudevents-python": (Library, "$.data.message"),
}
CHEAP = [name for name, (kind, _) in SENDERS.items() if kind in (Curl, Library)]
SHIPPERS = [name for name, (kind, _) in SENDERS.items() if issubclass(kind, FileShipper)]
