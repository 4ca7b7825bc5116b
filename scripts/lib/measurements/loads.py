"""What a feature, a setting or a slow disk costs a load."""

from __future__ import annotations

import os
import random
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from cold_ledger import Ledger, new_ledger, wait_long
from local_nodes import (
    BIN,
    SAMPLE,
    Node,
    bytes_in,
    cpu_seconds,
    loadgen,
    node_program,
    old_programs,
    running,
    scribe,
    wait_until,
)
from rounds import spread
from simulated_host import SlowDisk, with_processors

from measurements.comparing import (
    RATE,
    Figures,
    Settings,
    chosen,
    compare,
    judge,
    judge_rate,
    load_events,
    rate,
    running_copy,
)

BULK = "bulk --connections 4 --batch 4096"
# The nodes, the load, and the share of its rate that it has to keep in each mode.
SECURED_LOADS = [
    (1, "put --connections 64", {"keys": 0.95, "tls": 0.8}),
    (1, "get --connections 64 --key-space 100000 --fill", {"keys": 0.95, "tls": 0.8}),
    (1, BULK, {"tls": 0.97}),
    (3, f"{BULK} --leader-aware", {"members": 0.97}),
]
# The findings of a scrub whose last pass began in 1970, and their checksum.
OVERDUE = '{"began_ms":0,"faults":{}}\n35b32831908bc1a0645c55d50c8ad3be22b5cf0a84792a34b529c0e39d8d7f3c\n'
ENVIRONMENTS = {
    "defaults": {},
    "a memory limit of 1 GiB": {"SCRIBE_NODE_MEMORY_LIMIT": "1GiB"},
    "storage.compression = best": {"SCRIBE_STORAGE_COMPRESSION": "best"},
    "no transparent huge pages": {"MIMALLOC_ALLOW_THP": "0"},
}
KEY_READS, EVENT_READS = 40_000, 3_000
SMALL_CACHE: Settings = {"storage.max_cache_size": "16MiB"}
# The seconds of a sync, the host's processors and the node's settings.
FLEET_SETUPS: dict[str, tuple[float, int, Settings]] = {
    "slow-syncs": (0.1, 2, {}),
    "eight-processors": (0.1, 8, {"pipeline.batch_bytes_max": "512KiB"}),
    "eight-processors-default": (0.1, 8, {}),
    "quick-syncs": (0.001, 2, {}),
}
# Bytes a second, and the seconds that a sync takes besides.
TUNED_DISKS = {"network-disk": (125_000_000, 0.001), "slow-syncs": (0, 0.1)}
TUNED_FLAGS = {"local": [], "distant": ["--spawn", "3", "--rtt", "30ms"]}


def security_cost(rounds: int = 3, seconds: int = 5) -> None:
    """The rate with API keys, with TLS as well, and with encryption between members."""

    def measure(count: int, load: str, mode: str) -> Figures:
        with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
            place = Path(directory)
            nodes, flags = [Node(place, number + 1) for number in range(count)], list[object]()
            # Members encrypt exactly when they have a secret.
            settings: Settings = {} if mode == "members" else {"cluster.secret": None}
            if mode in ("keys", "tls"):
                key = scribe("access", "generate", "load", "admin", "--key-file", place / "key")
                settings |= {"security.auth.enabled": True, "security.auth.api_keys": [key]}
                flags += ["--api-key-file", place / "key"]
            if mode == "tls":
                scribe("certs", "init", certs := place / "certs")
                tls = {"enabled": True, "cert_path": f"{certs}/node.pem", "key_path": f"{certs}/node.key"}
                settings |= {f"security.tls.{name}": value for name, value in tls.items()}
                flags += ["--cacert", certs / "ca.pem"]
            for node in nodes:
                node.start(stack, [peer.address for peer in nodes], settings)
            # A probe speaks no TLS, and the load generator waits for a leader.
            logs = [node.dir / "log" for node in nodes]
            wait_until("the nodes listen", lambda: all(re.search('[" ]ready[" ]', log.read_text()) for log in logs))
            url = nodes[0].url.replace("http", "https") if mode == "tls" else nodes[0].url
            return rate(*load.split(), "--duration", seconds, "--warmup", 1, "--url", url, *flags)

    for count, load, shares in SECURED_LOADS:
        print(f"{load}, {count} node(s)")
        results = compare({mode: mode for mode in ["plain", *shares]}, rounds, partial(measure, count, load))
        for mode, share in shares.items():
            judge_rate(mode, results, share)


