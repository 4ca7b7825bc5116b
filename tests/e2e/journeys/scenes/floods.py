"""One key floods each route in turn. The node has to stay within its memory, and serve another key."""

from __future__ import annotations

import itertools
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from local_nodes import allow_all_files

from journeys.cluster import MEMORY_MIB, Run
from journeys.flood import Flood, call_all, flooding
from journeys.flood_cases import GRANTS, LARGE_KEYS, SMALL_KEY, TIERS, Case, all_cases, data_of, leadership
from journeys.neighbour import Neighbour
from journeys.report import expect
from journeys.routes import bare_call, routes_of
from journeys.web import url
from journeys.wires import GRPC, Call, Caller

# A fifth of the default of `limits.max_connections`, which takes a minute to fill on a busy machine.
CONNECTIONS_MAX = 4_000
# At a time.
CHEAP_CALLS, COSTLY_CALLS, LARGE_CALLS, SLOW_READS = 512, 200, 48, 96
# Largest first, so that the smaller ones fill the room that is left.
STALLED_UPLOADS = {16 << 20: 8, 1 << 20: 32, 64 << 10: 32}
# 408 ends a stalled call, if the flood lasts that long.
REFUSALS = {408, 429, 503}
SHORT = {"GET /api/loki/api/v1/query_range", "POST /api/v1/events/{stream}", "gRPC /scribe.v1.Kv/Get"}


class Wave(NamedTuple):
    """One flood."""

    name: str
    callers: Sequence[Caller]
    # The least time before ann calls.
    secs: float
    # The status of its calls that are not refused; 200 stands for any success.
    status: int = 200
    # Whether such an answer has to come before ann calls. The costliest searches take minutes.
    awaits_answer: bool = True
    # Whether ann also waits until the callers have taken all that they can.
    settles: bool = False


