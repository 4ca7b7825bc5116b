"""Large requests in every protocol: their events share a row in memory, and their log files are only allocated."""

from __future__ import annotations

import itertools
import random
import subprocess
from functools import partial

import local_nodes
from cold_ledger import key_lines
from local_nodes import BIN, Node, spawn

from journeys.cluster import Cluster, Member, Run
from journeys.crew import Crew
from journeys.events import draw_events
from journeys.oracle import Stream
from journeys.protocols import PROTOCOLS
from journeys.report import expect, wait_for
from journeys.senders import store

DISK_MIB = 192
# Below and above the size from which a request's events share a row.
REQUEST_EVENTS = [1_500, 1, 31, 1_200, 32, 900]


def survive_faults(run: Run) -> None:
    cluster = Cluster(run, 3, {}, DISK_MIB)
    streams = [Stream(f"{tenant}-bulk", cluster.create_key(tenant)) for tenant in ("ann", "bob")]
    draws = {stream.name: random.Random(stream.name) for stream in streams}

    def send(member: Member, stream: Stream) -> None:
        draw = draws[stream.name]
        for protocol, count in zip(draw.sample(PROTOCOLS, len(PROTOCOLS)), itertools.cycle(REQUEST_EVENTS)):
            store(member, stream, draw_events(run.samples, draw, count), protocol)

    def load(member: Member) -> None:
        crew = Crew(run.report)
        for stream in streams:
            crew.once(stream.name, partial(send, member, stream))
        crew.finish()

    def check(when: str) -> None:
        for member in cluster.members:
            for stream in streams:
                stream.check_export(member)
        run.report.note(f"every member has all {sum(len(stream.events) for stream in streams):,} events {when}", "ok")

    leader, follower, _ = cluster.by_role()
    load(follower)
    check("that a follower took")
    follower.fill_disk()
    load(leader)
    cluster.kill()
    follower.free_disk()
    cluster.start(cluster.members)
    load(follower)
    check("after a full disk and a kill of all")
    cluster.check_digests(streams[0].name)
    cluster.check_memory()


def killed_load(run: Run) -> None:
    node, file = Node(run.home, 1), run.home / "records.ndjson"
    file.write_bytes(b"\n".join(lines := key_lines(None, [sample.encode() for sample in run.samples])))
    program, flags = str(BIN / "scribe-loadgen"), [str(file), "--url", node.url, "--in-order"]
    local_nodes.Cluster(run.stack, [node]).start()
    load = spawn(run.stack, [program, "load", *flags])
    wait_for(run.bounds.heal, "the load has begun", lambda: node.status()["records"]["applied"])
    node.kill()
    expect(load.poll() is None, "that the load still runs at the kill", "its end")
    node.spawn()
    expect(load.wait() == 0, "that the load resumes and succeeds", load.returncode)
    code, stored = subprocess.call([program, "verify", *flags]), node.status()["records"]["applied"]
    run.report.check((code, stored) == (0, len(lines)), "each record is there once, unchanged and in order", stored)
