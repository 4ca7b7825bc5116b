"""A rolling upgrade from the last release under a heavy load. scripts/rolling-upgrade has a light one."""

from __future__ import annotations

import json
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from cold_ledger import TIERED
from local_nodes import BIN, Node, old_programs, output_of, spawn, start_serving, wait_until

from measurements.comparing import judge

WAIT_SECS = 300
# A segment ends behind the entry that fills it.
SIZE_RATIO_MAX = 1.2


def segments(node: Node) -> list[dict[str, Any]]:
    return list(node.json("/api/v1/segments"))


def wait_for_segments(node: Node, more: int) -> None:
    count = len(segments(node)) + more
    wait_until(f"node {node.id} seals {count} segments", lambda: len(segments(node)) >= count, WAIT_SECS, 0.2)


def upgrade(*, rate: int = 40) -> None:
    """Whether three tiered members keep every write and their segment size in an upgrade from OLD_BIN.

    All have the profile high-throughput. The rate is in bulk requests a second, each of 512 KiB.
    """
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        place = Path(folder)
        nodes, journal = [Node(place, number) for number in (1, 2, 3)], place / "journal"
        settings = TIERED | {"profile": "high-throughput", "storage.archive_dir": str(place / "archive")}
        settings["storage.tiering.archival_check_interval_secs"] = 1
        for node in nodes:
            node.programs = old_programs()
        start_serving(stack, nodes, settings)
        command = [BIN / "scribe-loadgen", "bulk", "--rate", rate, "--connections", 6, "--duration", "1h", "--json"]
        # Few large records, since each is read back singly.
        command += ["--batch", 128, "--value-bytes", 4096, "--prefix", "load-", "--yes"]
        command += ["--quiet", "--journal", journal, "--url", ",".join(node.url for node in nodes)]
        load = spawn(stack, command, stdout=subprocess.PIPE)
        wait_for_segments(nodes[0], 3)
        old_count = len(segments(nodes[0]))
        for node in nodes:
            wait_until("a segment is cold", lambda: segments(nodes[0])[0]["state"] == "archived", WAIT_SECS, 0.2)
            judge(node.stop() == 0, f"node {node.id} stops cleanly")
            node.programs, node.patience_secs = BIN, WAIT_SECS
            node.spawn()
            node.wait_ready()
            wait_for_segments(node, 1)
        # As many records as would fill one segment of a new ledger.
        wait_for_segments(nodes[0], 5)
        load.terminate()
        report = json.loads(load.communicate()[0])
        print(f"{report['records']:,} records were acknowledged; failed requests: {report['errors']}")
        sealed = nodes[0].seal()
        for node in nodes:
            wait_until(
                "all is sealed", lambda: min(it.status()["records"]["sealed"] for it in nodes) >= sealed, WAIT_SECS
            )
            status = node.status()
            levels = {member["feature_level_max"] for member in status["members"]}
            judge(levels == {status["feature_level"]}, f"node {node.id} has the newest feature level")
            verdict = output_of(BIN / "scribe-loadgen", "verify", "--journal", journal, "--url", node.url)
            print(f"node {node.id}: {verdict.decode().strip()}")
        digests = [[segment["digest"] for segment in segments(node)] for node in nodes]
        judge(all(each == digests[0] for each in digests), f"the members have the same {len(digests[0])} segments")
        counts = [segment["end_seq"] - segment["first_seq"] for segment in segments(nodes[0])]
        old, new = max(counts[:old_count]), max(counts[old_count:])
        judge(
            max(old / new, new / old) <= SIZE_RATIO_MAX, f"a full segment has {new:,} records, and had {old:,} before"
        )
