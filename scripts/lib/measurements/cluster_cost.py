"""What builds send, write and carry for an event."""

from __future__ import annotations

import os
import random
import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from cold_ledger import wait_long
from journeys.machine import Host, Network, can_be_slow, isolate
from journeys.shippers import random_text
from local_nodes import BIN, SAMPLE, Node, cpu_seconds, kernel_figure, leader_first, loadgen, wait_until
from simulated_host import SlowDisk

from measurements.comparing import Figures, Settings, chosen, compare

GATHERING: Settings = {"pipeline.batch_linger": "5ms"}
PACKING: Settings = {"wal.compression": "on"}
# A new log has a first file of 4 MiB. Once it is past that, its next files are there.
WARM_LOG_BYTES = 5 << 20
EQUAL_LINE = b"the same line " * 28 + b"again 0\n"


@dataclass(frozen=True)
class Shape:
    """One load. Without a source, it is PUTs. `count` is multiplied by --scale."""

    group: str
    source: str | None
    batch: int
    connections: int
    count: int = 0
    members: int = 3
    settings: Settings = field(default_factory=dict)
    is_at_follower: bool = False


SHAPES = {
    "limited-flights-4096": Shape("limited", "flights", 4096, 4),
    "limited-flights-500": Shape("limited", "flights", 500, 16),
    "limited-audit-500": Shape("limited", "audit", 500, 16),
    "flights-4096": Shape("bytes", "flights", 4096, 4, 500_000, settings=GATHERING),
    "flights-100": Shape("bytes", "flights", 100, 16, 300_000, settings=GATHERING),
    "flights-500-follower": Shape("bytes", "flights", 500, 4, 300_000, settings=GATHERING, is_at_follower=True),
    "audit-500": Shape("bytes", "audit", 500, 4, 200_000, settings=GATHERING),
    "audit-10x64": Shape("bytes", "audit", 10, 64, 100_000, settings=GATHERING),
    "audit-10x1": Shape("bytes", "audit", 10, 1, 4_000, settings=GATHERING),
    "random": Shape("bytes", "random", 500, 4, 100_000, settings=GATHERING),
    "lone-flights": Shape("lone", "flights", 4096, 4, 1_000_000, members=1),
    "lone-flights-on": Shape("lone", "flights", 4096, 4, 1_000_000, members=1, settings=PACKING),
    "lone-audit": Shape("lone", "audit", 500, 4, 400_000, members=1),
    "lone-audit-on": Shape("lone", "audit", 500, 4, 400_000, members=1, settings=PACKING),
    "lone-flights-10": Shape("small", "flights", 10, 64, 300_000, members=1),
    "lone-audit-10": Shape("small", "audit", 10, 64, 200_000, members=1),
    "lone-event": Shape("small", "flights", 1, 64, 100_000, members=1),
    "lone-put": Shape("small", None, 1, 64, 100_000, members=1),
    "event": Shape("small", "flights", 1, 64, 50_000),
    "put": Shape("small", None, 1, 64, 50_000),
    "catch-up": Shape("catch-up", "equal", 4096, 4, 400_000_000 // len(EQUAL_LINE)),
}


def written(*nodes: Node) -> int:
    return sum(kernel_figure(node.process.pid, "io", "write_bytes") for node in nodes)


def counters(node: Node) -> Figures:
    now = node.metrics()
    return {
        "sent": now["network"].get("peer_sent_bytes_total", 0),
        "written": written(node),
        "log": now["wal"]["written_bytes_total"],
        "segments": now["storage"]["segment_bytes"],
        "cpu": cpu_seconds(node),
    }


def await_quiet_disks(nodes: list[Node]) -> None:
    """Wait for what is written in the background, such as the zeros of the next log file."""

    def is_quiet() -> bool:
        before = written(*nodes)
        time.sleep(0.5)
        return written(*nodes) - before < 256 << 10

    wait_long("the disks are quiet", is_quiet)


def settle(nodes: list[Node]) -> None:
    """Seal everything, and wait for the filters and the archive. The leader comes first."""
    applied = nodes[0].status()["records"]["applied"]
    nodes[0].scribe("seal")

    def is_done(node: Node) -> bool:
        now = node.metrics()
        is_archived = node is not nodes[0] or now["archive"]["archived"] >= applied
        return bool(is_archived and now["storage"]["sealed"] >= applied and not now["search"]["unfiltered_segments"])

    for node in nodes:
        wait_long("all is sealed, filtered and archived", partial(is_done, node))
    await_quiet_disks(nodes)


@dataclass(frozen=True)
class Options:
    """What all trials share. The rates of disks and links are in bytes a second."""

    files: dict[str, Path]
    scale: float
    secs: int
    disk_rate: int
    link_rate: int


class Trial:
    """One shape on new nodes of one build."""

    def __init__(self, stack: ExitStack, build: Path, shape: Shape, args: Options) -> None:
        self.stack, self.build, self.shape, self.args = stack, build, shape, args
        self.place = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="cluster-cost-")))
        self.count = max(1, int(shape.count * args.scale))
        self.nodes = [Node(self.place, number + 1) for number in range(shape.members)]
        self.settings = shape.settings | {"storage.archive_dir": str(self.place / "archive")}

    def start(self, node: Node, host: Host | None = None, disk: SlowDisk | None = None) -> None:
        host = host or Host()
        own: Settings = {"network.listen_addr": host.for_clients, "network.raft_listen_addr": host.for_members}
        peers, launcher = [each.address for each in self.nodes], [*host.launcher, *(disk.launcher if disk else ())]
        environment = {"PATH": os.environ["PATH"]}
        node.start(self.stack, peers, self.settings | own, environment, programs=self.build, launcher=launcher)

    def warm_up(self) -> None:
        """Put the leader first."""
        wait_until("the nodes serve", lambda: all(node.serves() for node in self.nodes))
        self.nodes = leader_first(self.nodes)

        def has_own_level() -> bool:
            return all(len(set(node.metrics()["feature_level"].values())) == 1 for node in self.nodes)

        wait_until("the ledger has the build's feature level", has_own_level)
        while self.nodes[0].metrics()["wal"]["written_bytes_total"] < WARM_LOG_BYTES:
            self.load("--duration", "500ms")
        settle(self.nodes)

    def load(self, *limits: object) -> dict[str, Any]:
        shape = self.shape
        words = ["events", "--batch", shape.batch, "--file", self.args.files[shape.source]] if shape.source else ["put"]
        url = self.nodes[1 if shape.is_at_follower else 0].url
        report = loadgen(*words, "--url", url, "--connections", shape.connections, "--quiet", *limits)
        if problems := {kind: report[kind] for kind in ("errors", "refused", "unknown") if report[kind]}:
            print(f"{self.build}: not all was acknowledged: {problems}", file=sys.stderr)
        return report

    def limited(self) -> Figures:
        network, disks = Network(self.stack), {node: SlowDisk(self.place, str(node.id)) for node in self.nodes}
        hosts = {node: network.add_host(node.id) for node in self.nodes}
        for node, host in hosts.items():
            node.move_to(host.for_clients, host.for_members)
        for node, host in hosts.items():
            self.start(node, host, disks[node])
        self.warm_up()
        disk_rate, link_rate = self.args.disk_rate, self.args.link_rate
        for node, disk in disks.items():
            disk.limit(disk_rate)
            network.narrow(node.id, link_rate)
        leader = self.nodes[0]

        def totals() -> list[float]:
            cpu = cpu_seconds(*self.nodes)
            return [network.bytes_from(leader.id) / link_rate, disks[leader].written() / disk_rate, cpu]

        self.load("--duration", "1s")
        before = totals()
        report = self.load("--duration", f"{self.args.secs}s")
        link, disk_share, cores = ((now - then) / report["seconds"] for now, then in zip(totals(), before))
        return {
            "events/s": report["records_per_sec"],
            "leader's link, %": 100 * link,
            "leader's disk, %": 100 * disk_share,
            "cores": cores,
        }

    def costs(self) -> Figures:
        for node in self.nodes:
            self.start(node)
        self.warm_up()
        before = [counters(node) for node in self.nodes]
        report = self.load("--count", self.count)
        settle(self.nodes)
        after, events = [counters(node) for node in self.nodes], report["records"]
        spent = {name: [now[name] - then[name] for now, then in zip(after, before)] for name in before[0]}
        return {
            "sent by all": sum(spent["sent"]) / events,
            "written by one": max(spent["written"]) / events,
            "of it log": max(spent["log"]) / events,
            "segments": max(spent["segments"]) / events,
            "CPU s": sum(spent["cpu"]),
            "CPU µs": sum(spent["cpu"]) * 1e6 / events,
            "peak MiB": max(map(Node.peak_mib, self.nodes)),
        }

    def catch_up(self) -> Figures:
        for node in self.nodes:
            self.start(node)
        self.warm_up()
        leader, _, away = self.nodes
        away.kill()
        self.load("--count", self.count)
        applied, began = leader.status()["records"]["applied"], time.monotonic()
        self.start(away)
        wait_long("the member catches up", lambda: away.status().get("records", {}).get("applied", 0) >= applied)
        secs = time.monotonic() - began
        settle(self.nodes)
        if "too far behind" in (away.dir / "log").read_text():
            print(f"{self.build}: the member caught up from segments, not from the log", file=sys.stderr)
        return {"seconds": secs, "peak MiB": away.peak_mib(), "leader's peak MiB": leader.peak_mib()}