def waves_of(route: str, case: Case) -> Iterator[Wave]:
    is_grpc = case.cheap.method == GRPC

    def callers(calls: Sequence[Call], count: int, **how: bool) -> list[Caller]:
        streams = 4 if is_grpc else 1
        return [Caller([call] * streams, **how) for call in itertools.islice(itertools.cycle(calls), count // streams)]

    many = [case.cheap] * (1 if case.is_endless else 16 if is_grpc else 4)
    cheap = [Caller(many, repeats=True)] * (CHEAP_CALLS // len(many)) + [Caller(many, reads_slowly=True)] * 16
    cheap += callers([case.cheap], 32, stalls=True) if case.cheap.body else []
    yield Wave(f"{route}, cheap calls", cheap, 0.1, case.status)
    if costly := [*case.costly, *case.large, *([case.upload(4 << 20)] if case.upload else [])]:
        count = COSTLY_CALLS if case.costly and not case.upload else LARGE_CALLS
        yield Wave(f"{route}, costly calls", callers(costly, count, repeats=True), 0.3, case.status, False)
    if case.large:
        slow = callers(case.large, SLOW_READS, reads_slowly=True)
        yield Wave(f"{route}, slow reads", slow, 0, case.status, settles=True)
    if case.upload:
        stalled = [c for size, n in STALLED_UPLOADS.items() for c in callers([case.upload(size)], n, stalls=True)]
        yield Wave(f"{route}, stalled uploads", stalled, 0, awaits_answer=False, settles=True)


class Floods:
    """A node with cold, sealed and unsealed data of `ann` and of `bob`, who floods it."""

    def __init__(self, run: Run) -> None:
        self.connections_max = min(2_000 if run.is_short else CONNECTIONS_MAX, allow_all_files() * 9 // 10)
        self.run, self.ann = run, Neighbour(run, {"limits.max_connections": self.connections_max})
        self.cluster, self.node = self.ann.cluster, self.ann.node
        self.bob = self.cluster.create_key("bob", GRANTS)
        for tier in TIERS:
            self.ann.add_events()
            self._store(data_of(tier))
            if tier != "unsealed":
                self.cluster.archive_all()
        self._store(leadership())

        # The newest segment stays on the node.
        self.cluster.await_cold(1)
        self.cluster.bucket.delay = 0.02
        self.cases = all_cases([self._position_of(key) for key in LARGE_KEYS], self._position_of(SMALL_KEY))

    def _position_of(self, key: str) -> int:
        return int(self.node.door().call(url("/api/v1/kv", prefix=key, keys_only="true")).json()["items"][0]["seq"])

    def _store(self, calls: Sequence[Call]) -> None:
        for call in calls:
            answer = self.node.door(self.bob).line().call(call.path, call.body, call.headers, call.method)
            expect(answer.is_ok, f"that {call.method} {call.path} succeeds", answer)

    def forbidden_calls(self) -> list[Call]:
        """Check that each of the node's routes has a case, unless bob may not use it."""
        routes = routes_of(self.node)
        unknown = [route for route in self.cases if route not in routes and not route.startswith("POST /v3/")]
        self.run.report.check(not unknown, "each case has a route", unknown or f"{len(self.cases)} cases")
        calls = {route: bare_call(route) for route in routes if route not in self.cases}
        if set(call_all(self.node, self.bob, [Caller([call]) for call in calls.values()]).statuses) == {403}:
            self.run.report.note(f"each route has a case, or is forbidden: {len(calls)} are forbidden", "ok")
            return list(calls.values())
        for route, call in calls.items():
            if set((tally := call_all(self.node, self.bob, [Caller([call])])).statuses) != {403}:
                self.run.report.fail(f"{route} needs a case in flood_cases.py: bob gets {tally}")
        return []

    def waves(self) -> Iterator[Wave]:
        if forbidden := self.forbidden_calls():
            yield Wave("forbidden routes", [Caller([call] * 16, repeats=True) for call in forbidden], 0.4, 403)
        for name, route in [("HTTP/1.1", "GET /api/v1/access/me"), ("HTTP/2", "gRPC /scribe.v1.Access/Me")]:
            idle = [Caller([self.cases[route].cheap], stays=True)] * (self.connections_max + 100)
            yield Wave(f"idle connections of {name}", idle, 0, settles=True)
        # Uploads come last, since they push all other data into the archive.
        for route, case in sorted(self.cases.items(), key=lambda row: bool(row[1].upload)):
            if route in SHORT or not self.run.is_short:
                yield from waves_of(route, case)

    def withstand(self, wave: Wave) -> None:
        self.node.reset_peak()
        with flooding(self.node, self.bob, wave.callers) as flood:
            complaints = self._await_height(wave, flood) + self.ann.complaints()
        for status, sample in flood.tally.samples.items():
            if status not in REFUSALS and not is_like(status, wave.status):
                complaints.append(f"bob got {status}: {sample[:200].decode(errors='replace')}")
        peak, code = self.node.peak_mib(), self.node.process.poll()
        if code is not None:
            complaints = [f"the node has ended with the exit code {code}"]
        elif peak > MEMORY_MIB:
            complaints.append(f"more than {MEMORY_MIB} MiB were resident")
        self.run.report.check(not complaints, wave.name, "; ".join([f"{peak} MiB", str(flood.tally), *complaints]))
        if complaints:
            # What one failure leaves behind must not fail the next floods.
            self.node.process.kill()
            self.node.process.wait()
            self.node.run()

    def _await_height(self, wave: Wave, flood: Flood) -> list[str]:
        def is_at_height() -> bool:
            # The largest calls of one key may all refuse each other.
            is_answered = flood.is_finished or any(status not in REFUSALS for status in list(flood.tally.statuses))
            return (
                flood.is_connected
                and time.monotonic() > flood.began + wave.secs
                and (is_answered or not wave.awaits_answer)
                and (flood.quiet_secs > 0.2 or not wave.settles)
            )

        while not is_at_height() and self.node.process.poll() is None:
            if time.monotonic() > flood.began + self.run.bounds.command:
                return ["bob himself was not served"]
            time.sleep(0.02)
        return []


def is_like(status: int, expected: int) -> bool:
    return status == expected or (expected == 200 and status in (201, 204))


def each_route(run: Run, processors: int) -> None:
    floods = Floods(replace(run, processors=processors))
    # A control group's limit on CPU time may lower the count.
    run.report.note(f"the node sees {floods.node.gauge('scribe_cpu_cores'):g} processors")
    for wave in floods.waves():
        if run.floods.search(wave.name):
            floods.withstand(wave)