@contextmanager
def loaded(events: Path, count: int) -> Iterator[Node]:
    """Give a stopped node whose events are sealed, filtered and archived."""
    with new_ledger() as ledger:
        load_events(ledger.node, events, count, "--storage")
        ledger.node.kill()
        yield ledger.node


def scrub_cost(events: Path = SAMPLE, *, pairs: int = 20, count: int = 6_000_000, scrub_secs: int = 604_800) -> None:
    """The rate of ingestion beside a pass of the scrub.

    Every run starts from a copy of one ledger with a pass that is due. With the default interval the scrub works for a
    fiftieth of the time, so a run has to last some ten seconds to meet it. With --scrub-secs 1 it never rests.
    """

    def measure(secs: int) -> Figures:
        with running_copy(node, {"storage.scrub_secs": secs}):
            figures = load_events(node, events, count)
            if bool(secs) != ("scrub" in node.metrics()):
                sys.exit("the scrub is not as the run needs it")
            return figures

    with loaded(events, count // 6) as node:
        for part in ("local", "archive"):
            (node.data / f"scrub.{part}").write_text(OVERDUE)
        compare({"alone": 0, "beside the scrub": scrub_secs}, pairs, measure)


def cpu_us(node: Node, count: int, work: Callable[[], object]) -> float:
    before = cpu_seconds(node)
    work()
    return (cpu_seconds(node) - before) * 1e6 / count


def cost_of_settings(events: Path, count: int, rounds: int) -> None:
    def measure(env: dict[str, str]) -> Figures:
        with new_ledger(env=env) as ledger:
            node = ledger.node
            return {
                "CPU µs an event": cpu_us(node, count, partial(load_events, node, events, count, "--storage")),
                "peak MiB": node.peak_mib(),
                "segment bytes": bytes_in(node.data, "segments/*.seg"),
            }

    compare(ENVIRONMENTS, rounds, measure)


def cost_of_reads(events: Path, count: int, rounds: int) -> None:
    def measure(space: int) -> Figures:
        with running(node, SMALL_CACHE):
            read = partial(loadgen, "get", "--key-space", space, "--count", KEY_READS, "--url", node.url)
            # Another seed, or this warm-up would put the very keys of the measurement into the cache.
            if read("--seed", 1)["absent"]:
                sys.exit("the reads have missed their keys")
            of_key = cpu_us(node, KEY_READS, partial(read, "--seed", 2))
        with running(node, SMALL_CACHE) as connection:
            paths = [f"/api/v1/records/{random.randrange(space)}" for _ in range(EVENT_READS)]
            of_event = cpu_us(node, EVENT_READS, lambda: [connection.json("GET", path) for path in paths])
        return {"CPU µs of a request for a key": of_key, "CPU µs of a request for an event": of_event}

    with loaded(events, count) as node:
        with running(node):
            loadgen("bulk", "--count", count, "--storage", "--url", node.url)
        compare({"cached": 100, "uncached": count}, rounds, measure)


def cost_of_pass(events: Path, count: int, rounds: int) -> None:
    def has_passed() -> bool:
        integrity = node.status()["integrity"]
        return all(integrity[part] and integrity[part]["verified_records"] for part in ("local", "archive"))

    def one_pass() -> float:
        for findings in node.data.glob("scrub.*"):
            findings.unlink()
        os.sync()
        with running(node, {"storage.scrub_secs": 1}):
            return cpu_us(node, count, lambda: wait_long("the scrub ends a pass", has_passed))

    with loaded(events, count) as node:
        print("  a pass over segments and archive: CPU µs an event", spread(one_pass() for _ in range(rounds)))


def small_effects(events: Path = SAMPLE, *, rounds: int = 5, count: int = 1_000_000, only: str = "") -> None:
    """What single settings cost a bulk load, and the CPU time of a read and of the scrub.

    --only takes some of settings,reads,scrub.
    """
    parts = {"settings": cost_of_settings, "reads": cost_of_reads, "scrub": cost_of_pass}
    for name in chosen(only.split(",") if only else [], parts):
        parts[name](events, count, rounds)


def fleet(*setups: str, rounds: int = 3) -> None:
    """The rate of busy senders and the wait of quiet ones, against OLD_BIN. Needs a C compiler.

    The setups are slow-syncs, eight-processors, eight-processors-default and quick-syncs.
    """

    def measure(sync_secs: float, processors: int, settings: Settings, programs: Path) -> Figures:
        with ExitStack() as stack:
            ledger = Ledger(stack, {"PATH": os.environ["PATH"]})
            disk = SlowDisk(ledger.node.dir, "disk", sync_secs=sync_secs)
            ledger.launcher = [*disk.launcher, *with_processors(ledger.node.dir, processors)]
            ledger.start(settings, programs)
            ran = loadgen("events", "--fleet", "--url", ledger.node.url, "--warmup", 3, "--duration", 5)
        if ran["errors"]:
            sys.exit(f"requests failed: {ran['errors']}")
        return {
            RATE: ran["records_per_sec"],
            "ms that a quiet sender waits": ran["quiet_senders"]["mean_latency_us"] / 1e3,
        }

    for name in chosen(setups, FLEET_SETUPS):
        print(name)
        compare({"older": old_programs(), "newer": BIN}, rounds, partial(measure, *FLEET_SETUPS[name]))


def on_disk(place: Path, setup: str) -> list[str]:
    """The flags that put the generator's nodes on a setup's slow disk, if it has one."""
    if setup not in TUNED_DISKS:
        return []
    # io_uring would pass the slow disk by.
    launcher = [*SlowDisk(place, "disk", *TUNED_DISKS[setup]).launcher, "SCRIBE_WAL_IO=direct"]
    return ["--node-binary", str(node_program(place / "node", launcher))]


def profiles(*words: str) -> None:
    """`scribe-loadgen profiles` on a fast and on a slow disk. That needs a C compiler.

    The first word is local, network-disk or slow-syncs, and the others are flags of `profiles`. No word runs all.
    """
    for setup in chosen(words[:1], ["local", *TUNED_DISKS]):
        with tempfile.TemporaryDirectory() as directory:
            flags = [*words[1:], *on_disk(Path(directory), setup)]
            if code := subprocess.call([str(BIN / "scribe-loadgen"), "profiles", *flags]):
                judge(False, f"profiles exits with {code} for {setup}")


def tuning(*words: str) -> None:
    """`scribe-loadgen tune` on the disks and distances of tuning.md. The slow disks need a C compiler.

    The first word is local, network-disk, slow-syncs or distant, and the others are flags of `tune`. No word runs all.
    """
    for setup in chosen(words[:1], [*TUNED_FLAGS, *TUNED_DISKS]):
        with tempfile.TemporaryDirectory() as directory:
            place = Path(directory)
            flags = [*TUNED_FLAGS.get(setup, []), *words[1:], *on_disk(place, setup)]
            tune = [str(BIN / "scribe-loadgen"), "tune", "--connections", "24", "--output", str(place / "tuned.toml")]
            if code := subprocess.call([*tune, *flags]):
                judge(False, f"tune exits with {code} for {setup}")
            for file in place.glob("tuned.toml"):
                print(file.read_text(), end="", file=sys.stderr)