def measure(shape: Shape, args: Options, build: Path) -> Figures:
    with ExitStack() as stack:
        trial = Trial(stack, build, shape, args)
        return {"limited": trial.limited, "catch-up": trial.catch_up}.get(shape.group, trial.costs)()


def cluster_cost(
    *builds: str,
    flights: str = "",
    audit: Path = SAMPLE,
    only: str = "",
    rounds: int = 3,
    scale: float = 1.0,
    secs: int = 15,
    disk_mb: float = 25.0,
    link_mbit: float = 100.0,
) -> None:
    """The bytes, CPU time and memory of an event, for each directory of programs that is named (default BIN).

    limited   acknowledged events a second on three members whose disks and links are the limit, for --secs
    bytes     bytes, CPU time and memory on three members, until an event is sealed, filtered and archived
    lone      the same on one node
    small     the same for small requests and single writes
    catch-up  the peak memory of a member that catches up on 400 MB of equal lines

    --only takes these groups and single shapes, with commas. --scale multiplies the number of events. The shapes with
    events of about 330 bytes run only with a file of --flights. Members use TLS, and the leader has the archive on its
    disk. `limited` needs ip, tc, nsenter, a C compiler and the right to `unshare -rmn`.
    """
    shapes = {name: shape for name, shape in SHAPES.items() if flights or shape.source != "flights"}
    wanted = chosen(only.split(",") if only else [], sorted({*shapes, *(shape.group for shape in shapes.values())}))
    shapes = {name: shape for name, shape in shapes.items() if name in wanted or shape.group in wanted}
    if any(shape.group == "limited" for shape in shapes.values()):
        isolate()
        if not can_be_slow():
            sys.exit("`limited` needs ip, nsenter, tc with tbf, a C compiler and the right to unshare -rmn")
    with tempfile.TemporaryDirectory(prefix="cluster-cost-") as place:
        files = {
            "flights": Path(flights),
            "audit": audit,
            "random": Path(place, "random"),
            "equal": Path(place, "equal"),
        }
        files["random"].write_bytes(random_text(random.Random(0), 16 << 20))
        files["equal"].write_bytes(EQUAL_LINE * 16_384)
        options = Options(files, scale, secs, int(disk_mb * 1e6), int(link_mbit * 1e6 / 8))
        for name, shape in shapes.items():
            print(name)
            compare({build: Path(build) for build in builds or [str(BIN)]}, rounds, partial(measure, shape, options))
