"""How scripts/peers starts, loads and asks VictoriaLogs and Loki, and a node that stands beside one of them.

Both listen on loopback only and report no usage. Neither syncs before it answers.
"""

from __future__ import annotations

import itertools
import json
import re
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Iterator
from datetime import datetime, timezone
from functools import cache, cached_property
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from asked_node import WAIT_SECS, AskedNode
from audit_events import COLUMNS, HOUR, START, STREAM, TIME_FIELD
from journeys.protocols import varint
from local_nodes import bytes_in, call_once, free_port, wait_until
from peer_systems import READY_SECS, Member, System

VICTORIA_LOGS, LOKI = "victorialogs", "loki"
# VictoriaLogs has a partition for each day, so all events lie within one.
HOURS = 24
FIRST_SECOND = int(START.timestamp())
LAST_SECOND = FIRST_SECOND + HOURS * HOUR
REQUEST_EVENTS = 1_000
LABEL_SETS = 100
PUSHED_SELECTOR = f'{{job="{STREAM}"}}'
# The most that a node gives in one answer.
LINES_MAX = 10_000
OWN_TIME = re.compile(rb'"%s": ?"([^".]+)\.(\d{6})Z"' % TIME_FIELD.encode())

# A count for the end of an hour or of the day, and the values of the fields that it is grouped by.
Counts = Counter[tuple[int, tuple[str, ...]]]


def victoria_logs(program: str, places: list[Path]) -> list[Member]:
    address = f"127.0.0.1:{free_port()}"
    command = [program, f"-httpListenAddr={address}", "-storageDataPath=data", "-retentionPeriod=100y"]
    return [Member(f"http://{address}", [*command, f"-search.maxQueryDuration={WAIT_SECS}s"])]


def loki(program: str, places: list[Path], compression: str = "gzip", **limits: object) -> list[Member]:
    port, data, patience = free_port(), places[0].absolute() / "data", f"{WAIT_SECS}s"
    schema = {"from": "2020-01-01", "store": "tsdb", "object_store": "filesystem", "schema": "v13"}
    config = {
        "auth_enabled": False,
        "analytics": {"reporting_enabled": False},
        "server": {
            "http_listen_address": "127.0.0.1",
            "http_listen_port": port,
            "http_server_read_timeout": patience,
            "http_server_write_timeout": patience,
            "grpc_listen_address": "127.0.0.1",
            "grpc_listen_port": free_port(),
            "grpc_server_max_recv_msg_size": 100 << 20,
            "grpc_server_max_send_msg_size": 100 << 20,
        },
        "common": {
            "instance_addr": "127.0.0.1",
            "path_prefix": str(data),
            "replication_factor": 1,
            "ring": {"kvstore": {"store": "inmemory"}},
            "storage": {"filesystem": {"chunks_directory": f"{data}/chunks", "rules_directory": f"{data}/rules"}},
        },
        "schema_config": {"configs": [{**schema, "index": {"prefix": "index_", "period": "24h"}}]},
        "ingester": {
            "chunk_encoding": compression,
            # A day arrives in a minute. Chunks fill up as they would at that rate, and no event is too far behind.
            "max_chunk_age": f"{2 * HOURS}h",
            "flush_check_period": "1s",
            "lifecycler": {"min_ready_duration": "0s"},
        },
        "ingester_client": {"remote_timeout": patience},
        "query_range": {
            f"cache_{kind}results": False
            for kind in ("", "index_stats_", "volume_", "instant_metric_", "series_", "label_")
        },
        "limits_config": {
            "reject_old_samples": False,
            "ingestion_rate_mb": 10_000,
            "ingestion_burst_size_mb": 10_000,
            "per_stream_rate_limit": "10GB",
            "per_stream_rate_limit_burst": "10GB",
            "shard_streams": {"enabled": False},
            # A node derives no levels either.
            "discover_log_levels": False,
            "max_entries_limit_per_query": LINES_MAX,
            # A query that is split by hours would decompress each block of those long chunks several times.
            "split_queries_by_interval": "0s",
            "split_instant_metric_queries_by_interval": "0s",
            "query_timeout": patience,
            **limits,
        },
    }
    # JSON is YAML.
    (places[0] / "loki.yaml").write_text(json.dumps(config))
    return [Member(f"http://127.0.0.1:{port}", [program, "-config.file=loki.yaml"])]


