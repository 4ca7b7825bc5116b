"""One long load, and what is left of the rate and the restart at its end."""

from __future__ import annotations

import json
import random
import re
import shutil
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from cold_ledger import TIERED, Ledger
from journeys.events import rfc3339
from local_nodes import bytes_in, kernel_figure

from measurements.comparing import TEMPORARY, judge, load_events

SETTINGS = TIERED | {"storage.tiering.local_bytes_max": "64MiB", "ledger.digest_secs": 60}
# Stub and archived object of an event, rounded up; and room for the log, open segments and the cache of cold blocks.
EVENT_BYTES, RESERVE_BYTES = 22, 3 << 30
OLDEST = '{"action":"begin"}'


def small_event(number: int) -> str:
    action = random.choice(["login", "logout", "read", "read", "read", "update", "create", "delete"])
    target = f"{random.choice(['orders', 'invoices', 'accounts', 'payments'])}/{random.randrange(100_000)}"
    event = {"time": rfc3339(1_767_225_600_000 + number), "user": f"u{int(random.random() ** 3 * 10_000)}"}
    status = 200 if random.random() < 0.95 else 403
    return json.dumps(event | {"action": action, "object": target, "status": status}, separators=(",", ":")) + "\n"


def long_run(parent: Path = TEMPORARY, *, count: int = 1_000_000_000, minutes: int = 40) -> None:
    """The rate and memory over one long load of small events with tiering and digests, and a restart after kill -9.

    The load ends after --count events or about --minutes, and is lowered to what fits into a new directory below
    `parent`. The scrub begins after ten minutes.
    """
    count = min(count, (shutil.disk_usage(parent).free - RESERVE_BYTES) // EVENT_BYTES)
    if count < 10:
        sys.exit(f"too little free disk in {parent}, or a --count below 10")
    tempfile.tempdir = str(parent)
    with ExitStack() as stack:
        node = (ledger := Ledger(stack)).node
        # The file is far larger than a block, so repeating it does not help the compression.
        random.seed(1)
        (events := node.dir / "events.ndjson").write_text("".join(map(small_event, range(200_000))))
        ledger.start(SETTINGS)
        key = ledger.json("/api/v1/keys")["keys"][0]
        ledger.json("/api/v1/events/long", OLDEST.encode())
        rates, written, grown, rate, end = [], 1, 0, 500_000, time.monotonic() + minutes * 60
        for tenth in range(1, 11):
            if (free := shutil.disk_usage(parent).free) < grown + RESERVE_BYTES / 2:
                judge(False, f"the load ends before tenth {tenth}: the disk is nearly full")
                break
            if tenth == 2:
                time.sleep(0.002)
                since, mark = rfc3339(time.time_ns() // 10**6), ledger.json("/api/v1/events/long", b'{"action":"mark"}')
            began, before = time.monotonic(), written
            # An equal share of the events that are left, or of the time at the last rate.
            share = min((count + 1 - written) // (11 - tenth), max(rate, int(rate * (end - began) / (11 - tenth))))
            load_events(node, events, max(share, 1), "--stream", "long")
            records, grown = node.status()["records"], free - shutil.disk_usage(parent).free
            written = records["applied"]
            rates.append(rate := int((written - before) / (time.monotonic() - began)))
            resident, disk = kernel_figure(node.process.pid, "status", "VmRSS") >> 10, bytes_in(node.data, "**/*") >> 20
            print(f"tenth {tenth}: {written:,} records, {written - records['archived']:,} not archived, {rate:,}/s")
            print(f"  memory {resident} MiB, peak {node.peak_mib():.0f} MiB, disk {disk:,} MiB", flush=True)
        if len(rates) < 2:
            sys.exit("too little was loaded to judge")
        judge(rates[-1] >= 0.85 * rates[1], f"the last tenth has {rates[-1] / rates[1]:.0%} of the second one's rate")
        judge(node.peak_mib() <= 1024, f"memory peaked at {node.peak_mib():.0f} MiB (at most 1,024)")
        node.kill()
        kept = [bytes_in(node.data, files) for files in ("segments/*.stub", "index/**/*", "segments/catalog")]
        judge(sum(kept) <= written, f"stubs, index and catalog take {kept} bytes (at most one an event)")
        segments, archived = len(list(node.data.glob("segments/segment-*"))), bytes_in(node.data, "archive/**/*")
        print(f"{segments:,} segments, {archived:,} bytes in the archive")
        log, began = (node.dir / "log").read_text(), time.monotonic()
        ledger.start(SETTINGS)
        secs, resident = time.monotonic() - began, kernel_figure(node.process.pid, "status", "VmRSS") >> 10
        judge(secs < 1, f"the restart after kill -9 took {secs:.2f} s (under 1), to {resident} MiB")
        warnings = re.findall(".* (?:WARN|ERROR) .*", log + (node.dir / "log").read_text())
        judge(not warnings, "\n".join([f"the node has logged {len(warnings)} warnings and errors", *warnings[:50]]))
        # A digest may have been added since.
        judge(node.status()["records"]["applied"] >= written, f"all {written:,} records are there")
        states = [row["state"] for row in ledger.json("/api/v1/segments")]
        judge(states[:1] == ["archived"], "the oldest segment is only in the archive")
        began, page = time.monotonic(), ledger.json(f"/api/v1/records?stream=long&since={since}&limit=1")
        judge(page["records"][0]["seq"] == mark["first_seq"], f"a read by time takes {time.monotonic() - began:.3f} s")
        node.scribe("export", "--stream", "long", "--until", 1, "--evidence", bundle := node.dir / "evidence")
        node.scribe("verify", bundle, "--key", key, "--stream", "long", "--since", 0, "--until", 1)
        judge(json.dumps(OLDEST) in (bundle / "records.ndjson").read_text(), "the oldest record is proven")
