"""The other half of the floods: the limits that protect a node of 512 MiB refuse no honest use."""

from __future__ import annotations

import base64
import random
import socket
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from local_nodes import call_once, free_port

from journeys.cluster import Run
from journeys.costly import SLOW_PATTERN, noise
from journeys.flood import flooding
from journeys.flood_cases import EVENTS, get, many_steps
from journeys.neighbour import Neighbour
from journeys.report import expect, wait_for
from journeys.web import LOKI, RECORDS, Answer, url
from journeys.wires import Call, Caller

QUERY_RANGE = f"{LOKI}/query_range"
PANELS, FILES, NOISE = (f'{{stream="bob-{name}"}}' for name in ("panels", "files", "noise"))
PANEL_LINES, LINE_BYTES = 1_000, 1_200
CONNECTIONS_MAX = 200
# Longer than any other request waits for memory.
STALL_SECS = 3.5


class Honest:
    """Grafana reads the streams `bob-`, and so do two keys that flood the node."""

    def __init__(self, run: Run) -> None:
        self.run, self.monitor_port, draw = run, free_port(), random.Random(0)
        settings = {"limits.max_connections": CONNECTIONS_MAX, "network.monitor_addr": f"127.0.0.1:{self.monitor_port}"}
        self.ann = Neighbour(run, settings)
        self.cluster, self.node = self.ann.cluster, self.ann.node
        self.grafana, *self.flooders = (
            self.cluster.create_key(name, "read-only@bob-") for name in ("grafana", "bob", "cat")
        )

        def random_lines(count: int) -> list[bytes]:
            return [base64.b64encode(draw.randbytes(LINE_BYTES * 3 // 4)) for _ in range(count)]

        self._append("panels", random_lines(PANEL_LINES))
        self.cluster.archive_all()
        # Even when compressed, these do not fit into the buffers of a socket.
        self._append("files", random_lines(7_000))
        self._append("noise", [noise(draw, 5_000).text.encode() for _ in range(500)])
        self.ann.add_events()
        self.cluster.archive_all()
        self.cluster.await_cold(1)

    def _append(self, name: str, lines: Sequence[bytes]) -> None:
        answer = self.node.door().call(f"{EVENTS}/bob-{name}", b"\n".join(lines))
        expect(answer.is_ok, f"that bob-{name} is stored", answer)

    def _in_flight(self) -> int:
        """Return how many requests are being answered, apart from this one."""
        return int(self.node.gauge("scribe_requests_in_flight")) - 1

    def dashboard(self) -> None:
        """The first panels wait for the archive, and the others for their memory or their turn."""
        report, bounds, archive_answers = self.run.report, self.run.bounds, threading.Event()
        count = url(QUERY_RANGE, **many_steps(f'{PANELS} |~ "."'))
        lines = url(QUERY_RANGE, query=PANELS, limit=PANEL_LINES)
        paths = [count, lines, count, lines, url(f"{LOKI}/detected_fields", query=PANELS)] * 6

        def stall(_: str) -> None:
            archive_answers.wait(bounds.command)

        self.cluster.bucket.refuse = stall
        with ThreadPoolExecutor(len(paths)) as threads, ExitStack() as stack:
            stack.callback(archive_answers.set)
            calls = [threads.submit(self.node.door(self.grafana).line(bounds.command).call, path) for path in paths]

            def others() -> int:
                return self._in_flight() - sum(not call.done() for call in calls)

            wait_for(bounds.answer, "all panels have arrived", lambda: others() == 0, others)
            began = time.monotonic()
            with flooding(self.node, self.grafana, [Caller([Call("GET", count)])] * 10):
                wait_for(bounds.answer, "ten more searches wait", lambda: others() == 10, others)
            report.within(bounds.stop, "searches that wait end when their clients leave", lambda: others() == 0, others)
            time.sleep(max(0, began + STALL_SECS - time.monotonic()))
        answers = [call.result() for call in calls]
        lacking = [str(a) for path, a in zip(paths, answers) if not a.is_ok or (path == lines and not is_whole(a))]
        seen = f"{len(lacking)} are not: {lacking[0]}; {lacking[-1]}" if lacking else f"{len(answers)} x 200"
        report.check(not lacking, "every panel of a dashboard is answered in full", seen)

    def beside(self, name: str, calls: Sequence[Call], reads_slowly: bool = True) -> None:
        """Both keys send all these calls at once."""
        callers = [Caller([call], reads_slowly=reads_slowly) for call in calls]
        with ExitStack() as stack:
            floods = [stack.enter_context(flooding(self.node, key, callers)) for key in self.flooders]

            def is_at_height() -> bool:
                has_begun = all(f.tally.statuses[200] for f in floods) if reads_slowly else self._in_flight() > 32
                return has_begun and all(flood.is_connected and flood.quiet_secs > 0.3 for flood in floods)

            def tallies() -> str:
                return " and ".join(str(flood.tally) for flood in floods)

            wait_for(self.run.bounds.command, f"the {name} have begun", is_at_height, tallies)
            complaints = self.ann.complaints(lambda: self._back_up(name))
            expect(not any(flood.is_finished for flood in floods), f"that the {name} outlast ann's calls", tallies())
        expected = f"ann and a backup are served beside two keys' {name}"
        self.run.report.check(not complaints, expected, complaints or tallies())
        wait_for(self.run.bounds.answer, f"the {name} have ended", lambda: self._in_flight() == 0, self._in_flight)

    def _back_up(self, name: str) -> None:
        self.node.scribe("backup", "--to", self.run.home / name, exits=0)

    def _probe(self) -> None:
        status, _ = call_once(f"http://127.0.0.1:{self.monitor_port}", "/livez", None, self.run.bounds.answer)
        expect(status == 200, "200 for a probe of the monitor port", status)

    def silent_connections(self) -> None:
        host, _, port = self.node.address.partition(":")
        with ExitStack() as stack:
            for _ in range(CONNECTIONS_MAX + 50):
                stack.enter_context(socket.create_connection((host, int(port))))
            complaints = self.ann.complaints(self._probe)
        expected = "ann and a probe are served beside more silent connections than the node takes"
        self.run.report.check(not complaints, expected, complaints or "200")


def is_whole(answer: Answer) -> bool:
    return sum(len(stream["values"]) for stream in answer.json()["data"]["result"]) == PANEL_LINES


def is_served(run: Run) -> None:
    honest = Honest(run)
    honest.dashboard()
    zstd = {"Accept-Encoding": "zstd"}
    downloads = [url(RECORDS, stream="bob-files", format="ndjson"), url(RECORDS, query=FILES, format="ndjson")]
    honest.beside("slow downloads", [Call("GET", path, headers=zstd) for path in downloads] * 6)
    if not run.is_short:
        count = get(f"{LOKI}/query", query=f"count_over_time({NOISE} {SLOW_PATTERN} [1h])")
        honest.beside("costly counts", [count] * 40, reads_slowly=False)
        honest.beside("unread answers", [get(QUERY_RANGE, query=FILES, limit=6_300)] * 3)
        honest.beside("unread pages", [get(RECORDS, query=FILES, limit=4_000)] * 12)
    honest.silent_connections()
    honest.cluster.check_memory()