LOG_STORES = {
    VICTORIA_LOGS: System("VictoriaLogs", "victoria-logs", "started server at", victoria_logs),
    LOKI: System("Loki", "loki", "Loki started", loki),
}


def requests_of(lines: Iterable[bytes]) -> Iterator[list[bytes]]:
    rest = iter(lines)
    return iter(lambda: list(itertools.islice(rest, REQUEST_EVENTS)), [])


length = cache(varint)


@cache
def unix_second(second: bytes) -> bytes:
    return varint(int(datetime.fromisoformat(second.decode()).replace(tzinfo=timezone.utc).timestamp()))


def push_body(lines: list[bytes]) -> bytes:
    """Loki's PushRequest, with each event at its own time. The lines take turns among the label sets."""

    def field(number: int, content: bytes) -> bytes:
        return b"%c%s%s" % (number << 3 | 2, length(len(content)), content)

    def entry(line: bytes) -> bytes:
        found = OWN_TIME.search(line)
        if not found:
            raise RuntimeError(f"an event has no {TIME_FIELD} with microseconds: {line[:200]!r}")
        timestamp = b"\x08%s\x10%s" % (unix_second(found[1]), varint(int(found[2]) * 1_000))
        return field(2, field(1, timestamp) + field(2, line))

    message = b"".join(
        field(1, field(1, label_set(source).encode()) + b"".join(map(entry, lines[source::LABEL_SETS])))
        for source in range(min(LABEL_SETS, len(lines)))
    )
    # Snappy's form for one literal, since Python has no compressor for it.
    return varint(len(message)) + b"\xfc" + (len(message) - 1).to_bytes(4, "little") + message


def label_set(source: int) -> str:
    return f'{{job="{STREAM}", source="{source}"}}'


class Store(ABC):
    """A running system. Raises RuntimeError or OSError for whatever fails."""

    # The folders of its data that it keeps for good, which leaves out a write-ahead log.
    kept: tuple[str, ...]

    def __init__(self, url: str, pid: int, place: Path) -> None:
        self.process, self._url, self.pid, self._data = AskedNode(url, pid), url, pid, place / "data"

    @abstractmethod
    def send(self, body: bytes) -> None: ...

    @abstractmethod
    def settle(self) -> None:
        """Waits until all events are in their final files."""

    def call(self, path: str, body: bytes | None = None, content_type: str = "application/json") -> bytes:
        status, answer = call_once(self._url, path, body, WAIT_SECS, Content_Type=content_type)
        if status >= 300:
            raise RuntimeError(f"{type(self).__name__}, {path}: {status} {answer.decode(errors='replace')[:1000]}")
        return answer

    def wait_for_zero(self, *metrics: str) -> None:
        """Asks only once a second, since each answer costs CPU time that is measured."""
        for _ in range(WAIT_SECS):
            lines = self.call("/metrics").decode().splitlines()
            if unknown := [name for name in metrics if not any(line.startswith(name) for line in lines)]:
                raise RuntimeError(f"this version of {type(self).__name__} has no metric {unknown[0]}")
            if not any(float(line.split()[-1]) for line in lines if line.startswith(metrics)):
                return
            time.sleep(1)
        raise RuntimeError(f"{type(self).__name__} has not written its files in {WAIT_SECS} s")

    def bytes_in(self, *folders: str) -> int:
        return bytes_in(self._data, *(f"{folder}/**/*" for folder in folders))


