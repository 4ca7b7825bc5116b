"""One measurement of ClickHouse, embedded through the Python package chdb, in a process of its own.

Usage: peer_clickhouse.py PLAN, where PLAN is the JSON that peer_records.py makes. Prints its figures as JSON.
"""

import importlib
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

SYNCED = "SETTINGS fsync_after_insert = 1, fsync_part_directory = 1"
KEYED = (
    "(key String CODEC(ZSTD(1)), value String CODEC(ZSTD(1))) ENGINE = MergeTree ORDER BY key",
    "SELECT key, value FROM file('{}', JSONEachRow, 'key String, value String')",
)
# As in a stream, an event is kept as it came, with its time of arrival, and compressed with zstd.
EVENTS = (
    "(time DateTime64(3), value String CODEC(ZSTD(1))) ENGINE = MergeTree ORDER BY time",
    "SELECT now64(3), line FROM file('{}', LineAsString)",
)
# The same with the ledger's duties: a hash and a JSON check for each event, and an index of words.
EQUAL = (
    "(time DateTime64(3), value String CODEC(ZSTD(1)), hash FixedString(32) CODEC(NONE), is_json UInt8, "
    "INDEX words value TYPE text(tokenizer = splitByNonAlpha)) ENGINE = MergeTree ORDER BY time",
    "SELECT now64(3), line, SHA256(line), isValidJSON(line) FROM file('{}', LineAsString)",
)
MERGE_SECS_MAX = 30


def written_bytes() -> int:
    counters = dict(line.split(": ") for line in Path("/proc/self/io").read_text().splitlines())
    return int(counters["write_bytes"])


def quoted(path: object) -> str:
    return str(path).replace("\\", "\\\\").replace("'", "\\'")


def measure(plan: dict[str, Any]) -> dict[str, float]:
    chdb = importlib.import_module("chdb")
    senders = [chdb.connect(plan["data"]) for _ in range(plan["senders"])]

    def number(query: str) -> int:
        return int(str(senders[0].query(query)))

    def await_merges() -> None:
        deadline = time.monotonic() + MERGE_SECS_MAX
        while number("SELECT count() FROM system.merges") and time.monotonic() < deadline:
            time.sleep(0.1)

    table, select = KEYED if plan["keyed"] else EQUAL if plan["equal"] else EVENTS
    senders[0].query(f"CREATE TABLE records {table} {SYNCED}")
    bodies = sorted(Path(plan["bodies"]).iterdir())

    def send(sender: int) -> None:
        for body in bodies[sender :: len(senders)]:
            senders[sender].query(f"INSERT INTO records {select.format(quoted(body))}")

    count, before, began = plan["count"], written_bytes(), time.perf_counter()
    cpu_before = time.process_time()
    with ThreadPoolExecutor(len(senders)) as pool:
        list(pool.map(send, range(len(senders))))
    # An answered insert is a compressed part, like a sealed segment. Merges come later, like a node's conversion.
    figures = {"in": count / (time.perf_counter() - began)}
    if (found := number("SELECT count() FROM records")) != count:
        sys.exit(f"ClickHouse has {found} of {count} records")
    if plan["out"]:
        await_merges()
        figures["cpu_us"] = (time.process_time() - cpu_before) * 1e6 / count
        figures["kept"] = number("SELECT sum(bytes_on_disk) FROM system.parts WHERE active") / count
        figures["written"] = (written_bytes() - before) / count
        began = time.perf_counter()
        senders[0].query(f"INSERT INTO FUNCTION file('{quoted(plan['out'])}', JSONEachRow) SELECT * FROM records")
        figures["out"] = count / (time.perf_counter() - began)
    for sender in senders:
        sender.close()
    return figures


if __name__ == "__main__":
    print(json.dumps(measure(json.loads(sys.argv[1]))))
