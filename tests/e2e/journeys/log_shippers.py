"""Promtail and Fluent Bit, where they are on PATH. Each follows a file, as the recipes of docs/senders.md say."""

from __future__ import annotations

import json
import shutil
from collections import Counter
from collections.abc import Sequence
from functools import partial

from journeys.cluster import Cluster, Member

# For each stream, whether the ledger recognises its sender's retries.
Streams = dict[str, bool]


class LogShippers:
    """Each ships the same lines to every member, into a stream for that member."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._home, self._lines = cluster, cluster.run.home, 0
        self._file = self._home / "shipped.log"
        self._file.touch()
        self._streams: Streams = {}
        for program, start in [("promtail", self._start_promtail), ("fluent-bit", self._start_fluent_bit)]:
            if shutil.which(program):
                self._streams |= start(cluster.members)
            else:
                cluster.run.report.note(f"NOT CHECKED: {program}, which is not on PATH")

    def _start_promtail(self, members: Sequence[Member]) -> Streams:
        streams = {f"promtail-{member.id}": member for member in members}
        clients = [
            {
                "url": f"https://{member.address}/api/v1/events/{stream}/loki/api/v1/push",
                "bearer_token": self._cluster.admin.secret,
                "timeout": "30s",
                "backoff_config": {"max_retries": 0, "max_period": "5s"},
                "tls_config": {"ca_file": str(self._cluster.ca)},
            }
            for stream, member in streams.items()
        ]
        config = {
            "server": {"disable": True},
            "positions": {"filename": str(self._home / "positions.yaml")},
            "clients": clients,
            "scrape_configs": [
                {"job_name": "app", "static_configs": [{"labels": {"job": "app", "__path__": str(self._file)}}]}
            ],
        }
        # JSON is YAML.
        (self._home / "promtail.yaml").write_text(json.dumps(config))
        self._cluster.spawn("promtail", ["promtail", "-config.file=promtail.yaml"])
        return dict.fromkeys(streams, True)

    def _start_fluent_bit(self, members: Sequence[Member]) -> Streams:
        outputs = {
            "http": ("uri /api/v1/events/{}", "format json_lines", "compress gzip"),
            "loki": ("uri /api/v1/events/{}/loki/api/v1/push",),
        }
        sections = [
            ["[SERVICE]", "flush 1", "scheduler.base 1", "scheduler.cap 5"],
            ["[INPUT]", "name tail", f"path {self._file}", "read_from_head on"],
        ]
        streams: Streams = {}
        for member in members:
            host, port = member.address.split(":")
            for output, own in outputs.items():
                stream = f"fluent-bit-{output}-{member.id}"
                streams[stream] = output == "loki"
                sections.append(
                    [
                        *("[OUTPUT]", f"name {output}", "match *", f"host {host}", f"port {port}"),
                        *(line.format(stream) for line in own),
                        f"header Authorization Bearer {self._cluster.admin.secret}",
                        *("tls on", f"tls.ca_file {self._cluster.ca}", "retry_limit no_limits"),
                    ]
                )
        (self._home / "fluent-bit.conf").write_text("".join("\n    ".join(lines) + "\n" for lines in sections))
        self._cluster.spawn("fluent-bit", ["fluent-bit", "--config=fluent-bit.conf"])
        return streams

    def log_line(self) -> None:
        with self._file.open("a") as file:
            file.write(f"shipped line {self._lines} end\n")
        self._lines += 1

    def _stored(self, stream: str) -> Counter[int]:
        pages = self._cluster.leader().door().pages(stream=stream)
        values = (row["value"] for page in pages if page.is_ok for row in page.json()["records"])
        return Counter(int(value.split("shipped line ")[1].split()[0]) for value in values)

    def _has_all(self, stream: str) -> bool:
        return len(self._stored(stream)) == self._lines

    def check(self) -> None:
        """Wait until every line has arrived in each stream."""
        report, heal = self._cluster.run.report, self._cluster.run.bounds.heal
        for stream, has_identity in self._streams.items():
            report.within(heal, f"all {self._lines} lines arrive in {stream}", partial(self._has_all, stream))
            if has_identity:
                copies = sum(self._stored(stream).values()) - self._lines
                report.check(copies <= 0, f"no line is in {stream} twice", f"{max(copies, 0)} copies")