class LogQlStore(Store):
    """A system with Loki's query API."""

    api: str

    def _result(self, route: str, **parameters: object) -> list[dict[str, Any]]:
        return list(json.loads(self.call(f"{self.api}/{route}?{urlencode(parameters)}"))["data"]["result"])

    def lines(self, query: str, limit: int = LINES_MAX) -> list[str]:
        """The newest matches, sorted as text."""
        streams = self._result("query_range", query=query, start=FIRST_SECOND, end=LAST_SECOND, limit=limit)
        return sorted(entry[1] for stream in streams for entry in stream["values"])

    def counts(self, query: str, fields: list[str], *, hourly: bool) -> Counts:
        """The result of a metric query, summed up by these of its labels."""
        if hourly:
            result = self._result("query_range", query=query, start=FIRST_SECOND + HOUR, end=LAST_SECOND, step="1h")
        else:
            result = self._result("query", query=query, time=LAST_SECOND)
        counts: Counts = Counter()
        for series in result:
            for end, count in series["values"] if hourly else [series["value"]]:
                counts[round(end), tuple(series["metric"].get(name, "") for name in fields)] += int(count)
        return counts


class ScribeLedger(LogQlStore):
    """A node whose stream has a time field. It takes NDJSON, or Loki's push."""

    api = "/api/loki/api/v1"
    kept = ("segments", "search")

    def __init__(self, url: str, pid: int, place: Path, *, pushed: bool, has_columns: bool = False) -> None:
        super().__init__(url, pid, place)
        self._pushed = pushed
        columns = COLUMNS if has_columns else []
        self.process.set_stream(STREAM, time_field="time" if pushed else TIME_FIELD, columns=columns)

    def send(self, body: bytes) -> None:
        if self._pushed:
            self.call(f"/api/v1/events/{STREAM}/loki/api/v1/push", body, "application/x-protobuf")
        else:
            self.call(f"/api/v1/events/{STREAM}", body, "application/x-ndjson")

    def settle(self) -> None:
        def is_archived() -> bool:
            records = self.process.get("/api/v1/status")["records"]
            return bool(records["archived"] >= records["sealed"])

        self.call("/api/v1/seal", b"{}")
        self.process.wait_for_filters()
        wait_until("the node did not archive its segments", is_archived, WAIT_SECS)


class Loki(LogQlStore):
    """All of Loki in one process, with its chunks in files."""

    api = "/loki/api/v1"
    kept = ("chunks", "tsdb-shipper-active")

    def __init__(self, url: str, pid: int, place: Path) -> None:
        super().__init__(url, pid, place)
        wait_until("Loki did not become ready", lambda: call_once(url, "/ready", None, WAIT_SECS)[0] == 200, READY_SECS)

    def send(self, body: bytes) -> None:
        self.call(f"{self.api}/push", body, "application/x-protobuf")

    def settle(self) -> None:
        self.call("/flush", b"")
        self.wait_for_zero("loki_ingester_memory_chunks")


class VictoriaLogs(Store):
    """VictoriaLogs keeps an event's fields, and not its text."""

    kept = ("partitions",)

    def send(self, body: bytes) -> None:
        self.call(f"/insert/jsonline?_time_field={TIME_FIELD}&_msg_field=requestURI", body, "application/stream+json")

    def settle(self) -> None:
        self.call("/internal/force_flush", b"")
        self.wait_for_zero('vl_storage_rows{type="storage/inmemory"}', "vl_active_merges")

    def rows(self, query: str) -> list[dict[str, str]]:
        form = urlencode({"query": query}).encode()
        answer = self.call("/select/logsql/query", form, "application/x-www-form-urlencoded")
        return [json.loads(line) for line in answer.splitlines()]

    @cached_property
    def fields(self) -> list[str]:
        """The names of the events' fields, but for the time."""
        return sorted({row["name"] for row in self.rows("* | field_names")} - {"_time", "_stream", "_stream_id"})
