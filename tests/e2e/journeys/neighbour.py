"""The tenant `ann`, who has to be served whatever another key does to her node."""

from __future__ import annotations

import json
import random
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor

from journeys.cluster import Cluster, Run
from journeys.events import Event, new_id
from journeys.flood import WITHOUT_TLS
from journeys.oracle import Stream, rows_of, rows_of_loki
from journeys.report import expect
from journeys.senders import store
from journeys.web import CATEGORIZED, LOKI, RECORDS, Answer, url

SETTINGS = WITHOUT_TLS | {
    "security.audit.ledger": True,
    "storage.tiering.local_bytes_max": 1,
    "storage.tiering.cache_disk_size": 0,
}


class Neighbour:
    """A single node on loopback, with an audit trail. Ann calls it over TLS, and never tries again."""

    def __init__(self, run: Run, settings: dict[str, object]) -> None:
        self.cluster, self._draw = Cluster(run, 1, SETTINGS | settings, is_on_loopback=True), random.Random(0)
        self.node, self.key = self.cluster.members[0], self.cluster.create_key("ann")
        self.stream = Stream("ann-audit", self.key)

    def add_events(self) -> None:
        """Each call adds more to her answers than the share `small` takes of one."""
        texts = [json.dumps({"id": new_id(self._draw), "text": "login " * 800}) for _ in range(30)]
        store(self.node, self.stream, [Event(text) for text in texts])

    def complaints(self, *more: Callable[[], None]) -> list[str]:
        """Write, search and export at once, and return what went wrong."""
        with ThreadPoolExecutor(3 + len(more)) as threads:
            calls = [threads.submit(work) for work in (self._write, self._search, self._export, *more)]
        return [str(error) or repr(error) for call in calls if (error := call.exception())]

    def _call(self, what: str, path: str, body: bytes | None = None, headers: Mapping[str, str] = {}) -> Answer:
        # Only the answer counts, not its time.
        answer = self.node.door(self.key).line(self.cluster.run.bounds.command).call(path, body, headers)
        expect(answer.status == 200, f"200 for ann's {what}", answer)
        return answer

    def _write(self) -> None:
        # As large as a shipper's request, so that no allowance for small ones covers it.
        self._call("write", "/api/v1/events/ann-new", b"login " * 40_000)

    def _search(self) -> None:
        path = url(f"{LOKI}/query_range", query=f'{self.stream.selector} |= "login"', direction="forward")
        found = self._call("search", path, headers=CATEGORIZED).json()["data"]["result"]
        self.stream.check_rows(rows_of_loki(found), self.stream.acknowledged)

    def _export(self) -> None:
        lines = self._call("export", url(RECORDS, stream=self.stream.name, format="ndjson")).body.splitlines()
        self.stream.check_rows(rows_of(map(json.loads, lines)), self.stream.acknowledged)

    def prove(self) -> None:
        """Ask for the proof that her evidence needs."""
        self._call("evidence", f"/api/v1/proofs/streams/{self.stream.name}")
