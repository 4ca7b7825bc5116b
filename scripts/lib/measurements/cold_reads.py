"""The requests to a bucket that reads of cold segments take."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from cold_ledger import TIERED, Ledger, key_lines, lines_of, wait_long
from local_nodes import BIN, SAMPLE, free_port, relay_to, spawn

from measurements.comparing import judge

WRITER = Path(os.environ.get("OLD_BIN", BIN))
ACCOUNT = {"AWS_ACCESS_KEY_ID": "cold", "AWS_SECRET_ACCESS_KEY": "cold-reads-secret"}


def start_seaweed(stack: ExitStack) -> int:
    """Start the store with a bucket `ledger`, and return its port."""
    place = stack.enter_context(tempfile.TemporaryDirectory(prefix="weed-"))
    ports = {
        f"-{part}.port{kind}": free_port() for part in ["master", "volume", "filer", "s3"] for kind in ["", ".grpc"]
    }
    command = f"""weed -logdir {place} server -dir {place} -ip 127.0.0.1 -ip.bind 127.0.0.1 -master.telemetry=false
        -master.volumeSizeLimitMB 256 -master.electionTimeout 1s -volume.max 32 -filer.localSocket {place}/filer.sock
        -s3 -s3.ip.bind 127.0.0.1 -s3.port.iceberg 0 -s3.localSocket {place}/s3.sock""".split()
    command += [f"{flag}={port}" for flag, port in ports.items()]
    env = ACCOUNT | {"PATH": os.environ["PATH"]}
    spawn(stack, command, env=env, stderr=subprocess.DEVNULL)
    create = ["curl", "-sf", "-X", "PUT", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", ":".join(ACCOUNT.values())]
    create += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", f"http://127.0.0.1:{ports['-s3.port']}/ledger"]
    wait_long("SeaweedFS makes a bucket", lambda: subprocess.run(create, env=env, check=False).returncode == 0)
    return ports["-s3.port"]


class FarLedger(Ledger):
    """A ledger whose archive is in the bucket."""

    def __init__(self, stack: ExitStack, address: str, prefix: str, write: Callable[[Ledger], None]) -> None:
        """Write the ledger, and make it cold."""
        super().__init__(stack, ACCOUNT)
        bucket = {"bucket": "ledger", "prefix": prefix, "path_style": True, "endpoint": f"http://{address}"}
        self.settings = TIERED | {f"storage.s3.{name}": value for name, value in bucket.items()}
        self.start(self.settings, WRITER)
        write(self)
        self.make_cold()

    def measure(self, what: str, read: Callable[[Ledger], int], more: dict[str, object] | None = None) -> float:
        """Read with empty caches. Return the number of requests, which is infinite if the read fails."""
        self.start(self.settings | (more or {}))
        began = time.monotonic()
        try:
            outcome, has_failed = f"{read(self):,} items", False
        except (SystemExit, AssertionError) as error:
            outcome, has_failed = f"FAILED ({error})", True
        secs, requests = time.monotonic() - began, self.metric("scribe_archive_downloads_total")
        print(f"  {what}: {outcome} in {secs:.2f} s, {requests:,.0f} requests", flush=True)
        return float("inf") if has_failed else requests


def export(ledger: Ledger, *flags: str) -> int:
    return ledger.node.scribe("export", *flags).count("\n") + 1


def page_through(ledger: Ledger, query: str) -> int:
    count, page = 0, {"next": 0, "end": 1}
    while page["next"] < page["end"]:
        answer = ledger.json(f"/api/v1/records?since=2000-01-01T00:00:00Z&limit=10000&from={page['next']}{query}")
        count, page = count + len(answer["records"]), answer
    return count


def read_streams(stack: ExitStack, address: str, events: list[bytes], turn: int) -> None:
    def write(ledger: Ledger) -> None:
        for request, first in enumerate(range(0, len(events), turn)):
            ledger.json(f"/api/v1/events/s{request % 4}", b"\n".join(events[first : first + turn]))

    print(f"{len(events):,} events of four streams that take turns, {turn} at a time:")
    ledger = FarLedger(stack, address, f"events-{turn}", write)
    exported = ledger.measure("export of all", lambda ledger: export(ledger, "--records"))
    exported_one = ledger.measure("export of one", lambda ledger: export(ledger, "--stream", "s1"))
    paged = ledger.measure("pages of all", partial(page_through, query=""))
    paged_one = ledger.measure("pages of one", partial(page_through, query="&stream=s1"))
    listed = ledger.measure("list of streams", lambda ledger: len(ledger.json("/api/v1/events")["streams"]))
    is_cheap = exported_one <= 3 * exported < float("inf") and paged_one <= 3 * paged < float("inf")
    judge(is_cheap, "one stream takes at most three times the requests of all")
    # Only the records of version 1 have the times of a stream's first and last event.
    judge(listed <= (8 if "OLD_BIN" in os.environ else 0), "the list of streams needs no records")


def read_keys(stack: ExitStack, address: str, keys: list[bytes]) -> None:
    def page(ledger: Ledger) -> int:
        return len(ledger.json("/api/v1/kv?limit=10000")["items"])

    def etcd_range(ledger: Ledger) -> int:
        request = json.dumps({"key": "AA==", "range_end": "AA==", "limit": 10_000}).encode()
        return len(ledger.json("/v3/kv/range", request, "application/json")["kvs"])

    print(f"{len(keys):,} keys in random order:")
    ledger = FarLedger(stack, address, "keys", lambda ledger: ledger.put_all(keys))
    small: dict[str, object] = {"storage.tiering.cache_disk_size": "8MiB", "storage.max_cache_size": "32MiB"}
    requests = [
        ledger.measure("a page of 10,000", page),
        ledger.measure("export", export),
        ledger.measure("a page of 10,000, small caches", page, small),
        ledger.measure("etcd range of 10,000, small caches", etcd_range, small),
    ]
    judge(sum(requests) < float("inf"), "all reads of keys succeed")


def cold_reads(events: Path = SAMPLE, keys: str = "") -> None:
    """The requests that cold reads make to SeaweedFS (`weed` on PATH), behind 30 ms of delay.

    `keys` is a file with the lines of a batch; by default, they are made of the events. With OLD_BIN, those programs
    write the ledgers: their segments may be of version 1.
    """
    lines = lines_of(events)
    with ExitStack() as stack:
        address = relay_to(start_seaweed(stack), 0.030)
        for turn in (1, 20, 500):
            read_streams(stack, address, lines, turn)
        read_keys(stack, address, key_lines(Path(keys) if keys else None, lines))
