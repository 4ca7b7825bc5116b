"""A node that is asked questions, and the CPU time that it takes for them."""

from __future__ import annotations

import json
import resource
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from cold_ledger import wait_long
from local_nodes import BIN, call_once, output_of

WAIT_SECS = 600
JSON = "application/json"


class AskedNode:
    """Raises RuntimeError or OSError for whatever fails."""

    def __init__(self, url: str, pid: int, programs: Path = BIN) -> None:
        self._url, self._programs = url, programs
        # Linux's clock of a process's CPU time, as clock_getcpuclockid makes it. /proc counts only in ticks.
        self._clock = ~pid << 3 | 2

    def cpu_seconds(self) -> float:
        """The time of the node, and of this script's children that have ended, such as an export."""
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return time.clock_gettime(self._clock) + children.ru_utime + children.ru_stime

    def _call(self, method: str, path: str, body: bytes | None = None) -> Any:
        # A kept connection would be closed as idle while another system is measured.
        status, answer = call_once(self._url, path, body, WAIT_SECS, method, Accept=JSON, Content_Type=JSON)
        if status >= 300:
            raise RuntimeError(f"{path}: {status} {answer.decode(errors='replace')}")
        return json.loads(answer or "null")

    def get(self, path: str, **parameters: object) -> Any:
        return self._call("GET", f"{path}?{urlencode(parameters)}")

    def set_stream(self, stream: str, **settings: object) -> None:
        self._call("PUT", f"/api/v1/streams/{stream}", json.dumps(settings).encode())

    def wait_for_filters(self) -> None:
        """And for the tables, in a release that has them."""

        def is_done() -> bool:
            search = self.get("/metrics")["search"]
            return not search["unfiltered_segments"] and not search.get("unconverted_segments")

        wait_long("the search filters and tables are built", is_done)

    def events(self, query: str, order: str = "asc", limit: int = 10_000) -> Iterator[str]:
        """The matches by arrival, in pages of `limit`."""
        positions: dict[str, int] = {}
        while True:
            answer = self.get("/api/v1/records", query=query, order=order, limit=limit, **positions)
            yield from (record["value"] for record in answer["records"])
            if answer["next"] == answer["end"]:
                return
            positions["from"], positions["to"] = sorted((answer["next"], answer["end"]))

    def series(self, query: str, **parameters: object) -> list[dict[str, Any]]:
        """The result of a metric query: of a range if it has a step."""
        route = "query_range" if "step" in parameters else "query"
        return list(self.get(f"/api/loki/api/v1/{route}", query=query, **parameters)["data"]["result"])

    def export_csv(self, stream: str, columns: list[str]) -> bytes:
        """With its line of names."""
        flags = ["--stream", stream, "--csv", "--columns", ",".join(columns)]
        return output_of(self._programs / "scribe", "--server", self._url, "export", *flags)
